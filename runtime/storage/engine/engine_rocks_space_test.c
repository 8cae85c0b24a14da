/* RocksDB frees the space of rows that went away. A "second" is a call of reclaim and the work that it has started. */
#include "base/test.h"

#include <fcntl.h>
#include <rocksdb/c.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/prng.h"
#include "engine_rocks.h"
#include "layout.h"
#include "testing/range_tombstone.h"
#include "uv/world.h"

#include "testing/rocks_fixture.inc"

static uint64_t file_bytes(struct db *db)
{
    return engine_rocks_property(db->engine,
                                 "rocksdb.live-sst-files-size"); /* of the family `default` */
}

/* Returns over how many tombstones a scan steps to find the first row. */
static uint64_t steps_to_first_row(struct db *db)
{
    rocksdb_perfcontext_t *counters = rocksdb_perfcontext_create();
    rocksdb_iterator_t *rows = rocksdb_create_iterator(db->engine->db, db->engine->reading);
    rocksdb_set_perf_level(rocksdb_enable_count);
    rocksdb_perfcontext_reset(counters);
    rocksdb_iter_seek_to_first(rows);
    CHECK(rocksdb_iter_valid(rows));
    uint64_t steps = rocksdb_perfcontext_metric(counters, rocksdb_internal_delete_skipped_count);
    rocksdb_iter_destroy(rows);
    rocksdb_perfcontext_destroy(counters);
    return steps;
}

TEST(deleted_and_shrunk_rows_free_their_space_in_any_level)
{
    for (unsigned files = 2; files <= 4; files += 2)
        for (int len = DELETE; len <= 0; len++) {
            struct db db = db_new();
            fill(&db, files);
            write_keys(&db, 1, 16 * files, 1, len);
            CHECK(file_bytes(&db) > files * MIB);
            run_seconds(&db, 40);
            CHECK(file_bytes(&db) > LARGE && file_bytes(&db) < 2 * LARGE); /* one row is left */
            db_free(&db);
        }
}

TEST(results_of_calls_free_their_space_on_a_full_disk_and_on_request)
{
    const struct engine_reclaim requests[] = { { .disk_full = true },
                                               { .full = ENGINE_FULL_BEGIN } };
    for (unsigned i = 0; i < 2; i++) {
        struct db db = db_new();
        db.family = ENGINE_SESSIONS;
        fill(&db, 2);
        write_keys(&db, 0, 32, 1, DELETE);
        db.reclaim = requests[i];
        run_seconds(&db, 10);
        CHECK(engine_rocks_property_sum(db.engine, "rocksdb.live-sst-files-size") < LARGE);
        db_free(&db);
    }
}

static void set_option(struct db *db, const char *name, const char *value)
{
    char *error = NULL;
    rocksdb_set_options(db->engine->db, 1, &name, &value, &error);
    CHECK(error == NULL);
}

TEST(rows_free_their_space_through_a_level_above_the_last)
{
    struct db db = db_new();
    set_option(&db, "level0_file_num_compaction_trigger", "1"); /* no file stays in level 0 */
    fill(&db, ROCKS_LEVEL0_FILES);
    set_option(&db, "level0_file_num_compaction_trigger", "8");
    /* as in a large store: the last level exceeds this size, so level 0 goes to the one above */
    set_option(&db, "max_bytes_for_level_base", "4194304");
    CHECK_EQ(engine_rocks_property(db.engine, "rocksdb.base-level"), ROCKS_LEVELS - 2);
    write_keys(&db, 0, 16 * ROCKS_LEVEL0_FILES, 1, /* len */ 0);
    flush(&db);
    run_seconds(&db, 5);
    CHECK(file_bytes(&db) < LARGE);
    db_free(&db);
}

TEST(a_few_large_rows_among_many_small_ones_are_freed_after_a_restart)
{
    struct db db = db_new();
    write_keys(&db, 1000, 50000, 1, 8);
    flush(&db);
    fill(&db, 3);
    write_keys(&db, 0, 48, 1, DELETE);
    write_keys(&db, 1000, 50000, 1000, 8);
    flush(&db);
    engine_rocks.close(db.engine);
    db_open(&db);
    run_seconds(&db, 3);
    CHECK(file_bytes(&db) < MIB);
    db_free(&db);
}

TEST(range_tombstones_of_an_earlier_release_are_compacted_away)
{
    enum { PLAIN, IN_LEVEL_0, IN_LAST_LEVEL, FULL_DISK };
    for (unsigned how = PLAIN; how <= FULL_DISK; how++) {
        struct db db = db_new();
        write_keys(&db, 0, 12000, 1, 1000);
        db.reclaim.full = how == IN_LEVEL_0 ? ENGINE_FULL_NONE : ENGINE_FULL_BEGIN;
        run_seconds(&db, 10);
        struct engine_snapshot *snapshot = engine_rocks.snapshot(db.engine);
        range_tombstone_write(db.engine, ENGINE_DEFAULT, BYTES("000000100"), BYTES("000011900"));
        if (how == IN_LAST_LEVEL) /* where it frees nothing, because of the snapshot */
            run_seconds(&db, 10);
        CHECK(file_bytes(&db) > 10 * MIB);
        engine_rocks.snapshot_free(db.engine, snapshot);
        free_bytes = how == FULL_DISK ? 6 * MIB : free_bytes;
        engine_rocks.close(db.engine);
        db_open(&db);
        db.reclaim.disk_full = how == FULL_DISK;
        if (how == PLAIN) /* the tombstone must pass a level */
            set_option(&db, "max_bytes_for_level_base", "4194304");
        run_seconds(&db, 10);
        CHECK(file_bytes(&db) > 200 * 1000 && file_bytes(&db) < MIB);
        CHECK_EQ(db.engine->tombstone_levels[ENGINE_DEFAULT], 0);
        db_free(&db);
    }
}

TEST(a_snapshot_delays_the_space_until_it_is_freed)
{
    struct db db = db_new();
    fill(&db, 4);
    struct engine_snapshot *snapshot = engine_rocks.snapshot(db.engine);
    write_keys(&db, 0, 64, 1, DELETE);
    run_seconds(&db, 40);
    CHECK(file_bytes(&db) > 4 * MIB);
    engine_rocks.snapshot_free(db.engine, snapshot);
    run_seconds(&db, 3);
    CHECK_EQ(file_bytes(&db), 0);
    db_free(&db);
}

/* Returns a sum that changes when a file of the family `default` is replaced. */
static uint64_t file_numbers(struct db *db)
{
    const rocksdb_livefiles_t *all = rocksdb_livefiles(db->engine->db);
    uint64_t sum = 0;
    for (int i = 0; i < rocksdb_livefiles_count(all); i++)
        if (strcmp(rocksdb_livefiles_column_family_name(all, i), "default") == 0)
            sum += strtoull(rocksdb_livefiles_name(all, i) + 1, NULL, 10);
    rocksdb_livefiles_destroy(all);
    return sum;
}

static void compact_fully(struct db *db)
{
    db->reclaim.full = ENGINE_FULL_BEGIN;
    for (unsigned i = 0; db->reclaim.full != ENGINE_FULL_NONE; i++) {
        CHECK(i < 20);
        run_seconds(db, 1);
    }
}

TEST(a_full_compaction_that_lacked_room_says_so_after_its_end)
{
    struct db db = db_new();
    fill(&db, 4);
    free_bytes = MIB;
    compact_fully(&db);
    run_seconds(&db, 2);
    CHECK(db.reclaim.full_lacks_bytes > 0);
    free_bytes = UINT64_C(1) << 40;
    compact_fully(&db);
    CHECK_EQ(db.reclaim.full_lacks_bytes, 0);
    db_free(&db);
}

TEST(a_full_compaction_ends_if_its_flush_lacks_room)
{
    struct db db = db_new();
    write_keys(&db, 0, 16, 1, LARGE);
    run_seconds(&db, 1);
    free_bytes = engine_rocks_unflushed_bytes(db.engine) + 1;
    compact_fully(&db);
    CHECK(db.reclaim.full_lacks_bytes > 0);
    free_bytes += db.reclaim.full_lacks_bytes;
    compact_fully(&db);
    CHECK(file_bytes(&db) > MIB);
    db_free(&db);
}

TEST(the_end_of_a_snapshot_rewrites_no_live_file)
{
    struct db db = db_new();
    fill(&db, ROCKS_LEVEL0_FILES + 1); /* in order, so files reach the last level unchanged */
    uint64_t before = file_numbers(&db);
    engine_rocks.snapshot_free(db.engine, engine_rocks.snapshot(db.engine));
    run_seconds(&db, 3);
    CHECK_EQ(file_numbers(&db), before);
    db_free(&db);
}

TEST(rows_that_a_snapshot_has_kept_in_the_last_level_are_freed_when_there_is_room)
{
    struct db db = db_new();
    fill(&db, 4);
    struct engine_snapshot *snapshot = engine_rocks.snapshot(db.engine);
    write_keys(&db, 0, 64, 4, DELETE);
    compact_fully(&db);
    uint64_t before = file_numbers(&db);
    free_bytes = MIB;
    engine_rocks.snapshot_free(db.engine, snapshot);
    run_seconds(&db, 5);
    CHECK(file_numbers(&db) == before && db.reclaim.lacks_bytes > 0);
    free_bytes = UINT64_C(1) << 40;
    run_seconds(&db, 5);
    CHECK_EQ(file_bytes(&db) / LARGE, 48);

    snapshot = engine_rocks.snapshot(db.engine);
    write_keys(&db, 1, 64, 4, LARGE); /* the statistics do not show replaced rows */
    compact_fully(&db);
    engine_rocks.snapshot_free(db.engine, snapshot);
    CHECK_EQ(file_bytes(&db) / LARGE, 64);
    compact_fully(&db);
    CHECK_EQ(file_bytes(&db) / LARGE, 48);
    db_free(&db);
}

static void scan_all(struct db *db, unsigned times, bool in_background)
{
    struct engine_iter *iter;
    struct bytes all = { 0 }, key, value;
    for (unsigned i = 0; i < times; i++) {
        CHECK_EQ(in_background
                     ? engine_rocks.scan_at(db->engine, NULL, ENGINE_DEFAULT, all, all, &iter, NULL)
                     : engine_rocks.scan(db->engine, ENGINE_DEFAULT, all, all, &iter, NULL),
                 ERR_OK);
        while (engine_rocks.iter_next(iter, &key, &value))
            continue;
        CHECK_EQ(engine_rocks.iter_error(iter, NULL), ERR_OK);
        engine_rocks.iter_close(iter);
    }
}

TEST(the_head_of_a_queue_is_found_in_a_bounded_number_of_steps_while_it_is_read)
{
    enum { PER_SECOND = 3000 };
    struct db db = db_new();
    write_keys(&db, 0, PER_SECOND, 1, 16);
    for (unsigned head = 0; head < 38 * PER_SECOND; head += PER_SECOND) {
        unsigned scans = head < 30 * PER_SECOND ? 20 : 0;
        write_keys(&db, head + PER_SECOND, head + 2 * PER_SECOND, 1, 16);
        write_keys(&db, head, head + PER_SECOND, 1, DELETE);
        scan_all(&db, scans, /* in_background */ false);
        run_seconds(&db, 1);
        CHECK(scans == 0 || steps_to_first_row(&db) < 20000);
    }
    CHECK(steps_to_first_row(&db) > 20000); /* tombstones alone cause no early flush */
    db_free(&db);
}

TEST(new_rows_and_little_garbage_wait_for_a_full_compaction)
{
    struct db db = db_new();
    fill(&db, 4);
    uint64_t batches = db.engine->front.tables.last;
    write_keys(&db, 100, 116, 1, LARGE);
    write_keys(&db, 0, 2, 1, DELETE);
    run_seconds(&db, 40);
    CHECK_EQ(db.engine->durable, batches);
    write_keys(&db, 16, 48, 1, LARGE);
    compact_fully(&db);
    CHECK_EQ(file_bytes(&db) / LARGE, 64 + 16 - 2);
    db_free(&db);
}

TEST(a_compaction_starts_only_if_the_disk_has_room_for_what_remains)
{
    struct db db = db_new();
    fill(&db, 8);
    write_keys(&db, 0, 128, 4, DELETE);
    flush(&db);
    free_bytes = 3 * MIB;
    db.reclaim.disk_full = true;
    run_seconds(&db, 5);
    CHECK(file_bytes(&db) > 8 * MIB && db.reclaim.lacks_bytes > 2 * MIB);
    for (unsigned first = 1; first < 4; first++)
        write_keys(&db, first, 128, 4, DELETE);
    run_seconds(&db, 8);
    CHECK(file_bytes(&db) == 0 && db.reclaim.lacks_bytes == 0);
    db_free(&db);
}

static _Atomic uint64_t reserved_bytes; /* by the fallocate() below, in place of the system's */

__attribute__((visibility("default"))) int fallocate(int fd, int mode, off_t offset, off_t len)
{
    (void)fd, (void)mode, (void)offset;
    reserved_bytes += (uint64_t)len;
    return 0;
}

TEST(a_compaction_reserves_no_space_for_rows_that_it_drops)
{
    struct db db = db_new();
    fill(&db, 6);
    write_keys(&db, 1, 96, 1, DELETE);
    flush(&db);
    free_bytes = 3 * MIB;
    db.reclaim.disk_full = true;
    reserved_bytes = 0;
    run_seconds(&db, 5);
    CHECK_EQ(file_bytes(&db) / LARGE, 1);
    CHECK(reserved_bytes < free_bytes);
    db_free(&db);
}

/* Leaves the disk `bytes` beside the room for a flush, and runs for a while. Returns true if a compaction has begun. */
static bool compacts_with(struct db *db, uint64_t bytes)
{
    flush(db);
    uint64_t before = file_numbers(db);
    free_bytes = bytes + engine_rocks_unflushed_bytes(db->engine);
    db->reclaim.disk_full = true;
    run_seconds(db, 5);
    return file_numbers(db) != before;
}

TEST(small_rows_make_room_only_if_they_replace_large_ones)
{
    enum { NEW_KEYS, WITH_MEMTABLE, AMONG_SMALL_ROWS };
    for (unsigned how = NEW_KEYS; how <= AMONG_SMALL_ROWS; how++) {
        struct db db = db_new();
        write_keys(&db, 1000, how == AMONG_SMALL_ROWS ? 2000 : 1000, 1, /* len */ 8);
        fill(&db, 4);
        compact_fully(&db);
        write_keys(&db, how == NEW_KEYS ? 63 : 0, 200, 1, /* len */ 8);
        flush(&db);
        write_keys(&db, 0, how == WITH_MEMTABLE, 1, /* len */ 8);
        free_bytes = 3 * MIB + engine_rocks_unflushed_bytes(db.engine);
        db.reclaim.disk_full = true;
        run_seconds(&db, 8);
        CHECK_EQ(file_bytes(&db) / LARGE, how == NEW_KEYS ? 64 : 0);
        db_free(&db);
    }
}

TEST(many_files_that_each_hide_little_are_compacted_while_level_0_is_held)
{
    struct db db = db_new();
    fill(&db, 8);
    free_bytes = 7 * MIB;
    run_seconds(&db, 1);
    for (unsigned i = 0; i < 16; i++) {
        write_keys(&db, i, 128, 16, DELETE);
        flush(&db);
    }
    CHECK(file_bytes(&db) > 8 * MIB);
    run_seconds(&db, 5);
    CHECK_EQ(file_bytes(&db), 0);
    db_free(&db);
}

TEST(tombstones_of_small_or_absent_keys_make_no_room)
{
    for (int small = 0; small <= 1; small++) {
        struct db db = db_new();
        for (unsigned i = 0; i < 4; i++) {
            write_keys(&db, 100 * i, 6400, 400, LARGE);
            write_keys(&db, 1, small ? 6400 : 1, 10, 1);
            flush(&db);
        }
        write_keys(&db, 1, 6400, 10, DELETE);
        (void)compacts_with(&db, 3 * MIB);
        for (unsigned i = 2; i < 6; i++) { /* enough files for a compaction by RocksDB itself */
            write_keys(&db, i, 6400, 100, DELETE);
            CHECK(!compacts_with(&db, 3 * MIB) && db.reclaim.lacks_bytes > 0);
        }
        engine_rocks.close(db.engine);
        db_open(&db);
        CHECK(!compacts_with(&db, 3 * MIB));
        CHECK(compacts_with(&db, 5 * MIB));
        db_free(&db);
    }
}

TEST(tombstones_that_make_a_level_look_large_start_no_compaction_without_room)
{
    struct db db = db_new();
    fill(&db, ROCKS_LEVEL0_FILES);
    (void)compacts_with(&db, 3 * MIB);
    uint64_t before = file_bytes(&db);
    write_keys(&db, 127, 5000, 1, DELETE); /* of one row; RocksDB counts each like two */
    write_keys(&db, 0, 1, 1, DELETE);
    run_seconds(&db, 8);
    CHECK(file_bytes(&db) > before && db.reclaim.lacks_bytes > 0);
    db_free(&db);
}

TEST(rows_that_a_snapshot_or_a_later_flush_keeps_need_room)
{
    struct db db = db_new();
    fill(&db, 4);
    struct engine_snapshot *snapshot = engine_rocks.snapshot(db.engine);
    write_keys(&db, 0, 64, 1, DELETE);
    CHECK(!compacts_with(&db, 3 * MIB));
    engine_rocks.snapshot_free(db.engine, snapshot);
    write_keys(&db, 0, 1, 1, DELETE);
    run_seconds(&db, 1);
    CHECK(file_bytes(&db) > 4 * MIB);
    run_seconds(&db, 8);
    CHECK_EQ(file_bytes(&db), 0);
    db_free(&db);
}

TEST(rows_that_are_read_often_are_merged)
{
    struct db db = db_new();
    fill(&db, 1);
    fill(&db, 1);
    write_keys(&db, 0, 16, 1, LARGE); /* the same keys in two files and the memtable */
    scan_all(&db, 5, /* in_background */ false);
    scan_all(&db, 20, /* in_background */ true);
    run_seconds(&db, 3);
    CHECK_EQ(file_bytes(&db) / MIB, 2);
    scan_all(&db, 15, /* in_background */ false);
    run_seconds(&db, 3);
    CHECK_EQ(file_bytes(&db) / MIB, 1);
    CHECK_EQ(engine_rocks_property(db.engine, "rocksdb.num-entries-active-mem-table"), 0);
    db_free(&db);
}

TEST(cached_get_reads_no_block_of_an_index)
{
    struct db db = db_new();
    struct buf value = { 0 };
    struct bytes first = BYTES("000000000"), last = BYTES("000000999");
    write_keys(&db, 0, 1000, 1, 8 << 10); /* an index of several blocks */
    flush(&db);
    db.reclaim.full = ENGINE_FULL_BEGIN; /* indexes of level 0 are always in memory */
    run_seconds(&db, 3);
    engine_rocks.close(db.engine);
    db_open(&db);
    struct engine *engine = db.engine;
    CHECK_EQ(engine_rocks.get(engine, ENGINE_DEFAULT, first, ENGINE_READ_DISK, &value, NULL),
             ERR_OK);
    uint64_t cached = engine_rocks_property(engine, "rocksdb.block-cache-usage");
    CHECK_EQ(engine_rocks.get(engine, ENGINE_DEFAULT, first, ENGINE_CACHED_ONLY, &value, NULL),
             ERR_OK);
    CHECK_EQ(engine_rocks.get(engine, ENGINE_DEFAULT, last, ENGINE_CACHED_ONLY, &value, NULL),
             ERR_UNAVAILABLE);
    CHECK_EQ(engine_rocks_property(engine, "rocksdb.block-cache-usage"), cached);
    buf_free(&value);
    db_free(&db);
}

TEST(get_reads_only_blocks_of_a_large_filter_and_index)
{
    struct db db = db_new();
    struct buf value = { 0 };
    write_keys(&db, 0, 100000, 1, 8); /* a filter of 125 KB */
    flush(&db);
    db.reclaim.full = ENGINE_FULL_BEGIN; /* filters of level 0 are always in memory */
    run_seconds(&db, 3);
    engine_rocks.close(db.engine);
    db_open(&db);
    CHECK_EQ(engine_rocks.get(db.engine, ENGINE_DEFAULT, BYTES("000012345"), ENGINE_READ_DISK,
                              &value, NULL),
             ERR_OK);
    CHECK(engine_rocks_property(db.engine, "rocksdb.block-cache-usage") < 60000);
    buf_free(&value);
    db_free(&db);
}

static uint64_t block_cache_mib(struct db *db)
{
    return engine_rocks_property(db->engine, "rocksdb.block-cache-capacity") / MIB;
}

TEST(blocks_get_the_memory_that_cached_rows_do_not_use)
{
    enum { ROWS = 2200, ROW_BYTES = 4000 };
    struct db db = db_new();
    struct buf value = { 0 };
    struct err e = { 0 };
    write_keys(&db, 0, ROWS, 1, ROW_BYTES);
    CHECK_OK(engine_rocks.drain(db.engine, &e), e);
    uint64_t before = block_cache_mib(&db);
    for (unsigned i = 0; i < ROWS; i++) {
        char key[16];
        snprintf(key, sizeof key, "%09u", i);
        buf_clear(&value);
        CHECK_OK(
            engine_rocks.get(db.engine, ENGINE_DEFAULT, BYTES(key), ENGINE_READ_DISK, &value, &e),
            e);
    }
    CHECK(block_cache_mib(&db) <= before - ROWS * ROW_BYTES / MIB);
    write_keys(&db, 0, ROWS, 1, DELETE);
    CHECK_OK(engine_rocks.drain(db.engine, &e), e);
    CHECK_EQ(block_cache_mib(&db), before);
    buf_free(&value);
    db_free(&db);
}

static _Atomic unsigned last_slowdown;

static void note_slowdown(struct env_pace *pace, unsigned slowdown)
{
    (void)pace;
    last_slowdown = slowdown;
}

/* Returns the slowdown that a compaction of this many files allows. A full disk lets the files collect. */
static unsigned slowdown_at(unsigned level0_files, unsigned budget)
{
    struct db db = db_new();
    db.engine->pace.end_slice = note_slowdown;
    engine_rocks.budget(db.engine)->slowdown = budget;
    free_bytes = 0;
    run_seconds(&db, 1);
    free_bytes = UINT64_C(1) << 40;
    for (unsigned i = 0; i < level0_files; i++) {
        write_keys(&db, 0, 5, 1, LARGE);
        flush(&db);
    }
    engine_rocks.stats(db.engine, &(struct engine_stats){ 0 });
    last_slowdown = 0;
    run_seconds(&db, 1);
    db_free(&db);
    return last_slowdown;
}

TEST(compactions_follow_the_budget_but_pause_less_as_level_0_grows)
{
    CHECK_EQ(slowdown_at(8, 8), 8);
    CHECK_EQ(slowdown_at(8, 3), 3);
    CHECK_EQ(slowdown_at(13, 8), 4);
    CHECK_EQ(slowdown_at(17, 8), 1);
}

TEST(compactions_drop_exactly_the_released_history)
{
    struct db db = db_new();
    struct buf key = { 0 }, value = { 0 };
    struct engine_batch *batch = engine_rocks.batch_new(db.engine);
    static const uint32_t namespaces[] = { 2, 3, 2 + ROCKS_RELEASED_MAX };
    engine_rocks.release_history(db.engine, 2, 7);
    for (int is_written = 0; is_written < 2; is_written++) {
        for (unsigned i = 0; i < 3 * 10; i++) {
            buf_clear(&key);
            layout_history_key(namespaces[i / 10], BYTES("k"), 1 + i % 10, 1, &key);
            if (!is_written)
                engine_rocks.put(batch, ENGINE_HISTORY, buf_bytes(&key), BYTES("v"));
            else
                CHECK_EQ(engine_rocks.get(db.engine, ENGINE_HISTORY, buf_bytes(&key),
                                          ENGINE_READ_DISK, &value, NULL),
                         i < 7 ? ERR_NOT_FOUND : ERR_OK);
        }
        if (is_written)
            break;
        CHECK_EQ(engine_rocks.write(db.engine, batch, db.engine->front.tables.last + 1, NULL),
                 ERR_OK);
        db.reclaim.full = ENGINE_FULL_BEGIN;
        for (unsigned seconds = 0; db.reclaim.full != ENGINE_FULL_NONE; seconds++) {
            CHECK(seconds < 100);
            run_seconds(&db, 1);
        }
    }
    engine_rocks.batch_free(batch);
    buf_free(&key);
    buf_free(&value);
    db_free(&db);
}

static uint64_t history_bytes(struct db *db)
{
    struct engine_stats stats;
    engine_rocks.stats(db->engine, &stats);
    CHECK(stats.history_bytes <= stats.approximate_bytes);
    return stats.history_bytes;
}

TEST(size_of_the_history_has_its_memtable_and_files_and_no_other_rows)
{
    struct db db = db_new();
    struct engine_batch *batch = engine_rocks.batch_new(db.engine);
    uint8_t *value = test_malloc(MIB);
    struct prng prng;
    prng_seed(&prng, 1);
    for (size_t i = 0; i < MIB; i++)
        value[i] = (uint8_t)prng_below(&prng, 256);
    engine_rocks.put(batch, ENGINE_CAS, BYTES("k"), bytes_from(value, MIB));
    engine_rocks.put(batch, ENGINE_HISTORY, BYTES("k"), bytes_from(value, MIB));
    CHECK(history_bytes(&db) < LARGE);
    CHECK_EQ(engine_rocks.write(db.engine, batch, db.engine->front.tables.last + 1, NULL), ERR_OK);
    CHECK_EQ(engine_rocks.drain(db.engine, NULL), ERR_OK);
    CHECK_EQ(history_bytes(&db) / MIB, 1);
    CHECK_EQ(engine_rocks.flush(db.engine, NULL), ERR_OK);
    CHECK_EQ(history_bytes(&db) / MIB, 1);
    engine_rocks.batch_free(batch);
    test_free(value);
    db_free(&db);
}

static struct engine_stats stats_of(struct db *db)
{
    struct engine_stats stats;
    engine_rocks.stats(db->engine, &stats);
    return stats;
}

/* Counts the files of the family `default` that have at most this many rows; 0 rows: not known. */
static size_t files_up_to(struct db *db, uint64_t rows)
{
    const rocksdb_livefiles_t *all = rocksdb_livefiles(db->engine->db);
    struct garbage_tree tree = engine_rocks_tree(db->engine, ENGINE_DEFAULT, all);
    size_t count = 0;
    for (size_t i = 0; i < tree.count; i++)
        count += tree.files[i].entries <= rows;
    free(tree.files);
    rocksdb_livefiles_destroy(all);
    return count;
}

static void reopen_with(struct db *db, struct engine_config config)
{
    struct err e = { 0 };
    engine_rocks.close(db->engine);
    config.path = db->dir;
    CHECK_OK(engine_rocks.open(world_env(db->world), &config, &db->engine, &e), e);
}

TEST(small_files_of_ascending_keys_merge_in_any_level_and_then_rest)
{
    for (unsigned shape = 0; shape < 4; shape++) {
        unsigned rows = 1 + shape % 2, large_files = shape / 2 * 12;
        struct db db = db_new();
        for (unsigned i = 0; i < 40; i++) {
            write_keys(&db, 1000 + i * rows, 1000 + (i + 1) * rows, 1, 10);
            flush(&db);
        }
        fill(&db, large_files); /* with these, there are levels above the small files */
        reopen_with(&db, (struct engine_config){ .file_bytes = 64 << 10, .open_files_max = 100 });
        CHECK(files_up_to(&db, rows) >= 40);
        run_seconds(&db, 30);
        CHECK(files_up_to(&db, rows) < 16);
        uint64_t version = engine_rocks_property(db.engine, "rocksdb.current-super-version-number");
        run_seconds(&db, 30);
        CHECK_EQ(engine_rocks_property(db.engine, "rocksdb.current-super-version-number"), version);
        struct buf values = { 0 };
        for (unsigned i = 0; i < 40 * rows; i++) {
            char key[16];
            snprintf(key, sizeof key, "%09u", 1000 + i);
            CHECK_EQ(engine_rocks.get(db.engine, ENGINE_DEFAULT, BYTES(key), ENGINE_READ_DISK,
                                      &values, NULL),
                     ERR_OK);
        }
        buf_free(&values);
        db_free(&db);
    }
}

static unsigned surveys_in(struct db *db, unsigned seconds)
{
    unsigned surveys = 0;
    while (seconds-- > 0) {
        run_seconds(db, 1);
        surveys += db->engine->space.surveyed.calls == 0;
    }
    return surveys;
}

TEST(many_files_are_surveyed_rarely_until_something_changes)
{
    struct db db = db_new();
    reopen_with(&db, (struct engine_config){ .file_bytes = 64 << 10, .open_files_max = 1000 });
    for (unsigned i = 0; i < 16; i++) { /* they overlap, so a compaction cuts them into files */
        write_keys(&db, i, 320, 16, LARGE);
        flush(&db);
    }
    run_seconds(&db, 3);
    CHECK(stats_of(&db).sst_files >= 150);
    unsigned surveys = surveys_in(&db, 20);
    CHECK(surveys >= 2 && surveys <= 5);
    for (unsigned i = 0; i < 2; i++) { /* one survey may be due anyway */
        write_keys(&db, 1000, 2000, 1, 1);
        CHECK_EQ(engine_rocks.drain(db.engine, NULL), ERR_OK);
        CHECK_EQ(surveys_in(&db, 1), 1);
    }
    for (unsigned i = 0; i < 2; i++) {
        write_keys(&db, 1000, 1001, 1, 1);
        flush(&db);
        CHECK_EQ(surveys_in(&db, 1), 1);
    }
    db.reclaim.disk_full = true;
    CHECK_EQ(surveys_in(&db, 5), 5);
    db_free(&db);
}

TEST(small_files_that_are_scattered_over_large_ones_are_no_run)
{
    enum { COUNT = 20, FILE_BYTES = 1 << 20 };
    uint8_t keys[COUNT];
    struct garbage_file files[2 * COUNT];
    for (size_t i = 0; i < COUNT; i++) {
        keys[i] = (uint8_t)i;
        struct bytes key = bytes_from(&keys[i], 1);
        files[i] = (struct garbage_file){ 5, 100 + i, key, key, .bytes = 1000 };
        files[COUNT + i] = (struct garbage_file){ 6, 1 + i, key, key, .bytes = FILE_BYTES };
    }
    struct garbage_tree tree = { files, COUNT + COUNT, .base_level = 5, .last_level = 6 };
    CHECK_EQ(garbage_find_run(&tree, FILE_BYTES, 0).count, 0);

    files[COUNT].largest = files[COUNT - 1].largest; /* one file is below all of them */
    tree.count = COUNT + 1;
    CHECK_EQ(garbage_find_run(&tree, FILE_BYTES, 0).count, COUNT);
}

/* Overwrites the end of a file that is not among the few that RocksDB opens by itself. */
static void damage_middle_file(struct db *db)
{
    const rocksdb_livefiles_t *all = rocksdb_livefiles(db->engine->db);
    struct garbage_tree tree = engine_rocks_tree(db->engine, ENGINE_DEFAULT, all);
    char path[512];
    snprintf(path, sizeof path, "%s/%06u.sst", db->dir,
             (unsigned)tree.files[tree.count / 2].number);
    FILE *file = fopen(path, "r+");
    CHECK(file != NULL && fseek(file, -512, SEEK_END) == 0 && fprintf(file, "%512s", "") > 0 &&
          fclose(file) == 0);
    free(tree.files);
    rocksdb_livefiles_destroy(all);
}

TEST(limit_on_open_files_hides_no_damage_from_a_start)
{
    struct db db = db_new();
    struct engine_config config = { .path = db.dir,
                                    .file_bytes = 64 << 10,
                                    .open_files_max = 1000 };
    for (unsigned i = 0; i < 70; i++) {
        write_keys(&db, 2 * i, 2 * i + 2, 1, 4000);
        flush(&db);
    }
    CHECK_EQ(stats_of(&db).flushes, 69); /* after the first */
    CHECK_EQ(stats_of(&db).levels, 2);
    reopen_with(&db, config);
    damage_middle_file(&db);
    char *text = rocksdb_property_value(db.engine->db, "rocksdb.aggregated-table-properties");
    CHECK(text != NULL); /* the file was open already */
    rocksdb_free(text);
    engine_rocks.close(db.engine);
    db.engine = NULL;
    CHECK_EQ(engine_rocks.open(world_env(db.world), &config, &db.engine, NULL), ERR_CORRUPTION);
    db_free(&db);
}

TEST(restart_forgets_no_tombstones_in_files_without_statistics)
{
    struct db db = db_new();
    fill(&db, 8);
    free_bytes = 0;
    run_seconds(&db, 1); /* holds the compactions */
    free_bytes = UINT64_C(1) << 40;
    write_keys(&db, 0, 16 * 8, 1, DELETE);
    for (unsigned i = 0; i < 25; i++) {
        flush(&db);
        write_keys(&db, 1000 + i, 1001 + i, 1, 10);
    }
    reopen_with(&db, (struct engine_config){ .open_files_max = 100, .holds_compactions = true });
    set_option(&db, "level0_file_num_compaction_trigger", "40");
    CHECK(files_up_to(&db, 0) > 8);
    run_seconds(&db, 10);
    CHECK(file_bytes(&db) < MIB);
    db_free(&db);
}

TEST(debt_follows_the_files_and_bytes_of_level_0_unless_compactions_lack_room)
{
    struct db db = db_new();
    set_option(&db, "level0_file_num_compaction_trigger", "40");
    for (unsigned files = 1; files <= 36; files++) {
        write_keys(&db, 0, 5, 1, 10);
        flush(&db);
        CHECK_EQ(stats_of(&db).debt, files > 20 ? (files - 20) * 100 / 16 : 0);
        CHECK(!stats_of(&db).stalled);
    }
    free_bytes = 0;
    run_seconds(&db, 1);
    CHECK_EQ(stats_of(&db).debt, 0);
    free_bytes = UINT64_C(1) << 40;
    reopen_with(&db, (struct engine_config){ .file_bytes = MIB / 4 });
    run_seconds(&db, 1);
    CHECK_EQ(stats_of(&db).debt, 0);
    set_option(&db, "disable_auto_compactions", "true");
    write_keys(&db, 0, 64, 1, LARGE);
    CHECK_EQ(engine_rocks.flush(db.engine, NULL), ERR_OK);
    for (unsigned tries = 0; stats_of(&db).debt != 100; tries++, usleep(1000))
        CHECK(tries < 60000);
    db_free(&db);
}

TEST(memtables_and_levels_grow_with_the_store_within_memory_and_free_space)
{
    struct db db = db_new();
    reopen_with(&db, (struct engine_config){ .file_bytes = 64 << 10, .memtable_bytes = 192 * MIB });
    run_seconds(&db, 1);
    CHECK_EQ(db.engine->space.scale, 1);
    fill(&db, 9);
    run_seconds(&db, 1);
    CHECK_EQ(db.engine->space.level_bytes[ENGINE_DEFAULT], 3 * (384 << 10));
    CHECK_EQ(db.engine->space.level0[ENGINE_DEFAULT], LEVEL0_LATE);
    fill(&db, 1); /* only the next memtable is larger */
    for (unsigned i = 0; i < 16; i++) {
        write_keys(&db, 1000 + 64 * i, 1064 + 64 * i, 1, LARGE);
        run_seconds(&db, 1);
    }
    CHECK(file_bytes(&db) < 11 * MIB); /* these 64 MiB are not flushed */
    free_bytes = MIB;
    run_seconds(&db, 1);
    CHECK_EQ(db.engine->space.scale, 1);
    db_free(&db);
}

TEST(binary_search_finds_the_same_files_as_a_look_at_each)
{
    struct garbage_file files[60];
    struct garbage_tree tree = { files, .count = 60 };
    uint8_t keys[60][2];
    struct prng prng;
    prng_seed(&prng, 1);
    for (int i = 0; i < 60; i++) {
        keys[i][0] = (uint8_t)(i < 15 ? prng_below(&prng, 99)
                                      : (i % 15 > 0 ? keys[i - 1][1] : 0) + prng_below(&prng, 4));
        keys[i][1] = (uint8_t)(keys[i][0] + prng_below(&prng, 12));
        files[i] = (struct garbage_file){ i / 15, .smallest = { keys[i], 1 },
                                          .largest = { keys[i] + 1, 1 } };
    }
    for (const struct garbage_file *f = files; f < files + 60; f++) {
        uint64_t found = 0;
        garbage_for_each(g, &tree, f)
            found |= UINT64_C(1) << (g - files);
        for (unsigned i = 0; i < 60; i++)
            CHECK_EQ(found >> i & 1, garbage_overlap(f, &files[i]));
    }
}

static uint64_t cache_after_lending(struct db *db, uint64_t bytes)
{
    db->reclaim.lent_bytes = bytes;
    engine_rocks.reclaim(db->engine, &db->reclaim);
    return rocksdb_cache_get_capacity(db->engine->caches.blocks);
}

TEST(the_block_cache_lends_a_part_of_its_memory)
{
    struct db db = db_new();
    uint64_t whole = cache_after_lending(&db, 0);
    CHECK_EQ(cache_after_lending(&db, 2 * MIB), whole - 2 * MIB);
    uint64_t least = cache_after_lending(&db, 2 * whole);
    CHECK(least > whole / 2 && least < whole);
    CHECK_EQ(cache_after_lending(&db, 0), whole);
    db_free(&db);
}

TEST_MAIN()
