/* The disk space of RocksDB: its statistics, and compactions that free the space of deleted and replaced rows.
 *
 *   memtable --flush--> level 0 --compaction--> ... --> last level      a tombstone frees a row when it meets it
 *
 * CompactRange() would flush in a way that can split a batch (engine_rocks.c). So this file only causes automatic
 * compactions, in one of three ways, and never waits for them:
 *
 *   a file above the last level   SuggestCompactRange() marks it. It ignores the last level that has files
 *   only level 0 has files        level0_file_num_compaction_trigger is 1 for a while
 *   a file in the last level      when a snapshot is released, RocksDB rewrites such files if they have tombstones
 *
 * All decisions follow from the statistics of the files (garbage.h), so a restart forgets no deleted rows. */
#include <rocksdb/c.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine_rocks.h"
#include "garbage.h"

enum {
    GAIN_MIN = 256 << 10, /* bytes; less garbage is worth no flush and no compaction */
    /* A compaction may read this many bytes to free one. 10 is also the ratio of the sizes of two levels. */
    COST_MAX = 10,
    COST_MAX_WHEN_FULL = 100,
    /* A memtable that hides rows is flushed after this many calls, or at once when it has many tombstones: scans
     * step over each of them. */
    FLUSH_CALLS = 30,
    FLUSH_CALLS_WHEN_FULL = 3,
    FLUSH_TOMBSTONES = 10000,
    STARTS_MAX = 16, /* compactions that one call requests for a family */
    FILES_PER_PAUSE =
        1000, /* the files are examined at every (1 + files / FILES_PER_PAUSE)-th call */
};

/* ---- Statistics ---- */

uint64_t engine_rocks_property(struct engine *engine, const char *name)
{
    uint64_t value = 0;
    return rocksdb_property_int(engine->db, name, &value) == 0 ? value : 0;
}

static uint64_t family_property(struct engine *engine, size_t family, const char *name)
{
    uint64_t value = 0;
    return rocksdb_property_int_cf(engine->db, engine->handles[family], name, &value) == 0 ? value
                                                                                           : 0;
}

uint64_t engine_rocks_property_sum(struct engine *engine, const char *name)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < engine->handle_count; i++)
        sum += family_property(engine, i, name);
    return sum;
}

static uint64_t count_sst_files(struct engine *engine)
{
    uint64_t sum = 0;
    for (int level = 0; level < ROCKS_LEVELS; level++) {
        char name[64];
        snprintf(name, sizeof name, "rocksdb.num-files-at-level%d", level);
        for (size_t i = 0; i < engine->handle_count; i++) {
            char *text = rocksdb_property_value_cf(engine->db, engine->handles[i], name);
            if (text != NULL)
                sum += strtoull(text, NULL, 10);
            rocksdb_free(text);
        }
    }
    return sum;
}

void engine_rocks_stats(struct engine *engine, struct engine_stats *ret)
{
    *ret = (struct engine_stats){
        .memtable_bytes = engine_rocks_property_sum(engine, "rocksdb.cur-size-all-mem-tables"),
        .block_cache_bytes = engine_rocks_property(engine, "rocksdb.block-cache-usage"),
        .sst_files = count_sst_files(engine),
        .running_compactions = engine_rocks_property(engine, "rocksdb.num-running-compactions"),
        .running_flushes = engine_rocks_property(engine, "rocksdb.num-running-flushes"),
        .background_errors = engine_rocks_property(engine, ROCKS_BACKGROUND_ERRORS),
        .stalled = engine_rocks_property(engine, "rocksdb.is-write-stopped") != 0 ||
                   engine_rocks_property(engine, "rocksdb.actual-delayed-write-rate") != 0,
    };
    /* The size of all files. RocksDB's estimate of live data would be too low: it leaves out overlapping files of level
     * 0, and most files of a new store are such files. */
    ret->approximate_bytes =
        engine_rocks_property_sum(engine, "rocksdb.live-sst-files-size") + ret->memtable_bytes;
}

/* ---- Files ---- */

/* The work of one call for one family. */
struct family {
    struct engine *engine;
    struct engine_reclaim *request;
    enum engine_family id;
    struct garbage_tree tree;
    int last_level; /* the last one that has files */
    unsigned starts;
    bool eager; /* level 0 is to be compacted, and no other level has files */
};

/* Sets f->tree.files, which the caller frees. Their keys point into `all`. */
static void list_files(struct family *f, const rocksdb_livefiles_t *all)
{
    int count = rocksdb_livefiles_count(all);
    f->tree.base_level = (int)family_property(f->engine, f->id, "rocksdb.base-level");
    f->tree.files = calloc((size_t)count + 1, sizeof *f->tree.files);
    for (int i = 0; f->tree.files != NULL && i < count; i++) {
        if (strcmp(rocksdb_livefiles_column_family_name(all, i), engine_family_name(f->id)) != 0)
            continue;
        struct garbage_file *file = &f->tree.files[f->tree.count++];
        *file = (struct garbage_file){
            .level = rocksdb_livefiles_level(all, i),
            .number = strtoull(rocksdb_livefiles_name(all, i) + 1, NULL, 10), /* "/000123.sst" */
            .bytes = rocksdb_livefiles_size(all, i),
            .entries = rocksdb_livefiles_entries(all, i),
            .deletions = rocksdb_livefiles_deletions(all, i),
        };
        file->smallest.data =
            (const uint8_t *)rocksdb_livefiles_smallestkey(all, i, &file->smallest.len);
        file->largest.data =
            (const uint8_t *)rocksdb_livefiles_largestkey(all, i, &file->largest.len);
        f->last_level = file->level > f->last_level ? file->level : f->last_level;
    }
}

/* ---- Starting compactions ---- */

/* Returns true if the disk has room for a compaction that writes `bytes`, and for a flush beside it. One that runs out
 * of space would stop the database. */
static bool has_room(struct engine *engine, uint64_t bytes, struct engine_reclaim *r)
{
    uint64_t available,
        need = bytes + engine_rocks_property_sum(engine, "rocksdb.cur-size-all-mem-tables");
    if (!env_disk_lacks(engine->env, engine->path, need, &available))
        return true;
    r->lacks_bytes = need - available > r->lacks_bytes ? need - available : r->lacks_bytes;
    return false;
}

/* Makes RocksDB compact the file. Returns false if the disk has no room for that. */
static bool compact(struct family *f, const struct garbage_file *file)
{
    struct engine *engine = f->engine;
    const char *key = (const char *)file->smallest.data;
    char *error = NULL;
    if (!has_room(engine, garbage_cost(&f->tree, file).writes, f->request))
        return false;
    f->starts++;
    if (f->last_level == 0)
        f->eager = true;
    else if (file->level == f->last_level)
        rocksdb_release_snapshot(engine->db, rocksdb_create_snapshot(engine->db));
    else /* only its first key: its whole range would also mark all files between it and the last level */
        rocksdb_suggest_compact_range_cf(engine->db, engine->handles[f->id], key,
                                         file->smallest.len, key, file->smallest.len, &error);
    rocksdb_free(error); /* the next call tries again */
    return true;
}

static void update_eager(struct family *f)
{
    const char *name = "level0_file_num_compaction_trigger";
    char number[8], *error = NULL;
    bool *eager = &f->engine->space.eager[f->id];
    if (*eager == f->eager)
        return;
    snprintf(number, sizeof number, "%d", f->eager ? 1 : ROCKS_LEVEL0_FILES);
    rocksdb_set_options_cf(f->engine->db, f->engine->handles[f->id], 1, &name,
                           &(const char *){ number }, &error);
    if (error == NULL)
        *eager = f->eager;
    rocksdb_free(error);
}

/* Returns true if a compaction of the file changes something. Snapshots keep tombstones in the last level, and RocksDB
 * does not rewrite a file for a single one. */
static bool can_compact(const struct family *f, const struct garbage_file *file)
{
    return file->level == 0 || file->level < f->last_level ||
           (file->deletions > 1 && engine_rocks_property(f->engine, "rocksdb.num-snapshots") == 0);
}

static bool is_worth_compacting(const struct family *f, const struct garbage_file *file)
{
    uint64_t gain = garbage_gain(&f->tree, file);
    return gain >= GAIN_MIN && gain * (f->request->disk_full ? COST_MAX_WHEN_FULL : COST_MAX) >=
                                   garbage_cost(&f->tree, file).reads;
}

/* Starts the compactions of a family. Returns true if the full compaction waits for one of them. */
static bool compact_family(struct family *f)
{
    const struct rocks_space *s = &f->engine->space;
    bool waits = false;
    for (size_t i = 0; i < f->tree.count; i++) {
        const struct garbage_file *file = &f->tree.files[i];
        if (!can_compact(f, file))
            continue;
        if (file->level == s->full.level && file->number <= s->full.newest)
            waits = f->starts >= STARTS_MAX || compact(f, file) || waits;
        else if (f->starts < STARTS_MAX && is_worth_compacting(f, file))
            (void)compact(f, file);
    }
    update_eager(f);
    return waits;
}

/* ---- Starting flushes ---- */

/* `calls`: how many have passed since the last time. */
static bool needs_flush(const struct family *f, unsigned calls)
{
    struct garbage_file memtable = {
        .level = GARBAGE_MEMTABLE,
        .bytes = family_property(f->engine, f->id, "rocksdb.cur-size-active-mem-table"),
        .entries = family_property(f->engine, f->id, "rocksdb.num-entries-active-mem-table"),
        .deletions = family_property(f->engine, f->id, "rocksdb.num-deletes-active-mem-table"),
    };
    unsigned *hiding_for = &f->engine->space.hiding_for[f->id];
    *hiding_for = garbage_gain(&f->tree, &memtable) >= GAIN_MIN ? *hiding_for + calls : 0;
    return memtable.deletions >= FLUSH_TOMBSTONES ||
           *hiding_for >= (f->request->disk_full ? FLUSH_CALLS_WHEN_FULL : FLUSH_CALLS);
}

/* ---- Each call ---- */

static uint64_t newest_file(const rocksdb_livefiles_t *all)
{
    uint64_t newest = 1;
    for (int i = 0; i < rocksdb_livefiles_count(all); i++) {
        uint64_t number = strtoull(rocksdb_livefiles_name(all, i) + 1, NULL, 10);
        newest = number > newest ? number : newest;
    }
    return newest;
}

/* Examines the families with the rows of users. Sets `*flush` if one needs a flush. Returns like compact_family(). */
static bool examine(struct engine *engine, const rocksdb_livefiles_t *all, struct engine_reclaim *r,
                    bool *flush)
{
    static const enum engine_family families[] = { ENGINE_DEFAULT, ENGINE_CAS, ENGINE_META };
    bool waits = false;
    for (size_t i = 0; i < sizeof families / sizeof *families; i++) {
        struct family f = { .engine = engine, .request = r, .id = families[i] };
        list_files(&f, all);
        *flush = needs_flush(&f, 1 + engine->space.pause) || *flush;
        waits = compact_family(&f) || waits;
        free(f.tree.files);
    }
    return waits;
}

void engine_rocks_reclaim(struct engine *engine, struct engine_reclaim *r)
{
    struct rocks_space *s = &engine->space;
    if (r->full == ENGINE_FULL_BEGIN) {
        s->full.batch = atomic_load(&engine->last);
        s->full.newest = 0;
        s->full.level = 0;
        r->full = ENGINE_FULL_RUNNING;
    } else if (s->pause > 0) {
        s->pause--;
        return;
    }
    /* read before the list of files, so that the list has the files of the flush */
    bool flush = r->full == ENGINE_FULL_RUNNING && atomic_load(&engine->durable) < s->full.batch;
    bool moves_files = r->full == ENGINE_FULL_RUNNING && !flush;
    const rocksdb_livefiles_t *all = rocksdb_livefiles(engine->db);
    s->pause = (unsigned)rocksdb_livefiles_count(all) / FILES_PER_PAUSE;
    r->lacks_bytes = 0;
    if (moves_files && s->full.newest == 0)
        s->full.newest = newest_file(all);
    /* A level is done when it has none of its files any more. Then these rows are in files of the next levels. */
    while (!examine(engine, all, r, &flush) && moves_files) {
        moves_files = ++s->full.level < ROCKS_LEVELS;
        s->full.newest = moves_files ? newest_file(all) : 0;
        r->full = moves_files ? ENGINE_FULL_RUNNING : ENGINE_FULL_NONE;
    }
    rocksdb_livefiles_destroy(all);
    if (flush && has_room(engine, /* beside the memtables */ 0, r))
        (void)!engine_rocks_request_flush(engine, NULL); /* the next call tries again */
}
