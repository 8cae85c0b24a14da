/* A busy store tells followers about commits in steps, not after each entry. That saves two of the four messages that
 * an entry costs for each follower, and a follower applies many entries of a region in one engine batch.
 *
 *   log of the leader   ... 40 | 41 42 43 44 | 45
 *                    announced ^             ^ committed, applied here, acknowledged
 *
 * 1. Only the commit index waits. Entries are sent, synced and counted as always.
 * 2. The next step leaves with an entry, within four ticks or limits.announce_bytes. After five ticks it leaves alone.
 *    With hints it has the entries that the leader has applied, so that their hints go first (hints.h). But followers
 *    do not wait for a leader that has applied nothing since the last step.
 * 3. Only plain writes of keys wait. Any other entry is announced when it is committed, with all before it.
 * 4. Nothing waits in a region whose followers request read indexes. */
#pragma once

#include "base/list.h"
#include "raft/raft.h"

struct region;
struct region_store;

struct region_announce {
    struct list node;      /* rs->announcer.waiting */
    uint64_t since;        /* env_now() of the last step */
    uint64_t bytes;        /* of the entries since then */
    raft_index applied;    /* by the leader at that time */
    uint64_t prompt_until; /* rs->ticks before which nothing waits */
};

struct region_announcer {
    struct list waiting; /* struct region with entries that are not announced, by `since` */
    /* entries that this store has proposed in this tick, and in the one before; large ones count more */
    uint32_t entries, entries_before;
    bool gives_hints; /* region_store_allow_hints() */
};

/* Proposes an entry that has only plain writes of keys. Returns what raft_propose() does. */
MUST_USE err_t region_announce_propose(struct region *r, struct raft_ent *ent, uint64_t now);
/* Called when a follower requests a read index. */
void region_announce_to_reader(struct region *r);
/* Every turn: announces the commits that have waited for too long. */
void region_announce_turn(struct region_store *rs);
/* Every tick of Raft. */
void region_announce_tick(struct region_store *rs);
