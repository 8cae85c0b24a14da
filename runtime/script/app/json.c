/* The global `json`. Unlike value trees it keeps all 64-bit integers, and has no limit on the keys of an object; only
 * strings and fractions go through base/value.h. Encoding reads MessagePack, so both have the same rules for tables. */
#include "app_int.h"

#include <math.h>

#include "base/decimal.h"
#include "base/must.h"
#include "base/utf8.h"

enum { TOKEN_COST = 8, FRACTION_COST = 300 }; /* instructions */

/* ---- Encoding ---- */

void script_app_number_text(double x, struct buf *out)
{
    if (value_to_json(&(struct value){ .kind = VALUE_NUMBER, .number = x }, false, out) != ERR_OK)
        abort();
}

static void encode_string(lua_State *L, struct bytes text, struct buf *out)
{
    struct value v = { .kind = VALUE_BYTES,
                       .bytes = { (uint8_t *)(uintptr_t)text.data, text.len, 0 } };
    size_t before = out->len, controls = 0; /* these are slow, so they are charged in advance */
    for (size_t i = 0; i < text.len; i++)
        controls += text.data[i] < ' ';
    script_limit_charge(L, text.len / 2 + 4 * controls);
    if (!utf8_is_valid(text) || value_to_json(&v, /* pretty */ false, out) != ERR_OK)
        script_app_raise(L, "json.encode: a string is not UTF-8, and JSON has no other bytes");
    script_limit_charge(L, 4 * (out->len - before - text.len - controls)); /* the escapes */
}

static void encode(lua_State *L, struct bytes *in, bool is_key, struct buf *out)
{
    char room[SCRIPT_INTEGER_ROOM];
    struct msgpack_token t = { .kind = MSGPACK_NIL };
    (void)!msgpack_next(in, &t);
    bool is_map = t.kind == MSGPACK_MAP;
    if (t.kind == MSGPACK_STR || t.kind == MSGPACK_BIN) {
        encode_string(L, t.bytes, out);
        return;
    }
    script_limit_charge(L, t.kind == MSGPACK_DOUBLE ? FRACTION_COST : TOKEN_COST);
    must_append(out, BYTES(is_key ? "\"" : ""));
    if (t.kind == MSGPACK_LIST || is_map) {
        must_append(out, BYTES(is_map ? "{" : "["));
        for (uint32_t i = 0; i < t.count * (is_map ? 2 : 1); i++) {
            must_append(out, BYTES(i == 0 ? "" : is_map && i % 2 == 1 ? ":" : ","));
            encode(L, in, is_map && i % 2 == 0, out);
        }
        must_append(out, BYTES(is_map ? "}" : "]"));
    } else if (t.kind == MSGPACK_INT || t.kind == MSGPACK_UINT) {
        script_integer x = t.kind == MSGPACK_INT ? (script_integer)t.i64 : t.u64;
        must_append(out, script_integer_text(x, room));
    } else if (t.kind != MSGPACK_DOUBLE) {
        must_append(out, BYTES(t.kind == MSGPACK_NIL ? "null" : t.boolean ? "true" : "false"));
    } else if (isfinite(t.number)) {
        script_app_number_text(t.number, out);
    } else {
        script_app_raise(L, "json.encode: JSON has neither NaN nor infinity");
    }
    must_append(out, BYTES(is_key ? "\"" : ""));
}

static int l_encode(lua_State *L)
{
    struct script_app *app = script_app_of(L);
    lua_settop(L, 1);
    script_app_pack(L, 1, 1, &app->packed);
    struct bytes in = bytes_from(app->packed.data + 1, app->packed.len - 1); /* inside the array */
    buf_clear(&app->text);
    encode(L, &in, /* is_key */ false, &app->text);
    script_app_push_bytes(L, buf_bytes(&app->text));
    return 1;
}

/* ---- Decoding ---- */

/* The text is a Lua string, so a NUL follows it. */
struct reader {
    const char *begin, *at, *end;
};

[[noreturn]] static void refuse(lua_State *L, const struct reader *r, const char *why)
{
    script_app_raise(L, "json.decode, byte %zu: %s", (size_t)(r->at - r->begin) + 1, why);
}

static bool take(struct reader *r, const char *word)
{
    size_t len = strlen(word);
    while (*r->at == ' ' || *r->at == '\n' || *r->at == '\t' || *r->at == '\r')
        r->at++;
    bool is_there = *r->at == *word && strncmp(r->at, word, len) == 0;
    r->at += is_there ? len : 0;
    return is_there;
}

/* Pushes the string or number at r->at, which has `len` bytes. */
static void decode_token(lua_State *L, struct reader *r, size_t len)
{
    struct script_state *s = script_state_of(L);
    script_limit_charge(L, FRACTION_COST / 4 + len);
    value_free(s->value);
    s->value = NULL;
    if (value_from_json(bytes_from(r->at, len), &s->value, NULL) != ERR_OK)
        refuse(L, r, *r->at == '"' ? "the string is malformed" : "expected a value");
    if (s->value->kind == VALUE_BYTES)
        script_app_push_bytes(L, buf_bytes(&s->value->bytes));
    else if (s->value->kind == VALUE_U64)
        script_integer_push(L, s->value->u64);
    else if (fabs(s->value->number) >= 0x1p63 && strspn(r->at, "-0123456789") == len &&
             script_app_refuses_rounding(script_app_of(L)))
        refuse(
            L, r,
            "an integer beyond 64 bits would be rounded: write it as a string, or set exact_numbers = false in " SCRIPT_APP_SETTINGS);
    else
        lua_pushnumber(L, s->value->number);
    r->at += len;
}

/* r->at is behind the first quote. */
static void decode_string(lua_State *L, struct reader *r)
{
    const char *end = r->at;
    bool is_plain = true;
    for (; end < r->end && *end != '"'; end += *end == '\\' && end + 1 < r->end ? 2 : 1)
        is_plain = is_plain && *end != '\\' && (uint8_t)*end >= ' ';
    struct bytes text = bytes_from(r->at, (size_t)(end - r->at));
    if (is_plain && end < r->end && utf8_is_valid(text)) {
        script_app_push_bytes(L, text);
        r->at = end + 1;
    } else {
        r->at--;
        decode_token(L, r, text.len + 1 + (end < r->end));
    }
}

static void decode_number(lua_State *L, struct reader *r)
{
    int64_t x;
    struct bytes text = bytes_from(r->at, strspn(r->at, "0123456789+-.eE"));
    if (r->at[*r->at == '-'] == '0' && text.len > 1 ? false : decimal_parse(text, &x)) {
        script_integer_push(L, x);
        r->at += text.len;
    } else {
        decode_token(L, r, text.len);
    }
}

static void decode(lua_State *L, struct reader *r, int depth);

static void decode_table(lua_State *L, struct reader *r, bool is_map, int depth)
{
    const char *close = is_map ? "}" : "]";
    int count = 0;
    if (depth == MSGPACK_DEPTH_MAX)
        refuse(L, r, "arrays and objects are nested too deep");
    luaL_checkstack(L, 8, "a value");
    lua_newtable(L);
    if (take(r, close)) {
        if (is_map)
            script_app_mark_map(L);
        return;
    }
    do {
        if (!is_map)
            lua_pushinteger(L, ++count);
        else if (take(r, "\""))
            decode_string(L, r);
        else
            refuse(L, r, "expected a key in double quotes");
        if (is_map && !take(r, ":"))
            refuse(L, r, "expected a colon");
        decode(L, r, depth + 1);
        lua_rawset(L, -3);
    } while (take(r, ","));
    if (!take(r, close))
        refuse(L, r, is_map ? "expected a comma or }" : "expected a comma or ]");
    if (!is_map)
        script_app_mark_list(L, (uint32_t)count, /* nulls */ 0);
}

static void decode(lua_State *L, struct reader *r, int depth)
{
    script_limit_charge(L, TOKEN_COST);
    if (take(r, "\""))
        decode_string(L, r);
    else if (take(r, "{") || take(r, "["))
        decode_table(L, r, r->at[-1] == '{', depth);
    else if (take(r, "true") || take(r, "false"))
        lua_pushboolean(L, r->at[-2] == 'u');
    else if (take(r, "null"))
        lua_pushlightuserdata(L, NULL);
    else
        decode_number(L, r);
}

static int l_decode(lua_State *L)
{
    if (lua_type(L, 1) != LUA_TSTRING)
        script_app_raise(L, "json.decode takes a string, not %s", luaL_typename(L, 1));
    struct bytes text = script_app_bytes(L, 1);
    const char *begin = (const char *)text.data;
    struct reader r = { begin, begin, begin + text.len };
    script_limit_charge(L, text.len / 4);
    decode(L, &r, 1);
    (void)take(&r, ""); /* skips space */
    if (r.at != r.end)
        refuse(L, &r, "text follows the value");
    return 1;
}

void script_app_json_open(lua_State *L)
{
    lua_newtable(L);
    luaL_setfuncs(L, (const luaL_Reg[]){ { "encode", l_encode }, { "decode", l_decode }, { 0 } },
                  0);
    lua_pushlightuserdata(L, NULL);
    lua_setfield(L, -2, "null");
}
