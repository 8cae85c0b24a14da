/* The memory engine passes the tests of engine_contract.h, and has the right batches after a crash. */
#include "testing/engine_contract.h"

#include "sim_world/world.h"
#include "storage/engine_mem.h"

/* A simulated machine. Its disk remains when the machine is restarted. */
struct fixture {
    struct sim_disk *disk;
    struct sim_world *world;
    struct engine_subject subject;
};

static void fixture_start(struct fixture *fixture, uint64_t seed)
{
    fixture->world = sim_world_new(seed, fixture->disk);
    fixture->subject.env = sim_world_env(fixture->world);
}

static struct fixture fixture_new(uint64_t seed)
{
    struct fixture fixture = {
        .disk = sim_disk_new(seed),
        .subject = { .ops = &engine_mem, .dir = "/store", .memtable_bytes = 64 << 10 }
    };
    struct err e = { 0 };
    fixture_start(&fixture, seed);
    CHECK_OK(env_mkdir(fixture.subject.env, "/store", &e), e);
    CHECK_OK(env_dir_sync(fixture.subject.env, "/", &e), e);
    return fixture;
}

static void fixture_free(struct fixture *fixture)
{
    sim_world_close(fixture->world);
    sim_disk_free(fixture->disk);
}

#define RUN_PROMISE(name)                                                                          \
    TEST(name)                                                                                     \
    {                                                                                              \
        struct fixture fixture = fixture_new(1);                                                   \
        engine_contract_##name(&fixture.subject);                                                  \
        fixture_free(&fixture);                                                                    \
    }
ENGINE_PROMISES(RUN_PROMISE)

static uint64_t last_batch(struct engine *engine)
{
    uint64_t n = 0;
    struct err e = { 0 };
    CHECK_OK(engine_mem.last(engine, &n, &e), e);
    return n;
}

static uint64_t durable_number(struct engine *engine)
{
    uint64_t n = 0;
    struct err e = { 0 };
    CHECK_OK(engine_mem.durable(engine, &n, &e), e);
    return n;
}

TEST(crash_undoes_exactly_the_chosen_batches)
{
    enum { DURABLE = 5, LAST = 12 };
    for (uint64_t keep = DURABLE; keep <= LAST; keep++) {
        struct fixture fixture = fixture_new(1);
        struct engine *engine = engine_contract_create(&fixture.subject);
        struct err e = { 0 };
        engine_mem_hold(engine, true);
        for (uint64_t n = 1; n <= LAST; n++) {
            engine_contract_write(&fixture.subject, engine, n);
            if (n == DURABLE)
                CHECK_OK(engine_mem.flush(engine, &e), e);
        }
        CHECK_EQ(durable_number(engine), DURABLE);
        CHECK_OK(engine_mem_crash(engine, keep, &e), e);
        engine = engine_contract_open(&fixture.subject);
        CHECK_EQ(engine_contract_check_prefix(&fixture.subject, engine, LAST), keep);
        CHECK_EQ(durable_number(engine), keep);
        /* the engine accepts further batches */
        engine_contract_write(&fixture.subject, engine, keep + 1);
        CHECK_OK(engine_mem.flush(engine, &e), e);
        engine_mem.close(engine);
        engine = engine_contract_open(&fixture.subject);
        CHECK_EQ(last_batch(engine), keep + 1);
        engine_mem.close(engine);
        fixture_free(&fixture);
    }
}

/* All rows of this engine are in memory, but after a restart it reports them as not cached. So
 * nodes in a simulation run the code for a cache miss too. */
TEST(no_key_is_cached_after_a_restart)
{
    struct fixture fixture = fixture_new(1);
    struct engine *engine = engine_contract_create(&fixture.subject);
    struct buf have = { 0 };
    struct err e = { 0 };
    engine_contract_write(&fixture.subject, engine, 1);
    CHECK_OK(engine_mem.flush(engine, &e), e);
    CHECK_OK(engine_mem.get(engine, ENGINE_CAS, BYTES("n"), ENGINE_CACHED_ONLY, &have, &e), e);
    engine_mem.close(engine);
    engine = engine_contract_open(&fixture.subject);
    buf_clear(&have);
    CHECK_EQ(engine_mem.get(engine, ENGINE_CAS, BYTES("n"), ENGINE_CACHED_ONLY, &have, &e),
             ERR_UNAVAILABLE);
    CHECK_EQ(engine_mem.get(engine, ENGINE_CAS, BYTES("m"), ENGINE_CACHED_ONLY, &have, &e),
             ERR_NOT_FOUND);
    CHECK_EQ(have.len, 0);
    CHECK_OK(engine_mem.get(engine, ENGINE_CAS, BYTES("n"), ENGINE_READ_DISK, &have, &e), e);
    CHECK_OK(engine_mem.get(engine, ENGINE_CAS, BYTES("n"), ENGINE_CACHED_ONLY, &have, &e), e);
    CHECK_EQ(engine_mem.get(engine, ENGINE_META, BYTES("n"), ENGINE_CACHED_ONLY, &have, &e),
             ERR_UNAVAILABLE);
    /* a write puts its keys into the cache, as a read from the disk does */
    engine_contract_write(&fixture.subject, engine, 2);
    CHECK_OK(engine_mem.get(engine, ENGINE_META, BYTES("n"), ENGINE_CACHED_ONLY, &have, &e), e);
    engine_mem.close(engine);
    buf_free(&have);
    fixture_free(&fixture);
}

TEST(held_batches_stay_in_memory)
{
    struct fixture fixture = fixture_new(1);
    struct engine *engine = engine_contract_create(&fixture.subject);
    engine_mem_hold(engine, true);
    /* many times the size at which the engine writes its file by itself */
    for (uint64_t n = 1; n <= 2000; n++)
        engine_contract_write(&fixture.subject, engine, n);
    CHECK_EQ(durable_number(engine), 0);
    engine_mem.close(engine);
    engine = engine_contract_open(&fixture.subject);
    CHECK_EQ(engine_contract_check_prefix(&fixture.subject, engine, 2000), 0);
    engine_mem.close(engine);
    fixture_free(&fixture);
}

/* If the file is cut off or damaged at any byte, an open finds exactly the complete batches before
 * that byte. */
TEST(a_damaged_file_gives_the_batches_before_the_damage)
{
    enum { BATCHES = 4 };
    struct fixture fixture = fixture_new(1);
    struct engine *engine = engine_contract_create(&fixture.subject);
    struct buf content = { 0 };
    struct err e = { 0 };
    char path[600];
    uint64_t ends[BATCHES + 1], size; /* ends[n]: the size of the file after batch n */
    bool is_dir;
    snprintf(path, sizeof path, "%s/db/CURRENT", fixture.subject.dir);
    for (uint64_t n = 0; n <= BATCHES; n++) {
        if (n > 0)
            engine_contract_write(&fixture.subject, engine, n);
        CHECK_OK(engine_mem.flush(engine, &e), e);
        CHECK_OK(env_stat(fixture.subject.env, path, &is_dir, &size, &e), e);
        ends[n] = size;
    }
    engine_mem.close(engine);
    CHECK_OK(env_read_file(fixture.subject.env, path, 1 << 20, &content, &e), e);
    /* without `flip` the file is cut off at byte `at`; with it, that byte is damaged */
    for (int flip = 0; flip < 2; flip++)
        for (uint64_t at = ends[0]; at < content.len; at++) {
            uint64_t whole = 0; /* number of complete batches before `at` */
            while (ends[whole + 1] <= at)
                whole++;
            struct bytes left = bytes_from(content.data, flip ? content.len : at);
            content.data[at] ^= flip ? 0x40 : 0;
            CHECK_OK(env_write_file(fixture.subject.env, path, left, &e), e);
            content.data[at] ^= flip ? 0x40 : 0;
            engine = engine_contract_open(&fixture.subject);
            CHECK_EQ(engine_contract_check_prefix(&fixture.subject, engine, BATCHES), whole);
            engine_mem.close(engine);
        }
    content.data[0] ^= 1; /* damages the magic number at the start of the file */
    CHECK_OK(env_write_file(fixture.subject.env, path, buf_bytes(&content), &e), e);
    char db[512];
    snprintf(db, sizeof db, "%s/db", fixture.subject.dir);
    struct engine_config config = { .path = db };
    CHECK_EQ(engine_mem.open(fixture.subject.env, &config, &engine, &e), ERR_CORRUPTION);
    buf_free(&content);
    fixture_free(&fixture);
}

TEST(the_file_does_not_grow_with_overwrites)
{
    struct fixture fixture = fixture_new(1);
    fixture.subject.memtable_bytes = 8 << 10;
    struct engine *engine = engine_contract_create(&fixture.subject);
    struct engine_batch *batch = engine_mem.batch_new(engine);
    struct err e = { 0 };
    char path[600];
    static uint8_t value[1024];
    uint64_t size;
    bool is_dir;
    snprintf(path, sizeof path, "%s/db/CURRENT", fixture.subject.dir);
    for (uint64_t n = 1; n <= 3000; n++) {
        engine_mem.batch_clear(batch);
        memcpy(value, &n, sizeof n);
        engine_mem.put(batch, ENGINE_DEFAULT, BYTES("k"), bytes_from(value, sizeof value));
        CHECK_OK(engine_mem.write(engine, batch, n, &e), e);
        CHECK_OK(env_stat(fixture.subject.env, path, &is_dir, &size, &e), e);
        CHECK(size < 64 << 10);
    }
    engine_mem.batch_free(batch);
    CHECK_OK(engine_mem.flush(engine, &e), e);
    engine_mem.close(engine);
    engine = engine_contract_open(&fixture.subject);
    struct buf have = { 0 };
    CHECK_EQ(last_batch(engine), 3000);
    CHECK_OK(engine_mem.get(engine, ENGINE_DEFAULT, BYTES("k"), ENGINE_READ_DISK, &have, &e), e);
    CHECK(bytes_equal(buf_bytes(&have), bytes_from(value, sizeof value)));
    buf_free(&have);
    engine_mem.close(engine);
    fixture_free(&fixture);
}

/* ---- Crashes of the machine ------------------------------------------------------------------------------------
 *
 * The machine stops before a write, sync or other effect on its disk, and the power fails. Afterwards the engine must
 * have the batches 1 to n, where n is at least the last durable one. The test has a run for each effect, and
 * repeats these runs with several seeds, because the seed decides which unsynced data survives. */

/* Writes until the machine stops or `max_batches` are written. Returns the number of the last batch that is known to
 * be durable. Writes the same rows as engine_contract_write(). That function cannot be used here, because it fails the
 * test when a write fails. */
static uint64_t write_until_stopped(const struct engine_subject *subject, uint64_t max_batches)
{
    char path[64];
    snprintf(path, sizeof path, "%s/db", subject->dir);
    struct engine_config config = { .path = path, .create = true, .memtable_bytes = 2 << 10 };
    struct engine *engine = NULL;
    uint64_t durable = 0;
    if (subject->ops->open(subject->env, &config, &engine, NULL) != ERR_OK)
        return 0;
    err_t rc = env_dir_sync(subject->env, subject->dir, NULL);
    for (uint64_t n = last_batch(engine) + 1; n <= max_batches && rc == ERR_OK; n++) {
        struct engine_batch *batch = engine_mem.batch_new(engine);
        char text[32], row[32];
        snprintf(text, sizeof text, "%llu", (unsigned long long)n);
        snprintf(row, sizeof row, "row-%llu", (unsigned long long)n);
        for (unsigned family = 0; family < ENGINE_FAMILIES; family++)
            if (family != ENGINE_TICK)
                engine_mem.put(batch, (enum engine_family)family, BYTES("n"), BYTES(text));
        engine_mem.put(batch, ENGINE_CAS, BYTES(row), BYTES(text));
        rc = engine_mem.write(engine, batch, n, NULL);
        engine_mem.batch_free(batch);
        if (rc == ERR_OK && n % 16 == 0)
            rc = engine_mem.flush(engine, NULL);
        if (rc == ERR_OK)
            durable = durable_number(engine);
    }
    engine_mem.close(engine);
    return durable;
}

TEST(power_cut_before_every_effect)
{
    enum { MAX_BATCHES = 40 };
    uint64_t power_cuts = 0, runs_with_extra_batches = 0;
    for (uint64_t seed = 1; seed <= 4; seed++) {
        /* The machine stops before its 1st, 2nd, 3rd ... effect on the disk, until a run finishes without a stop. */
        bool stopped = true;
        for (uint64_t effect = 1; stopped; effect++) {
            struct fixture fixture = fixture_new(seed * 1000 + effect);
            sim_disk_stop_at(fixture.disk, sim_disk_effects(fixture.disk) + effect);
            uint64_t durable = write_until_stopped(&fixture.subject, MAX_BATCHES);
            stopped = sim_disk_stopped(fixture.disk);
            sim_world_close(fixture.world);
            sim_disk_crash(fixture.disk, SIM_CRASH_RANDOM);
            fixture_start(&fixture, seed + 7);
            char path[64];
            snprintf(path, sizeof path, "%s/db", fixture.subject.dir);
            /* if nothing was durable, the crash may have come before the database existed */
            struct engine_config config = { .path = path, .create = durable == 0 };
            struct engine *engine = NULL;
            struct err e = { 0 };
            CHECK_OK(engine_mem.open(fixture.subject.env, &config, &engine, &e), e);
            uint64_t last = engine_contract_check_prefix(&fixture.subject, engine, MAX_BATCHES);
            CHECK(last >= durable && last <= MAX_BATCHES);
            runs_with_extra_batches += last > durable;
            engine_mem.close(engine);
            fixture_free(&fixture);
            power_cuts++;
        }
    }
    CHECK(power_cuts > 100);
    /* at least one crash has kept batches that were not durable */
    CHECK(runs_with_extra_batches > 0);
}

TEST(failed_sync_is_an_error_and_loses_nothing_durable)
{
    struct fixture fixture = fixture_new(3);
    struct engine *engine = engine_contract_create(&fixture.subject);
    struct err e = { 0 };
    engine_contract_write(&fixture.subject, engine, 1);
    CHECK_OK(engine_mem.flush(engine, &e), e);
    engine_contract_write(&fixture.subject, engine, 2);
    sim_disk_plan_fault(fixture.disk, SIM_FAULT_SYNC, "CURRENT", 1);
    CHECK_EQ(engine_mem.flush(engine, &e), ERR_IO);
    CHECK_EQ(sim_disk_fault_count(fixture.disk, SIM_FAULT_SYNC), 1);
    CHECK_EQ(durable_number(engine), 1);
    engine_mem.close(engine);
    sim_world_close(fixture.world);
    sim_disk_crash(fixture.disk, SIM_CRASH_LOSE);
    fixture_start(&fixture, 4);
    engine = engine_contract_open(&fixture.subject);
    CHECK_EQ(engine_contract_check_prefix(&fixture.subject, engine, 2), 1);
    engine_mem.close(engine);
    fixture_free(&fixture);
}

TEST_MAIN()
