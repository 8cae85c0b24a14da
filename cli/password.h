/* Reads passwords from the terminal, a file or the environment. */
#pragma once

#include "base/password.h"
#include "cli.h"

/* Reads the password for --user: from --password-file, else from $FLOTILLA_PASSWORD, else from the terminal. Returns
 * CLI_OK, or prints an error and returns the exit code. The caller must wipe `ret` after use. */
int password_to_log_in(struct cli *cli, char ret[PASSWORD_MAX + 1]);
/* Returns true if a user is named, and the password would have to be typed, or taken from a pipe. */
bool password_needs_input(const struct cli *cli);
/* Reads a new password from `file` ("-": standard input). `file` NULL: reads it from standard input, or asks for it
 * twice if standard input is a terminal. Returns like password_to_log_in(). The caller must wipe `ret` after use. */
int password_to_set(struct cli *cli, const char *file, char ret[PASSWORD_MAX + 1]);
