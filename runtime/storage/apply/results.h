/* The bytes that calls of procedures have returned, for their repeats. They are apart from the records (session.h),
 * which are written again in every engine batch. The results of one request are one row, which is written once:
 *
 *   sessions   region u64 | 2^64 - 1 u64 | stamp u64   ->   [head] result result ...
 *   result     client u64 | seq u64 | length varint | bytes
 *   head            0 u64 | until u64 | length varint | [attempt u64 | offset u32 | total u32] | [ns u32]
 *
 * A client *pins* each row in which it has a result above its floor. A row is deleted when it has no pins, or when it
 * is the oldest of a region that has too many, and its `until` has passed. So the rows depend only on the log. Memory
 * has the pins, and the bytes of a row only until the next flush.
 *
 * A large result has a row for each part, and a last one without bytes, at the offset `total`. That says whose parts
 * count: a merge may bring back those of another attempt. Rows need cluster version 4, heads version 5, and `ns`
 * version 8. */
#pragma once

#include "base/arena.h"
#include "base/heap.h"
#include "base/list.h"
#include "base/map.h"
#include "storage/command.h"
#include "storage/engine.h"

enum { RESULTS_KEY = 24 };
enum { RESULTS_WEIGHT_MIN = 1024 }; /* of a row, so that a limit on the weight also limits memory */

/* The weight of a result in parts. One that took all the room of its region would stop the other calls. */
size_t results_weight_of_parts(uint32_t total);

struct results_head {
    uint64_t until;   /* a stamp */
    uint64_t attempt; /* 0: the row has whole results */
    uint32_t offset, total;
    uint32_t ns; /* of the calls; 0: not known */
};

/* What all regions share. */
struct results_store {
    const struct engine_ops *ops;
    struct engine *engine;
    struct list held; /* rows whose bytes are in memory */
    size_t objects;   /* rows and pins in memory */
    /* The keys that the current batch deletes in partial regions: reads of the engine still find them. */
    struct map deleted;
    struct arena keys; /* of `deleted` */
};

/* The rows of one region. */
struct results {
    struct results_store *store;
    uint64_t region;
    /* Returns the pins of a client. NULL: it has no record, or `seq` is at or below its floor. */
    struct heap *(*pins_of)(struct results *r, uint64_t client, uint64_t seq);
    struct list rows;      /* those in memory; the oldest is first */
    size_t count, bytes;   /* of all rows */
    size_t weight;         /* like `bytes`, but the first part of a result stands for all of them */
    bool is_partial;       /* some records and rows may be only in the engine */
    uint64_t unloaded_max; /* no such row has a higher stamp; 0: there is none */
    /* The stamps of such rows, minus the newest numbers of the clients that pin them, lie between these. Numbers follow
     * the clock, so that leaves few rows in which to look for a client's results. */
    int64_t lag_min_ms, lag_max_ms;
};

/* Begins the value of a row. Appends nothing if `until` and `ns` are 0. */
void results_put_head(struct buf *value, const struct results_head *head);
/* Returns the `ns` in the value of a row. */
uint32_t results_namespace(struct bytes value);
void results_key(uint64_t region, uint64_t stamp, uint8_t out[RESULTS_KEY]);
/* Appends a result to the value of a row. Those of one client should be together, and must then ascend. */
void results_put(struct buf *value, uint64_t client, uint64_t seq, struct bytes result);
/* Takes the next result from the value of a row, and returns its client. 0: there is none. */
uint64_t results_next_client(struct bytes *value);
/* Adds a row as the newest one. `stamp` must be above `unloaded_max`. */
void results_add(struct results *r, uint64_t stamp, struct bytes value);
/* Takes note of a row of the engine, unless it is in memory. The records of its clients must be there. Rows must come
 * in the order of their keys, with one `cursor`, which begins as &r->rows. False: the row is malformed. */
MUST_USE bool results_load(struct results *r, struct list **cursor, struct bytes key,
                           struct bytes value);
/* Removes all rows from memory, after a flush. Call results_note_lag() for each client in memory first. */
void results_unload(struct results *r);
void results_note_lag(struct results *r, const struct heap *pins, uint64_t newest);
/* Sets the range of keys with all unloaded rows that a client pins. `newest` as in results_note_lag(). False: empty. */
bool results_range(const struct results *r, uint64_t newest, uint8_t start[RESULTS_KEY],
                   uint8_t end[RESULTS_KEY]);
/* Adds the rows of `from` that `r` does not have. Errors, here and in results_find(): a failed read. */
MUST_USE err_t results_copy(struct results *r, struct results *from, struct err *e);
/* Sets the value of `ret`, if there is such a result; or `no_room`, if it has more than `bytes_max`. Of a result in
 * parts it reads only the one at `*offset`, and sets `version` to the size of all. `offset` NULL: it reads all, unless
 * they exceed TXN_WHOLE_REPLY_MAX. */
MUST_USE err_t results_find(struct results *r, const struct heap *pins, uint64_t client,
                            uint64_t seq, const uint64_t *offset, size_t bytes_max,
                            struct storage_result *ret, struct err *e);
/* Returns the offset of the first part of an attempt that is missing. */
size_t results_parts_end(const struct heap *pins, uint64_t seq, uint64_t attempt);
/* Returns the highest pinned number; 0: none. */
uint64_t results_newest(const struct heap *pins);

/* Deletes the key of a row or record from the engine. */
void results_delete_key(struct results *r, struct bytes key, struct engine_batch *batch);
/* Deletes the parts that any attempt has stored for a call that is not recorded. */
void results_drop_parts(struct results *r, struct heap *pins, uint64_t seq,
                        struct engine_batch *batch);
/* Removes the pins of a client up to its floor. Call it whenever that may have risen. */
void results_release(struct results *r, struct heap *pins, uint64_t floor,
                     struct engine_batch *batch);
/* Deletes the oldest rows until the others are within both limits, or the oldest is kept beyond the stamp `now`.
 * A partial region must be within the limits. */
void results_trim(struct results *r, size_t count_max, size_t bytes_max, uint64_t now,
                  struct engine_batch *batch);
/* Deletes the rows whose `ns` is in [first, end). The region must not be partial. */
void results_delete_of(struct results *r, uint32_t first, uint32_t end, struct engine_batch *batch);
void results_flush(struct results_store *store, struct engine_batch *batch);
