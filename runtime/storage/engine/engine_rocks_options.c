/* The options and caches of RocksDB. engine_rocks.c explains the options that durability needs. */
#include <rocksdb/c.h>

#include "base/must.h"
#include "engine_rocks.h"
#include "garbage.h"

enum {
    /* size of one family's memtable in a small store; a larger one does not fit into the CPU's cache */
    MEMTABLE_BYTES = 16 << 20,
    BLOCK_BYTES = 8 << 10, /* a get reads a whole block; smaller ones make scans slower */
    BLOOM_BITS = 10,
    JOBS_MIN = 3,  /* with fewer threads, a long compaction can delay a flush */
    LOG_FATAL = 4, /* rocksdb::InfoLogLevel: see options_new() */
};
static const uint64_t file_default = 64 << 20, cache_default = 64 << 20; /* bytes */

/* Options without a setter in the C API. */
static const char more_options[] =
    "avoid_flush_during_shutdown=true;"
    "max_bgerror_resume_count=0;"
    "verify_sst_unique_id_in_manifest=true;"
    "force_consistency_checks=true;"
    /* else a compaction reserves the size of its inputs, however few rows are left, and may fill the disk */
    "allow_fallocate=false;"
    /* else a compaction filter would have all files rewritten each month */
    "periodic_compaction_seconds=0;"
    "ttl=0;" /* else files are compacted after a month, even without room */
    /* RocksDB's estimate of pending work jumps with the size of the store. A real backlog shows in level 0. */
    "soft_pending_compaction_bytes_limit=1T;hard_pending_compaction_bytes_limit=0;"
    "memtable_whole_key_filtering=true";
/* With an insert hint, a memtable searches the place of a key from that of the last key with the same prefix. All keys
 * share one hint, because those of a drain are sorted. */
static const char row_hints[] = "memtable_insert_with_hint_prefix_extractor=capped:0";

/* A shard of the cache must have room for the whole filter of a file of an earlier release, which may have several MiB.
 * Few threads read, so few shards are enough. */
static rocksdb_cache_t *cache_new(uint64_t bytes)
{
    enum { SHARD_BYTES_MIN = 64 << 20 /* rows may take half */, SHARD_BITS_MAX = 6 };
    int bits = 0;
    while (bits < SHARD_BITS_MAX && bytes >> (bits + 1) >= SHARD_BYTES_MIN)
        bits++;
    rocksdb_lru_cache_options_t *options = must_have(rocksdb_lru_cache_options_create());
    rocksdb_lru_cache_options_set_capacity(options, bytes);
    rocksdb_lru_cache_options_set_num_shard_bits(options, bits);
    rocksdb_cache_t *cache = must_have(rocksdb_cache_create_lru_opts(options));
    rocksdb_lru_cache_options_destroy(options);
    return cache;
}

err_t engine_rocks_caches_init(struct rocks_caches *caches, struct env *env,
                               const struct engine_config *config, struct err *e)
{
    enum { ROWS_MAX = 1 << 30 }; /* a tenth of it is allocated at once */
    caches->bytes = config->block_cache_bytes != 0 ? config->block_cache_bytes : cache_default;
    caches->blocks = cache_new(caches->bytes);
    uint64_t rows = caches->bytes / 2;
    return row_cache_new(env, rows < ROWS_MAX ? rows : ROWS_MAX, &caches->rows, e);
}

void engine_rocks_caches_free(struct rocks_caches *caches)
{
    row_cache_free(caches->rows);
    rocksdb_cache_destroy(caches->blocks);
}

void engine_rocks_caches_balance(struct rocks_caches *caches)
{
    uint64_t mib = (row_cache_bytes(caches->rows) + caches->lent_bytes) >> 20;
    if (mib == caches->left_mib)
        return;
    caches->left_mib = mib;
    rocksdb_cache_set_capacity(caches->blocks, caches->bytes - (mib << 20));
}

int engine_rocks_jobs(const struct engine_config *config)
{
    return config->background_jobs > JOBS_MIN ? (int)config->background_jobs : JOBS_MIN;
}

uint64_t engine_rocks_memtable_bytes(const struct engine_config *config)
{
    uint64_t bytes = config->memtable_bytes;
    return bytes != 0 && bytes < ENGINE_MEMTABLE_BYTES ? bytes : ENGINE_MEMTABLE_BYTES;
}

struct rocks_sizes engine_rocks_sizes(const struct engine_config *config)
{
    uint64_t all = engine_rocks_memtable_bytes(config),
             file = config->file_bytes != 0 ? config->file_bytes : file_default;
    return (struct rocks_sizes){ .memtable = all < MEMTABLE_BYTES ? all : MEMTABLE_BYTES,
                                 .flush = all / 2,
                                 .level = 4 * file,
                                 .file = file,
                                 .compaction = GARBAGE_COMPACTION_BYTES,
                                 .scale_max = config->memtable_bytes > all
                                                  ? (unsigned)(config->memtable_bytes / all)
                                                  : 1 };
}

static void set_table_options(rocksdb_options_t *options, rocksdb_cache_t *cache)
{
    rocksdb_block_based_table_options_t *table = must_have(rocksdb_block_based_options_create());
    rocksdb_block_based_options_set_block_cache(table, cache);
    rocksdb_block_based_options_set_block_size(table, BLOCK_BYTES);
    /* A block that is half full ends before a row that does not fit: a get of a large value reads no second one. */
    rocksdb_block_based_options_set_block_size_deviation(table, 50 /* % */);
    rocksdb_block_based_options_set_format_version(table, 5);
    rocksdb_block_based_options_set_filter_policy(
        table, rocksdb_filterpolicy_create_bloom_full(BLOOM_BITS));
    /* If a file's filter or index is not in the cache, a get reads only a block of it. */
    rocksdb_block_based_options_set_index_type(
        table, rocksdb_block_based_table_index_type_two_level_index_search);
    rocksdb_block_based_options_set_partition_filters(table, 1);
    /* so that the limit of the block cache includes indexes and filters */
    rocksdb_block_based_options_set_cache_index_and_filter_blocks(table, 1);
    rocksdb_block_based_options_set_cache_index_and_filter_blocks_with_high_priority(table, 1);
    rocksdb_block_based_options_set_pin_l0_filter_and_index_blocks_in_cache(table, 1);
    rocksdb_options_set_block_based_table_factory(options, table);
    rocksdb_block_based_options_destroy(table);
}

/* Returns a copy of `base` with the options in the text `more`. NULL: an error. */
static rocksdb_options_t *options_with(const rocksdb_options_t *base, const char *more,
                                       struct err *e)
{
    rocksdb_options_t *options = must_have(rocksdb_options_create());
    char *text = NULL;
    rocksdb_get_options_from_string(base, more, options, &text);
    if (text == NULL)
        return options;
    rocksdb_options_destroy(options);
    (void)engine_rocks_error(e, text, "options");
    return NULL;
}

/* The release of any snapshot makes RocksDB rewrite every bottommost file that has sequence numbers, such as all that
 * were loaded in order, even without room. Returns a copy of `base` that prevents this. NULL: an error.
 *
 * RocksDB 8.6 and later have an option for it. Up to 8.3, allow_ingest_behind has the same effect. It must not be set
 * later: from 8.4 on it hinders compactions into the last level, and from 10.6 on it keeps all tombstones. */
static rocksdb_options_t *options_without_rewrites(const rocksdb_options_t *base, struct err *e)
{
    rocksdb_options_t *options =
        options_with(base, "bottommost_file_compaction_delay=4294967295" /* s */, NULL);
    return options != NULL ? options : options_with(base, "allow_ingest_behind=true", e);
}

/* Returns the options that all families have in common. NULL: an error. `atomic`: see engine_rocks_options_init(). */
static rocksdb_options_t *options_new(const struct engine_config *config, bool atomic,
                                      rocksdb_cache_t *cache, struct err *e)
{
    uint64_t memtables = engine_rocks_memtable_bytes(config);
    struct rocks_sizes sizes = engine_rocks_sizes(config);
    rocksdb_options_t *base = must_have(rocksdb_options_create());
    rocksdb_options_set_create_if_missing(base, config->create);
    rocksdb_options_set_create_missing_column_families(base, 1);
    /* without these checks, a data file that cannot be opened fails only the reads that need it */
    rocksdb_options_set_paranoid_checks(base, !config->salvages);
    rocksdb_options_set_max_open_files(
        base, config->open_files_max != 0 ? (int)config->open_files_max : -1);
    rocksdb_options_set_atomic_flush(base, atomic);
    rocksdb_options_set_allow_concurrent_memtable_write(base, 0); /* there is only one writer */
    rocksdb_options_set_max_background_jobs(base, engine_rocks_jobs(config));
    /* only one compaction of a family's level 0 runs at a time, so it gets several threads */
    rocksdb_options_set_max_subcompactions(base, (uint32_t)engine_rocks_jobs(config) / 2);
    rocksdb_options_set_write_buffer_size(base, sizes.memtable);
    /* Writes wait while so many memtables are not flushed. With little memory, four would be far above the limit. */
    rocksdb_options_set_max_write_buffer_number(base, memtables >= 4 * MEMTABLE_BYTES ? 4 : 2);
    rocksdb_options_set_level_compaction_dynamic_level_bytes(base, 1);
    rocksdb_options_set_level0_file_num_compaction_trigger(base, ROCKS_LEVEL0_FILES);
    rocksdb_options_set_level0_slowdown_writes_trigger(base, ROCKS_DELAY_FILES);
    rocksdb_options_set_level0_stop_writes_trigger(base, ROCKS_STOP_FILES);
    rocksdb_options_set_compression(base, rocksdb_lz4_compression);
    /* syncs a new file after each MiB, because one long sync at its end would delay the syncs of the store's log */
    rocksdb_options_set_bytes_per_sync(base, 1 << 20);
    /* no periodic search for unknown files: it would delete one that was put back after a salvage */
    rocksdb_options_set_delete_obsolete_files_period_micros(base, INT64_MAX);
    rocksdb_options_set_stats_dump_period_sec(base, 0);
    /* On a full or failing disk, writes to RocksDB's text log fail too. In Debian's build an assertion aborts the
     * process at the next write to that log, before the store has recorded the failure in its file PANIC. So the text
     * log gets nothing but its heading. */
    rocksdb_options_set_info_log_level(base, LOG_FATAL);
    rocksdb_options_set_keep_log_file_num(base, 2);
    set_table_options(base, cache);
    rocksdb_options_t *more = options_with(base, more_options, e);
    rocksdb_options_t *options = more != NULL ? options_without_rewrites(more, e) : NULL;
    rocksdb_options_destroy(more);
    rocksdb_options_destroy(base);
    return options;
}

/* The size of a memtable's bloom filter as a share of the memtable. 64 MiB of memtables have filters of about
 * 256 KiB, which fit into a core's cache. With filters of five times this size, puts cost 15 % more CPU time. */
#define FILTER_SHARE 0.004

err_t engine_rocks_options_init(struct rocks_options *all, const struct engine_config *config,
                                bool atomic, rocksdb_cache_t *cache, struct err *e)
{
    *all = (struct rocks_options){ .plain = options_new(config, atomic, cache, e) };
    if (all->plain == NULL)
        return ERR_INTERNAL;
    all->history = options_with(all->plain, row_hints, e);
    if (all->history == NULL) {
        engine_rocks_options_free(all);
        return ERR_INTERNAL;
    }
    all->tick = must_have(rocksdb_options_create_copy(all->plain));
    rocksdb_options_set_write_buffer_size(all->tick, ROCKS_TICK_BYTES);
    all->filtered = must_have(rocksdb_options_create_copy(all->history));
    rocksdb_options_set_memtable_prefix_bloom_size_ratio(all->filtered, FILTER_SHARE);
    return ERR_OK;
}

void engine_rocks_options_free(struct rocks_options *all)
{
    rocksdb_options_destroy(all->plain);
    rocksdb_options_destroy(all->tick);
    rocksdb_options_destroy(all->history);
    rocksdb_options_destroy(all->filtered);
}

rocksdb_options_t *engine_rocks_options_of(const struct rocks_options *all,
                                           enum engine_family family)
{
    if (family == ENGINE_TICK)
        return all->tick;
    if (family == ENGINE_HISTORY)
        return all->history;
    return engine_has_user_rows(family) ? all->filtered : all->plain;
}
