/* RocksDB's compactions fit into a small disk, and none begins while they are held. */
#include "base/test.h"

#include <rocksdb/c.h>

#include "engine_rocks.h"

#include "testing/rocks_fixture.inc"

enum { VALUE = 4096, STEP_ROWS = MIB / VALUE };

static void reopen(struct db *db, struct engine_config config)
{
    struct err e = { 0 };
    config.path = db->dir;
    engine_rocks.close(db->engine);
    db->reclaim = (struct engine_reclaim){ .holds = config.holds_compactions };
    CHECK_OK(engine_rocks.open(world_env(db->world), &config, &db->engine, &e), e);
}

static uint64_t file_bytes(struct db *db)
{
    return engine_rocks_property(db->engine, ROCKS_FILES_BYTES);
}

static void run_on_own_disk(struct db *db)
{
    free_bytes = total_bytes - file_bytes(db);
    run_seconds(db, 1);
}

TEST(a_small_disk_is_filled_and_freed_with_a_tenth_of_it)
{
    enum { DISK_MIB = 50, STEPS = 43, ROWS = STEPS * STEP_ROWS };
    struct db db = db_new();
    free_bytes = total_bytes = DISK_MIB * MIB;
    reopen(&db, (struct engine_config){ 0 });
    for (unsigned i = 0; i < STEPS; i++) { /* each flush spans all keys */
        write_keys(&db, i, ROWS, STEPS, VALUE);
        flush(&db);
        run_on_own_disk(&db);
    }
    run_on_own_disk(&db);
    CHECK(db.reclaim.compaction_bytes > 0 && db.reclaim.compaction_bytes < total_bytes / 10);
    CHECK(!db.engine->space.is_held[ENGINE_DEFAULT]);
    write_keys(&db, 0, ROWS, 2, DELETE);
    db.reclaim.disk_full = true;
    for (unsigned seconds = 0; file_bytes(&db) > STEPS * MIB * 6 / 10; seconds++) {
        CHECK(seconds < 120);
        run_on_own_disk(&db);
    }
    db_free(&db);
}

static uint64_t sum_of_file_numbers(struct db *db, bool *has_middle_level)
{
    const rocksdb_livefiles_t *all = rocksdb_livefiles(db->engine->db);
    struct garbage_tree tree = engine_rocks_tree(db->engine, ENGINE_DEFAULT, all);
    uint64_t sum = 0;
    for (const struct garbage_file *f = tree.files; f < tree.files + tree.count; f++) {
        sum += f->number;
        *has_middle_level |= f->level > 0 && f->level < tree.last_level;
    }
    free(tree.files);
    rocksdb_livefiles_destroy(all);
    return sum;
}

/* From version 8.2 on, RocksDB empties the levels that a raised size makes unnecessary. */
TEST(no_level_is_compacted_without_room_or_after_a_read_error)
{
    enum { STEPS = 24 };
    struct db db = db_new();
    bool has_middle_level = false;
    reopen(&db, (struct engine_config){ .file_bytes = MIB });
    for (unsigned i = 0; i < STEPS; i++) {
        write_keys(&db, i, STEPS * STEP_ROWS, STEPS, VALUE);
        flush(&db);
    }
    uint64_t before = sum_of_file_numbers(&db, &has_middle_level);
    CHECK(has_middle_level);
    for (int holds = 1; holds >= 0; holds--) {
        free_bytes = holds ? free_bytes : MIB / 4;
        reopen(&db, (struct engine_config){ .file_bytes = MIB, .holds_compactions = holds });
        wait_until_idle(&db);
        run_seconds(&db, 3);
        db.reclaim.full = ENGINE_FULL_BEGIN;
        run_seconds(&db, 3);
        CHECK_EQ(sum_of_file_numbers(&db, &has_middle_level), before);
    }
    db_free(&db);
}

TEST_MAIN()
