/* The command line that continues a `flotilla kv load`. */
#pragma once

#include "cli.h"

/* Prints it on standard error. `skip`: the lines that are done. `coding`: " --text", " --base64" or "". */
void resume_print(struct cli *cli, uint64_t skip, const char *coding, const char *file);
