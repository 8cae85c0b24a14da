/* How busy one thread is. */
#pragma once

#include "env/env.h"

/* Nanoseconds of CPU time that the calling thread has used; 0 in the simulator. It costs a system call. */
uint64_t env_thread_cpu(struct env *env);
/* On the loop thread: nanoseconds that it has waited for events. The first call begins the measurement, which costs a
 * system call in each turn. */
uint64_t env_loop_idle(struct env *env);
