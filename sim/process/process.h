/* Runs each simulation in a process of its own. A failed assertion, a crash or an endless loop of the code under test
 * ends only that run, and is reported as its result. */
#pragma once

#include <stddef.h>
#include <sys/types.h>

struct sim_process {
    pid_t pid;
    unsigned seconds_max;
    int from; /* a pipe: the result arrives here */
};

/* Starts a process that calls `run(arg, result)` and sends the `size` bytes of `result` back. The process has a copy of
 * the caller's memory, and `arg` points into this copy. After `seconds_max` of CPU time the process is killed. Aborts
 * the caller if no process can be started. */
struct sim_process sim_process_start(void (*run)(void *arg, void *result), void *arg, size_t size,
                                     unsigned seconds_max);
/* Waits for the end of the process. Returns true and fills `result` if the run returned; else `why` (`cap` bytes) says
 * how the process ended. */
bool sim_process_end(struct sim_process *p, void *result, size_t size, char *why, size_t cap);
/* Ends the process without waiting for its result. */
void sim_process_kill(struct sim_process *p);
