/* Exports, imports, deletes and measures the rows of a region.
 *
 *   sender     export_open (consistent) --> export_next, export_next ... end
 *                                             |  chunks
 *   receiver   delete_range --> import, import ... --> reload (if the range has the system's rows)
 *
 * A region is a range of encoded keys (layout.h: namespace, user key). Its rows are those of `default` and `cas` in the
 * range, the tombstones (in `meta`) of keys in the range, their history, and the region's deduplication records. The
 * range that begins with the smallest key also has the system's rows: the other rows of `meta`, and family `system`.
 * Apply states and metadata of regions belong to one replica and are part of no range. Each store trims the history by
 * itself (history.h), so that is in no digest and no size.
 * Large ranges are imported through data_files.h, and lose their data files before the rest is deleted by key.
 *
 * Deletes and imports write engine batches of limited size, so that other regions can apply entries in between. A crash
 * may undo the newest batches. So the region layer calls storage_records_compact() only when the whole snapshot is
 * durable (storage_durable_index()). */
#pragma once

#include "storage/size.h"
#include "storage/state.h"

struct storage_export;

/* Begins an export of the rows as they are now, consistently over all families. Call it on the loop thread while no
 * apply changes rows of the range; it does not read the disk. `range` is copied. The engine keeps old versions of rows
 * until storage_export_close(). */
MUST_USE err_t storage_export_open(struct storage *store, const struct storage_range *range,
                                   struct storage_export **ret, struct err *e);
/* Appends the next rows to `out`: at most max_bytes, but at least one row. `*end`: there are no
 * more rows (a range may be empty). Any thread, but one at a time. A corrupt block is an error,
 * never a short copy. After an error the export is useless, and `out` is unchanged. */
MUST_USE err_t storage_export_next(struct storage_export *export, size_t max_bytes, struct buf *out,
                                   bool *end, struct err *e);
/* Leaves the history out, for a caller that only compares rows. Call it before the first row. */
void storage_export_skip_history(struct storage_export *export);
void storage_export_close(struct storage_export *export); /* NULL is allowed */

/* BULK lane. Deletes all rows of the range. Until that is durable, the range may have older rows again. So after a
 * crash or a shortage (err_is_shortage()), call it again. On any other error the store has failed. */
MUST_USE err_t storage_delete_range(struct storage *store, const struct storage_range *range,
                                    struct err *e);
/* Any thread. Checks a chunk before its import. ERR_CORRUPTION: it is malformed, or has a key outside of the range;
 * ERR_NOMEM. */
MUST_USE err_t storage_import_check(const struct storage_range *range, struct bytes chunk,
                                    struct err *e);
/* True if this chunk and all later ones have only history. A replica may do without them (history.h). */
bool storage_chunk_is_history(struct bytes chunk);
/* BULK lane. Writes the rows of a chunk from storage_export_next(). If the chunk is malformed or has a key outside
 * of the range, writes nothing and returns ERR_CORRUPTION; storage_health() then still returns ERR_OK. After any other
 * error the store has failed. */
MUST_USE err_t storage_import(struct storage *store, const struct storage_range *range,
                              struct bytes chunk, struct err *e);
/* BULK lane. Reads namespaces, the TSO window and the system namespace into memory again. Call it after a range with
 * the system's rows was imported or deleted. After a shortage (err_is_shortage()), call it again. On any other error
 * the store has failed. */
MUST_USE err_t storage_reload(struct storage *store, struct err *e);

/* Loop thread. Lets the engine drop the history of a namespace that was replaced at or before `stamp`, if it meets that
 * in a compaction. */
void storage_release_history(struct storage *store, uint32_t ns, uint64_t stamp);
/* Any thread. Deletes the history of a namespace that was replaced at or before `stamp`, reading about `bytes` of it.
 * `from` is empty at first, says where the next call continues, and is empty again at the end. */
MUST_USE err_t storage_trim_history(struct storage *store, uint32_t ns, uint64_t stamp,
                                    size_t bytes, struct buf *from, struct err *e);

/* Returns the budget that compactions, backups, and the functions of this file follow. Any thread. */
struct env_budget *storage_budget(struct storage *store);
/* BULK lane, about once a second. Starts the engine's compactions that free the space of deleted rows. */
void storage_reclaim(struct storage *store, bool disk_full);
/* Any thread. Returns true while storage_reclaim() has rows of dropped namespaces left to delete. */
bool storage_has_hidden_rows(const struct storage *store);
/* Any thread. Returns true while a compaction would keep rows that a snapshot has, or that are only hidden. */
bool storage_keeps_old_rows(const struct storage *store);
/* Any thread. Requests a full compaction (engine.h), which the next calls of storage_reclaim() carry out. */
void storage_compact(struct storage *store);
struct storage_compaction {
    bool was_requested;   /* since the store was opened */
    bool running;         /* a requested compaction has not ended */
    uint64_t lacks_bytes; /* `full_lacks_bytes` of struct engine_reclaim */
};
struct storage_compaction storage_compaction(struct storage *store); /* any thread */

/* Measures the range, which means reading all of it: BULK or READ lane. `ret` is unchanged after an
 * error. Otherwise the caller frees it. */
MUST_USE err_t storage_measure(struct storage *store, const struct storage_range *range,
                               struct storage_size *ret, struct err *e);
/* The same, but reads only about a tenth of the rows, if the result is then within an eighth of `expected` bytes; 0: it
 * reads all. `modes` has a struct mode for the id of each namespace. Without it, the tombstones and heads of the modes
 * txn and eventual count as live, as they do in storage_measure(). */
struct map;
MUST_USE err_t storage_estimate(struct storage *store, const struct storage_range *range,
                                const struct map *modes, uint64_t expected,
                                struct storage_size *ret, struct err *e);

/* After storage_apply_run(): how an entry has changed the size of its region. */
struct storage_growth storage_apply_growth(const struct storage_apply *apply, uint32_t slot);
/* Saves the region layer's record of a replica's size, which is copied. It is deleted with the replica's metadata.
 * ERR_NOMEM. */
MUST_USE err_t storage_apply_size(struct storage_apply *apply, uint64_t region,
                                  struct bytes record);
/* Sets `ret` to that record; empty: there is none. Reads the disk. */
MUST_USE err_t storage_saved_size(struct storage *store, uint64_t region, struct buf *ret,
                                  struct err *e);

/* Calls `each` with the encoded keys of the range, in their order, until it returns false. `raw`: the key has a raw
 * row; `versioned`: it has a versioned row or a tombstone. BULK or READ lane. */
MUST_USE err_t storage_each_key(struct storage *store, const struct storage_range *range,
                                bool (*each)(void *user, struct bytes key, bool raw,
                                             bool versioned),
                                void *user, struct err *e);

/* Computes a digest of the range's rows. It is equal on all replicas that have applied the same
 * entries. Reads the whole range. */
MUST_USE err_t storage_digest_range(struct storage *store, const struct storage_range *range,
                                    struct digest *ret, struct err *e);

/* Sets `*ret` to a namespace in [first, last] that one of the region's recorded results names (apply/sessions.h); 0:
 * there is none. Any thread may call it. It reads the disk. */
MUST_USE err_t storage_find_results(struct storage *store, uint64_t region, uint32_t first,
                                    uint32_t last, uint32_t *ret, struct err *e);

/* ERR_DISK_FULL: the engine is paused (engine.h), so work that can wait must write no rows. */
MUST_USE err_t storage_check_pause(struct storage *store, struct err *e);
