/* Tests shortages: the disk has no free space or inode, or the process has no free descriptor. Most tests cause one
 * shortage in a run, and repeat the run for each operation of the store. Nothing is damaged: the call returns the error
 * and can be repeated. Only a shortage in the engine may make the store fail; the next start then works without
 * `accept_panic`. */
#include "testing/fixture.h"

#include "store_int.h"

enum { PUTS = 120, TRIES = 20 };

static const enum sim_fault shortages[] = { SIM_FAULT_FULL, SIM_FAULT_INODE, SIM_FAULT_DESCRIPTOR };

static void check_no_panic_file(struct fixture *fixture)
{
    bool is_dir;
    uint64_t size;
    CHECK_EQ(env_stat(fixture->env, "/store/PANIC", &is_dir, &size, NULL), ERR_NOT_FOUND);
}

/* Opens the store. Tries again if a shortage prevents it. */
static void open_with_retries(struct fixture *fixture)
{
    struct err e = { 0 };
    err_t rc = ERR_DISK_FULL;
    for (unsigned i = 0; i < TRIES && err_is_shortage(rc); i++)
        rc = fixture_open(fixture, &e);
    CHECK_OK(rc, e);
    check_no_panic_file(fixture);
}

/* Puts `value`, and tries again after a shortage. Returns false if the store has failed. */
static bool put_with_retries(struct fixture *fixture, const char *key, const char *value)
{
    struct err e = { 0 };
    err_t rc = ERR_DISK_FULL;
    for (unsigned i = 0; i < TRIES && rc == ERR_DISK_FULL; i++)
        rc = storage_put_raw(fixture->store, 1, BYTES(key), BYTES(value), &e);
    if (storage_health(fixture->store, NULL) != ERR_OK)
        return false;
    CHECK_OK(rc, e);
    return true;
}

static void restart(struct fixture *fixture)
{
    storage_close(fixture->store);
    fixture->store = NULL;
    check_no_panic_file(fixture);
    open_with_retries(fixture);
}

/* Uses every part of a store: segments are created, filled, freed and reused; the engine writes its file; the store is
 * closed and opened. `may_fail`: a shortage may make the store fail; then the store is opened again. */
static void use_every_part(struct fixture *fixture, bool may_fail)
{
    struct err e = { 0 };
    char key[16];
    for (unsigned i = 0; i < PUTS; i++) {
        snprintf(key, sizeof key, "k%u", i);
        while (!put_with_retries(fixture, key, "v")) {
            CHECK(may_fail);
            restart(fixture);
        }
        if (i % 8 != 0 || storage_health(fixture->store, NULL) != ERR_OK)
            continue;
        CHECK_OK(storage_flush(fixture->store, &e), e);
        CHECK_OK(solo_maintain(fixture->store, &e), e);
        err_t rc = storage_preallocate(fixture->store, &e);
        CHECK(rc == ERR_OK || rc == ERR_DISK_FULL);
        sim_world_run_for(fixture->world, 300000000); /* 0.3 s */
    }
    restart(fixture);
    CHECK(put_with_retries(fixture, "last", "v"));
    fixture_crash(fixture, SIM_CRASH_LOSE);
    open_with_retries(fixture);
    for (unsigned i = 0; i < PUTS; i++) {
        snprintf(key, sizeof key, "k%u", i);
        fixture_expect(fixture, key, "v");
    }
    fixture_expect(fixture, "last", "v");
}

/* Each run uses a new store and causes one shortage: run n causes it at the nth operation on a file whose path
 * contains `part`. The runs end when there is no nth operation. */
static void run_with_fault_at_every_operation(const char *part, bool may_fail)
{
    for (unsigned kind = 0; kind < sizeof shortages / sizeof shortages[0]; kind++) {
        uint64_t n = 0, faults_caused = 1;
        while (faults_caused > 0) {
            struct fixture fixture = fixture_ready(n + 1);
            sim_disk_plan_fault(fixture.disk, shortages[kind], part, ++n);
            use_every_part(&fixture, may_fail);
            faults_caused = sim_disk_fault_count(fixture.disk, shortages[kind]);
            fixture_free(&fixture);
        }
        print_message("%s, %s: %llu operations\n", part, sim_fault_name(shortages[kind]),
                      (unsigned long long)n - 1);
    }
}

TEST(a_shortage_in_the_log_does_not_stop_the_store)
{
    run_with_fault_at_every_operation("/store/wal", /* may_fail */ false);
}

TEST(a_shortage_in_the_watermark_does_not_stop_the_store)
{
    run_with_fault_at_every_operation("/store/WATERMARK", /* may_fail */ false);
}

TEST(a_start_after_a_shortage_in_the_engine_needs_no_accept_panic)
{
    run_with_fault_at_every_operation("/store/db", /* may_fail */ true);
}

/* A batch that is larger than a segment gets a larger file, which replaces an empty segment by a rename. A shortage may
 * prevent the sync of the directory after this rename. The repeated write must survive a power cut all the same. */
TEST(a_large_batch_is_durable_after_a_shortage)
{
    static const uint8_t data[2 * FIXTURE_SEGMENT];
    const struct raft_ent ent = { .term = 1, .index = 1, .len = sizeof data, .data = data };
    for (unsigned kind = 0; kind < sizeof shortages / sizeof shortages[0]; kind++) {
        for (uint64_t n = 1, faults_caused = 1; faults_caused > 0; n++) {
            struct fixture fixture = fixture_ready(n);
            struct err e = { 0 };
            err_t rc = ERR_DISK_FULL;
            sim_disk_plan_fault(fixture.disk, shortages[kind], "/store/wal", n);
            for (unsigned i = 0; i < TRIES && rc == ERR_DISK_FULL; i++)
                rc = fixture_append(&fixture, 7, (struct raft_hs){ .term = 1 }, &ent, 1, &e);
            CHECK_OK(rc, e);
            faults_caused = sim_disk_fault_count(fixture.disk, shortages[kind]);
            fixture_crash(&fixture, SIM_CRASH_LOSE);
            open_with_retries(&fixture);
            CHECK_EQ(fixture_region_state(&fixture, 7).last, 1);
            fixture_free(&fixture);
        }
    }
}

/* Freeing a segment takes a rename and a sync of the directory. Here one shortage prevents a sync, and a second one a
 * rename. Whatever a power cut undoes afterwards, the log has no gap. */
TEST(two_shortages_while_segments_are_freed_do_not_stop_the_store)
{
    /* `n` is the seed, and selects one of 4 times for each of the two shortages, and 1 to 3 maintenance calls */
    for (uint64_t n = 0; n < 16 * 8; n++) {
        struct fixture fixture = fixture_ready(n + 1);
        struct err e = { 0 };
        while (wal_segment(fixture.store->wal) < 4)
            fixture_put(&fixture, "k", "v");
        CHECK_OK(storage_flush(fixture.store, &e), e);
        sim_disk_plan_fault(fixture.disk, SIM_FAULT_DESCRIPTOR, "/store/wal", 1 + n % 4);
        sim_disk_plan_fault(fixture.disk, SIM_FAULT_INODE, "/store/wal", 1 + n / 4 % 4);
        unsigned calls = 1 + n / 16 % 3; /* the third call finds no shortage */
        for (unsigned i = 0; i < calls; i++)
            CHECK_OK(solo_maintain(fixture.store, &e), e);
        CHECK(calls < 3 || wal_oldest(fixture.store->wal) == 4);
        fixture_crash(&fixture, SIM_CRASH_SECTORS);
        open_with_retries(&fixture);
        fixture_expect(&fixture, "k", "v");
        fixture_free(&fixture);
    }
}

static err_t get_without_descriptors(struct engine *engine, enum engine_family family,
                                     struct bytes key, struct buf *ret, struct err *e)
{
    (void)engine, (void)family, (void)key, (void)ret;
    return err_set(e, ERR_RESOURCE_EXHAUSTED, "Too many open files");
}

/* To read a region's durable index, RocksDB may have to open a file, and the process may be out of descriptors. The
 * store must not fail. The next storage_maintain() must repeat the read, even if there was no new flush. */
TEST(a_shortage_while_a_durable_index_is_read_does_not_stop_the_store)
{
    struct engine_ops ops = engine_mem;
    struct fixture fixture = fixture_new(1);
    struct err e = { 0 };
    fixture.config.engine = &ops;
    CHECK_OK(fixture_init(&fixture, &e), e);
    fixture_reopen(&fixture);
    fixture_put(&fixture, "k", "v");
    CHECK_OK(storage_flush(fixture.store, &e), e);
    ops.get_durable = get_without_descriptors;
    CHECK_OK(solo_maintain(fixture.store, &e), e);
    CHECK_EQ(storage_durable_index(fixture.store, STORE_REGION), 0);
    ops.get_durable = engine_mem.get_durable;
    CHECK_OK(solo_maintain(fixture.store, &e), e);
    CHECK_EQ(storage_durable_index(fixture.store, STORE_REGION), 1);
    fixture_free(&fixture);
}

/* The shortage lasts until the test ends it. Meanwhile writes are refused unless log segments become free, reads work,
 * closing the store writes no file PANIC, and a start either works or returns the shortage. */
TEST(a_lasting_shortage_refuses_writes_and_starts)
{
    for (unsigned kind = 0; kind < sizeof shortages / sizeof shortages[0]; kind++) {
        struct fixture fixture = fixture_ready(kind + 1);
        struct err e = { 0 };
        err_t rc = ERR_OK;
        fixture_put(&fixture, "k", "v");
        sim_disk_set_fault_rate(fixture.disk, shortages[kind], /* per_million */ 1000000);
        /* writes work until the log needs more room */
        for (unsigned i = 0; i < 1000 && rc == ERR_OK; i++)
            rc = storage_put_raw(fixture.store, 1, BYTES("more"), BYTES("v"), &e);
        CHECK_EQ(rc, ERR_DISK_FULL);
        unsigned refused = 0;
        for (unsigned i = 0; i < 100; i++) {
            CHECK_OK(solo_maintain(fixture.store, &e), e);
            rc = storage_preallocate(fixture.store, &e);
            CHECK(rc == ERR_OK || rc == ERR_DISK_FULL);
            rc = storage_put_raw(fixture.store, 1, BYTES("more"), BYTES("v"), &e);
            /* a write may succeed after the engine has flushed, because log segments can then be freed */
            CHECK(rc == ERR_OK || rc == ERR_DISK_FULL);
            refused += rc == ERR_DISK_FULL;
            fixture_expect(&fixture, "k", "v");
            sim_world_run_for(fixture.world, 1000000000);
        }
        CHECK(refused > 0);
        /* a stop and a start during the shortage */
        storage_close(fixture.store);
        check_no_panic_file(&fixture);
        rc = fixture_open(&fixture, &e);
        CHECK(rc == ERR_OK || err_is_shortage(rc));
        /* the shortage ends */
        sim_disk_set_fault_rate(fixture.disk, shortages[kind], 0);
        if (rc != ERR_OK)
            open_with_retries(&fixture);
        fixture_put(&fixture, "more", "w");
        fixture_expect(&fixture, "k", "v");
        fixture_free(&fixture);
    }
}

TEST_MAIN()
