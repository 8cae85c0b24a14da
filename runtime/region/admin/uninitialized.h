/* Uninitialized replicas: they have no rows yet, or have lost them, but may vote.
 *
 *   vote requested in region 12, which is not here --> (term, vote) durable --> answered
 *                                                          |
 *                split applied, or snapshot installed --> the replica starts with that hard state
 *
 * A new region may need this store's vote before the store has applied the split that creates the region. Without the
 * vote the region could have no leader, and then no store could offer a snapshot. A replica that never had rows has
 * acknowledged no entries, so it may vote for any candidate. But if only the rows were lost, the replica's entries are
 * still in this store's log. Then it votes only for a candidate whose log is at least as up to date. */
#pragma once

#include "log_state.h"
#include "region/region.h"

struct region_message;

/* Adds a region of which the store has a log or a hard state, but no rows: found while the store opens, or left by a
 * snapshot that could not be installed. */
void region_uninit_add(struct region_store *rs, const struct storage_region_state *group);
/* Ends the region's uninitialized replica. Returns what the store's log has of the region; all zero: nothing. The
 * caller frees the result. */
struct region_log_state region_uninit_take(struct region_store *rs, uint64_t region);
/* Answers a candidate that requests a vote or a pre-vote in a region without rows on this store. */
void region_uninit_vote(struct region_store *rs, uint64_t store, const struct region_message *m);
/* Returns true if the replica's log begins so late that a snapshot whose last entry has this index and term would leave
 * a gap before it. Then a later snapshot is needed. */
bool region_uninit_needs_later_snapshot(const struct region_store *rs, uint64_t region,
                                        raft_index index, raft_term term);
/* Returns true if the region had a replica here whose rows are lost. */
bool region_uninit_has_lost_rows(const struct region_store *rs, uint64_t region);
/* Returns true if the log has entries of an uninitialized replica of this region (0: of any region). */
bool region_uninit_has_log(const struct region_store *rs, uint64_t region);
void region_uninit_close(struct region_store *rs);
