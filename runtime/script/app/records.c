/* Binary records, for 'redis.native': in Lua each byte would take several instructions. A format has a character for
 * each field, and numbers are big-endian:
 *
 *   1 2 4   an unsigned integer of so many bytes      s S   a text after its length, which has 2 or 4 bytes
 *   d       a double, as 8 bytes that sort like it    *     a bare text; unpack() takes all the rest */
#include "app_int.h"

#include "base/codec.h"

enum { FIELDS_MAX = LUA_MINSTACK / 2 };
static const uint64_t SIGN = UINT64_C(1) << 63;

/* The code has the bits of IEEE 754 with the sign inverted; for a negative number, all inverted. -0 becomes 0. */
static uint64_t code_of(double score)
{
    uint64_t bits;
    memcpy(&bits, &score, sizeof bits);
    return score < 0 ? ~bits : bits | SIGN;
}

double script_app_score_of(const uint8_t code[8])
{
    uint64_t bits = load_u64_be(code);
    double score;
    bits = (bits & SIGN) != 0 ? bits ^ SIGN : ~bits;
    memcpy(&score, &bits, sizeof score);
    return score;
}

static const char *check_format(lua_State *L)
{
    size_t fields;
    const char *format = luaL_checklstring(L, 1, &fields);
    luaL_argcheck(L, fields <= FIELDS_MAX, 1, "too many fields");
    return format;
}

static size_t integer_bytes(lua_State *L, char field)
{
    luaL_argcheck(L, field == '1' || field == '2' || field == '4', 1, "unknown field");
    return (size_t)(field - '0');
}

static void add_bits(luaL_Buffer *out, uint64_t bits, size_t bytes)
{
    while (bytes-- > 0)
        luaL_addchar(out, (char)(bits >> 8 * bytes));
}

static void add_integer(lua_State *L, luaL_Buffer *out, lua_Number n, size_t bytes)
{
    if (!(n >= 0 && n < (lua_Number)(UINT64_C(1) << 8 * bytes)))
        luaL_error(L, "%f does not fit into %d bytes of a record", n, (int)bytes);
    add_bits(out, (uint64_t)n, bytes);
}

static int l_pack(lua_State *L)
{
    luaL_Buffer out;
    luaL_buffinit(L, &out);
    int index = 2;
    for (const char *field = check_format(L); *field != '\0'; field++, index++) {
        if (*field == 's' || *field == 'S' || *field == '*') {
            size_t len;
            const char *text = luaL_checklstring(L, index, &len);
            if (*field != '*')
                add_integer(L, &out, (lua_Number)len, *field == 's' ? 2 : 4);
            luaL_addlstring(&out, text, len);
        } else if (*field == 'd') {
            add_bits(&out, code_of(luaL_checknumber(L, index)), sizeof(double));
        } else {
            add_integer(L, &out, luaL_checknumber(L, index), integer_bytes(L, *field));
        }
    }
    luaL_pushresult(&out);
    return 1;
}

static struct bytes take(lua_State *L, struct bytes *in, size_t len)
{
    struct bytes taken = { 0 };
    if (!take_bytes(in, len, &taken))
        luaL_error(L, "a stored record is cut short");
    return taken;
}

static uint32_t take_integer(lua_State *L, struct bytes *in, size_t bytes)
{
    struct bytes digits = take(L, in, bytes);
    uint32_t n = 0;
    for (size_t i = 0; i < digits.len; i++)
        n = n << 8 | digits.data[i];
    return n;
}

static int l_unpack(lua_State *L)
{
    size_t len;
    const char *format = check_format(L), *field, *text = luaL_checklstring(L, 2, &len);
    struct bytes in = bytes_from(text, len);
    take(L, &in, (size_t)luaL_optinteger(L, 3, 1) - 1);
    for (field = format; *field != '\0'; field++) {
        if (*field == 's' || *field == 'S')
            script_app_push_bytes(L, take(L, &in, take_integer(L, &in, *field == 's' ? 2 : 4)));
        else if (*field == '*')
            script_app_push_bytes(L, take(L, &in, in.len));
        else if (*field == 'd')
            lua_pushnumber(L, script_app_score_of(take(L, &in, sizeof(double)).data));
        else
            lua_pushnumber(L, take_integer(L, &in, integer_bytes(L, *field)));
    }
    lua_pushinteger(L, (lua_Integer)(len - in.len + 1));
    return (int)(field - format) + 1;
}

void script_app_records_open(lua_State *L)
{
    static const luaL_Reg functions[] = { { "pack", l_pack }, { "unpack", l_unpack }, { 0 } };
    luaL_setfuncs(L, functions, 0);
}
