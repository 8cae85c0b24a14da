/* The two hot conversions of lua/redis: a reply becomes RESP, and the arguments of redis.call() become strings.
 * lua/redis/resp.lua describes replies. */
#include "app_int.h"

#include <math.h>
#include <stdio.h>

#include "base/must.h"

enum { ELEMENT_COST = 4, TEXT_KEPT = 64 << 10 };
enum { REPLY = 1, KIND, LINE, TEXT }; /* the stack of script_app_write_reply() */

static void put(lua_State *L, struct buf *out, struct bytes text)
{
    if (out->len + text.len > SCRIPT_APP_REDIS_VALUES_MAX)
        script_app_raise(
            L,
            "the reply has more than %d bytes: ask for fewer elements, or for a range of a string",
            SCRIPT_APP_REDIS_VALUES_MAX);
    must_append(out, text);
}

static void put_number(lua_State *L, struct buf *out, char kind, int64_t number)
{
    char room[1 + SCRIPT_INTEGER_ROOM + 2];
    struct bytes digits = script_integer_text(number, room + 1);
    char *line = room + SCRIPT_INTEGER_ROOM - digits.len;
    line[0] = kind;
    memcpy(line + 1 + digits.len, "\r\n", 2);
    put(L, out, bytes_from(line, 1 + digits.len + 2));
}

/* Returns a string of the table at `index`, which keeps it alive. Its data is NULL if there is none. */
static struct bytes field_of(lua_State *L, int index, int name)
{
    lua_pushvalue(L, name);
    lua_rawget(L, index);
    struct bytes text = lua_isnil(L, -1) ? (struct bytes){ 0 } : script_app_bytes(L, -1);
    lua_pop(L, 1);
    return text;
}

static void put_reply(lua_State *L, struct buf *out, int index);

static void put_table(lua_State *L, struct buf *out, int index)
{
    luaL_checkstack(L, 2, "a reply");
    struct bytes kind = field_of(L, index, KIND), line = field_of(L, index, LINE),
                 text = field_of(L, index, TEXT);
    if (text.data != NULL) {
        put(L, out, text);
    } else if (line.data != NULL) {
        put(L, out, kind);
        put(L, out, line);
        put(L, out, BYTES("\r\n"));
    } else {
        int count = (int)lua_objlen(L, index);
        char first = kind.len > 0 ? (char)kind.data[0] : '*';
        script_limit_charge(L, ELEMENT_COST * (uint64_t)count);
        put_number(L, out, first, first == '%' ? count / 2 : count);
        for (int i = 1; i <= count; i++, lua_pop(L, 1)) {
            lua_rawgeti(L, index, i);
            put_reply(L, out, lua_gettop(L));
        }
    }
}

static void put_reply(lua_State *L, struct buf *out, int index)
{
    int type = lua_type(L, index);
    if (type == LUA_TSTRING) {
        struct bytes text = script_app_bytes(L, index);
        put_number(L, out, '$', (int64_t)text.len);
        put(L, out, text);
        put(L, out, BYTES("\r\n"));
    } else if (type == LUA_TNUMBER) {
        lua_Number x = lua_tonumber(L, index);
        put_number(L, out, ':', x > -0x1p63 && x < 0x1p63 ? (int64_t)x : INT64_MIN);
    } else {
        luaL_checktype(L, index, LUA_TTABLE);
        put_table(L, out, index);
    }
}

int script_app_write_reply(lua_State *L)
{
    struct buf *out = &script_app_of(L)->text;
    lua_settop(L, REPLY);
    if (lua_istable(L, REPLY)) {
        lua_pushliteral(L, "kind");
        lua_pushliteral(L, "line");
        lua_pushliteral(L, "text");
    }
    buf_clear(out);
    put_reply(L, out, REPLY);
    script_app_push_bytes(L, buf_bytes(out));
    if (out->cap > TEXT_KEPT)
        buf_free(out);
    return 1;
}

int script_app_to_strings(lua_State *L)
{
    int count = lua_gettop(L);
    char room[32];
    script_integer whole;
    script_limit_charge(L, ELEMENT_COST * (uint64_t)count);
    lua_createtable(L, count, 0);
    for (int i = 1; i <= count; i++) {
        int type = lua_type(L, i);
        if (type == LUA_TSTRING) {
            lua_pushvalue(L, i);
        } else if (script_integer_from(L, i, &whole) &&
                   (whole != 0 || !signbit(lua_tonumber(L, i)))) {
            script_app_push_bytes(L, script_integer_text(whole, room));
        } else if (type == LUA_TNUMBER) {
            lua_Number x = lua_tonumber(L, i);
            script_limit_charge(L, 100);
            snprintf(room, sizeof room, "%.17g", isnan(x) ? fabs(x) : x);
            lua_pushstring(L, room);
        } else {
            return 0;
        }
        lua_rawseti(L, -2, i);
    }
    return 1;
}
