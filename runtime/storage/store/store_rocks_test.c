/* The store with RocksDB on the real machine: the log restores what the engine loses, and segments
 * are freed. */
#include "base/test.h"

#include <sys/statvfs.h>

#include "storage/rows.h"
#include "store_int.h"
#include "uv/world.h"
#include "storage_testing/solo.h"

enum { KEYS = 50 };

/* The statvfs() below replaces that of the system. It reports that a file system has this many blocks, and that all are
 * free. A tmpfs that was mounted with size=0 reports 0. */
static fsblkcnt_t blocks = 1 << 30;
/* The next statvfs() writes a key to this store. A flush calls it to check for room. */
static thread_local struct storage *write_in_statvfs;

int statvfs(const char *path, struct statvfs *ret)
{
    struct storage *store = write_in_statvfs;
    struct err e = { 0 };
    (void)path;
    write_in_statvfs = NULL;
    if (store != NULL) {
        CHECK(!store->applying.busy); /* or the write would wait for ever */
        CHECK_OK(storage_put_raw(store, 1, BYTES("beside"), BYTES("v"), &e), e);
    }
    *ret = (struct statvfs){ .f_frsize = 4096, .f_blocks = blocks, .f_bavail = blocks };
    return 0;
}

struct machine {
    struct world *world;
    char *dir;
    struct storage_config config;
    struct storage *store;
    uint64_t replayed;
};

static void machine_open(struct machine *machine)
{
    struct err e = { 0 };
    CHECK_OK(solo_open(world_env(machine->world), &machine->config, &machine->store,
                       &machine->replayed, &e),
             e);
}

static struct machine machine_new(void)
{
    struct machine machine = { .dir = test_dir() };
    struct storage_ident ident = { .store_id = 1, .incarnation = 2 };
    struct err e = { 0 };
    CHECK_OK(world_open(&machine.world, &e), e);
    machine.config = (struct storage_config){ .path = machine.dir,
                                              .engine = &engine_rocks,
                                              .engine_config = { .memtable_bytes = 1 << 20 },
                                              .segment_bytes = 256 << 10 };
    CHECK_OK(storage_init(world_env(machine.world), &machine.config, &ident, NULL, &e), e);
    machine_open(&machine);
    return machine;
}

static void machine_free(struct machine *machine)
{
    storage_close(machine->store);
    world_close(machine->world);
    free(machine->dir);
}

/* Writes each key as a raw key with a value of `len` bytes, and as a versioned key, which gets version `round` + 1. */
static void write_round(struct machine *machine, uint64_t round, size_t len)
{
    struct err e = { 0 };
    uint8_t *value = malloc(len);
    memset(value, (int)round, len);
    for (unsigned i = 0; i < KEYS; i++) {
        char key[32];
        struct storage_result result;
        snprintf(key, sizeof key, "k%u", i);
        CHECK_OK(storage_put_raw(machine->store, 1, BYTES(key), bytes_from(value, len), &e), e);
        CHECK_OK(storage_cas(machine->store, 1, BYTES(key), round, bytes_from(value, 1),
                             /* want_current */ false, &result, &e),
                 e);
        CHECK_EQ(result.version, round + 1);
    }
    free(value);
}

/* Checks that all keys are as write_round() with the same arguments has left them. */
static void check_round(struct machine *machine, uint64_t round, size_t len)
{
    struct err e = { 0 };
    for (unsigned i = 0; i < KEYS; i++) {
        char key[32];
        struct buf value = { 0 };
        uint64_t version = 0;
        snprintf(key, sizeof key, "k%u", i);
        CHECK_OK(storage_get_raw(machine->store, 1, BYTES(key), &value, &e), e);
        CHECK_EQ(value.len, len);
        CHECK_EQ(value.data[len - 1], round);
        buf_clear(&value);
        CHECK_OK(storage_get_cas(machine->store, 1, BYTES(key), &version, &value, &e), e);
        CHECK_EQ(version, round + 1);
        buf_free(&value);
    }
}

TEST(writes_go_on_during_a_flush)
{
    struct machine machine = machine_new();
    struct err e = { 0 };
    CHECK_OK(storage_put_raw(machine.store, 1, BYTES("before"), BYTES("v"), &e), e);
    uint64_t before = storage_batch(machine.store);
    write_in_statvfs = machine.store;
    CHECK_OK(storage_make_durable(machine.store, &e), e);
    CHECK_EQ(storage_batch(machine.store), before + 1);
    machine_free(&machine);
}

TEST(the_log_restores_what_rocksdb_loses)
{
    struct machine machine = machine_new();
    for (uint64_t round = 0; round < 4; round++) {
        write_round(&machine, round, 100);
        /* RocksDB's own log is off, so rows that were not flushed are lost */
        storage_abandon(machine.store);
        machine_open(&machine);
        CHECK(machine.replayed >= 2 * KEYS);
        check_round(&machine, round, 100);
    }
    /* a clean stop flushes, so nothing is left to replay */
    storage_close(machine.store);
    machine_open(&machine);
    CHECK_EQ(machine.replayed, 0);
    check_round(&machine, 3, 100);
    machine_free(&machine);
}

TEST(segments_are_freed_after_rocksdb_has_flushed)
{
    struct machine machine = machine_new();
    struct err e = { 0 };
    uint64_t round = 0;
    /* writes until the first segment is freed, because the test cannot control when RocksDB flushes */
    while (wal_oldest(machine.store->wal) == 1) {
        write_round(&machine, round++, 10000);
        CHECK(round < 250);
        CHECK_OK(solo_maintain(machine.store, &e), e);
        CHECK_OK(storage_preallocate(machine.store, &e), e);
    }
    storage_abandon(machine.store);
    machine_open(&machine);
    check_round(&machine, round - 1, 10000);
    machine_free(&machine);
}

TEST(file_systems_that_do_not_say_how_much_is_free_are_not_full)
{
    /* block counts that statvfs() reports: none at all, and so many that their size in bytes overflows 64 bits */
    static const fsblkcnt_t answers[] = { 0, ((fsblkcnt_t)1 << 52) + 1 };
    for (size_t i = 0; i < sizeof answers / sizeof answers[0]; i++) {
        struct err e = { 0 };
        uint64_t durable = 0;
        blocks = answers[i];
        struct machine machine = machine_new();
        for (uint64_t round = 0; round < 3; round++) /* several segments */
            write_round(&machine, round, 10000);
        CHECK_OK(storage_preallocate(machine.store, &e), e);
        CHECK_OK(storage_flush(machine.store, &e), e);
        CHECK_OK(storage_durable_batch(machine.store, &durable, &e), e);
        CHECK_EQ(durable, storage_batch(machine.store));
        machine_free(&machine);
    }
    blocks = 1 << 30;
}

TEST(the_log_leaves_room_for_a_flush_and_then_reuses_its_segments)
{
    struct machine machine = machine_new();
    struct storage *store = machine.store;
    struct err e = { 0 };
    CHECK_OK(storage_preallocate(store, &e), e);
    for (uint64_t round = 0; wal_spares(store->wal) == STORE_SPARES; round++)
        write_round(&machine, round, 100);
    blocks = (8 << 20) / 4096; /* enough for many segments */
    disk_account_measured(&store->account, &(struct disk_measurement){ .unflushed = 8 << 20 });
    storage_reclaim(store, /* disk_full */ true);
    CHECK_EQ(storage_preallocate(store, &e), ERR_DISK_FULL);
    CHECK_OK(solo_maintain(store, &e), e);
    CHECK_OK(storage_preallocate(store, &e), e);
    blocks = 1 << 30;
    machine_free(&machine);
}

TEST_MAIN()
