/* The interface to the storage engine, which stores the rows that log entries write when they are applied.
 *
 *   write(n) write(n+1) write(n+2)          batches, numbered by the store, one writer, atomic over all families
 *   |<-- durable() = n -->|<- a crash may undo the newest of these ->|
 *
 * A crash may undo the newest batches, but never a part of one. durable() returns the number of the last batch that
 * survives a crash. The write-ahead log keeps the entries of all later batches, and a start applies them again.
 *
 * New rows wait in a table, which all reads see, until `drain` or `flush` passes them on (write_back.h).
 *
 * A deleted range is hidden at first: reads skip it, until drop_files and sweep have removed its rows. The family
 * `tick` records the hidden ranges. It belongs to the engine, so a copy of all rows into a new engine leaves `tick`
 * out. The copy needs no record, because scans return no hidden row.
 *
 * A data file that is damaged, cut off, missing or unreadable gives ERR_CORRUPTION, and never a wrong or short
 * result. If a compaction meets it, `durable`, `flush` and `drain` return that error.
 *
 * If a flush runs out of disk space or another resource, RocksDB's engine pauses until it is opened again. Reads and
 * writes go on, but the rows stay in memory, so the writer must limit them. `flush` and `ingest` give ERR_DISK_FULL.
 *
 * There are two engines: engine_rocks.c (RocksDB without its own log), and engine_mem.c for tests and the simulator.
 * They pass the same tests (engine_contract.c).
 *
 * Threads: the loop thread calls open. Only one thread at a time may call write or close. Any thread may call the other
 * functions, but only one at a time may flush, or use the same batch or iterator. */
#pragma once

#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "env/env.h"

/* Column families, with their names in RocksDB; layout.h has the format of their rows. The numbers never change,
 * because files of the memory engine contain them. */
enum engine_family {
    ENGINE_DEFAULT,    /* "default"     raw values */
    ENGINE_CAS,        /* "cas"         versioned values */
    ENGINE_RAFT_LOG,   /* "raft_log"    unused: the write-ahead log has the entries */
    ENGINE_RAFT_STATE, /* "raft_state"  applied index and metadata of each region */
    ENGINE_META,       /* "meta"        namespaces, the TSO window, tombstones of versioned keys */
    ENGINE_SYSTEM,     /* "system"      the system namespace: each version of a key is a row */
    ENGINE_TICK, /* "tick"        the number of the last batch, which durable() reads; hidden ranges */
    ENGINE_SESSIONS, /* "sessions"    deduplication records of exactly-once writes */
    ENGINE_HISTORY,  /* "history"     replaced rows of txn namespaces */
    ENGINE_FAMILIES
};
const char *engine_family_name(enum engine_family family);

/* For the parameter `cached_only` of a read. */
enum { ENGINE_READ_DISK = false, ENGINE_CACHED_ONLY = true };

struct engine;
struct engine_batch; /* puts and deletes; if a key has several, the last one counts */
struct engine_iter;
struct engine_file;     /* a data file that is being written, outside of the database */
struct engine_snapshot; /* all rows as they were at one moment */

enum { ENGINE_MEMTABLE_BYTES = 64 << 20, ENGINE_DEBT_MAX = 100 };

struct engine_config {
    const char *path;           /* the store's db/ directory */
    bool create;                /* set only to initialize a store, never at a start */
    uint64_t block_cache_bytes; /* 0: 64 MiB */
    /* for the rows that are only in memory: in tables and memtables. 0: 64 MiB, or 1 MiB for engine_mem.
     * RocksDB uses more than ENGINE_MEMTABLE_BYTES only in a large store. */
    uint64_t memtable_bytes;
    uint64_t
        file_bytes; /* of a data file; the sizes of the levels follow from it. 0: 64 MiB, or less on a small disk */
    uint32_t background_jobs; /* flushes and compactions at a time; below 3 means 3 */
    /* how many data files may be open at once; 0: no limit. A start reads the properties of all */
    uint32_t open_files_max;
    /* For copying the readable rows out of a damaged engine: open succeeds in spite of damaged or missing data files,
     * and nothing changes them. Only gets, scans, `last`, `clone` and `close` may follow. `last` is 0 if it cannot be
     * read. A hidden range whose record cannot be read is visible: its rows belong to a dropped namespace. */
    bool salvages;
    /* RocksDB takes a manifest that is cut off for an older one, and deletes the newer data files. With this option,
     * open first links all files into the subdirectory ENGINE_FOUND, if the disk allows. The caller deletes it. */
    bool keeps_files;
    bool holds_compactions; /* until the first `reclaim` without `holds` */
};
#define ENGINE_FOUND "found"

/* A hidden range. */
struct engine_hidden {
    struct buf start, end;
    uint64_t batch; /* when this one is durable, no crash shows a row of the range again */
};

static inline void engine_hidden_free(struct engine_hidden *range)
{
    buf_free(&range->start);
    buf_free(&range->end);
}

/* The limit and the results of `sweep`. */
struct engine_sweep {
    size_t rows_max;
    size_t rows, bytes; /* that the batch deletes */
};

struct engine_stats {
    uint64_t approximate_bytes; /* size of data files and memtables */
    uint64_t history_bytes;     /* the part of it in family `history`; only with RocksDB */
    uint64_t memtable_bytes, block_cache_bytes, sst_files, running_compactions, running_flushes;
    uint64_t unflushed_bytes;    /* of the rows that a flush would write */
    uint64_t background_errors;  /* failed flushes and compactions */
    const struct err *paused_by; /* NULL: the engine is not paused. Valid until it is closed */
    bool may_reopen;             /* it is paused, and `reclaim` has found room */
    bool stalled;                /* writes are delayed or stopped */
    uint64_t flushes;            /* since the open */
    unsigned levels; /* level 0 and the others that have files, in the family with the most */
    /* How far compactions are behind. Above 0 writers should slow down, and at ENGINE_DEBT_MAX they should stop. */
    unsigned debt;
};

/* The arguments and results of `reclaim`. The caller keeps it between calls, and begins with {0}. */
struct engine_reclaim {
    bool disk_full; /* frees space sooner, and also where that is expensive */
    bool holds;     /* the compactions that `open` has held stay held */
    /* A full compaction frees the space of all rows that were deleted or replaced before it began, unless a snapshot
     * or an iterator has them. The caller sets BEGIN; the engine sets RUNNING, and NONE at the end. */
    enum { ENGINE_FULL_NONE, ENGINE_FULL_BEGIN, ENGINE_FULL_RUNNING } full;
    uint64_t
        lacks_bytes; /* a compaction was left out, because it needs this much more free space */
    uint64_t
        full_lacks_bytes; /* the same for the latest full compaction; kept until the next one begins */
    /* For disk_account_looked(). */
    uint64_t compaction_bytes, second_bytes, unflushed_bytes;
    bool is_busy;
    uint64_t lent_bytes; /* of block_cache_bytes, which the caller uses for something else */
};
enum { ENGINE_LENDS = 3 }; /* the cache shrinks by at most its size divided by this */

/* The rows that wait for `drain`. */
enum engine_backlog {
    ENGINE_BACKLOG_PAUSED = -1, /* a drain would do nothing */
    ENGINE_BACKLOG_NONE,
    ENGINE_BACKLOG_SOME, /* a drain in about a second is soon enough */
    ENGINE_BACKLOG_DUE,  /* a second table has begun, or is about to */
    ENGINE_BACKLOG_FULL, /* that one is full too: a write waits for the drain, or does it itself */
};

struct engine_ops {
    const char *name; /* "rocks", "mem" */
    /* Returns the budget of the engine's own background work. NULL instead of a function: it has none. */
    struct env_budget *(*budget)(struct engine *engine);
    /* Opens the database. With `create`, creates it if there is none; then the caller must sync the parent directory.
     * Adds missing families, and keeps unknown ones. ERR_NOT_FOUND: no directory; ERR_DATA_LOSS: the file CURRENT is
     * missing, and there are data files or `create` is not set; ERR_CORRUPTION; ERR_LOCKED. */
    err_t (*open)(struct env *env, const struct engine_config *config, struct engine **ret,
                  struct err *e);
    /* Closes the database without a flush: batches that are not durable may be lost, and the next start applies their
     * entries again. If a flush or compaction has failed, and not for damage or a shortage, close leaves the database
     * open, and the process must exit. */
    void (*close)(struct engine *engine);

    /* For an engine that `salvages`. Fills the empty directory `path` with a database that lacks the data files which
     * the text `errors` names, and shares the others. Adds their spans to `spans` (holes.h): there its rows are
     * wrong. */
    err_t (*clone)(struct engine *engine, const char *path, const char *errors, struct buf *spans,
                   struct err *e);

    /* Returns an empty batch. Aborts if out of memory: small allocations do not fail in practice. */
    struct engine_batch *(*batch_new)(struct engine *engine);
    void (*batch_free)(struct engine_batch *batch);
    void (*batch_clear)(struct engine_batch *batch);
    void (*put)(struct engine_batch *batch, enum engine_family family, struct bytes key,
                struct bytes value);
    void (*del)(struct engine_batch *batch, enum engine_family family, struct bytes key);
    /* Deletes the keys in [start, end), which must not be empty, by hiding the range. Only for `default`, `cas`, `meta`
     * and `history`. Each later put into the range splits it, so sweep it before it gets many rows. A read that begins
     * during the write may see the rest of the batch without this and without such puts. */
    void (*del_range)(struct engine_batch *batch, enum engine_family family, struct bytes start,
                      struct bytes end);
    size_t (*batch_bytes)(const struct engine_batch *batch);

    /* Writes the batch as number `n`, which must be the last number + 1. After an error it is unknown whether the batch
     * was written, and the process must exit. If a resource has run out (err_is_shortage), the database is not
     * damaged, and the next start can open it. */
    err_t (*write)(struct engine *engine, struct engine_batch *batch, uint64_t n, struct err *e);
    enum engine_backlog (*backlog)(struct engine *engine);
    /* Passes the oldest table of rows on, beside writes and reads. Errors as for `write`, which then fails too. */
    err_t (*drain)(struct engine *engine, struct err *e);
    /* Gets the number of the last batch, durable or not. 0: none. */
    err_t (*last)(struct engine *engine, uint64_t *n, struct err *e);
    /* Gets the number of the last durable batch. 0: none. While disk space, file descriptors or memory are short, the
     * number may lag behind. An error means that a flush or compaction has failed otherwise: the process must exit. */
    err_t (*durable)(struct engine *engine, uint64_t *n, struct err *e);
    /* Requests a flush, and waits until everything written so far is durable. For shutdown, for tests, and when the log
     * is too long. ERR_DEADLINE_EXCEEDED: there was no progress for a minute; ERR_DISK_FULL, ERR_NOMEM: there is no
     * room or no memory to begin the flush. After these three errors the engine still works. If the engine stops
     * taking rows in the middle of a drain, the flush waits for that drain without a limit. */
    err_t (*flush)(struct engine *engine, struct err *e);

    /* Writes a data file at `path`, where no file may be. It needs at least one row, in ascending order of keys.
     * file_finish makes its content durable. No error harms the engine. file_free allows NULL, and deletes nothing. */
    err_t (*file_new)(struct engine *engine, const char *path, struct engine_file **ret,
                      struct err *e);
    err_t (*file_put)(struct engine_file *file, struct bytes key, struct bytes value,
                      struct err *e);
    err_t (*file_finish)(struct engine_file *file, struct err *e);
    void (*file_free)(struct engine_file *file);
    /* Flushes, and then adds all rows of a data file at once and durably. So no crash keeps them without the earlier
     * batches. Between its first and last key nothing may be hidden, and nobody may read or write from the last batch
     * on until this returns. The file stays as it is; it may be ingested again or deleted, but not changed. Threads and
     * errors as for `flush`. */
    err_t (*ingest)(struct engine *engine, enum engine_family family, const char *path,
                    struct err *e);

    /* Estimates from the indexes of the data files how many of their bytes are in [start, end). That is after
     * compression, with deleted and replaced rows, and without new rows or unreadable files. */
    uint64_t (*bytes_within)(struct engine *engine, enum engine_family family, struct bytes start,
                             struct bytes end);
    /* Counts the data files that lie within [start, end), and that drop_files may delete. */
    size_t (*files_within)(struct engine *engine, enum engine_family family, struct bytes start,
                           struct bytes end);
    /* Deletes some of these files at once and durably, except for open iterators. Then any row of the range may be
     * missing, or be back with an older value. So the range must be durably hidden, or be deleted afterwards, also
     * after a crash. ERR_UNAVAILABLE: the files stay for now, because a snapshot is open or the engine is paused.
     * Threads and other errors as for `write`. */
    err_t (*drop_files)(struct engine *engine, enum engine_family family, struct bytes start,
                        struct bytes end, struct err *e);
    /* Finds the first hidden range within [start, end), cut to these bounds. `end.data` NULL: no end. False: there is
     * none. Otherwise the caller frees `ret`. */
    bool (*find_hidden)(struct engine *engine, enum engine_family family, struct bytes start,
                        struct bytes end, struct engine_hidden *ret);
    /* Replaces the content of the batch: it deletes the first rows of that range, and shortens the range. Add nothing
     * to it. It changes no visible row, and does nothing if it is out of date when it is written. ERR_NOT_FOUND, which
     * leaves `e` unchanged: nothing is hidden there. Errors of scans: do not write the batch. */
    err_t (*sweep)(struct engine *engine, struct engine_batch *batch, enum engine_family family,
                   struct bytes start, struct bytes end, struct engine_sweep *sweep, struct err *e);

    /* Appends the value to `ret`. ERR_NOT_FOUND, which leaves `e` unchanged; ERR_CORRUPTION; ERR_UNAVAILABLE: the value
     * would have to be read from the disk, and `cached_only` forbids that. */
    err_t (*get)(struct engine *engine, enum engine_family family, struct bytes key,
                 bool cached_only, struct buf *ret, struct err *e);
    /* Like get, but sees only durable batches (RocksDB: the persisted read tier), and ignores del_range. */
    err_t (*get_durable)(struct engine *engine, enum engine_family family, struct bytes key,
                         struct buf *ret, struct err *e);

    /* Returns an iterator over the rows in [start, end) as they are now, in key order. `end.data` NULL: no end. This
     * function reads nothing from the disk; iter_next does. */
    err_t (*scan)(struct engine *engine, enum engine_family family, struct bytes start,
                  struct bytes end, struct engine_iter **ret, struct err *e);
    /* The same, in descending order. */
    err_t (*scan_down)(struct engine *engine, enum engine_family family, struct bytes start,
                       struct bytes end, struct engine_iter **ret, struct err *e);
    /* Moves to the next row. True: key and value are set, and valid until the iterator is used again. False: there are
     * no more rows, and the caller must call iter_error, because a corrupt block also ends the iteration. */
    bool (*iter_next)(struct engine_iter *iter, struct bytes *key, struct bytes *value);
    err_t (*iter_error)(struct engine_iter *iter, struct err *e);
    /* Begins anew with another range of the same rows, which costs less than a new iterator. All bounds, also those
     * with which the iterator was opened, must have at least one byte. */
    void (*iter_move)(struct engine_iter *iter, struct bytes start, struct bytes end);
    /* Asserts that iter_error was called if iter_next has returned false. NULL is allowed. */
    void (*iter_close)(struct engine_iter *iter);

    /* Returns a snapshot of all rows as they are now, for scan_at. The engine keeps these rows until the snapshot is
     * freed. Free it before the engine is closed. snapshot_free allows NULL. */
    struct engine_snapshot *(*snapshot)(struct engine *engine);
    void (*snapshot_free)(struct engine *engine, struct engine_snapshot *snapshot);
    /* Like scan, over the rows of the snapshot; NULL: the newest rows. Does not fill the block cache, so that it evicts
     * no blocks that other reads need. */
    err_t (*scan_at)(struct engine *engine, const struct engine_snapshot *snapshot,
                     enum engine_family family, struct bytes start, struct bytes end,
                     struct engine_iter **ret, struct err *e);

    void (*stats)(struct engine *engine, struct engine_stats *ret);
    /* Starts background work that frees the disk space of deleted and replaced rows, or makes much-read rows faster to
     * read, and does not wait for it. Call it and `durable` about once a second; one thread at a time. */
    void (*reclaim)(struct engine *engine, struct engine_reclaim *r);
    /* From now on compactions may drop the rows of family `history` in this namespace whose stamp (layout.h) is at most
     * `stamp`, also from snapshots. That costs far less than deletes. One thread at a time. May be NULL. */
    void (*release_history)(struct engine *engine, uint32_t ns, uint64_t stamp);
};

extern const struct engine_ops engine_rocks;
extern const struct engine_ops engine_mem;
