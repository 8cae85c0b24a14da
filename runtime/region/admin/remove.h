/* Replicas that leave this store, because their peer was removed or their region was merged. remove.c deletes them,
 * retire.c waits for their last jobs, and orphan.c finds out whether a merged replica is still needed. */
#pragma once

#include "region/region.h"
#include "storage/log.h"

struct region;
struct region_meta;

/* Records that a peer of a region was removed from this store. Such a peer never returns. A region has one tombstone at
 * most: that of the newest removed peer. */
struct region_tombstone {
    /* REGION_ENDED: the region was merged, so none of its peers returns. There is one exception: `flotilla recover` may
     * bring the region back from a store that has missed the merge. */
    raft_id peer;
    /* Of a merged region: up to this stamp, the region may have taken over its right neighbour in a merge that this
     * store has missed (merge.c). REGION_ENDED: at any time. Of a removed peer, and in records of the first release:
     * the region's `conf_ver`, which is below all stamps. */
    uint64_t missed_until;
    /* the region's last version on this store, or the version of the region into which it was merged; 0: not known */
    uint64_t version;
};

/* A flush of the engine, for which a retired region waits (retire.c). */
struct region_flush {
    struct env_job job;
    bool running;
    bool ended_this_second; /* the next flush must wait for the next second */
    /* Results of the job. */
    uint64_t durable_batch; /* the last engine batch that is durable after the flush */
    err_t rc;
    struct err error;
};

/* Records that a peer was removed from this store, or that the region was merged. Keeps only the newest tombstone of a
 * region. */
void region_tombstone_add(struct region_store *rs, uint64_t region,
                          struct region_tombstone tombstone);
/* Returns true if this peer of the region, or a newer one, was removed from this store, or if the region was merged.
 * `conf_ver` is the version of a configuration that has the peer. A merge is ignored if `conf_ver` shows that `flotilla
 * recover` has brought the region back since then (region_recoveries()). */
bool region_tombstone_has(const struct region_store *rs, uint64_t region, raft_id peer,
                          uint64_t conf_ver);

/* Starts to delete the replica: its log, and its rows unless a merge on this store has given them to the left
 * neighbour. `conf_ver` is the version of the configuration that no longer has the replica. It is REGION_ENDED if
 * another store has reported that the region was merged. */
void region_remove(struct region *r, uint64_t conf_ver);
/* every second: tries again what a full disk or a lack of descriptors has prevented */
void region_remove_tick(struct region_store *rs);
/* Called while the store opens. Returns true if the region was merged or its peer on this store was removed, but the
 * engine still has its meta. */
bool region_remove_is_pending(const struct region_store *rs,
                              const struct storage_region_state *group);
/* Called while the store opens, if region_remove_is_pending(): prepares the removal, which region_remove_recover()
 * continues. */
MUST_USE err_t region_remove_resume(struct region_store *rs,
                                    const struct storage_region_state *group, struct err *e);
/* Called while the store opens, when all regions were found: continues the removals of region_remove_resume(). */
void region_remove_recover(struct region_store *rs);
/* Called by startup.c when a split is about to create the region `meta`. If the region's peer on this store was removed
 * before, takes `meta` over, deletes the region's rows, and returns true. */
bool region_remove_again(struct region_store *rs, struct region_meta *meta);
void region_remove_close(struct region_store *rs);

/* Takes the region out of service. `then` is called at the end of a turn, when no job uses the region any more and no
 * crash can undo its last administrative entry. `then` must close the region. */
void region_retire(struct region *r, void (*then)(struct region *r, void *user), void *user);
/* From now on this store does not count as the region's leader. */
void region_forget_role(struct region *r);
void region_retire_turn(struct region_store *rs); /* at the end of every turn */
void region_retire_tick(struct region_store *rs); /* every second */

/* Called for a region that has ended on other stores by a merge. Returns true while the left neighbour on this store
 * may still have to apply that merge, for which it needs the region. Finding that out may take a while, so call the
 * function again later. */
bool region_orphan_is_needed(struct region *r);
