/* The command line that resumes a `flotilla kv load`. */
#pragma once

#include "cli.h"

/* Prints it to cli->err, with the options that were given. `bypasses_indexes`: with that option too. */
void resume_print(struct cli *cli, uint64_t skip, bool bypasses_indexes, const char *file);
