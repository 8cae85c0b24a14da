/* Shared by the files engine_rocks*.c. Include <rocksdb/c.h> first. */
#pragma once

#include <stdatomic.h>

#include "engine_front.h"
#include "garbage.h"
#include "storage/engine.h"

enum { ROCKS_LEVELS = 7, ROCKS_LEVEL0_FILES = 8 /* RocksDB compacts level 0 at this many files */ };
/* From this scale on, level 0 is compacted later. That saves rewrites of the next level, but reads have more files. */
enum { ROCKS_LATE_SCALE = 3, ROCKS_LATE_FILES = 12 };
/* The debt (engine_stats) begins and is full at these numbers of files in level 0. RocksDB delays writes later. */
enum {
    ROCKS_DEBT_FILES = 20,
    ROCKS_FULL_DEBT_FILES = 36,
    ROCKS_DELAY_FILES = 48,
    ROCKS_STOP_FILES = 64
};

/* The sizes of the LSM tree. A large store multiplies them by rocks_space.scale, and so needs fewer levels. */
struct rocks_sizes {
    uint64_t memtable; /* of one family */
    uint64_t flush;    /* of drained tables, after which limit_memtables() causes a flush */
    /* RocksDB compacts the level after level 0 at between a tenth of this size and all of it: about a full level 0. */
    uint64_t level;
    uint64_t file, compaction; /* not multiplied; about the most that one compaction reads */
    bool is_fitted;            /* to a small disk: as that fills, `level` and `flush` shrink too */
    unsigned scale_max;
};
#define ROCKS_BACKGROUND_ERRORS "rocksdb.background-errors"
#define ROCKS_FILES_BYTES       "rocksdb.live-sst-files-size"
#define ROCKS_SNAPSHOTS         "rocksdb.num-snapshots"

/* The state of engine_rocks_reclaim(). */
struct rocks_space {
    /* The last survey of the files, and the calls since. `versions` and memtable `rows` are sums of all families. */
    struct rocks_surveyed {
        uint64_t versions, rows;
        unsigned files, calls;
    } surveyed;
    /* calls since a memtable of the family began to hide rows in files; 0: it hides none */
    unsigned hiding_for[ENGINE_FAMILIES];
    uint64_t flushes;              /* engine.flushes at the last call: a flush ends `hiding_for` */
    bool merging[ENGINE_FAMILIES]; /* merge_for_reads() waits for its flush */
    /* when RocksDB compacts a family's level 0: at ROCKS_LEVEL0_FILES or ROCKS_LATE_FILES, at one file, or never */
    _Atomic enum rocks_level0 {
        LEVEL0_NORMAL,
        LEVEL0_LATE,
        LEVEL0_EAGER,
        LEVEL0_HELD
    } level0[ENGINE_FAMILIES];
    _Atomic bool is_held[ENGINE_FAMILIES]; /* RocksDB begins no compaction at all */
    _Atomic uint64_t
        level_bytes[ENGINE_FAMILIES]; /* `usual_level_bytes`; more while room is short */
    _Atomic unsigned scale;
    _Atomic uint64_t usual_level_bytes,
        flush_bytes; /* as in rocks_sizes, for this store and disk */
    /* Any flush or compaction may begin a new manifest, which lists the first and last key of each file. */
    _Atomic uint64_t manifest_bytes;
    uint64_t running_bytes; /* the most that a compaction may write that has not ended */
    _Atomic uint64_t
        claimed_bytes; /* the same for other threads; 0 while there is plenty of room */
    /* the sums of the files without statistics: guess_statistics() */
    struct rocks_unknown {
        uint64_t bytes, puts, deletions;
    } unknown[ENGINE_FAMILIES][ROCKS_LEVELS];
    /* merge_small_files() has worked on this run for `calls` calls, and is done with those of lower numbers */
    struct rocks_merge {
        uint64_t run;
        unsigned calls;
    } small[ENGINE_FAMILIES];
    /* A scan has found too many rows for the free space. None follows for `calls` calls, unless the files change. */
    struct {
        unsigned calls;
        uint64_t version;
    } scanned[ENGINE_FAMILIES];
    /* A full compaction waits until `batch` is durable. Then it moves the files down level by level. */
    struct {
        uint64_t batch;
        int level;
        uint64_t
            newest; /* files with greater numbers were written after the work on `level` began; 0: not begun */
        uint64_t newest_before; /* the same for level 0 */
    } full;
};

/* Rows and blocks share config.block_cache_bytes. Blocks get all that rows do not use. */
struct rocks_caches {
    struct row_cache *rows; /* the same as in struct engine_front */
    rocksdb_cache_t *blocks;
    uint64_t bytes;
    _Atomic uint64_t lent_bytes; /* as in struct engine_reclaim */
    _Atomic uint64_t left_mib;   /* what the capacity of `blocks` leaves to that and to `rows` */
};

enum { ROCKS_RELEASED_MAX = 2048 };
/* For engine_ops.release_history. A slot keeps its namespace; one that finds no free slot is not released. */
struct rocks_released {
    _Atomic uint32_t ns; /* 0: free */
    _Atomic uint64_t stamp;
};

struct engine {
    struct engine_front front;
    struct env *env;
    struct env_lock *lock; /* for `front`, and for waiting in pause_for() */
    bool is_closing;       /* needs `lock`: compactions may no longer use `handles` */
    int jobs;
    rocksdb_t *db;
    /* known families in the order of enum engine_family, then unknown ones */
    rocksdb_column_family_handle_t **handles;
    size_t handle_count;
    /* `probing`: while writes are stalled, a write returns an error instead of waiting */
    rocksdb_writeoptions_t *writing, *probing;
    rocksdb_writebatch_t *no_rows;
    /* The empty batch of the last drain; may be NULL. A new one would have to grow into fresh pages. */
    rocksdb_writebatch_t *_Atomic spare;
    struct rocks_sizes sizes;
    _Atomic uint64_t flushes; /* how often `durable` has risen */
    /* `cached`: without disk I/O; `persisted`: only what survives a crash */
    rocksdb_readoptions_t *reading, *cached, *persisted;
    rocksdb_options_t *file_options; /* for the data files that are ingested */
    _Atomic uint64_t durable;        /* the highest number that rocks_durable() has read */
    /* how much was read of each family since its files were merged for that reason: merge_for_reads() */
    _Atomic uint64_t read_bytes[ENGINE_FAMILIES];
    _Atomic uint64_t scans[ENGINE_FAMILIES]; /* since the last needs_flush() */
    /* After an error, a compaction may outlive `env` and the store. So the budget is here. */
    struct env_budget budget;
    struct env_pace pace;          /* each compaction begins with a copy */
    _Atomic unsigned slowdown_max; /* of compactions */
    char *path;
    struct rocks_caches caches;
    struct rocks_space space;
    _Atomic uint64_t
        harmless_errors; /* of ROCKS_BACKGROUND_ERRORS: RocksDB took writes after them */
    struct {
        struct err cause; /* set once, before front.tables.is_paused */
        _Atomic unsigned calm_calls;
        bool keeps_spare; /* `reclaim` was called */
    } pause;
    /* a bit for each level that may have range tombstones: engine_rocks_scan.c */
    _Atomic unsigned tombstone_levels[ENGINE_FAMILIES];
    struct rocks_released released[ROCKS_RELEASED_MAX];
};

/* ---- engine_rocks.c ---- */

/* Begins a flush of all families, and does not wait for it. Does nothing while writes are stalled. Any thread.
 * ERR_DISK_FULL, ERR_NOMEM: nothing was done. */
MUST_USE err_t engine_rocks_request_flush(struct engine *engine, struct err *e);

/* Returns the error of a failed flush or compaction that has stopped RocksDB. ERR_DISK_FULL: the engine is paused. */
MUST_USE err_t engine_rocks_check_background(struct engine *engine, struct err *e);

/* Sets the error to "<what>: RocksDB: <text>", frees `text`, and returns the kind of the error. */
err_t engine_rocks_error(struct err *e, char *text, const char *what);

/* Turns off RocksDB's performance counters for this thread. They take a twelfth of the CPU time of a put or a get. */
static inline void engine_rocks_disable_perf_counters(void)
{
    rocksdb_set_perf_level(rocksdb_disable);
}

/* ---- engine_rocks_scan.c: as in struct engine_back and struct engine_ops ---- */

err_t engine_rocks_scan(struct engine *engine, const struct engine_scan *scan,
                        struct engine_iter **ret, struct err *e);
bool engine_rocks_iter_next(struct engine_iter *iter, struct bytes *key, struct bytes *value);
void engine_rocks_iter_skip(struct engine_iter *iter, struct bytes key);
err_t engine_rocks_iter_error(struct engine_iter *iter, struct err *e);
void engine_rocks_iter_move(struct engine_iter *iter, struct bytes start, struct bytes end);
void engine_rocks_iter_close(struct engine_iter *iter);
struct engine_snapshot *engine_rocks_snapshot(struct engine *engine);
void engine_rocks_snapshot_free(struct engine *engine, struct engine_snapshot *snapshot);
/* Returns the sums of the statistics of a level's files, for rocksdb_free(). NULL: a file cannot be read. */
char *engine_rocks_level_properties(struct engine *engine, enum engine_family family, int level);
/* Sets `tombstone_levels` of the family. Call it at the open, and again while that is not 0. One thread at a time. */
void engine_rocks_find_tombstones(struct engine *engine, enum engine_family family);
/* Returns true if the iterator has a snapshot of its own. */
bool engine_rocks_iter_has_snapshot(const struct engine_iter *iter);

/* ---- engine_rocks_files.c: as in struct engine_ops ---- */

err_t engine_rocks_file_new(struct engine *engine, const char *path, struct engine_file **ret,
                            struct err *e);
err_t engine_rocks_file_put(struct engine_file *file, struct bytes key, struct bytes value,
                            struct err *e);
err_t engine_rocks_file_finish(struct engine_file *file, struct err *e);
void engine_rocks_file_free(struct engine_file *file);
err_t engine_rocks_ingest(struct engine *engine, enum engine_family family, const char *path,
                          struct err *e);
uint64_t engine_rocks_bytes_within(struct engine *engine, enum engine_family family,
                                   struct bytes start, struct bytes end);
/* Opens up to `most` data files. Returns an error if the statistics of any file cannot be read. */
MUST_USE err_t engine_rocks_open_files(struct engine *engine, uint32_t most, struct err *e);
size_t engine_rocks_files_within(struct engine *engine, enum engine_family family,
                                 struct bytes start, struct bytes end);
err_t engine_rocks_drop_files(struct engine *engine, enum engine_family family, struct bytes start,
                              struct bytes end, struct err *e);

/* ---- engine_rocks_clone.c: as in struct engine_ops ---- */

err_t engine_rocks_clone(struct engine *engine, const char *path, const char *errors,
                         struct buf *spans, struct err *e);
void engine_rocks_keep_files(struct engine *engine); /* engine_config.keeps_files */
/* Links the abandoned files that were put back: RocksDB deletes them at an open, and after a failed job. */
void engine_rocks_keep_abandoned(struct engine *engine);

/* ---- engine_rocks_options.c ---- */

enum {
    ROCKS_TICK_BYTES = 1 << 20,                                 /* write buffer of family `tick` */
    ROCKS_FILL_BYTES = ROCKS_TICK_BYTES + ROCKS_TICK_BYTES / 4, /* a value that fills it */
};

MUST_USE err_t engine_rocks_caches_init(struct rocks_caches *caches, struct env *env,
                                        const struct engine_config *config, struct err *e);
void engine_rocks_caches_free(struct rocks_caches *caches);
/* Called when the cache of rows may have changed its size. Any thread. */
void engine_rocks_caches_balance(struct rocks_caches *caches);

/* Returns the number of flushes and compactions that may run at once. */
int engine_rocks_jobs(const struct engine_config *config);
/* Returns the limit for the tables and memtables of all families in a small store. */
uint64_t engine_rocks_memtable_bytes(const struct engine_config *config);
struct rocks_sizes engine_rocks_sizes(const struct engine_config *config);

/* The options of the families. */
struct rocks_options {
    rocksdb_options_t *plain;
    /* `tick`: when its write buffer is full, RocksDB flushes all families. engine_rocks.c fills the buffer to start a
     * flush, so it is small. */
    rocksdb_options_t *tick;
    /* `default`, `cas` and `meta`: these get most reads of single keys, and most of the keys are in no memtable. Bloom
     * filters save the search in each memtable, which is a third of the CPU time of a get. */
    rocksdb_options_t *filtered;
    /* `history`: it is only scanned, so its memtable has no bloom filter. Its compactions drop old rows. */
    rocksdb_options_t *history;
};

/* Sets the options of all families. `atomic`: a flush writes the memtables of all families together. */
MUST_USE err_t engine_rocks_options_init(struct rocks_options *all,
                                         const struct engine_config *config, bool atomic,
                                         rocksdb_cache_t *cache, struct err *e);
void engine_rocks_options_free(struct rocks_options *all);
rocksdb_options_t *engine_rocks_options_of(const struct rocks_options *all,
                                           enum engine_family family);

/* ---- engine_rocks_pace.c ---- */

/* Gives flushes and compactions the priority of a BULK lane. Call it before RocksDB is opened. */
MUST_USE err_t engine_rocks_start_compaction_threads(struct env *env,
                                                     const struct engine_config *config,
                                                     struct err *e);
/* Sizes the pools of the process. New threads get the caller's priority. `is_serial`: one compaction runs at a time. */
void engine_rocks_set_threads(int jobs, bool is_serial);
/* Lets the compactions of the families with these options pause, from the first engine_rocks_pace_update() on. */
void engine_rocks_pace_open(struct engine *engine, const struct rocks_options *all);
struct env_budget *engine_rocks_budget(struct engine *engine);
void engine_rocks_release_history(struct engine *engine, uint32_t ns, uint64_t stamp);
/* Called about every second, with the most files that a family has in level 0. Any thread. */
void engine_rocks_pace_update(struct engine *engine, uint64_t level0_files, bool stalled);

/* ---- engine_rocks_stats.c ---- */

/* Return a numeric property of the database, or its sum over all families; 0 if it cannot be read. */
uint64_t engine_rocks_property(struct engine *engine, const char *name);
uint64_t engine_rocks_property_sum(struct engine *engine, const char *name);
static inline uint64_t engine_rocks_cf_property(struct engine *engine, size_t family,
                                                const char *name)
{
    uint64_t value = 0;
    return rocksdb_property_int_cf(engine->db, engine->handles[family], name, &value) == 0 ? value
                                                                                           : 0;
}
/* Returns the size of the memtables, and of the tables that will follow them. */
uint64_t engine_rocks_unflushed_bytes(struct engine *engine);
/* Returns the files of a family. The caller frees `files`; their keys point into `all`. */
struct garbage_tree engine_rocks_tree(struct engine *engine, enum engine_family family,
                                      const rocksdb_livefiles_t *all);
/* As in struct engine_ops. */
void engine_rocks_stats(struct engine *engine, struct engine_stats *ret);

/* ---- engine_rocks_pause.c ---- */

/* Changes the options of the database, and returns those for the unused family `raft_log`. The caller destroys them. */
rocksdb_options_t *engine_rocks_pause_options(const struct rocks_options *all, int jobs);
/* Passes on the error with which RocksDB has refused a write. A shortage pauses the engine, and gives ERR_DISK_FULL. */
err_t engine_rocks_pause_if_short(struct engine *engine, err_t rc, const struct err *cause,
                                  struct err *e);
/* Keep space for the next open, if so much is free; and free it before an open on a full disk. */
void engine_rocks_keep_spare(struct engine *engine, uint64_t least_free);
void engine_rocks_release_spare(struct engine *engine);
/* As `reclaim` and `stats` in struct engine_ops. */
void engine_rocks_reclaim_or_wait(struct engine *engine, struct engine_reclaim *r);
void engine_rocks_stats_with_pause(struct engine *engine, struct engine_stats *ret);

/* ---- engine_rocks_space.c ---- */

/* Returns how many bytes the disk lacks for `bytes`, and for a flush beside them. */
uint64_t engine_rocks_lacking(struct engine *engine, uint64_t bytes);
/* Called before the database is opened. Changes the options. */
void engine_rocks_space_open(struct engine *engine, const struct rocks_options *all, bool holds);
/* As in struct engine_ops. */
void engine_rocks_reclaim(struct engine *engine, struct engine_reclaim *r);
