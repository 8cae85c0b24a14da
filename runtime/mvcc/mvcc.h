/* The interface to rows that keep their old versions. The route catalog and the placement driver use such rows.
 *
 *   commit ts      3            7            9
 *   key a          put x                     put y
 *   key b                       put z        remove
 *
 * A read at a timestamp sees, of every key, the newest version at or before that timestamp. Rows are written in
 * batches. `start_ts` of a batch is the timestamp at which its writer has read. If a key of the batch has a newer
 * version, the batch conflicts, and nothing is written.
 *
 * history.h implements this interface in memory. */
#pragma once

#include "base/arena.h"
#include "base/buf.h"

struct mvcc_mutation {
    bool remove; /* deletes the key; `value` is ignored */
    struct bytes key, value;
};

/* A batch is applied completely or not at all. If it has two mutations of a key, the later one wins. */
struct mvcc_batch {
    const struct mvcc_mutation *mutations;
    size_t count;
    uint64_t start_ts;
    /* The batch commits at this timestamp, or at last commit + 1 if that is higher. */
    uint64_t commit_ts;
    bool trims_early; /* the store may delete old versions after minutes, not hours */
};

struct mvcc_range {
    struct bytes start, end; /* the end is exclusive and required */
    size_t limit;            /* of rows */
    uint64_t ts;
};

struct mvcc {
    /* Appends to `ret` the value that the key has at `ts`. ERR_NOT_FOUND: it has none; ERR_CATALOG_HISTORY_TRIMMED:
     * the history at `ts` was deleted. */
    err_t (*get_at)(void *self, struct bytes key, uint64_t ts, struct buf *ret, struct err *e);
    /* Calls `each` for at most `limit` rows in the order of their keys. Stops when `each` returns an error, and returns
     * that error. Key and value are valid only until `each` returns. ERR_CATALOG_HISTORY_TRIMMED: as for `get_at`. */
    err_t (*scan_at)(void *self, const struct mvcc_range *range,
                     err_t (*each)(void *user, struct bytes key, struct bytes value, struct err *e),
                     void *user, struct err *e);
    /* ERR_CONFLICT: a key of the batch was written after `start_ts`, or the history at `start_ts` was deleted. After an
     * error nothing has changed. */
    err_t (*apply)(void *self, const struct mvcc_batch *batch, struct err *e);
    uint64_t (*last_commit_ts)(void *self);
    void *self;
};

/* Appends the batch to `out` as bytes for a log entry. All numbers are little-endian:
 *
 *   u8 format = 1, or 2 with trims_early | u64 start_ts | u64 commit_ts | u32 count | count mutations
 *   mutation: u8 remove | u32 key len | key | if it is a put: u32 value len | value */
MUST_USE err_t mvcc_batch_encode(const struct mvcc_batch *batch, struct buf *out, struct err *e);
/* Returns ERR_CORRUPTION if mvcc_batch_decode() would. Allocates no memory. */
MUST_USE err_t mvcc_batch_check(struct bytes in, struct err *e);
/* Decodes a batch. Its keys and values point into `in`. The array of mutations is allocated from `arena`, and its size
 * is limited by the length of `in`. ERR_CORRUPTION: the bytes are no batch. ERR_NOMEM. */
MUST_USE err_t mvcc_batch_decode(struct bytes in, struct arena *arena, struct mvcc_batch *ret,
                                 struct err *e);
