/* An account of memory: a limit, and the bytes in use. Accounts form a tree, in which a parent includes its children.
 *
 * An account only counts. Its users ask for room first, and decide who waits. They let one piece of work exceed the
 * limit, so that waiters cannot block each other. Any thread may use an account; two may get the same room. */
#pragma once

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

struct account {
    uint64_t limit;
    struct account *parent; /* NULL: none */
    _Atomic uint64_t used;
};

/* Here and below, NULL is an account without a limit. Negative `bytes` are given back. */
static inline void account_add(struct account *a, int64_t bytes)
{
    for (; a != NULL && bytes != 0; a = a->parent)
        atomic_fetch_add_explicit(&a->used, (uint64_t)bytes, memory_order_relaxed);
}

/* Changes what one user holds from `*held` to `bytes`. */
static inline void account_hold(struct account *a, uint64_t *held, uint64_t bytes)
{
    account_add(a, (int64_t)(bytes - *held));
    *held = bytes;
}

/* True if `bytes` more fit into the account, and into those above it. */
static inline bool account_has_room(const struct account *a, uint64_t bytes)
{
    while (a != NULL && a->used + bytes <= a->limit)
        a = a->parent;
    return a == NULL;
}
