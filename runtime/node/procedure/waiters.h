/* The calls of a region that are in tx:wait(), by what they have read.
 *
 * All keys of a span begin alike, so a span is filed under that beginning. A changed key looks up each of its own
 * beginnings whose length is in use. So a change costs little beside waiters for other keys, however many they are.
 *
 * A change wakes all that wait for it, but few of them run. A waiter sleeps on if the changed rows are again as it has
 * seen them, or if another one with its condition has just found nothing. */
#pragma once

#include "call.h"

enum { PROCEDURE_PREFIX_MAX = 63 };

struct procedure_waiters {
    struct map by_prefix;
    struct list prefixes;
    uint32_t of_length[PROCEDURE_PREFIX_MAX + 1]; /* numbers of prefixes */
    struct heap *turns;                           /* gets the calls that wake */
    uint64_t
        unmet; /* the condition of the last call that has fallen asleep; 0: a row has changed since */
};

void procedure_waiters_init(struct procedure_waiters *all, struct heap *turns, uint64_t seed);
void procedure_waiters_free(struct procedure_waiters *all); /* it must be empty */

/* Returns a hash of what the call waits for, after its run on this draft. It is never 0. */
uint64_t procedure_condition(const struct procedure_call *c, const struct txn_draft *draft,
                             uint64_t seed);
/* Lets the call wait for what it has just read in the draft. */
void procedure_waiters_add(struct procedure_waiters *all, struct procedure_call *c,
                           const struct txn_draft *draft);
void procedure_waiters_remove(struct procedure_waiters *all, struct procedure_call *c);
/* False if a split has taken some of what the waiter has read out of this range. */
bool procedure_waits_within(const struct procedure_call *c, const struct txn_span *range);

/* A call that wakes stays a waiter until it is removed. */
void procedure_waiters_wake(struct procedure_waiters *all, struct bytes key);
/* True if the call is a waiter that has woken, and need not run on the rows of this draft. */
bool procedure_waiters_sleeps_on(const struct procedure_waiters *all, struct procedure_call *c,
                                 const struct txn_draft *draft);
/* After this they all run again, even if their rows seem unchanged. */
void procedure_waiters_wake_all(struct procedure_waiters *all);
