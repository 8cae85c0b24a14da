/* The `string` library of scripts. Work on long strings counts against the script's budget of instructions, the size of
 * results is limited, and no function shows a memory address. Patterns are in pattern.c. */
#include "sandbox.h"

#include <ctype.h>
#include <stdckdint.h>
#include <stdio.h>

#include "base/decimal.h"
#include "limit.h"
#include "u64.h"

/* ---- Functions over bytes ------------------------------------------------------------------ */

/* Converts a position in Lua, where -1 is the last byte, to one that counts from the beginning: 1 is the first byte.
 * Returns 0 for a position before the first byte. */
static size_t position(lua_Integer at, size_t len)
{
    if (at >= 0)
        return (size_t)at;
    return (size_t)-at > len ? 0 : len - (size_t)-at + 1;
}

static int l_len(lua_State *L)
{
    script_sandbox_text(L, 1, NULL);
    lua_pushinteger(L, (lua_Integer)lua_objlen(L, 1));
    return 1;
}

static int l_sub(lua_State *L)
{
    size_t len;
    const char *s = script_sandbox_text(L, 1, &len);
    script_sandbox_charge_numbers(L, 2, 3);
    size_t from = position(luaL_checkinteger(L, 2), len),
           to = position(luaL_optinteger(L, 3, -1), len);
    from = from < 1 ? 1 : from;
    to = to > len ? len : to;
    if (from + SCRIPT_BYTES_PER_INSTRUCTION <= to + 1)
        script_limit_charge_bytes(L, to - from + 1);
    lua_pushlstring(L, from <= to ? s + from - 1 : "", from <= to ? to - from + 1 : 0);
    return 1;
}

static int l_byte(lua_State *L)
{
    size_t len;
    const char *s = script_sandbox_text(L, 1, &len);
    script_sandbox_charge_numbers(L, 2, 3);
    lua_Integer first = luaL_optinteger(L, 2, 1);
    size_t from = position(first, len), to = position(luaL_optinteger(L, 3, first), len);
    from = from < 1 ? 1 : from;
    to = to > len ? len : to;
    if (from > to)
        return 0;
    luaL_argcheck(L, to - from < 4096, 3, "at most 4096 bytes at once");
    script_sandbox_charge(L, (to - from) / 16);
    luaL_checkstack(L, (int)(to - from + 1), "too many bytes");
    for (size_t i = from; i <= to; i++)
        lua_pushinteger(L, (unsigned char)s[i - 1]);
    return (int)(to - from + 1);
}

static int l_char(lua_State *L)
{
    luaL_Buffer out;
    int n = lua_gettop(L);
    luaL_buffinit(L, &out);
    for (int i = 1; i <= n; i++) {
        script_limit_charge_digits(L, i);
        lua_Integer c = luaL_checkinteger(L, i);
        luaL_argcheck(L, c >= 0 && c <= 255, i, "a byte must be from 0 to 255");
        luaL_addchar(&out, (char)c);
    }
    luaL_pushresult(&out);
    return 1;
}

/* Charges the script for a result of `len` bytes. Raises an error if this is too large. Call it before the result is
 * allocated. */
static void charge_result(lua_State *L, uint64_t len)
{
    struct script_state *s = script_state_of(L);
    if (len > s->memory_max / 2 && len <= s->memory_elsewhere / 2)
        s->breach = ERR_NOMEM;
    if (len > s->memory_max / 2)
        luaL_error(L, "the resulting string would be too large (%.0f bytes)", (lua_Number)len);
    script_limit_charge_bytes(L, len);
}

static int l_rep(lua_State *L)
{
    size_t len, separator_len;
    const char *s = script_sandbox_text(L, 1, &len);
    script_sandbox_charge_numbers(L, 2, 2);
    lua_Number n = luaL_checknumber(L, 2);
    script_sandbox_spell(L, 3);
    const char *separator = luaL_optlstring(L, 3, "", &separator_len);
    /* clamped to 1e15, so that the conversion to an integer cannot overflow */
    uint64_t count = n >= 1 ? (n < 1e15 ? (uint64_t)n : (uint64_t)1e15) : 0;
    uint64_t total = 0;
    if (count > 0 && (ckd_mul(&total, count, (uint64_t)len + separator_len)))
        total = UINT64_MAX;
    charge_result(L, total);
    script_limit_charge(L, total > 0 ? count : 0);
    luaL_Buffer out;
    luaL_buffinit(L, &out);
    for (uint64_t i = 0; total > 0 && i < count; i++) {
        luaL_addlstring(&out, s, len);
        if (separator_len > 0 && i + 1 < count)
            luaL_addlstring(&out, separator, separator_len);
    }
    luaL_pushresult(&out);
    return 1;
}

/* Pushes a copy of the first argument, a string. `change` converts each byte (NULL: no change), and `backwards`
 * reverses their order. */
static int change_bytes(lua_State *L, int (*change)(int), bool backwards)
{
    size_t len;
    const char *s = script_sandbox_text(L, 1, &len);
    luaL_Buffer out;
    script_limit_charge(L, len / 8); /* one instruction for 8 bytes */
    luaL_buffinit(L, &out);
    for (size_t i = 0; i < len; i++) {
        unsigned char c = (unsigned char)s[backwards ? len - 1 - i : i];
        luaL_addchar(&out, (char)(change != NULL ? change(c) : c));
    }
    luaL_pushresult(&out);
    return 1;
}

static int l_lower(lua_State *L)
{
    return change_bytes(L, tolower, /* backwards */ false);
}

static int l_upper(lua_State *L)
{
    return change_bytes(L, toupper, /* backwards */ false);
}

static int l_reverse(lua_State *L)
{
    return change_bytes(L, NULL, /* backwards */ true);
}

/* ---- format -------------------------------------------------------------------------------- */

/* An item of a format string, such as "%-08.3f". */
struct format_item {
    char text[32]; /* all but the conversion: "%-08.3" */
    size_t len;
    char conversion; /* 'f' */
    bool plain;      /* the item has no flags, width or precision */
};

/* Reads an item of a format string. `p` points to the character after "%". Returns the position after the item. */
static const char *read_item(lua_State *L, const char *p, const char *end, struct format_item *item)
{
    size_t n = 0, digits;
    item->text[n++] = '%';
    /* copies at most six flags, then the width, then the precision */
    while (p < end && *p != '\0' && strchr("-+ #0", *p) != NULL && n < 7)
        item->text[n++] = *p++;
    for (digits = 0; p < end && isdigit((unsigned char)*p) && digits < 2; digits++)
        item->text[n++] = *p++;
    if (p < end && *p == '.') {
        item->text[n++] = *p++;
        for (digits = 0; p < end && isdigit((unsigned char)*p) && digits < 2; digits++)
            item->text[n++] = *p++;
    }
    if (p >= end || isdigit((unsigned char)*p))
        luaL_error(
            L, "format: a width or precision can have at most two digits, and a conversion must "
               "follow it");
    item->plain = n == 1;
    item->len = n;
    item->conversion = *p;
    return p + 1;
}

/* Formats one variadic argument, a number or text, with `item` as printf() does, and appends it. `modifier`: printf's
 * length modifier for the argument, such as "ll". */
static void add_printed(luaL_Buffer *out, const struct format_item *item, const char *modifier, ...)
{
    char spec[48], text[512]; /* %99.99f of 1e308 has 409 bytes */
    va_list args;
    snprintf(spec, sizeof spec, "%.*s%s%c", (int)item->len, item->text, modifier, item->conversion);
    va_start(args, modifier);
    int n = vsnprintf(text, sizeof text, spec, args);
    va_end(args);
    luaL_addlstring(out, text, n < 0 ? 0 : (size_t)n < sizeof text ? (size_t)n : sizeof text - 1);
}

/* Appends an integer. A u64 has no sign, so %d prints it like %u. */
static void add_integer(lua_State *L, luaL_Buffer *out, struct format_item *item, int index)
{
    uint64_t x;
    if (script_u64_is(L, index, &x)) {
        if (item->conversion == 'd' || item->conversion == 'i')
            item->conversion = 'u';
        add_printed(out, item, "ll", (unsigned long long)x);
        return;
    }
    int64_t exact; /* a negative i64 has become text, and a number could round it */
    if (lua_type(L, index) == LUA_TSTRING &&
        decimal_parse(bytes_from(lua_tostring(L, index), lua_objlen(L, index)), &exact)) {
        add_printed(out, item, "ll", (long long)exact);
        return;
    }
    lua_Number number = luaL_checknumber(L, index);
    luaL_argcheck(L, number >= -9223372036854775808.0 && number < 9223372036854775808.0, index,
                  "a number within 64 bits is expected");
    add_printed(out, item, "ll", (long long)number);
}

static void add_fraction(lua_State *L, luaL_Buffer *out, const struct format_item *item, int index)
{
    enum { COST = 30 };
    uint64_t x;
    script_sandbox_charge(L, COST);
    add_printed(out, item, "",
                script_u64_is(L, index, &x) ? (lua_Number)x : luaL_checknumber(L, index));
}

/* Appends the string at `index` in quotes (%q), so that Lua can read it back. */
static void add_quoted(lua_State *L, luaL_Buffer *out, int index)
{
    size_t len;
    const char *s = script_sandbox_text(L, index, &len);
    script_limit_charge(L, len / 8); /* as in change_bytes() */
    luaL_addchar(out, '"');
    for (size_t i = 0; i < len; i++) {
        unsigned char c = (unsigned char)s[i];
        bool is_control = c < 0x20 || c == 0x7F;
        if (is_control || c == '"' || c == '\\')
            luaL_addchar(out, '\\');
        if (!is_control || c == '\n')
            luaL_addchar(out, c == '\n' ? 'n' : (char)c);
        else
            for (int unit = 100; unit > 0; unit /= 10)
                luaL_addchar(out, (char)('0' + c / unit % 10));
    }
    luaL_addchar(out, '"');
}

/* Appends the string or number at `index` (%s). */
static void add_text(lua_State *L, luaL_Buffer *out, const struct format_item *item, int index)
{
    size_t len;
    const char *s = lua_tolstring(L, index, &len);
    script_limit_charge_bytes(L, len);
    bool has_precision = memchr(item->text, '.', item->len) != NULL;
    /* a width is at most 99, so a text of 100 bytes or more needs no padding */
    if (item->plain || (len >= 100 && !has_precision))
        luaL_addlstring(out, s, len);
    else
        add_printed(out, item, "", s);
}

static int l_format(lua_State *L)
{
    size_t len;
    const char *p = script_sandbox_text(L, 1, &len), *end = p + len;
    int top = lua_gettop(L), index = 1;
    luaL_Buffer out;
    script_limit_charge_bytes(L, len);
    script_sandbox_charge(L, top > 16 ? 2 * (uint64_t)top : 0);
    /* tables, nil and the like become text first, so that no __tostring runs while `out` is in use */
    for (int i = 2; i <= top; i++)
        if (lua_type(L, i) != LUA_TNUMBER && lua_type(L, i) != LUA_TSTRING) {
            uint64_t x;
            if (script_u64_is(L, i, &x))
                continue;
            script_sandbox_tostring(L, i);
            lua_replace(L, i);
        }
    luaL_buffinit(L, &out);
    while (p < end) {
        if (*p != '%') {
            luaL_addchar(&out, *p++);
            continue;
        }
        if (++p < end && *p == '%') {
            luaL_addchar(&out, *p++);
            continue;
        }
        struct format_item item;
        uint64_t x;
        p = read_item(L, p, end, &item);
        if (++index > top)
            return luaL_argerror(L, index, "no value for this conversion");
        if (item.conversion != 's' && item.conversion != 'q')
            script_limit_charge_digits(L, index);
        else
            script_sandbox_spell(L, index);
        switch (item.conversion) {
        case 'c':
            luaL_addchar(&out, (char)luaL_checkinteger(L, index));
            break;
        case 'd':
        case 'i':
        case 'u':
        case 'o':
        case 'x':
        case 'X':
            add_integer(L, &out, &item, index);
            break;
        case 'e':
        case 'E':
        case 'f':
        case 'g':
        case 'G':
            add_fraction(L, &out, &item, index);
            break;
        case 'q':
            add_quoted(L, &out, index);
            break;
        case 's':
            if (script_u64_is(L, index, &x)) {
                item.conversion = 'u';
                add_printed(&out, &item, "ll", (unsigned long long)x);
            } else {
                add_text(L, &out, &item, index);
            }
            break;
        default:
            return luaL_error(L, "format: there is no conversion %%%c", item.conversion);
        }
    }
    luaL_pushresult(&out);
    return 1;
}

/* ---- Opening ------------------------------------------------------------------------------- */

void script_strings_open(lua_State *L)
{
    static const luaL_Reg functions[] = { { "len", l_len },       { "sub", l_sub },
                                          { "byte", l_byte },     { "char", l_char },
                                          { "rep", l_rep },       { "lower", l_lower },
                                          { "upper", l_upper },   { "reverse", l_reverse },
                                          { "format", l_format }, { 0 } };
    lua_newtable(L);
    luaL_setfuncs(L, functions, 0);
    script_pattern_open(L);
    /* Strings have the same functions as methods: ("x"):rep(3). Scripts cannot get the metatable itself. */
    lua_pushliteral(L, "");
    lua_newtable(L);
    lua_pushvalue(L, -3);
    lua_setfield(L, -2, "__index");
    lua_pushliteral(L, "locked");
    lua_setfield(L, -2, "__metatable");
    lua_setmetatable(L, -2);
    lua_pop(L, 1);
    lua_setfield(L, -2, "string");
}
