/* Replicas are compared while they serve (compare.h). */
#include "compare.h"

#include "testing/fixture_change.inc"

static uint64_t count_differing_replicas(struct cluster *c)
{
    uint64_t sum = 0;
    for (unsigned i = 0; i < c->count; i++)
        sum += region_stats(c->machines[i].regions)->differing;
    return sum;
}

static void compare_often(struct cluster *c)
{
    for (unsigned i = 0; i < c->count; i++)
        c->machines[i].regions->config.limits.compare_s = 10;
}

/* Equal replicas are recognised as equal, whether there are writes at the same time or not. A replica that lacks a row
 * is reported, and healed. */
TEST(compare_finds_the_replica_that_differs)
{
    struct cluster *c = cluster_new(501);
    struct machine *m = leader(c), *f = machine(c, m->id % MEMBERS + 1);
    struct err e = { 0 };
    compare_often(c);
    put_many(m, 30);
    run_for(c, 60 * SECOND);
    CHECK(region_stats(m->regions)->compared > 2);
    CHECK_EQ(count_differing_replicas(c), 0);
    /* the follower loses its rows, without a log entry */
    struct storage_range keys = region_meta_keys(&region_find(f->regions, 1)->meta);
    CHECK_OK(storage_delete_range(f->store, &keys, &e), e);
    run_for(c, 60 * SECOND);
    CHECK(count_differing_replicas(c) > 0);
    CHECK_EQ(region_stats(f->regions)->outvoted, 1);
    CHECK_EQ(region_stats(f->regions)->snapshots_received, 1);
    CHECK_EQ(info_of(leader(c), 1).differing, 0);
    compare(c, 1);
    cluster_free(c);
}

/* Runs the same writes twice: first with fast applies, then with a slow APPLY lane (`load`). The second run must finish
 * at least half as many comparisons as the first. This takes many writes, so it is checked only if LOAD is set in the
 * environment. */
TEST(compare_continues_under_load)
{
    uint64_t compared[2];
    for (int load = 0; load < 2; load++) {
        struct cluster *c = cluster_new(500);
        put_many(leader(c), 10);
        split_at(c, 1, "k5", 20);
        run_for(c, 5 * SECOND);
        compare_often(c);
        for (unsigned i = 0; i < c->count; i++) {
            c->machines[i].regions->config.apply_inline_bytes = load ? 0 : 64 << 10;
            if (load)
                sim_world_set_lane_time(c->machines[i].world, ENV_LANE_APPLY, 8 * MS, 8 * MS);
        }
        for (int i = 0; i < (getenv("LOAD") ? 12000 : 10); i++) {
            struct put p;
            put_start(leader_of(c, 1), &p, "k1", "v", 10 * SECOND);
            wait_for(c, &p);
        }
        compared[load] = 0;
        for (unsigned i = 0; i < c->count; i++)
            compared[load] += region_stats(c->machines[i].regions)->compared;
        CHECK_EQ(count_differing_replicas(c), 0);
        cluster_free(c);
    }
    CHECK(getenv("LOAD") == NULL || compared[1] * 2 >= compared[0]);
}

/* While a store applies a merge, the right region is still there, but the records of its exactly-once writes already
 * belong to the left one. The comparison must not report this as a difference. */
TEST(compare_leaves_out_a_region_that_is_being_merged)
{
    for (uint64_t seed = 510; seed < 514; seed++) {
        struct cluster *c = cluster_new(seed);
        struct put p;
        put_many(leader(c), 10);
        split_at(c, 1, "k5", 20);
        run_for(c, 2 * SECOND);
        CHECK_EQ(cas_now(c, leader_of(c, 20), "k7", /* from */ 0, /* seq */ 1, &p), ERR_OK);
        run_for(c, SECOND);
        /* slow and uneven apply, so that the stores apply the merge at different times */
        for (unsigned i = 0; i < c->count; i++) {
            c->machines[i].regions->config.apply_inline_bytes = 0;
            sim_world_set_lane_time(c->machines[i].world, ENV_LANE_APPLY, 10 * MS, 200 * MS);
            sim_world_set_lane_delay(c->machines[i].world, ENV_LANE_APPLY, /* per_million */ 500000,
                                     200 * MS);
        }
        merge_start(c, 1, 20);
        struct region_store *rs = leader_of(c, 20)->regions;
        rs->config.limits.compare_s = 0;
        for (int i = 0; i < 5000 && region_find(rs, 20) != NULL; i++) {
            rs->comparison.due_ns = 0; /* so that the next tick begins another comparison */
            region_compare_tick(rs);
            run_for(c, MS);
        }
        CHECK(region_find(rs, 20) == NULL);
        CHECK_EQ(count_differing_replicas(c), 0);
        cluster_free(c);
    }
}

/* No machine ever runs for a whole `compare_s`. A region must still be compared about once in that time: not never, and
 * not after every start. */
TEST(compare_keeps_its_rate_on_machines_that_reboot_often)
{
    enum { PERIOD_S = 100, UPTIME_S = 20, PERIODS = 10 };
    struct cluster *c = cluster_new(520);
    uint64_t compared = 0;
    put_many(leader(c), 10);
    for (int boot = 0; boot < PERIODS * PERIOD_S / UPTIME_S; boot++) {
        for (unsigned i = 0; i < c->count; i++)
            machine_crash(&c->machines[i], SIM_CRASH_KILL);
        c->seed++;
        for (unsigned i = 0; i < c->count; i++) {
            machine_boot(&c->machines[i]);
            machine_open(&c->machines[i]);
            c->machines[i].regions->config.limits.compare_s = PERIOD_S;
        }
        run_for(c, UPTIME_S * SECOND);
        for (unsigned i = 0; i < c->count; i++)
            compared += region_stats(c->machines[i].regions)->compared;
    }
    CHECK(compared >= PERIODS / 3);
    CHECK(compared <= PERIODS * 2);
    cluster_free(c);
}

/* A hundred times the duration of one comparison is about the whole period. */
TEST(compare_keeps_its_period_on_a_store_with_much_to_read)
{
    enum { PERIOD_S = 100, REGIONS = 10 };
    struct cluster *c = cluster_new(530);
    put_many(leader(c), 10);
    for (unsigned i = REGIONS - 1; i > 0; i--) {
        split_at(c, 1, (char[]){ 'k', (char)('0' + i), 0 }, 20 * i);
        run_for(c, 2 * SECOND);
    }
    for (unsigned i = 0; i < c->count; i++) {
        c->machines[i].regions->config.limits.compare_s = PERIOD_S;
        sim_world_set_lane_time(c->machines[i].world, ENV_LANE_BULK, SECOND, SECOND);
    }
    run_for(c, 4 * PERIOD_S * SECOND);
    for (unsigned i = 0; i < c->count; i++)
        CHECK(region_stats(c->machines[i].regions)->oldest_comparison_s <= PERIOD_S + 20);
    cluster_free(c);
}

TEST_MAIN()
