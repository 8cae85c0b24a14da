/* The split history of a region: the log entries of its splits, as far as one replica knows them. It lets a member that
 * has missed a commit index find out that a split in its log is committed (snapshot/missed_split.c).
 *
 * The last split of a term stands for all earlier entries of that term, so the history has one entry for each term.
 * Snapshots pass it on, and the engine keeps it beside the region's meta:
 *
 *   | recoveries u64 | for each split, the oldest first: index u64, term u64 |                  little-endian
 *
 * After a recovery another leader may use the same term again. So a history is valid only for the number of recoveries
 * with which it was encoded (region_recoveries()). */
#pragma once

#include "base/buf.h"
#include "raft/raft.h"

enum {
    REGION_SPLIT_TERMS = 8, /* the splits of older terms are forgotten */
    REGION_SPLIT_HISTORY_BYTES = 8 + 16 * REGION_SPLIT_TERMS,
};

/* The log entry of a split. */
struct region_split_position {
    raft_index index;
    raft_term term;
};

struct region_split_history {
    unsigned count;
    struct region_split_position splits[REGION_SPLIT_TERMS]; /* by ascending term */
};

/* Adds a committed split. Does nothing if the history has it already, or a later one. */
void region_split_history_add(struct region_split_history *h, struct region_split_position split);
/* Returns the index of the last split; 0: none is known. */
raft_index region_split_history_last(const struct region_split_history *h);
/* Encodes the history of a region with this `version` into `out`, and returns it. An empty history has no bytes. */
struct bytes region_split_history_encode(const struct region_split_history *h, uint64_t version,
                                         uint8_t out[REGION_SPLIT_HISTORY_BYTES]);
/* Decodes a history for a region with this `version`. The result is empty if `in` is malformed, or from before or
 * after another recovery. */
struct region_split_history region_split_history_decode(struct bytes in, uint64_t version);
