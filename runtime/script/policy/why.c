#include "why.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"
#include "host_int.h"
#include "sandbox/marshal.h"
#include "params.h"
#include "view_objects.h"

enum {
    QUEUED_MAX = 4,     /* jobs of the policy thread: many questions must not delay a plan */
    DEADLINE_MS = 3000, /* less than a node waits for a command that it has forwarded */
};

struct why_task {
    struct script_task task;
    struct script_bundle *bundle;
    struct view *view;
    struct value *facts;
    void (*done)(void *user);
    void *user;
};

static int call_why(lua_State *L)
{
    const struct why_task *t = lua_touserdata(L, 1);
    lua_settop(L, 0);
    script_bundle_push_policy(L);
    /* not with require(), so that the module takes no memory between questions */
    const char *module = script_sources_push_shipped(t->bundle->sources, L, "lib.why");
    if (script_sources_load(t->bundle->sources, L, module) != 0)
        return lua_error(L);
    lua_call(L, 0, 1);
    lua_pushvalue(L, 1);
    script_object_push_view(L);
    script_params_push(L, 1);
    lua_getfield(L, LUA_REGISTRYINDEX, "script.kept");
    script_marshal_push(L, t->facts);
    lua_call(L, 5, 1);
    script_marshal_read(L, lua_gettop(L), SCRIPT_MARSHAL_LENIENT);
    return 0;
}

static void why_run(struct script_task *task)
{
    struct why_task *t = container_of(task, struct why_task, task);
    struct script_state *s = t->bundle->state;
    struct err e = { 0 };
    s->view = t->view;
    s->plan_number++;
    prng_seed(&s->prng, script_view_pd(t->view)->decision_id);
    err_t rc = script_state_run(s, &task->stop, call_why, t, &e);
    s->view = NULL;
    struct value *answer = script_marshal_take(s);
    e.msg[strcspn(e.msg, "\n")] = '\0'; /* the rest quotes scripts, which not everybody may read */
    if (rc == ERR_OK)
        value_put_copy(value_set(t->facts, "policy"), answer);
    else
        value_set_text(t->facts, "policy_error", e.msg);
    value_free(answer);
    script_view_free(t->view);
}

static void why_done(struct script_task *task)
{
    struct why_task *t = container_of(task, struct why_task, task);
    t->done(t->user);
    free(t);
}

void script_why(struct script_host *host, const struct pd_view *view, struct value *facts,
                void (*done)(void *user), void *user)
{
    bool runs = host != NULL && !host->closing && !host->active->is_stand_in;
    if (!runs || env_lane_depth(host->policy_lane) >= QUEUED_MAX) {
        value_set_text(facts, "policy_error",
                       runs ? "it is answering other questions: try again" : "it does not run");
        done(user);
        return;
    }
    struct why_task *t = must_calloc(1, sizeof *t);
    *t = (struct why_task){ .task = { .run = why_run, .done = why_done },
                            .bundle = host->active,
                            .facts = facts,
                            .done = done,
                            .user = user };
    must(script_view_copy(view, &t->view));
    script_task_start(&t->task, host, host->policy_lane, DEADLINE_MS);
}
