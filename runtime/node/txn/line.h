/* Gives a client's transaction that keeps failing its turn (decision 0023).
 *
 *   CONFLICT, with a place --> the client runs it again --> CONFLICT, and the place is old
 *                                     ^                        |
 *                                     '---- a ticket <-------- the leaders reserve its keys (reserve.h), and wait
 *                                                              until no older reservation overlaps
 *
 * A *place* is an even stamp, that of the transaction's first commit. A *ticket* is an odd one, which names and orders
 * reservations. The client sends either with its next commit. The result of that ends the ticket.
 *
 * Only the node to which the client is connected does this, because only that one knows which keys the user may write.
 * It is only for fairness, so every failure is ignored. */
#pragma once

#include "txn_int.h"

/* Returns the place of a transaction whose first commit has arrived at this stamp. */
static inline uint64_t txn_place_of(uint64_t stamp)
{
    return stamp & ~UINT64_C(1);
}

/* Changes the call of a valid TxnRequest with this `place`, so that its response passes the line on its way to the
 * client, also if another store gives it. */
void txn_line_attend(struct node_txn *t, struct node_call *call, uint64_t place);

void txn_handle_reserve(void *self, const struct node_call *call);
