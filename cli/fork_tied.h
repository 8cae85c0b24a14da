/* Child processes that do not outlive the program. */
#pragma once

#include <sys/types.h>

enum { EXIT_CANNOT_RUN = 126, EXIT_NOT_FOUND = 127 }; /* as in shells */

/* Like fork(), but the child gets `death_signal` (0: none) when the calling thread ends. If this process has died
 * already, the child exits with EXIT_CANNOT_RUN. `own_group`: the child leads a new process group. */
pid_t fork_tied(bool own_group, int death_signal);
