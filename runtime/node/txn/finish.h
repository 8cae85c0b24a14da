/* Removes the locks of an attempt. No client waits for that: if it fails, the sweeper finds the locks.
 *
 *   the attempt, or RESOLVE --committed--> FINISH the other keys --> FINISH the primary
 *                           --aborted----> RELEASE
 *
 * The primary is last, because its lock is the only record of the commit. If it lists ranges, their leaders first say
 * which keys are still locked. Many keys go in parts.
 *
 * The primary is also last by its stamp. So the rows as of any stamp have that record while another key is locked.
 *
 * While a store runs many attempts of a namespace, the primary's FINISH *rides* in the entry of its region's next step.
 * It waits for that at most `ride_ms`, and not while a request waits for a key there. */
#pragma once

#include "txn/row.h"
#include "txn_int.h"

/* Finishes the attempt if `lock->commit` is set, else releases it. `keys`: all its written keys (txn_put_key()).
 * `above`: the stamp of the decision. Frees `turn` at the end, and copies the other arguments. */
void txn_finish(struct node_txn *t, uint32_t ns, const struct txn_lock *lock, struct bytes keys,
                uint64_t above, struct txn_turn *turn);
/* Sends the FINISH that waits in the key's region, in the loop's next turn. False: there is none. */
bool txn_finish_hurry(struct node_txn *t, uint32_t ns, struct bytes key);
void txn_finish_stop(struct node_txn *t); /* ends all that wait; `t` has stopped */
