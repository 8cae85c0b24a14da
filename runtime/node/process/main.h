/* `flotilla init` and `flotilla start`, after the config is read.
 *
 * The exit codes are a contract with service managers and scripts (docs/reference/troubleshooting.md). */
#pragma once

#include <stdio.h>

#include "config/config.h"

enum node_exit {
    NODE_EXIT_CLEAN = 0,  /* stopped by SIGTERM or SIGINT; or `flotilla init` has succeeded */
    NODE_EXIT_FAILED = 1, /* a failure without a code of its own, such as no memory */
    NODE_EXIT_USAGE = 2,  /* a mistake in the command line or the config */
    /* the store cannot be used: it is missing, damaged, an older copy, in use, refused by the cluster, or has the file
     * PANIC since a write error */
    NODE_EXIT_STORE = 3,
    NODE_EXIT_ADDRESS = 4, /* an address is in use */
    /* a write or a sync has failed while the node ran. The store now has the file PANIC, unless the cause was a
     * shortage of disk space, file descriptors or memory */
    NODE_EXIT_WRITE_ERROR = 5,
};

/* Sets what signals do until the node handles them: SIGTERM and SIGINT end the process with NODE_EXIT_CLEAN, and SIGHUP
 * is ignored. node_main() does this itself. If a program does other work before node_main(), it calls this function
 * before that work. */
void node_main_signals(void);
/* Refuses to run as root on the store of another user. That user could not open the files that root creates. */
MUST_USE err_t node_main_check_owner(const struct config *config, struct err *e);
/* Creates the store's directory, and returns the exit code. Prints the result to `out`, errors to standard error. */
int node_init_main(const struct config *config, FILE *out);
/* Runs a node until SIGTERM or SIGINT, and returns the exit code. When the node serves, prints one line to `ready`:
 *   ready: listening on 127.0.0.1:7700, console at unix:/..., http on 127.0.0.1:7780
 * SIGHUP reloads the policies, reads the certificates again, and reopens the log. `commit`: as in node_options. */
int node_main(const struct config *config, const char *commit, FILE *ready);
