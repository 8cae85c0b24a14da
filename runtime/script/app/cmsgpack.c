/* The work of `cmsgpack` in the scripts of Redis (lua/redis/cmsgpack.lua). Its rules differ from those of values.c:
 *
 *   number     always a double. It is written as an integer if it is one, else in 4 bytes if these are exact
 *   list       a table whose keys are 1 to n
 *   nil        also all that is not data, and tables deeper than DEPTH_MAX. So a table may contain itself */
#include "app_int.h"

#include <float.h>
#include <math.h>

#include "base/codec.h"
#include "base/must.h"

enum { DEPTH_MAX = 16, VALUE_COST = 6, FLOAT_32 = 0xca };

/* ---- Packing ---- */

static void pack_number(struct msgpack_writer *w, double x)
{
    if (x >= -0x1p63 && x < 0x1p63 && x == floor(x)) {
        msgpack_put_int(w, (int64_t)x);
    } else if (isinf(x) || (fabs(x) <= (double)FLT_MAX && (double)(float)x == x)) {
        uint8_t token[5] = { FLOAT_32 };
        uint32_t bits;
        memcpy(&bits, &(float){ (float)x }, sizeof bits);
        store_u32_be(token + 1, bits);
        msgpack_put_raw(w, bytes_from(token, sizeof token));
    } else {
        msgpack_put_double(w, isnan(x) ? (double)NAN : x); /* its sign differs between CPUs */
    }
}

static void pack(lua_State *L, struct msgpack_writer *w, int index, int depth);

static void pack_table(lua_State *L, struct msgpack_writer *w, int index, int depth)
{
    int top = lua_gettop(L);
    luaL_checkstack(L, 8, "a value");
    struct script_app_keys keys = script_app_survey(L, index);
    if (keys.highest == (lua_Number)keys.count) {
        msgpack_put_list(w, keys.count);
        for (size_t i = 1; i <= keys.count; i++, lua_settop(L, top)) {
            lua_rawgeti(L, index, (int)i);
            pack(L, w, top + 1, depth + 1);
        }
        return;
    }
    msgpack_put_map(w, keys.count);
    bool has_order = keys.odd_type == LUA_TNIL || keys.odd_type == LUA_TBOOLEAN;
    has_order ? script_app_push_pairs(L, index) : lua_pushnil(L);
    for (size_t i = 0; i < keys.count; i++, lua_settop(L, top + 1)) {
        if (has_order) {
            lua_pushvalue(L, top + 1);
            lua_call(L, 0, 2);
        } else if (lua_next(L, index) == 0) { /* the collector has taken entries of a weak table */
            lua_settop(L, top + 2);
        }
        pack(L, w, lua_gettop(L) - 1, depth + 1);
        pack(L, w, lua_gettop(L), depth + 1);
    }
    lua_settop(L, top);
}

static void pack(lua_State *L, struct msgpack_writer *w, int index, int depth)
{
    int type = lua_type(L, index);
    script_app_charge_text(L, VALUE_COST, type == LUA_TSTRING ? lua_objlen(L, index) : 0);
    if (type == LUA_TSTRING)
        msgpack_put_str(w, script_app_bytes(L, index));
    else if (type == LUA_TNUMBER)
        pack_number(w, lua_tonumber(L, index));
    else if (type == LUA_TBOOLEAN)
        msgpack_put_bool(w, lua_toboolean(L, index));
    else if (type == LUA_TTABLE && depth < DEPTH_MAX)
        pack_table(L, w, index, depth);
    else
        msgpack_put_nil(w);
}

int script_app_cmsgpack_pack(lua_State *L)
{
    struct msgpack_writer w = { .out = &script_app_of(L)->text };
    if (lua_gettop(L) == 0)
        script_app_raise(L, "MessagePack pack needs input.");
    buf_clear(w.out);
    for (int i = 1, count = lua_gettop(L); i <= count; i++)
        pack(L, &w, i, 0);
    must(w.rc);
    script_app_push_bytes(L, buf_bytes(w.out));
    return 1;
}

/* ---- Unpacking ---- */

static bool is_unknown(uint8_t tag)
{
    return tag == 0xc1 || (tag >= 0xc7 && tag <= 0xc9) || (tag >= 0xd4 && tag <= 0xd8);
}

static void unpack(lua_State *L, struct bytes *in)
{
    struct msgpack_token t;
    if (!msgpack_next(in, &t))
        script_app_raise(L, in->len > 0 && is_unknown(in->data[0]) ? "Bad data format in input."
                                                                   : "Missing bytes in input.");
    script_limit_charge(L, VALUE_COST);
    luaL_checkstack(L, 8, "too many values to unpack");
    if (t.kind == MSGPACK_LIST || t.kind == MSGPACK_MAP) {
        script_limit_check_depth(L);
        lua_newtable(L); /* without room: the count may be a lie */
        for (uint32_t i = 1; i <= t.count; i++) {
            t.kind == MSGPACK_MAP ? unpack(L, in) : lua_pushinteger(L, i);
            unpack(L, in);
            lua_rawset(L, -3);
        }
    } else if (t.kind == MSGPACK_STR || t.kind == MSGPACK_BIN) {
        script_limit_charge_bytes(L, t.bytes.len);
        script_app_push_bytes(L, t.bytes);
    } else if (t.kind == MSGPACK_NIL || t.kind == MSGPACK_BOOL) {
        t.kind == MSGPACK_NIL ? lua_pushnil(L) : lua_pushboolean(L, t.boolean);
    } else {
        lua_pushnumber(L, t.kind == MSGPACK_DOUBLE ? t.number
                          : t.kind == MSGPACK_INT  ? (double)t.i64
                                                   : (double)t.u64);
    }
}

int script_app_cmsgpack_unpack(lua_State *L)
{
    enum { TEXT = 1, LIMIT, OFFSET };
    struct bytes text = script_app_bytes(L, TEXT);
    lua_Number offset = luaL_checknumber(L, OFFSET), limit = luaL_checknumber(L, LIMIT);
    luaL_argcheck(L, offset >= 0 && offset <= (lua_Number)text.len, OFFSET, "out of range");
    struct bytes in = bytes_from(text.data + (size_t)offset, text.len - (size_t)offset);
    int count = 0;
    lua_settop(L, OFFSET);
    for (; in.len > 0 && count < limit; count++)
        unpack(L, &in);
    lua_pushnumber(L, in.len > 0 ? (lua_Number)(text.len - in.len) : -1);
    lua_replace(L, OFFSET);
    return 1 + count;
}
