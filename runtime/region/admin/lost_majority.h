/* Lets one replica of a region continue alone, because the majority is lost for good (`flotilla recover`).
 *
 *   before   region 7 [a ...... z)   epoch {5, 3}   peers on stores 1, 2, 3; stores 2 and 3 are lost
 *            region_commit_log():  the replica on store 1 applies its log. Its last entries may be acknowledged
 *                                  writes, even if store 1 does not know that they are committed
 *            restart of the store: region_make_sole() writes the new meta
 *   after    region 7 [a ...... z)   epoch {2^32, 2^32}   one peer, on store 1. It leads alone
 *
 * 1. The new epoch is greater than any that the lost stores can have given the region. So all other replicas of the
 *    region are known to be old, and the placement driver has them deleted.
 * 2. The region's terms also continue above 2^32. Otherwise a new entry could have the index and the term of one that a
 *    lost leader made, and a store that still has that old entry would take it for the new one.
 * 3. After a crash the store has either the old meta or the new one. With the old one the region still has no leader:
 *    repeat the recovery.
 * 4. If a lost store came back, its replica and other old ones could elect a second leader. So the nodes refuse this
 *    store (node/commands/recover_commands.h). */
#pragma once

#include "region/region.h"

/* A region whose only replica will be on this store: the replica that is here already, or a new one. */
struct region_sole {
    uint64_t region;
    raft_id peer;
    /* Index of the replica's last log entry when the recovery was planned. 0: the region is new. If a replica in the
     * same call of region_make_sole() gives up the keys of a new region, the new region takes over their rows and the
     * deduplication records. Otherwise it begins empty. */
    raft_index last;
    uint64_t conf_ver, version; /* the new epoch */
    /* The region's range: encoded keys, borrowed. It may be only a part of the replica's old range, if newer regions
     * have the other keys. */
    struct bytes start, end;
    bool end_unbounded;
    /* The stamp of the newest fence on the remaining stores; 0: they have none. This store may never have seen it. */
    uint64_t fence_hlc;
    bool refused; /* set by region_make_sole(): the region was not changed */
};

/* Returns the number of the last recovery that has changed the region; 0: none has. This number is the upper 32 bits
 * of `conf_ver`, and also of the region's version. */
static inline uint64_t region_recoveries(uint64_t conf_ver)
{
    return conf_ver >> 32;
}

/* Returns true if log entries have led from the version `than` to `version`. A recovery makes new versions without any
 * entry, so a version from after another recovery says nothing. */
static inline bool region_version_is_later(uint64_t version, uint64_t than)
{
    return version > than && region_recoveries(version) == region_recoveries(than);
}

/* Commits the replica's log, whose last entry must have the index `last`. `committed`: the greatest commit index of the
 * region's remaining replicas. Stops before these entries:
 * - The removal of this replica, because it would delete itself.
 * - A split, fence or merge after `committed`. Another leader may have replaced it. Its new version would then let old
 *   rows win against a newer region with the same keys. No later write in this log was acknowledged: a write that is
 *   proposed for the new version arrives with the commit index of the change.
 * Returns before the entries are applied: repeat the call until region_log_is_applied(). ERR_REGION_NOT_FOUND;
 * ERR_FAILED_PRECONDITION: the log has changed since the recovery was planned. */
MUST_USE err_t region_commit_log(struct region_store *rs, uint64_t region, raft_index last,
                                 raft_index committed, struct err *e);
/* Returns true if region_commit_log() has nothing left to do, unless it gets a greater `committed`. */
bool region_log_is_applied(struct region_store *rs, uint64_t region);
/* Returns the index of the split, fence or merge before which the replica has stopped; 0: there is none. */
raft_index region_uncommitted_change(struct region_store *rs, uint64_t region);
/* Makes this store's replica the only one of each region in `wanted`, and creates the new regions. Call it after
 * region_store_open() and before the event loop runs; then close the store, and open it again. Blocks until the change
 * is durable. After a crash either all of these regions are changed, or none. Skips the regions that an earlier call
 * has changed already. If a region no longer fits the plan, leaves it as it is, sets `refused` and logs the reason.
 * First saves the rows that belong to no replica (storage_keep_rows()). Sorts `wanted` by keys.
 * After any error the store must be started again. */
MUST_USE err_t region_make_sole(struct region_store *rs, struct region_sole *wanted, size_t count,
                                struct err *e);
/* Deletes this store's replica of a region that has ended, because newer regions have all its keys. Has no effect while
 * the replica has committed entries to apply, or the left neighbour may still need it for a merge: repeat the call
 * until region_info() no longer finds the region. */
void region_drop_old(struct region_store *rs, uint64_t region);
/* Returns the greatest id of all regions and peers that this store has or remembers, the removed ones too. A store
 * would delete a new region that had the id of a removed one, so new ids must be greater. */
uint64_t region_greatest_id(struct region_store *rs);
