/* The globals of an app: those of the sandbox without the ones for policies, and json, msgpack, i64, log and redis.
 *
 * Nothing that outlives a call can be changed by it. The globals and the libraries are sealed, and require() runs a
 * module's compiled file again in each call that needs it. */
#include "app_int.h"

#include <stdio.h>

#include "base/must.h"
#include "base/utf8.h"
#include "sandbox/sandbox.h"

enum { LOG_BYTES_MAX = 4096, RAISE_COST = 1000, LOG_COST = 20 };

void script_app_locate(lua_State *L, struct script_app *app)
{
    enum { LEVELS_MAX = 20 }; /* lua_getstack() takes time in proportion to the level */
    lua_Debug frame;
    app->place[0] = '\0';
    if (app->run.call != NULL && app->run.call->stack != NULL)
        script_app_note_stack(L, app->run.call->stack);
    for (int level = 0; level < LEVELS_MAX && lua_getstack(L, level, &frame); level++) {
        if (lua_getinfo(L, "Sl", &frame) && frame.currentline > 0 && frame.source[0] == '@') {
            snprintf(app->place, sizeof app->place, "%s:%d: ", frame.short_src, frame.currentline);
            return;
        }
    }
}

void script_app_raise(lua_State *L, const char *format, ...)
{
    struct script_app *app = script_app_of(L);
    char text[400];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    script_limit_charge(L, RAISE_COST);
    script_app_locate(L, app);
    lua_pushfstring(L, "%s%s", app->place, text);
    lua_error(L);
    abort();
}

static int l_refuse_change(lua_State *L)
{
    script_app_raise(L, "cannot set '%.60s': %s is read-only; use a local variable, or a key",
                     lua_isstring(L, 2) ? lua_tostring(L, 2) : "?",
                     lua_tostring(L, lua_upvalueindex(1)));
}

/* The stack has the table of fields, and above it the object that gets them. Only the object stays. */
static void guard(lua_State *L, const char *name)
{
    lua_createtable(L, 0, 3);
    lua_pushvalue(L, -3);
    lua_setfield(L, -2, "__index");
    lua_pushstring(L, name);
    lua_pushcclosure(L, l_refuse_change, 1);
    lua_setfield(L, -2, "__newindex");
    lua_pushliteral(L, "locked");
    lua_setfield(L, -2, "__metatable");
    lua_setmetatable(L, -2);
    lua_remove(L, -2);
}

/* The object is a userdata, because rawset() and table.insert() could change a table. */
void script_app_seal(lua_State *L, const char *name)
{
    lua_newuserdata(L, 1);
    guard(L, name);
}

static int l_require(lua_State *L)
{
    enum { NAME = 1, MODULES, RESULT };
    struct script_app *app = script_app_of(L);
    luaL_checkstring(L, NAME);
    lua_settop(L, NAME);
    bool is_tables = bytes_equal(script_app_bytes(L, NAME), BYTES(SCRIPT_APP_TABLES));
    if (is_tables && app->refs.tables != 0) {
        lua_rawgeti(L, LUA_REGISTRYINDEX, app->refs.tables);
        return 1;
    }
    if (!app->run.has_modules) {
        lua_newtable(L);
        lua_rawseti(L, LUA_REGISTRYINDEX, app->refs.modules);
        app->run.has_modules = true;
    }
    lua_rawgeti(L, LUA_REGISTRYINDEX, app->refs.modules);
    lua_pushvalue(L, NAME);
    lua_rawget(L, MODULES);
    if (lua_toboolean(L, RESULT))
        return 1;
    if (!lua_isnil(L, RESULT))
        script_app_raise(L, "require '%s': it requires itself, maybe through others, or has failed",
                         lua_tostring(L, NAME));
    lua_rawgeti(L, LUA_REGISTRYINDEX, app->refs.chunks);
    lua_pushvalue(L, NAME);
    lua_rawget(L, -2);
    if (lua_isnil(L, -1) && script_app_library_push_sealed(L, NAME))
        return 1;
    if (lua_isnil(L, -1))
        script_app_raise(L, "require '%.100s': the app has no such file; lib/x.lua is 'lib.x'",
                         lua_tostring(L, NAME));
    lua_pushvalue(L, NAME);
    lua_pushboolean(L, false);
    lua_rawset(L, MODULES);
    script_limit_check_depth(L);
    lua_call(L, 0, 1);
    if (!lua_toboolean(L, -1))
        script_app_raise(L, "require '%s': the file must return something, such as a table",
                         lua_tostring(L, NAME));
    if (is_tables && lua_type(L, -1) == LUA_TUSERDATA) { /* no call can change it, so it is kept */
        lua_pushvalue(L, -1);
        app->refs.tables = luaL_ref(L, LUA_REGISTRYINDEX);
    }
    lua_pushvalue(L, NAME);
    lua_pushvalue(L, -2);
    lua_rawset(L, MODULES);
    return 1;
}

/* Lua's own pcall() nests 16,000 deep, and a call over its budget takes microseconds to leave each level. */
static int l_pcall(lua_State *L)
{
    luaL_checkany(L, 1);
    script_limit_check_depth(L);
    lua_pushboolean(L, lua_pcall(L, lua_gettop(L) - 1, LUA_MULTRET, 0) == 0);
    lua_insert(L, 1);
    return lua_gettop(L);
}

/* pairs() and next(). The upvalue is the sandbox's function, which has none. */
static int l_list_fields(lua_State *L)
{
    if (lua_type(L, 1) == LUA_TUSERDATA && !script_app_of(L)->run.is_trusted &&
        luaL_getmetafield(L, 1, "__index"))
        lua_replace(L, 1); /* the fields of a sealed object */
    luaL_checktype(L, 1, LUA_TTABLE);
    script_app_complete_row(L, 1);
    return lua_tocfunction(L, lua_upvalueindex(1))(L);
}

/* The upvalue is a function of Lua's library that takes any number of numbers. The hook does not run inside it. */
static int l_fold(lua_State *L)
{
    int count = lua_gettop(L);
    luaL_checkany(L, 1);
    for (int i = 1; i <= count; i++) {
        if (lua_type(L, i) == LUA_TNUMBER)
            continue;
        script_limit_charge_digits(L, i);
        lua_pushnumber(L, luaL_checknumber(L, i));
        lua_replace(L, i);
    }
    script_limit_charge(L, (uint64_t)count / 4);
    lua_pushvalue(L, lua_upvalueindex(1));
    lua_insert(L, 1);
    lua_call(L, count, 1);
    return 1;
}

static void wrap(lua_State *L, const char *library, const char *name, lua_CFunction wrapper)
{
    lua_getglobal(L, library);
    lua_getfield(L, -1, name);
    lua_pushcclosure(L, wrapper, 1);
    lua_setfield(L, -2, name);
    lua_pop(L, 1);
}

/* log() and print(): one line, with spaces between the values. */
static int l_log(lua_State *L)
{
    struct script_app_run *run = &script_app_of(L)->run;
    int count = lua_gettop(L);
    size_t shown = run->call == NULL || run->call->log == NULL ? LOG_BYTES_MAX : run->logged_bytes;
    for (int i = 1; i <= count; i++, lua_settop(L, count)) {
        script_limit_charge(L, LOG_COST);
        if (shown < LOG_BYTES_MAX && lua_istable(L, i) && !luaL_getmetafield(L, i, "__tostring"))
            script_app_library_show(L, i);
        else
            script_sandbox_tostring(L, i);
        shown += lua_objlen(L, -1);
        lua_replace(L, i);
    }
    if (run->call == NULL || run->call->log == NULL || run->logged_bytes >= LOG_BYTES_MAX)
        return 0;
    struct buf *log = run->call->log;
    size_t begin = log->len, end = begin + LOG_BYTES_MAX - run->logged_bytes;
    for (int i = 1; i <= count && log->len < end; i++) {
        must_append(log, BYTES(i > 1 ? " " : ""));
        struct bytes text = script_app_bytes(L, i), part = utf8_cut(text, end - log->len);
        must_append(log, part);
        end = part.len < text.len ? log->len : end;
    }
    for (size_t i = begin; i < log->len; i++)
        log->data[i] = log->data[i] == '\n' ? ' ' : log->data[i];
    bool is_full = log->len + 1 >= end;
    must_append(log, BYTES(is_full ? " (the rest of this call's log is omitted)\n" : "\n"));
    run->logged_bytes = is_full ? LOG_BYTES_MAX : run->logged_bytes + log->len - begin;
    return 0;
}

void script_app_globals_open(lua_State *L, struct script_app *app)
{
    static const char *const libraries[] = { "bit",   "coroutine", "json",  "math", "msgpack",
                                             "redis", "string",    "table", "_G" };
    static const luaL_Reg functions[] = {
        { "require", l_require }, { "pcall", l_pcall }, { "log", l_log }, { "print", l_log }, { 0 }
    };
    lua_pushvalue(L, LUA_GLOBALSINDEX);
    luaL_setfuncs(L, functions, 0);
    wrap(L, "_G", "pairs", l_list_fields);
    wrap(L, "_G", "next", l_list_fields);
    wrap(L, "math", "max", l_fold);
    wrap(L, "math", "min", l_fold);
    wrap(L, "bit", "band", l_fold);
    wrap(L, "bit", "bor", l_fold);
    wrap(L, "bit", "bxor", l_fold);
    script_integer_open(L, app);
    script_app_json_open(L);
    lua_setglobal(L, "json");
    script_app_msgpack_open(L);
    lua_setglobal(L, "msgpack");
    lua_pushnil(L);
    lua_setglobal(L, "modules");
    lua_pushnil(L);
    lua_setglobal(L, "keys");
    lua_newtable(L); /* a copy, whose libraries are not sealed */
    for (lua_pushnil(L); lua_next(L, -3) != 0; lua_rawset(L, -4)) {
        lua_pushvalue(L, -2);
        lua_insert(L, -2);
    }
    app->refs.trusted_globals = luaL_ref(L, LUA_REGISTRYINDEX);
    script_app_digits_open(L);
    script_app_nils_open(L, app);
    script_app_redis_open(L);
    lua_setglobal(L, "redis");
    for (size_t i = 0; i < sizeof libraries / sizeof libraries[0]; i++) {
        lua_getglobal(L, libraries[i]);
        script_app_seal(L, libraries[i]);
        lua_setglobal(L, libraries[i]);
    }
    lua_newtable(L); /* the environment of functions must be a table, but no script can get it */
    guard(L, "the table of globals");
    lua_replace(L, LUA_GLOBALSINDEX);
}
