/* Gives a client's transaction that keeps failing its turn (decision 0022).
 *
 *   CONFLICT, with a place --> the client runs it again --> CONFLICT, and the place is old
 *                                     ^                        |
 *                                     '---- the response <---- the leaders reserve its checked keys (reserve.h), and
 *                                                              wait until no older reservation overlaps
 *
 * A *place* is the stamp at which the transaction's first commit arrived. Any result but CONFLICT ends the
 * reservations. This is only for fairness, so every failure is ignored, and a client may send any place. */
#pragma once

#include "proto/txnpb.h"
#include "txn_int.h"

/* Reserves the checks of `q` under its place. `done` is called when they have their turn, or after a wait that ends
 * well before the deadline of `origin`. */
void txn_line_join(struct node_txn *t, const PbTxnRequest *q, const struct net_request *origin,
                   void (*done)(void *user, bool has_turn), void *user);
/* Ends the reservations of that place on the leaders of these checks. Copies what it needs. */
void txn_line_leave(struct node_txn *t, const PbTxnRequest *q);

/* Handles a TxnFetchRequest with `checks`. Takes ownership of `arena`, which has `q`. */
void txn_line_serve(struct node_txn *t, const struct node_call *call, const PbTxnFetchRequest *q,
                    struct arena arena);
