/* Tests a region with a single replica. The storage is the real one. The machine is simulated, and a crash loses what
 * its disk had not synced. d54 is the number of a trap in docs/internals/traps.md. */
#include "region/change_log.h"
#include "region/meta.h"
#include "region/region.h"
#include "maintenance/size_and_load.h"
#include "region_int.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/duration.h"
#include "base/hlc.h"
#include "base/test.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/engine_mem.h"

struct machine {
    struct sim_disk *disk;
    struct sim_world *world;
    struct env *env;
    struct storage *store;
    struct region_store *regions;
    struct region_config config;
    uint64_t seed;     /* of the next world */
    unsigned failures; /* calls of machine_failed() */
};

static void machine_failed(void *user, err_t rc, const char *why)
{
    struct machine *m = user;
    (void)rc, (void)why;
    m->failures++;
}

static struct storage_config store_config(void)
{
    return (struct storage_config){
        .path = "/store", .engine = &engine_mem, .segment_bytes = 8 << 20, .spare_segments = 1
    };
}

/* Makes the data directory of a new store, which has region 1. */
static void machine_format_disk(struct machine *m, const struct storage_config *c)
{
    static const uint64_t store = 7;
    struct storage_ident ident = { .cluster_id = { 1 }, .store_id = store, .incarnation = 3 };
    struct region_meta meta;
    struct buf bytes = { 0 };
    struct err e = { 0 };
    region_meta_first(&meta, &store, 1);
    CHECK_EQ(region_meta_encode(&meta, &bytes), ERR_OK);
    struct storage_first first = { .region = REGION_SYSTEM, .meta = buf_bytes(&bytes) };
    CHECK_OK(storage_init(m->env, c, &ident, &first, &e), e);
    region_meta_free(&meta);
    buf_free(&bytes);
}

/* Starts the machine with its disk, and opens the store. The first start makes the data directory. */
static void machine_start(struct machine *m)
{
    struct err e = { 0 };
    struct storage_config c = store_config();
    m->world = sim_world_new(m->seed++, m->disk);
    m->env = sim_world_env(m->world);
    err_t rc = storage_open(m->env, &c, &m->store, &e);
    if (rc == ERR_NOT_FOUND) {
        machine_format_disk(m, &c);
        rc = storage_open(m->env, &c, &m->store, &e);
    }
    CHECK_OK(rc, e);
    CHECK_OK(region_store_open(m->env, NULL, m->store, &m->config, &m->regions, &e), e);
}

static struct machine *machine_new(uint64_t seed)
{
    struct machine *m = calloc(1, sizeof *m);
    m->disk = sim_disk_new(seed);
    m->seed = seed;
    m->config = (struct region_config){ .uncommitted_bytes_max = 16 << 20,
                                        .uncommitted_max = 10000,
                                        .busy_backoff_ms = 20,
                                        .reads_max = 1000,
                                        .apply_inline_bytes = 64 << 10,
                                        .samples = 16,
                                        .disk_reserve_percent = 5,
                                        .max_offset_ms = 500,
                                        .hlc_window_ms = 500,
                                        .path = "/store",
                                        .failed = machine_failed,
                                        .user = m };
    machine_start(m);
    return m;
}

static void machine_stop(struct machine *m)
{
    region_store_stop(m->regions, /* clean */ true);
    region_store_close(m->regions);
    storage_close(m->store);
    sim_world_close(m->world);
}

static void machine_kill(struct machine *m, enum sim_crash how)
{
    sim_world_crash(m->world, how);
    region_store_stop(m->regions, /* clean */ false);
    region_store_close(m->regions);
    storage_abandon(m->store);
    sim_world_close(m->world);
}

static void machine_free(struct machine *m)
{
    machine_stop(m);
    sim_disk_free(m->disk);
    free(m);
}

/* ---- Operations --------------------------------------------------------------------------- */

struct put {
    struct region_write write;
    struct command command;
    struct bytes body;
    uint8_t bytes[64];
    bool done;
    err_t rc, result; /* `rc`: of the write; `result`: of its command, if `rc` is ERR_OK */
    uint64_t version, hlc;
};

static void put_done(struct region_write *w)
{
    struct put *p = container_of(w, struct put, write);
    CHECK(!p->done);
    p->done = true;
    p->rc = w->rc;
    p->hlc = w->hlc;
    if (w->rc == ERR_OK) {
        const struct storage_result *r = region_write_result(w, 0);
        p->result = r->rc;
        p->version = r->version;
    }
}

/* Makes a write with one command. `expected`: the version that a compare-and-swap expects. Protobuf fields of the
 * command:
 *
 *   RawPut   namespace 2, key 3, value 4
 *   Cas      namespace 2, key 3, expected version 4, value 5 */
static void put_make(struct put *p, enum command_kind kind, const char *key, const char *value,
                     uint64_t expected)
{
    struct err e = { 0 };
    uint8_t *at = p->bytes;
    memset(p, 0, sizeof *p);
    /* A protobuf tag is `field << 3`, plus 2 if a length and bytes follow. The namespace is always 1. */
    *at++ = 2 << 3, *at++ = 1;
    *at++ = 3 << 3 | 2, *at++ = (uint8_t)strlen(key);
    at = memcpy(at, key, strlen(key)), at += strlen(key);
    if (kind == COMMAND_CAS)
        *at++ = 4 << 3, *at++ = (uint8_t)expected;
    if (kind == COMMAND_CAS || kind == COMMAND_RAW_PUT) {
        *at++ = (kind == COMMAND_CAS ? 5 : 4) << 3 | 2, *at++ = (uint8_t)strlen(value);
        at = memcpy(at, value, strlen(value)), at += strlen(value);
    }
    p->body = bytes_from(p->bytes, (size_t)(at - p->bytes));
    CHECK_OK(command_decode(kind, p->body, &p->command, &e), e);
    p->write = (struct region_write){ .commands = &p->command,
                                      .bodies = &p->body,
                                      .count = 1,
                                      .deadline = UINT64_MAX,
                                      .write_class = region_class_of(&p->command, 1),
                                      .done = put_done };
}

static void put_start(struct machine *m, struct put *p, const char *key, const char *value)
{
    put_make(p, COMMAND_RAW_PUT, key, value, 0);
    region_propose(m->regions, &p->write);
}

static void run_until(struct machine *m, const bool *done)
{
    for (int i = 0; i < 100000 && !*done; i++)
        CHECK(sim_world_turn(m->world));
    CHECK(*done);
}

/* Sends a write with one command, and waits for its result. `expected`: as in put_make(); 0 for other commands. */
static struct put put_now(struct machine *m, enum command_kind kind, const char *key,
                          const char *value, uint64_t expected)
{
    struct put p;
    put_make(&p, kind, key, value, expected);
    region_propose(m->regions, &p.write);
    run_until(m, &p.done);
    return p;
}

struct get {
    struct region_read read;
    struct buf value;
    bool done;
};

static void get_done(struct region_read *q)
{
    container_of(q, struct get, read)->done = true;
}

static void get_start(struct machine *m, struct get *g, const char *key)
{
    memset(g, 0, sizeof *g);
    g->read = (struct region_read){
        .ns = 1, .key = BYTES(key), .value = &g->value, .deadline = UINT64_MAX, .done = get_done
    };
    region_get(m->regions, &g->read);
}

/* Returns the value, or "" if the key is absent. The text is valid until the next call. */
static const char *get_now(struct machine *m, const char *key)
{
    static char text[64];
    struct get g;
    get_start(m, &g, key);
    run_until(m, &g.done);
    CHECK(g.read.rc == ERR_OK || g.read.rc == ERR_NOT_FOUND);
    snprintf(text, sizeof text, "%.*s", (int)g.value.len, (char *)g.value.data);
    buf_free(&g.value);
    return text;
}

/* ---- Tests -------------------------------------------------------------------------------- */

TEST(region_write_is_read_after_its_response_and_after_a_restart)
{
    struct machine *m = machine_new(1);
    struct put p = put_now(m, COMMAND_RAW_PUT, "k", "v", 0);
    CHECK_EQ(p.rc, ERR_OK);
    CHECK_EQ(p.result, ERR_OK);
    CHECK(p.hlc != 0);
    CHECK_STR(get_now(m, "k"), "v");
    CHECK_STR(get_now(m, "other"), "");
    machine_stop(m);
    machine_start(m);
    CHECK_STR(get_now(m, "k"), "v");
    machine_free(m);
}

TEST(region_cas_is_decided_at_apply_in_log_order)
{
    struct machine *m = machine_new(2);
    struct put a, b;
    put_make(&a, COMMAND_CAS, "c", "one", 0);
    put_make(&b, COMMAND_CAS, "c", "two", 0);
    /* two writes in one turn; each expects that the key is absent (version 0) */
    region_propose(m->regions, &a.write);
    region_propose(m->regions, &b.write);
    run_until(m, &b.done);
    CHECK_EQ(a.result, ERR_OK);
    CHECK_EQ(a.version, 1);
    CHECK_EQ(b.result, ERR_CONFLICT);
    CHECK_EQ(b.version, 1);
    CHECK_EQ(region_stats(m->regions)->conflicts, 1);
    machine_free(m);
}

TEST(region_writes_gather_during_a_sync)
{
    struct machine *m = machine_new(3);
    enum { N = 500 };
    struct put *p = calloc(N, sizeof *p);
    char key[16];
    for (int i = 0; i < N; i++) {
        snprintf(key, sizeof key, "k%d", i);
        put_start(m, &p[i], key, "v");
        if (i == 0)
            sim_world_turn(m->world); /* the other writes arrive during the sync of this one */
    }
    run_until(m, &p[N - 1].done);
    for (int i = 0; i < N; i++)
        CHECK(p[i].done && p[i].rc == ERR_OK);
    /* the engine gets only a few batches, because all writes after the first share one */
    CHECK(region_stats(m->regions)->engine_batches <= 4);
    CHECK_EQ(region_stats(m->regions)->writes, N);
    free(p);
    machine_free(m);
}

TEST(region_write_above_a_limit_gets_busy_and_has_no_effect)
{
    struct machine *m = machine_new(4);
    region_store_stop(m->regions, /* clean */ true);
    region_store_close(m->regions);
    struct err e = { 0 };
    m->config.uncommitted_max = 2;
    CHECK_OK(region_store_open(m->env, NULL, m->store, &m->config, &m->regions, &e), e);
    struct put p[3];
    put_start(m, &p[0], "a", "1");
    put_start(m, &p[1], "b", "1");
    put_start(m, &p[2], "c", "1");
    CHECK(p[2].done);
    CHECK_EQ(p[2].rc, ERR_SERVER_IS_BUSY);
    CHECK_EQ(p[2].write.backoff_ms, 20);
    CHECK_CONTAINS(p[2].write.error.msg, "uncommitted_max");
    run_until(m, &p[1].done);
    CHECK_EQ(p[1].rc, ERR_OK);
    CHECK_STR(get_now(m, "c"), "");
    /* the limit is not reached any more */
    CHECK_EQ(put_now(m, COMMAND_RAW_PUT, "c", "2", 0).rc, ERR_OK);
    machine_free(m);
}

TEST(region_write_after_its_deadline_is_not_started)
{
    struct machine *m = machine_new(5);
    struct put first, late;
    CHECK_EQ(put_now(m, COMMAND_RAW_PUT, "z", "0", 0).rc, ERR_OK); /* now the store leads */
    put_start(m, &first, "a", "1");
    /* starts the first write: the next one must wait until the first is synced */
    sim_world_turn(m->world);
    put_make(&late, COMMAND_RAW_PUT, "late", "1", 0);
    late.write.deadline = env_now(m->env) + 1;
    region_propose(m->regions, &late.write);
    run_until(m, &late.done);
    CHECK_EQ(late.rc, ERR_DEADLINE_EXCEEDED);
    CHECK_STR(get_now(m, "late"), "");
    CHECK_EQ(region_stats(m->regions)->expired, 1);
    machine_free(m);
}

TEST(region_read_waits_until_earlier_commits_are_applied)
{
    struct machine *m = machine_new(6);
    region_store_stop(m->regions, /* clean */ true);
    region_store_close(m->regions);
    struct err e = { 0 };
    m->config.apply_inline_bytes = 0; /* every batch uses the APPLY lane */
    CHECK_OK(region_store_open(m->env, NULL, m->store, &m->config, &m->regions, &e), e);
    CHECK_EQ(put_now(m, COMMAND_RAW_PUT, "z", "0", 0).rc, ERR_OK); /* now the store leads */
    sim_world_set_lane_time(m->world, ENV_LANE_APPLY, SECOND,
                            SECOND); /* each batch takes a second to apply */
    struct put p;
    put_start(m, &p, "k", "v");
    const struct region_stats *s = region_stats(m->regions);
    raft_index before = s->committed;
    for (int i = 0; i < 10000 && s->committed == before; i++)
        sim_world_turn(m->world);
    CHECK(s->committed > s->applied && !p.done);
    struct get g;
    get_start(m, &g, "k");
    CHECK(!g.done);
    CHECK_EQ(s->reads_waiting, 1);
    run_until(m, &g.done);
    CHECK(s->applied >= s->committed);
    CHECK_BYTES(buf_bytes(&g.value), BYTES("v"));
    CHECK_EQ(s->reads_waiting, 0);
    buf_free(&g.value);
    machine_free(m);
}

TEST(region_acknowledged_writes_survive_every_kind_of_crash)
{
    for (uint64_t seed = 100; seed < 112; seed++) {
        struct machine *m = machine_new(seed);
        enum { N = 60 };
        struct put *p = calloc(N, sizeof *p);
        char key[16];
        for (int i = 0; i < N; i++) {
            snprintf(key, sizeof key, "k%02d", i);
            put_start(m, &p[i], key, "value");
            /* 0 to 4 turns, so that the crash finds the writes at different stages */
            for (uint64_t t = 0; t < (seed * 7 + (uint64_t)i) % 5; t++)
                sim_world_turn(m->world);
        }
        machine_kill(m, seed % 2 == 0 ? SIM_CRASH_RANDOM : SIM_CRASH_KILL);
        int acknowledged = 0;
        for (int i = 0; i < N; i++)
            CHECK(p[i].done); /* the crash has ended all writes that were in progress */
        machine_start(m);
        for (int i = 0; i < N; i++) {
            snprintf(key, sizeof key, "k%02d", i);
            const char *value = get_now(m, key);
            /* ERR_UNAVAILABLE: the write was not done; other errors: it may be done */
            if (p[i].rc == ERR_OK)
                CHECK_STR(value, "value");
            else if (p[i].rc == ERR_UNAVAILABLE)
                CHECK_STR(value, "");
            else
                CHECK(strcmp(value, "") == 0 || strcmp(value, "value") == 0);
            acknowledged += p[i].rc == ERR_OK;
        }
        CHECK(acknowledged > 0);
        free(p);
        machine_free(m);
    }
}

TEST(region_after_a_failed_sync_writes_are_undetermined_and_the_store_stops)
{
    struct machine *m = machine_new(7);
    CHECK_EQ(put_now(m, COMMAND_RAW_PUT, "a", "1", 0).rc, ERR_OK);
    sim_disk_plan_fault(m->disk, SIM_FAULT_SYNC, "wal", 1);
    struct put p = put_now(m, COMMAND_RAW_PUT, "b", "1", 0);
    CHECK_EQ(sim_disk_fault_count(m->disk, SIM_FAULT_SYNC), 1);
    CHECK_EQ(p.rc, ERR_UNDETERMINED);
    CHECK_EQ(m->failures, 1);
    CHECK(region_stats(m->regions)->store_failed);
    /* the failed store refuses all further writes and reads */
    CHECK_EQ(put_now(m, COMMAND_RAW_PUT, "c", "1", 0).rc, ERR_UNAVAILABLE);
    struct get g;
    get_start(m, &g, "a");
    CHECK(g.done);
    CHECK_EQ(g.read.rc, ERR_UNAVAILABLE);
    region_store_stop(m->regions, /* clean */ false);
    region_store_close(m->regions);
    storage_abandon(m->store);
    sim_world_close(m->world);
    sim_disk_free(m->disk);
    free(m);
}

TEST(region_stamps_grow_after_a_crash_and_a_clock_set_back)
{
    struct machine *m = machine_new(8);
    uint64_t last_stamp = 0;
    for (int round = 0; round < 6; round++) {
        for (int i = 0; i < 20; i++) {
            struct put p = put_now(m, COMMAND_RAW_PUT, "k", "v", 0);
            CHECK(p.hlc > last_stamp);
            last_stamp = p.hlc;
        }
        CHECK(region_hlc(m->regions) >= last_stamp);
        if (round % 2 == 0)
            machine_kill(m, SIM_CRASH_LOSE);
        else
            machine_stop(m);
        machine_start(m);
        sim_world_step_wall(m->world, -(int64_t)(3600 * SECOND));
    }
    machine_free(m);
}

TEST(region_stamp_of_a_client_is_observed_or_refused_at_the_limit)
{
    struct machine *m = machine_new(9);
    uint64_t now_ms = env_wall(m->env) / 1000000;
    struct put p;
    put_make(&p, COMMAND_RAW_PUT, "k", "v", 0);
    /* a stamp that is more than max_offset_ms (500) ahead is refused, one within the limit is accepted */
    p.command.client_hlc = hlc_pack(now_ms + 501 + 100, 0);
    region_propose(m->regions, &p.write);
    CHECK(p.done);
    CHECK_EQ(p.rc, ERR_HLC_REFUSED);
    uint64_t ahead = hlc_pack(now_ms + 400, 7);
    put_make(&p, COMMAND_RAW_PUT, "k", "v", 0);
    p.command.client_hlc = ahead;
    region_propose(m->regions, &p.write);
    run_until(m, &p.done);
    CHECK_EQ(p.rc, ERR_OK);
    /* causality: the stamp is greater than the one that the client has seen */
    CHECK(p.hlc > ahead);
    CHECK_EQ(region_stats(m->regions)->refused_hlc, 1);
    machine_free(m);
}

/* The clock of the only store was a day ahead, and is set back. New stamps continue above the old ones, so they are a
 * day ahead of the clock. Clients send these stamps with their writes. The store must accept such writes at once, not
 * only a day later. */
TEST(region_accepts_writes_after_its_only_clock_was_set_back)
{
    const int64_t day = (int64_t)(86400 * SECOND);
    struct machine *m = machine_new(19);
    region_store_stop(m->regions, /* clean */ true);
    region_store_close(m->regions);
    struct err e = { 0 };
    m->config.max_offset_ms = 1;
    CHECK_OK(region_store_open(m->env, NULL, m->store, &m->config, &m->regions, &e), e);
    sim_world_step_wall(m->world, day);
    struct put p = put_now(m, COMMAND_RAW_PUT, "k", "v", 0);
    sim_world_step_wall(m->world, -day);
    sim_world_run_for(m->world, SECOND);
    for (int i = 0; i < 5; i++) {
        uint64_t seen = region_hlc(m->regions);
        CHECK(seen >= p.hlc);
        put_make(&p, COMMAND_RAW_PUT, "k", "v", 0);
        p.command.client_hlc = seen + 1;
        region_propose(m->regions, &p.write);
        run_until(m, &p.done);
        CHECK_EQ(p.rc, ERR_OK);
        CHECK(p.hlc > seen + 1);
    }
    /* Makes so many stamps that they advance by four milliseconds, which is more than max_offset_ms. None may fail. */
    uint64_t stamp, last = p.hlc;
    for (int i = 0; i < 4 << HLC_LOGICAL_BITS; i++, last = stamp)
        CHECK(region_hlc_next(m->regions, &stamp) && stamp > last);
    CHECK_EQ(put_now(m, COMMAND_RAW_PUT, "k", "w", 0).rc, ERR_OK);
    /* A stamp that is two milliseconds ahead of the store's newest one is still refused. */
    put_make(&p, COMMAND_RAW_PUT, "k", "v", 0);
    p.command.client_hlc = region_hlc(m->regions) + ((uint64_t)2 << HLC_LOGICAL_BITS);
    region_propose(m->regions, &p.write);
    CHECK_EQ(p.rc, ERR_HLC_REFUSED);
    machine_free(m);
}

TEST(d54_region_refuses_a_wrong_epoch_or_region)
{
    struct machine *m = machine_new(10);
    struct put p;
    put_make(&p, COMMAND_RAW_PUT, "k", "v", 0);
    p.command.epoch_version = 2;
    region_propose(m->regions, &p.write);
    CHECK_EQ(p.rc, ERR_EPOCH_NOT_MATCH);
    put_make(&p, COMMAND_RAW_PUT, "k", "v", 0);
    p.command.region_id = 9;
    region_propose(m->regions, &p.write);
    CHECK_EQ(p.rc, ERR_REGION_NOT_FOUND);
    CHECK_STR(get_now(m, "k"), "");
    machine_free(m);
}

TEST(region_with_a_full_disk_refuses_writes_but_not_deletes_or_reads)
{
    struct machine *m = machine_new(11);
    CHECK_EQ(put_now(m, COMMAND_RAW_PUT, "k", "v", 0).rc, ERR_OK);
    region_store_stop(m->regions, /* clean */ true);
    region_store_close(m->regions);
    struct err e = { 0 };
    uint64_t available, total;
    CHECK_OK(env_disk_free(m->env, "/store", &available, &total, &e), e);
    sim_disk_set_capacity(m->disk, (total - available) * 100 / 97); /* three per cent are free */
    CHECK_OK(region_store_open(m->env, NULL, m->store, &m->config, &m->regions, &e), e);
    sim_world_run_for(m->world, 3 * SECOND);
    CHECK(region_stats(m->regions)->disk_full);
    CHECK_EQ(put_now(m, COMMAND_RAW_PUT, "n", "v", 0).rc, ERR_DISK_FULL);
    CHECK_STR(get_now(m, "k"), "v");
    CHECK_EQ(put_now(m, COMMAND_RAW_DELETE, "k", "", 0).rc, ERR_OK);
    CHECK_STR(get_now(m, "k"), "");
    sim_disk_set_capacity(m->disk, 0); /* the default: plenty of space */
    sim_world_run_for(m->world, 3 * SECOND);
    CHECK_EQ(put_now(m, COMMAND_RAW_PUT, "n", "v", 0).rc, ERR_OK);
    machine_free(m);
}

/* A store's periodic work must go on while a long job blocks the BULK lane. This work checks the free disk space, ends
 * merges and trims logs; the test observes the first of these. */
TEST(full_disk_is_noticed_while_the_bulk_lane_hangs)
{
    struct machine *m = machine_new(11);
    struct err e = { 0 };
    uint64_t available, total;
    sim_world_stall_lane(m->world, ENV_LANE_BULK, 60 * SECOND);
    sim_world_run_for(m->world, 5 * SECOND);
    CHECK_OK(env_disk_free(m->env, "/store", &available, &total, &e), e);
    sim_disk_set_capacity(m->disk, (total - available) * 100 / 97); /* three per cent are free */
    sim_world_run_for(m->world, 3 * SECOND);
    CHECK(region_stats(m->regions)->disk_full);
    machine_free(m);
}

TEST(writes_do_not_lower_the_measured_free_space)
{
    struct machine *m = machine_new(11);
    sim_world_run_for(m->world, 3 * SECOND + 100 * MS);
    uint64_t measured = region_stats(m->regions)->disk_available;
    CHECK_EQ(put_now(m, COMMAND_RAW_PUT, "k", "v", 0).rc, ERR_OK);
    CHECK_EQ(region_stats(m->regions)->disk_available, measured);
    machine_free(m);
}

/* Returns a store with small log segments and a file of changes. As under a quota, its disk reports free space, but
 * fails in this way. */
static struct machine *machine_with_changes_and_no_room(enum sim_fault fault)
{
    struct machine *m = machine_new(14);
    region_store_stop(m->regions, /* clean */ true);
    region_store_close(m->regions);
    storage_close(m->store);
    struct err e = { 0 };
    struct storage_config c = store_config();
    c.segment_bytes = 64 << 10;
    CHECK_OK(storage_open(m->env, &c, &m->store, &e), e);
    CHECK_OK(region_store_open(m->env, NULL, m->store, &m->config, &m->regions, &e), e);
    region_change_log_keep(m->regions);
    CHECK_EQ(put_now(m, COMMAND_RAW_PUT, "k", "v", 0).rc, ERR_OK);
    sim_world_run_for(m->world, 3 * SECOND);
    CHECK(storage_changes_stats(m->store).disk_bytes > 0);
    sim_disk_set_fault_rate(m->disk, fault, 1000000);
    sim_disk_spare(m->disk, "/db");
    return m;
}

TEST(changes_may_use_the_disk_down_to_its_reserve)
{
    struct machine *m = machine_new(14);
    uint64_t available, total;
    region_change_log_keep(m->regions);
    sim_world_run_for(m->world, 3 * SECOND);
    CHECK_EQ(env_disk_free(m->env, "/store", &available, &total, NULL), ERR_OK);
    sim_disk_set_capacity(m->disk, (total - available) * 100 / 91);
    sim_world_run_for(m->world, 3 * SECOND);
    uint64_t percent = region_stats(m->regions)->disk_total / 100;
    CHECK(m->regions->change_log.room_bytes > 3 * percent);
    CHECK(m->regions->change_log.room_bytes < 5 * percent);
    machine_free(m);
}

TEST(changes_are_held_for_a_chain_that_has_not_registered_yet)
{
    struct machine *m = machine_new(14);
    m->config.changes_buffer_bytes = 100;
    machine_stop(m);
    machine_start(m);
    region_change_log_keep(m->regions);
    struct buf notes = { 0 };
    uint64_t start = region_hlc_certain(m->regions);
    region_change_log_hold(m->regions, start);
    for (int i = 0; i < 50; i++)
        CHECK_EQ(put_now(m, COMMAND_RAW_PUT, "k", "v", 0).rc, ERR_OK);
    sim_world_run_for(m->world, 5 * SECOND);
    CHECK(storage_changes_notes(m->store, start, &notes) <= start); /* the floor */
    sim_world_run_for(m->world, 10 * SECOND);
    CHECK(storage_changes_notes(m->store, start, &notes) > start);
    buf_free(&notes);
    machine_free(m);
}

TEST(log_waits_for_the_space_of_changes_and_refuses_no_write)
{
    struct machine *m = machine_with_changes_and_no_room(SIM_FAULT_INODE);
    struct put p;
    put_start(m, &p, "k", "v");
    for (int step = 0, steps_after = 0; steps_after < 300 || !p.done; step++) {
        if (p.done) {
            CHECK_EQ(p.rc, ERR_OK);
            put_start(m, &p, "k", "v");
        }
        sim_world_run_for(m->world, 10 * MS);
        CHECK(step < 100000);
        CHECK(!region_stats(m->regions)->disk_full);
        if (storage_changes_stats(m->store).disk_bytes == 0 && steps_after++ == 0)
            sim_disk_set_fault_rate(m->disk, SIM_FAULT_INODE, 0);
    }
    machine_free(m);
}

/* On a copy-on-write file system, even a write to a prepared segment needs room. */
TEST(change_log_gives_up_its_files_when_a_log_write_finds_no_room)
{
    struct machine *m = machine_with_changes_and_no_room(SIM_FAULT_FULL);
    struct put p = { .done = true };
    for (int i = 0; i < 100 && storage_changes_stats(m->store).disk_bytes > 0; i++) {
        if (p.done)
            put_start(m, &p, "k", "v");
        sim_world_run_for(m->world, 100 * MS);
    }
    CHECK_EQ(storage_changes_stats(m->store).disk_bytes, 0);
    sim_disk_set_fault_rate(m->disk, SIM_FAULT_FULL, 0);
    sim_world_run_for(m->world, 3 * SECOND);
    CHECK(p.done);
    machine_free(m);
}

TEST(change_log_gives_up_its_files_when_an_allocation_fails)
{
    struct machine *m = machine_with_changes_and_no_room(SIM_FAULT_INODE);
    for (int i = 0; i < 5000 && storage_changes_stats(m->store).disk_bytes > 0; i++) {
        CHECK_EQ(put_now(m, COMMAND_RAW_PUT, "k", "v", 0).rc, ERR_OK);
        sim_world_run_for(m->world, 300 * MS);
    }
    sim_disk_set_fault_rate(m->disk, SIM_FAULT_INODE, 0);
    sim_world_run_for(m->world, 3 * SECOND);
    CHECK_EQ(put_now(m, COMMAND_RAW_PUT, "k", "v", 0).rc, ERR_OK);
    CHECK(sim_disk_fault_count(m->disk, SIM_FAULT_INODE) > 0);
    CHECK_EQ(storage_changes_stats(m->store).disk_bytes, 0);
    sim_world_run_for(m->world, 700 * SECOND);
    CHECK(storage_changes_stats(m->store).disk_bytes > 0);
    machine_free(m);
}

TEST(region_without_space_for_a_log_segment_refuses_writes_until_there_is_space)
{
    struct machine *m = machine_new(14);
    region_store_stop(m->regions, /* clean */ true);
    region_store_close(m->regions);
    storage_close(m->store);
    struct err e = { 0 };
    struct storage_config c = store_config();
    c.segment_bytes = 64 << 10; /* room for fifteen small batches */
    m->config.disk_reserve_percent = 0;
    CHECK_OK(storage_open(m->env, &c, &m->store, &e), e);
    CHECK_OK(region_store_open(m->env, NULL, m->store, &m->config, &m->regions, &e), e);
    uint64_t available, total, last_stamp = 0;
    CHECK_OK(env_disk_free(m->env, "/store", &available, &total, &e), e);
    sim_disk_set_capacity(m->disk, total - available + (96 << 10));
    struct put p[3000];
    unsigned written = 0;
    /* When the log has no space left, the next write is refused, or it waits if Raft already has its entry. */
    for (; written < 3000; written++) {
        put_start(m, &p[written], "k", "v");
        for (int i = 0; i < 50 && !p[written].done; i++)
            sim_world_turn(m->world);
        if (!p[written].done || p[written].rc != ERR_OK)
            break;
        last_stamp = p[written].hlc;
    }
    CHECK(written > 10 && written < 3000);
    CHECK(!p[written].done || p[written].rc == ERR_DISK_FULL);
    CHECK_EQ(put_now(m, COMMAND_RAW_PUT, "k", "no", 0).rc, ERR_DISK_FULL);
    CHECK(!region_stats(m->regions)->store_failed);
    CHECK_EQ(m->failures, 0);
    CHECK_STR(get_now(m, "k"), "v");
    sim_disk_set_capacity(m->disk, 0); /* the default: plenty of space */
    run_until(m, &p[written].done);
    sim_world_run_for(m->world, 3 * SECOND);
    struct put again = put_now(m, COMMAND_RAW_PUT, "k", "w", 0);
    CHECK_EQ(again.rc, ERR_OK);
    CHECK(again.hlc > last_stamp);
    CHECK_STR(get_now(m, "k"), "w");
    machine_free(m);
}

/* While this is true, scans of `failing_engine` fail, as if the process had no file descriptors left. */
static bool no_descriptors;

static bool next_or_fail(struct engine_iter *iter, struct bytes *key, struct bytes *value)
{
    return !no_descriptors && engine_mem.iter_next(iter, key, value);
}

static err_t iter_error_or_shortage(struct engine_iter *iter, struct err *e)
{
    err_t rc = engine_mem.iter_error(iter, e);
    return no_descriptors ? err_set(e, ERR_RESOURCE_EXHAUSTED, "Too many open files") : rc;
}

TEST(region_that_cannot_be_measured_during_a_shortage_is_measured_later)
{
    struct machine *m = machine_new(15);
    CHECK_EQ(put_now(m, COMMAND_RAW_PUT, "k", "v", 0).rc, ERR_OK);
    region_store_stop(m->regions, /* clean */ true);
    region_store_close(m->regions);
    storage_close(m->store);
    struct err e = { 0 };
    struct region_info info = { 0 };
    struct storage_config c = store_config();
    struct engine_ops failing_engine = engine_mem;
    failing_engine.iter_next = next_or_fail;
    failing_engine.iter_error = iter_error_or_shortage;
    c.engine = &failing_engine;
    CHECK_OK(storage_open(m->env, &c, &m->store, &e), e);
    CHECK_OK(region_store_open(m->env, NULL, m->store, &m->config, &m->regions, &e), e);
    no_descriptors = true;
    sim_world_run_for(m->world, 30 * SECOND);
    no_descriptors = false;
    CHECK_EQ(m->failures, 0);
    CHECK_EQ(region_info(m->regions, REGION_SYSTEM, &info), ERR_OK);
    CHECK(info.leads && !info.measured);
    CHECK_EQ(put_now(m, COMMAND_RAW_PUT, "n", "v", 0).rc, ERR_OK);
    sim_world_run_for(m->world, 15 * SECOND);
    CHECK_EQ(region_info(m->regions, REGION_SYSTEM, &info), ERR_OK);
    CHECK(info.measured && info.keys == 2);
    machine_free(m);
}

static err_t count_row(void *user, struct bytes key, uint64_t version, struct bytes value)
{
    (void)key, (void)version, (void)value;
    ++*(int *)user;
    return ERR_OK;
}

struct scan {
    struct region_scan scan;
    bool done;
};

static void scan_done(struct region_scan *s)
{
    container_of(s, struct scan, scan)->done = true;
}

TEST(region_scan_stops_at_its_limit_and_returns_the_next_key)
{
    struct machine *m = machine_new(12);
    char key[16];
    for (int i = 0; i < 10; i++) {
        snprintf(key, sizeof key, "k%d", i);
        CHECK_EQ(put_now(m, COMMAND_RAW_PUT, key, "v", 0).rc, ERR_OK);
    }
    int rows = 0;
    struct scan s = { .scan = { .args = { .ns = 1, .limit = 4, .limit_bytes = 1000 },
                                .deadline = UINT64_MAX,
                                .row = count_row,
                                .user = &rows,
                                .done = scan_done } };
    region_scan(m->regions, &s.scan);
    run_until(m, &s.done);
    CHECK_EQ(s.scan.rc, ERR_OK);
    CHECK_EQ(rows, 4);
    CHECK(s.scan.more);
    CHECK_BYTES(buf_bytes(&s.scan.next), BYTES("k4"));
    buf_free(&s.scan.next);
    machine_free(m);
}

static double share_of(const struct region_zones *zones, const char *name)
{
    for (unsigned i = 0; i < zones->count; i++)
        if (bytes_equal(bytes_from(zones->items[i].name, zones->items[i].len), BYTES(name)))
            return zones->items[i].requests / zones->total;
    return 0;
}

TEST(region_zones_keep_a_busy_zone_among_a_thousand_names)
{
    struct region_zones *zones = NULL;
    char name[16];
    region_load_zones_add(&zones, BYTES(""), 1);
    CHECK(zones == NULL);
    for (int i = 0; i < 1000; i++) {
        snprintf(name, sizeof name, "z%d", i);
        region_load_zones_add(&zones, BYTES(name), 1);
        region_load_zones_add(&zones, BYTES("busy"), 3);
    }
    CHECK_EQ(zones->count, REGION_ZONES_MAX);
    CHECK(share_of(zones, "busy") == 0.75);
    free(zones);
}

TEST(region_zones_forget_a_zone_whose_requests_have_ended)
{
    struct region_zones *zones = NULL;
    region_load_zones_add(&zones, BYTES("east"), 100);
    for (int i = 0; i < 12; i++) {
        region_load_zones_decay(zones, 0.5);
        region_load_zones_add(&zones, BYTES("west"), 100);
    }
    CHECK_EQ(zones->count, 1);
    CHECK(share_of(zones, "west") > 0.99);
    free(zones);
}

TEST(region_samples_are_sorted_keys_with_their_namespace)
{
    struct machine *m = machine_new(13);
    char key[16];
    for (int i = 0; i < 100; i++) {
        snprintf(key, sizeof key, "k%02d", i % 40);
        CHECK_EQ(put_now(m, COMMAND_RAW_PUT, key, "v", 0).rc, ERR_OK);
    }
    const struct bytes *keys;
    size_t n = region_samples(m->regions, &keys);
    CHECK(n >= 4 && n <= 16);
    for (size_t i = 0; i < n; i++) {
        CHECK_EQ(keys[i].len, 4 + 3); /* namespace 1, then a key such as "k07" */
        CHECK_EQ(memcmp(keys[i].data, "\0\0\0\1k", 5), 0);
        if (i > 0)
            CHECK(bytes_compare(keys[i - 1], keys[i]) <= 0);
    }
    sim_world_run_for(m->world, 5 * SECOND);
    CHECK(region_stats(m->regions)->writes_per_s > 0);
    struct region_info info;
    CHECK_EQ(region_info(m->regions, REGION_SYSTEM, &info), ERR_OK);
    CHECK_EQ(info.writes, 100);
    CHECK(info.writes_per_s > 0); /* policies split and move regions by this rate */
    machine_free(m);
}

TEST_MAIN()
