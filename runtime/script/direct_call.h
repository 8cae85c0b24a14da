/* A request to a node that has no script host. For simulations. */
#pragma once

#include "script/script.h"

/* Like script_call_node(), but calls only `api->call`: it checks no rights. */
void script_direct_call(const struct script_api *api, const char *name, struct value *arguments,
                        void (*done)(void *user, err_t rc, const char *error, struct value *result),
                        void *user);
