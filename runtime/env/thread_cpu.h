/* The CPU time of one thread. */
#pragma once

#include "env/env.h"

/* Nanoseconds of CPU time that the calling thread has used; 0 in the simulator. It costs a system call. */
uint64_t env_thread_cpu(struct env *env);
