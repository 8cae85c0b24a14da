/* What both engines do first in writes and reads: they cache rows, hide deleted ranges, and collect new rows.
 *
 *   engine_ops --> engine_front_*() --> row_cache.h, hidden.h
 *                        '------------> write_back.h --> struct engine_back: RocksDB, or the rows in memory
 *
 * So the simulators run the same code as a node does. The life of a hidden range:
 *
 *   del_range    [ a ............ z )          reads skip it; a row of the family `tick` records it
 *   put k        [ a .. k )  [ k0 z )          the new row is not hidden
 *   drop_files   the same                      rows below may vanish or come back, unseen
 *   sweep            [ d k ) [ k0 z )          one batch deletes the first rows, and shortens the range
 *
 * A reader takes the set of hidden ranges before it opens the rows, and a writer publishes a new set after it has
 * written the rows. So a range is visible again only to readers that also see its deletes. */
#pragma once

#include "hidden.h"
#include "row_cache.h"
#include "storage/engine.h"
#include "write_back.h"

/* A hidden range in the family `tick`:    'x' | family u8 | end  ->  start */
enum { ENGINE_HIDDEN_MARK = 'x' };

struct engine_scan {
    const struct engine_snapshot *snapshot; /* NULL: the newest rows */
    enum engine_family family;
    struct bytes start, end;
    bool down;    /* from the last row to the first */
    bool is_bulk; /* as in scan_at */
};

/* These functions of struct engine_ops, without the cache and the tables, and with the rows of hidden ranges. */
struct engine_back {
    /* Writes the newest version of each row at once, as all batches up to `n`. The rows of the family `tick` are among
     * them. One thread at a time, beside all other functions. */
    err_t (*write)(struct engine *engine, const struct row_tree *rows, uint64_t n, struct err *e);
    err_t (*ingest)(struct engine *engine, enum engine_family family, const char *path,
                    struct err *e);
    err_t (*drop_files)(struct engine *engine, enum engine_family family, struct bytes start,
                        struct bytes end, struct err *e);
    err_t (*get)(struct engine *engine, enum engine_family family, struct bytes key,
                 bool cached_only, struct buf *ret, struct err *e);
    err_t (*scan)(struct engine *engine, const struct engine_scan *scan, struct engine_iter **ret,
                  struct err *e);
    bool (*iter_next)(struct engine_iter *iter, struct bytes *key, struct bytes *value);
    /* The next row is the first one at or after `key`; downwards, the last one before it. `key` is not empty, unless
     * the scan goes down. */
    void (*iter_skip)(struct engine_iter *iter, struct bytes key);
    err_t (*iter_error)(struct engine_iter *iter, struct err *e);
    void (*iter_move)(struct engine_iter *iter, struct bytes start, struct bytes end);
    void (*iter_close)(struct engine_iter *iter);
    struct engine_snapshot *(*snapshot)(struct engine *engine);
    void (*snapshot_free)(struct engine *engine, struct engine_snapshot *snapshot);
};

/* The first field of each struct engine. The engine sets the first three fields, and frees `rows` and `lock`. */
struct engine_front {
    const struct engine_back *back;
    struct row_cache *rows;
    struct env_lock *lock; /* for sharing and replacing `hidden` */
    struct write_back tables;
    struct hidden *_Atomic hidden;
    _Atomic uint64_t hides; /* how often `hidden` has grown */
    /* how often it has shrunk, or files were dropped: a sweep that began before is out of date */
    _Atomic uint64_t changes;
    _Atomic unsigned snapshots; /* open ones */
    struct guard *guard;        /* that the store has put before the engine (guard.h) */
};

/* The first field of each struct engine_iter. */
struct engine_front_iter {
    struct write_back_scan rows;
    struct hidden *hidden;
    bool has_ended, was_checked; /* iter_next has returned false; iter_error was called */
};

/* The first field of each struct engine_snapshot. */
struct engine_front_snapshot {
    struct write_back_view tables;
    struct hidden *hidden;
};

/* True for the families in which ranges can be deleted. */
static inline bool engine_has_user_rows(enum engine_family family)
{
    return family == ENGINE_DEFAULT || family == ENGINE_CAS || family == ENGINE_META ||
           family == ENGINE_HISTORY;
}

/* The last steps of an open. `last`: the last batch. `memory_bytes`: config.memtable_bytes, or its default. */
MUST_USE err_t engine_front_open(struct engine *engine, struct env *env, uint64_t last,
                                 uint64_t memory_bytes, struct err *e);
MUST_USE err_t engine_front_read_hidden(struct engine *engine, const struct engine_config *config,
                                        struct err *e);
void engine_front_free(struct engine_front *front);
/* The first step of a flush. After an error the process must exit. */
MUST_USE err_t engine_front_drain_all(struct engine *engine, struct err *e);

/* As in struct engine_ops. */
struct engine_batch *engine_front_batch_new(struct engine *engine);
void engine_front_batch_free(struct engine_batch *batch);
size_t engine_front_batch_bytes(const struct engine_batch *batch);
void engine_front_batch_clear(struct engine_batch *batch);
void engine_front_put(struct engine_batch *batch, enum engine_family family, struct bytes key,
                      struct bytes value);
void engine_front_del(struct engine_batch *batch, enum engine_family family, struct bytes key);
void engine_front_del_range(struct engine_batch *batch, enum engine_family family,
                            struct bytes start, struct bytes end);
err_t engine_front_write(struct engine *engine, struct engine_batch *batch, uint64_t n,
                         struct err *e);
enum engine_backlog engine_front_backlog(struct engine *engine);
err_t engine_front_drain(struct engine *engine, struct err *e);
err_t engine_front_last(struct engine *engine, uint64_t *n, struct err *e);
err_t engine_front_ingest(struct engine *engine, enum engine_family family, const char *path,
                          struct err *e);
err_t engine_front_drop_files(struct engine *engine, enum engine_family family, struct bytes start,
                              struct bytes end, struct err *e);
bool engine_front_find_hidden(struct engine *engine, enum engine_family family, struct bytes start,
                              struct bytes end, struct engine_hidden *ret);
err_t engine_front_sweep(struct engine *engine, struct engine_batch *batch,
                         enum engine_family family, struct bytes start, struct bytes end,
                         struct engine_sweep *sweep, struct err *e);
err_t engine_front_get(struct engine *engine, enum engine_family family, struct bytes key,
                       bool cached_only, struct buf *ret, struct err *e);
err_t engine_front_scan(struct engine *engine, enum engine_family family, struct bytes start,
                        struct bytes end, struct engine_iter **ret, struct err *e);
err_t engine_front_scan_down(struct engine *engine, enum engine_family family, struct bytes start,
                             struct bytes end, struct engine_iter **ret, struct err *e);
err_t engine_front_scan_at(struct engine *engine, const struct engine_snapshot *snapshot,
                           enum engine_family family, struct bytes start, struct bytes end,
                           struct engine_iter **ret, struct err *e);
bool engine_front_iter_next(struct engine_iter *iter, struct bytes *key, struct bytes *value);
err_t engine_front_iter_error(struct engine_iter *iter, struct err *e);
void engine_front_iter_move(struct engine_iter *iter, struct bytes start, struct bytes end);
void engine_front_iter_close(struct engine_iter *iter);
struct engine_snapshot *engine_front_snapshot(struct engine *engine);
void engine_front_snapshot_free(struct engine *engine, struct engine_snapshot *snapshot);

/* The members of struct engine_ops that are the same for both engines. */
#define ENGINE_FRONT_OPS                                                                           \
    .batch_new = engine_front_batch_new, .batch_free = engine_front_batch_free,                    \
    .batch_clear = engine_front_batch_clear, .put = engine_front_put, .del = engine_front_del,     \
    .del_range = engine_front_del_range, .batch_bytes = engine_front_batch_bytes,                  \
    .write = engine_front_write, .backlog = engine_front_backlog, .drain = engine_front_drain,     \
    .last = engine_front_last, .ingest = engine_front_ingest,                                      \
    .drop_files = engine_front_drop_files, .find_hidden = engine_front_find_hidden,                \
    .sweep = engine_front_sweep, .get = engine_front_get, .scan = engine_front_scan,               \
    .scan_down = engine_front_scan_down, .iter_next = engine_front_iter_next,                      \
    .iter_error = engine_front_iter_error, .iter_move = engine_front_iter_move,                    \
    .iter_close = engine_front_iter_close, .snapshot = engine_front_snapshot,                      \
    .snapshot_free = engine_front_snapshot_free, .scan_at = engine_front_scan_at
