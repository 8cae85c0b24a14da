/* Compares replicas while they serve, so that a damaged one is found while others are intact. A comparison is a
 * confirmation (confirm.h) that asks all members at once. A majority outvotes a replica that differs, also the leader.
 * Without a majority the difference is only reported.
 *
 * Every region is compared about once in `compare_s` (a day), by the store that leads it, and again soon after a
 * difference or a wrong hint (hints.h). A store runs one comparison at a time, and then pauses for a hundred times as
 * long as that took, or less if it leads too many regions for that. After a start, the first comparison of each region
 * comes at a random time within `compare_s`. */
#pragma once

#include "region/confirm.h"

struct region;

/* The comparisons that this store runs as a leader. */
struct region_comparison {
    struct region_confirmation *running; /* NULL: none */
    uint64_t region;
    raft_index index;
    uint64_t began_ns, due_ns; /* env_now() when it began; env_now() when the next one may begin */
    size_t place;              /* index in rs->ranges of the last region that was considered */
    /* the search for the oldest comparison: the next index in rs->ranges, and the greatest age so far */
    size_t aged;
    uint64_t oldest_ns;
};

/* Every second: begins the next comparison if it is due. */
void region_compare_tick(struct region_store *rs);
/* Records how many replicas of the region differ from the others. */
void region_compare_note(struct region *r, unsigned differing);
/* Called on the store of a replica whose rows as of `index` differ from those of a majority. The replica has the same
 * peer id and range as then, and has installed no snapshot since. */
void region_outvoted(struct region *r, raft_index index);
void region_compare_close(struct region_store *rs);
