/* The 64-bit integers of an app. A version that comes back as an argument must equal the one that was read, so i64 and
 * u64 are one type: a value from 0 up is the sandbox's u64, and a negative one is a userdata with the same metamethods.
 * Both are interned. Arithmetic is exact or an error; i64() and u64() check the range of their name. */
#include "app_int.h"

#include <ctype.h>
#include <math.h>
#include <stdckdint.h>

#include "base/decimal.h"
#include "sandbox/sandbox.h"
#include "sandbox/u64.h"

static bool is_exact(script_integer x)
{
    return x >= -(script_integer)SCRIPT_U64_EXACT && x <= (script_integer)SCRIPT_U64_EXACT;
}

static int push_object(lua_State *L, script_integer x)
{
    if (x < INT64_MIN || x > UINT64_MAX)
        script_app_raise(L, "the result does not fit into 64 bits");
    script_limit_charge(L, 20);
    x >= 0 ? script_u64_push(L, (uint64_t)x) : script_negative_push(L, (int64_t)x);
    return 1;
}

void script_integer_push(lua_State *L, script_integer x)
{
    if (is_exact(x))
        lua_pushnumber(L, (lua_Number)(int64_t)x);
    else
        push_object(L, x);
}

bool script_integer_from(lua_State *L, int index, script_integer *ret)
{
    uint64_t positive;
    if (lua_type(L, index) == LUA_TNUMBER) {
        lua_Number x = lua_tonumber(L, index), max = (lua_Number)SCRIPT_U64_EXACT;
        *ret = x >= -max && x <= max ? (int64_t)x : 0;
        return (lua_Number)(int64_t)*ret == x;
    }
    if (script_u64_is(L, index, &positive)) {
        *ret = positive;
        return true;
    }
    const int64_t *negative = script_negative_at(L, index);
    *ret = negative != NULL ? *negative : 0;
    return negative != NULL;
}

static uint64_t magnitude(script_integer x)
{
    return (uint64_t)(x < 0 ? -x : x);
}

struct bytes script_integer_text(script_integer x, char room[SCRIPT_INTEGER_ROOM])
{
    char *end = room + SCRIPT_INTEGER_ROOM, *at = end;
    for (uint64_t rest = magnitude(x); rest > 0 || at == end; rest /= 10)
        *--at = (char)('0' + rest % 10);
    if (x < 0)
        *--at = '-';
    return bytes_from(at, (size_t)(end - at));
}

static script_integer operand(lua_State *L, int index)
{
    script_integer x;
    if (!script_integer_from(L, index, &x))
        script_app_raise(L, "expected an i64, a u64 or a whole number within 2^53, not this %s",
                         luaL_typename(L, index));
    return x;
}

/* Its upvalue is the operator. Division rounds toward zero, as for LuaJIT's int64_t. */
static int l_operate(lua_State *L)
{
    char sign = *lua_tostring(L, lua_upvalueindex(1));
    script_integer a = operand(L, 1), b = operand(L, 2);
    uint64_t product;
    if (b == 0 && (sign == '/' || sign == '%'))
        script_app_raise(L, "division by zero");
    switch (sign) {
    case '+':
        return push_object(L, a + b);
    case '-':
        return push_object(L, a - b);
    case '~':
        return push_object(L, -a);
    case '*':
        if (ckd_mul(&product, magnitude(a), magnitude(b)))
            return push_object(L, (script_integer)UINT64_MAX + 1);
        return push_object(L, a * b);
    case '/':
        return push_object(L, a / b);
    case '%': /* by a number gives a number, as in the sandbox */
        if (lua_type(L, 2) != LUA_TNUMBER)
            return push_object(L, a % b);
        script_integer_push(L, a % b);
        return 1;
    default:
        lua_pushboolean(L, sign == '<' ? a < b : a <= b);
        return 1;
    }
}

/* __tostring and __concat. */
static int l_text(lua_State *L)
{
    char room[SCRIPT_INTEGER_ROOM];
    int count = lua_gettop(L);
    for (int i = 1; i <= count; i++) {
        script_sandbox_spell(L, i);
        if (lua_isstring(L, i))
            continue;
        script_app_push_bytes(L, script_integer_text(operand(L, i), room));
        lua_replace(L, i);
    }
    lua_concat(L, count);
    script_sandbox_charge(L, lua_objlen(L, -1) / SCRIPT_COPIED_BYTES);
    return 1;
}

static int l_new(lua_State *L)
{
    int64_t parsed = 0;
    bool is_text = lua_type(L, 1) == LUA_TSTRING;
    if (is_text &&
        (lua_objlen(L, 1) > SCRIPT_INTEGER_ROOM || !decimal_parse(script_app_bytes(L, 1), &parsed)))
        script_app_raise(L, "i64: the text is not a decimal number of 64 bits");
    script_integer x = is_text ? parsed : operand(L, 1);
    if (x > INT64_MAX)
        script_app_raise(L, "i64: the number is above 2^63 - 1");
    return push_object(L, x);
}

/* True if `text`, which tonumber() has read as `x`, is a whole number without an exponent, but not that one. */
static bool is_rounded(const char *text, int base, double x)
{
    script_integer sum = 0;
    text += strspn(text, " \t\n\v\f\r+-");
    if (base == 10 && text[0] == '0' && tolower((uint8_t)text[1]) == 'x')
        base = 16, text += 2;
    for (; *text != '\0' && !isspace((uint8_t)*text); text++) {
        int c = tolower((uint8_t)*text), digit = isdigit(c) ? c - '0' : c - 'a' + 10;
        if (!isalnum(c) || digit >= base)
            return false;
        sum = sum >> 120 == 0 ? sum * base + digit : sum;
    }
    return fabs(x) >= 0x1p120 || sum != (script_integer)fabs(x);
}

/* An i64 as the result would change the keys of an existing app, so the call fails. An app that is not strict may still
 * read what it has stored under a rounded id. */
static int l_tonumber(lua_State *L)
{
    struct script_app *app = script_app_of(L);
    script_integer x;
    int type = lua_type(L, 1), base = lua_gettop(L) > 1 ? (int)lua_tointeger(L, 2) : 0;
    if (type == LUA_TUSERDATA && script_integer_from(L, 1, &x) && is_exact(x)) {
        script_integer_push(L, x);
        return 1;
    }
    app->tonumber(L);
    if (type == LUA_TSTRING && fabs(lua_tonumber(L, -1)) >= (double)SCRIPT_U64_EXACT &&
        script_app_refuses_rounding(app) &&
        is_rounded(lua_tostring(L, 1), base != 0 ? base : 10, lua_tonumber(L, -1)))
        script_app_raise(L,
                         "tonumber would round a whole number beyond 2^53, so two ids can become "
                         "one: keep the text, or use i64(text). To round, write text + 0, or "
                         "set exact_numbers = false in " SCRIPT_APP_SETTINGS);
    return 1;
}

void script_integer_open(lua_State *L, struct script_app *app)
{
    static const char *const methods[][2] = {
        { "__add", "+" },   { "__sub", "-" },     { "__unm", "~" }, { "__mul", "*" },
        { "__div", "/" },   { "__mod", "%" },     { "__lt", "<" },  { "__le", "=" },
        { "__concat", "" }, { "__tostring", "" },
    };
    luaL_newmetatable(L, SCRIPT_NEGATIVE_META);
    lua_pushliteral(L, "i64");
    lua_setfield(L, -2, "__metatable");
    script_u64_push(L, 0);
    lua_getmetatable(L, -1);
    for (size_t i = 0; i < sizeof methods / sizeof methods[0]; i++) {
        lua_pushstring(L, methods[i][1]);
        lua_pushcclosure(L, methods[i][1][0] != '\0' ? l_operate : l_text, 1);
        lua_pushvalue(L, -1); /* Lua compares only values that have the same __lt */
        lua_setfield(L, -3, methods[i][0]);
        lua_setfield(L, -4, methods[i][0]);
    }
    lua_pop(L, 3);

    lua_getfield(L, -1, "tonumber");
    app->tonumber = lua_tocfunction(L, -1);
    lua_pop(L, 1);
    luaL_setfuncs(L, (const luaL_Reg[]){ { "i64", l_new }, { "tonumber", l_tonumber }, { 0 } }, 0);
}
