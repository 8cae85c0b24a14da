/* Shared by history.c and history_codec.c. */
#pragma once

#include "base/prng.h"
#include "mvcc/history.h"

enum { MVCC_HEIGHT_MAX = 16 };

struct mvcc_version {
    struct mvcc_version *older;
    uint64_t commit_ts;
    bool removed; /* a tombstone; it has no data */
    size_t len;
    uint8_t data[];
};

/* A key in the skip list; its bytes are stored after the `height` pointers of `next`. */
struct mvcc_node {
    /* NULL: the batch that created the node failed; readers ignore the node */
    struct mvcc_version *newest;
    const uint8_t *key;
    size_t key_len;
    unsigned height;
    struct mvcc_node *next[];
};

struct mvcc_mem {
    struct mvcc_node *head; /* a sentinel before the first node; it has no key */
    struct prng prng;       /* chooses the heights of nodes; mvcc_mem_encode() leaves it out */
    struct mvcc_mem_stats stats;
};

/* Returns the first node at or after `key`; NULL: there is none. If `links` is not NULL, it gets for each level the
 * address of the pointer that a new node with this key must change. */
struct mvcc_node *mvcc_node_seek(const struct mvcc_mem *m, struct bytes key,
                                 struct mvcc_node ***links);
/* Returns the node of `key`; creates it if it does not exist. NULL if out of memory. */
struct mvcc_node *mvcc_node_get_or_create(struct mvcc_mem *m, struct bytes key);
/* NULL if out of memory. */
struct mvcc_version *mvcc_version_new(uint64_t commit_ts, bool removed, struct bytes value);
/* Adds `version` as the newest version of the node. If the newest one so far has the same commit timestamp, it is
 * replaced. */
void mvcc_version_push(struct mvcc_mem *m, struct mvcc_node *node, struct mvcc_version *version);
