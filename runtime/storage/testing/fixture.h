/* For tests: a store on a simulated machine whose power can fail, and short functions for common steps. */
#pragma once

#include "base/test.h"

#include "apply/command_int.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/engine_mem.h"
#include "storage/state.h"
#include "storage_testing/digest.h"
#include "storage_testing/solo.h"

struct fixture {
    struct sim_disk *disk;
    struct sim_world *world;
    struct env *env;
    struct storage_config config;
    struct storage *store;
    uint64_t seed;
    bool replays;      /* fixture_open() applies the entries of region 1 that the engine has lost */
    uint64_t replayed; /* their number */
};

enum { FIXTURE_SEGMENT = 64 << 10 }; /* bytes; small, so that tests fill several segments */

static inline void fixture_boot(struct fixture *fixture)
{
    fixture->world = sim_world_new(fixture->seed++, fixture->disk);
    fixture->env = sim_world_env(fixture->world);
}

/* Returns a machine with an empty disk and no store. */
static inline struct fixture fixture_new(uint64_t seed)
{
    struct fixture fixture = { .disk = sim_disk_new(seed), .seed = seed, .replays = true };
    fixture.config = (struct storage_config){ .path = "/store",
                                              .engine = &engine_mem,
                                              .engine_config = { .memtable_bytes = 16 << 10 },
                                              .segment_bytes = FIXTURE_SEGMENT,
                                              .spare_segments = 1 };
    fixture_boot(&fixture);
    return fixture;
}

static inline err_t fixture_init(struct fixture *fixture, struct err *e)
{
    struct storage_ident ident = { .cluster_id = { 1, 2, 3 },
                                   .store_id = 7,
                                   .incarnation = 0x1234 };
    return storage_init(fixture->env, &fixture->config, &ident, NULL, e);
}

static inline err_t fixture_open(struct fixture *fixture, struct err *e)
{
    fixture->store = NULL;
    if (fixture->replays)
        return solo_open(fixture->env, &fixture->config, &fixture->store, &fixture->replayed, e);
    return storage_open(fixture->env, &fixture->config, &fixture->store, e);
}

/* Simulates a crash: with SIM_CRASH_KILL only the process ends, with any other `how` the power
 * fails too. Then the machine boots again. */
static inline void fixture_crash(struct fixture *fixture, enum sim_crash how)
{
    storage_abandon(fixture->store);
    fixture->store = NULL;
    sim_disk_crash(fixture->disk, how);
    sim_world_close(fixture->world);
    fixture_boot(fixture);
}

static inline void fixture_free(struct fixture *fixture)
{
    storage_abandon(fixture->store);
    sim_world_close(fixture->world);
    sim_disk_free(fixture->disk);
}

/* Returns a machine with a new, open store. */
static inline struct fixture fixture_ready(uint64_t seed)
{
    struct err e = { 0 };
    struct fixture fixture = fixture_new(seed);
    CHECK_OK(fixture_init(&fixture, &e), e);
    CHECK_OK(fixture_open(&fixture, &e), e);
    return fixture;
}

/* Opens the store after a crash or a close, and checks that this succeeds. It does not close an open store. */
static inline void fixture_reopen(struct fixture *fixture)
{
    struct err e = { 0 };
    CHECK_OK(fixture_open(fixture, &e), e);
}

static inline void fixture_put(struct fixture *fixture, const char *key, const char *value)
{
    struct err e = { 0 };
    CHECK_OK(storage_put_raw(fixture->store, 1, BYTES(key), BYTES(value), &e), e);
}

static inline void fixture_expect(struct fixture *fixture, const char *key, const char *value)
{
    struct err e = { 0 };
    struct buf got = { 0 };
    CHECK_OK(storage_get_raw(fixture->store, 1, BYTES(key), &got, &e), e);
    CHECK_BYTES(buf_bytes(&got), BYTES(value));
    buf_free(&got);
}

/* Helpers for the functions of log.h and state.h */

/* Writes and syncs a record about the store itself, not about a region. */
static inline void fixture_local(struct fixture *fixture, enum storage_local kind,
                                 struct bytes value)
{
    struct err e = { 0 };
    struct storage_records *records = storage_records_new(fixture->store);
    CHECK_EQ(storage_records_local(records, kind, value), ERR_OK);
    CHECK_OK(storage_sync(fixture->store, records, &e), e);
    storage_records_free(records);
}

/* Logs and applies an entry with term 1, as a Raft group with one member would. `*slot` is for
 * storage_apply_result(). */
static inline void fixture_entry(struct fixture *fixture, uint64_t region, raft_index index,
                                 struct bytes data, struct storage_apply *apply, uint32_t *slot)
{
    struct err e = { 0 };
    struct storage_records *records = storage_records_new(fixture->store);
    struct raft_ent ent = { .term = 1,
                            .index = index,
                            .len = (uint32_t)data.len,
                            .type = RAFT_ENT_NORMAL,
                            .data = data.data };
    struct raft_hs hs = { .term = 1, .vote = 1, .commit = index - 1 };
    CHECK_EQ(storage_records_append(records, region, hs, &ent, 1), ERR_OK);
    CHECK_OK(storage_sync(fixture->store, records, &e), e);
    CHECK_EQ(storage_apply_entry(apply, region, &ent, /* version */ 1, slot), ERR_OK);
    CHECK_OK(storage_apply_run(fixture->store, apply, &e), e);
    storage_records_free(records);
}

/* Adds a command to an entry that is being built. */
static inline void fixture_add(struct buf *entry, const struct command *command)
{
    struct buf body = { 0 };
    CHECK_EQ(command_encode(command, &body), ERR_OK);
    CHECK_EQ(storage_entry_add(entry, command->kind, buf_bytes(&body)), ERR_OK);
    buf_free(&body);
}

/* Writes hard state and entries of one region, and syncs them. */
static inline err_t fixture_append(struct fixture *fixture, uint64_t region, struct raft_hs hs,
                                   const struct raft_ent *ents, uint32_t n, struct err *e)
{
    struct storage_records *records = storage_records_new(fixture->store);
    CHECK_EQ(storage_records_append(records, region, hs, ents, n), ERR_OK);
    err_t rc = storage_sync(fixture->store, records, e);
    storage_records_free(records);
    return rc;
}

/* A copy of the state of one region. The caller sets `group.region`, and passes this struct and the callback
 * fixture_copy_region() to storage_each_region(). The callback sets the other fields. */
struct fixture_region_copy {
    struct storage_region_state group; /* its pointers must not be used */
    struct buf meta;
};

static inline err_t fixture_copy_region(void *user, const struct storage_region_state *group,
                                        struct err *e)
{
    (void)e;
    struct fixture_region_copy *copy = user;
    if (group->region != copy->group.region)
        return ERR_OK;
    copy->group = *group;
    copy->group.snap = NULL;
    copy->group.removed_peer = NULL;
    copy->group.runs = NULL;
    buf_clear(&copy->meta);
    return buf_append(&copy->meta, group->meta);
}

/* Returns the state of a region as storage_each_region() reports it. Its pointers must not be used. If the store does
 * not have the region, only the field `region` is set. */
static inline struct storage_region_state fixture_region_state(struct fixture *fixture,
                                                               uint64_t region)
{
    struct err e = { 0 };
    struct fixture_region_copy copy = { .group = { .region = region } };
    CHECK_OK(storage_each_region(fixture->store, fixture_copy_region, &copy, &e), e);
    buf_free(&copy.meta);
    copy.group.meta = (struct bytes){ 0 };
    return copy.group;
}
