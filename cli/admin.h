/* Calls an admin verb of the node. A verb takes a JSON object and returns JSON. */
#pragma once

#include "base/value.h"
#include "cli.h"

/* Runs a verb on the node; cli_connect() must have succeeded. Returns CLI_OK and the result in `*ret` (the caller frees
 * it), or prints an error and returns the exit code. */
int admin_call(struct cli *cli, const char *verb, const struct value *arguments,
               struct value **ret);
/* Like admin_call(), but prints nothing. NULL: it has failed, as `error` says. */
struct value *admin_ask(struct cli *cli, const char *verb, const struct value *arguments,
                        struct flotilla_error *error);
