/* The version of a cluster during an upgrade, and what the PD leader still knows after a recovery of region 1. */
#include "pd/version.h"
#include "fields/pdpb.h"
#include "storage/store.h"
#include "testing/fixture.inc"

/* While a store may go back to an earlier version, the cluster uses nothing that the earlier version cannot read. */
TEST(pd_version_grows_when_an_upgrade_is_finalized)
{
    struct fixture *r = fixture_new(/* seed */ 3, /* stores */ 3);
    struct pd_finalization f;
    struct err e = { 0 };
    r->version = r->min_version = PD_VERSION_FLOOR;
    fixture_run(r, 2 * SECOND);
    CHECK_EQ(pd_check_version(r->pd, STORAGE_VERSION, &e), ERR_UPGRADE_REQUIRED);
    CHECK_CONTAINS(e.msg, "store 1 runs an earlier version");
    CHECK_EQ(pd_finalize(r->pd, &f, &e), ERR_UPGRADE_REQUIRED);
    char expected[64];
    snprintf(expected, sizeof expected, "store 1 runs an earlier version (%d of %d)",
             PD_VERSION_FLOOR, STORAGE_VERSION);
    CHECK_CONTAINS(e.msg, expected);
    /* all stores run a new program, but the earlier one can still open their data directories */
    r->version = STORAGE_VERSION;
    r->min_version = PD_VERSION_FLOOR;
    fixture_run(r, SECOND);
    CHECK_EQ(pd_check_version(r->pd, STORAGE_VERSION, &e), ERR_UPGRADE_REQUIRED);
    CHECK_CONTAINS(e.msg, "flotilla cluster finalize");
    CHECK_EQ(r->stores[1].require_version, 0);
    /* the upgrade cannot be finalized while a store is down */
    r->stores[2].up = false;
    fixture_run(r, 11 * SECOND);
    CHECK_EQ(pd_finalize(r->pd, &f, &e), ERR_FAILED_PRECONDITION);
    CHECK_CONTAINS(e.msg, "store 3 sends no heartbeats");
    CHECK(!pd_is_finalizing(r->pd) && strstr(e.msg, "has begun") == NULL);
    /* with all stores up, pd_finalize() succeeds, and the stores are told to raise their min_version */
    r->stores[2].up = true;
    fixture_run(r, SECOND);
    CHECK_OK(pd_finalize(r->pd, &f, &e), e);
    CHECK(f.version == PD_VERSION_FLOOR && f.target == STORAGE_VERSION && f.waits_for != 0);
    fixture_run(r, SECOND);
    CHECK_EQ(r->stores[1].require_version, STORAGE_VERSION);
    CHECK_EQ(pd_version(r->pd), PD_VERSION_FLOOR); /* no store has raised its min_version yet */
    r->min_version = STORAGE_VERSION;
    fixture_run(r, SECOND);
    CHECK_OK(pd_check_version(r->pd, STORAGE_VERSION, &e), e);
    CHECK_OK(pd_finalize(r->pd, &f, &e), e);
    CHECK(f.version == STORAGE_VERSION && f.target == STORAGE_VERSION && f.waits_for == 0);
    /* the next PD leader reads the version, and need not wait for heartbeats */
    fixture_stop(r);
    fixture_start(r);
    CHECK_OK(pd_check_version(r->pd, STORAGE_VERSION, &e), e);
    fixture_free(r);
}

static void three_namespaces(void *self, void (*each)(void *, const struct storage_namespace *),
                             void *user)
{
    (void)self;
    for (uint32_t id = 1; id <= 3; id++)
        each(user, &(struct storage_namespace){ .id = id });
}

/* The leader of region 1 reports `ids` for a while. Returns what the policy of the next PD leader sees. */
static struct id_range batched_after_election(struct fixture *r, struct id_range ids)
{
    struct pd_view view;
    struct err e = { 0 };
    r->regions[0].view.contention.batched = ids;
    fixture_run(r, 2 * SECOND);
    fixture_stop(r);
    r->regions[0].view.contention.batched = (struct id_range){ 0 };
    fixture_start(r);
    fixture_run(r, 2 * SECOND);
    CHECK_OK(pd_get_view(r->pd, &view, &e), e);
    return view.regions[0].contention.batched;
}

/* Ends the session, and leaves rows as a PD leader of an earlier release would. `version` 0: it wrote none. */
static void leave_version(struct fixture *r, uint32_t version)
{
    struct err e = { 0 };
    struct buf row = { 0 };
    fixture_run(r, 2 * SECOND);
    fixture_stop(r);
    pb_append_u64(&row, PB_CLUSTER_VERSION_VERSION, version);
    struct mvcc_mutation change = { .remove = version == 0,
                                    .key = BYTES("!pd|version"),
                                    .value = buf_bytes(&row) };
    uint64_t last = r->rows.last_commit_ts(r->rows.self);
    struct mvcc_batch batch = {
        .start_ts = last, .commit_ts = last + 1, .mutations = &change, .count = 1
    };
    CHECK_OK(mvcc_mem_apply(r->mem, &batch, NULL, &e), e);
    buf_free(&row);
}

TEST(pd_remembers_batches_and_assumes_them_for_the_namespaces_of_versions_below_the_floor)
{
    for (uint32_t version = 0; version <= PD_VERSION_FLOOR; version++) {
        struct fixture *r = fixture_new(/* seed */ 3, /* stores */ 3);
        bool is_old = version < PD_VERSION_FLOOR;
        fixture_stop(r);
        r->each_namespace = three_namespaces;
        fixture_start(r);
        leave_version(r, version);
        fixture_start(r);
        CHECK_EQ(pd_version(r->pd), PD_VERSION_FLOOR); /* before any heartbeat or write */
        CHECK_EQ(batched_after_election(r, (struct id_range){ 0 }).max, is_old ? 3 : 0);
        CHECK_EQ(batched_after_election(r, (struct id_range){ 7, 9 }).max, 9);
        struct id_range ids = batched_after_election(r, (struct id_range){ 5, 6 });
        CHECK(ids.min == (is_old ? 1 : 5) && ids.max == 9);
        CHECK_EQ(pd_version(r->pd), STORAGE_VERSION);
        fixture_free(r);
    }
}

/* The last restart of an upgrade often changes the PD leader, and the new one has not heard all stores yet. */
TEST(pd_version_is_finalized_by_a_new_leader_when_it_has_heard_all_stores)
{
    struct fixture *r = fixture_new(/* seed */ 3, /* stores */ 3);
    struct pd_finalization f;
    struct err e = { 0 };
    r->min_version = PD_VERSION_FLOOR;
    fixture_run(r, 2 * SECOND);
    fixture_stop(r);
    r->stores[2].up = false;
    fixture_start(r);
    fixture_run(r, 2 * SECOND);
    CHECK_OK(pd_finalize(r->pd, &f, &e), e);
    CHECK(f.version < f.target && f.waits_for == 3);
    fixture_run(r, 9 * SECOND);
    CHECK_EQ(r->stores[1].require_version, 0); /* store 3 may run an earlier version */
    CHECK_EQ(pd_finalize(r->pd, &f, &e), ERR_FAILED_PRECONDITION);
    r->stores[2].up = true;
    fixture_run(r, SECOND);
    CHECK_OK(pd_finalize(r->pd, &f, &e), e);
    fixture_run(r, SECOND);
    CHECK_EQ(r->stores[1].require_version, STORAGE_VERSION);
    fixture_free(r);
}

/* A store that has only just stopped still counts as up, so the others raise their min_version. */
TEST(pd_version_says_that_a_failed_finalization_has_begun)
{
    struct fixture *r = fixture_new(/* seed */ 3, /* stores */ 3);
    struct pd_finalization f;
    struct err e = { 0 };
    r->min_version = PD_VERSION_FLOOR;
    fixture_run(r, 2 * SECOND);
    r->stores[2].up = false;
    CHECK_OK(pd_finalize(r->pd, &f, &e), e);
    r->min_version = STORAGE_VERSION;
    for (int leader = 0; leader < 2; leader++) {
        fixture_run(r, 11 * SECOND);
        CHECK_EQ(pd_finalize(r->pd, &f, &e), ERR_FAILED_PRECONDITION);
        CHECK_CONTAINS(e.msg, "finalizing has begun");
        fixture_stop(r);
        fixture_start(r);
    }
    r->stores[2].up = true;
    fixture_run(r, 2 * SECOND);
    CHECK(pd_version(r->pd) == STORAGE_VERSION && !pd_is_finalizing(r->pd));
    fixture_free(r);
}

TEST(pd_version_of_a_new_cluster_is_that_of_its_first_leader)
{
    for (uint32_t version = PD_VERSION_FLOOR; version <= STORAGE_VERSION; version++) {
        struct fixture *r = fixture_new(/* seed */ 3, /* stores */ 3);
        struct pd_store third = r->stores[2].store;
        fixture_stop(r);
        r->config.stores = &third; /* the config names a store that does not run yet */
        r->config.store_count = 1;
        r->config.min_version = r->min_version = version;
        r->stores[2].up = false;
        fixture_start(r);
        CHECK_EQ(pd_version(r->pd), version); /* before any heartbeat or write */
        fixture_run(r, 2 * SECOND);
        CHECK_EQ(pd_version(r->pd), version);
        /* only a new cluster follows its leader */
        fixture_stop(r);
        r->config.min_version = STORAGE_VERSION;
        fixture_start(r);
        fixture_run(r, 2 * SECOND);
        CHECK_EQ(pd_version(r->pd), version);
        fixture_free(r);
    }
}

TEST(pd_version_with_gateways_is_that_of_the_oldest_running_gateway)
{
    struct fixture *r = fixture_new(/* seed */ 5, /* stores */ 3);
    struct fixture_store gateway = { .store = { .id = 9, .incarnation = 1, .gateway = true } };
    struct err e = { 0 };
    fixture_run(r, 2 * SECOND);
    CHECK_OK(pd_metadata_open(&gateway.metadata, r->env, &e), e);
    CHECK_OK(fixture_heartbeat(r, &gateway, &e), e);
    CHECK_EQ(pd_version_with_gateways(r->pd), STORAGE_VERSION);
    r->version = r->min_version = PD_VERSION_FLOOR;
    CHECK_OK(fixture_heartbeat(r, &gateway, &e), e);
    CHECK_EQ(pd_version_with_gateways(r->pd), PD_VERSION_FLOOR);
    CHECK_EQ(pd_version(r->pd), STORAGE_VERSION);
    r->version = r->min_version = STORAGE_VERSION;
    fixture_run(r, 12 * SECOND); /* the gateway has stopped */
    CHECK_EQ(pd_version_with_gateways(r->pd), STORAGE_VERSION);
    pd_metadata_close(&gateway.metadata);
    fixture_free(r);
}

TEST(pd_version_refuses_stores_of_earlier_versions)
{
    struct fixture *r = fixture_new(/* seed */ 4, /* stores */ 3);
    struct err e = { 0 };
    uint64_t id;
    fixture_run(r, SECOND);
    r->version = r->min_version = PD_VERSION_FLOOR; /* the stores go back */
    CHECK_EQ(pd_allocate_store_id(r->pd, PD_VERSION_FLOOR, &id, &e), ERR_UPGRADE_REQUIRED);
    CHECK_EQ(fixture_heartbeat(r, &r->stores[2], &e), ERR_UPGRADE_REQUIRED);
    CHECK_CONTAINS(e.msg, "store 3 runs an earlier version");
    /* The store has another data directory, and also runs an earlier version. It must get ALREADY_EXISTS, which stops
     * it; after UPGRADE_REQUIRED it would run on. */
    r->stores[2].store.incarnation++;
    CHECK_EQ(fixture_heartbeat(r, &r->stores[2], &e), ERR_ALREADY_EXISTS);
    fixture_free(r);
}

static void add_removed_stores(void *user, void (*add)(struct pd *pd, const struct pd_store *store),
                               struct pd *pd)
{
    (void)user;
    add(pd, &(struct pd_store){ .id = 3, .desired_state = PD_STORE_REMOVED });
    add(pd, &(struct pd_store){ .id = 77, .desired_state = PD_STORE_REMOVED });
}

static uint64_t one_recovery(void *self)
{
    (void)self;
    return 1;
}

/* After region 1 was recovered from the loss of its majority, its rows may lack recent changes. The PD leader must
 * still refuse removed stores, which it learns from its node (config.removed_stores). It must also skip all ids that
 * may have been allocated before the recovery. */
TEST(pd_believes_the_node_about_removed_stores)
{
    struct fixture *r = fixture_new(/* seed */ 5, /* stores */ 3);
    struct err e = { 0 };
    uint64_t id;
    fixture_run(r, SECOND);
    fixture_stop(r);
    r->config.removed_stores = add_removed_stores;
    r->recoveries = one_recovery;
    r->stores[2].up = false;
    fixture_start(r);
    CHECK(pd_is_leader(r->pd));
    CHECK_EQ(fixture_heartbeat(r, &r->stores[2], &e), ERR_FAILED_PRECONDITION);
    CHECK_CONTAINS(e.msg, "store 3 was removed");
    fixture_run(r, SECOND);
    CHECK_OK(pd_allocate_store_id(r->pd, STORAGE_VERSION, &id, &e), e);
    CHECK(id > UINT64_C(1) << 40); /* far above all ids from before the recovery */
    /* the next PD leader reads the removal from the rows */
    fixture_stop(r);
    r->config.removed_stores = NULL;
    fixture_start(r);
    CHECK(pd_is_leader(r->pd));
    CHECK_EQ(fixture_heartbeat(r, &r->stores[2], &e), ERR_FAILED_PRECONDITION);
    fixture_free(r);
}

TEST_MAIN()
