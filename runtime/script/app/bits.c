/* The loops over the bytes of Redis's bitmaps, for 'redis.native'. Bit 0 is the highest of the first byte, and zeros
 * follow the end of a text. */
#include "app_int.h"

#include <string.h>

static struct bytes check_bytes(lua_State *L, int index)
{
    luaL_checkstring(L, index);
    return script_app_bytes(L, index);
}

static uint64_t check_offset(lua_State *L, int index)
{
    lua_Number offset = luaL_checknumber(L, index);
    luaL_argcheck(L, offset >= 0 && offset <= UINT32_MAX, index, "not the offset of a bit");
    return (uint64_t)offset;
}

static bool bit_at(struct bytes text, uint64_t at)
{
    return at / 8 < text.len && (text.data[at / 8] & 0x80 >> at % 8) != 0;
}

/* True if 64 bits of the text begin at `at`, which is the first of a byte, and none of them is behind `last`. */
static bool take_word(struct bytes text, uint64_t at, uint64_t last, uint64_t *ret)
{
    if (at % 8 != 0 || at + 63 > last || at / 8 + sizeof *ret > text.len)
        return false;
    memcpy(ret, text.data + at / 8, sizeof *ret);
    return true;
}

static int l_count_bits(lua_State *L)
{
    struct bytes text = check_bytes(L, 1);
    uint64_t at = check_offset(L, 2), last = check_offset(L, 3), count = 0, word;
    script_limit_charge_bytes(L, text.len);
    while (at <= last && at / 8 < text.len) {
        bool is_word = take_word(text, at, last, &word);
        count += is_word ? (uint64_t)__builtin_popcountll(word) : bit_at(text, at);
        at += is_word ? 64 : 1;
    }
    lua_pushnumber(L, (lua_Number)count);
    return 1;
}

static int l_find_bit(lua_State *L)
{
    struct bytes text = check_bytes(L, 1);
    uint64_t at = check_offset(L, 2), last = check_offset(L, 3), word;
    bool wanted = luaL_checkinteger(L, 4) != 0;
    script_limit_charge_bytes(L, text.len);
    while (at <= last && at / 8 < text.len && bit_at(text, at) != wanted)
        at += take_word(text, at, last, &word) && word == (wanted ? 0 : UINT64_MAX) ? 64 : 1;
    if (at > last || bit_at(text, at) != wanted)
        return 0;
    lua_pushnumber(L, (lua_Number)at);
    return 1;
}

static int l_combine(lua_State *L)
{
    enum { AND, OR, XOR, MAX };
    static const char *const names[] = { "and", "or", "xor", "max", NULL };
    int operation = luaL_checkoption(L, 1, NULL, names);
    struct bytes a = check_bytes(L, 2), b = check_bytes(L, 3);
    struct bytes longer = a.len > b.len ? a : b, shorter = a.len > b.len ? b : a;
    script_limit_charge_bytes(L, 2 * longer.len);
    uint8_t *out = lua_newuserdata(L, longer.len);
    memcpy(out, longer.data, longer.len);
    for (size_t i = 0; i < shorter.len; i++) {
        uint8_t x = out[i], y = shorter.data[i];
        out[i] = operation == AND   ? x & y
                 : operation == OR  ? x | y
                 : operation == XOR ? x ^ y
                 : x > y            ? x
                                    : y;
    }
    script_app_push_bytes(L, bytes_from(out, operation == AND ? shorter.len : longer.len));
    return 1;
}

void script_app_bits_open(lua_State *L)
{
    static const luaL_Reg functions[] = {
        { "count_bits", l_count_bits }, { "find_bit", l_find_bit }, { "combine", l_combine }, { 0 }
    };
    luaL_setfuncs(L, functions, 0);
}
