/* Decides how `flotilla recover` brings back regions that have lost their majority for good.
 *
 *   replicas that are left (term and index of the last log entry)     plan                          keys
 *   region 7    store 1: 5, 120    store 4: 5, 118                    has a majority: no change     [a ... m)
 *   region 12   store 4: 6, 90                                        recover it from store 4       [m ... z)
 *   none                                                              missing                       [z ... )
 *
 * 1. A region is recovered from the replica with the most advanced log: the greatest term of the last entry, then the
 *    greatest index. This replica has all entries that the remaining stores know to be committed. It may be a learner.
 *    If it is damaged, the best whole replica of the same epoch is taken instead.
 * 2. If two regions have a key in common, it belongs to the one with the greater version: the older region has missed a
 *    split or a merge. The older region keeps only the keys that no newer one has. If these are several ranges, it
 *    becomes several regions; if it keeps none, its replicas are deleted.
 * 3. A region that can still elect a leader is not changed. Rule 2 applies to its keys too.
 *
 * All keys are encoded keys (storage/state.h) in hexadecimal digits, which sort like the bytes. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"

enum { RECOVER_PEERS_MAX = 16 };

struct recover_replica {
    uint64_t store, region, peer;
    uint64_t conf_ver, version;
    struct bytes start, end; /* borrowed; end.data NULL: no end */
    bool leads;
    bool damaged; /* it has lost rows */
    bool fenced;  /* for a merge into its left neighbour; `hlc` is the stamp of the fence */
    /* True if the replica still leads after a leader without a majority would have stepped down. That proves that it
     * has a majority. Counting the listed replicas may not show this majority: uninitialized replicas vote, but are not
     * listed. */
    bool has_quorum;
    uint64_t last, last_term;    /* the last log entry */
    uint64_t applied, hlc;       /* `hlc`: stamp of its newest write */
    uint64_t committed;          /* its commit index */
    uint64_t uncommitted_change; /* region_uncommitted_change() */
    /* the stores whose replicas vote; `outgoing`: those in the old half of a joint configuration, else none */
    uint64_t voters[RECOVER_PEERS_MAX], outgoing[RECOVER_PEERS_MAX];
    unsigned voter_count, outgoing_count;
};

struct recover_region {
    /* The replica whose rows the region gets; NULL: the region begins empty. */
    const struct recover_replica *from;
    /* True if the region gets a new id. Either it begins empty, or it is the second or a later piece of an old region
     * that is cut into several (rule 2 at the top of this file). */
    bool is_new;
    uint64_t region, store, peer;
    struct bytes start, end; /* as in struct recover_replica */
    bool cut;                /* `from` has further keys, which the region does not get */
    /* the greatest commit index of `from` and the other replicas of its region */
    uint64_t committed;
};
struct recover_range {
    struct bytes start, end;
};

struct recover_plan {
    struct recover_region *regions; /* to recover, in the order of their keys */
    size_t count;
    struct recover_range *missing; /* keys of which no replica is left */
    size_t missing_count;
    /* replicas of regions that no longer exist: newer regions have all their keys */
    const struct recover_replica **obsolete;
    size_t obsolete_count;
    uint64_t epoch;     /* the new `conf_ver` and `version` of all recovered regions */
    uint64_t fence_hlc; /* the stamp of the newest fence of any replica; 0: none is fenced */
    /* Number of regions that are about to change: to elect a leader, to lose a leader that has no majority, to split or
     * to merge. If it is not 0, make the plan again after a moment. */
    size_t unsettled;
    bool system_lost; /* no replica of region 1 is left */
};

/* Makes a plan. `replicas`: all replicas on the stores that are left, at least one. This function sorts them, and they
 * must outlive the plan. `greatest_id`: the greatest id that any of these stores remembers (region_greatest_id()); 0:
 * not known. `fill_store`: the store that gets new, empty regions for the missing keys; 0: no such regions. Two
 * recoveries that run at the same time must pass the same `fill_store`, or they would create two regions with the same
 * keys. So choose it deterministically, for example the store with the lowest id. */
void recover_plan_make(struct recover_replica *replicas, size_t count, uint64_t greatest_id,
                       uint64_t fill_store, struct recover_plan *ret);
/* Returns true if the region's replica must apply more of its log before the plan is carried out. */
bool recover_region_must_apply(const struct recover_region *region);
/* Returns true if the plan takes a part of an old replica on this store (rule 2). Such a store must carry out the plan
 * before the others: a recovered neighbour may report that the replica's region was merged, which deletes it. */
bool recover_plan_cuts_replica_on(const struct recover_plan *plan, uint64_t store);
/* Makes the plan's epoch greater than `known`, a `conf_ver` or `version`. recover_plan_make() does so for all replicas.
 * Also call it with the epochs of the regions that the placement driver knows, because some of them may have no replica
 * left. The placement driver ignores a new region unless its version is greater than that of the region that had its
 * keys before. */
void recover_plan_raise_epoch(struct recover_plan *plan, uint64_t known);
/* Returns true if `plan` stays within `confirmed`: every key that it recovers is recovered by `confirmed` too, and
 * every key that it lists as missing is missing in `confirmed` too. */
bool recover_plan_is_within(const struct recover_plan *plan, const struct recover_plan *confirmed);
void recover_plan_free(struct recover_plan *plan); /* {0} is allowed */
/* Returns a checksum of the lost stores and the plan: the chosen replicas, their last log entries and the missing
 * keys. The user confirms the plan with this number. */
uint32_t recover_plan_number(const struct recover_plan *plan, const uint64_t *lost,
                             size_t lost_count);
