/* Slows writes down while compactions are behind, so that no engine has to stall the entries of all regions.
 *
 *   debt (engine.h)   0          1 ................. 99                      100
 *   writes            pass       256 MB/s ... 0.8 MB/s, for the whole store   get SERVER_IS_BUSY
 *
 * So the debt grows until the throughput is what the compactions can sustain. A write that would wait too long for its
 * turn is refused too. Small and large writes each have this throughput, so a bulk load does not shut out the others.
 *
 * The rest of a batch that is partly done does not wait: newer batches would take its turns until its deadline. Later
 * writes wait for longer instead, so the throughput stays the same.
 *
 * A region has the greatest debt of its voters' stores. But followers that no majority needs can only slow it down so
 * far: one broken disk must not stop the cluster. */
#pragma once

#include "base/duration.h"
#include "region/region.h"

/* Delayed writes are proposed together at multiples of this time, so that they share a turn and a sync of the log. */
#define REGION_THROTTLE_SLOT_NS (25 * MS)

struct region;

/* What another store has reported. */
struct region_debt {
    uint64_t amount;
    uint64_t received_ns; /* env_now() */
};

/* Sets `w->not_before`, or returns ERR_SERVER_IS_BUSY and sets the write's error. */
MUST_USE err_t region_throttle_admit(struct region *r, struct region_write *w);
