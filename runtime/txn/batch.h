/* Applies the steps of one engine batch.
 *
 *   txn_batch_apply ...  -->  keys in memory, each read once  -- txn_batch_flush -->  rows, each written once
 *                        '->  changes
 *
 * Rows and results depend only on the steps and their stamps, not on where a batch ends. So no step iterates over
 * rows. Steps are borrowed, and changes and results are valid, until txn_batch_reset(). */
#pragma once

#include "txn/change.h"
#include "txn/hints.h"
#include "txn/step.h"

/* One of the two rows of a key, as it is stored. */
struct txn_stored {
    uint32_t ns;
    struct bytes key;
    bool is_side;
    uint64_t version;   /* not of a side row */
    struct bytes bytes; /* empty: there is no such row */
};

typedef err_t txn_row_writer(void *self, const struct txn_stored *row, struct err *e);

/* Where the rows are. An error is a failure of this machine, except ERR_CORRUPTION from `read`: the row is malformed on
 * every replica. */
struct txn_rows {
    /* Sets `version` and `bytes`, which are valid until the next call. */
    err_t (*read)(void *self, struct txn_stored *row, struct err *e);
    txn_row_writer *write;
    /* Adds a versioned row to the key's history. `next` has replaced it. */
    err_t (*keep)(void *self, const struct txn_stored *row, const struct txn_row *next,
                  struct err *e);
    void *self;
    /* reads are cheap, so the batch asserts each `has_no_row` of a step, and checks each hint */
    bool checks_claims;
};

/* step.h says what the fields mean for each kind of step. */
struct txn_result {
    err_t rc;
    uint64_t number;
    bool absent; /* TXN_CAS: the key has no value */
    bool committed;
    struct bytes value;
};

/* How steps have changed the size of the rows (txn_row_bytes()). */
struct txn_growth {
    int64_t bytes, rows;
    int64_t live, tombstones; /* parts of `bytes` (txn_row_live_bytes()) */
    uint64_t shifted;  /* what was added plus what was removed: of `bytes`, or of `live` if more */
    uint64_t unlisted; /* changes that have left such a tombstone */
};

struct txn_batch;
/* `keep_bytes`: how many bytes of values are kept in memory only as the `previous` of changes. */
struct txn_batch *txn_batch_new(struct txn_rows rows, uint64_t seed, size_t keep_bytes);
void txn_batch_free(struct txn_batch *b); /* NULL is allowed */
void txn_batch_reset(struct txn_batch *b);
/* Calls `report`, like `write`, for the rows that have changed since the last call. A flush may skip these states. */
void txn_batch_report(struct txn_batch *b, txn_row_writer *report);

/* The steps between these two calls are those of one log entry. Hints are borrowed until the second. */
void txn_batch_begin_hints(struct txn_batch *b, struct txn_hints hints);
struct txn_hint_counts txn_batch_end_hints(struct txn_batch *b);

/* These take a step whose bytes have passed txn_step_check(). After an error of `rows` their results mean nothing, and
 * txn_batch_flush() returns that error. */
struct txn_result txn_batch_apply(struct txn_batch *b, uint32_t ns, const struct txn_step *step,
                                  uint64_t stamp);
/* True if applying the step would give ERR_KEY_LOCKED because of a lock, or if it is a TXN_CALL that would fail. */
bool txn_batch_is_blocked(struct txn_batch *b, uint32_t ns, const struct txn_step *step);
/* True if the step decides, and its attempt has a committed lock. */
bool txn_batch_is_committed(struct txn_batch *b, uint32_t ns, const struct txn_step *step);

/* Writes the rows of one key, and forgets it. Call it before anything else uses these rows. */
void txn_batch_evict(struct txn_batch *b, uint32_t ns, struct bytes key);
void txn_batch_evict_namespace(struct txn_batch *b, uint32_t ns); /* all its keys */
/* Returns the key's row. Its value is only read if it has at most `len_max` bytes; otherwise `data` may be NULL. */
const struct txn_row *txn_batch_row(struct txn_batch *b, uint32_t ns, struct bytes key,
                                    size_t len_max);
/* At least the size of the values that the next flush writes. */
size_t txn_batch_unflushed_bytes(const struct txn_batch *b);
/* Returns the error of `rows`, if there was one since txn_batch_reset(). */
MUST_USE err_t txn_batch_error(const struct txn_batch *b, struct err *e);
/* More steps may follow, once `rows` reads what this has written. */
MUST_USE err_t txn_batch_flush(struct txn_batch *b, struct err *e);
/* Returns the growth since the last call. */
struct txn_growth txn_batch_take_growth(struct txn_batch *b);
/* All changes so far, in their order; none after an error of `rows`. The array moves when a step is applied. */
const struct txn_change *txn_batch_changes(const struct txn_batch *b, uint32_t *count);
