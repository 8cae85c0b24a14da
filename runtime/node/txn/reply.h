/* The reply of a call that has written may exist nowhere else: it can be the job that the call has taken. So the region
 * of the call's home keeps it for a repeat (struct txn_keep), and returns it as the `value` of that repeat's result.
 *
 *   up to txn_reply_step_max()   CALL or DECIDE has the reply
 *   above                        REPLY, REPLY ... --> DECIDE, which has only its size */
#pragma once

#include "send.h"

#define TXN_NO_ROOM_FOR_REPLY                                                                      \
    "the region keeps too many replies that their clients have not acknowledged: nothing was done; try again soon"

/* Returns the `keep` for a step with a result. */
struct txn_keep txn_reply_keep(const struct node_txn *t);
/* Returns how many bytes the `result` of a step with this `keep` may have. */
size_t txn_reply_step_max(const struct node_txn *t, struct txn_keep keep);

/* Like txn_send(), for the CALL or DECIDE of an exactly-once write. Sets its `keep`. With one, the `result` of a
 * DECIDE may have TXN_REPLY_MAX bytes. If a part is refused, or finds the write recorded, that is the result. */
void txn_reply_send(struct node_txn *t, struct txn_send *s);
