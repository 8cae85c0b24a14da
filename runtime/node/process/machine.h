/* `flotilla init` and `flotilla start` for the stores of a machine (config/machine.h). With one store they are those of
 * main.h. `init` makes the first store of an empty machine. Any other directory has three states:
 *
 *   missing --init--> prepared: it has the file MACHINE --start: joins the cluster--> a store: it also has IDENT
 *
 * 1. Only `init` makes directories, so a disk that is not mounted is never taken for an empty store. With
 *    init.if_safe each start does so, and a directory that cannot be made keeps only its own store from starting.
 * 2. MACHINE has the value of the store's label (pd/machines.h), and never changes. A store that has run
 *    without it cannot be added to a machine, so its replicas never come to share one.
 * 3. A start is refused if the config leaves out a store of the machine that was not removed from the cluster. */
#pragma once

#include "node/main.h"

/* Arguments and results are those of node_init_main() and node_main(). If the first store exists already, only the
 * missing directories are prepared. With several stores, each prints its line to `ready`. */
int node_machine_init(const struct config *config, FILE *out);
int node_machine_main(const struct config *config, const char *commit, FILE *ready);
