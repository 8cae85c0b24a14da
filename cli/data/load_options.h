/* The options of `flotilla kv load`. */
#pragma once

#include "cli.h"
#include "import/import.h"

extern const struct cli_option load_options[];

/* Reads those that concern the file. Returns CLI_OK, or prints the mistake and returns the exit code. */
int load_options_read(struct cli *cli, struct import_options *o);
