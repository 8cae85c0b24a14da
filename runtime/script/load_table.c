/* Loads config files: Lua code that returns a table. The code runs in the sandbox, with limits. */
#include "base/must.h"
#include "sandbox/marshal.h"
#include "script.h"
#include "policy/sources.h"
#include "sandbox/state.h"

enum { TABLE_MEMORY = 16 << 20, TABLE_INSTRUCTIONS = 5000000 };

struct loading {
    struct bytes text;
    const char *chunk; /* "@" and the name of the file, for error messages */
};

/* The __index of the globals. Lua would read a word without quotes as nil, so its option would keep the default. */
static int refuse_word(lua_State *L)
{
    const char *word = lua_type(L, 2) == LUA_TSTRING ? lua_tostring(L, 2) : "?";
    for (const char *at = word; *at != '\0'; at++)
        if ((unsigned char)*at >= 0x80) /* LuaJIT takes these bytes for letters */
            return luaL_error(L, "%s is not defined: write text in plain quotes, ' or \"", word);
    return luaL_error(L,
                      "%s is not defined: write text in quotes, as '%s', and a boolean as true "
                      "or false",
                      word, word);
}

/* Runs the file, and puts the table that it returns into script_state.value. */
static int load_table(lua_State *L)
{
    const struct loading *loading = lua_touserdata(L, 1);
    if (script_sources_compile(L, loading->text, loading->chunk) != 0)
        return lua_error(L);
    lua_newtable(L);
    lua_pushcfunction(L, refuse_word);
    lua_setfield(L, -2, "__index");
    lua_setmetatable(L, LUA_GLOBALSINDEX);
    lua_call(L, 0, 1);
    if (!lua_istable(L, -1))
        return luaL_error(L, "%s:1: the file must return a table: return { ... }",
                          loading->chunk + 1);
    script_marshal_read(L, -1, SCRIPT_MARSHAL_STRICT);
    return 0;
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
    struct loading loading = { text, (const char *)chunk_name.data };
    s->chunk_source = text;
    rc = script_state_run(s, NULL, load_table, &loading, e);
    if (rc == ERR_OK)
        *ret = script_marshal_take(s);
    script_state_close(s);
    buf_free(&chunk_name);
    return rc;
}
