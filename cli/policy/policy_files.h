/* The files of a policy or an app as a list of { name, text }. These functions return CLI_OK, or print an error and
 * return the exit code. */
#pragma once

#include "base/value.h"
#include "cli.h"

/* Reads the scripts that a node would read from the folder. */
int policy_files_read(struct cli *cli, const char *folder, struct value *ret);
/* The same for an app, which must have a procedure. */
int policy_files_read_app(struct cli *cli, const char *folder, struct value *ret);
/* Loads an app as a node with this config does; NULL: with the defaults. */
struct config;
int policy_files_check_app(struct cli *cli, const struct value *list, const struct config *config);
/* Sets `ret` to the result of lua/app/procedures/declared_tables.lua in an app with these files. */
int policy_files_declared_tables(struct cli *cli, const struct value *list, struct value *ret);
/* Writes the scripts into `folder`, and creates it if necessary. Fails if one of the files exists already. */
int policy_files_write(struct cli *cli, const struct value *list, const char *folder);
