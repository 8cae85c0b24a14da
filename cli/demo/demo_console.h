/* The prompt of `flotilla demo --stay`. It accepts commands that stop, pause and partition the nodes. Every command of
 * this program also works there, and runs on the demo's cluster. */
#pragma once

#include "demo_nodes.h"
#include "demo_load.h"

/* Runs the prompt until Ctrl-C, Ctrl-D or "quit". */
void demo_console(struct cli *cli, struct cluster *c, struct load *load);
/* Runs a command line such as "region list" on the cluster, with the input and output of `cli`.
 * Returns the exit code. */
int demo_command(struct cli *cli, const struct cluster *c, const char *line);
