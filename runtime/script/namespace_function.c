#include "namespace_function.h"

#include "policy/sources.h"

/* Fields of Lua's registry: the compiled file, and the metatable of the table with its global variables. */
static const char COMPILED_FIELD[] = "script.function",
                  GLOBALS_META_FIELD[] = "script.function.globals";

/* __newindex(variables, name, value) of the table with the global variables of one call. */
static int refuse_global(lua_State *L)
{
    return luaL_error(L,
                      "global variable \"%s\": the function of a namespace keeps nothing between "
                      "calls, so use local variables",
                      lua_tostring(L, 2));
}

/* Replaces the table on top of the stack, such as `string`, by a copy. Each call of the namespace's function gets its
 * own copy, so its changes do not affect later calls. */
static void copy_table(lua_State *L)
{
    int from = lua_gettop(L);
    lua_newtable(L);
    for (lua_pushnil(L); lua_next(L, from) != 0;) {
        lua_pushvalue(L, -2);
        lua_insert(L, -2);
        lua_rawset(L, from + 1);
    }
    lua_remove(L, from);
}

/* __index(variables, name) of the table with the global variables of one call: copies a global of the sandbox to this
 * table at its first use, and returns it. */
static int find_global(lua_State *L)
{
    lua_settop(L, 2);
    lua_pushvalue(L, 2);
    lua_rawget(L, LUA_GLOBALSINDEX);
    if (lua_rawequal(L, 3, LUA_GLOBALSINDEX)) { /* _G: the variables of this call */
        lua_pushvalue(L, 1);
        return 1;
    }
    if (lua_istable(L, 3))
        copy_table(L);
    /* variables[name] = the value; it stays on the stack as the result */
    lua_pushvalue(L, 2);
    lua_pushvalue(L, 3);
    lua_rawset(L, 1);
    return 1;
}

void script_function_compile(lua_State *L, struct bytes text, const char *name)
{
    if (script_sources_compile(L, text, name) != 0)
        lua_error(L);
    lua_setfield(L, LUA_REGISTRYINDEX, COMPILED_FIELD);
    lua_newtable(L);
    lua_pushcfunction(L, find_global);
    lua_setfield(L, -2, "__index");
    lua_pushcfunction(L, refuse_global);
    lua_setfield(L, -2, "__newindex");
    lua_pushliteral(L, "locked");
    lua_setfield(L, -2, "__metatable");
    lua_setfield(L, LUA_REGISTRYINDEX, GLOBALS_META_FIELD);
}

void script_function_run(lua_State *L)
{
    lua_getfield(L, LUA_REGISTRYINDEX, COMPILED_FIELD);
    lua_newtable(L);
    lua_getfield(L, LUA_REGISTRYINDEX, GLOBALS_META_FIELD);
    lua_setmetatable(L, -2);
    lua_setfenv(L, -2);
    lua_call(L, 0, 1);
}
