/* Rows with their history, in memory.
 *
 *   floor ......................... last commit
 *     |  the history that is kept  |
 *
 * A read at a timestamp from the floor to the last commit always returns the same. A read below the floor fails, and a
 * batch whose start_ts is below the floor conflicts.
 *
 * The same calls in the same order give the same state on every replica.
 *
 * Several threads may read at the same time, but not while another one changes the state. */
#pragma once

#include "mvcc/mvcc.h"

struct mvcc_mem;

struct mvcc_mem *mvcc_mem_new(void);    /* empty; aborts if out of memory */
void mvcc_mem_free(struct mvcc_mem *m); /* NULL is allowed */
/* Returns the interface of mvcc.h for `m`. */
struct mvcc mvcc_mem_interface(struct mvcc_mem *m);

/* Commits a batch at max(commit_ts, last commit + 1), and sets `*committed` to that timestamp; `committed` may be NULL.
 * ERR_CONFLICT: a key of the batch was written after start_ts, or start_ts is below the floor; ERR_OVERFLOW: there is
 * no higher timestamp; ERR_NOMEM. After any error nothing has changed. */
MUST_USE err_t mvcc_mem_apply(struct mvcc_mem *m, const struct mvcc_batch *batch,
                              uint64_t *committed, struct err *e);
/* Sets `ret` to the value that the key had at `ts`. It is borrowed until the next change of `m`. ERR_NOT_FOUND;
 * ERR_CATALOG_HISTORY_TRIMMED: `ts` is below the floor. */
MUST_USE err_t mvcc_mem_get(const struct mvcc_mem *m, struct bytes key, uint64_t ts,
                            struct bytes *ret, struct err *e);
/* Deletes versions that no reader at `before` or later can see, and raises the floor to `before`, or to the last
 * commit if that is lower. The floor never decreases. Calls `dropped` for every version that it deletes. It visits
 * all keys, but changes `m` only between lock(user, true) and lock(user, false), one key at a time. So readers with
 * that lock hardly wait. */
void mvcc_mem_trim_each(struct mvcc_mem *m, uint64_t before,
                        void (*dropped)(void *user, struct bytes key, uint64_t commit_ts),
                        void (*lock)(void *user, bool enter), void *user);
/* Returns the highest commit timestamp of any version that is at or below `ts`, but at least the floor. Scans all
 * keys. A trim to the returned timestamp keeps everything that a reader at `ts` sees. */
uint64_t mvcc_mem_find_commit(const struct mvcc_mem *m, uint64_t ts);

struct mvcc_mem_stats {
    uint64_t last_commit_ts, floor;
    size_t keys, versions; /* versions: tombstones too */
    size_t bytes;          /* of keys and values, all versions */
};
void mvcc_mem_stats(const struct mvcc_mem *m, struct mvcc_mem_stats *ret);

/* Loads a state version by version, for callers that keep each version as a row of the storage engine. Call
 * mvcc_mem_load_begin() with an empty `m`, then mvcc_mem_load() for every version: keys in ascending order, and the
 * newest version of a key first. ERR_CORRUPTION: the order is wrong, a `commit_ts` is 0, or a `commit_ts` or the floor
 * is above `last_commit_ts`. After an error free `m`. */
struct mvcc_mem_loader {
    struct mvcc_mem *m;
    struct mvcc_node *node;    /* the key of the version that was loaded last */
    struct mvcc_version **end; /* where the next version of this key goes */
    uint64_t max_commit_ts;    /* the next version of this key must not have a higher one */
};
MUST_USE err_t mvcc_mem_load_begin(struct mvcc_mem_loader *ret, struct mvcc_mem *m,
                                   uint64_t last_commit_ts, uint64_t floor);
MUST_USE err_t mvcc_mem_load(struct mvcc_mem_loader *loader, struct bytes key, uint64_t commit_ts,
                             bool removed, struct bytes value);
