/* Threads for CPU-bound work, such as checking signatures. The first job starts them. */
#pragma once

#include "env/env.h"

enum { CORES_MAX = 16 };
struct cores {
    struct env *env;
    struct env_lane *lanes[CORES_MAX];
    unsigned want, open; /* threads to start; threads that run */
};
/* `want`: number of threads, from 1 to CORES_MAX. */
void cores_init(struct cores *c, struct env *env, unsigned want);
/* Runs job->run on one of the threads, then job->done on the loop thread. If no thread can be started, the loop thread
 * runs both functions. */
void cores_work(struct cores *c, struct env_job *job);
/* Waits for all jobs, and calls their `done`. Later jobs run on the loop thread. */
void cores_close(struct cores *c);
