/* The bytes that calls of procedures have returned, for their repeats. They are apart from the records (session.h),
 * which are written again in every engine batch. The results of one request are one row, which is written once:
 *
 *   sessions   region u64 | 2^64 - 1 u64 | stamp u64   ->   result result ...
 *   result     client u64 | seq u64 | length varint | bytes
 *
 * A client *pins* each row in which it has a result above its floor. A row is deleted when it has no pins, or when it
 * is the oldest of a region that has too many. So the rows depend only on the log. Memory has the pins, and the bytes
 * of a row only until the next flush. Rows need cluster version 4. */
#pragma once

#include "base/heap.h"
#include "base/list.h"
#include "storage/engine.h"

enum { RESULTS_KEY = 24 };

/* What all regions share. */
struct results_store {
    const struct engine_ops *ops;
    struct engine *engine;
    struct list held; /* rows whose bytes are in memory */
    size_t objects;   /* rows and pins in memory */
};

/* The rows of one region. */
struct results {
    struct results_store *store;
    uint64_t region;
    /* Returns the pins of a client. NULL: it has no record, or `seq` is at or below its floor. */
    struct heap *(*pins_of)(struct results *r, uint64_t client, uint64_t seq);
    struct list rows; /* the oldest is first */
    size_t count, bytes;
};

/* Appends a result to the value of a row. Those of one client should be together, and must then ascend. */
void results_put(struct buf *value, uint64_t client, uint64_t seq, struct bytes result);
/* Adds a row as the newest one. */
void results_add(struct results *r, uint64_t stamp, struct bytes value);
/* Takes note of a row of the engine, in the order of the keys. False: it is malformed. */
MUST_USE bool results_load(struct results *r, struct bytes key, struct bytes value);
/* Adds the rows of `from` that `r` does not have. Errors, here and in results_find(): a failed read. */
MUST_USE err_t results_copy(struct results *r, struct results *from, struct err *e);
/* `*ret` is valid until a row is deleted or flushed; empty: there is no such result. */
MUST_USE err_t results_find(struct results *r, const struct heap *pins, uint64_t client,
                            uint64_t seq, struct bytes *ret, struct err *e);

/* Removes the pins of a client up to its floor. Call it whenever that may have risen. */
void results_release(struct results *r, struct heap *pins, uint64_t floor,
                     struct engine_batch *batch);
/* Deletes the oldest rows until the others are within both limits. `batch` NULL: only from memory. */
void results_trim(struct results *r, size_t count_max, size_t bytes_max,
                  struct engine_batch *batch);
void results_flush(struct results_store *store, struct engine_batch *batch);
