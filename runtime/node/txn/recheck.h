/* Tests the checks of a TXN_COMMIT without writes again, by reads, after apply has refused it because of a lock. Reads
 * see through a stuck key (stuck.h), and apply does not.
 *
 * The keys are read one after the other. That is enough for an attempt, which takes no two checks to hold together
 * (attempt.c). Its pins stay right with the stamp of the refused entry, because the reads come later. */
#pragma once

#include "read.h"

/* The caller owns it, and `ops`, until `done`. */
struct txn_recheck {
    uint32_t ns;
    struct bytes ops;   /* encoded */
    uint64_t committed; /* the `number` of the step */
    bool keeps_overdue; /* the step is of a call */
    uint64_t deadline;
    /* ERR_OK; ERR_CONFLICT with the lowest `index` of a failed check; ERR_KEY_LOCKED: it cannot tell, or
     * a key is newer than `committed`. */
    void (*done)(struct txn_recheck *c, err_t rc, uint32_t index);

    struct node_txn *txn; /* the rest is private, and 0 at first */
    struct txn_op op;
    struct txn_read read;
    bool has_changed, holds; /* the key of `op` was ever written; then: whether its check holds */
    bool is_reading, is_in_loop;
    err_t rc;
    uint32_t index;
};
void txn_recheck(struct node_txn *t, struct txn_recheck *c);
