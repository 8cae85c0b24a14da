/* The timestamp oracle with a real store on a simulated machine. */
#include "pd/tso.h"

#include "base/container.h"
#include "base/duration.h"
#include "base/test.h"
#include "model/tso.h"
#include "region/meta.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/engine_mem.h"
#include "storage_testing/solo.h"

struct machine {
    struct sim_disk *disk;
    struct sim_world *world;
    struct env *env;
    struct storage *store;
    struct region_store *regions;
    struct pd_tso *oracle;
    struct pd_tso_config config;
    uint64_t seed;
};

/* Returns the encoded metadata of region 1, whose only replica is on store 1. */
static struct buf first_meta(void)
{
    struct region_meta meta;
    struct buf bytes = { 0 };
    region_meta_first(&meta, &(uint64_t){ 1 }, 1);
    CHECK_EQ(region_meta_encode(&meta, &bytes), ERR_OK);
    return bytes;
}

/* Creates the data directory of store 1. `with_region` false: it has neither region 1 nor the first window of the
 * oracle. */
static void create_directory(struct machine *m, const struct storage_config *c, bool with_region,
                             struct err *e)
{
    struct storage_ident ident = { .store_id = 1, .incarnation = 1 };
    struct buf bytes = first_meta();
    struct storage_first first = { .region = REGION_SYSTEM, .meta = buf_bytes(&bytes) };
    CHECK_OK(storage_init(m->env, c, &ident, with_region ? &first : NULL, e), *e);
    buf_free(&bytes);
}

/* Starts the node on the machine's disk. Creates the data directory if there is none. */
static void machine_start(struct machine *m)
{
    struct err e = { 0 };
    struct storage_config c = { .path = "/store", .engine = &engine_mem, .segment_bytes = 1 << 20 };
    struct region_config region_config = { .uncommitted_bytes_max = 16 << 20,
                                           .uncommitted_max = 1000,
                                           .reads_max = 100,
                                           .apply_inline_bytes = 64 << 10,
                                           .max_offset_ms = 500,
                                           .hlc_window_ms = 500,
                                           .path = "/store" };
    m->world = sim_world_new(m->seed++, m->disk);
    m->env = sim_world_env(m->world);
    err_t rc = storage_open(m->env, &c, &m->store, &e);
    if (rc == ERR_NOT_FOUND) {
        create_directory(m, &c, /* with_region */ true, &e);
        rc = storage_open(m->env, &c, &m->store, &e);
    }
    CHECK_OK(rc, e);
    CHECK_OK(region_store_open(m->env, NULL, m->store, &region_config, &m->regions, &e), e);
    m->oracle = pd_tso_open(m->env, m->store, m->regions, &m->config);
}

static struct machine *machine_new(uint64_t seed)
{
    struct machine *m = calloc(1, sizeof *m);
    m->disk = sim_disk_new(seed);
    m->seed = seed;
    m->config = (struct pd_tso_config){ .window_ms = 500, .count_max = 65536, .waiting_max = 8 };
    machine_start(m);
    return m;
}

/* Stops the node. `clean` false: the machine crashes, and loses what was not synced. */
static void machine_end(struct machine *m, bool clean)
{
    if (!clean)
        sim_world_crash(m->world, SIM_CRASH_LOSE);
    pd_tso_stop(m->oracle);
    region_store_stop(m->regions, clean);
    pd_tso_close(m->oracle);
    region_store_close(m->regions);
    if (clean)
        storage_close(m->store);
    else
        storage_abandon(m->store);
    sim_world_close(m->world);
}

static void machine_free(struct machine *m)
{
    machine_end(m, /* clean */ true);
    sim_disk_free(m->disk);
    free(m);
}

/* A request for timestamps. */
struct ask {
    struct pd_tso_request request;
    bool done;
};

static void ask_done(struct pd_tso_request *q)
{
    struct ask *a = container_of(q, struct ask, request);
    CHECK(!a->done);
    a->done = true;
}

static void ask_start(struct machine *m, struct ask *a, uint32_t count)
{
    *a = (struct ask){ .request = { .count = count, .deadline = UINT64_MAX, .done = ask_done } };
    pd_tso_get(m->oracle, &a->request);
}

/* Requests `count` timestamps, waits for them, and returns the first one. */
static uint64_t ask_and_wait(struct machine *m, uint32_t count)
{
    struct ask a;
    ask_start(m, &a, count);
    for (int i = 0; i < 100000 && !a.done; i++)
        CHECK(sim_world_turn(m->world));
    CHECK(a.done);
    CHECK_EQ(a.request.rc, ERR_OK);
    return a.request.first;
}

TEST(pd_tso_is_near_the_clock_and_within_the_saved_window)
{
    struct machine *m = machine_new(1);
    struct pd_tso_stats s;
    uint64_t stamp = ask_and_wait(m, 1), now_ms = env_wall(m->env) / 1000000;
    CHECK(tso_physical(stamp) <= now_ms && tso_physical(stamp) + 1000 > now_ms);
    for (int i = 0; i < 50; i++) {
        stamp = ask_and_wait(m, 1000);
        pd_tso_stats(m->oracle, &s);
        CHECK(tso_physical(stamp) < s.window_end_ms);
        sim_world_run_for(m->world, SECOND / 10);
    }
    CHECK(s.windows > 5); /* several windows of half a second in five seconds */
    CHECK_EQ(s.stamps, 50001);
    machine_free(m);
}

/* Timestamps grow, although the machine restarts or crashes and its wall clock is set back by an hour each time. */
TEST(pd_tso_timestamps_grow_after_restarts_with_a_clock_that_was_set_back)
{
    struct machine *m = machine_new(2);
    uint64_t last = ask_and_wait(m, 1);
    for (int round = 0; round < 10; round++) {
        last = ask_and_wait(m, 3) + 2; /* the last of the three */
        machine_end(m, /* clean */ round % 3 == 0);
        machine_start(m);
        sim_world_step_wall(m->world, -(int64_t)(3600 * SECOND));
        uint64_t next = ask_and_wait(m, 1);
        CHECK(next > last);
        last = next;
    }
    machine_free(m);
}

TEST(pd_tso_waiting_is_limited_and_count_0_refused)
{
    struct machine *m = machine_new(3);
    struct ask a[10], zero;
    ask_start(m, &zero, 0);
    if (!zero.done) /* no leader is elected yet */
        sim_world_run_for(m->world, SECOND);
    CHECK_EQ(zero.request.rc, ERR_INVALID_ARGUMENT);
    /* after a restart, ten requests come at once */
    machine_end(m, /* clean */ true);
    machine_start(m);
    for (int i = 0; i < 10; i++) /* none can be served before a new window is saved */
        ask_start(m, &a[i], 65536);
    CHECK_EQ(a[9].request.rc, ERR_SERVER_IS_BUSY);
    CHECK(a[8].done && !a[7].done); /* waiting_max is 8 */
    sim_world_run_for(m->world, SECOND);
    uint64_t last = 0;
    for (int i = 0; i < 8; i++) { /* 8 x 65,536 timestamps need several milliseconds */
        CHECK(a[i].done);
        CHECK_EQ(a[i].request.rc, ERR_OK);
        CHECK(a[i].request.first > last);
        /* all timestamps of one request have the same millisecond */
        CHECK_EQ(tso_physical(a[i].request.first), tso_physical(a[i].request.first + 65535));
        last = a[i].request.first + 65535;
    }
    machine_free(m);
}

TEST(pd_tso_idle_oracle_saves_nothing)
{
    struct machine *m = machine_new(4);
    struct pd_tso_stats before, after;
    (void)ask_and_wait(m, 1);
    sim_world_run_for(m->world, 2 * SECOND);
    pd_tso_stats(m->oracle, &before);
    sim_world_run_for(m->world, 60 * SECOND);
    pd_tso_stats(m->oracle, &after);
    CHECK_EQ(before.windows, after.windows);
    machine_free(m);
}

TEST(d46_pd_tso_missing_window_is_data_loss)
{
    /* The data directory has a row but no window, as if the window had been lost. */
    struct machine *m = machine_new(5);
    struct err e = { 0 };
    struct ask a;
    /* replaces the disk of the machine with one that has such a directory */
    machine_end(m, /* clean */ true);
    sim_disk_free(m->disk);
    m->disk = sim_disk_new(6);
    m->world = sim_world_new(7, m->disk);
    m->env = sim_world_env(m->world);
    struct storage_config c = { .path = "/store", .engine = &engine_mem, .segment_bytes = 1 << 20 };
    create_directory(m, &c, /* with_region */ false, &e);
    CHECK_OK(storage_open(m->env, &c, &m->store, &e), e);
    CHECK_OK(storage_put_raw(m->store, 1, BYTES("k"), BYTES("v"), &e), e);
    struct storage_apply *apply = storage_apply_new(m->store);
    struct buf meta = first_meta();
    CHECK_EQ(storage_apply_meta(apply, REGION_SYSTEM, buf_bytes(&meta)), ERR_OK);
    CHECK_OK(storage_apply_run(m->store, apply, &e), e);
    storage_apply_free(apply);
    buf_free(&meta);
    storage_close(m->store);
    sim_world_close(m->world);
    machine_start(m);
    ask_start(m, &a, 1);
    sim_world_run_for(m->world, SECOND);
    CHECK(a.done);
    CHECK_EQ(a.request.rc, ERR_DATA_LOSS);
    machine_free(m);
}

TEST_MAIN()
