#include "script/program.h"

#include "sandbox/marshal.h"
#include "policy/sources.h"

struct running {
    const struct script_program *program;
    const struct value *argument;
};

/* host.call(name, arguments) */
static int l_call(lua_State *L)
{
    struct script_state *s = script_state_of(L);
    const struct running *r = lua_touserdata(L, lua_upvalueindex(1));
    const char *name = luaL_checkstring(L, 1);
    lua_settop(L, 2);
    script_marshal_read(L, 2, SCRIPT_MARSHAL_STRICT);
    struct value *arguments = script_marshal_take(s);
    s->value =
        value_new(VALUE_NIL); /* the state owns the result, because pushing it may raise an error */
    r->program->call(r->program->user, name, arguments, s->value);
    value_free(arguments);
    script_marshal_push(L, s->value);
    return 1;
}

static int call_main(lua_State *L)
{
    const struct running *r = lua_touserdata(L, 1);
    /* A program may run for months. The order of a map's keys outlives the map by one cycle of the collector, so with
     * a longer pause each cycle would begin with more garbage than the last. */
    lua_gc(L, LUA_GCSETPAUSE, 200);
    lua_sethook(L, NULL, 0, 0); /* its instructions have no limit, and counting them is slow */
    lua_newtable(L);
    lua_pushvalue(L, 1);
    lua_pushcclosure(L, l_call, 1);
    lua_setfield(L, -2, "call");
    lua_pushcfunction(L, script_marshal_record);
    lua_setfield(L, -2, "record");
    lua_setglobal(L, "host");
    lua_getfield(L, LUA_REGISTRYINDEX, "script.modules");
    lua_pushcfunction(L, luaopen_ffi);
    lua_call(L, 0, 1);
    lua_setfield(L, -2, "ffi");
    lua_getglobal(L, "require");
    lua_pushliteral(L, "main");
    lua_call(L, 1, 1);
    lua_getfield(L, -1, "run");
    script_marshal_push(L, r->argument);
    lua_call(L, 1, 1);
    script_marshal_read(L, -1, SCRIPT_MARSHAL_STRICT);
    return 0;
}

/* The finalizers of the FFI may use the sandbox, which no longer works while the state closes. */
static int run_finalizers(lua_State *L)
{
    lua_gc(L, LUA_GCCOLLECT, 0);
    return 0;
}

err_t script_program_run(const struct script_program *program, const struct value *argument,
                         struct value **ret, struct err *e)
{
    const struct script_state_config config = { .memory_bytes = UINT64_C(4) << 30,
                                                .instructions = INT64_MAX };
    struct script_state *s = NULL;
    err_t rc = script_state_open(&config, &s, e);
    if (rc != ERR_OK)
        return rc;
    struct script_sources *sources = script_sources_with(program->files, program->file_count);
    s->sources = sources;
    s->passes_any_size = true;
    rc = script_state_run(s, /* stop */ NULL, call_main, &(struct running){ program, argument }, e);
    if (rc == ERR_OK)
        *ret = script_marshal_take(s);
    (void)!script_state_run(s, /* stop */ NULL, run_finalizers, NULL, &(struct err){ 0 });
    script_state_close(s);
    script_sources_release(sources);
    return rc;
}
