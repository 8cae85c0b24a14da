/* Keys and ranges that a call has reserved, because others keep changing what it reads.
 *
 * A reservation holds up the writes and reservations of transactions that began later. So nobody waits in a circle, and
 * the oldest always gets through. It is only in the leader's memory, and only for fairness: commits are validated as
 * always. It also holds up expiry, because a call could never commit beside keys that keep expiring. */
#pragma once

#include "txn/draft.h"
#include "txn_int.h"

struct txn_reservation {
    struct list link;
    uint32_t ns;
    uint64_t since; /* the stamp at which its call began, which also names it */
    uint64_t until; /* env_now() */
    struct txn_span span;
};

/* Copies the span, and renews the call's other reservations. False: an older one overlaps, so this one does not
 * protect yet. */
bool txn_reserve(struct node_txn *t, uint32_t ns, const struct txn_span *span, uint64_t since);
void txn_renew(struct node_txn *t, uint64_t since); /* lets those of a call last longer */
/* Ends the reservations of a call, and wakes the pauses with `awaits_release`. */
void txn_release(struct node_txn *t, uint64_t since);
void txn_release_expired(struct node_txn *t);
/* True if the key was reserved before `since`; 0: at any time. Call txn_release_expired() first. */
bool txn_key_is_reserved(const struct list *reservations, uint32_t ns, struct bytes key,
                         uint64_t since);
/* The same for the keys that the command's step writes or lets expire. */
bool txn_is_reserved(struct node_txn *t, const struct command *command, uint64_t since);
