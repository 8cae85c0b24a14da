/* How busy one thread is. */
#pragma once

#include "env/env.h"

/* Nanoseconds of CPU time that the calling thread has used; 0 in the simulator. It costs a system call. */
uint64_t env_thread_cpu(struct env *env);
/* On the loop thread: a clock in nanoseconds that runs while the loop neither works nor waits for a core. It costs
 * several system calls. */
uint64_t env_loop_idle(struct env *env);
