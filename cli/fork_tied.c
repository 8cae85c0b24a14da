#include "fork_tied.h"

#include <sys/prctl.h>
#include <unistd.h>

pid_t fork_tied(bool own_group, int death_signal)
{
    pid_t parent = getpid(), child = fork();
    if (child >= 0 && own_group)
        setpgid(child, 0); /* in both processes, because either may run first */
    if (child == 0 && (prctl(PR_SET_PDEATHSIG, death_signal) != 0 || getppid() != parent))
        _exit(EXIT_CANNOT_RUN);
    return child;
}
