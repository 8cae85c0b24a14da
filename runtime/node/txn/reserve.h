/* Keys and ranges that a call or a client's transaction has reserved, because others keep changing what it reads.
 *
 * A reservation holds up the writes and reservations of transactions that began later. So nobody waits in a circle, and
 * the oldest always gets through. It is only in the leader's memory, and only for fairness: commits are validated as
 * always. It also holds up expiry, because a call could never commit beside keys that keep expiring.
 *
 * A client may stall, so its reservation (line.h) is weaker. It holds up neither expiry nor touches, and nothing that
 * began more than `reserve_ms` ago. */
#pragma once

#include "txn/draft.h"
#include "txn_int.h"

/* Who has reserved. */
struct txn_reserver {
    uint32_t ns;
    uint64_t since; /* the stamp at which a call began, or the ticket of a client's transaction */
    bool is_client;
};

struct txn_reservation {
    struct list link;
    struct txn_reserver by;
    uint64_t holds_after; /* a stamp: it holds up what began later */
    uint64_t until;       /* env_now() */
    struct txn_span span;
};

/* Copies the span, and renews the other reservations of `by`. */
void txn_reserve(struct node_txn *t, struct txn_reserver by, const struct txn_span *span);
/* False: an older reservation overlaps the span, so that of `by` does not protect it yet. */
bool txn_is_first(const struct node_txn *t, struct txn_reserver by, const struct txn_span *span);
/* Lets the reservations of `by` last longer. */
void txn_renew(struct node_txn *t, struct txn_reserver by);
/* Ends the reservations of `by`, and wakes the pauses with `awaits_release`. */
void txn_release(struct node_txn *t, struct txn_reserver by);
void txn_release_expired(struct node_txn *t);
/* True if a client's `place` is a ticket with reservations on this store. Only then it counts as the time at which the
 * transaction began, so a made-up place passes nobody. */
bool txn_has_reserved(const struct node_txn *t, uint32_t ns, uint64_t place);
/* True if the key was reserved before `since`; 0: by a call, at any time. Call txn_release_expired() first. */
bool txn_key_is_reserved(const struct list *reservations, uint32_t ns, struct bytes key,
                         uint64_t since);
/* The same for the keys that the command's step writes or lets expire. `place` may be 0. */
bool txn_is_reserved(struct node_txn *t, const struct command *command, uint64_t since,
                     uint64_t place);
