/* Asks the running placement policy why a region is where it is: lua/lib/why.lua, between two plans. */
#pragma once

#include "script.h"

/* `facts`: a map with `region` and `changes` (pd/why.h). It gets the answer as `policy`, or else `policy_error`, and
 * must be left alone until `done` is called: once, on the loop thread, perhaps before this function returns. `view` is
 * copied. `host` may be NULL. */
void script_why(struct script_host *host, const struct pd_view *view, struct value *facts,
                void (*done)(void *user), void *user);
