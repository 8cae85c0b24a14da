/* host.call(): a script sends a request to its node and waits for the reply.
 *
 *   script thread                             loop thread
 *   script_api_call --env_post-------------->  api.call(name, arguments, call)
 *        waits under the host's lock                 ...
 *        <-------------------- wake ----------  script_call_reply(call, ...)
 *
 * The script's thread normally frees the struct script_call. The loop thread frees it later instead if the script is
 * cancelled while it waits, or if the host is closed before the reply. */
#pragma once

#include "base/list.h"
#include "script.h"
#include "sandbox/state.h"

/* The script that calls host.call(). script_state.caller points to it during a run. */
struct script_caller {
    struct script_host *host;
    const struct script_stop *stop;
    /* who runs the script, such as "console:uid 0"; each request gets it as the argument `who` */
    char who[176];
    /* trace id of the verb or statement; "": none. Each request gets it as the argument `trace` */
    char trace[33];
    char job_rights[64]; /* for SCRIPT_JOB_RIGHTS_ARG; "": the script is no job */
    bool is_remote;      /* a console on the node's port (script_session_open_remote) */
    /* For host.sleep(), as times of env_now(): how long the script may sleep, and when its last sleep ends. */
    uint64_t waits_until;
    _Atomic uint64_t wakes_at;
    bool is_abandoned;     /* it is cancelled once it has slept; only for the loop thread */
    bool may_have_changed; /* see script_call_note_change(); only for the loop thread */
    /* Its thread is shared with other verbs, so it needs one of the host's `sleepers` to sleep. */
    bool needs_place, has_place;
    bool is_on_admin_lane; /* which can wait for a reply in a simulation too */
};

/* Sends a request and waits for the reply. Takes ownership of `arguments` (a map, or NULL). On ERR_OK the caller frees
 * `*ret`, which may be NULL.
 *
 * Must not be called on the loop thread, except in a simulation. There only a verb can wait. Other scripts get
 * ERR_UNIMPLEMENTED unless the node replies at once. */
err_t script_api_call(struct script_caller *caller, const char *name, struct value *arguments,
                      struct value **ret, struct err *e);
/* Returns the code for the client of a script that has ended with `rc`. If that is another one, appends the reason to
 * `message`. Call it on the loop thread. */
err_t script_api_conclude(const struct script_caller *caller, err_t rc, struct buf *message);
/* Detaches the unanswered calls from the host; those of script_call_node() end with ERR_CANCELLED. Call it on the loop
 * thread after all script threads have ended. */
void script_api_close(struct script_host *host);
/* Sets the global `host` = { call = function(name, arguments), sleep = function(ms) }. May raise a Lua error. */
void script_api_open(lua_State *L);
