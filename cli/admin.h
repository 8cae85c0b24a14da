/* Running admin verbs of the node (admin.c). */
#pragma once

#include "base/value.h"
#include "cli.h"

/* Runs a verb on the node; cli_connect() must have succeeded. Returns CLI_OK and the result in `*ret` (the caller frees
 * it), or prints an error and returns the exit code. */
int admin_call(struct cli *cli, const char *verb, const struct value *arguments,
               struct value **ret);
/* Connects, runs a verb and prints its result. Returns the exit code. Frees the content of `arguments`. */
int admin_run(struct cli *cli, const char *verb, struct value *arguments);
/* Runs the verb of the command cli->command, with the command's arguments and options. Returns the exit code. */
int admin_run_command(struct cli *cli, int argc, char **argv);
