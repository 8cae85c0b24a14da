/* Tests a store on a disk that fails, is full, ignores syncs or loses data. After a failure the store stops, returns
 * the reason, and starts again only if `accept_panic` is set. A full disk does not stop it. */
#include "testing/fixture.h"

#include "env/env_ops.h"
#include "store_int.h"
#include "wal/wal_int.h"

static err_t put(struct fixture *fixture, const char *key, struct err *e)
{
    return storage_put_raw(fixture->store, 1, BYTES(key), BYTES("v"), e);
}

static bool exists(struct fixture *fixture, const char *path)
{
    bool is_dir;
    uint64_t size;
    return env_stat(fixture->env, path, &is_dir, &size, NULL) == ERR_OK;
}

/* Checks a store that has just failed, and whose key "k" has the value "v". Every call returns the error, and the file
 * PANIC exists. A start is refused; with `accept_panic` it succeeds, and the acknowledged write is there. */
static void check_failed(struct fixture *fixture, err_t code)
{
    struct err e = { 0 };
    struct buf value = { 0 };
    uint64_t effects = sim_disk_effects(fixture->disk);
    CHECK_EQ(storage_health(fixture->store, &e), code);
    CHECK_CONTAINS(e.msg, "has stopped after a failed write");
    CHECK_EQ(put(fixture, "later", &e), code);
    CHECK_EQ(storage_get_raw(fixture->store, 1, BYTES("k"), &value, &e), code);
    CHECK_EQ(solo_maintain(fixture->store, &e), code);
    CHECK_EQ(storage_preallocate(fixture->store, &e), code);
    /* nothing is retried: the store no longer writes */
    CHECK_EQ(sim_disk_effects(fixture->disk), effects);
    CHECK(exists(fixture, "/store/PANIC"));
    storage_close(fixture->store);
    fixture->store = NULL;
    CHECK_EQ(fixture_open(fixture, &e), ERR_PANIC_MARK);
    CHECK_CONTAINS(e.msg, "--accept-panic");
    CHECK_EQ(fixture_open(fixture, &e), ERR_PANIC_MARK); /* a second start is refused too */
    fixture->config.accept_panic = true;
    CHECK_OK(fixture_open(fixture, &e), e);
    CHECK(!exists(fixture, "/store/PANIC"));
    fixture->config.accept_panic = false;
    fixture_expect(fixture, "k", "v");
    CHECK_OK(put(fixture, "later", &e), e);
    fixture_crash(fixture, SIM_CRASH_LOSE);
    fixture_reopen(fixture);
    fixture_expect(fixture, "k", "v");
    fixture_expect(fixture, "later", "v");
}

TEST(a_failed_sync_of_the_log_stops_the_store)
{
    struct fixture fixture = fixture_ready(1);
    struct err e = { 0 };
    fixture_put(&fixture, "k", "v");
    sim_disk_plan_fault(fixture.disk, SIM_FAULT_SYNC, ".seg", 1);
    CHECK_EQ(put(&fixture, "unknown", &e), ERR_IO);
    CHECK_EQ(sim_disk_fault_count(fixture.disk, SIM_FAULT_SYNC), 1);
    check_failed(&fixture, ERR_IO);
    fixture_free(&fixture);
}

TEST(a_failed_sync_names_a_new_segment_by_its_present_name)
{
    struct fixture fixture = fixture_ready(1);
    struct err e = { 0 };
    for (unsigned i = 0; i < 100; i++) /* fills the segments that the start has opened */
        fixture_put(&fixture, "k", "v");
    CHECK_OK(storage_preallocate(fixture.store, &e), e);
    sim_disk_plan_fault(fixture.disk, SIM_FAULT_SYNC, "wal/", 1);
    CHECK_EQ(put(&fixture, "unknown", &e), ERR_IO);
    CHECK_CONTAINS(e.msg, ".seg");
    fixture_free(&fixture);
}

TEST(a_failed_write_of_the_log_stops_the_store)
{
    /* each seed leaves a different part of the batch on the disk */
    for (uint64_t seed = 1; seed <= 20; seed++) {
        struct fixture fixture = fixture_ready(seed);
        struct err e = { 0 };
        fixture_put(&fixture, "k", "v");
        sim_disk_plan_fault(fixture.disk, SIM_FAULT_WRITE, ".seg", 1);
        CHECK_EQ(put(&fixture, "unknown", &e), ERR_IO);
        check_failed(&fixture, ERR_IO);
        fixture_free(&fixture);
    }
}

/* On btrfs and ZFS every write needs free space, so a batch may be written only in part. A put that has returned
 * ERR_DISK_FULL counts as not applied, so its key must not appear after a crash either. */
TEST(a_log_batch_without_disk_space_never_reappears)
{
    unsigned refused = 0, written = 0;
    char big[3000];
    memset(big, 'x', sizeof big);
    for (uint64_t seed = 1; seed <= 60; seed++) {
        struct fixture fixture = fixture_ready(seed);
        struct err e = { 0 };
        struct buf value = { 0 };
        fixture_put(&fixture, "k", "v");
        sim_disk_plan_fault(fixture.disk, SIM_FAULT_FULL, ".seg", 1);
        err_t rc = storage_put_raw(fixture.store, 1, BYTES("big"), bytes_from(big, sizeof big), &e);
        CHECK(rc == ERR_OK || rc == ERR_DISK_FULL); /* ERR_OK if only the padding had no room */
        CHECK_EQ(storage_health(fixture.store, &e), ERR_OK);
        if (seed % 2)
            fixture_put(&fixture, "more", "v");
        fixture_crash(&fixture, (enum sim_crash)(seed % SIM_CRASH_COUNT));
        fixture_reopen(&fixture);
        fixture_expect(&fixture, "k", "v");
        if (seed % 2)
            fixture_expect(&fixture, "more", "v");
        CHECK_EQ(storage_get_raw(fixture.store, 1, BYTES("big"), &value, &e),
                 rc == ERR_OK ? ERR_OK : ERR_NOT_FOUND);
        buf_free(&value);
        refused += rc != ERR_OK;
        written += rc == ERR_OK;
        fixture_free(&fixture);
    }
    CHECK(refused > 0 && written > 0);
}

/* After a failed sync, or a kill before the sync, the page cache has data that the disk does not have. A start reads
 * this data from the cache. So it must write the data again before it answers requests. */
TEST(data_that_a_start_has_read_survives_a_power_cut)
{
    for (unsigned sync_fails = 0; sync_fails < 2; sync_fails++) {
        struct fixture fixture = fixture_ready(5);
        struct err e = { 0 };
        fixture_put(&fixture, "k", "v");
        if (sync_fails)
            sim_disk_plan_fault(fixture.disk, SIM_FAULT_SYNC, ".seg", 1);
        else /* stops after the write of the next batch, before its sync */
            sim_disk_stop_at(fixture.disk, sim_disk_effects(fixture.disk) + 2);
        CHECK(put(&fixture, "maybe", &e) != ERR_OK);
        fixture.config.accept_panic = true;
        fixture_crash(&fixture, SIM_CRASH_KILL);
        fixture_reopen(&fixture);
        fixture_expect(&fixture, "maybe", "v");
        fixture_crash(&fixture, SIM_CRASH_LOSE);
        fixture_reopen(&fixture);
        fixture_expect(&fixture, "maybe", "v");
        fixture_free(&fixture);
    }
}

/* The process is killed after it has renamed a new segment, and before the sync of the directory.
 * The next start finds the segment under its new name and writes to it. So this start must sync the
 * directory itself. */
TEST(a_segment_that_a_start_has_found_survives_a_power_cut)
{
    struct err e = { 0 };
    struct fixture fixture = fixture_ready(16);
    /* a first run only counts the disk operations of storage_preallocate() */
    uint64_t before = sim_disk_effects(fixture.disk);
    CHECK_OK(storage_preallocate(fixture.store, &e), e);
    uint64_t effects = sim_disk_effects(fixture.disk) - before;
    fixture_free(&fixture);

    fixture = fixture_ready(16);
    fixture.config.accept_panic = true;
    /* the simulated machine stops before the last disk operation of storage_preallocate(): the sync of the directory */
    sim_disk_stop_at(fixture.disk, sim_disk_effects(fixture.disk) + effects);
    CHECK(storage_preallocate(fixture.store, &e) != ERR_OK);
    fixture_crash(&fixture, SIM_CRASH_KILL);
    fixture_reopen(&fixture);
    CHECK_EQ(wal_spares(fixture.store->wal), 1);
    while (wal_segment(fixture.store->wal) == 1)
        fixture_put(&fixture, "k", "v");
    fixture_put(&fixture, "last", "v");
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    fixture_reopen(&fixture);
    fixture_expect(&fixture, "last", "v");
    fixture_free(&fixture);
}

TEST(a_failed_watermark_stops_the_store)
{
    struct fixture fixture = fixture_ready(2);
    struct err e = { 0 };
    fixture_put(&fixture, "k", "v");
    sim_disk_plan_fault(fixture.disk, SIM_FAULT_SYNC, "WATERMARK", 1);
    CHECK_EQ(solo_maintain(fixture.store, &e), ERR_IO);
    check_failed(&fixture, ERR_IO);
    fixture_free(&fixture);
}

/* The sync of a new segment's zeros fails, as it can on Linux after a write error ("fsyncgate"). */
TEST(a_failed_sync_while_filling_a_segment_stops_the_store)
{
    /* inline_fill: a put creates the segment, not storage_preallocate() */
    for (unsigned inline_fill = 0; inline_fill < 2; inline_fill++) {
        struct fixture fixture = fixture_ready(3);
        struct err e = { 0 };
        fixture_put(&fixture, "k", "v");
        sim_disk_plan_fault(fixture.disk, SIM_FAULT_SYNC, ".new", 1);
        err_t rc = ERR_OK;
        if (inline_fill)
            for (unsigned i = 0; i < 100 && rc == ERR_OK; i++)
                rc = put(&fixture, "k", &e);
        else
            rc = storage_preallocate(fixture.store, &e);
        CHECK_EQ(rc, ERR_IO);
        CHECK_EQ(sim_disk_fault_count(fixture.disk, SIM_FAULT_SYNC), 1);
        check_failed(&fixture, ERR_IO);
        fixture_free(&fixture);
    }
}

TEST(a_failed_engine_write_stops_the_store)
{
    struct fixture fixture = fixture_ready(4);
    struct err e = { 0 };
    fixture_put(&fixture, "k", "v");
    sim_disk_plan_fault(fixture.disk, SIM_FAULT_SYNC, "/db/", 1);
    err_t rc = ERR_OK;
    char value[600];
    memset(value, 'x', sizeof value);
    for (unsigned i = 0; i < 100 && rc == ERR_OK; i++)
        rc = storage_put_raw(fixture.store, 1, BYTES("big"), bytes_from(value, sizeof value), &e);
    CHECK(rc != ERR_OK);
    CHECK_EQ(sim_disk_fault_count(fixture.disk, SIM_FAULT_SYNC), 1);
    check_failed(&fixture, rc);
    fixture_free(&fixture);
}

/* The disk has no room for a new segment, so writes are refused. A refused write has changed nothing, so the store must
 * not fail, and must accept writes again as soon as there is room. */
TEST(a_full_disk_refuses_writes_and_recovers)
{
    struct fixture fixture = fixture_ready(6);
    struct err e = { 0 };
    fixture_put(&fixture, "k", "v");
    sim_disk_set_capacity(fixture.disk, 3 * FIXTURE_SEGMENT / 2);
    CHECK_EQ(storage_preallocate(fixture.store, &e), ERR_DISK_FULL);
    err_t rc = ERR_OK;
    unsigned done = 0;
    char key[32];
    while (rc == ERR_OK && done < 1000) {
        snprintf(key, sizeof key, "k%u", done);
        rc = put(&fixture, key, &e);
        done += rc == ERR_OK;
    }
    CHECK_EQ(rc, ERR_DISK_FULL);
    CHECK(done > 5);
    CHECK_EQ(storage_health(fixture.store, &e), ERR_OK);
    CHECK_EQ(put(&fixture, "more", &e), ERR_DISK_FULL);
    CHECK_EQ(solo_maintain(fixture.store, &e), ERR_OK);
    fixture_expect(&fixture, "k", "v"); /* reads still work */
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    fixture_reopen(&fixture);
    CHECK_EQ(put(&fixture, "more", &e), ERR_DISK_FULL);
    sim_disk_set_capacity(fixture.disk, 0); /* no limit */
    CHECK_OK(put(&fixture, "more", &e), e);
    for (unsigned i = 0; i < done; i++) {
        snprintf(key, sizeof key, "k%u", i);
        fixture_expect(&fixture, key, "v");
    }
    fixture_free(&fixture);
}

/* If the first write to a new segment has failed, the next start takes this segment for a spare one. So it may find one
 * spare segment more than configured. */
TEST(a_start_accepts_one_more_spare_segment_than_configured)
{
    struct fixture fixture = fixture_new(21);
    struct err e = { 0 };
    fixture.config.spare_segments = 64; /* more than WAL_SPARES_MAX, which is the limit */
    CHECK_OK(fixture_init(&fixture, &e), e);
    fixture_reopen(&fixture);
    fixture_put(&fixture, "k", "v");
    CHECK_OK(storage_preallocate(fixture.store, &e), e);
    while (fixture.store->wal->end < FIXTURE_SEGMENT)
        fixture_put(&fixture, "k", "v");
    /* the first write to the new segment fails */
    sim_disk_plan_fault(fixture.disk, SIM_FAULT_WRITE, ".seg", 1);
    char value[3000] = "";
    CHECK(storage_put_raw(fixture.store, 1, BYTES("k"), bytes_from(value, sizeof value), &e) !=
          ERR_OK);
    /* Creates one more spare segment, as another thread may have done just before the failure. A broken log would
     * refuse that, so the flag is cleared. */
    struct wal *wal = fixture.store->wal;
    atomic_store(&wal->broken, false);
    bool more;
    CHECK_OK(wal_preallocate(wal, &more, &e), e);
    fixture.config.accept_panic = true;
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    fixture_reopen(&fixture);
    fixture_expect(&fixture, "k", "v");
    fixture_put(&fixture, "k", "w");
    fixture_free(&fixture);
}

/* ---- Missing and foreign files ---- */

TEST(start_does_not_create_a_database)
{
    struct fixture fixture = fixture_new(7);
    struct err e = { 0 };
    CHECK_EQ(fixture_open(&fixture, &e), ERR_NOT_FOUND);
    CHECK_CONTAINS(e.msg, "flotilla init");
    CHECK(!exists(&fixture, "/store"));
    CHECK_OK(fixture_init(&fixture, &e), e);
    CHECK_EQ(fixture_init(&fixture, &e), ERR_ALREADY_EXISTS);
    CHECK_EQ(env_remove(fixture.env, "/store/db/CURRENT", &e), ERR_OK);
    CHECK(fixture_open(&fixture, &e) != ERR_OK);
    CHECK(fixture_open(&fixture, &e) != ERR_OK); /* a second try is refused too */
    CHECK_EQ(env_remove(fixture.env, "/store/IDENT", &e), ERR_OK);
    CHECK_EQ(fixture_open(&fixture, &e), ERR_NOT_FOUND);
    /* data without an IDENT may be a damaged store, so init does not delete it */
    CHECK_EQ(fixture_init(&fixture, &e), ERR_ALREADY_EXISTS);
    CHECK_CONTAINS(e.msg, "lost its IDENT");
    fixture_free(&fixture);
}

TEST(invalid_segment_bytes_are_refused_with_the_option_name)
{
    struct fixture fixture = fixture_new(18);
    struct err e = { 0 };
    static const uint64_t sizes[] = { 1, 4096, STORE_SEGMENT_MIN - 1, STORE_SEGMENT_MAX + 1ull,
                                      UINT64_MAX };
    for (size_t i = 0; i < sizeof sizes / sizeof sizes[0]; i++) {
        fixture.config.segment_bytes = sizes[i];
        CHECK_EQ(fixture_init(&fixture, &e), ERR_INVALID_ARGUMENT);
        CHECK_CONTAINS(e.msg, "segment_bytes");
    }
    CHECK(!exists(&fixture, "/store"));
    fixture_free(&fixture);
}

TEST(init_refuses_a_directory_with_other_files)
{
    struct fixture fixture = fixture_new(8);
    struct err e = { 0 };
    CHECK_OK(env_mkdir(fixture.env, "/store", &e), e);
    CHECK_OK(env_write_file(fixture.env, "/store/thesis.txt", BYTES("x"), &e), e);
    CHECK_EQ(fixture_init(&fixture, &e), ERR_ALREADY_EXISTS);
    CHECK_CONTAINS(e.msg, "not empty");
    CHECK(exists(&fixture, "/store/thesis.txt"));
    fixture_free(&fixture);
}

/* The file system creates lost+found on a new volume. */
TEST(init_accepts_lost_and_found)
{
    struct fixture fixture = fixture_new(9);
    struct err e = { 0 };
    CHECK_OK(env_mkdir(fixture.env, "/store", &e), e);
    CHECK_OK(env_mkdir(fixture.env, "/store/lost+found", &e), e);
    CHECK_OK(fixture_init(&fixture, &e), e);
    CHECK_OK(env_mkdir(fixture.env, "/store/wal/lost+found", &e), e);
    CHECK_OK(fixture_open(&fixture, &e), e);
    CHECK(exists(&fixture, "/store/lost+found"));
    fixture_free(&fixture);
}

/* The directories of log and engine may be volumes that were mounted before the init. */
TEST(init_accepts_empty_volumes_for_log_and_engine)
{
    struct fixture fixture = fixture_new(9);
    struct err e = { 0 };
    CHECK_OK(env_mkdir(fixture.env, "/store", &e), e);
    CHECK_OK(env_mkdir(fixture.env, "/store/wal", &e), e);
    CHECK_OK(env_mkdir(fixture.env, "/store/wal/lost+found", &e), e);
    CHECK_OK(env_mkdir(fixture.env, "/store/db", &e), e);
    CHECK_OK(fixture_init(&fixture, &e), e);
    CHECK_OK(fixture_open(&fixture, &e), e);
    CHECK(exists(&fixture, "/store/wal/lost+found"));
    storage_close(fixture.store);
    fixture.store = NULL;
    CHECK_OK(env_remove(fixture.env, "/store/IDENT", &e), e);
    CHECK_EQ(fixture_init(&fixture, &e), ERR_ALREADY_EXISTS);
    CHECK_CONTAINS(e.msg, "lost its IDENT");
    fixture_free(&fixture);
}

TEST(one_process_at_a_time)
{
    struct fixture fixture = fixture_ready(9);
    struct err e = { 0 };
    struct storage *second = NULL;
    CHECK_EQ(storage_open(fixture.env, &fixture.config, &second, &e), ERR_LOCKED);
    CHECK_EQ(fixture_init(&fixture, &e), ERR_LOCKED);
    storage_close(fixture.store);
    CHECK_OK(fixture_open(&fixture, &e), e);
    fixture_free(&fixture);
}

TEST(a_missing_watermark_is_amnesia_unless_the_store_was_closed)
{
    /* how: 0 and 1 remove WATERMARK, 2 and 3 overwrite it with zeros; 0 and 2 close the store cleanly before */
    for (unsigned how = 0; how < 4; how++) {
        bool clean = how % 2 == 0;
        struct fixture fixture = fixture_ready(10);
        struct err e = { 0 };
        fixture_put(&fixture, "k", "v");
        if (clean)
            storage_close(fixture.store);
        else
            storage_abandon(fixture.store);
        fixture.store = NULL;
        if (how < 2)
            CHECK_EQ(sim_disk_remove_name(fixture.disk, "/store/WATERMARK"), ERR_OK);
        else
            CHECK_EQ(sim_disk_zero_bytes(fixture.disk, "/store/WATERMARK", 0, 8192), ERR_OK);
        err_t rc = fixture_open(&fixture, &e);
        if (clean) {
            CHECK_OK(rc, e);
            CHECK(exists(&fixture, "/store/WATERMARK"));
            fixture_put(&fixture, "more", "v");
            fixture_crash(&fixture, SIM_CRASH_LOSE);
            fixture_reopen(&fixture); /* the new watermark is used */
        } else {
            CHECK_EQ(rc, ERR_AMNESIA);
            CHECK_CONTAINS(e.msg, "WATERMARK");
        }
        fixture_free(&fixture);
    }
}

/* Without storage_maintain(), writes alone update the watermark every second. */
TEST(writes_update_the_watermark_every_second)
{
    struct fixture fixture = fixture_ready(11);
    fixture_put(&fixture, "k", "v");
    uint64_t before = watermark_batch(fixture.store->watermark);
    sim_world_run_for(fixture.world, 1100000000); /* 1.1 s */
    fixture_put(&fixture, "k", "v");
    CHECK(watermark_batch(fixture.store->watermark) > before);
    CHECK_EQ(watermark_batch(fixture.store->watermark), wal_last_batch(fixture.store->wal));
    fixture_free(&fixture);
}

/* The engine has durable rows of entries that the log has lost, because the disk ignored syncs of
 * the log and the power failed. The start must report that. */
TEST(a_log_shorter_than_what_was_applied_is_amnesia)
{
    struct fixture fixture = fixture_ready(12);
    struct err e = { 0 };
    for (unsigned i = 0; i < 10; i++)
        fixture_put(&fixture, "k", "v");
    CHECK_EQ(engine_mem.flush(fixture.store->engine, &e), ERR_OK);
    storage_abandon(fixture.store);
    fixture.store = NULL;
    CHECK_EQ(sim_disk_zero_bytes(fixture.disk, "/store/wal/0000000000000001.seg", 6 * WAL_BLOCK,
                                 10 * WAL_BLOCK),
             ERR_OK);
    CHECK_EQ(fixture_open(&fixture, &e), ERR_AMNESIA);
    CHECK_CONTAINS(e.msg, "was applied");
    fixture_free(&fixture);
}

/* ---- Freeing segments ---- */

TEST(segments_are_freed_oldest_first_and_reused)
{
    struct fixture fixture = fixture_ready(13);
    struct err e = { 0 };
    fixture_local(&fixture, STORAGE_LOCAL_TSO, BYTES("window"));
    struct storage_stats stats;
    uint64_t peak_segments = 0;
    char value[32];
    for (unsigned i = 0; i < 400; i++) {
        snprintf(value, sizeof value, "v%u", i);
        fixture_put(&fixture, "k", value);
        if (i % 10 == 0) {
            CHECK_OK(solo_maintain(fixture.store, &e), e);
            CHECK_OK(storage_preallocate(fixture.store, &e), e);
        }
        storage_stats(fixture.store, &stats);
        peak_segments = stats.segments > peak_segments ? stats.segments : peak_segments;
        CHECK(stats.durable <= stats.applied && stats.applied <= stats.last);
    }
    CHECK(wal_oldest(fixture.store->wal) > 10); /* many segments were created and freed */
    CHECK(peak_segments < 16);
    CHECK_OK(storage_preallocate(fixture.store, &e), e);
    storage_stats(fixture.store, &stats);
    CHECK_EQ(stats.spare_segments, 1);
    fixture_crash(&fixture, SIM_CRASH_SECTORS);
    fixture_reopen(&fixture);
    fixture_expect(&fixture, "k", value);
    /* the record of the TSO window was written again each time before its segment was freed */
    CHECK_BYTES(storage_local(fixture.store, STORAGE_LOCAL_TSO), BYTES("window"));
    fixture_free(&fixture);
}

/* The log keeps a region's hard state, and the index after which its entries begin (`base`), even if all these entries
 * were freed. */
TEST(hard_state_and_base_are_rewritten_before_their_segment_is_freed)
{
    struct fixture fixture = fixture_ready(14);
    struct err e = { 0 };
    fixture_put(&fixture, "k", "v");
    CHECK_OK(engine_mem.flush(fixture.store->engine, &e), e);
    for (unsigned i = 0; i < 100; i++) { /* writes only local records */
        fixture_local(&fixture, STORAGE_LOCAL_HLC, bytes_from(&i, sizeof i));
        CHECK_OK(solo_maintain(fixture.store, &e), e);
    }
    CHECK(wal_oldest(fixture.store->wal) > 3);
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    fixture_reopen(&fixture);
    const struct wal_index_region *region =
        wal_index_region(&fixture.store->wal_index, STORE_REGION);
    CHECK_EQ(region->hs.term, 1);
    CHECK_EQ(region->hs.vote, SOLO_VOTE);
    CHECK_EQ(region->base, 1);
    CHECK_EQ(region->base_term, 1);
    CHECK_EQ(region->last, 1);
    unsigned newest = 99;
    CHECK_BYTES(storage_local(fixture.store, STORAGE_LOCAL_HLC),
                bytes_from(&newest, sizeof newest));
    fixture_put(&fixture, "k", "w");
    CHECK_EQ(region->last, 2);
    fixture_free(&fixture);
}

/* The log keeps an entry until the engine has flushed its rows. So a log that is too long must make
 * the engine flush. */
TEST(a_long_log_flushes_the_engine)
{
    struct fixture fixture = fixture_ready(17);
    struct err e = { 0 };
    struct storage_stats stats;
    engine_mem_hold(fixture.store->engine, true); /* the engine does not flush by itself */
    do {
        fixture_put(&fixture, "k", "v");
        storage_stats(fixture.store, &stats);
        CHECK_EQ(stats.durable, 0);
    } while (stats.segments <= STORE_SEGMENTS_MAX);
    CHECK_OK(solo_maintain(fixture.store, &e), e);
    storage_stats(fixture.store, &stats);
    CHECK(stats.segments > STORE_SEGMENTS_MAX);
    CHECK_OK(storage_preallocate(fixture.store, &e), e);
    CHECK_OK(solo_maintain(fixture.store, &e), e);
    storage_stats(fixture.store, &stats);
    CHECK_EQ(stats.durable, stats.applied);
    CHECK(stats.segments <= 2);
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    fixture_reopen(&fixture);
    fixture_expect(&fixture, "k", "v");
    fixture_free(&fixture);
}

TEST(a_full_disk_keeps_the_log_at_one_segment)
{
    struct fixture fixture = fixture_ready(17);
    struct err e = { 0 };
    struct storage_stats stats;
    engine_mem_hold(fixture.store->engine, true);
    do {
        fixture_put(&fixture, "k", "v");
        storage_stats(fixture.store, &stats);
    } while (stats.segments < 2);
    storage_reclaim(fixture.store, /* disk_full */ true);
    CHECK_OK(storage_preallocate(fixture.store, &e), e);
    CHECK_OK(solo_maintain(fixture.store, &e), e);
    storage_stats(fixture.store, &stats);
    CHECK_EQ(stats.segments, 1);
    fixture_free(&fixture);
}

TEST(a_new_segment_size_is_used_after_a_restart)
{
    struct fixture fixture = fixture_ready(15);
    struct err e = { 0 };
    CHECK_OK(storage_preallocate(fixture.store, &e), e);
    fixture_put(&fixture, "k", "v");
    storage_close(fixture.store);
    fixture.config.segment_bytes = 2 * FIXTURE_SEGMENT;
    fixture_reopen(&fixture);
    for (unsigned i = 0; i < 40; i++)
        fixture_put(&fixture, "k2", "v");
    CHECK_EQ(fixture.store->wal->config.segment_bytes, 2 * FIXTURE_SEGMENT);
    fixture_crash(&fixture, SIM_CRASH_SECTORS);
    fixture_reopen(&fixture);
    fixture_expect(&fixture, "k", "v");
    fixture_free(&fixture);
}

static err_t flush_that_times_out(struct engine *engine, struct err *e)
{
    (void)engine;
    return err_set(e, ERR_DEADLINE_EXCEEDED, "nothing became durable for a minute");
}

static err_t flush_without_memory(struct engine *engine, struct err *e)
{
    (void)engine;
    return err_set(e, ERR_NOMEM, "no memory to ask for a flush");
}

/* A flush times out, as it may on a slow disk or a suspended machine, or has no memory to begin. The store must not
 * fail, because the log still has all entries. */
TEST(a_slow_flush_is_not_a_failure)
{
    static struct engine_ops slow;
    struct err e = { 0 };
    struct fixture fixture = fixture_new(12);
    slow = engine_mem;
    fixture.config.engine = &slow;
    CHECK_OK(fixture_init(&fixture, &e), e);
    fixture_reopen(&fixture);
    fixture_put(&fixture, "a", "1");
    slow.flush = flush_without_memory;
    CHECK_OK(storage_flush(fixture.store, &e), e);
    slow.flush = flush_that_times_out;
    CHECK_OK(storage_flush(fixture.store, &e), e);
    CHECK_EQ(storage_make_durable(fixture.store, &e), ERR_DISK_FULL);
    slow.flush = engine_mem.flush;
    CHECK_OK(storage_make_durable(fixture.store, &e), e);
    CHECK(!exists(&fixture, "/store/PANIC"));
    CHECK_EQ(storage_health(fixture.store, &e), ERR_OK);
    fixture_free(&fixture);
}

static err_t flush_that_fails(struct engine *engine, struct err *e)
{
    (void)engine;
    return err_set(e, ERR_IO, "the disk is broken");
}

/* The process must not end with exit code 0, because its next start will be refused. */
TEST(a_failure_while_closing_is_returned)
{
    static struct engine_ops broken;
    struct err e = { 0 };
    struct fixture fixture = fixture_new(12);
    broken = engine_mem;
    fixture.config.engine = &broken;
    CHECK_OK(fixture_init(&fixture, &e), e);
    CHECK_OK(fixture_open(&fixture, &e), e);
    CHECK_EQ(storage_close(fixture.store), ERR_OK);
    fixture.store = NULL;
    CHECK_OK(fixture_open(&fixture, &e), e);
    broken.flush = flush_that_fails;
    CHECK_EQ(storage_close(fixture.store), ERR_IO);
    fixture.store = NULL;
    CHECK(exists(&fixture, "/store/PANIC"));
    fixture_free(&fixture);
}

/* The disk is full of log segments that are no longer needed. Freeing them must work without free
 * space. */
TEST(a_log_on_a_full_disk_can_shrink)
{
    struct fixture fixture = fixture_ready(15);
    struct err e = { 0 };
    uint64_t available, total;
    engine_mem_hold(fixture.store->engine, true);
    CHECK_OK(env_disk_free(fixture.env, "/store", &available, &total, &e), e);
    sim_disk_set_capacity(fixture.disk,
                          total - available + 3 * FIXTURE_SEGMENT + FIXTURE_SEGMENT / 2);
    err_t rc = ERR_OK;
    for (unsigned i = 0; i < 1000 && rc == ERR_OK; i++)
        rc = put(&fixture, "k", &e);
    CHECK_EQ(rc, ERR_DISK_FULL);
    engine_mem_hold(fixture.store->engine, false);
    /* The limit is lifted only for the flush, as if the engine had a disk of its own. Then the disk is full again. */
    sim_disk_set_capacity(fixture.disk, 0);
    CHECK_OK(storage_flush(fixture.store, &e), e);
    CHECK_OK(env_disk_free(fixture.env, "/store", &available, &total, &e), e);
    sim_disk_set_capacity(fixture.disk, total - available + FIXTURE_SEGMENT / 2);
    CHECK_EQ(put(&fixture, "k", &e), ERR_DISK_FULL);
    for (unsigned i = 0; i < 5; i++)
        CHECK_OK(solo_maintain(fixture.store, &e), e);
    CHECK_OK(put(&fixture, "more", &e), e);
    fixture_free(&fixture);
}

/* Regions that are stalled because they have no quorum: their last entries stay in the log for hours, neither committed
 * nor replaced. */
struct stalled {
    unsigned regions, entries; /* each region has `entries` entries */
    uint32_t bytes;            /* size of one entry */
};

/* Appends the entries of the stalled regions to the log. The first region has id 7, and each log begins at index 2. */
static void put_stalled(struct fixture *fixture, const struct stalled *stalled, const uint8_t *data)
{
    struct err e = { 0 };
    for (unsigned region = 7; region < 7 + stalled->regions; region++)
        for (unsigned i = 0; i < stalled->entries; i++) {
            struct raft_ent ent = {
                .term = 1, .index = 2 + i, .len = stalled->bytes, .data = data
            };
            CHECK_OK(fixture_append(fixture, region, (struct raft_hs){ 1, 1, 0 }, &ent, 1, &e), e);
        }
}

static void expect_stalled(struct fixture *fixture, const struct stalled *stalled,
                           const uint8_t *data)
{
    struct err e = { 0 };
    struct raft_ent ent;
    struct buf bytes = { 0 };
    uint32_t n = 0;
    for (unsigned region = 7; region < 7 + stalled->regions; region++)
        for (raft_index i = 2; i < 2 + stalled->entries; i++) {
            buf_clear(&bytes);
            CHECK_OK(
                storage_entries(fixture->store, region, i, i + 1, 100, 1, &bytes, &ent, &n, &e), e);
            CHECK_EQ(n, 1);
            CHECK_BYTES(bytes_from(ent.data, ent.len), bytes_from(data, stalled->bytes));
        }
    buf_free(&bytes);
}

/* Checks that the log stays short while another region is written, and that the stalled regions keep their entries,
 * also after a crash. */
static void check_stalled(struct stalled stalled)
{
    struct fixture fixture = fixture_ready(13);
    struct err e = { 0 };
    struct storage_stats stats;
    uint8_t *data = calloc(1, stalled.bytes);
    data[0] = 'x';
    put_stalled(&fixture, &stalled, data);
    storage_stats(fixture.store, &stats);
    uint64_t segments_at_first = stats.segments;
    for (unsigned i = 0; i < 3000; i++) {
        fixture_put(&fixture, "a", "1");
        if (i % 50 == 0) {
            CHECK_OK(storage_preallocate(fixture.store, &e), e);
            CHECK_OK(solo_maintain(fixture.store, &e), e);
        }
    }
    storage_stats(fixture.store, &stats);
    CHECK(stats.segments <= segments_at_first + 3 * STORE_SEGMENTS_MAX);
    expect_stalled(&fixture, &stalled, data);
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    fixture_reopen(&fixture);
    expect_stalled(&fixture, &stalled, data);
    free(data);
    fixture_free(&fixture);
}

TEST(a_region_without_quorum_does_not_fill_the_disk)
{
    check_stalled((struct stalled){ .regions = 1, .entries = 1, .bytes = 1 });
}

/* When two stores are lost at once, many regions of the other stores have no quorum. */
TEST(many_regions_without_quorum_do_not_fill_the_disk)
{
    check_stalled((struct stalled){ .regions = 300, .entries = 1, .bytes = 1 });
}

/* The entries that the region still needs are larger than a normal batch of the log. */
TEST(a_busy_region_without_quorum_does_not_fill_the_disk)
{
    check_stalled((struct stalled){ .regions = 1, .entries = 40, .bytes = 16 << 10 });
}

static const struct env_ops *real_ops;
static unsigned reads;

static err_t counting_read(struct env_file *file, uint64_t offset, void *out, size_t len,
                           size_t *got, struct err *e)
{
    reads++;
    return real_ops->file_read(file, offset, out, len, got, e);
}

/* To copy the entries of a region without quorum to the end of the log (store_relocate.c), the store reads them from
 * the disk, and writers wait meanwhile. Once it has found them too large to copy, it must not read them again each time
 * the region appends an entry. */
TEST(entries_that_are_too_large_to_rewrite_are_read_once)
{
    struct fixture fixture = fixture_ready(14);
    struct err e = { 0 };
    struct stalled stalled = { .regions = 2, .entries = 40, .bytes = 16 << 10 };
    uint8_t *data = calloc(1, stalled.bytes);
    fixture.store->relocate_bytes_max = 64 << 10;
    put_stalled(&fixture, &stalled, data);
    /* the store may read the entries here; after that, the reads are counted */
    for (unsigned i = 0; i < stalled.regions; i++)
        CHECK_OK(solo_maintain(fixture.store, &e), e);
    real_ops = fixture.env->ops;
    struct env_ops counting = *real_ops;
    counting.file_read = counting_read;
    fixture.env->ops = &counting;
    for (unsigned i = 0; i < 4; i++) {
        struct raft_ent ent = { .term = 1, .index = 42 + i, .len = 1, .data = data };
        CHECK_OK(fixture_append(&fixture, 7, (struct raft_hs){ 1, 1, 0 }, &ent, 1, &e), e);
        CHECK_OK(solo_maintain(fixture.store, &e), e);
    }
    CHECK_EQ(reads, 0);
    fixture.env->ops = real_ops;
    expect_stalled(&fixture, &stalled, data);
    free(data);
    fixture_free(&fixture);
}

/* Returns the number of the segment in which the log of region 7 begins. */
static uint64_t first_segment(const struct fixture *fixture)
{
    return wal_index_region(&fixture->store->wal_index, 7)->places[0].segment;
}

/* A stalled region has 9 MiB of entries. Copying them to the end of the log takes a batch above WAL_BATCH_MAX. */
TEST(entries_above_an_ordinary_batch_are_rewritten)
{
    struct fixture fixture = fixture_ready(18);
    struct err e = { 0 };
    struct stalled stalled = { .regions = 1, .entries = 9, .bytes = 1 << 20 };
    uint8_t *data = calloc(1, stalled.bytes);
    put_stalled(&fixture, &stalled, data);
    uint64_t before = first_segment(&fixture);
    for (unsigned i = 0; i < 600; i++)
        fixture_put(&fixture, "a", "1");
    CHECK_OK(solo_maintain(fixture.store, &e), e);
    CHECK(first_segment(&fixture) > before);
    expect_stalled(&fixture, &stalled, data);
    free(data);
    fixture_free(&fixture);
}

/* Sets the raft_index at `user` to the index of the snapshot that region 7 has begun to install. */
static err_t find_snapshot(void *user, const struct storage_region_state *group, struct err *e)
{
    (void)e;
    if (group->region == 7 && group->snap != NULL)
        *(raft_index *)user = group->snap->index;
    return ERR_OK;
}

/* A replica has lost its rows, and the installation of a new snapshot at index 6 waits for disk space. One WAL record
 * holds the Raft entries 2 to 11, of which 7 to 11 are still needed. When the store rewrites these at the end of the
 * WAL, to free the old segment, it must rewrite the record of the snapshot too. */
TEST(entries_after_a_waiting_snapshot_are_rewritten)
{
    struct fixture fixture = fixture_ready(17);
    struct err e = { 0 };
    struct raft_ent ents[10];
    raft_index found = 0;
    for (unsigned i = 0; i < 10; i++)
        ents[i] = (struct raft_ent){ .term = 1, .index = 2 + i, .len = 1, .data = "x" };
    CHECK_OK(fixture_append(&fixture, 7, (struct raft_hs){ 1, 1, 0 }, ents, 10, &e), e);
    struct storage_records *records = storage_records_new(fixture.store);
    CHECK_EQ(storage_records_snapshot(records, 7, /* index */ 6, /* term */ 1, /* keeps_log */ true,
                                      BYTES("c"), BYTES("f")),
             ERR_OK);
    CHECK_OK(storage_sync(fixture.store, records, &e), e);
    storage_records_free(records);
    for (unsigned i = 0; i < 3000; i++) {
        fixture_put(&fixture, "a", "1");
        if (i % 50 == 0) {
            CHECK_OK(storage_preallocate(fixture.store, &e), e);
            CHECK_OK(solo_maintain(fixture.store, &e), e);
        }
    }
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    fixture_reopen(&fixture);
    CHECK_OK(storage_each_region(fixture.store, find_snapshot, &found, &e), e);
    CHECK_EQ(found, 6);
    fixture_free(&fixture);
}

TEST(a_small_disk_gets_small_segments_and_takes_the_same_entries)
{
    struct fixture fixture = fixture_new(1);
    fixture.config.segment_bytes = 8 << 20;
    sim_disk_set_capacity(fixture.disk, 200 << 20);
    CHECK_EQ(fixture_init(&fixture, NULL), ERR_OK);
    fixture_reopen(&fixture);
    CHECK_EQ(fixture.store->segment_bytes, 2 << 20);
    CHECK_EQ(storage_records_max(fixture.store), (8 << 20) - WAL_BLOCK);
    fixture_free(&fixture);
}

TEST_MAIN()
