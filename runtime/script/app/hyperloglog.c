/* The loops of a HyperLogLog, for 'redis.native'. Lua holds the registers as a string with one byte for each. */
#include "hyperloglog.h"

#include <string.h>

#include "app_int.h"

enum {
    INDEX_BITS = 14,
    VALUE_RUN = 0x80,
    VALUE_RUN_MAX = 4,
    VALUE_MAX = 32,
    SHORT_RUN_MAX = 64,
    LONG_RUN = 0x40,
};

/* ---- Encodings ---- */

bool script_hll_decode(struct bytes in, bool is_dense, uint8_t ret[SCRIPT_HLL_REGISTERS])
{
    size_t count = 0;
    if (is_dense) {
        if (in.len != SCRIPT_HLL_DENSE_BYTES)
            return false;
        for (const uint8_t *at = in.data; count < SCRIPT_HLL_REGISTERS; at += 3) {
            uint32_t four = at[0] | (uint32_t)at[1] << 8 | (uint32_t)at[2] << 16;
            for (int i = 0; i < 4; i++)
                ret[count++] = (four >> 6 * i) % SCRIPT_HLL_VALUES;
        }
        return true;
    }
    for (size_t at = 0; at < in.len;) {
        uint8_t code = in.data[at++], value = 0;
        size_t more = code % SHORT_RUN_MAX;
        if (code >= VALUE_RUN) {
            value = (uint8_t)((code - VALUE_RUN) / VALUE_RUN_MAX + 1);
            more = code % VALUE_RUN_MAX;
        } else if (code >= LONG_RUN) {
            if (at == in.len)
                return false;
            more = more << 8 | in.data[at++];
        }
        if (count + more >= SCRIPT_HLL_REGISTERS)
            return false;
        memset(ret + count, value, more + 1);
        count += more + 1;
    }
    return count == SCRIPT_HLL_REGISTERS;
}

/* Returns 0 if the registers have no sparse encoding of at most `room` bytes. */
static size_t encode_sparse(const uint8_t *registers, size_t room, uint8_t *out)
{
    size_t len = 0;
    for (size_t at = 0, more; at < SCRIPT_HLL_REGISTERS; at += more + 1) {
        size_t value = registers[at], run_max = value > 0 ? VALUE_RUN_MAX : SCRIPT_HLL_REGISTERS;
        for (more = 0; more + 1 < run_max && at + more + 1 < SCRIPT_HLL_REGISTERS; more++)
            if (registers[at + more + 1] != value)
                break;
        bool is_long = more >= SHORT_RUN_MAX;
        if (value > VALUE_MAX || len + is_long >= room)
            return 0;
        if (is_long)
            out[len++] = (uint8_t)(LONG_RUN + (more >> 8));
        out[len++] = (uint8_t)(value > 0 ? VALUE_RUN + (value - 1) * VALUE_RUN_MAX + more : more);
    }
    return len;
}

size_t script_hll_encode(const uint8_t registers[SCRIPT_HLL_REGISTERS], size_t sparse_max,
                         uint8_t ret[SCRIPT_HLL_DENSE_BYTES])
{
    size_t len = encode_sparse(registers, sparse_max, ret);
    if (len > 0)
        return len;
    for (const uint8_t *at = registers; len < SCRIPT_HLL_DENSE_BYTES; at += 4) {
        uint32_t four = (uint32_t)(at[0] | at[1] << 6 | at[2] << 12 | at[3] << 18);
        for (int i = 0; i < 3; i++)
            ret[len++] = (uint8_t)(four >> 8 * i);
    }
    return len;
}

/* ---- Elements ---- */

static uint64_t little_endian(const uint8_t *data, size_t len)
{
    uint64_t x = 0;
    while (len > 0)
        x = x << 8 | data[--len];
    return x;
}

/* Austin Appleby's MurmurHash64A, with the seed that Redis gives it. */
static uint64_t hash_element(struct bytes element)
{
    const uint64_t factor = 0xc6a4a7935bd1e995, seed = 0xadc83b19;
    uint64_t hash = seed ^ element.len * factor;
    size_t at = 0;
    for (; at + 8 <= element.len; at += 8) {
        uint64_t word = little_endian(element.data + at, 8) * factor;
        hash = (hash ^ (word ^ word >> 47) * factor) * factor;
    }
    if (at < element.len)
        hash = (hash ^ little_endian(element.data + at, element.len - at)) * factor;
    hash = (hash ^ hash >> 47) * factor;
    return hash ^ hash >> 47;
}

/* ---- redis.native ---- */

/* The registers are the first argument. Each function makes about one pass over them. */
static const uint8_t *check_registers(lua_State *L)
{
    size_t len;
    const char *registers = luaL_checklstring(L, 1, &len);
    luaL_argcheck(L, len == SCRIPT_HLL_REGISTERS, 1, "not the registers of a HyperLogLog");
    script_limit_charge(L, SCRIPT_HLL_REGISTERS / 4);
    return (const uint8_t *)registers;
}

static int l_decode(lua_State *L)
{
    uint8_t registers[SCRIPT_HLL_REGISTERS];
    luaL_checkstring(L, 1);
    script_limit_charge(L, SCRIPT_HLL_REGISTERS / 4);
    if (!script_hll_decode(script_app_bytes(L, 1), lua_toboolean(L, 2), registers))
        return 0;
    script_app_push_bytes(L, bytes_from(registers, sizeof registers));
    return 1;
}

static int l_encode(lua_State *L)
{
    uint8_t out[SCRIPT_HLL_DENSE_BYTES];
    size_t sparse_max = (size_t)luaL_checkinteger(L, 2);
    luaL_argcheck(L, sparse_max < sizeof out, 2, "not below the dense length");
    size_t len = script_hll_encode(check_registers(L), sparse_max, out);
    script_app_push_bytes(L, bytes_from(out, len));
    return 1;
}

/* The low bits of an element's hash choose its register, and the zeros above them give its value. */
static int l_add(lua_State *L)
{
    enum { ELEMENTS = 2, FIRST };
    uint8_t registers[SCRIPT_HLL_REGISTERS];
    memcpy(registers, check_registers(L), sizeof registers);
    luaL_checktype(L, ELEMENTS, LUA_TTABLE);
    for (int i = luaL_checkint(L, FIRST), last = (int)lua_objlen(L, ELEMENTS); i <= last; i++) {
        lua_rawgeti(L, ELEMENTS, i);
        luaL_checkstring(L, -1);
        script_limit_charge(L, 10 + lua_objlen(L, -1) / 4);
        uint64_t hash = hash_element(script_app_bytes(L, -1));
        uint64_t rest = hash >> INDEX_BITS | (uint64_t)1 << (64 - INDEX_BITS);
        uint8_t value = (uint8_t)(__builtin_ctzll(rest) + 1);
        if (registers[hash % SCRIPT_HLL_REGISTERS] < value)
            registers[hash % SCRIPT_HLL_REGISTERS] = value;
        lua_pop(L, 1);
    }
    script_app_push_bytes(L, bytes_from(registers, sizeof registers));
    return 1;
}

static int l_histogram(lua_State *L)
{
    const uint8_t *registers = check_registers(L);
    int counts[SCRIPT_HLL_VALUES] = { 0 };
    for (size_t i = 0; i < SCRIPT_HLL_REGISTERS; i++)
        counts[registers[i] % SCRIPT_HLL_VALUES]++;
    lua_createtable(L, SCRIPT_HLL_VALUES, 0);
    for (int value = 0; value < SCRIPT_HLL_VALUES; value++) {
        lua_pushinteger(L, counts[value]);
        lua_rawseti(L, -2, value);
    }
    return 1;
}

void script_app_hyperloglog_open(lua_State *L)
{
    static const luaL_Reg functions[] = { { "hll_decode", l_decode },
                                          { "hll_encode", l_encode },
                                          { "hll_add", l_add },
                                          { "hll_histogram", l_histogram },
                                          { 0 } };
    luaL_setfuncs(L, functions, 0);
}
