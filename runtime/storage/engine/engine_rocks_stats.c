/* The statistics of RocksDB, and the list of its files. */
#include <rocksdb/c.h>
#include <stdlib.h>

#include "engine_rocks.h"

static const char MEMTABLES_BYTES[] = "rocksdb.cur-size-all-mem-tables";

uint64_t engine_rocks_property(struct engine *engine, const char *name)
{
    uint64_t value = 0;
    return rocksdb_property_int(engine->db, name, &value) == 0 ? value : 0;
}

uint64_t engine_rocks_property_sum(struct engine *engine, const char *name)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < engine->handle_count; i++)
        sum += engine_rocks_cf_property(engine, i, name);
    return sum;
}

uint64_t engine_rocks_unflushed_bytes(struct engine *engine)
{
    uint64_t bytes = engine->front.tables.waiting_bytes;
    for (size_t i = 0; i < engine->handle_count; i++)
        bytes += i != ENGINE_TICK /* its filling takes no space */
                     ? engine_rocks_cf_property(engine, i, MEMTABLES_BYTES)
                     : 0;
    return bytes;
}

/* Adds the files and levels of a family to `stats`. Returns the number of files in its level 0. Large ones count as
 * several, because RocksDB merges them there when it is behind. */
static uint64_t count_files(struct engine *engine, enum engine_family family,
                            struct engine_stats *stats)
{
    enum { FLUSHES_PER_LEVEL = 12 };
    /* a heading, a line of dashes, and for each level its number, files and rounded MiB */
    char *text =
        rocksdb_property_value_cf(engine->db, engine->handles[family], "rocksdb.levelstats");
    char *at = text != NULL ? strrchr(text, '-') : NULL;
    uint64_t in_level0 = 0;
    unsigned levels = 1;
    for (int i = 0; at != NULL && i < ROCKS_LEVELS; i++) {
        uint64_t level = strtoull(at + 1, &at, 10), files = strtoull(at, &at, 10),
                 mib = strtoull(at, &at, 10);
        uint64_t flushes =
            ((mib - (mib > 0)) << 20) * FLUSHES_PER_LEVEL / engine->space.level_bytes[family];
        if (level == 0)
            in_level0 = files > flushes ? files : flushes;
        levels += level > 0 && files > 0;
        stats->sst_files += files;
    }
    rocksdb_free(text);
    stats->levels = levels > stats->levels ? levels : stats->levels;
    return in_level0;
}

static unsigned debt_of(uint64_t level0_files)
{
    enum { SPAN = ROCKS_FULL_DEBT_FILES - ROCKS_DEBT_FILES };
    uint64_t excess = level0_files > ROCKS_DEBT_FILES ? level0_files - ROCKS_DEBT_FILES : 0;
    return excess < SPAN ? (unsigned)excess * ENGINE_DEBT_MAX / SPAN : ENGINE_DEBT_MAX;
}

void engine_rocks_stats(struct engine *engine, struct engine_stats *ret)
{
    uint64_t most_in_level0 = 0;
    *ret = (struct engine_stats){
        .history_bytes = engine_rocks_cf_property(engine, ENGINE_HISTORY, ROCKS_FILES_BYTES) +
                         engine_rocks_cf_property(engine, ENGINE_HISTORY, MEMTABLES_BYTES),
        .memtable_bytes =
            engine_rocks_property_sum(engine, MEMTABLES_BYTES) + engine->front.tables.bytes,
        .block_cache_bytes = engine_rocks_property(engine, "rocksdb.block-cache-usage") +
                             row_cache_bytes(engine->caches.rows) + engine->caches.lent_bytes,
        .unflushed_bytes = engine_rocks_unflushed_bytes(engine),
        .flushes = engine->flushes,
        .running_compactions = engine_rocks_property(engine, "rocksdb.num-running-compactions"),
        .running_flushes = engine_rocks_property(engine, "rocksdb.num-running-flushes"),
        .background_errors = engine_rocks_property(engine, ROCKS_BACKGROUND_ERRORS),
        .stalled = engine_rocks_property(engine, "rocksdb.is-write-stopped") != 0 ||
                   engine_rocks_property(engine, "rocksdb.actual-delayed-write-rate") != 0,
    };
    /* The size of all files. RocksDB's estimate of live data would be too low: it leaves out overlapping files of level
     * 0, and most files of a new store are such files. */
    ret->approximate_bytes =
        engine_rocks_property_sum(engine, ROCKS_FILES_BYTES) + ret->memtable_bytes;
    ret->debt = ret->stalled ? ENGINE_DEBT_MAX / 3 : 0; /* flushes are behind */
    for (enum engine_family i = 0; i < ENGINE_FAMILIES; i++) {
        uint64_t files = count_files(engine, i, ret);
        most_in_level0 = files > most_in_level0 ? files : most_in_level0;
        /* waiting does not help while compactions are held */
        if (!engine->space.is_held[i] && engine->space.level0[i] != LEVEL0_HELD &&
            debt_of(files) > ret->debt)
            ret->debt = debt_of(files);
    }
    engine_rocks_pace_update(engine, most_in_level0, ret->stalled);
}

struct garbage_tree engine_rocks_tree(struct engine *engine, enum engine_family family,
                                      const rocksdb_livefiles_t *all)
{
    struct garbage_tree tree = { 0 };
    int count = rocksdb_livefiles_count(all);
    tree.base_level = (int)engine_rocks_cf_property(engine, family, "rocksdb.base-level");
    tree.files = calloc((size_t)count + 1, sizeof *tree.files);
    for (int i = 0; tree.files != NULL && i < count; i++) {
        if (strcmp(rocksdb_livefiles_column_family_name(all, i), engine_family_name(family)) != 0)
            continue;
        struct garbage_file *file = &tree.files[tree.count++];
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
        tree.last_level = file->level > tree.last_level ? file->level : tree.last_level;
    }
    return tree;
}
