/* The library of apps: lua/app/X.lua is the module 'flotilla.X', and lua/app/procedures/X.lua the procedure ".X".
 *
 *   the app's files --require--> a sealed copy of the module; never an inner one, 'flotilla.X.Y'
 *   the library     --require--> the module itself; other names are files of the app
 *
 * A module runs once in a state, when it is first required, and no call pays for that. So its variables outlive the
 * call: they must be valid at every instruction, and no result may depend on what an earlier call has left there. */
#include "app_int.h"

#include "base/embed.h"
#include "policy/sources.h"

extern const struct embedded_file app_files[];
extern const size_t app_files_count;

static const char PREFIX[] = "flotilla.";

static bool is_module_of(struct bytes stem, const char *file)
{
    size_t i = 0;
    while (i < stem.len && file[i] != '.' && stem.data[i] == (file[i] == '/' ? '.' : file[i]))
        i++;
    return i == stem.len && file[i] == '.';
}

static const struct embedded_file *find(struct bytes module)
{
    if (!bytes_starts_with(module, BYTES(PREFIX)))
        return NULL;
    struct bytes stem = bytes_from(module.data + strlen(PREFIX), module.len - strlen(PREFIX));
    for (size_t i = 0; i < app_files_count; i++)
        if (is_module_of(stem, app_files[i].name))
            return &app_files[i];
    return NULL;
}

static int l_run_file(lua_State *L)
{
    const struct embedded_file *file = lua_touserdata(L, 1);
    /* "=" and not "@": the place of an error is never in these files (script_app_locate()) */
    if (script_sources_compile(L, bytes_from(file->begin, (size_t)(file->end - file->begin)),
                               lua_pushfstring(L, "=" SCRIPT_APP_LIBRARY "%s", file->name)) != 0)
        return lua_error(L);
    lua_rawgeti(L, LUA_REGISTRYINDEX, script_app_of(L)->refs.library_globals);
    lua_pushvalue(L, -1);
    lua_setfenv(L, -3);
    lua_getfield(L, -1, "native"); /* also as an argument, for files that run outside of apps too */
    lua_remove(L, -2);
    lua_call(L, 1, 1);
    return 1;
}

/* Calls the function below its one argument. The instructions are free: else a call's would depend on earlier calls. */
static void call_for_free(lua_State *L)
{
    struct script_state *s = script_state_of(L);
    script_limit_check_depth(L);
    script_limit_charge(L, 0);
    uint64_t instructions = s->instructions, budget = s->budget;
    s->budget = UINT64_MAX;
    int status = lua_pcall(L, 1, 1, 0);
    s->instructions = instructions;
    s->budget = budget;
    s->unchecked_bytes = 0;
    s->clock.next_look = instructions;
    script_limit_begin(s); /* the hook has counted some of them */
    if (status != 0)
        lua_error(L);
}

bool script_app_library_push(lua_State *L, int name)
{
    int loaded = lua_gettop(L) + 1;
    lua_rawgeti(L, LUA_REGISTRYINDEX, script_app_of(L)->refs.library);
    lua_pushvalue(L, name);
    lua_rawget(L, loaded);
    if (lua_isnil(L, -1)) {
        const struct embedded_file *file = find(script_app_bytes(L, name));
        if (file == NULL) {
            lua_pop(L, 2);
            return false;
        }
        lua_pushcfunction(L, l_run_file);
        lua_pushlightuserdata(L, (void *)(uintptr_t)file);
        call_for_free(L);
        lua_pushvalue(L, name);
        lua_pushvalue(L, -2);
        lua_rawset(L, loaded);
    }
    lua_replace(L, loaded);
    lua_settop(L, loaded);
    return true;
}

/* Replaces a table on top of the stack with a sealed copy, also of the tables in it. `copies` has those that exist. */
static void seal_copy(lua_State *L, int copies)
{
    int table = lua_gettop(L), fields = table + 1, sealed = table + 2;
    if (!lua_istable(L, table))
        return;
    luaL_checkstack(L, 8, "a module");
    lua_pushvalue(L, table);
    lua_rawget(L, copies);
    if (lua_isnil(L, -1)) {
        lua_pop(L, 1);
        lua_newtable(L);
        lua_pushvalue(L, fields);
        script_app_seal(L, "a built-in module");
        lua_pushvalue(L, table);
        lua_pushvalue(L, sealed);
        lua_rawset(L, copies);
        for (lua_pushnil(L); lua_next(L, table) != 0; lua_rawset(L, fields)) {
            seal_copy(L, copies);
            lua_pushvalue(L, -2);
            lua_insert(L, -2);
        }
    }
    lua_replace(L, table);
    lua_settop(L, table);
}

static int l_seal_copy(lua_State *L)
{
    lua_newtable(L);
    lua_insert(L, 1);
    seal_copy(L, 1);
    return 1;
}

static bool is_inner(struct bytes module)
{
    size_t skipped = strlen(PREFIX);
    return module.len > skipped && memchr(module.data + skipped, '.', module.len - skipped) != NULL;
}

bool script_app_library_push_sealed(lua_State *L, int name)
{
    int sealed = lua_gettop(L) + 1;
    if (is_inner(script_app_bytes(L, name)))
        return false;
    lua_rawgeti(L, LUA_REGISTRYINDEX, script_app_of(L)->refs.sealed_library);
    lua_pushvalue(L, name);
    lua_rawget(L, sealed);
    if (lua_isnil(L, -1)) {
        lua_pushcfunction(L, l_seal_copy);
        if (!script_app_library_push(L, name)) {
            lua_settop(L, sealed - 1);
            return false;
        }
        call_for_free(L);
        lua_pushvalue(L, name);
        lua_pushvalue(L, -2);
        lua_rawset(L, sealed);
    }
    lua_replace(L, sealed);
    lua_settop(L, sealed);
    return true;
}

void script_app_library_push_name(lua_State *L, struct bytes procedure)
{
    lua_pushliteral(L, "flotilla.procedures");
    script_app_push_bytes(L, procedure);
    lua_concat(L, 2);
}

void script_app_library_show(lua_State *L, int index)
{
    lua_pushliteral(L, "flotilla.show");
    script_app_library_push(L, lua_gettop(L));
    lua_remove(L, -2);
    lua_pushvalue(L, index);
    call_for_free(L);
}

/* The upvalue is the require() of the app. */
static int l_require(lua_State *L)
{
    luaL_checkstring(L, 1);
    return script_app_library_push(L, 1) ? 1 : lua_tocfunction(L, lua_upvalueindex(1))(L);
}

void script_app_library_open(lua_State *L, struct script_app *app)
{
    lua_newtable(L);
    app->refs.library = luaL_ref(L, LUA_REGISTRYINDEX);
    lua_newtable(L);
    app->refs.sealed_library = luaL_ref(L, LUA_REGISTRYINDEX);
    lua_newtable(L);
    lua_getglobal(L, "require");
    lua_pushcclosure(L, l_require, 1);
    lua_setfield(L, -2, "require");
    script_app_native_open(L);
    script_app_revision_open(L);
    script_app_mistakes_open(L);
    lua_pushcfunction(L, l_seal_copy);
    lua_setfield(L, -2, "seal");
    lua_setfield(L, -2, "native");
    lua_getmetatable(L, LUA_GLOBALSINDEX); /* all others are those of the app */
    lua_setmetatable(L, -2);
    app->refs.library_globals = luaL_ref(L, LUA_REGISTRYINDEX);
}
