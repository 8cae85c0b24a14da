/* A transaction, from its request to its response. The leader of its primary's region carries it out.
 *
 *   single keys of one region --> one TXN_COMMIT --.
 *   anything else --------------> attempt.c -------+--> the response; after a lock, a pause and the next try */
#pragma once

#include "request.h"
#include "txn_int.h"

struct txn_commit {
    struct node_txn *txn;
    struct node_call call;
    struct txn_request request;
    uint32_t retention_s;
    uint64_t newest;       /* the greatest stamp of the client, and of all steps so far */
    struct txn_turn *turn; /* NULL: none */
    uint64_t blocked_by;   /* the region that has last made an attempt fail; 0: none */

    struct txn_pause pause; /* this field and the following ones are private to commit.c */
    bool checks_stuck_key;
    struct command command;
    struct buf encoded;
    struct bytes body;
    struct region_write write;
    struct arena arena;
    _Alignas(16) uint8_t room[2048];
};

/* Makes one attempt, which ends with one of the three functions below. */
void txn_attempt(struct txn_commit *c);

/* Sends the final result. `rc` and `number` are those of a TXN_COMMIT. */
void txn_commit_answer(struct txn_commit *c, err_t rc, uint64_t number, uint64_t hlc);
/* Sends an error that says nothing about other copies of the request. */
void txn_commit_fail(struct txn_commit *c, err_t rc, const char *why);
/* Nothing was done: tries again after a pause. */
void txn_commit_retry(struct txn_commit *c);
