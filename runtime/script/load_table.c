/* Loads config files: Lua code that returns a table. The code runs in the sandbox, with limits. */
#include <limits.h>
#include <stdio.h>

#include "base/must.h"
#include "sandbox/marshal.h"
#include "script.h"
#include "policy/sources.h"
#include "sandbox/state.h"

enum { TABLE_MEMORY = 16 << 20, TABLE_INSTRUCTIONS = 5000000 };

struct loading {
    struct bytes text;
    const char *chunk; /* "@" and the name of the file, for error messages */
    bool is_compiled, has_returned;
    int error_line; /* where the word `error` was read, which is a function and a level of the log; 0: nowhere */
};

/* The upvalues of the globals' metamethods. VARIABLES has the globals that the file has assigned, and UNREAD the line
 * of each that it has not read. */
#define LOADING   lua_upvalueindex(1)
#define ERROR     lua_upvalueindex(2)
#define VARIABLES lua_upvalueindex(3)
#define UNREAD    lua_upvalueindex(4)

/* The __newindex of the globals. */
static int assign_word(lua_State *L)
{
    lua_Debug writer;
    lua_pushvalue(L, 2);
    lua_rawget(L, VARIABLES);
    if (lua_isnil(L, -1) && lua_type(L, 2) == LUA_TSTRING && lua_getstack(L, 1, &writer) &&
        lua_getinfo(L, "l", &writer)) {
        lua_pushinteger(L, writer.currentline);
        lua_setfield(L, UNREAD, lua_tostring(L, 2));
    }
    lua_settop(L, 3);
    lua_rawset(L, VARIABLES);
    return 0;
}

/* The __index of the globals. Lua would read a word without quotes as nil, so its option would keep the default. */
static int read_word(lua_State *L)
{
    const char *word = lua_type(L, 2) == LUA_TSTRING ? lua_tostring(L, 2) : "?";
    lua_Debug reader;
    lua_pushvalue(L, 2);
    lua_rawget(L, VARIABLES);
    if (!lua_isnil(L, -1)) {
        lua_pushnil(L);
        lua_setfield(L, UNREAD, word);
        return 1;
    }
    if (strcmp(word, "error") == 0 && lua_getstack(L, 1, &reader) && lua_getinfo(L, "l", &reader)) {
        struct loading *loading = lua_touserdata(L, LOADING);
        loading->error_line = reader.currentline;
        lua_pushvalue(L, ERROR);
        return 1;
    }
    for (const char *at = word; *at != '\0'; at++)
        if ((unsigned char)*at >= 0x80) /* LuaJIT takes these bytes for letters */
            return luaL_error(L, "%s is not defined: write text in plain quotes, ' or \"", word);
    return luaL_error(L,
                      "%s is not defined: write text in quotes, as '%s', and a boolean as true "
                      "or false",
                      word, word);
}

/* Gives the globals their metamethods, and pushes the table UNREAD. */
static void watch_globals(lua_State *L, struct loading *loading)
{
    static const luaL_Reg methods[] = { { "__index", read_word },
                                        { "__newindex", assign_word },
                                        { NULL, NULL } };
    lua_newtable(L); /* UNREAD */
    lua_newtable(L); /* the metatable */
    lua_pushlightuserdata(L, loading);
    lua_getglobal(L, "error");
    lua_newtable(L);
    lua_pushvalue(L, -5);
    luaL_setfuncs(L, methods, 4);
    lua_pushnil(L);
    lua_setglobal(L, "error");
    lua_setmetatable(L, LUA_GLOBALSINDEX);
}

/* Raises an error for the first variable that the file has never read: it is an option outside of the table. */
static void refuse_unread(lua_State *L, const struct loading *loading, int unread)
{
    const char *name = NULL;
    int line = INT_MAX;
    for (lua_pushnil(L); lua_next(L, unread) != 0; lua_pop(L, 1))
        if (lua_tointeger(L, -1) < line) {
            name = lua_tostring(L, -2);
            line = (int)lua_tointeger(L, -1);
        }
    if (name != NULL)
        luaL_error(L,
                   "%s:%d: %s is set outside of the table, so it has no effect: move it into "
                   "return { ... }, or delete it",
                   loading->chunk + 1, line, name);
}

/* Runs the file, and puts the table that it returns into script_state.value. */
static int load_table(lua_State *L)
{
    struct loading *loading = lua_touserdata(L, 1);
    if (script_sources_compile(L, loading->text, loading->chunk) != 0)
        return lua_error(L);
    loading->is_compiled = true;
    watch_globals(L, loading);
    int unread = lua_gettop(L);
    lua_pushvalue(L, unread - 1);
    lua_call(L, 0, LUA_MULTRET);
    loading->has_returned = true;
    if (lua_gettop(L) > unread + 1)
        return luaL_error(L,
                          "%s:1: the file returns several values: put all options into one table",
                          loading->chunk + 1);
    if (lua_gettop(L) == unread || !lua_istable(L, -1))
        return luaL_error(L, "%s:1: the file must return a table: return { ... }",
                          loading->chunk + 1);
    refuse_unread(L, loading, unread);
    script_marshal_read(L, -1, SCRIPT_MARSHAL_STRICT);
    return 0;
}

/* Explains the mistakes with quotes for which Lua has a message that does not help. */
static err_t explain(const struct loading *loading, err_t rc, struct err *e)
{
    static const char *const typographic[] = { "\u2018", "\u2019", "\u201c", "\u201d" };
    if (loading->has_returned && loading->error_line > 0)
        return err_set(e, rc, "%s:%d: error is a function: write text in quotes, as 'error'",
                       loading->chunk + 1, loading->error_line);
    for (size_t i = 0;
         i < sizeof typographic / sizeof *typographic && !loading->is_compiled && e != NULL; i++) {
        size_t len = strlen(e->msg);
        if (strstr(e->msg, typographic[i]) == NULL) /* the message shows the line */
            continue;
        snprintf(e->msg + len, sizeof e->msg - len, "\nwrite text in plain quotes, ' or \"");
        break;
    }
    return rc;
}

err_t script_load_table_text(struct bytes text, const char *chunk, struct value **ret,
                             struct err *e)
{
    const struct script_state_config config = { .memory_bytes = TABLE_MEMORY,
                                                .instructions = TABLE_INSTRUCTIONS };
    struct script_state *s = NULL;
    struct buf chunk_name = { 0 };
    err_t rc = script_state_open(&config, &s, e);
    if (rc != ERR_OK)
        return rc;
    must_printf(&chunk_name, "@%s%c", chunk, '\0');
    struct loading loading = { .text = text, .chunk = (const char *)chunk_name.data };
    s->chunk_source = text;
    rc = script_state_run(s, NULL, load_table, &loading, e);
    if (rc == ERR_OK)
        *ret = script_marshal_take(s);
    else
        rc = explain(&loading, rc, e);
    script_state_close(s);
    buf_free(&chunk_name);
    return rc;
}
