#include "migrate/migrate.h"

#include "base/test.h"
#include "pd/metadata.h"
#include "pd/version.h"
#include "sim_world/world.h"
#include "storage/engine_mem.h"
#include "storage/ident.h"
#include "storage_testing/solo.h"

enum { FLOOR = PD_VERSION_FLOOR, OLD = FLOOR - 1, SELF = 1, OTHER = 2 };

static const struct pd_store self = { .id = SELF, .incarnation = 11, .starts = 1 },
                             unregistered = { .id = SELF },
                             other = { .id = OTHER, .incarnation = 12, .starts = 1 },
                             listed = { .id = OTHER }, gateway = { .id = OTHER, .starts = 1 },
                             removed = { .id = OTHER,
                                         .incarnation = 12,
                                         .desired_state = PD_STORE_REMOVED };

struct machine {
    struct sim_disk *disk;
    struct sim_world *world;
    struct env *env;
    struct storage_config config;
    struct storage *store;
};

static void crash(struct machine *m, enum sim_crash how)
{
    storage_abandon(m->store);
    m->store = NULL;
    sim_disk_crash(m->disk, how);
    sim_world_close(m->world);
    m->world = sim_world_new(sim_disk_effects(m->disk), m->disk);
    m->env = sim_world_env(m->world);
}

/* Returns a machine whose store was killed, and has one row. Its file STORES has `version` and those stores that are
 * not NULL. */
static struct machine machine_new(uint32_t min_version, uint32_t version, const struct pd_store *a,
                                  const struct pd_store *b)
{
    struct machine m = { .disk = sim_disk_new(1),
                         .config = { .path = "/store",
                                     .engine = &engine_mem,
                                     .segment_bytes = 64 << 10,
                                     .accept_panic = true } };
    struct storage_ident ident = { .store_id = SELF, .incarnation = self.incarnation };
    struct pd_metadata known;
    struct buf stores = { 0 };
    struct err e = { 0 };
    crash(&m, SIM_CRASH_KILL);
    CHECK_OK(storage_init(m.env, &m.config, &ident, NULL, &e), e);
    CHECK_OK(solo_open(m.env, &m.config, &m.store, NULL, &e), e);
    CHECK_OK(storage_put_raw(m.store, 1, BYTES("key"), BYTES("value"), &e), e);
    ident.min_version = min_version;
    CHECK_OK(ident_write(m.env, "/store/IDENT", &ident, &e), e);
    CHECK_OK(pd_metadata_open(&known, m.env, &e), e);
    known.version = version;
    if (b != NULL)
        pd_metadata_add_store(&known, b);
    if (a != NULL)
        pd_metadata_add_store(&known, a);
    pd_metadata_put(&known, &stores);
    if (known.store_count > 0)
        CHECK_OK(env_write_file(m.env, "/store/STORES", buf_bytes(&stores), &e), e);
    buf_free(&stores);
    pd_metadata_close(&known);
    crash(&m, SIM_CRASH_KILL);
    return m;
}

static void machine_free(struct machine *m)
{
    storage_abandon(m->store);
    sim_world_close(m->world);
    sim_disk_free(m->disk);
}

static err_t start(struct machine *m, bool is_gateway, bool is_ordered, struct err *e)
{
    struct migrate_start how = { m->config.path, is_gateway, is_ordered };
    err_t rc = migrate_decide(m->env, &how, &m->config.migrates, e);
    return rc == ERR_OK ? solo_open(m->env, &m->config, &m->store, NULL, e) : rc;
}

static uint32_t min_version_on_disk(struct machine *m)
{
    struct storage_ident ident;
    struct err e = { 0 };
    CHECK_OK(ident_read(m->env, "/store/IDENT", &ident, &e), e);
    return ident.min_version;
}

TEST(a_directory_opens_migrates_or_is_refused_without_a_change)
{
    enum { REFUSED = 0, NEWEST = STORAGE_VERSION };
    static const struct {
        uint32_t min_version, version;
        const struct pd_store *a, *b;
        bool is_gateway;
        uint32_t plain, ordered; /* min_version after a start without and with --migrate */
    } cases[] = {
        { FLOOR, FLOOR, &self, &other, false, FLOOR, FLOOR },
        { FLOOR, 0, NULL, NULL, false, FLOOR, FLOOR },         /* it has never run */
        { FLOOR, OLD, &self, &other, false, REFUSED, NEWEST }, /* finalizing has not ended */
        { FLOOR, 1, &self, NULL, false, FLOOR, NEWEST },
        { NEWEST, OLD, &self, &other, false, NEWEST, NEWEST }, /* it has migrated */
        { OLD, OLD, &self, &other, false, REFUSED, NEWEST },
        { OLD, OLD, &self, &listed, false, REFUSED, NEWEST },
        { OLD, OLD, &self, NULL, false, NEWEST, NEWEST },
        { 1, 0, &self, &removed, false, NEWEST, NEWEST },
        { OLD, OLD, &self, &gateway, false, NEWEST, NEWEST },
        { OLD, 0, NULL, NULL, false, REFUSED, NEWEST }, /* STORES is lost */
        { OLD, 0, &unregistered, NULL, false, REFUSED, NEWEST },
        { OLD, 0, NULL, &other, false, REFUSED, NEWEST }, /* it has only just joined */
        { OLD, OLD, NULL, &other, true, OLD, OLD },
        { OLD, OLD, &self, &other, true, REFUSED, NEWEST }, /* a store with the wrong role */
    };
    for (size_t i = 0; i < 2 * sizeof cases / sizeof *cases; i++) {
        __auto_type c = &cases[i / 2];
        bool is_ordered = i % 2;
        uint32_t expected = is_ordered ? c->ordered : c->plain;
        struct machine m = machine_new(c->min_version, c->version, c->a, c->b);
        struct err e = { 0 };
        uint64_t effects = sim_disk_effects(m.disk);
        err_t rc = start(&m, c->is_gateway, is_ordered, &e);
        if (expected == REFUSED) {
            CHECK_EQ(rc, ERR_UPGRADE_REQUIRED);
            CHECK_CONTAINS(e.msg, "flotilla cluster finalize");
            CHECK_CONTAINS(e.msg, "--migrate");
            CHECK_EQ(sim_disk_effects(m.disk), effects);
        } else {
            CHECK_OK(rc, e);
            CHECK_EQ(storage_ident(m.store)->min_version, expected);
            CHECK_EQ(min_version_on_disk(&m), expected);
        }
        machine_free(&m);
    }
}

TEST(a_store_that_is_in_use_or_has_failed_does_not_migrate)
{
    struct machine m = machine_new(OLD, OLD, &self, NULL);
    struct storage *running;
    struct err e = { 0 };
    CHECK_OK(solo_open(m.env, &m.config, &running, NULL, &e), e);
    CHECK_EQ(start(&m, /* is_gateway */ false, /* is_ordered */ true, &e), ERR_LOCKED);
    storage_abandon(running);
    CHECK_OK(env_write_file(m.env, "/store/PANIC", BYTES("a write has failed"), &e), e);
    m.config.accept_panic = false;
    CHECK_EQ(start(&m, /* is_gateway */ false, /* is_ordered */ true, &e), ERR_PANIC_MARK);
    sim_disk_plan_fault(m.disk, SIM_FAULT_READ, "IDENT", 1);
    m.config.accept_panic = true;
    CHECK_EQ(start(&m, /* is_gateway */ false, /* is_ordered */ true, &e), ERR_IO);
    CHECK_EQ(min_version_on_disk(&m), OLD);
    machine_free(&m);
}

TEST(a_migration_is_repeated_after_a_crash_at_any_step)
{
    unsigned before = 0, after = 0;
    for (int how = SIM_CRASH_KILL; how < SIM_CRASH_COUNT; how++)
        for (uint64_t step = 1, has_ended = false; !has_ended; step++) {
            struct machine m = machine_new(OLD, OLD, &self, &other);
            struct buf value = { 0 };
            struct err e = { 0 };
            sim_disk_stop_at(m.disk, sim_disk_effects(m.disk) + step);
            err_t rc = start(&m, /* is_gateway */ false, /* is_ordered */ true, &e);
            has_ended = !sim_disk_stopped(m.disk);
            CHECK(rc == ERR_OK || !has_ended);
            sim_disk_stop_at(m.disk, 0);
            crash(&m, how);
            uint32_t version = min_version_on_disk(&m);
            CHECK(version == STORAGE_VERSION || (version == OLD && !has_ended));
            ++*(version == OLD ? &before : &after);
            CHECK_OK(start(&m, /* is_gateway */ false, /* is_ordered */ true, &e), e);
            CHECK_OK(storage_get_raw(m.store, 1, BYTES("key"), &value, &e), e);
            CHECK_BYTES(buf_bytes(&value), BYTES("value"));
            crash(&m, SIM_CRASH_LOSE);
            CHECK_EQ(min_version_on_disk(&m), STORAGE_VERSION);
            buf_free(&value);
            machine_free(&m);
        }
    CHECK(before > 10 && after > 10);
}

static err_t check_peer(uint32_t min_version, const struct pd_store *entry, uint64_t version,
                        const char *identity)
{
    struct pd_store copy = entry != NULL ? *entry : self;
    struct pd_metadata known = { .stores = &copy, .store_count = 1 };
    struct err e = { 0 };
    err_t rc = migrate_check_peer(&known, min_version,
                                  &(struct migrate_peer){ OTHER, version, BYTES(identity) }, &e);
    CHECK(strlen(e.msg) < 120); /* earlier programs cut off the rest */
    return rc;
}

TEST(a_node_talks_to_stores_that_could_open_its_directory_and_to_gateways_of_the_floor)
{
    const struct pd_store *entries[] = { &other, &listed, &gateway, NULL };
    for (uint32_t own = OLD; own <= STORAGE_VERSION; own++)
        for (size_t i = 0; i < sizeof entries / sizeof *entries; i++) {
            bool is_store = i < 2;
            CHECK_EQ(check_peer(own, entries[i], 0, "flotilla/0.1.0"), ERR_UPGRADE_REQUIRED);
            CHECK_EQ(check_peer(own, entries[i], 0, "flotilla/0.6.0"), ERR_UPGRADE_REQUIRED);
            CHECK_EQ(check_peer(own, entries[i], 0, ""), ERR_UPGRADE_REQUIRED);
            CHECK_EQ(check_peer(own, entries[i], 0, "flotilla/0.7.0"),
                     is_store && own > FLOOR ? ERR_UPGRADE_REQUIRED : ERR_OK);
            CHECK_EQ(check_peer(own, entries[i], STORAGE_VERSION, ""), ERR_OK);
            CHECK_EQ(check_peer(own, entries[i], STORAGE_VERSION + 1, ""), ERR_OK);
        }
}

TEST_MAIN()
