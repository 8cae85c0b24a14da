/* Runs a shipped Lua function that makes a report from rows of facts. It runs no code of users and has its own thread,
 * so it also works while their scripts are broken or hang. */
#pragma once

#include "script.h"

struct script_report {
    const char *file; /* such as "lib/region_check.lua"; it returns function(count, row, record) */
    size_t count;
    /* Adds the facts of row `i` to the empty list `ret`. In Lua they are the results of row(i + 1). Called on
     * another thread. */
    void (*row)(void *user, size_t i, struct value *ret);
    /* Called once, on the loop thread, perhaps before script_report() returns. It then owns `result`. */
    void (*done)(void *user, const struct err *e, struct value *result);
    void *user;
    /* May be NULL; it is copied. The function also gets it, and the members of its objects (lua/lib/view_parts.lua). */
    const struct pd_view *view;
    /* Keeps the Lua state for the next report, because making it costs more than a small one. Not with a view. */
    bool is_periodic;
};
/* If `host` is NULL, as in a simulation without scripts, the function runs at once. */
void script_report(struct script_host *host, struct script_report report);
