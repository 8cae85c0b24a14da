/* Deletes the history that has become too old. Each store does that for its own rows, without the log: a read notices
 * a missing row (storage/history.h).
 *
 *   now ... needed ... | history | ... compactions drop it ... | + half a period | ... a pass deletes it
 *
 * Under load the engine's compactions do nearly all, at almost no cost. For what they do not reach, a pass reads a
 * namespace's history once in a *period*: the length of the history, but at least a minute. */
#pragma once

#include "txn_int.h"

struct txn_trim {
    struct node_txn *txn;
    struct env_lane *lane; /* NULL until a namespace has a history */
    struct map passes;     /* by namespace: when its last one began */
    bool stopped;
    /* the running pass */
    uint32_t ns; /* 0: none */
    uint64_t stamp;
    struct buf from;
    struct env_job job;
    err_t rc;
    struct err error;
};

void txn_trim_init(struct txn_trim *t, struct node_txn *txn, uint64_t seed);
void txn_trim_tick(
    struct txn_trim *t); /* tells the engine what is old, and begins a pass if one is due */
void txn_trim_stop(struct txn_trim *t);
void txn_trim_free(struct txn_trim *t);
