/* Compares replicas while they serve, so that a damaged one is found while others are intact.
 *
 *   leader   chooses an index --MEMBER(index)--> members    each applies the log up to it, and reads its rows
 *   member   digest of the rows --MEMBER(index, digest)--> leader           logs differences, with region and stores
 *
 * Every region is compared about once in `compare_s` (a day), by the store that leads it. A store runs one comparison
 * at a time, and then pauses for a hundred times as long as it took to read the rows. After a start, the first
 * comparison of each region comes at a random time within `compare_s`.
 *
 * The message type MEMBER has a second use: to ask whether the sender is still a member. A store of an older version
 * knows only that use. It sends no digest, so its replica is not compared. */
#pragma once

#include "region/region.h"

struct region;
struct region_message;

/* The comparison that this store runs as a leader. */
struct region_comparison {
    uint64_t region; /* 0: no comparison runs */
    raft_index index;
    uint64_t began_ns, due_ns; /* env_now() when it began; env_now() when the next one may begin */
    uint64_t read_ns;          /* time that reading the rows took */
    uint64_t ours;             /* digest of this store's rows; 0: not known yet */
    size_t place;              /* index in rs->ranges of the last region that was considered */
    struct {
        uint64_t store, digest;
    } theirs[RAFT_MAX_PEERS]; /* digests of the rows on other stores */
    unsigned count;           /* number of digests in `theirs` */
};

/* Every second: ends a comparison that takes too long, and begins the next one if it is due. */
void region_compare_tick(struct region_store *rs);
/* Handles a message in which a member requests a digest, or sends one. */
void region_compare_receive(struct region *r, uint64_t store, const struct region_message *m);
/* Starts to compute the requested digest. Called when the region has applied exactly its compare.index, and the engine
 * has no later entry of the region. */
void region_compare_reached(struct region *r);
