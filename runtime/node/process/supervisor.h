/* Runs each store of a machine in a child process, so that a crash or a broken disk ends only one of them.
 *
 *   waiting --fork--> running --exit code 2 or 3--> refused --SIGHUP--> waiting
 *      ^                 |
 *      +-- after 1 s ----+ any other end
 *
 * 1. The machine is ready when one store is, and every other one is ready or has ended once.
 * 2. Until then, a mistake in the config or an address in use stops all stores.
 * 3. SIGTERM, SIGINT and SIGHUP are passed on. The stores do not outlive the supervisor, nor it the last of them.
 * 4. systemd's watchdog watches the supervisor, which ends a store whose loop stands still for as long. */
#pragma once

#include "node/main.h"

struct node_supervised {
    unsigned index; /* from 0 */
    bool is_restart;
    /* Shared with the supervisor. The process raises it each second, and sets it to 0 while its loop does not run. */
    _Atomic uint64_t *turns;
    FILE *ready; /* as for node_main() */
};

/* Calls `run` in a child process for each of config->machine.stores; it returns the exit code. The calling process must
 * have no other threads. Returns the exit code of the machine. */
int node_supervisor_run(const struct config *config,
                        int (*run)(void *user, const struct node_supervised *child), void *user,
                        FILE *ready);
