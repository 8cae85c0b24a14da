/* Deletes the history that has become too old. Each store does that for its own rows, without the log: a read notices
 * a missing row (storage/history.h).
 *
 *   a namespace is due a quarter of its history after its last pass --> page, page, ... of its history, in a lane
 *
 * So a store has between one and one and a quarter of each history. */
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
void txn_trim_tick(struct txn_trim *t); /* begins a pass, if one is due */
void txn_trim_stop(struct txn_trim *t);
void txn_trim_free(struct txn_trim *t);
