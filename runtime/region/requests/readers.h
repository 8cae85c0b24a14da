/* Threads that read from the engine. Jobs that arrive while all of them are busy go to them in batches, so that threads
 * wake each other less often, and responses share a write to their socket.
 *
 *   region_readers_work --> fair queue --> batch --> READ lane: run, run, run --> loop: done, done, done
 *
 * A lane has two batches, so it has work while the loop handles the results of one. Jobs end in any order. */
#pragma once

#include "region/region.h"

enum { REGION_READERS = 2 };

struct region_reader {
    struct region_readers *all;
    struct env_lane *lane;
    uint64_t busy_since; /* when it got work or last ended a batch */
};

struct region_read_batch {
    struct env_job job;
    struct region_reader *reader;
    struct env_job *first; /* NULL: the batch is not in use */
    struct env_job *rest;  /* after its run: the first job for which no time was left */
};

struct region_readers {
    struct env *env;
    struct tally *tally;
    struct fair_queue waiting;
    uint32_t resting_ns; /* its jobs that may rest wait in `resting`; 0: none */
    struct env_job *resting;
    unsigned jobs;           /* whose `done` was not called yet */
    uint64_t ended, busy_ns; /* jobs, and the time that the threads took for them */
    struct region_reader readers[REGION_READERS];
    struct region_read_batch batches[2 * REGION_READERS];
};

/* `all` is {0}, and must not move. Close it also after an error. */
MUST_USE err_t region_readers_open(struct region_readers *all, struct env *env, struct tally *tally,
                                   const char *name, struct err *e);
/* Ends all jobs first; their `done` must add no new ones. */
void region_readers_close(struct region_readers *all);
/* Like env_work(). The caller sets `work`, `item.ns`, `deadline` and `may_rest`, and zeroes the other fields. */
void region_readers_work(struct region_readers *all, struct region_read_job *job);
/* Ends a rest: the jobs get their places in the queue back. Call it before closing. */
void region_readers_resume(struct region_readers *all);
/* Returns true if a thread has had work for `ns`, and has ended none. */
bool region_readers_hang(const struct region_readers *all, uint64_t ns);
