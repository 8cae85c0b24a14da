/* Requests of scripts to their node (api.h). */
#include "api.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"
#include "effect.h"
#include "host_int.h"
#include "periodic.h"
#include "sandbox/limit.h"
#include "sandbox/marshal.h"
#include "script/direct_call.h"

/* Limits for the requests of a remote console, so that a user cannot fill the node's memory. */
enum {
    /* Limit for the number of values in the arguments of a request. The script's memory limit does not cover the copy
     * that the loop thread makes of them. */
    ARGUMENT_VALUES_MAX = 1000,
    /* Limit for the requests that still run after their scripts have ended. Without it a user could pile up requests:
     * start a statement, cancel it at once, and repeat. */
    ABANDONED_MAX = 16,
};

struct script_call {
    struct env_job job;       /* runs handle_call() on the loop thread */
    struct list link;         /* in host->calls; protected by host->lock */
    struct script_host *host; /* NULL: there is none, or no more; only the loop thread uses it */
    struct script_caller *caller; /* NULL: no script; valid only during handle_call() */
    char name[64];
    struct value *arguments;
    bool refused; /* api.check has refused the request */
    /* the callback that was passed to script_call_node(); NULL: a script waits for the reply */
    void (*done)(void *user, err_t rc, const char *error, struct value *result);
    void *user;
    /* `answered` and `abandoned` are protected by host->lock. The fields after them are set before `answered`. */
    bool answered;
    bool abandoned; /* the script does not wait for the reply any more */
    err_t rc;
    char error[400];
    struct value *result;
};

static void call_free(struct script_call *call)
{
    value_free(call->arguments);
    value_free(call->result);
    free(call);
}

/* Creates a call. Takes ownership of `arguments` (a map; NULL: none), and adds `who` to them. */
static struct script_call *make_call(struct script_host *host, const char *who, const char *name,
                                     struct value *arguments)
{
    struct script_call *call = must_calloc(1, sizeof *call);
    if (arguments == NULL)
        arguments = value_new(VALUE_MAP);
    value_put_text(value_set(arguments, "who"), who);
    call->host = host;
    call->arguments = arguments;
    snprintf(call->name, sizeof call->name, "%s", name);
    return call;
}

/* Removes the call from host->calls. The caller holds the lock. */
static void unlink_call(struct script_call *call)
{
    list_remove(&call->link);
    list_init(&call->link);
}

/* ---- Loop thread --------------------------------------------------------------------------- */

/* Checks a request, and passes it to the node. If its script was cancelled or the host closed meanwhile, only frees the
 * call. */
static void handle_call(struct env_job *job)
{
    struct script_call *call = container_of(job, struct script_call, job);
    struct script_host *host = call->host;
    if (host == NULL) {
        call_free(call);
        return;
    }
    env_lock_enter(host->lock);
    bool abandoned = call->abandoned;
    if (abandoned)
        unlink_call(call);
    env_lock_leave(host->lock);
    if (abandoned) {
        call_free(call);
        return;
    }
    host->stats.calls++;
    const struct script_api *api = &host->config.api;
    struct err e = { 0 };
    err_t rc = api->check != NULL ? api->check(api->user, call->name, call->arguments, &e) : ERR_OK;
    if (rc != ERR_OK) {
        call->refused = true;
        script_call_reply(call, rc, e.msg, NULL);
        return;
    }
    if (script_host_handle_call(host, call->name, call->arguments, call))
        return; /* the script host has handled it, not the node */
    if (api->call != NULL)
        api->call(api->user, call->name, call->arguments, call);
    else
        script_call_reply(call, ERR_UNIMPLEMENTED, "this node has no host functions", NULL);
}

void script_call_note_change(struct script_call *call)
{
    if (call->caller != NULL)
        call->caller->may_have_changed = true;
}

err_t script_api_conclude(const struct script_caller *caller, err_t rc, struct buf *message)
{
    if ((rc != ERR_DEADLINE_EXCEEDED && rc != ERR_BUDGET) || !caller->may_have_changed)
        return rc;
    bool is_line = message->len > 0 && message->data[message->len - 1] == '\n';
    must_append(message, is_line ? BYTES("it had already sent changes, which are not undone\n")
                                 : BYTES("\nit had already sent changes, which are not undone"));
    return ERR_UNDETERMINED;
}

/* Calls the callback that was passed to script_call_node(). The callback takes ownership of the result. */
static void deliver_result(struct script_call *call)
{
    struct value *result = call->result;
    call->result = NULL;
    call->done(call->user, call->rc, call->rc != ERR_OK ? call->error : "", result);
    call->done = NULL;
}

void script_call_node(struct script_host *host, const char *who, const char *name,
                      struct value *arguments,
                      void (*done)(void *user, err_t rc, const char *error, struct value *result),
                      void *user)
{
    struct script_call *call = make_call(host, who, name, arguments);
    call->done = done;
    call->user = user;
    env_lock_enter(host->lock);
    list_push_back(&host->calls, &call->link);
    env_lock_leave(host->lock);
    handle_call(&call->job);
}

void script_direct_call(const struct script_api *api, const char *name, struct value *arguments,
                        void (*done)(void *user, err_t rc, const char *error, struct value *result),
                        void *user)
{
    struct bytes sender = value_get_bytes(arguments, "who", BYTES("console"));
    struct err e = { 0 };
    char who[160];
    snprintf(who, sizeof who, "%.*s", (int)sender.len, (const char *)sender.data);
    struct script_call *call = make_call(/* host */ NULL, who, name, arguments);
    call->done = done;
    call->user = user;
    if (strcmp(who, "console") != 0 && api->check(api->user, name, call->arguments, &e) != ERR_OK)
        script_call_reply(call, e.code, e.msg, NULL);
    else
        api->call(api->user, call->name, call->arguments, call);
}

void script_call_reply(struct script_call *call, err_t rc, const char *error, struct value *result)
{
    struct script_host *host = call->host;
    assert(!call->answered);
    call->rc = rc;
    snprintf(call->error, sizeof call->error, "%s",
             error != NULL && error[0] != '\0' ? error : err_name(rc));
    call->result = result;
    if (host == NULL) {
        if (call->done != NULL) /* script_direct_call() */
            deliver_result(call);
        call_free(call);
        return;
    }
    const struct script_api *api = &host->config.api;
    if (api->ended != NULL)
        api->ended(api->user, call->name, call->arguments, rc, call->error, call->refused);
    env_lock_enter(host->lock);
    /* has_callback: script_call_node() has made the call, and no script waits for it */
    bool abandoned = call->abandoned, has_callback = call->done != NULL;
    if (abandoned || has_callback)
        unlink_call(call);
    call->answered = true;
    env_lock_wake(host->lock);
    env_lock_leave(host->lock);
    if (has_callback)
        deliver_result(call);
    /* If a script waits for the call, that script frees it, and may have done so already. */
    if (abandoned || has_callback)
        call_free(call);
}

void script_api_close(struct script_host *host)
{
    while (!list_empty(&host->calls)) {
        struct script_call *call = container_of(host->calls.next, struct script_call, link);
        assert(call->abandoned || call->done != NULL);
        unlink_call(call);
        if (call->done != NULL) {
            call->rc = ERR_CANCELLED;
            snprintf(call->error, sizeof call->error, "the node is stopping");
            deliver_result(call);
        }
        /* a later handle_call() or script_call_reply() frees the call */
        call->host = NULL;
    }
}

/* ---- Script threads ------------------------------------------------------------------------ */

static bool stopped(const struct script_caller *caller)
{
    return caller->stop != NULL &&
           atomic_load_explicit(&caller->stop->reason, memory_order_relaxed) != 0;
}

/* Returns the number of values in `v`, at all levels. */
static size_t count_items(const struct value *v)
{
    size_t count = 0;
    for (size_t i = 0; (v->kind == VALUE_LIST || v->kind == VALUE_MAP) && i < v->count; i++)
        count += 1 + count_items(&v->items[i]);
    return count;
}

static size_t count_abandoned(struct script_host *host)
{
    size_t count = 0;
    env_lock_enter(host->lock);
    list_for_each(link, &host->calls) {
        count += container_of(link, struct script_call, link)->abandoned;
    }
    env_lock_leave(host->lock);
    return count;
}

/* Checks the limits for a request of a remote console. */
static err_t check_remote(struct script_host *host, const char *name, const struct value *arguments,
                          struct err *e)
{
    if (arguments != NULL && count_items(arguments) > ARGUMENT_VALUES_MAX)
        return err_set(e, ERR_TOO_LARGE, "%s: the arguments have more than %d values", name,
                       (int)ARGUMENT_VALUES_MAX);
    if (count_abandoned(host) >= ABANDONED_MAX)
        return err_set(e, ERR_SERVER_IS_BUSY,
                       "%s: %d commands of cancelled statements still run: try again soon", name,
                       (int)ABANDONED_MAX);
    return ERR_OK;
}

err_t script_api_call(struct script_caller *caller, const char *name, struct value *arguments,
                      struct value **ret, struct err *e)
{
    struct script_host *host = caller->host;
    if (arguments != NULL && arguments->kind != VALUE_MAP) {
        /* nil and {} mean "no arguments"; an empty Lua table is read as a list */
        bool empty = arguments->kind == VALUE_NIL ||
                     (arguments->kind == VALUE_LIST && arguments->count == 0);
        value_free(arguments);
        arguments = NULL;
        if (!empty)
            return err_set(e, ERR_INVALID_ARGUMENT,
                           "%s: the arguments must be a table with named fields", name);
    }
    err_t rc = caller->is_remote ? check_remote(host, name, arguments, e) : ERR_OK;
    if (rc != ERR_OK) {
        value_free(arguments);
        return rc;
    }
    struct script_call *call = make_call(host, caller->who, name, arguments);
    if (caller->trace[0] != '\0')
        value_put_text(value_set(call->arguments, "trace"), caller->trace);
    if (caller->job_rights[0] != '\0')
        value_put_text(value_set(call->arguments, SCRIPT_JOB_RIGHTS_ARG), caller->job_rights);
    call->caller = caller;
    call->job.done = handle_call;
    /* true in simulations, which have no other thread */
    bool on_the_loop = host->loop_mark == script_host_thread();
    bool can_wait = !on_the_loop || caller->is_on_admin_lane;
    env_lock_enter(host->lock);
    list_push_back(&host->calls, &call->link);
    env_lock_leave(host->lock);
    if (on_the_loop)
        handle_call(&call->job);
    else
        env_post(host->env, &call->job);
    env_lock_enter(host->lock);
    while (can_wait && !call->answered && !stopped(caller))
        /* the timeout is only a safety net: a reply or a cancellation wakes this thread earlier */
        env_lock_wait(host->lock, /* 100 ms */ 100000000);
    bool answered = call->answered;
    call->abandoned = !answered;
    if (answered)
        unlink_call(call);
    env_lock_leave(host->lock);
    if (!answered)
        return !can_wait
                   ? err_set(e, ERR_UNIMPLEMENTED,
                             "%s: the call is asynchronous, and this script cannot wait for it",
                             name)
                   : err_set(e, ERR_CANCELLED, "%s: cancelled while waiting for the node", name);
    rc = call->rc;
    if (rc == ERR_OK) {
        *ret = call->result;
        call->result = NULL;
    } else {
        err_set(e, rc, "%s", call->error);
    }
    call_free(call);
    return rc;
}

/* Returns the number of bytes of all texts in `v`. NULL is allowed. */
static size_t count_bytes(const struct value *v)
{
    size_t count = v != NULL && v->kind == VALUE_BYTES ? v->bytes.len : 0;
    for (size_t i = 0; v != NULL && (v->kind == VALUE_LIST || v->kind == VALUE_MAP) && i < v->count;
         i++)
        count += count_bytes(&v->items[i]);
    return count;
}

/* host.call(name, arguments) */
static int l_call(lua_State *L)
{
    struct script_state *s = script_state_of(L);
    struct err e = { 0 };
    const char *name = luaL_checkstring(L, 1);
    lua_settop(L, 2);
    if (s->caller == NULL)
        return luaL_error(L, "host.call: there is no node to call here");
    script_limit_charge(L, /* instructions */ 100);
    script_marshal_read(L, 2, SCRIPT_MARSHAL_STRICT);
    struct value *arguments = script_marshal_take(s), *result = NULL;
    /* Not for short requests: another console could take the memory that this statement needs to end. */
    if (strcmp(name, "watch.poll") == 0)
        script_limit_end_turn(s);
    err_t rc = script_api_call(s->caller, name, arguments, &result, &e);
    /* The state owns the result from here on, so that it does not leak if a call below raises a Lua error. */
    s->value = result;
    script_limit_charge(L, 0); /* raises an error if the script was ended during the call */
    if (rc != ERR_OK)
        return luaL_error(L, "%s: %s", err_name(rc), e.msg); /* see lua/lib/error_codes.lua */
    size_t needed = count_bytes(result);
    if (s->memory + needed > s->memory_max)
        lua_gc(L, LUA_GCCOLLECT, 0);
    if (s->memory + needed > s->memory_max)
        return luaL_error(
            L, "TOO_LARGE: the values exceed policy.session_memory_bytes: use a smaller limit");
    script_marshal_push(L, result);
    value_free(script_marshal_take(s));
    return 1;
}

/* Returns why the script may not sleep until `end`; NULL: it may. The caller holds the lock. */
static const char *admit_sleeper(struct script_caller *caller, uint64_t end)
{
    struct script_host *host = caller->host;
    if (host->loop_mark == script_host_thread())
        return "a simulated node has no thread that could wait";
    if (end > caller->waits_until)
        return "the time is up (for a command, --timeout gives more)";
    if (!caller->needs_place || caller->has_place)
        return NULL;
    if (host->sleepers == SCRIPT_SLEEPERS)
        return "too many verbs wait on this node: try again later, or on another node";
    host->sleepers++;
    caller->has_place = true;
    return NULL;
}

/* host.sleep(ms): returns true, or false and the reason why it has not slept. */
static int l_sleep(lua_State *L)
{
    struct script_caller *caller = script_state_of(L)->caller;
    double ms = luaL_checknumber(L, 1);
    luaL_argcheck(L, caller != NULL && ms >= 0, 1, "not a time that a script can wait here");
    struct script_host *host = caller->host;
    uint64_t now = env_now(host->env), end = now + (uint64_t)((ms < 1e12 ? ms : 1e12) * 1e6);
    script_limit_end_turn(script_state_of(L));
    env_lock_enter(host->lock);
    const char *why = admit_sleeper(caller, end);
    if (why == NULL)
        caller->wakes_at = end;
    for (; why == NULL && now < end && !stopped(caller); now = env_now(host->env))
        env_lock_wait(host->lock, end - now < 100000000 ? end - now : 100000000);
    env_lock_leave(host->lock);
    script_limit_charge(
        L, /* instructions */ 10000); /* so that the budget ends a loop of short sleeps */
    lua_pushboolean(L, why == NULL);
    lua_pushstring(L, why);
    return 2;
}

/* Replaces the function on top of the stack by wrapper(function, set_order), from an embedded file: a full copy of the
 * scripts of an earlier version lacks that. */
static void wrap_call(lua_State *L, const char *file, const char *wrapper)
{
    const char *name = "";
    struct bytes text = { 0 };
    for (size_t i = 0; strcmp(name, file) != 0 && script_embedded(i, &name, &text);)
        i++;
    if (script_sources_compile(L, text, "=host.call") != 0)
        lua_error(L);
    lua_call(L, 0, 1);
    lua_getfield(L, -1, wrapper);
    lua_remove(L, -2);
    lua_insert(L, -2);
    lua_pushcfunction(L, script_marshal_record);
    lua_call(L, 2, 1);
}

void script_api_open(lua_State *L)
{
    lua_newtable(L);
    lua_pushcfunction(L, l_call);
    wrap_call(L, "lib/requests.lua", "with_messages");
    wrap_call(L, "lib/scan.lua", "with_pages");
    lua_setfield(L, -2, "call");
    lua_pushcfunction(L, l_sleep);
    lua_setfield(L, -2, "sleep");
    lua_setglobal(L, "host");
}
