/* Random limits for regions, storage and transactions, whose correctness must not depend on them.
 * Small limits cause situations that are rare with the defaults: a log that is read back in many pieces, a snapshot of
 * many parts, a queue of length one. */
#pragma once

#include "base/prng.h"
#include "region/region.h"
#include "storage/store.h"
#include "txn/limits.h"

enum { LIMITS_SNAPSHOTS_IN_MAX = 3 }; /* the most snapshots that a store fetches at a time */

/* Returns a random number in [lo, hi]; lo > 0. The ranges lo to 2 lo, 2 lo to 4 lo and so on are equally likely, so
 * small values are as frequent as large ones. */
uint64_t limits_random(struct prng *prng, uint64_t lo, uint64_t hi);
/* Chooses the limits of the region layer that users cannot set, except for the times of comparisons (compare_s,
 * compare_timeout_s). */
void limits_draw(struct prng *prng, struct region_limits *ret);
/* The same for the storage layer. `ret` must be {0}. */
void limits_draw_storage(struct prng *prng, struct storage_limits *ret);
/* The same for transactions and watches, except for watch.page_bytes. That must be equal on all nodes of a run, because
 * a node recognizes a full page of another one by its size. */
void limits_draw_txn(struct prng *prng, struct txn_limits *ret);
struct config;
void limits_draw_procedures(struct prng *prng, struct config *config);
/* Gives steps, locks, reservations and waits for them their default times, and replies their room. With less a request
 * may never get through. */
void limits_give_time(struct txn_limits *limits);
