/* Tests the checks of a call's TXN_COMMIT by reads, so that a step which would change nothing needs no log entry.
 *
 *   a read barrier --> each row is in memory, unlocked and as expected --> the step has passed
 *                  '--> anything else: the log decides
 *
 * After the barrier the rows have every committed entry. An entry that is not committed has no effect yet: nobody has
 * its result, and if it is a TXN_LOCK, its attempt lacks that lock, so it checks its own reads later than this. */
#pragma once

#include "send.h"

/* The caller owns it, and `command`, until `done`. */
struct txn_precheck {
    const struct command *command; /* a TXN_COMMIT with the time of its call */
    uint64_t deadline;
    void (*done)(struct txn_precheck *c, bool has_passed); /* perhaps at once */
    uint64_t hlc; /* set before `done`: no row that was read has a greater stamp */

    struct node_txn *txn; /* the rest is private */
    struct txn_step step;
    struct region_barrier barrier;
};
void txn_precheck(struct node_txn *t, struct txn_precheck *c);
