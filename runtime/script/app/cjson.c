/* The work of `cjson` in the scripts of Redis. lua/redis/cjson.lua has its options, and decides the unusual cases.
 * Unlike json.c it takes strings of any bytes, has only doubles, nests deeply, and has the messages of Redis. */
#include "app_int.h"

#include <math.h>
#include <stdio.h>

#include "base/must.h"

enum { TOKEN_COST = 8, NUMBER_COST = 20, UNICODE_COST = 40 }; /* instructions */
static const char LETTERS[] = "\"\\/bfnrt", ESCAPED[] = "\"\\/\b\f\n\r\t";

/* ---- Encoding ---- */

/* The arguments: see native.encode_json(). */
enum { VALUE = 1, DEPTH_LIMIT, HAS_ALL_DIGITS, NUMBER_TEXT, SPARSE_LENGTH };

static void put(lua_State *L, const char *text)
{
    must_append(&script_app_of(L)->text, BYTES(text));
}

static __attribute__((noinline)) void encode_string(lua_State *L, int index)
{
    struct buf *out = &script_app_of(L)->text;
    struct bytes text = script_app_bytes(L, index);
    size_t done = 0;
    script_app_charge_text(L, text.len / 4, text.len);
    put(L, "\"");
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        if (c >= ' ' && c != '"' && c != '\\' && c != '/' && c != 127)
            continue;
        const char *known = memchr(ESCAPED, c, strlen(ESCAPED));
        char escape[8] = { '\\', known != NULL ? LETTERS[known - ESCAPED] : 'u' };
        if (known == NULL)
            snprintf(escape + 2, sizeof escape - 2, "%04x", c);
        script_app_charge_text(L, known != NULL ? TOKEN_COST / 2 : NUMBER_COST, 0);
        must_append(out, bytes_from(text.data + done, i - done));
        put(L, escape);
        done = i + 1;
    }
    must_append(out, bytes_from(text.data + done, text.len - done));
    put(L, "\"");
}

/* Replaces the number on top of the stack with its text, and returns that. */
static const char *number_text(lua_State *L)
{
    script_limit_charge(L, NUMBER_COST);
    if (!lua_toboolean(L, HAS_ALL_DIGITS) || !isfinite(lua_tonumber(L, -1))) {
        lua_pushvalue(L, NUMBER_TEXT);
        lua_insert(L, -2);
        lua_call(L, 1, 1);
    }
    return lua_tostring(L, -1);
}

/* Returns the length of a table that is written as an array, or 0. */
static __attribute__((noinline)) lua_Number array_length(lua_State *L, int index)
{
    struct script_app_keys keys = script_app_survey(L, index);
    if (keys.odd_type != LUA_TNIL)
        script_app_raise(L, "Cannot serialise %s: table key must be a number or string",
                         lua_typename(L, keys.odd_type));
    if (isinf(keys.highest) || keys.highest == (lua_Number)keys.count)
        return isinf(keys.highest) ? 0 : keys.highest;
    lua_pushvalue(L, SPARSE_LENGTH);
    lua_pushnumber(L, keys.highest);
    lua_pushnumber(L, (lua_Number)keys.count);
    lua_call(L, 2, 1);
    keys.highest = lua_tonumber(L, -1);
    lua_pop(L, 1);
    return keys.highest;
}

static void encode(lua_State *L, int depth);

static void encode_table(lua_State *L, int depth)
{
    int table = lua_gettop(L);
    if (depth > lua_tonumber(L, DEPTH_LIMIT))
        script_app_raise(L, "Cannot serialise, excessive nesting (%d)", depth);
    script_limit_check_depth(L);
    luaL_checkstack(L, 8, "a value");
    lua_Number length = array_length(L, table);
    for (int i = 1; i <= length; i++) { /* memory ends long before `i` does */
        put(L, i == 1 ? "[" : ",");
        lua_rawgeti(L, table, i);
        encode(L, depth + 1);
    }
    if (length > 0) {
        put(L, "]");
        return;
    }
    put(L, "{");
    script_app_push_pairs(L, table);
    for (const char *comma = "";; comma = ",") {
        lua_pushvalue(L, table + 1);
        lua_call(L, 0, 2);
        if (lua_isnil(L, -2))
            break;
        lua_insert(L, -2);
        put(L, comma);
        if (lua_type(L, -1) == LUA_TNUMBER)
            number_text(L);
        encode_string(L, -1);
        lua_pop(L, 1);
        put(L, ":");
        encode(L, depth + 1);
    }
    put(L, "}");
    lua_settop(L, table);
}

/* Pops the value. */
static void encode(lua_State *L, int depth)
{
    int type = lua_type(L, -1);
    script_app_charge_text(L, TOKEN_COST, 0);
    if (type == LUA_TSTRING)
        encode_string(L, -1);
    else if (type == LUA_TNUMBER)
        put(L, number_text(L));
    else if (type == LUA_TTABLE)
        encode_table(L, depth);
    else if (type == LUA_TBOOLEAN)
        put(L, lua_toboolean(L, -1) ? "true" : "false");
    else if (type == LUA_TNIL || type == LUA_TLIGHTUSERDATA)
        put(L, "null");
    else
        script_app_raise(L, "Cannot serialise %s: type not supported", lua_typename(L, type));
    lua_pop(L, 1);
}

int script_app_cjson_encode(lua_State *L)
{
    struct buf *out = &script_app_of(L)->text;
    lua_settop(L, SPARSE_LENGTH);
    lua_pushvalue(L, VALUE);
    buf_clear(out);
    encode(L, 1);
    script_app_push_bytes(L, buf_bytes(out));
    return 1;
}

/* ---- Decoding ---- */

/* The text is a Lua string, so a NUL follows it. */
struct reader {
    const char *begin, *at, *end;
    lua_Number depth_limit;
    bool takes_any_number;
};

[[noreturn]] static void refuse(lua_State *L, const struct reader *r, const char *expected,
                                const char *found)
{
    found = found != NULL ? found : r->at == r->end ? "T_END" : "invalid token";
    script_app_raise(L, "Expected %s but found %s at character %td", expected, found,
                     r->at - r->begin + 1);
}

/* Skips space, and then `c` if that follows. */
static bool take(struct reader *r, char c)
{
    while (*r->at == ' ' || *r->at == '\n' || *r->at == '\t' || *r->at == '\r')
        r->at++;
    bool is_there = r->at < r->end && *r->at == c;
    r->at += is_there;
    return is_there;
}

/* r->at is at the backslash. */
static void decode_escape(lua_State *L, struct reader *r, struct buf *out)
{
    const char *known = memchr(LETTERS, r->at[1], strlen(LETTERS));
    script_limit_charge(L, known != NULL ? TOKEN_COST / 2 : UNICODE_COST);
    if (known != NULL) {
        must_append(out, bytes_from(&ESCAPED[known - LETTERS], 1));
        r->at += 2;
        return;
    }
    if (r->at[1] != 'u')
        refuse(L, r, "value", "invalid escape code");
    char quoted[16];
    struct value *character;
    bool is_pair = (r->at[2] | 0x20) == 'd' && strchr("89abAB", r->at[3]) != NULL;
    int len = snprintf(quoted, sizeof quoted, "\"%.*s\"", is_pair ? 12 : 6, r->at);
    if (value_from_json(bytes_from(quoted, (size_t)len), &character, NULL) != ERR_OK)
        refuse(L, r, "value", "invalid unicode escape code");
    must_append(out, buf_bytes(&character->bytes));
    value_free(character);
    r->at += len - 2;
}

/* r->at is behind the first quote. */
static __attribute__((noinline)) void decode_string(lua_State *L, struct reader *r)
{
    struct buf *out = &script_app_of(L)->text;
    for (buf_clear(out);; decode_escape(L, r, out)) {
        const char *from = r->at;
        while (r->at < r->end && *r->at != '"' && *r->at != '\\')
            r->at++;
        if (r->at == r->end)
            refuse(L, r, "value", "unexpected end of string");
        must_append(out, bytes_from(from, (size_t)(r->at - from)));
        if (*r->at == '"')
            break;
    }
    r->at++;
    script_app_push_bytes(L, buf_bytes(out));
}

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

/* True, false, null, or what tonumber() takes. */
static __attribute__((noinline)) void decode_word(lua_State *L, struct reader *r)
{
    const char *end = r->at, *digits = r->at + (*r->at == '-');
    bool is_decimal = is_digit(digits[0]) && !(digits[0] == '0' && is_digit(digits[1]));
    for (;; end++) {
        bool is_letter = (*end | 0x20) >= 'a' && (*end | 0x20) <= 'z';
        if (!is_letter && !is_digit(*end) && *end != '.' && *end != '+' && *end != '-')
            break;
        is_decimal = is_decimal && (!is_letter || (*end | 0x20) == 'e');
    }
    struct bytes word = bytes_from(r->at, (size_t)(end - r->at));
    if (bytes_equal(word, BYTES("true")) || bytes_equal(word, BYTES("false"))) {
        lua_pushboolean(L, *r->at == 't');
    } else if (bytes_equal(word, BYTES("null"))) {
        lua_pushlightuserdata(L, NULL);
    } else {
        script_limit_charge(L, NUMBER_COST);
        script_app_push_bytes(L, word);
        if (!(is_decimal || r->takes_any_number) || !lua_isnumber(L, -1))
            refuse(L, r, "value", NULL);
        lua_pushnumber(L, lua_tonumber(L, -1));
        lua_replace(L, -2);
    }
    r->at = end;
}

static void decode(lua_State *L, struct reader *r, int depth);

static void decode_table(lua_State *L, struct reader *r, char close, int depth)
{
    int count = 0;
    if (depth > r->depth_limit)
        script_app_raise(L, "Found too many nested data structures (%d) at character %td", depth,
                         r->at - r->begin);
    script_limit_check_depth(L);
    luaL_checkstack(L, 8, "a value");
    lua_newtable(L);
    if (take(r, close))
        return;
    do {
        if (close == ']')
            lua_pushinteger(L, ++count);
        else if (take(r, '"'))
            decode_string(L, r);
        else
            refuse(L, r, "object key string", NULL);
        if (close == '}' && !take(r, ':'))
            refuse(L, r, "colon", NULL);
        decode(L, r, depth + 1);
        lua_rawset(L, -3);
    } while (take(r, ','));
    if (!take(r, close))
        refuse(L, r, close == ']' ? "comma or array end" : "comma or object end", NULL);
}

static void decode(lua_State *L, struct reader *r, int depth)
{
    script_limit_charge(L, 2 * TOKEN_COST);
    if (take(r, '"'))
        decode_string(L, r);
    else if (take(r, '{') || take(r, '['))
        decode_table(L, r, r->at[-1] == '{' ? '}' : ']', depth);
    else
        decode_word(L, r);
}

int script_app_cjson_decode(lua_State *L)
{
    size_t len;
    const char *text = luaL_checklstring(L, 1, &len);
    struct reader r = { text, text, text + len, luaL_checknumber(L, 2), lua_toboolean(L, 3) };
    script_limit_charge(L, len / 4);
    decode(L, &r, 1);
    r.at += strspn(r.at, " \n\t\r");
    if (r.at != r.end)
        refuse(L, &r, "the end", NULL);
    return 1;
}
