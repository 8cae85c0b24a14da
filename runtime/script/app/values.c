/* Values between Lua and MessagePack.
 *
 *   integer    a number if it is within 2^53, else an i64 or u64. A whole number is sent as an integer
 *   list       a table whose keys are whole numbers from 1, with few holes, unless it is marked as a map
 *              With the setting `lists_keep_nulls`, one that arrives is marked with its length: as `__length`, which
 *              it keeps, if it would lose nulls; else as `__list`, up to which holes do not make it a map
 *              Without a value for the setting it gets `__length` too, and the call fails where that would count
 *   map        any other table, in the order of pairs()
 *   nil        also json.null, which can stand in a list */
#include "app_int.h"

#include <math.h>

enum {
    VALUE_COST = 4, /* instructions */
    HOLES_MORE =
        8, /* a list may have so many more holes than values; the LuaJIT client has the same rule */
};

/* ---- Rows ---- */

/* The __index of a scan's rows: a u64 costs more than the rest of a row, so it is made when it is read. The upvalues
 * are the versions, and the index of each row. */
static int l_row_version(lua_State *L)
{
    const uint64_t *versions = lua_touserdata(L, lua_upvalueindex(1));
    lua_settop(L, 2);
    lua_pushvalue(L, 1);
    lua_rawget(L, lua_upvalueindex(2));
    lua_pushliteral(L, "version");
    if (lua_isnil(L, 3) || !lua_rawequal(L, 2, 4))
        return 0;
    script_integer_push(L, versions[lua_tointeger(L, 3)]);
    lua_rawset(L, 1);
    lua_pushvalue(L, 1); /* a version that the script removes stays away */
    lua_pushnil(L);
    lua_rawset(L, lua_upvalueindex(2));
    lua_settop(L, 2);
    lua_rawget(L, 1);
    return 1;
}

void script_app_complete_row(lua_State *L, int index)
{
    int top = lua_gettop(L);
    if (luaL_getmetafield(L, index, "__index") && lua_tocfunction(L, -1) == l_row_version)
        lua_getfield(L, index, "version");
    lua_settop(L, top);
}

void script_app_push_rows(lua_State *L, const struct txn_item *items, size_t count)
{
    lua_createtable(L, (int)count, 0);
    if (count == 0)
        return;
    int list = lua_gettop(L), indexes = list + 1, meta = list + 2, key = list + 3, value = list + 4;
    lua_createtable(L, 0, (int)count);
    lua_createtable(L, 0, 1);
    uint64_t *versions = lua_newuserdata(L, count * sizeof *versions);
    lua_pushvalue(L, indexes);
    lua_pushcclosure(L, l_row_version, 2);
    lua_setfield(L, meta, "__index");
    lua_pushliteral(L, "key");
    lua_pushliteral(L, "value");
    for (size_t i = 0; i < count; i++) {
        versions[i] = items[i].version;
        lua_createtable(L, 0, 2);
        lua_pushvalue(L, key);
        script_app_push_bytes(L, items[i].key);
        lua_rawset(L, -3);
        lua_pushvalue(L, value);
        script_app_push_bytes(L, items[i].value);
        lua_rawset(L, -3);
        lua_pushvalue(L, meta);
        lua_setmetatable(L, -2);
        lua_pushvalue(L, -1);
        lua_pushinteger(L, (lua_Integer)i);
        lua_rawset(L, indexes);
        lua_rawseti(L, list, (int)i + 1);
    }
    lua_settop(L, list);
}

/* ---- From Lua ---- */

struct packer {
    struct msgpack_writer w;
    size_t bytes_max;
    void (*put_string)(struct msgpack_writer *w, struct bytes x);
    const void *tables[MSGPACK_DEPTH_MAX]; /* around the current value */
};

static void pack(lua_State *L, struct packer *p, int index, int depth);

struct script_app_keys script_app_survey(lua_State *L, int index)
{
    struct script_app_keys keys = { .odd_type = LUA_TNIL };
    for (lua_pushnil(L); lua_next(L, index) != 0; lua_pop(L, 1), keys.count++) {
        int type = lua_type(L, -2);
        lua_Number key = type == LUA_TNUMBER ? lua_tonumber(L, -2) : 0;
        keys.highest = key >= 1 && key == floor(key) ? fmax(keys.highest, key) : INFINITY;
        if (type != LUA_TNUMBER && type != LUA_TSTRING && type > keys.odd_type)
            keys.odd_type = type;
    }
    script_limit_charge(L, keys.count);
    return keys;
}

void script_app_push_pairs(lua_State *L, int index)
{
    lua_getfield(L, LUA_REGISTRYINDEX, "script.pairs");
    lua_pushvalue(L, index);
    lua_call(L, 1, 1);
}

void script_app_charge_text(lua_State *L, uint64_t n, size_t len)
{
    struct script_state *s = script_state_of(L);
    if (s->breach == ERR_OK && s->app->text.len + len > s->memory_max)
        s->breach = ERR_NOMEM;
    script_limit_charge(L, n + len / SCRIPT_BYTES_PER_INSTRUCTION);
}

static bool has_few_holes(lua_Number length, size_t count)
{
    return length <= (lua_Number)(2 * count + HOLES_MORE);
}

static enum script_app_choice null_setting(lua_State *L)
{
    return script_app_of(L)->settings[SCRIPT_APP_LISTS_KEEP_NULLS];
}

static void refuse_lost_nulls(lua_State *L)
{
    struct script_app *app = script_app_of(L);
    err_set(&app->error, ERR_CALL_FAILED,
            "a list would lose its nulls, and become shorter or a map: set lists_keep_nulls = true "
            "in " SCRIPT_APP_SETTINGS ", or false to go on dropping them");
    if (app->run.call == NULL)
        script_app_raise(L, "%s", app->error.msg);
    script_app_leave(L, app, ERR_CALL_FAILED);
}

/* Returns the length with which a list has arrived, if it is marked; else 0. May push a value. */
static lua_Number marked_length(lua_State *L, int index, const char *mark)
{
    if (null_setting(L) == SCRIPT_APP_OFF || !luaL_getmetafield(L, index, mark))
        return 0;
    return fmin(fmax(lua_tonumber(L, -1), 0), INT32_MAX / 2);
}

/* Returns the length of a list, or the number of keys of a map. */
static size_t survey(lua_State *L, int index, bool *is_list)
{
    int top = lua_gettop(L);
    script_app_complete_row(L, index);
    struct script_app_keys keys = script_app_survey(L, index);
    lua_Number marked = marked_length(L, index, "__length");
    lua_Number arrived = fmax(marked, marked_length(L, index, "__list"));
    *is_list =
        has_few_holes(keys.highest - arrived, keys.count) && !luaL_getmetafield(L, index, "__map");
    lua_settop(L, top);
    if (marked > 0 && *is_list && null_setting(L) == SCRIPT_APP_UNSET &&
        (marked > keys.highest || !has_few_holes(keys.highest, keys.count)))
        refuse_lost_nulls(L);
    return *is_list ? (size_t)fmax(keys.highest, marked) : keys.count;
}

static void pack_table(lua_State *L, struct packer *p, int index, int depth)
{
    int top = lua_gettop(L);
    bool is_list;
    for (int i = 1; i < depth; i++)
        if (p->tables[i] == lua_topointer(L, index))
            script_app_raise(L, "a table contains itself");
    if (depth == MSGPACK_DEPTH_MAX)
        script_app_raise(L, "tables are nested more than %d deep", MSGPACK_DEPTH_MAX - 1);
    p->tables[depth] = lua_topointer(L, index);
    luaL_checkstack(L, 12, "a value");
    size_t count = survey(L, index, &is_list);
    if (is_list) {
        msgpack_put_list(&p->w, count);
        for (size_t i = 1; i <= count; i++, lua_settop(L, top)) {
            lua_rawgeti(L, index, (int)i);
            pack(L, p, top + 1, depth + 1);
        }
        return;
    }
    msgpack_put_map(&p->w, count);
    script_app_push_pairs(L, index);
    for (size_t i = 0; i < count; i++, lua_settop(L, top + 1)) {
        lua_pushvalue(L, top + 1);
        lua_call(L, 0, 2);
        pack(L, p, top + 2, depth + 1);
        pack(L, p, top + 3, depth + 1);
    }
    lua_settop(L, top);
}

static void pack(lua_State *L, struct packer *p, int index, int depth)
{
    script_integer x;
    int type = lua_type(L, index);
    size_t len = type == LUA_TSTRING ? lua_objlen(L, index) : 0;
    script_limit_charge(L, VALUE_COST + len / 8);
    if (type == LUA_TSTRING && len <= p->bytes_max)
        p->put_string(&p->w, script_app_bytes(L, index));
    else if (type == LUA_TTABLE)
        pack_table(L, p, index, depth);
    else if (type == LUA_TBOOLEAN)
        msgpack_put_bool(&p->w, lua_toboolean(L, index));
    else if (type == LUA_TNIL || (type == LUA_TLIGHTUSERDATA && lua_touserdata(L, index) == NULL))
        msgpack_put_nil(&p->w);
    else if (script_integer_from(L, index, &x))
        x < 0 ? msgpack_put_int(&p->w, (int64_t)x) : msgpack_put_uint(&p->w, (uint64_t)x);
    else if (type == LUA_TNUMBER)
        msgpack_put_double(&p->w, lua_tonumber(L, index));
    else if (type != LUA_TSTRING)
        script_app_raise(L, "a %s is not data: use nil, booleans, numbers, i64, strings and tables",
                         luaL_typename(L, index));
    if (len <= p->bytes_max && p->w.out->len <= p->bytes_max && p->w.rc == ERR_OK)
        return;
    if (script_app_of(L)->run.is_trusted)
        script_app_refuse_reply(L);
    script_app_raise(L, "the values have more than %zu bytes: pass or return less", p->bytes_max);
}

void script_app_pack(lua_State *L, int first, int count, struct buf *out)
{
    struct packer p;
    p.w = (struct msgpack_writer){ .out = out };
    bool is_trusted =
        script_app_of(L)->run.is_trusted; /* no client needs to know which strings are UTF-8 */
    p.put_string = is_trusted ? msgpack_put_bin : msgpack_put_string;
    p.bytes_max = is_trusted ? script_app_reply_max(L) : SCRIPT_APP_VALUES_MAX;
    buf_clear(out);
    luaL_checkstack(L, 8, "a value");
    msgpack_put_list(&p.w, (size_t)count);
    for (int i = 0; i < count; i++)
        pack(L, &p, first + i, 1);
}

/* ---- To Lua ---- */

void script_app_mark_map(lua_State *L)
{
    lua_createtable(L, 0, 1);
    lua_pushboolean(L, true);
    lua_setfield(L, -2, "__map");
    lua_setmetatable(L, -2);
}

void script_app_mark_list(lua_State *L, uint32_t count, uint32_t nulls)
{
    const struct script_app *app = script_app_of(L);
    bool is_intact = nulls == 0;
    if (!is_intact) {
        lua_rawgeti(L, -1, (int)count);
        is_intact = !lua_isnil(L, -1) && has_few_holes(count, count - nulls);
        lua_pop(L, 1);
    }
    if (app->run.is_trusted || (is_intact && has_few_holes(count, 1)))
        return;
    if (null_setting(L) == SCRIPT_APP_ON || (null_setting(L) == SCRIPT_APP_UNSET && !is_intact)) {
        lua_createtable(L, 0, 1);
        lua_pushnumber(L, count);
        lua_setfield(L, -2, is_intact ? "__list" : "__length");
        lua_setmetatable(L, -2);
    }
}

static bool unpack_value(lua_State *L, struct bytes *in);

static bool unpack_table(lua_State *L, struct bytes *in, bool is_map, uint32_t count)
{
    lua_createtable(L, is_map ? 0 : (int)count, is_map ? (int)count : 0);
    const struct script_app *app = script_app_of(L);
    bool looks_like_list = is_map;
    uint32_t nulls = 0;
    for (uint32_t i = 1; i <= count; i++) {
        if (!is_map)
            lua_pushinteger(L, i);
        else if (!unpack_value(L, in) || lua_isnil(L, -1) || lua_istable(L, -1) ||
                 !lua_rawequal(L, -1, -1))
            return false;
        bool is_name = lua_type(L, -1) != LUA_TNUMBER;
        if (!unpack_value(L, in))
            return false;
        looks_like_list = looks_like_list && !(is_name && !lua_isnil(L, -1));
        if (lua_isnil(L, -1)) {
            nulls++;
            if (app->has_tables && !app->run.has_begun) /* it is in an argument */
                script_app_note_nil(L, lua_gettop(L) - 2, lua_gettop(L) - 1);
        }
        lua_rawset(L, -3);
    }
    if (looks_like_list)
        script_app_mark_map(L);
    else if (!is_map)
        script_app_mark_list(L, count, nulls);
    return true;
}

/* Pushes the next value. False: a map has a key that no table can have, and the stack has unfinished tables. */
static bool unpack_value(lua_State *L, struct bytes *in)
{
    struct msgpack_token t = { .kind = MSGPACK_NIL };
    (void)!msgpack_next(in, &t);
    luaL_checkstack(L, 8, "a value");
    script_limit_charge(L, VALUE_COST);
    switch (t.kind) {
    case MSGPACK_NIL:
        lua_pushnil(L);
        break;
    case MSGPACK_BOOL:
        lua_pushboolean(L, t.boolean);
        break;
    case MSGPACK_INT:
    case MSGPACK_UINT:
        script_integer_push(L, t.kind == MSGPACK_INT ? (script_integer)t.i64 : t.u64);
        break;
    case MSGPACK_DOUBLE:
        lua_pushnumber(L, t.number);
        break;
    case MSGPACK_STR:
    case MSGPACK_BIN:
        script_app_push_bytes(L, t.bytes);
        break;
    case MSGPACK_LIST:
    case MSGPACK_MAP:
        return unpack_table(L, in, t.kind == MSGPACK_MAP, t.count);
    }
    return true;
}

void script_app_unpack(lua_State *L, struct bytes *in)
{
    if (!unpack_value(L, in))
        script_app_raise(L, "a key of a map is nil, NaN, a list or a map");
}

/* ---- The global `msgpack` ---- */

static int l_encode(lua_State *L)
{
    struct buf *packed = &script_app_of(L)->packed;
    lua_settop(L, 1);
    script_app_pack(L, 1, 1, packed);
    script_app_push_bytes(L, bytes_from(packed->data + 1, packed->len - 1)); /* inside the array */
    return 1;
}

/* Sets `ret` to the first argument, if that is one value of MessagePack. */
static err_t check_encoded(lua_State *L, struct bytes *ret, struct err *e)
{
    if (lua_type(L, 1) != LUA_TSTRING)
        script_app_raise(L, "msgpack.decode takes a string, not %s", luaL_typename(L, 1));
    struct bytes in = script_app_bytes(L, 1), rest = in;
    err_t rc = msgpack_skip(&rest, e);
    if (rc == ERR_OK && rest.len > 0)
        rc = err_set(e, ERR_INVALID_ARGUMENT, "%zu bytes follow the value", rest.len);
    /* Each byte may be a token. If the value is unpacked, its tokens are paid for there. */
    script_limit_charge(L, rc == ERR_OK ? in.len / 8 : in.len);
    if (rc == ERR_OK)
        *ret = in;
    return rc;
}

static int l_decode(lua_State *L)
{
    struct err *e = &script_app_of(L)->error;
    struct bytes in = { 0 };
    if (check_encoded(L, &in, e) != ERR_OK)
        script_app_raise(L, "msgpack.decode: %.200s", e->msg);
    script_app_unpack(L, &in);
    return 1;
}

int script_app_decode_if_valid(lua_State *L)
{
    struct bytes in = { 0 };
    if (check_encoded(L, &in, /* e */ NULL) != ERR_OK || !unpack_value(L, &in))
        lua_pushnil(L);
    return 1;
}

void script_app_msgpack_open(lua_State *L)
{
    lua_newtable(L);
    luaL_setfuncs(L, (const luaL_Reg[]){ { "encode", l_encode }, { "decode", l_decode }, { 0 } },
                  0);
}
