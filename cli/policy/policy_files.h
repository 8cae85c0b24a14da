/* A policy's files as a list of { name, text }. These functions return CLI_OK, or print an error and return the exit
 * code. */
#pragma once

#include "base/value.h"
#include "cli.h"

/* Reads the scripts that a node would read from the folder. */
int policy_files_read(struct cli *cli, const char *folder, struct value *ret);
/* Writes the scripts into `folder`, and creates it if necessary. Fails if one of the files exists already. */
int policy_files_write(struct cli *cli, const struct value *list, const char *folder);
