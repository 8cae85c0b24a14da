/* Tests the checks of a TXN_COMMIT by reads, so that a step which would change nothing needs no log entry.
 *
 *   a read barrier --> a check fails on an unlocked row ------------------> CONFLICT
 *         ^        |-> a row is locked --> the step may not wait for it --> KEY_LOCKED
 *         '--------|-------------------'
 *                  |-> a row is overdue, stuck or not in memory ----------> the log decides
 *                  '-> the step has passed
 *
 * After the barrier the rows have every committed entry. An entry that is not committed has no effect yet: nobody has
 * its result, and if it is a TXN_LOCK, its attempt lacks that lock, so it checks its own reads later than this.
 *
 * The step has the `lock` of its attempt if that holds locks. Only then it waits, and only for younger attempts. So
 * nobody waits in a circle. Of two attempts that have each locked what the other has read, the older one goes on. */
#pragma once

#include "send.h"

/* The caller owns it, and `command`, until `done`. It zeroes the fields that it does not set. */
struct txn_precheck {
    const struct command *command;
    uint64_t deadline;
    /* `r` NULL: reads cannot tell. Otherwise no row that was read has a greater stamp than its `hlc`. Perhaps called at
     * once. */
    void (*done)(struct txn_precheck *c, const struct txn_result *r);

    struct node_txn *txn; /* the rest is private */
    struct txn_step step;
    struct region_barrier barrier;
    struct txn_pause pause;
    uint64_t waits_until; /* env_now() */
};
void txn_precheck(struct node_txn *t, struct txn_precheck *c);

/* True if the command has the checks of an attempt that holds locks, and would not wait for a lock on their keys. */
bool txn_must_yield(struct node_txn *t, const struct command *command);
