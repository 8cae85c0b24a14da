/* The disk space of RocksDB: compactions that free the space of deleted and replaced rows.
 *
 *   memtable --flush--> level 0 --compaction--> ... --> last level      a tombstone frees a row when it meets it
 *
 * CompactRange() would flush in a way that can split a batch (engine_rocks.c). So this file only causes automatic
 * compactions, in one of three ways, and never waits for them:
 *
 *   a file above the last level   SuggestCompactRange() marks it. It ignores the last level that has files
 *   only level 0 has files        level0_file_num_compaction_trigger is 1 for a while
 *   a file in the last level      a file above it is compacted; if there is none, put_marker() makes one
 *
 * A compaction must not run out of space. So each family is in one of three states:
 *
 *   free      the disk has room for the largest compaction that RocksDB may choose
 *   held      it has not, and `disable_auto_compactions` is set
 *   steered   it has not, but for some that this file has chosen: for all their inputs, or a scan proves that few
 *             enough rows are left. Meanwhile the limits for level 0 and for the size of a level are out of reach
 *
 * A store that fills its disk by itself stays free: its files and levels are a few percent of a small disk, and the
 * account of disk space keeps the room for its largest compactions (disk_account.h).
 *
 * All decisions follow from the statistics of the files (garbage.h), so a restart forgets no deleted rows. Files that
 * may have range tombstones of release 0.5 are always compacted: those slow scans down (engine_rocks_scan.c). */
#include <rocksdb/c.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/keys.h"
#include "base/must.h"
#include "base/u64.h"
#include "engine_rocks.h"
#include "garbage.h"

enum {
    GAIN_MIN = 256 << 10,          /* bytes; less garbage is worth no flush and no compaction */
    GAIN_MIN_WHEN_TIGHT = 4 << 10, /* the garbage of a small disk is spread over small files */
    /* A compaction may read this many bytes to free one. 10 is also the ratio of the sizes of two levels. */
    COST_MAX = 10,
    COST_MAX_WHEN_FULL = 100,
    /* A memtable that hides rows is flushed after this many calls, or at once when it has many tombstones and
     * scans may step over each of them. Small flushes are expensive in a large store: every few of them make RocksDB
     * rewrite the level after level 0. */
    FLUSH_CALLS = 30,
    FLUSH_CALLS_WHEN_FULL = 3,
    FLUSH_TOMBSTONES = 10000,
    FLUSH_STEPS = 200000, /* tombstones times the scans of a call */
    STARTS_MAX = 16,      /* compactions that one call requests for a family */
    ANY_COMPACTION_BYTES = 2 * GARBAGE_COMPACTION_BYTES, /* the inputs may exceed their limit */
    SHORT_BYTES = 1 << 30, /* with less room, compactions run one at a time, and flushes early */
    TIGHT_TIMES = 4, /* a full disk is tight without room for so many of the largest compactions */
    NEVER = 1000,    /* files in level 0 */
    /* A start reads the whole manifest. A new one begins with the list of all files, which must be far smaller. */
    MANIFEST_MIN = 2 << 20,
    SCAN_CALLS = 30,                   /* see rocks_space.scanned */
    ROW_OVERHEAD = 32,                 /* bytes of a row in a file, beside its key and value */
    MARKER_PADDING = 2 * KEYS_LEN_MAX, /* bytes; no row has a key of this length */
    /* The files are examined at every (1 + files / FILES_PER_PAUSE)-th call, and more rarely while little changes. */
    FILES_PER_PAUSE = 1000,
    FILES_PER_QUIET_PAUSE = 50,
};

static const char FILES_VERSION[] = "rocksdb.current-super-version-number";
static const char MEMTABLE_ROWS[] = "rocksdb.num-entries-active-mem-table";

/* ---- Files ---- */

/* The work of one call for one family. */
struct family {
    struct engine *engine;
    struct engine_reclaim *request;
    enum engine_family id;
    struct garbage_tree tree;
    uint64_t version; /* of its files and memtables, read before the files were listed */
    uint64_t
        *promised;  /* the most that running compactions and those of this call may still write */
    bool fits;      /* the disk has room for any compaction */
    bool makes_way; /* but for that of level 0, once the base level is empty */
    /* RocksDB would start compactions of its own if the family were steered; these may write so much. */
    bool has_own_plans;
    uint64_t own_writes;
    bool scanned_in_vain;
    bool needs_scan; /* but a memtable has rows */
    bool has_marker; /* put_marker() has written to the memtable */
    unsigned starts;
    bool eager; /* level 0 is to be compacted, and no other level has files */
};

/* Returns by how much the number after `name` exceeds `known`. */
static uint64_t count_beyond(const char *properties, const char *name, uint64_t known)
{
    const char *at = properties != NULL ? strstr(properties, name) : NULL;
    uint64_t all = at != NULL ? strtoull(at + strlen(name), NULL, 10) : 0;
    return all > known ? all - known : 0;
}

/* With a limit on open files, RocksDB loads the statistics of only 20 files at a start, and of the others never. These
 * share what the sums of their level have beyond the known files. The sums may need the disk, so that is remembered. */
static void guess_statistics(struct family *f, int level)
{
    struct rocks_unknown now = { 0 }, *rest = &f->engine->space.unknown[f->id][level];
    uint64_t files = 0;
    for (const struct garbage_file *g = f->tree.files; g < f->tree.files + f->tree.count; g++) {
        if (g->level != level)
            continue;
        files += g->entries == 0;
        now.bytes += g->entries == 0 ? g->bytes : 0;
        now.puts += g->entries - g->deletions;
        now.deletions += g->deletions;
    }
    if (files == 0)
        return;
    if (now.bytes != rest->bytes) {
        char *sums = engine_rocks_level_properties(f->engine, f->id, level);
        now.puts =
            count_beyond(sums, "# entries=", now.puts + count_beyond(sums, "# deletions=", 0));
        now.deletions = count_beyond(sums, "# deletions=", now.deletions);
        rocksdb_free(sums);
        if (engine_rocks_cf_property(f->engine, f->id, FILES_VERSION) != f->version)
            return;
        *rest = now;
    }
    for (struct garbage_file *g = f->tree.files; g < f->tree.files + f->tree.count; g++)
        if (g->level == level && g->entries == 0) {
            /* the files of level 0 are compacted together, so each stands for all */
            g->deletions = level == 0 ? rest->deletions : (rest->deletions + files - 1) / files;
            g->entries = g->deletions +
                         (uint64_t)((double)rest->puts * (double)g->bytes / (double)rest->bytes);
        }
}

/* ---- Starting compactions ---- */

uint64_t engine_rocks_lacking(struct engine *engine, uint64_t bytes)
{
    return disk_account_lacks(
        engine->front.tables.account, engine->env, engine->path, DISK_FOR_ENGINE,
        bytes + engine_rocks_unflushed_bytes(engine) + engine->space.manifest_bytes);
}

/* Returns true if the disk has room. Otherwise reports how much it lacks. */
static bool has_room(struct engine *engine, uint64_t bytes, struct engine_reclaim *r)
{
    uint64_t lacks = engine_rocks_lacking(engine, bytes);
    r->lacks_bytes = lacks > r->lacks_bytes ? lacks : r->lacks_bytes;
    return lacks == 0;
}

/* Returns the bytes of the rows that a scan finds in the range, or UINT64_MAX if they are more than `limit`, or if the
 * listed files may have to keep other rows. */
static uint64_t live_bytes(struct family *f, const struct garbage_file *range, uint64_t limit)
{
    struct engine *engine = f->engine;
    struct engine_iter *rows;
    struct buf end = { 0 };
    must_append(&end, range->largest);
    must_append(&end, bytes_from("", 1));
    struct engine_scan scan = {
        .family = f->id, .start = range->smallest, .end = buf_bytes(&end), .is_bulk = true
    };
    must(engine_rocks_scan(engine, &scan, &rows, NULL));
    /* checked only now, so that this holds for what the iterator sees */
    f->needs_scan = engine_rocks_cf_property(engine, f->id, MEMTABLE_ROWS) > 0;
    bool exact =
        !f->needs_scan &&
        engine_rocks_cf_property(engine, f->id, "rocksdb.num-immutable-mem-table") == 0 &&
        engine_rocks_cf_property(engine, f->id, FILES_VERSION) == f->version &&
        engine_rocks_property(engine, ROCKS_SNAPSHOTS) == engine_rocks_iter_has_snapshot(rows);
    uint64_t sum = 0;
    for (struct bytes key, value;
         exact && sum <= limit && engine_rocks_iter_next(rows, &key, &value);)
        sum += 2 * key.len /* it may also be in the index */ + value.len + ROW_OVERHEAD;
    exact = engine_rocks_iter_error(rows, NULL) == ERR_OK && exact;
    f->scanned_in_vain = f->scanned_in_vain || sum > limit;
    engine_rocks_iter_close(rows);
    buf_free(&end);
    return exact && sum <= limit ? sum : UINT64_MAX;
}

/* Statistics count a range tombstone as one deletion, however much it hides. */
static bool may_have_range_tombstones(const struct family *f, const struct garbage_file *file)
{
    return (f->engine->tombstone_levels[f->id] >> file->level & 1) != 0 &&
           (file->deletions > 0 || file->entries == 0);
}

/* Returns an upper bound of what a compaction writes. Lowers it by a scan if that may make it fit beside
 * `others` bytes. */
static uint64_t most_writes(struct family *f, const struct garbage_cost *cost, uint64_t others)
{
    uint64_t lacks = engine_rocks_lacking(f->engine, others + cost->most_writes);
    uint64_t likely = may_have_range_tombstones(f, &cost->own) ? 0 : cost->likely_writes;
    if (lacks == 0 || lacks + cost->most_hidden > cost->most_writes ||
        f->engine->space.scanned[f->id].calls > 0)
        return cost->most_writes;
    /* Rows of mixed sizes mislead the estimate. So one scan is tried against it, if that needs no flush. */
    if (lacks + likely > cost->most_writes &&
        (f->scanned_in_vain || engine_rocks_cf_property(f->engine, f->id, MEMTABLE_ROWS) > 0))
        return cost->most_writes;
    uint64_t live = live_bytes(f, &cost->all, cost->most_writes - lacks - cost->most_hidden);
    return live != UINT64_MAX ? live + cost->most_hidden : cost->most_writes;
}

/* Returns true if the request to compact `file` makes RocksDB compact `other` too. */
static bool starts_with(const struct family *f, const struct garbage_file *file,
                        const struct garbage_file *other)
{
    int last = f->tree.last_level;
    struct garbage_file key = { .smallest = file->smallest, .largest = file->smallest };
    if (file->level == last)
        return last == 0 || other == file;
    return other->level < last && garbage_overlap(&key, other);
}

/* Returns an upper bound of what all compactions write that the request for `file` starts. */
static uint64_t most_writes_together(struct family *f, const struct garbage_file *file)
{
    uint64_t sum = 0;
    const struct garbage_file all = { .level = GARBAGE_MEMTABLE },
                              *near = f->tree.last_level == 0 ? &all : file;
    garbage_for_each(g, &f->tree, near) {
        if (!starts_with(f, file, g))
            continue;
        struct garbage_cost cost = garbage_cost(&f->tree, g);
        bool is_counted = false; /* with an earlier input of the same compaction */
        garbage_for_each(h, &f->tree, &cost.own)
            is_counted |= h < g && h->level == g->level && starts_with(f, file, h);
        sum += is_counted ? 0 : most_writes(f, &cost, sum);
    }
    return sum;
}

/* Returns the lowest file that overlaps a file from above. NULL: there is none. */
static const struct garbage_file *file_above(const struct family *f,
                                             const struct garbage_file *file)
{
    const struct garbage_file *ret = NULL;
    garbage_for_each(g, &f->tree, file)
        if (g->level < file->level && (ret == NULL || g->level > ret->level))
            ret = g;
    return ret;
}

/* Returns true if the marker of a file is within its range of keys: its first key, followed by many zeros. */
static bool has_place_for_marker(const struct garbage_file *file)
{
    for (size_t i = 0; i < file->largest.len; i++)
        if (file->largest.data[i] != (i < file->smallest.len ? file->smallest.data[i] : 0))
            return true;
    return false;
}

/* Deletes a key in the file's range that no row can have. RocksDB rewrites the file when this tombstone reaches it. */
static void put_marker(struct family *f, const struct garbage_file *file, char **error)
{
    size_t len = file->smallest.len + MARKER_PADDING;
    char *key = must_calloc(1, len);
    memcpy(key, file->smallest.data, file->smallest.len);
    rocksdb_delete_cf(f->engine->db, f->engine->probing, f->engine->handles[f->id], key, len,
                      error);
    free(key);
    f->has_marker = true;
}

/* From version 8.2 on, RocksDB empties the levels that a size out of reach makes unnecessary. And any version keeps the
 * marks of files while it is held. Returns an upper bound of what such a compaction writes. */
static uint64_t own_writes(struct family *f)
{
    for (size_t i = 0; f->has_own_plans && i < f->tree.count; i++) {
        const struct garbage_file *g = &f->tree.files[i];
        if (g->level == 0 || g->level == f->tree.last_level)
            continue;
        struct garbage_cost cost = garbage_cost(&f->tree, g);
        if (cost.most_writes <= f->own_writes)
            continue;
        f->own_writes = u64_max(f->own_writes, most_writes(f, &cost, /* others */ 0));
        if (engine_rocks_lacking(f->engine, f->own_writes) > 0)
            break;
    }
    f->has_own_plans = false;
    return f->own_writes;
}

/* Makes RocksDB compact the file, unless that must wait for the end of other compactions. Returns false if the disk has
 * no room for it even then. */
static bool compact(struct family *f, const struct garbage_file *file)
{
    struct engine *engine = f->engine;
    const struct garbage_file *above =
        file->level == f->tree.last_level ? file_above(f, file) : NULL;
    file = above != NULL ? above : file;
    const char *key = (const char *)file->smallest.data;
    char *error = NULL;
    if (*f->promised > 0 &&
        engine_rocks_lacking(engine, *f->promised + garbage_cost(&f->tree, file).most_writes) > 0)
        return true;
    uint64_t writes = own_writes(f);
    if (writes == 0 || engine_rocks_lacking(engine, writes) == 0)
        writes = u64_max(writes, most_writes_together(f, file));
    if (!has_room(engine, writes, f->request))
        return false;
    if (engine_rocks_lacking(engine, *f->promised + writes) > 0)
        return true;
    *f->promised += writes + 1; /* not 0: the list of files is out of date now */
    engine->space.running_bytes = u64_max(engine->space.running_bytes, writes);
    f->starts++;
    if (f->tree.last_level == 0)
        f->eager = true;
    else if (file->level == f->tree.last_level)
        put_marker(f, file, &error);
    else /* only its first key: its whole range would also mark all files between it and the last level */
        rocksdb_suggest_compact_range_cf(engine->db, engine->handles[f->id], key,
                                         file->smallest.len, key, file->smallest.len, &error);
    rocksdb_free(error); /* the next call tries again */
    return true;
}

static uint64_t level_bytes(const struct family *f, int level)
{
    uint64_t sum = 0;
    for (const struct garbage_file *g = f->tree.files; g < f->tree.files + f->tree.count; g++)
        sum += g->level == level ? g->bytes : 0;
    return sum;
}

/* Returns twice the size that RocksDB may see in a level above the last one, now or after the next flush. It counts a
 * tombstone like two rows. */
static uint64_t size_out_of_reach(const struct family *f)
{
    uint64_t bytes = 0, row_bytes = 0;
    uint64_t deletions =
        engine_rocks_cf_property(f->engine, f->id, "rocksdb.num-deletes-active-mem-table") +
        engine_rocks_cf_property(f->engine, f->id, "rocksdb.num-deletes-imm-mem-tables");
    for (const struct garbage_file *g = f->tree.files; g < f->tree.files + f->tree.count; g++) {
        uint64_t puts = g->entries - g->deletions;
        if (puts > g->deletions && g->bytes / puts > row_bytes)
            row_bytes = g->bytes / puts;
        bytes += g->level < ROCKS_LEVELS - 1 ? g->bytes : 0;
        deletions += g->level < ROCKS_LEVELS - 1 ? g->deletions : 0;
    }
    return 2 * (bytes + 2 * deletions * row_bytes);
}

/* Larger memtables and levels save compactions, but need room, and make a start apply more of the log. */
static void update_scale(struct engine *engine)
{
    enum { STEP_LEVELS = 8 /* 2 GiB */ };
    const struct rocks_sizes *sizes = &engine->sizes;
    uint64_t step = STEP_LEVELS * sizes->level,
             scale = 1 + engine_rocks_property_sum(engine, ROCKS_FILES_BYTES) / step;
    scale = u64_min(scale, sizes->scale_max);
    while (scale > 1 && engine_rocks_lacking(engine, scale * step) > 0)
        scale--;
    uint64_t level = sizes->level * scale, flush = sizes->flush * scale;
    while (scale == 1 && level > sizes->compaction && sizes->is_fitted &&
           engine_rocks_lacking(engine, STEP_LEVELS * level) > 0) {
        level = u64_max(level / 2, sizes->compaction);
        flush = u64_min(flush, level / 2);
    }
    if (scale >= ROCKS_LATE_SCALE) /* this size also limits level 0 */
        level = level * ROCKS_LATE_FILES / ROCKS_LEVEL0_FILES;
    engine->space.scale = (unsigned)scale;
    engine->space.usual_level_bytes = level;
    engine->space.flush_bytes = flush;
}

/* Returns the bytes of the level into which level 0 is compacted while the family is free. */
static uint64_t base_bytes(const struct family *f)
{
    enum { RATIO = 10 }; /* of the sizes of two levels */
    uint64_t first = 0, size = 0;
    for (int level = 1; level < ROCKS_LEVELS; level++)
        size = u64_max(size, level_bytes(f, level));
    for (int level = 1; level < ROCKS_LEVELS; level++) {
        size /= first > 0 ? RATIO : 1;
        first = first > 0 ? first : level_bytes(f, level);
    }
    return size > f->engine->space.usual_level_bytes && level_bytes(f, 1) == 0 ? 0 : first;
}

/* Returns the most that a compaction below level 0 may write, now or when level 0 has moved down. */
static uint64_t most_writes_below(const struct family *f, bool is_roomy)
{
    uint64_t all = 0, largest = 0, most = 0;
    for (const struct garbage_file *g = f->tree.files; g < f->tree.files + f->tree.count; g++) {
        all += g->bytes;
        largest = u64_max(largest, g->level > 0 ? g->bytes : 0);
        if (!is_roomy && g->level > 0 && g->level < f->tree.last_level)
            most = u64_max(most, garbage_cost(&f->tree, g).most_writes);
    }
    /* RocksDB cuts new files so that their compaction is within the limit, but for the files at its ends */
    return u64_max(most, u64_min(all, f->engine->sizes.compaction + 2 * largest));
}

/* Changes the options that differ. On a full disk RocksDB fails to note that in its manifest, but they are set all the
 * same. */
static void set_options(struct family *f, uint64_t level_size, enum rocks_level0 level0, bool holds)
{
    static const uint64_t files[][3] = {
        [LEVEL0_NORMAL] = { ROCKS_LEVEL0_FILES, ROCKS_DELAY_FILES, ROCKS_STOP_FILES },
        [LEVEL0_LATE] = { ROCKS_LATE_FILES, ROCKS_DELAY_FILES, ROCKS_STOP_FILES },
        [LEVEL0_EAGER] = { 1, NEVER, NEVER },
        [LEVEL0_HELD] = { NEVER, NEVER, NEVER },
    };
    struct engine *engine = f->engine;
    struct rocks_space *s = &engine->space;
    bool resizes = s->level_bytes[f->id] != level_size, retimes = s->level0[f->id] != level0;
    /* A large store has too many rows in memtables for the CPU's cache anyway, so one family may fill a whole flush. */
    uint64_t memtable = s->scale > 1 ? engine->sizes.flush * s->scale : engine->sizes.memtable;
    const struct {
        const char *name;
        uint64_t value;
        bool differs;
    } all[] = { { "max_bytes_for_level_base", level_size, resizes },
                { "write_buffer_size", memtable, resizes && f->id != ENGINE_TICK },
                { "level0_file_num_compaction_trigger", files[level0][0], retimes },
                { "level0_slowdown_writes_trigger", files[level0][1], retimes },
                { "level0_stop_writes_trigger", files[level0][2], retimes },
                { "disable_auto_compactions", holds, s->is_held[f->id] != holds } };
    enum { COUNT = sizeof all / sizeof *all };
    const char *names[COUNT], *values[COUNT];
    char texts[COUNT][24], *error = NULL;
    int count = 0;
    for (int i = 0; i < COUNT; i++) {
        snprintf(texts[i], sizeof texts[i], "%llu", (unsigned long long)all[i].value);
        names[count] = all[i].name;
        values[count] = texts[i];
        count += all[i].differs;
    }
    if (count == 0)
        return;
    rocksdb_set_options_cf(engine->db, engine->handles[f->id], count, names, values, &error);
    rocksdb_free(error);
    s->level_bytes[f->id] = level_size;
    s->level0[f->id] = level0;
    s->is_held[f->id] = holds;
    f->tree.base_level = (int)engine_rocks_cf_property(engine, f->id, "rocksdb.base-level");
}

/* Sets the size of the levels, from which the costs of compactions follow, and holds a family that lacks room. The size
 * is raised no more than necessary: if it exceeds that of the last level, level 0 skips the empty levels, and its
 * compaction needs much more room. `goes_on`: a steered compaction may be running. */
static void prepare_family(struct family *f, bool goes_on)
{
    const struct rocks_space *s = &f->engine->space;
    uint64_t size = s->usual_level_bytes;
    enum rocks_level0 level0 = s->level0[f->id];
    for (uint64_t least = f->fits ? 0 : size_out_of_reach(f); size < least;)
        size *= 2;
    set_options(f, size, f->fits || level0 == LEVEL0_EAGER ? level0 : LEVEL0_HELD,
                f->fits ? s->is_held[f->id] : !goes_on);
    f->has_own_plans =
        !f->fits && engine_rocks_cf_property(f->engine, f->id, "rocksdb.compaction-pending") != 0;
}

/* Lets RocksDB compact, if the family is free or steered. */
static void release_family(struct family *f, bool goes_on)
{
    const struct rocks_space *s = &f->engine->space;
    enum rocks_level0 usual = s->scale >= ROCKS_LATE_SCALE ? LEVEL0_LATE : LEVEL0_NORMAL;
    set_options(f, s->level_bytes[f->id],
                f->eager  ? LEVEL0_EAGER
                : f->fits ? usual
                          : LEVEL0_HELD,
                !f->fits && !goes_on && f->starts == 0);
}

/* Shrinks the files of a small disk, so that a compaction needs a few percent of it. */
static void fit_sizes(struct engine *engine)
{
    enum { DISK_SHARE = 50, FILES = 4 /* of a compaction */, COMPACTION_MIN = 1 << 20 };
    struct rocks_sizes *sizes = &engine->sizes;
    uint64_t available, total;
    sizes->is_fitted =
        env_disk_free(engine->env, engine->path, &available, &total, NULL) == ERR_OK && total > 0 &&
        total / DISK_SHARE < sizes->compaction;
    if (!sizes->is_fitted)
        return;
    sizes->compaction = u64_max(total / DISK_SHARE, COMPACTION_MIN);
    sizes->file = u64_min(sizes->file, sizes->compaction / FILES);
}

void engine_rocks_space_open(struct engine *engine, const struct rocks_options *all, bool holds)
{
    enum { BLOCKS = 16 /* of a memtable, in a file */ };
    struct rocks_space *s = &engine->space;
    const struct rocks_sizes *sizes = &engine->sizes;
    fit_sizes(engine);
    s->scale = 1;
    s->flush_bytes = sizes->flush;
    s->running_bytes = ANY_COMPACTION_BYTES;
    /* held until the first engine_rocks_reclaim(): RocksDB would begin to compact at once */
    holds = holds || disk_account_lacks(NULL, engine->env, engine->path, DISK_FOR_ENGINE,
                                        ANY_COMPACTION_BYTES) > 0;
    for (enum engine_family i = 0; i < ENGINE_FAMILIES; i++) {
        rocksdb_options_t *options = engine_rocks_options_of(all, i);
        s->level_bytes[i] = sizes->level;
        s->is_held[i] = holds;
        rocksdb_options_set_max_bytes_for_level_base(options, sizes->level);
        rocksdb_options_set_disable_auto_compactions(options, holds);
        rocksdb_options_set_target_file_size_base(options, sizes->file);
        rocksdb_options_set_max_compaction_bytes(options, sizes->compaction);
        rocksdb_options_set_max_manifest_file_size(options, u64_max(sizes->file, MANIFEST_MIN));
        /* a memtable counts with its whole blocks, which would have a MiB */
        if (i != ENGINE_TICK && sizes->is_fitted &&
            sizes->file < u64_min(sizes->memtable, BLOCKS << 20))
            rocksdb_options_set_arena_block_size(options, sizes->file / BLOCKS);
    }
}

/* Returns true if a compaction of the file may change something. A file of the last level may have tombstones, and rows
 * that a snapshot has kept. The statistics do not show replaced rows, so a full compaction rewrites all older files. */
static bool can_compact(const struct family *f, const struct garbage_file *file)
{
    if (file->level == 0 || file->level < f->tree.last_level)
        return true;
    const struct rocks_space *s = &f->engine->space;
    bool is_due = s->full.level == file->level && file->number <= s->full.newest_before;
    return (file->deletions > 0 || is_due) && has_place_for_marker(file) &&
           f->engine->front.snapshots == 0;
}

static bool is_worth_compacting(const struct family *f, const struct garbage_file *file)
{
    if (may_have_range_tombstones(f, file))
        return true;
    if (f->makes_way && file->level == f->tree.base_level)
        return true;
    uint64_t gain = garbage_gain(&f->tree, file);
    /* a level 0 that is held collects many files, of which each hides little */
    bool is_short = f->request->disk_full || !f->fits;
    bool frees_at_once = f->tree.is_tight && file->level == f->tree.last_level - 1;
    return gain >= (frees_at_once ? GAIN_MIN_WHEN_TIGHT : GAIN_MIN) &&
           gain * (is_short ? COST_MAX_WHEN_FULL : COST_MAX) >=
               garbage_cost(&f->tree, file).all.bytes;
}

/* Starts the compactions of a family. Returns true if the full compaction waits for one of them. */
static bool compact_family(struct family *f)
{
    struct rocks_space *s = &f->engine->space;
    bool waits = false;
    unsigned *calls = &s->scanned[f->id].calls;
    *calls = *calls > 0 && s->scanned[f->id].version == f->version ? *calls - 1 : 0;
    for (size_t i = 0; i < f->tree.count; i++) {
        /* on a tight disk the lowest levels go first, because only these free space */
        const struct garbage_file *file =
            &f->tree.files[f->tree.is_tight ? f->tree.count - 1 - i : i];
        if (!can_compact(f, file))
            continue;
        if (file->level == s->full.level && file->number <= s->full.newest)
            waits = f->starts >= STARTS_MAX || compact(f, file) || waits;
        /* one marker for each flush: a file with two would also cover all files between them */
        else if (f->starts < STARTS_MAX && !f->has_marker && is_worth_compacting(f, file))
            (void)compact(f, file);
    }
    if (f->scanned_in_vain && f->starts == 0)
        *calls = SCAN_CALLS;
    s->scanned[f->id].version = f->version;
    return waits;
}

/* A read looks into the memtable and each file of level 0, and a scan steps over all replaced rows. If these hold much
 * of a family, it is read several times as fast after a flush and a compaction. They begin when reads have cost more
 * than they will, so they add only a share to the work of any load. Returns true if it needs the flush. */
static bool merge_for_reads(struct family *f)
{
    enum { TIMES_READ = 4, UPPER_SHARE = 8, UPPER_MIN = 2 << 20 };
    struct engine *engine = f->engine;
    bool *merging = &engine->space.merging[f->id];
    uint64_t upper = engine_rocks_cf_property(engine, f->id, "rocksdb.cur-size-active-mem-table"),
             all = upper;
    const struct garbage_file *largest = NULL; /* of level 0 */
    for (const struct garbage_file *g = f->tree.files; g < f->tree.files + f->tree.count; g++) {
        all += g->bytes;
        upper += g->level == 0 ? g->bytes : 0;
        if (g->level == 0 && (largest == NULL || g->bytes > largest->bytes))
            largest = g;
    }
    if (upper < UPPER_MIN || upper < all / UPPER_SHARE || f->request->disk_full ||
        engine_rocks_lacking(engine, ANY_COMPACTION_BYTES + all) > 0) {
        atomic_store(&engine->read_bytes[f->id], 0);
        *merging = false;
    } else if (*merging) {
        *merging = engine_rocks_cf_property(engine, f->id, "rocksdb.num-immutable-mem-table") > 0;
        if (!*merging && largest != NULL)
            (void)compact(f, largest);
    } else if (atomic_load(&engine->read_bytes[f->id]) >= TIMES_READ * all) {
        atomic_store(&engine->read_bytes[f->id], 0);
        *merging = true;
        return true;
    }
    return false;
}

/* RocksDB moves a file down as it is if it overlaps no other. So ascending keys would leave a file for each flush. A
 * run of small files gets a marker in each, and the file of these markers is compacted until it has joined them. Runs
 * take turns, because a compaction on the way may drop the markers. Returns true if it needs a flush. */
static bool merge_small_files(struct family *f)
{
    enum { TURN_CALLS = 20, RETRY_CALLS = 600 };
    struct rocks_merge *m = &f->engine->space.small[f->id];
    if (f->request->disk_full || f->has_marker)
        return false;
    struct garbage_run run =
        garbage_find_run(&f->tree, f->engine->sizes.file, m->run + (++m->calls > TURN_CALLS));
    if (run.count == 0) {
        m->run = m->calls < RETRY_CALLS ? m->run : 0;
    } else if (run.number == m->run) {
        const struct garbage_file *above = file_above(f, &run.files[run.count / 2]);
        if (above != NULL && above->deletions > 0)
            (void)compact(f, above);
    } else {
        char *error = NULL;
        for (size_t i = 0; i < run.count && error == NULL; i++)
            put_marker(f, &run.files[i], &error);
        if (error == NULL)
            *m = (struct rocks_merge){ .run = run.number };
        rocksdb_free(error);
    }
    return f->has_marker;
}

/* ---- Starting flushes ---- */

/* `calls`: how many have passed since the last time. */
static bool needs_flush(const struct family *f, unsigned calls)
{
    struct garbage_file memtable = {
        .level = GARBAGE_MEMTABLE,
        .bytes = engine_rocks_cf_property(f->engine, f->id, "rocksdb.cur-size-active-mem-table"),
        .entries = engine_rocks_cf_property(f->engine, f->id, MEMTABLE_ROWS),
        .deletions =
            engine_rocks_cf_property(f->engine, f->id, "rocksdb.num-deletes-active-mem-table"),
    };
    unsigned *hiding_for = &f->engine->space.hiding_for[f->id];
    bool hides = f->needs_scan || garbage_gain(&f->tree, &memtable) >= GAIN_MIN;
    *hiding_for = hides ? *hiding_for + calls : 0;
    uint64_t steps = atomic_exchange(&f->engine->scans[f->id], 0) * memtable.deletions / calls;
    return f->has_marker || (memtable.deletions >= FLUSH_TOMBSTONES && steps >= FLUSH_STEPS) ||
           *hiding_for >= (f->request->disk_full ? FLUSH_CALLS_WHEN_FULL : FLUSH_CALLS);
}

/* A full compaction that waits for the flush ends if there is no room for it. */
static void start_flush(struct engine *engine, struct engine_reclaim *r)
{
    bool is_flushing = engine_rocks_property_sum(engine, "rocksdb.num-immutable-mem-table") > 0;
    if (has_room(engine, ROCKS_FILL_BYTES, r)) {
        r->is_busy = true;
        (void)!engine_rocks_request_flush(engine, NULL); /* the next call tries again */
    } else if (r->full == ENGINE_FULL_RUNNING && engine->space.full.newest == 0 && !is_flushing) {
        r->full = ENGINE_FULL_NONE;
        r->full_lacks_bytes = r->lacks_bytes;
    }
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

static uint64_t manifest_bytes(const rocksdb_livefiles_t *all)
{
    enum { RECORD_BYTES = 100 }; /* of a file, beside its keys */
    uint64_t sum = 0;
    for (int i = 0; i < rocksdb_livefiles_count(all); i++) {
        size_t first, last;
        rocksdb_livefiles_smallestkey(all, i, &first);
        rocksdb_livefiles_largestkey(all, i, &last);
        sum += RECORD_BYTES + first + last;
    }
    return sum;
}

/* What one call knows of all families. */
struct survey {
    uint64_t versions[ENGINE_FAMILIES], promised; /* as in struct family */
    bool is_running;                              /* a compaction */
    const rocksdb_livefiles_t *files;
};

/* A survey takes time for each file. It can wait while these are the same, and fewer rows than files were written. */
static bool is_survey_due(struct engine *engine, const struct engine_reclaim *r)
{
    const struct rocks_surveyed *last = &engine->space.surveyed;
    bool is_quiet = !r->disk_full && r->lacks_bytes == 0 && r->full == ENGINE_FULL_NONE &&
                    engine_rocks_property_sum(engine, FILES_VERSION) == last->versions &&
                    engine_rocks_property_sum(engine, MEMTABLE_ROWS) < last->rows + last->files;
    return last->calls > last->files / (is_quiet ? FILES_PER_QUIET_PAUSE : FILES_PER_PAUSE);
}

static struct survey survey(struct engine *engine)
{
    struct rocks_surveyed *last = &engine->space.surveyed;
    last->versions = engine_rocks_property_sum(engine, FILES_VERSION);
    last->rows = engine_rocks_property_sum(engine, MEMTABLE_ROWS);
    uint64_t running = engine_rocks_property(engine, "rocksdb.num-running-compactions");
    if (running == 0)
        engine->space.running_bytes = 0;
    struct survey ret = { .promised = running * engine->space.running_bytes + running,
                          .is_running = running > 0 };
    for (enum engine_family i = 0; i < ENGINE_FAMILIES; i++) {
        if (engine->tombstone_levels[i] != 0)
            engine_rocks_find_tombstones(engine, i);
        ret.versions[i] = engine_rocks_cf_property(engine, i, FILES_VERSION);
    }
    ret.files = rocksdb_livefiles(engine->db);
    last->files = (unsigned)rocksdb_livefiles_count(ret.files);
    engine->space.manifest_bytes = manifest_bytes(ret.files);
    return ret;
}

/* Examines all families. Sets `*flush` if one needs a flush. Returns like compact_family(). */
static bool examine(struct engine *engine, struct survey *all, struct engine_reclaim *r,
                    bool *flush)
{
    struct rocks_space *s = &engine->space;
    bool waits = false;
    /* the largest compactions of two families; the largest of a free one */
    uint64_t largest = 0, second = 0, automatic = 0;
    for (enum engine_family id = 0; id < ENGINE_FAMILIES; id++) {
        struct family f = { .engine = engine,
                            .request = r,
                            .id = id,
                            .tree = engine_rocks_tree(engine, id, all->files),
                            .version = all->versions[id],
                            .promised = &all->promised };
        for (int level = 0; level <= f.tree.last_level; level++)
            guess_statistics(&f, level);
        uint64_t level0 = level_bytes(&f, 0), upper = level0 + base_bytes(&f);
        bool is_roomy = engine_rocks_lacking(engine, 2 * ANY_COMPACTION_BYTES + upper) == 0;
        uint64_t below = most_writes_below(&f, is_roomy), need = u64_max(upper, below);
        second = u64_max(second, u64_min(largest, need));
        largest = u64_max(largest, need);
        /* on a short disk, only one compaction runs at a time */
        f.fits = engine_rocks_lacking(engine, need) == 0;
        f.tree.is_tight = r->disk_full && engine_rocks_lacking(engine, TIGHT_TIMES * need) > 0;
        automatic = u64_max(automatic, f.fits ? need : 0);
        bool goes_on = all->is_running && !s->is_held[id] && s->level0[id] >= LEVEL0_EAGER;
        prepare_family(&f, goes_on);
        f.makes_way = !f.fits && f.tree.base_level < f.tree.last_level &&
                      engine_rocks_lacking(engine, u64_max(level0, below)) == 0 &&
                      engine_rocks_lacking(engine, upper) > 0;
        if (engine_has_user_rows(id))
            *flush = merge_for_reads(&f) || *flush;
        /* the recorded results of calls can be as large as the rows that these have removed */
        if (engine_has_user_rows(id) ||
            (id == ENGINE_SESSIONS && (r->disk_full || r->full != ENGINE_FULL_NONE))) {
            waits = compact_family(&f) || waits;
            *flush = needs_flush(&f, engine->space.surveyed.calls) || *flush;
        }
        *flush = merge_small_files(&f) || *flush;
        release_family(&f, goes_on);
        r->is_busy =
            r->is_busy || f.starts > 0 ||
            (f.fits && engine_rocks_cf_property(engine, id, "rocksdb.compaction-pending") != 0);
        free(f.tree.files);
    }
    s->running_bytes = u64_max(s->running_bytes, automatic);
    r->compaction_bytes = u64_max(largest, s->running_bytes) + s->manifest_bytes;
    r->second_bytes = second;
    /* A compaction keeps all files that its family had at its start, also the inputs of those that run beside it. */
    bool is_short = engine_rocks_lacking(engine, u64_max(SHORT_BYTES, 4 * (largest + second))) > 0;
    engine_rocks_set_threads(engine->jobs, /* is_serial */ is_short);
    s->claimed_bytes = is_short ? s->running_bytes : 0;
    return waits;
}

void engine_rocks_reclaim(struct engine *engine, struct engine_reclaim *r)
{
    struct rocks_space *s = &engine->space;
    if (engine->front.tables.backlog == ENGINE_BACKLOG_NONE) /* the load has ended */
        rocksdb_writebatch_destroy(atomic_exchange(&engine->spare, NULL));
    uint64_t most = engine->caches.bytes / ENGINE_LENDS;
    engine->caches.lent_bytes = r->lent_bytes < most ? r->lent_bytes : most;
    engine_rocks_caches_balance(&engine->caches);
    engine_rocks_keep_abandoned(engine);
    r->unflushed_bytes = engine_rocks_unflushed_bytes(engine);
    r->is_busy = engine_rocks_property(engine, "rocksdb.num-running-compactions") > 0 ||
                 engine_rocks_property(engine, "rocksdb.num-running-flushes") > 0;
    if (r->holds)
        return;
    s->surveyed.calls++;
    if (r->full == ENGINE_FULL_BEGIN) {
        s->full.batch = engine->front.tables.last;
        s->full.newest = 0;
        s->full.level = 0;
        r->full = ENGINE_FULL_RUNNING;
        r->full_lacks_bytes = 0;
    } else if (!is_survey_due(engine, r)) {
        return;
    }
    /* read before the list of files, so that the list has the files of the flush */
    bool flush = r->full == ENGINE_FULL_RUNNING && atomic_load(&engine->durable) < s->full.batch;
    bool moves_files = r->full == ENGINE_FULL_RUNNING && !flush;
    if (s->flushes != engine->flushes)
        memset(s->hiding_for, 0, sizeof s->hiding_for);
    s->flushes = engine->flushes;
    update_scale(engine);
    struct survey surveyed = survey(engine);
    const rocksdb_livefiles_t *all = surveyed.files;
    r->lacks_bytes = 0;
    if (moves_files && s->full.newest == 0)
        s->full.newest = s->full.newest_before = newest_file(all);
    /* A level is done when it has none of its files any more. Then these rows are in files of the next levels. */
    while (!examine(engine, &surveyed, r, &flush) && moves_files) {
        if (r->lacks_bytes > r->full_lacks_bytes)
            r->full_lacks_bytes = r->lacks_bytes;
        moves_files = ++s->full.level < ROCKS_LEVELS;
        s->full.newest = moves_files ? newest_file(all) : 0;
        r->full = moves_files ? ENGINE_FULL_RUNNING : ENGINE_FULL_NONE;
    }
    rocksdb_livefiles_destroy(all);
    s->surveyed.calls = 0;
    /* Writes may be refused only because the memtables need room, and then nothing else flushes them. */
    flush =
        flush || (r->disk_full && r->unflushed_bytes >= u64_min(4 << 20, engine->sizes.file / 2) &&
                  engine_rocks_lacking(engine, SHORT_BYTES) > 0);
    if (flush)
        start_flush(engine, r);
}
