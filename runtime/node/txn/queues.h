/* Who is next at a contended key. This is only for speed and fairness: the locks in the rows keep transactions apart.
 *
 *   waiters, at the key's store    have met a lock. They continue when it goes, and no new lock overtakes them
 *   turns, at the coordinator      transactions that write the same key make their attempts one after the other */
#pragma once

#include "request.h"
#include "txn_int.h"

void txn_queues_init(struct node_txn *t);
void txn_queues_free(struct node_txn *t);

/* Makes a running pause wait for a key. It may wait for several, and ends when one of them is unlocked. */
void txn_waiter_add(struct txn_pause *p, uint32_t ns, struct bytes key);
/* Keeps new locks away from a key until the request has had its turn, after its pause has ended. */
void txn_waiter_keep(struct node_txn *t, struct txn_pause *p, uint32_t ns, struct bytes key);
void txn_waiter_remove(struct node_txn *t, struct txn_pause *p);
bool txn_key_has_waiter(const struct node_txn *t, uint32_t ns, struct bytes key);
/* Returns true if the command is a TXN_LOCK of a key that has a waiter. */
bool txn_overtakes_waiter(const struct node_txn *t, const struct command *command);

/* Queues for all written keys at once, so turns cannot wait for each other in a circle. Does nothing if `*turn` is
 * queued already. Returns true if it is the first at each key; otherwise `p` is woken when it is. A long turn
 * leaves its queues: a region that does not answer must not hold up transactions which do not need it. */
bool txn_turn_take(struct node_txn *t, const struct txn_request *r, struct txn_pause *p,
                   struct txn_turn **turn);
/* True if another transaction is queued behind it. NULL is allowed. */
bool txn_turn_is_awaited(const struct txn_turn *turn);
/* A transaction that queues behind the turn fires `delay` early, if that runs. It must outlive the turn, which may be
 * NULL. */
void txn_turn_note_delay(struct txn_turn *turn, struct env_timer *delay);
void txn_turn_free(struct txn_turn *turn); /* NULL is allowed */
