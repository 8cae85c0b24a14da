/* Sends a step to the leaders of its keys. Each region gets a step with its own ops.
 *
 *   ops --fan_out.h--> this store leads the region -------------------------> the region's log
 *                  '-> TxnStepRequest --> txn_handle_step() on its leader ---'
 *
 * The steps that wait for a region share its next log entry, whatever their attempts are. */
#pragma once

#include "sending/fan_out.h"
#include "txn/step.h"
#include "txn_int.h"

struct txn_result {
    err_t rc; /* these four are those of txn/step.h */
    uint64_t number;
    bool committed;
    struct bytes value;
    uint64_t hlc; /* stamp of the log entry */
    bool is_repeat;
};

/* The caller owns it, and all that it points to, until `done`. */
struct txn_send {
    uint32_t ns;
    struct txn_step step;              /* without its ops */
    const struct txn_op *ops;          /* in the order of their keys */
    uint32_t count;                    /* may be 0 */
    uint64_t client_id, seq, answered; /* of an exactly-once write */
    uint64_t above;                    /* the log entries get greater stamps; 0: see precheck.h */
    uint64_t since, place;             /* for reserve.h */
    uint64_t deadline;                 /* 0, or later than `step_ms` from now: that limit */
    const struct net_request *origin;  /* for txn_fan_out() */
    bool by_reads; /* the leader first tries to test the checks by reads (precheck.h) */
    /* The ops go in parts, one after the other. `ops`, `count` and the time limit are then those of the present one. */
    bool in_parts;
    bool shrinks; /* its transaction does, so a full disk accepts any op */
    bool renews;  /* its transaction has the class WRITE_RENEWS */
    /* A region has applied the ops part->items. Returns false if the other ops are no longer needed. May be NULL. */
    bool (*applied)(struct txn_send *s, const struct fan_out_part *part,
                    const struct txn_result *r);
    /* ERR_OK: all ops were applied. Otherwise `fan.why` may have the reason. May free `s`, or send it again. */
    void (*done)(struct txn_send *s, err_t rc);

    /* Set before `done`. UNKNOWN: a response was lost, so ops may have been applied unnoticed. Otherwise NONE. */
    enum net_effect unnoticed;
    uint64_t
        failed_region; /* set before `done`: of the first op that was not applied; 0: none is known */
    bool is_needless; /* the rest is private */
    uint32_t later;   /* ops behind the present part */
    struct node_txn *txn;
    struct fan_out fan;
};
/* Repeats what is refused or lost, except a TXN_LOCK that may have been applied: its copy could arrive after the
 * TXN_FINISH, and write a second time. */
void txn_send(struct node_txn *t, struct txn_send *s);

/* Returns the size of a full part. With one more key it fits into an entry of any leader. */
size_t txn_part_bytes(const struct node_txn *t);
/* Returns how many of the ops the first part has. */
uint32_t txn_part_count(const struct node_txn *t, const struct txn_op *ops, uint32_t count);
/* Sends TXN_EXTEND. If that fails, so will TXN_DECIDE. */
void txn_extend(struct node_txn *t, uint32_t ns, const struct txn_lock *lock);

/* Returns an op that only names it for each different key of a list (txn_put_key()), in ascending order.
 * The caller frees them. */
struct txn_op *txn_ops_of_keys(struct bytes keys, uint32_t *count);
/* Sorts by key; the ops that write a key come before its checks. */
void txn_ops_sort(struct txn_op *ops, uint32_t count);
/* Returns WRITE_GROWS, WRITE_KEEPS_SIZE, WRITE_CHECKS or WRITE_SHRINKS. */
enum write_class txn_ops_class(const struct txn_op *ops, uint32_t count);

/* Starts a fan_out, of which the caller has set `ops`, `ns`, `count` and `deadline`. It gets the trace and zone of
 * `origin`, unless that is NULL. */
void txn_fan_out(struct node_txn *t, struct fan_out *fan, const struct net_request *origin);
