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

/* Returns true if a verb has failed with this code, or a request of the verb has. The node reports the latter as
 * INVALID_ARGUMENT, with the name of the code before the message. */
bool admin_failed_with(const struct flotilla_error *error, int code);
/* Returns true if the node's scripts lack the verb. Scripts of release 0.7 give that error no code. */
bool admin_lacks_verb(const struct flotilla_error *error);
/* Returns true if a verb that changes nothing is worth repeating after this error, and then gives it its true code. */
bool admin_is_temporary(struct flotilla_error *error);
