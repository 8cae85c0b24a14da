/* Flow control between stores: a link gets only as much data as it soon delivers.
 *
 *   writes --> queue of the region --> log entry --> appends ----.
 *              held back while a majority waits                  +--> wait in line for room --> link
 *                                         parts of snapshots ----'
 *
 * 1. The window of a link is limits.link_bytes plus what the link carries in half a second. It has room while fewer
 *    bytes are under way. One entry or part may exceed the room.
 * 2. Without room, regions wait in line and take turns, so that a small write passes a large copy.
 * 3. A region proposes nothing while the voters that it needs for a majority wait. A slow minority only falls behind.
 *
 * All of this only delays messages and proposals, which Raft's safety does not depend on. */
#pragma once

#include "base/list.h"
#include "base/map.h"
#include "raft/raft.h"

struct region;
struct region_link;
struct region_store;

/* Of one link. */
struct region_flow {
    struct list line;   /* struct waiter (flow.c), in order */
    struct map waiting; /* the same by region */
    uint64_t served;    /* the region whose turn it is; 0: none */
    uint64_t granted;   /* bytes of appends that Raft has made, and that are in no batch yet */
    uint64_t sent;      /* bytes of all batches so far, except urgent ones */
};

/* Returns the most bytes for one batch, append or entry: a part of the window, so that the first ones are confirmed
 * while others still fill the link. */
uint64_t region_flow_piece(struct region_store *rs, const struct region_link *link);
/* Returns how many bytes the region may send now. After 0 it waits in line. When its turn comes, its appends and its
 * snapshot for that store continue. */
uint64_t region_flow_room(struct region_store *rs, struct region_link *link, uint64_t region);
/* Returns true if a message that is sent now would wait behind data. */
bool region_flow_has_backlog(struct region_store *rs, const struct region_link *link);
/* Returns the offset after all that was sent so far, and whether the bytes before such an offset are still under
 * way. */
uint64_t region_flow_offset(const struct region_link *link);
bool region_flow_is_under_way(struct region_store *rs, const struct region_link *link,
                              uint64_t offset);
/* Returns the size up to which the region's next entry takes further writes. 0: it must not be proposed yet. */
uint64_t region_flow_entry_bytes(struct region *r);
/* Called in each turn: lets waiting regions send, as far as their links have room. */
void region_flow_turn(struct region_store *rs);
void region_flow_free(struct region_flow *flow);
