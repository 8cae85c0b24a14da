/* What each namespace, or each user, costs a node: totals for metrics, and recent rates for `flotilla top`.
 *
 *   time   ---|-----------|-------|     A rate covers the time since marks[0]: 5 to 10 seconds.
 *          marks[0]    marks[1]  now
 *
 * A row that has not changed for an hour is forgotten. Only one thread may use a tally. */
#pragma once

#include "base/map.h"

enum tally_count {
    TALLY_REQUESTS,
    TALLY_READ_BYTES,
    TALLY_WRITTEN_BYTES,
    TALLY_WORKER_NS,
    TALLY_READER_NS,
    TALLY_QUEUED_NS,
    TALLY_REFUSALS, /* because of overload, or a full pool */
    TALLY_COUNTS
};

enum { TALLY_ROWS_MAX = 4096, TALLY_MARK_S = 5, TALLY_IDLE_S = 3600 };

struct tally_row {
    uint64_t id;
    uint64_t totals[TALLY_COUNTS], marks[2][TALLY_COUNTS];
    uint32_t idle_s;
};

struct tally {
    struct map rows;        /* id -> struct tally_row, owned */
    struct tally_row *last; /* that was used; may be NULL */
    struct tally_row spare; /* takes the counts for which the table has no room */
    uint64_t marked[2];     /* the times of the marks, in ns */
};

void tally_init(struct tally *t, uint64_t seed, uint64_t now);
void tally_free(struct tally *t); /* {0} is allowed */
/* Call it about every second. It frees rows: from a full table also those that were idle for only a few seconds. */
void tally_tick(struct tally *t, uint64_t now);

struct tally_row *tally_find(struct tally *t, uint64_t id); /* private */
static inline void tally_add(struct tally *t, uint64_t id, enum tally_count what, uint64_t amount)
{
    (t->last != NULL && t->last->id == id ? t->last : tally_find(t, id))->totals[what] += amount;
}

double tally_per_s(const struct tally *t, const struct tally_row *row, enum tally_count what,
                   uint64_t now);
