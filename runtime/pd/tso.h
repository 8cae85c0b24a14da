/* The timestamp oracle: answers requests for timestamps on the store that leads the system region.
 *
 *   pd_tso_get ... (all that wait) --> region_barrier: this store leads, and has applied every saved window
 *                                         |
 *                                      tso_take --timestamps--> done
 *                                         | no timestamps are left below the window
 *                                         v
 *                       COMMAND_TSO through the region's log, applied --> prove again
 *
 * A "window" is a durable upper bound for timestamps. A "proof" is a region_barrier(): it confirms that this store
 * still leads, like a ReadIndex.
 *
 * 1. Every timestamp is below a window that is committed, and a new leader starts from the window of the former one. So
 *    timestamps grow, even if nodes restart, the leader changes or a wall clock is set back (model/tso.h).
 * 2. A request gets timestamps only after a barrier that has begun after the request. So if a new leader has already
 *    given timestamps, the former one, which may still have a window, gives none to later requests. */
#pragma once

#include "base/err.h"
#include "base/list.h"
#include "base/logger.h"
#include "env/env.h"
#include "region/region.h"

struct pd_tso;

struct pd_tso_config {
    uint32_t window_ms;   /* how far ahead of the clock a window reaches */
    uint32_t count_max;   /* limit of timestamps in one request */
    uint32_t waiting_max; /* limit of waiting requests; above it: SERVER_IS_BUSY */
};

/* `regions` and `store` must outlive the result. */
struct pd_tso *pd_tso_open(struct env *env, struct storage *store, struct region_store *regions,
                           const struct pd_tso_config *config);
/* Ends the waiting requests with UNAVAILABLE. region_store_stop() must follow: it ends the requests that wait
 * for a region_barrier() under way. */
void pd_tso_stop(struct pd_tso *t);
/* After region_store_stop(): frees. NULL is allowed. */
void pd_tso_close(struct pd_tso *t);

/* Owned by the caller, who keeps it until `done` is called. */
struct pd_tso_request {
    uint32_t count;
    /* env_now() after which the request gets no timestamps. A late request does not end at once, but after the next
     * proof that this store leads: with DEADLINE_EXCEEDED, or with the error of the proof */
    uint64_t deadline;
    void (*done)(struct pd_tso_request *q);
    /* OK; INVALID_ARGUMENT, SERVER_IS_BUSY, DEADLINE_EXCEEDED, UNAVAILABLE, NOT_LEADER; DATA_LOSS: the window is
     * lost */
    err_t rc;
    struct region_hint hint; /* with NOT_LEADER: which store to ask instead */
    uint64_t first;          /* the request gets first ... first + count - 1 */
    struct err error;
    struct list node; /* private to the oracle */
};
/* Calls q->done once, perhaps before it returns. */
void pd_tso_get(struct pd_tso *t, struct pd_tso_request *q);

struct pd_tso_stats {
    uint64_t requests, stamps; /* `stamps`: timestamps given */
    uint64_t windows;          /* saved by this store */
    uint64_t waits;            /* how many times requests had to wait for the clock */
    uint64_t waiting;          /* requests that are not answered yet */
    uint64_t last;             /* the newest timestamp given; 0: none since this node started */
    uint64_t window_end_ms;    /* end of the last window that this store has saved */
};
void pd_tso_stats(const struct pd_tso *t, struct pd_tso_stats *ret);
