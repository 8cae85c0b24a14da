/* A busy leader has applied its entries before it announces them (announce.h). So it tells its followers what it has
 * found in the rows (txn/hints.h), and they apply the entries without reading.
 *
 *   leader     applies 41 42 43 --> pending --REGION_MSG_HINTS, just before the commit index--.
 *   follower   41 42 43 in memory, each with its hints, which end with the entry  <-----------'
 *
 * 1. Hints describe the rows before one entry, which its index and term name. That stays true whoever leads.
 * 2. Hints are never durable, and may be lost or late. Then the follower reads.
 * 3. Hints have no values. So a region gives none while a watcher may ask the next leader for previous values.
 * 4. A follower reads a sample of the rows anyway. If one differs, the hints are *in doubt* until a comparison at that
 *    index or a later one has found all replicas equal (compare.h). Meanwhile the follower takes none, and rejects
 *    each message of them. A leader that knows of the doubt gives none. */
#pragma once

#include "base/buf.h"
#include "entries.h"

struct region;
struct region_message;

struct region_hints {
    struct buf pending; /* as in the message: for each entry a length and its hints */
    raft_index first, next;
    raft_term term;
    uint64_t withheld_until, told_until; /* rs->ticks; rule 3. Followers were told the second */
    raft_index wrong_at, equal_at;       /* rule 4: the latest ones that this replica knows of */
};

static inline bool region_hints_in_doubt(const struct region_hints *h)
{
    return h->wrong_at > h->equal_at;
}

/* For a replica that is loaded from disk or from a snapshot, and so knows of no watchers. */
void region_hints_open(struct region *r);
/* True if the region gives hints for the entries that it announces in steps. */
bool region_hints_are_given(const struct region *r);

/* Call these two after the entry was added to the engine batch, and after that batch was applied. */
void region_hints_add(struct region *r, const struct region_entry *entry);
void region_hints_applied(struct region *r, const struct region_entry *entry, uint32_t slot);
/* Call it before the applied entries are announced. */
void region_hints_send(struct region *r);
void region_hints_receive(struct region *r, uint64_t store, const struct region_message *m);
/* For a split or merge, by which `r` gets keys of `from`. */
void region_hints_inherit(struct region *r, const struct region *from);
