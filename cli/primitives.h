/* The part of the program that is written in Lua: most commands, help and completion (lua/main.lua in this folder). */
#pragma once

#include "base/value.h"
#include "cli.h"

/* Runs the words of a command line that follow the global options, and returns the exit code. With `wants_help` it
 * prints the help for these words instead. Sets cli->command to NULL. */
int cli_run_in_lua(struct cli *cli, int count, char **words, bool wants_help);
/* Passes a request of a command in C to lua/main.lua. Returns the exit code. `ret` gets the result, and may be NULL. */
int cli_ask_lua(struct cli *cli, const struct value *request, struct value *ret);
