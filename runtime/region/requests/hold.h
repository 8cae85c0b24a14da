/* A write that is computed from the rows. Its owner has one namespace of the region for itself meanwhile, so nothing
 * can conflict. The writes and holds of other namespaces pass it.
 *
 *   queue   [w][w][hold][w][w]     1. the writes before it are proposed and applied; those behind it wait
 *                 [hold][w][w]     2. granted: the engine has all earlier writes, and any thread may read them
 *   entry   [commands w w]         3. region_hold_propose(), or region_hold_release()
 *
 * Splits, merges and changes of peers do not wait for a hold, and neither does a new leader. They break it: what was
 * read is then void, and no command is proposed. */
#pragma once

#include "region/region.h"

struct region_hold {
    /* The caller sets `deadline` and `done`. That is called once, unless the hold is released: with the result of the
     * commands, or with an error at any earlier time. ERR_EPOCH_NOT_MATCH: the hold was broken. */
    struct region_write write;
    void (*granted)(struct region_hold *h);
    uint32_t ns; /* of its commands, and of all that it reads */

    size_t bytes_max; /* set before `granted`: of all commands, each with STORAGE_COMMAND_HEADER */

    struct region *region;  /* the rest is private to region/ */
    struct list link;       /* until it is granted */
    raft_index last;        /* must be applied before it is granted */
    uint64_t other_entries; /* in the log at that time: those that are not from the queue */
    raft_term term;
    bool shares_entry; /* with later writes. One that has timed out is still in it */
};

void region_hold(struct region_store *rs, uint64_t region, struct region_hold *h);
/* Holds the region as the proposed commands of `earlier` will leave it, to compute the next ones meanwhile.
 * `granted` is not called: the hold counts as granted once `earlier` has ended with ERR_OK, and must be released
 * after any other end. False, and no `done`: another write is between the two, or the region has changed. */
MUST_USE bool region_hold_behind(struct region_hold *h, const struct region_hold *earlier);
/* These two end a granted hold whose `done` was not called. For the first, the caller sets the commands and class of
 * `write`; all their keys must be in the region. The second returns false if the hold was broken. */
void region_hold_propose(struct region_hold *h);
bool region_hold_release(struct region_hold *h);

/* Adds a call to the load of the region of `key`: the rows that it has read from the engine, and its writing commands.
 * Apply has counted those as one, and not their zone, because the write of a hold has none. */
void region_hold_count(struct region_store *rs, uint32_t ns, struct bytes key, struct bytes zone,
                       uint32_t rows, size_t bytes, uint32_t commands);
/* Adds the time that a call has run, if this store has that region. */
void region_hold_count_cpu(struct region_store *rs, uint32_t ns, struct bytes key, uint64_t cpu_ns);
/* True if this store leads the region, and too many of the other voters have a full disk for the data to grow. */
bool region_voters_are_full(struct region_store *rs, uint64_t region);
/* True if this store and a majority of the region's voters have room for locks that write so many bytes again. */
bool region_has_room_to_lock(struct region_store *rs, uint64_t region, uint64_t bytes);
