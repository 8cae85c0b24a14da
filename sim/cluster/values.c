#include "sim_cluster/values.h"

#include <lauxlib.h>
#include <stdio.h>

/* A double can hold every whole number up to this one. */
static const uint64_t exact_max = UINT64_C(1) << 53;

/* ---- To Lua --------------------------------------------------------------------------------- */

static void push_u64(lua_State *L, uint64_t x)
{
    char text[24];
    snprintf(text, sizeof text, "%llu", (unsigned long long)x);
    if (x <= exact_max)
        lua_pushnumber(L, (double)x);
    else
        lua_pushstring(L, text);
}

void values_push_bytes(lua_State *L, struct bytes b)
{
    lua_pushlstring(L, b.len > 0 ? (const char *)b.data : "", b.len);
}

void values_push(lua_State *L, const struct value *v)
{
    luaL_checkstack(L, 4, "the value is nested too deeply");
    switch (v != NULL ? v->kind : VALUE_NIL) {
    case VALUE_NIL:
        lua_pushnil(L);
        return;
    case VALUE_BOOL:
        lua_pushboolean(L, v->boolean);
        return;
    case VALUE_NUMBER:
        lua_pushnumber(L, v->number);
        return;
    case VALUE_U64:
        push_u64(L, v->u64);
        return;
    case VALUE_BYTES:
        values_push_bytes(L, buf_bytes(&v->bytes));
        return;
    case VALUE_LIST:
    case VALUE_MAP:
        lua_newtable(L);
        for (size_t i = 0; i < v->count; i++) {
            if (v->kind == VALUE_MAP)
                values_push_bytes(L, buf_bytes(&v->keys[i]));
            else
                lua_pushinteger(L, (lua_Integer)i + 1);
            values_push(L, &v->items[i]);
            lua_rawset(L, -3);
        }
    }
}

int values_push_error(lua_State *L, err_t rc, const char *why)
{
    lua_pushnil(L);
    lua_pushstring(L, err_name(rc));
    lua_pushstring(L, why);
    return 3;
}

/* ---- From Lua ------------------------------------------------------------------------------- */

static bool read_value(lua_State *L, int at, unsigned depth, struct value *ret);

static bool read_list(lua_State *L, int at, unsigned depth, struct value *ret)
{
    bool ok = true;
    value_put_list(ret);
    for (size_t i = 1; i <= lua_objlen(L, at) && ok; i++) {
        lua_rawgeti(L, at, (int)i);
        ok = read_value(L, lua_gettop(L), depth, value_add(ret));
        lua_pop(L, 1);
    }
    return ok;
}

/* The order of lua_next() differs from process to process, and a run must depend only on its seed. */
static void sort_last_key(struct value *map)
{
    size_t i = map->count - 1;
    struct buf key = map->keys[i];
    struct value item = map->items[i];
    for (; i > 0 && bytes_compare(buf_bytes(&map->keys[i - 1]), buf_bytes(&key)) > 0; i--) {
        map->keys[i] = map->keys[i - 1];
        map->items[i] = map->items[i - 1];
    }
    map->keys[i] = key;
    map->items[i] = item;
}

static bool read_map(lua_State *L, int at, unsigned depth, struct value *ret)
{
    value_put_map(ret);
    for (lua_pushnil(L); lua_next(L, at) != 0; lua_pop(L, 1)) {
        /* Number keys are refused before lua_tostring(), which would convert them in place and confuse lua_next(). */
        bool ok = lua_type(L, -2) == LUA_TSTRING &&
                  read_value(L, lua_gettop(L), depth, value_set(ret, lua_tostring(L, -2)));
        if (!ok) {
            lua_pop(L, 2);
            return false;
        }
        sort_last_key(ret);
    }
    return true;
}

static bool read_value(lua_State *L, int at, unsigned depth, struct value *ret)
{
    size_t len;
    const char *text;
    if (depth == VALUE_DEPTH_MAX || !lua_checkstack(L, 4))
        return false;
    switch (lua_type(L, at)) {
    case LUA_TNIL:
        return true;
    case LUA_TBOOLEAN:
        value_put_bool(ret, lua_toboolean(L, at) != 0);
        return true;
    case LUA_TNUMBER:
        value_put_number(ret, lua_tonumber(L, at));
        return true;
    case LUA_TSTRING:
        text = lua_tolstring(L, at, &len);
        value_put_bytes(ret, bytes_from(text, len));
        return true;
    case LUA_TTABLE:
        return lua_objlen(L, at) > 0 ? read_list(L, at, depth + 1, ret)
                                     : read_map(L, at, depth + 1, ret);
    default:
        return false;
    }
}

struct bytes values_check_bytes(lua_State *L, int at)
{
    size_t len;
    const char *text = luaL_checklstring(L, at, &len);
    return bytes_from(text, len);
}

struct value *values_read(lua_State *L, int at)
{
    struct value *v = value_new(VALUE_NIL);
    if (read_value(L, at < 0 ? lua_gettop(L) + 1 + at : at, 0, v))
        return v;
    value_free(v);
    return NULL;
}
