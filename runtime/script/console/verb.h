/* An admin verb that may wait. Its time limit begins anew after each sleep, but not its budget of instructions. */
#pragma once

#include "script.h"

struct script_verb; /* valid until `done` is called */

/* Runs an admin verb of lua/admin.lua in a Lua state of its own. Arguments and result are JSON. `trace`: the trace id
 * of the request, as text, or "". `done` is called once, on the loop thread.
 * The verb may sleep until the time `waits_until` (env_now). */
struct script_verb *script_verb_start(
    struct script_host *host, struct bytes verb, struct bytes arguments_json, const char *who,
    const char *trace, uint64_t waits_until,
    void (*done)(void *user, err_t rc, struct bytes result_json_or_error), void *user);
/* Call it when nobody waits for the result any more: the verb is cancelled as soon as it sleeps. */
void script_verb_abandon(struct script_verb *verb);
