/* Decides how much all background work of a store slows down, from the latency of its requests.
 *
 *   writes, gets from files, syncs of the log --> governor_step(), at each tick --> slowdown, 1 to ENV_SLOWDOWN_MAX
 *                                                                                      |
 *   compactions, measurements, snapshots, backups, sweeps, purges <-- struct env_budget (env/env.h)
 *
 * 1. Each kind of request has a calm latency: its mean while no background work runs.
 * 2. If a kind takes half as long again, the slowdown doubles. Otherwise it falls slowly, and without requests quickly.
 * 3. If the greatest slowdown does not help, the load has changed, and the calm latency follows it.
 * 4. A calm latency that was not confirmed for some time may be that of a heavier load. So the greatest slowdown is
 *    tried again.
 * 5. Work is never stopped, so it ends. Urgent work has a lower limit for its slowdown.
 * 6. Background work that writes through the log burdens every replica. So it counts as work on the other stores too,
 *    and follows their slowdowns (background.c). */
#pragma once

#include <stdint.h>

enum governor_kind { GOVERNOR_WRITES, GOVERNOR_GETS, GOVERNOR_SYNCS, GOVERNOR_KINDS };

struct governor_requests {
    int64_t count, us;
};

/* The numbers are totals since the start. */
struct governor_input {
    struct governor_requests requests[GOVERNOR_KINDS];
    struct governor_requests own_writes; /* the part of the writes that is background work */
    bool others_write;                   /* in this step, other stores have proposed such writes */
    uint64_t worked_ns;                  /* by background work */
    bool disk_full;                      /* background work frees space, so nothing slows it down */
};

/* {0} is a new one. */
struct governor {
    struct governor_input last;
    struct governor_calm {
        double us;    /* 0: not known */
        uint64_t age; /* grows with each step that does not confirm it */
    } calm[GOVERNOR_KINDS];
    double slowdown;
};

/* Returns the slowdown until the next step. */
unsigned governor_step(struct governor *g, const struct governor_input *now);
