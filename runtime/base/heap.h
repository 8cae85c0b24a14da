/* An intrusive binary min-heap of deadlines. Each node is a member of the struct that has the deadline, such as a timer
 * of env.h.
 *
 * The node with the lowest `due` comes first; of equal ones, the one that was pushed first. Every
 * node knows its position, so removing any node costs as little as popping the first. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

struct heap_node {
    /* set by the owner before the push; must not change while the node is in the heap */
    uint64_t due;
    uint64_t seq; /* set by the heap: the order of pushes */
    size_t slot;  /* set by the heap: position + 1; 0: the node is in no heap */
};

/* {0} is empty. */
struct heap {
    struct heap_node **nodes;
    size_t count, cap;
    uint64_t seq;
};

/* Adds a node that is in no heap. On ERR_NOMEM nothing has changed. heap_push() always succeeds if heap_reserve()
 * has made room. */
MUST_USE err_t heap_push(struct heap *h, struct heap_node *node);
/* Makes room for `count` nodes in total. */
MUST_USE err_t heap_reserve(struct heap *h, size_t count);
/* Returns the first node without removing it; NULL: the heap is empty. */
static inline struct heap_node *heap_top(const struct heap *h)
{
    return h->count == 0 ? NULL : h->nodes[0];
}
/* Removes and returns the first node; NULL: the heap is empty. */
struct heap_node *heap_pop(struct heap *h);
/* Removes `node` if it is in this heap. It must not be in another one. */
void heap_remove(struct heap *h, struct heap_node *node);
static inline bool heap_linked(const struct heap_node *node)
{
    return node->slot != 0;
}
/* Frees the heap's own memory and resets to {0}. After that its nodes are in no heap. */
void heap_free(struct heap *h);
