#include "u64.h"

#include <math.h>
#include <stdckdint.h>
#include <stdio.h>

#include "base/units.h"
#include "sandbox.h"

static const char META[] = "script.u64", POOL[] = "script.u64.pool";

/* Interns `x`: POOL, a table in the registry, maps the bytes of each number in use to its only userdata. */
static void push_interned(lua_State *L, uint64_t x, bool is_negative)
{
    const uint64_t key[2] = { x, 0 };
    luaL_checkstack(L, 4, "u64");
    lua_getfield(L, LUA_REGISTRYINDEX, POOL);
    lua_pushlstring(L, (const char *)key, sizeof x + is_negative);
    lua_pushvalue(L, -1);
    lua_rawget(L, -3);
    if (lua_isnil(L, -1)) {
        lua_pop(L, 1);
        *(uint64_t *)lua_newuserdata(L, sizeof x) = x;
        lua_getfield(L, LUA_REGISTRYINDEX, is_negative ? SCRIPT_NEGATIVE_META : META);
        lua_setmetatable(L, -2);
        lua_pushvalue(L, -2); /* stack: pool, key, object, key */
        lua_pushvalue(L, -2);
        lua_rawset(L, -5); /* pool[key] = object */
    }
    lua_replace(L, -3); /* of pool, key and object, only the object stays on the stack */
    lua_pop(L, 1);
}

void script_u64_push(lua_State *L, uint64_t x)
{
    push_interned(L, x, /* is_negative */ false);
}

void script_negative_push(lua_State *L, int64_t x)
{
    push_interned(L, (uint64_t)x, /* is_negative */ true);
}

const int64_t *script_negative_at(lua_State *L, int index)
{
    return luaL_testudata(L, index, SCRIPT_NEGATIVE_META);
}

bool script_u64_is(lua_State *L, int index, uint64_t *ret)
{
    const void *p = lua_touserdata(L, index);
    if (p == NULL || lua_islightuserdata(L, index) || !lua_getmetatable(L, index))
        return false;
    lua_getfield(L, LUA_REGISTRYINDEX, META);
    bool is_u64 = lua_rawequal(L, -1, -2) == 1;
    lua_pop(L, 2);
    if (is_u64)
        *ret = *(const uint64_t *)p;
    return is_u64;
}

bool script_u64_from(lua_State *L, int index, uint64_t *ret)
{
    if (lua_type(L, index) != LUA_TNUMBER)
        return script_u64_is(L, index, ret);
    lua_Number x = lua_tonumber(L, index);
    /* written with `!`, so that NaN fails too */
    if (!(x >= 0 && x <= (lua_Number)SCRIPT_U64_EXACT) || x != floor(x))
        return false;
    *ret = (uint64_t)x;
    return true;
}

uint64_t script_u64_check(lua_State *L, int index)
{
    uint64_t x = 0;
    if (!script_u64_from(L, index, &x))
        luaL_argerror(L, index, "a u64, or a whole number from 0 to 2^53, is expected");
    return x;
}

void script_u64_text(lua_State *L, uint64_t x)
{
    char text[24];
    snprintf(text, sizeof text, "%llu", (unsigned long long)x);
    lua_pushstring(L, text);
}

/* ---- The metatable ------------------------------------------------------------------------- */

static int l_lt(lua_State *L)
{
    lua_pushboolean(L, script_u64_check(L, 1) < script_u64_check(L, 2));
    return 1;
}

static int l_le(lua_State *L)
{
    lua_pushboolean(L, script_u64_check(L, 1) <= script_u64_check(L, 2));
    return 1;
}

static int l_add(lua_State *L)
{
    uint64_t sum;
    if (ckd_add(&sum, script_u64_check(L, 1), script_u64_check(L, 2)))
        return luaL_error(L, "the sum is above 2^64 - 1");
    script_u64_push(L, sum);
    return 1;
}

static int l_sub(lua_State *L)
{
    uint64_t difference;
    if (ckd_sub(&difference, script_u64_check(L, 1), script_u64_check(L, 2)))
        return luaL_error(L, "the difference is below 0, and a u64 has no sign");
    script_u64_push(L, difference);
    return 1;
}

/* u64 % u64 is a u64. But u64 % number is a number, which a script can use as an index. */
static int l_mod(lua_State *L)
{
    uint64_t a = script_u64_check(L, 1), b = script_u64_check(L, 2);
    if (b == 0)
        return luaL_error(L, "modulo zero");
    if (lua_type(L, 2) == LUA_TNUMBER)
        lua_pushnumber(L, (lua_Number)(a % b));
    else
        script_u64_push(L, a % b);
    return 1;
}

static int l_text(lua_State *L)
{
    script_u64_text(L, script_u64_check(L, 1));
    return 1;
}

static int l_concat(lua_State *L)
{
    lua_settop(L, 2);
    for (int i = 1; i <= 2; i++) {
        uint64_t x;
        if (script_u64_is(L, i, &x)) {
            script_u64_text(L, x);
            lua_replace(L, i);
        } else if (!lua_isstring(L, i)) {
            return luaL_error(L, "attempt to concatenate a u64 with a %s value",
                              luaL_typename(L, i));
        }
    }
    lua_concat(L, 2);
    script_sandbox_charge(L, lua_objlen(L, -1) / SCRIPT_COPIED_BYTES);
    return 1;
}

/* The Lua function u64(x): `x` is decimal text, a whole number or a u64. */
static int l_new(lua_State *L)
{
    size_t len;
    uint64_t x = 0;
    if (lua_type(L, 1) != LUA_TSTRING) {
        script_u64_push(L, script_u64_check(L, 1));
        return 1;
    }
    script_sandbox_charge_numbers(L, 1, 1);
    const char *s = lua_tolstring(L, 1, &len);
    luaL_argcheck(L, units_decimal(bytes_from(s, len), &x), 1,
                  "decimal digits of a number up to 2^64 - 1 are expected");
    script_u64_push(L, x);
    return 1;
}

/* Creates the metatable and the pool of u64 values. Adds the function u64() to the table on top of the stack. */
void script_u64_open(lua_State *L)
{
    static const luaL_Reg methods[] = { { "__lt", l_lt },         { "__le", l_le },
                                        { "__add", l_add },       { "__sub", l_sub },
                                        { "__mod", l_mod },       { "__tostring", l_text },
                                        { "__concat", l_concat }, { 0 } };
    lua_newtable(L);
    luaL_setfuncs(L, methods, 0);
    lua_pushliteral(L, "u64"); /* getmetatable() gives scripts this string, not the metatable */
    lua_setfield(L, -2, "__metatable");
    lua_setfield(L, LUA_REGISTRYINDEX, META);

    lua_newtable(L); /* a pool with weak values, so that it keeps no object alive */
    lua_newtable(L);
    lua_pushliteral(L, "v");
    lua_setfield(L, -2, "__mode");
    lua_setmetatable(L, -2);
    lua_setfield(L, LUA_REGISTRYINDEX, POOL);

    lua_pushcfunction(L, l_new);
    lua_setfield(L, -2, "u64");
}
