/* Reads a config file and checks it. */
#pragma once

#include "cli.h"
#include "config/config.h"

/* Reads a config file and prints an error for each mistake in it. Returns CLI_OK, or CLI_USAGE if
 * the file is wrong or cannot be read. Variables, the command's flags and the cgroup count too. `path` NULL: there is
 * no file. */
int config_file_read(struct cli *cli, const char *path, struct config *ret);
