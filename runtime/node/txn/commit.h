/* A transaction, from its request to its response. The leader of its primary's region carries it out.
 *
 *   single keys of one region --> one TXN_COMMIT --.
 *   anything else --------------> attempt.c -------+--> the response; after a lock, a pause and the next try */
#pragma once

#include "entries.h"
#include "request.h"
#include "txn/draft.h"
#include "txn_int.h"

struct txn_result;

/* The effect of a call that has run alone. The caller owns it, and all that it points to, until `ended`. */
struct txn_call {
    struct txn_draft_attempt ops;
    const struct txn_draft *draft; /* for its other checks; may be NULL */
    PbTxnRequest *message;         /* has the namespace, the context, and the checks of ranges */
    struct bytes home;
    struct bytes stand_in;            /* the primary, of txn_make_stand_in(); empty: the home is */
    const struct net_request *origin; /* its deadline, trace and zone count */
    uint64_t since;                   /* as below */
    uint64_t now;                     /* its time */
    bool shrinks;                     /* its run has checked that, so a full disk accepts it */
    bool is_ordered; /* it must see the batches of its region that have an earlier time */
    /* After this many pauses a lock is a conflict too, because its holder probably changes what was read. */
    uint32_t patience;
    err_t outcome; /* these two are recorded if the checks hold */
    struct bytes result;
    /* If set, it begins a further check while all locks are held, and txn_call_checked() ends that. */
    void (*check)(struct txn_call *call);
    struct attempt *checking;                  /* private */
    bool (*may_commit)(struct txn_call *call); /* a last check, while all locks are held */
    /* `recorded` NULL: this request has recorded nothing, unless `rc` is ERR_UNDETERMINED. ERR_CONFLICT: a check has
     * failed. */
    void (*ended)(struct txn_call *call, const struct txn_result *recorded, err_t rc,
                  const char *why);
};
void txn_commit_call(struct node_txn *t, struct txn_call *call, uint32_t retention_s);
void txn_call_checked(struct txn_call *call, bool holds);

struct txn_commit {
    struct node_txn *txn;
    struct node_call call;      /* of a procedure: only `request` and `effect` */
    struct txn_call *procedure; /* NULL: it is a client's transaction */
    uint64_t since;             /* the stamp at which it began, for reserve.h */
    uint64_t place;             /* that its client has sent (line.h); 0: none */
    struct txn_request request;
    uint32_t retention_s;
    uint64_t newest;       /* the greatest stamp of the client, and of all steps so far */
    struct txn_turn *turn; /* NULL: none */
    uint32_t
        primary_ops; /* an attempt has moved so many to the front of its writes, to lock them first */
    uint64_t blocked_by; /* the region that has last made an attempt fail; 0: none */

    struct txn_pause pause; /* this field and the following ones are private to commit.c */
    bool checks_stuck_key, is_admitted, is_charged;
    uint64_t ahead; /* admitted transactions of its namespace when it joined them */
    struct command command;
    struct buf encoded;
    struct bytes body;
    struct region_write write;
    struct arena arena;
    alignas(16) uint8_t room[2048];
};

/* Makes one attempt, which ends with one of the three functions below. */
void txn_attempt(struct txn_commit *c);

/* Sends the final result, whose `rc` and `number` are those of a TXN_COMMIT. */
void txn_commit_answer(struct txn_commit *c, const struct txn_result *result);
/* Sends an error that says nothing about other copies of the request. `why` NULL: the text of a step's result. */
void txn_commit_fail(struct txn_commit *c, err_t rc, const char *why);
/* Nothing was done: tries again after a pause. */
void txn_commit_retry(struct txn_commit *c);
