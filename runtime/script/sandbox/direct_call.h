/* A request to a node that has no script host. For simulations. */
#pragma once

#include "script/script.h"

/* Like script_call_node(), but the sender is the argument `who`. Without one it is the console, and `api->check` is not
 * called. `api->ended` is never called. */
void script_direct_call(const struct script_api *api, const char *name, struct value *arguments,
                        void (*done)(void *user, err_t rc, const char *error, struct value *result),
                        void *user);
