#include "report.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"
#include "host_int.h"
#include "sandbox/marshal.h"
#include "sources.h"
#include "view_objects.h"

enum { MEMORY_BYTES = 16 << 20, QUEUED_MAX = 64, DEADLINE_MS = 30000 };

struct run {
    struct script_task task;
    struct script_report report;
    struct err error;
    struct view *view;          /* NULL: the report has none */
    struct script_state **kept; /* NULL: the report has a state of its own */
    struct value *result;
    struct value row; /* kept here, because a Lua error may end push_row() */
};

static int push_row(lua_State *L)
{
    struct run *r = lua_touserdata(L, lua_upvalueindex(1));
    size_t i = (size_t)luaL_checkinteger(L, 1) - 1;
    luaL_argcheck(L, i < r->report.count, 1, "there is no such row");
    value_put_list(&r->row);
    r->report.row(r->report.user, i, &r->row);
    for (size_t k = 0; k < r->row.count; k++)
        script_marshal_push(L, &r->row.items[k]);
    return (int)r->row.count;
}

/* Pushes the function that a shipped file returns. A state compiles each file once. */
static void push_function(lua_State *L, const char *file)
{
    const char *name = "";
    struct bytes text = { 0 };
    lua_getfield(L, LUA_REGISTRYINDEX, file);
    if (!lua_isnil(L, -1))
        return;
    lua_pop(L, 1);
    for (size_t i = 0; strcmp(name, file) != 0; i++)
        if (!script_embedded(i, &name, &text))
            luaL_error(L, "%s is not a shipped script", file);
    if (script_sources_compile(L, text, name) != 0)
        lua_error(L);
    lua_call(L, 0, 1);
    lua_pushvalue(L, -1);
    lua_setfield(L, LUA_REGISTRYINDEX, file);
}

static int call_report(lua_State *L)
{
    const struct run *r = lua_touserdata(L, 1);
    push_function(L, r->report.file);
    lua_pushnumber(L, (double)r->report.count);
    lua_pushvalue(L, 1);
    lua_pushcclosure(L, push_row, 1);
    lua_pushcfunction(L, script_marshal_record);
    if (r->view != NULL) {
        script_state_of(L)->view = r->view;
        script_object_open(L);
        script_object_push_view(L);
        lua_getfield(L, LUA_REGISTRYINDEX, "script");
    }
    lua_call(L, r->view != NULL ? 5 : 3, 1);
    script_marshal_read(L, lua_gettop(L), SCRIPT_MARSHAL_STRICT);
    return 0;
}

static void report_run(struct script_task *task)
{
    struct run *r = container_of(task, struct run, task);
    const struct script_state_config config = { .memory_bytes = MEMORY_BYTES,
                                                .instructions = UINT64_MAX };
    struct script_state *own = NULL, **s = r->kept != NULL ? r->kept : &own;
    if ((*s != NULL || script_state_open(&config, s, &r->error) == ERR_OK) &&
        script_state_run(*s, &task->stop, call_report, r, &r->error) == ERR_OK)
        r->result = script_marshal_take(*s);
    if (r->kept == NULL || r->result == NULL) {
        script_state_close(*s);
        *s = NULL;
    }
    value_put_nil(&r->row);
}

static void report_done(struct script_task *task)
{
    struct run *r = container_of(task, struct run, task);
    if (r->error.code == ERR_CANCELLED) /* so that the caller asks another node */
        err_set(&r->error, ERR_UNAVAILABLE, "the node is stopping");
    r->report.done(r->report.user, &r->error, r->result);
    script_view_free(r->view);
    free(r);
}

static err_t prepare_lane(struct script_host *host, struct err *e)
{
    if (host->closing)
        return err_set(e, ERR_UNAVAILABLE, "the node is stopping");
    if (host->report_lane == NULL)
        return env_lane_open(host->env, ENV_LANE_SCRIPT, "report", &host->report_lane, e);
    if (env_lane_depth(host->report_lane) >= QUEUED_MAX)
        return err_set(e, ERR_SERVER_IS_BUSY, "too many reports are waiting: try again soon");
    return ERR_OK;
}

void script_report(struct script_host *host, struct script_report report)
{
    struct run *r = must_malloc(sizeof *r);
    *r = (struct run){ .task = { .run = report_run, .done = report_done }, .report = report };
    if (report.view != NULL)
        must(script_view_copy(report.view, &r->view));
    if (host == NULL)
        report_run(&r->task);
    else if (report.is_periodic)
        r->kept = &host->report_state;
    if (host != NULL && prepare_lane(host, &r->error) == ERR_OK)
        script_task_start(&r->task, host, host->report_lane, DEADLINE_MS);
    else
        report_done(&r->task);
}
