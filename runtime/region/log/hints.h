/* A busy leader has applied its entries before it announces them (announce.h). So it tells its followers what it has
 * found in the rows (txn/hints.h), and they apply the entries without reading.
 *
 *   leader     applies 41 42 43 --> pending --REGION_MSG_HINTS, just before the commit index--.
 *   follower   41 42 43 in memory, each with its hints, which end with the entry  <-----------'
 *
 * 1. Hints describe the rows before one entry, which its index and term name. That stays true whoever leads.
 * 2. Hints are never durable, and may be lost or late. Then the follower reads.
 * 3. Hints have no values. So a region gives none while a watcher may ask the next leader for previous values.
 * 4. A follower reads a sample of the rows anyway. If one differs, the leader gives no hints until a comparison has
 *    found equal replicas (compare.h). */
#pragma once

#include "base/buf.h"
#include "entries.h"

struct region;
struct region_message;

struct region_hints {
    struct buf pending; /* as in the message: for each entry a length and its hints */
    raft_index first, next;
    raft_term term;
    uint64_t withheld_until; /* rs->ticks; rule 3 */
};

/* Call these two after the entry was added to the engine batch, and after that batch was applied. */
void region_hints_add(struct region *r, const struct region_entry *entry);
void region_hints_applied(struct region *r, const struct region_entry *entry, uint32_t slot);
/* Call it before the applied entries are announced. */
void region_hints_send(struct region *r);
void region_hints_receive(struct region *r, uint64_t store, const struct region_message *m);
/* For a split or merge, by which `r` gets keys of `from`. */
void region_hints_inherit(struct region *r, const struct region *from);
