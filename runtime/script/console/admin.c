/* Admin verbs: each call runs lua/admin.lua in a new Lua state, with JSON as input and output. Up to
 * SCRIPT_ADMIN_LANES calls run at the same time, each on its own thread, so a call that waits for another store
 * does not delay the others. */
#include <stdio.h>
#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"
#include "host_int.h"
#include "sandbox/marshal.h"

struct admin_work {
    struct script_task task;
    struct script_sources *sources;
    struct script_caller caller;
    struct buf verb, arguments_json, result;
    struct value *arguments; /* parsed by verb_run(): too slow for the loop thread */
    err_t rc;
    void (*done)(void *user, err_t rc, struct bytes result_json_or_error);
    void *user;
};

/* Runs require("admin").call(verb, arguments, host), and leaves the result in script_state.value. */
static int call_verb(lua_State *L)
{
    struct admin_work *work = lua_touserdata(L, 1);
    lua_settop(L, 0);
    script_api_open(L);
    lua_getglobal(L, "require");
    lua_pushliteral(L, "admin");
    lua_call(L, 1, 1);
    lua_getfield(L, -1, "call");
    lua_pushlstring(L, work->verb.len > 0 ? (const char *)work->verb.data : "", work->verb.len);
    script_marshal_push(L, work->arguments);
    lua_getglobal(L, "host");
    lua_call(L, 3, 1);
    script_marshal_read(L, -1, SCRIPT_MARSHAL_STRICT);
    return 0;
}

/* Runs the verb on a script thread, in a Lua state of its own. */
static void verb_run(struct script_task *task)
{
    struct admin_work *work = container_of(task, struct admin_work, task);
    const struct script_limits *limits = &task->host->config.session;
    const struct script_state_config config = { .memory_bytes = limits->memory_bytes,
                                                .instructions = limits->instructions };
    struct script_state *s = NULL;
    struct err e = { 0 };
    if (work->sources == NULL)
        work->sources = script_sources_embedded(NULL, (struct bytes){ 0 });
    if (work->arguments_json.len > 0)
        work->rc = value_from_json(buf_bytes(&work->arguments_json), &work->arguments, &e);
    if (work->rc == ERR_OK)
        work->rc = script_state_open(&config, &s, &e);
    if (work->rc == ERR_OK) {
        s->sources = work->sources;
        s->caller = &work->caller;
        work->rc = script_state_run(s, &task->stop, call_verb, work, &e);
    }
    if (work->rc == ERR_OK && value_to_json(s->value, /* pretty */ false, &work->result) != ERR_OK)
        work->rc = err_set(&e, ERR_TOO_LARGE, "the result does not fit into JSON");
    if (work->rc != ERR_OK)
        must_append(&work->result, BYTES(e.msg));
    script_state_close(s);
    value_free(work->arguments);
}

static void verb_done(struct script_task *task)
{
    struct admin_work *work = container_of(task, struct admin_work, task);
    work->done(work->user, work->rc, buf_bytes(&work->result));
    script_sources_release(work->sources);
    buf_free(&work->verb);
    buf_free(&work->arguments_json);
    buf_free(&work->result);
    free(work);
}

/* Returns true for the verbs that save or replace a pushed policy. They run on the shipped scripts, so it cannot break
 * them. */
static bool replaces_policy(struct bytes verb)
{
    static const char *const verbs[] = { "policy.history", "policy.nodes",    "policy.revision",
                                         "policy.push",    "policy.rollback", "policy.set",
                                         "policy.unset",   "policy.backup" };
    for (size_t i = 0; i < sizeof verbs / sizeof *verbs; i++)
        if (bytes_equal(verb, BYTES(verbs[i])))
            return true;
    return false;
}

void script_admin(struct script_host *host, struct bytes verb, struct bytes arguments_json,
                  const char *who, const char *trace,
                  void (*done)(void *user, err_t rc, struct bytes result_json_or_error), void *user)
{
    struct admin_work *work = must_calloc(1, sizeof *work);
    must_append(&work->verb, verb);
    must_append(&work->arguments_json, arguments_json);
    work->sources = replaces_policy(verb) ? NULL : script_sources_retain(host->active->sources);
    work->caller.host = host;
    work->caller.stop = &work->task.stop;
    snprintf(work->caller.who, sizeof work->caller.who, "admin:%s", who);
    snprintf(work->caller.trace, sizeof work->caller.trace, "%s", trace);
    work->done = done;
    work->user = user;
    work->task.run = verb_run;
    work->task.done = verb_done;
    script_task_start(&work->task, host, script_host_admin_lane(host),
                      host->config.session.deadline_ms);
}
