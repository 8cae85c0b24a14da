/* While a store deletes or replaces replicas, the process runs out of file descriptors for a moment. Nothing is
 * damaged: the store serves its other regions, and tries again. */
#include "testing/fixture_change.inc"

/* 1: the next scan of the engine fails; 2: the one after it, and so on; 0: none. Each scan subtracts 1. */
static unsigned scans_until_failure;

static err_t scan_or_fail(struct engine *engine, enum engine_family family, struct bytes start,
                          struct bytes end, struct engine_iter **ret, struct err *e)
{
    if (scans_until_failure > 0 && --scans_until_failure == 0)
        return err_set(e, ERR_RESOURCE_EXHAUSTED, "Too many open files");
    return engine_mem.scan(engine, family, start, end, ret, e);
}

/* Opens the store with an engine in which `scans_until_failure` has an effect. */
static void open_store_with_failing_scans(struct machine *m)
{
    static struct engine_ops ops;
    struct storage_config config = machine_store_config(m);
    struct err e = { 0 };
    ops = engine_mem;
    ops.scan = scan_or_fail;
    config.engine = &ops;
    CHECK_OK(storage_open(m->env, &config, &m->store, &e), e);
}

static void restart_with_failing_scans(struct machine *m)
{
    struct err e = { 0 };
    region_store_stop(m->regions, /* clean */ true);
    region_store_close(m->regions);
    storage_close(m->store);
    open_store_with_failing_scans(m);
    CHECK_OK(machine_open_regions(m, &e), e);
}

/* A scan of the engine fails while a store deletes a replica. The deletion must still finish. In the first run the
 * first scan fails, in the second run the second one, and so on, until each scan has failed once. */
TEST(shortage_delays_the_deletion_of_a_removed_replica)
{
    unsigned run = 0;
    for (bool scan_failed = true; scan_failed; run++) {
        struct cluster *c = cluster_new(900 + run);
        struct machine *f = follower(c, 1);
        put_many(leader(c), 10);
        restart_with_failing_scans(f);
        settle(c, 1, STORES_1_TO_3);
        scans_until_failure = run + 1;
        remove_peer(c, 1, info_of(f, 1).peer_id);
        settle(c, 1, STORES_1_TO_3 & ~bit(f));
        run_for(c, 3 * SECOND);
        scan_failed = scans_until_failure == 0;
        scans_until_failure = 0;
        CHECK_EQ(region_stats(f->regions)->replicas_removed, 1);
        compare(c, 1);
        cluster_free(c);
    }
    CHECK(run > 5);
}

/* Returns true if the rows of a removed replica are being deleted. */
static bool is_deleting(const struct region_store *rs)
{
    unsigned flushes = rs->flush.running; /* `bulk_writes` counts a flush too */
    return !list_empty(&rs->removals) && list_empty(&rs->retired) && rs->bulk_writes > flushes;
}

/* The store was killed before it had deleted the rows, so it deletes them at its next start. */
TEST(shortage_at_a_start_delays_the_deletion_of_a_removed_replica)
{
    /* A start begins with two scans in region_stats_open(). The test does not let these fail, because the store would
     * not start. */
    enum { SCANS_BEFORE = 2 };
    unsigned run = 0;
    for (bool scan_failed = true; scan_failed; run++) {
        struct cluster *c = cluster_new(960 + run);
        struct machine *f = follower(c, 1);
        struct err e = { 0 };
        put_many(leader(c), 10);
        settle(c, 1, STORES_1_TO_3);
        sim_world_set_lane_time(f->world, ENV_LANE_BULK, SECOND / 2, SECOND / 2);
        remove_peer(c, 1, info_of(f, 1).peer_id);
        for (int i = 0; i < 100000 && !is_deleting(f->regions); i++)
            run_for(c, MS / 20);
        CHECK(is_deleting(f->regions));
        machine_crash(f, SIM_CRASH_KILL);
        machine_boot(f);
        open_store_with_failing_scans(f);
        scans_until_failure = SCANS_BEFORE + run + 1;
        CHECK_OK(machine_open_regions(f, &e), e);
        run_for(c, 3 * SECOND);
        scan_failed = scans_until_failure == 0;
        scans_until_failure = 0;
        CHECK_EQ(region_stats(f->regions)->replicas_removed, 1);
        compare(c, 1);
        cluster_free(c);
    }
    CHECK(run > 5);
}

/* A snapshot of region 1 replaces two regions: region 1, and region 20, which the other stores have merged into it.
 * Each run lets a different scan of the installation fail. */
TEST(shortage_delays_a_snapshot_that_replaces_two_regions)
{
    unsigned run = 0;
    for (bool scan_failed = true; scan_failed; run++) {
        struct cluster *c = cluster_of(930 + run, MEMBERS, /* behind_max */ 10);
        put_many(leader(c), 10);
        split_at(c, 1, "k5", 20);
        settle(c, 20, STORES_1_TO_3);
        struct machine *f = follower(c, 1);
        restart_with_failing_scans(f);
        settle(c, 1, STORES_1_TO_3);
        settle(c, 20, STORES_1_TO_3);
        merge_start(c, 1, 20);
        struct machine *m = leader_of(c, 1);
        raft_index last = info_of(m, 1).last;
        for (int i = 0; i < 1000000 && info_of(m, 1).last == last; i++)
            run_for(c, MS / 20);
        /* the message with the merge is in transit to `f`, and is lost */
        f->isolated = true;
        for (int i = 0; i < 100 && info_of(m, 20).id != 0; i++)
            run_for(c, 100 * MS);
        CHECK(info_of(m, 20).id == 0 && info_of(f, 20).id == 20);
        write_until_behind(c, f, 1, "k1");
        scans_until_failure = run + 1;
        f->isolated = false;
        settle(c, 1, STORES_1_TO_3);
        scan_failed = scans_until_failure == 0;
        scans_until_failure = 0;
        CHECK_EQ(region_stats(f->regions)->snapshots_received, 1);
        restart(f, SIM_CRASH_KILL);
        settle(c, 1, STORES_1_TO_3);
        run_for(c, 3 * SECOND);
        compare(c, 1);
        cluster_free(c);
    }
    CHECK(run > 10);
}

static void copy_reason(void *user, err_t rc, const char *why)
{
    err_set(user, rc, "%s", why);
}

/* A job meets a full disk, and the storage fails before that job has ended. The store must report the failure of the
 * storage, not the harmless shortage (storm seed 18000001004). */
TEST(shortage_is_not_reported_as_the_cause_of_another_failure)
{
    struct cluster *c = cluster_new(950);
    struct machine *m = leader(c);
    struct err e = { 0 }, reported = { 0 };
    put_many(m, 10);
    m->regions->config.failed = copy_reason;
    m->regions->config.user = &reported;
    sim_disk_plan_fault(m->disk, SIM_FAULT_SYNC, "/db", 1);
    CHECK_EQ(storage_flush(m->store, &e), ERR_IO);
    region_fail(m->regions, err_set(&e, ERR_DISK_FULL, "no room for a vote"), &e);
    CHECK_EQ(reported.code, ERR_IO);
    CHECK(strstr(reported.msg, "/store/db") != NULL);
    machine_crash(m, SIM_CRASH_KILL);
    cluster_free(c);
}

/* The linker sends all calls of realloc() here (CMakeLists.txt). */
static bool realloc_fails;
void *__real_realloc(void *old, size_t size);
void *__wrap_realloc(void *old, size_t size);

void *__wrap_realloc(void *old, size_t size)
{
    return realloc_fails ? NULL : __real_realloc(old, size);
}

/* The Raft group has no memory for a Ready. The region must keep its term and its vote: it may write them to the log
 * before the next Ready, and a store with term 0 in its log would not start again. */
TEST(shortage_of_memory_for_a_ready_keeps_the_hard_state)
{
    struct cluster *c = cluster_new(951);
    struct machine *m = leader(c);
    struct region *r = region_find(m->regions, 1);
    put_many(m, 10);
    run_for(c, 100 * MS);
    struct raft_hs before = r->hs;
    /* without the store's pool, the group has to allocate its queues */
    struct raft_pool pool = m->regions->raft_pool;
    m->regions->raft_pool = (struct raft_pool){ 0 };
    raft_trim(r->raft);
    raft_tick(r->raft, m->regions->config.heartbeat_ticks);
    realloc_fails = true;
    region_ready(r);
    realloc_fails = false;
    m->regions->raft_pool = pool;
    CHECK(raft_has_ready(r->raft));
    CHECK(r->hs.term == before.term && r->hs.vote == before.vote && r->hs.commit == before.commit);
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    cluster_free(c);
}

/* The linker sends all calls of raft_apply_conf() here. This group gets no memory during the next one. */
static const struct raft *starved;
err_t __real_raft_apply_conf(struct raft *r, const struct raft_cc *cc, struct raft_conf *ret);
err_t __wrap_raft_apply_conf(struct raft *r, const struct raft_cc *cc, struct raft_conf *ret);

err_t __wrap_raft_apply_conf(struct raft *r, const struct raft_cc *cc, struct raft_conf *ret)
{
    realloc_fails = r == starved;
    err_t rc = __real_raft_apply_conf(r, cc, ret);
    starved = realloc_fails ? NULL : starved;
    realloc_fails = false;
    return rc;
}

/* A replica that went on would count votes and acknowledgements by the old configuration. */
TEST(shortage_of_memory_for_a_change_of_peers_stops_the_store)
{
    struct cluster *c = cluster_of(952, /* stores */ 4, /* behind_max */ 0);
    struct machine *f = follower(c, 1);
    starved = region_find(f->regions, 1)->raft;
    f->regions->config.failed = NULL;
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100, /* store */ 4);
    run_for(c, SECOND);
    CHECK(starved == NULL && region_stats(f->regions)->store_failed);
    restart(f, SIM_CRASH_KILL);
    CHECK_EQ(info_of(f, 1).peer_count, 4);
    cluster_free(c);
}

TEST_MAIN()
