/* Applies commands to rows, in log order, with the same result on every replica.
 *
 *   apply_begin     begins with an empty engine batch and an empty overlay
 *   apply_command   reads through   overlay (writes of this batch)  ->  engine (earlier batches)
 *                   writes to       engine batch, and the overlay, where later commands of the batch see it
 *                   the rows of steps and their history join it only at the commit
 *   apply_advance   sets the region's applied index
 *   apply_commit    writes the batch and the applied indexes, atomically
 *
 * 1. The version that a compare-and-swap expects is checked only here, where a command sees the writes of earlier
 *    commands of its batch. So if two compare-and-swaps of one batch expect the same version, only the first one
 *    succeeds.
 * 2. Results depend only on the log and the rows. A command that cannot be applied gets a result with an error code,
 *    and changes nothing. A local error (a failed read, out of memory) must not become a result, because other replicas
 *    would get a different one. So apply_command() returns such an error, and the store fails.
 *
 * One thread at a time may call these functions, unless their comment says "any thread". */
#pragma once

#include "damage/guard.h"
#include "layout.h"
#include "namespaces.h"
#include "progress.h"
#include "sessions.h"
#include "storage/command.h"
#include "storage/engine.h"
#include "store/stretches.h"
#include "system.h"

struct apply;
struct txn_batch;

/* `seed`: for the hash tables. */
MUST_USE err_t apply_open(struct guard *guard, struct engine *engine, struct namespaces *namespaces,
                          struct system *system, struct progress *progress,
                          struct stretches *const *stretches, uint64_t seed, struct apply **ret,
                          struct err *e);
void apply_set_sessions_max(struct apply *apply, uint32_t max,
                            uint32_t in_memory); /* sessions_set_max() */
void apply_close(struct apply *apply);           /* NULL is allowed */

/* Returns a batch of steps that uses these rows. The caller resets and frees it. */
struct txn_batch *apply_new_steps(struct apply *apply, size_t keep_bytes);
/* Begins a batch. `versioned`: how many of its commands write versioned keys or rows of eventual namespaces. With at
 * most one, the overlay is skipped. `fills`: one of them has a `fill`, so raw keys need an overlay too. `steps`: empty,
 * for its COMMAND_TXNs; NULL: it has none. */
void apply_begin(struct apply *apply, uint32_t versioned, bool fills, struct txn_batch *steps);
/* Applies one command. It and its bytes are borrowed until apply_commit(). `hlc`: stamp of the log entry. `result` gets
 * the outcome for the client. The function itself fails only on a local error, and then the store has failed. */
MUST_USE err_t apply_command(struct apply *apply, const struct command *command, uint64_t hlc,
                             struct storage_result *result, struct err *e);

/* A command, with its result. */
struct command_with_result {
    struct command command;
    struct storage_result result;
    bool is_new;  /* private: the command has no result from an earlier attempt */
    bool is_lost; /* it would read in a hole, and is not applied (apply_holes.c) */
};
/* Like apply_command(), for the `count` commands of one request to `region`. An exactly-once write that the region has
 * applied before changes no row, and gets its recorded result. A recorded conflict includes the key's value only if the
 * key has not changed since. If the region no longer knows whether it has applied one of the writes, the request
 * changes no row, and all of its commands without a recorded result get ERR_SESSION_EXPIRED. Likewise with
 * ERR_KEY_LOCKED, if one of them meets a lock. TXN_CALL has rules of its own (txn/step.h). */
MUST_USE err_t apply_request(struct apply *apply, uint64_t region,
                             struct command_with_result *commands, uint32_t count, uint64_t hlc,
                             struct err *e);
/* At a split of `region`: copies its deduplication records and apps to the new region `right`, which begins at the
 * encoded `key`; empty: that is not known. */
MUST_USE err_t apply_split(struct apply *apply, uint64_t region, uint64_t right, struct bytes key,
                           struct err *e);
/* At a merge of `right` into `region`: moves the deduplication records and apps of `right` to `region`. */
MUST_USE err_t apply_merge(struct apply *apply, uint64_t region, uint64_t right, struct err *e);
/* Sets the region's applied index to `index`, which must be the previous one + 1. `hlc` 0: the entry has no stamp. */
MUST_USE err_t apply_advance(struct apply *apply, uint64_t region, raft_index index, raft_term term,
                             uint64_t hlc, struct err *e);
/* Sets the region's whole apply state: after a snapshot was installed, or when a split or `flotilla recover` creates
 * the region. */
MUST_USE err_t apply_snapshot(struct apply *apply, uint64_t region,
                              const struct layout_apply_state *state, struct err *e);
/* Writes the region's meta (range, epoch and peers). An empty `meta` means that the region was removed: all its rows in
 * family `raft_state` are deleted. */
MUST_USE err_t apply_meta(struct apply *apply, uint64_t region, struct bytes meta, struct err *e);
/* Writes one of the region's rows in family `raft_state`, or deletes it if `value` is empty. */
void apply_region_row(struct apply *apply, uint64_t region, enum layout_state kind,
                      struct bytes value);
MUST_USE err_t apply_commit(struct apply *apply, struct err *e);
/* Writes `batch`, which imports or deletes rows of `region` (rows.h), as the next engine batch. Call it between two
 * batches of commands. */
MUST_USE err_t apply_rows(struct apply *apply, uint64_t region, struct engine_batch *batch,
                          struct err *e);
/* As sessions_loaded(). Call it between two batches. */
bool apply_sessions_loaded(const struct apply *apply, uint64_t region, uint64_t client);
/* Reads namespaces, the TSO window and the system namespace into memory again, after a snapshot has
 * replaced their rows in the engine. Call it between two batches. */
MUST_USE err_t apply_reload(struct apply *apply, struct err *e);

/* The number of the last engine batch. Any thread. */
uint64_t apply_number(const struct apply *apply);
/* The number of the last one that has changed a meta. Call it between two batches. */
uint64_t apply_last_meta_batch(const struct apply *apply);
/* The end of the applied TSO window, in milliseconds: the timestamp oracle gives no timestamp above it. Any thread. */
uint64_t apply_tso_window_end(const struct apply *apply);

/* Like the engine's `get`, for the row of a user's key; in ENGINE_META that is its tombstone. Any thread. */
MUST_USE err_t apply_read_row(const struct engine_ops *ops, struct engine *engine,
                              enum engine_family family, uint32_t ns, struct bytes key,
                              bool cached_only, struct buf *ret, struct err *e);
/* Reads a versioned key from the engine. `*version` gets the version of its value or tombstone, or 0. `*live`: the key
 * has a value, which is appended to `ret` unless `ret` is NULL. Any thread: value and tombstone are two separate
 * reads, but layout.h explains why a concurrent write does no harm. ERR_CORRUPTION: the key's row or a block of the
 * engine is damaged. ERR_UNAVAILABLE: `cached_only` is set, and the key is not in memory. */
MUST_USE err_t apply_read(const struct engine_ops *ops, struct engine *engine, uint32_t ns,
                          struct bytes key, bool cached_only, bool *live, uint64_t *version,
                          struct buf *ret, struct err *e);
