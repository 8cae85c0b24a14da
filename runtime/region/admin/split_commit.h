/* A split takes effect only when a majority durably knows that it is committed. Otherwise the only store that knows
 * might be lost, and the others would delete the rows of the right half for a snapshot of the left one.
 *
 *   log of the leader   ... | SPLIT | ...            on a majority: committed, but the commit index stays before it
 *                       ... | SPLIT | ... | empty    the confirmation. On a majority: the commit index passes both
 *
 * 1. A leader appends the confirmation only when the split is committed. So a log that has both proves that.
 * 2. No leader moves the commit index to an entry from the split up to, but not including, the confirmation. So when
 *    any store applies the split, a majority has both entries.
 * 3. A replica that has both applies the split before it gives up its rows.
 *
 * A confirmation is an empty entry that is not the first of its term. Earlier releases make no such entry after a split
 * that is not applied yet, and apply it like any empty one. docs/internals/regions.md has the whole argument. */
#pragma once

#include "raft/raft.h"

struct region;

/* What a replica has found in the entries after its commit index. */
struct region_split_commit {
    raft_index searched_to;  /* later entries were not looked at yet */
    raft_index split;        /* 0: there is none */
    raft_index confirmation; /* of `split`; 0: there is none */
    /* This replica has stepped down in this term, because its snapshot of this version was outdated. 0: it has not. */
    raft_term refused_term;
    uint64_t refused_version;
};

/* Called before each Ready. Keeps rule 2, and appends the confirmation when it is due. */
void region_split_commit_advance(struct region *r);
/* Called when new entries replace those from `index` on, or follow the last one. */
void region_split_commit_truncate(struct region *r, raft_index index);
/* Call it only if the region is known to have a later epoch than this replica, or to have ended: then a confirmed split
 * in the log has taken effect elsewhere, and the replica commits it too. Returns true while the replica may have a
 * split to apply, so that its rows must stay. */
bool region_split_commit_catch_up(struct region *r);
/* Called when a member has refused a snapshot of the replica's present version as outdated. If the member has skipped a
 * split, the leader may never get a majority for it. So it commits the split, also one that a leader of an earlier
 * release has left unconfirmed. */
void region_split_commit_refused(struct region *r);
