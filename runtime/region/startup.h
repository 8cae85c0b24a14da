/* Recovery: what a store does after it has read its log, and before it serves. It applies again the administrative
 * entries that its engine has lost in a crash.
 *
 *               region 7                         region 12
 *   log         ... 41 42 SPLIT(12) 44 ...       ... 2 3 4                  everything that was synced
 *   engine      [a .. z) applied to 41           not there                  RocksDB has lost its newest batches
 *   recovered   [a .. m) applied to 43           [m .. z) applied to 1      only now are requests answered
 *
 * Other stores see the effect of an administrative entry as soon as this store has applied it. In the picture, region
 * 12 has acknowledged entries, although the engine has lost the split that created the region. So before a region
 * votes or answers, it applies its log up to the last administrative entry that is known to be committed. Recovery also
 * deletes removed regions and installs snapshots again. All this happens in one thread. Later entries are applied while
 * the store serves. */
#pragma once

#include "region/meta.h"
#include "region/region.h"

struct region;
struct region_merge;

struct region_recovery {
    bool running;                     /* the store does not serve yet */
    bool only_replays;                /* region_store_replay() */
    struct env_job *jobs, **jobs_end; /* jobs of all lanes, in the order in which they run */
    struct err error;                 /* the first failure of the store during recovery */
};

/* Called while the store opens: finishes what a crash has interrupted, and applies the log of each region up to its
 * last administrative entry that is known to be committed. Afterwards the regions may serve. */
MUST_USE err_t region_recover(struct region_store *rs, struct err *e);
/* Makes the region apply its log up to `index` before the store serves. Has no effect if the store serves already. */
void region_recover_to(struct region *r, raft_index index);
/* Returns the index up to which the right region of a committed merge must apply its log first. That is its fence,
 * unless its log has writes after it that a leader of the first release has proposed. They have the fence's term.
 * UINT64_MAX: the log cannot be read now. */
raft_index region_last_write_before_merge(struct region *right, const struct region_merge *merge);
/* Gives a job to a lane. Before the store serves, region_recover() runs the job on this thread instead. If the
 * store stops and has closed the lane (NULL), the job never runs: the next start does its work, as after a crash. */
void region_run_job(struct region_store *rs, struct env_lane *lane, struct env_job *job);
/* Called when a split creates the region `right`. Returns true if that region must not open, because this store already
 * has a later state of it: a snapshot that waits for its keys, or the tombstone of its peer. If so, takes over the
 * contents of `right`. A tombstone can exist already, for example, in this case: this store's peer was removed from the
 * right half. Later the store got a snapshot of the whole region from before the split. Now it applies the split. */
bool region_right_is_superseded(struct region_store *rs, struct region_meta *right);
