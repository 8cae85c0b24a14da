/* A replica whose rows silently differ is outvoted, and its rows get into no copy (confirm.h). */
#include "testing/fixture_change.inc"

#include "base/codec.h"
#include "base/must.h"

enum { NEW_STORE = 4, NEW_PEER = 100 };

static const struct region_stats *stats_of(const struct machine *m)
{
    return region_stats(m->regions);
}

/* Gives the key k1 another value on this store, without a log entry. The number of rows stays the same. */
static void spoil(struct machine *m, char value)
{
    const uint8_t row[] = { ENGINE_DEFAULT, 6, 1, 0, 0, 0, 1, 'k', '1', (uint8_t)value };
    struct storage_range keys = region_meta_keys(&region_find(m->regions, 1)->meta);
    struct err e = { 0 };
    CHECK_OK(storage_import(m->store, &keys, bytes_from(row, sizeof row), &e), e);
}

static bool have_equal_rows(struct machine *a, struct machine *b)
{
    struct storage_range keys = region_meta_keys(&region_find(a->regions, 1)->meta);
    struct digest of_a, of_b;
    must(storage_digest_range(a->store, &keys, &of_a, NULL));
    must(storage_digest_range(b->store, &keys, &of_b, NULL));
    return digest_equal(&of_a, &of_b);
}

/* Three members with rows for several parts, and an empty store. */
static struct cluster *filled_cluster(uint64_t seed)
{
    struct cluster *c = cluster_of(seed, /* stores */ 4, /* behind_max */ 20);
    put_many(leader(c), 100);
    run_for(c, SECOND);
    for (unsigned i = 0; i < c->count; i++)
        c->machines[i].regions->config.limits.part_bytes = 1000;
    return c;
}

static void add_learner(struct cluster *c)
{
    change_one(c, 1, RAFT_CC_LEARNER, NEW_PEER, NEW_STORE);
}

/* Waits for the new replica, at most `seconds`. Returns true if it is there. */
static bool await_copy(struct cluster *c, unsigned seconds)
{
    for (unsigned ms = 0; ms < seconds * 1000 && info_of(machine(c, NEW_STORE), 1).id == 0; ms += 5)
        run_for(c, 5 * MS);
    return info_of(machine(c, NEW_STORE), 1).id != 0;
}

static void check_nothing_is_kept(struct cluster *c)
{
    run_for(c, 60 * SECOND);
    for (unsigned i = 0; i < c->count; i++)
        if (c->machines[i].regions != NULL)
            CHECK(list_empty(&c->machines[i].regions->confirmations.all));
}

/* ---- Copies ------------------------------------------------------------------------------- */

/* Each replica is the wrong one in turn; with and without a stand-in; while entries follow each other closely. */
TEST(copy_never_has_the_rows_of_the_replica_that_differs)
{
    for (uint64_t seed = 0; seed < 24; seed++) {
        struct cluster *c = filled_cluster(7500 + seed);
        struct machine *m = leader(c), *near = follower(c, 1), *wrong = machine(c, seed % 3 + 1);
        struct machine *right = machine(c, wrong->id % MEMBERS + 1);
        bool has_stand_in = seed / 3 % 2, has_writes = seed / 6 % 2;
        static struct put puts[3000];
        for (unsigned i = 0; i < MEMBERS; i++)
            c->machines[i].is_far = has_stand_in && &c->machines[i] != near;
        spoil(wrong, 'x');
        add_learner(c);
        for (unsigned i = 0; has_writes && i < 3000 && info_of(machine(c, 4), 1).id == 0; i++) {
            put_start(leader(c), &puts[i], "busy", "v", SECOND);
            run_for(c, MS);
        }
        CHECK(await_copy(c, 20));
        run_for(c, 3 * SECOND);
        CHECK(have_equal_rows(machine(c, NEW_STORE), right));
        for (unsigned i = 0; i < MEMBERS; i++) {
            CHECK_EQ(stats_of(&c->machines[i])->snapshots_unconfirmed, 0);
            CHECK(&c->machines[i] == wrong || stats_of(&c->machines[i])->outvoted == 0);
        }
        if (wrong == (has_stand_in ? near : m))
            CHECK(stats_of(wrong)->outvoted > 0);
        check_nothing_is_kept(c);
        cluster_free(c);
    }
}

/* The copy would make a majority for the leader's rows, which may be the wrong ones. */
TEST(copy_waits_while_two_replicas_differ_and_no_third_decides)
{
    struct cluster *c = filled_cluster(7530);
    struct machine *m = leader(c), *f = follower(c, 1), *away = third_member(c, m, f);
    away->isolated = true;
    spoil(m, 'x');
    add_learner(c);
    CHECK(!await_copy(c, 120));
    CHECK(stats_of(m)->differing > 0 && stats_of(m)->snapshots_sent < 10);
    CHECK_EQ(info_of(m, 1).differing, 1);
    CHECK_EQ(stats_of(m)->outvoted + stats_of(f)->outvoted, 0);
    away->isolated = false;
    CHECK(await_copy(c, 120));
    run_for(c, SECOND);
    CHECK(have_equal_rows(machine(c, NEW_STORE), f));
    cluster_free(c);
}

/* Writes more than behind_max entries, and lets the leader shorten its log. Returns true if `away` can still follow. */
static bool keeps_log_for(struct cluster *c, struct machine *away)
{
    struct machine *m = leader(c);
    for (int i = 0; i < 50; i++)
        CHECK_EQ(put_now(c, m, "k2", "v"), ERR_OK);
    must(storage_flush(m->store, NULL));
    run_for(c, 2 * SECOND);
    return info_of(m, 1).first <= info_of(away, 1).last + 1;
}

/* The third replica could get no snapshot either. */
TEST(log_is_kept_for_a_while_for_the_replica_that_can_decide)
{
    for (int comes_back = 0; comes_back < 2; comes_back++) {
        struct cluster *c = filled_cluster(7532);
        struct machine *m = leader(c), *f = follower(c, 1), *away = third_member(c, m, f);
        away->isolated = true;
        spoil(m, 'x');
        add_learner(c);
        CHECK(!await_copy(c, 10));
        CHECK(keeps_log_for(c, away));
        away->isolated = !comes_back;
        CHECK_EQ(await_copy(c, 120), comes_back);
        run_for(c, SECOND);
        CHECK(comes_back ? have_equal_rows(machine(c, NEW_STORE), f) : !keeps_log_for(c, away));
        cluster_free(c);
    }
}

TEST(log_is_not_kept_for_ever_for_a_replica_whose_disk_hangs)
{
    struct cluster *c = filled_cluster(7534);
    struct machine *m = leader(c), *stuck = third_member(c, m, follower(c, 1));
    sim_world_stall_lane(stuck->world, ENV_LANE_LOG, 200 * SECOND);
    CHECK_EQ(put_now(c, m, "k2", "v"), ERR_OK);
    raft_index lacked = info_of(m, 1).last;
    spoil(m, 'x');
    add_learner(c);
    CHECK(!await_copy(c, 10));
    CHECK(keeps_log_for(c, stuck) && info_of(m, 1).first <= lacked);
    CHECK(!await_copy(c, 120));
    CHECK(info_of(m, 1).first > lacked);
    run_for(c, 100 * SECOND);
    cluster_free(c);
}

TEST(log_is_kept_for_the_third_replica_before_the_difference_is_known)
{
    struct cluster *c = filled_cluster(7533);
    struct machine *m = leader(c), *f = follower(c, 1), *away = third_member(c, m, f);
    sim_world_set_lane_time(f->world, ENV_LANE_BULK, 8 * SECOND, 8 * SECOND);
    away->isolated = true;
    spoil(m, 'x');
    add_learner(c);
    CHECK(!await_copy(c, 2));
    CHECK(keeps_log_for(c, away));
    CHECK_EQ(stats_of(m)->differing, 0);
    sim_world_set_lane_time(f->world, ENV_LANE_BULK, MS, MS);
    away->isolated = false;
    CHECK(await_copy(c, 120));
    run_for(c, SECOND);
    CHECK(have_equal_rows(machine(c, NEW_STORE), f));
    cluster_free(c);
}

/* The member that needs the snapshot is also needed to commit the leader's last entries. */
TEST(copy_without_a_second_replica_goes_on_unconfirmed)
{
    struct cluster *c = filled_cluster(7531);
    struct machine *m = leader(c), *f = follower(c, 1), *away = third_member(c, m, f);
    away->isolated = true;
    write_until_behind(c, away, 1, "k2");
    machine_crash(f, SIM_CRASH_KILL);
    away->isolated = false;
    struct put p;
    put_start(m, &p, "k3", "v", 20 * SECOND);
    run_for(c, 20 * SECOND);
    CHECK_EQ(stats_of(away)->snapshots_received, 1);
    CHECK_EQ(stats_of(m)->snapshots_unconfirmed, 1);
    CHECK_EQ(put_now(c, leader(c), "k3", "v"), ERR_OK);
    cluster_free(c);
}

TEST(copy_is_confirmed_by_the_next_replica_if_one_hangs)
{
    for (uint64_t seed = 0; seed < 6; seed++) {
        struct cluster *c = filled_cluster(7540 + seed);
        struct machine *m = leader(c);
        sim_world_set_lane_time(follower(c, 1)->world, seed % 2 ? ENV_LANE_BULK : ENV_LANE_LOG,
                                100 * SECOND, 100 * SECOND);
        add_learner(c);
        CHECK(await_copy(c, 6));
        CHECK_EQ(stats_of(m)->snapshots_unconfirmed, 0);
        cluster_free(c);
    }
}

/* The receiver would give up after half a minute without a part. */
TEST(copy_waits_for_replicas_that_read_slowly)
{
    struct cluster *c = filled_cluster(7550);
    struct machine *m = leader(c);
    for (unsigned i = 0; i < MEMBERS; i++)
        if (&c->machines[i] != m) {
            c->machines[i].regions->config.limits.part_bytes = 100;
            sim_world_set_lane_time(c->machines[i].world, ENV_LANE_BULK, 2 * SECOND, 2 * SECOND);
        }
    add_learner(c);
    CHECK(!await_copy(c, 60));
    CHECK(await_copy(c, 200));
    CHECK_EQ(stats_of(m)->snapshots_sent, 1);
    CHECK_EQ(stats_of(m)->snapshots_unconfirmed, 0);
    cluster_free(c);
}

/* Returns how long a copy takes between distant stores, while the region is written. It begins after `delay_ns`. */
static uint64_t time_of_distant_copy(uint64_t round_trip_ns, uint64_t delay_ns)
{
    struct cluster *c = filled_cluster(7551);
    struct machine *m = leader(c);
    static struct put puts[1000];
    run_for(c, delay_ns);
    c->in_order = true;
    for (unsigned i = 0; i < c->count; i++)
        c->machines[i].distance_ns = round_trip_ns / 4;
    add_learner(c);
    uint64_t began = env_now(m->env);
    for (unsigned i = 0; info_of(machine(c, NEW_STORE), 1).id == 0; i++) {
        CHECK(i < 1000);
        put_start(m, &puts[i], "busy", "v", 5 * SECOND);
        run_for(c, 10 * MS);
    }
    uint64_t took = env_now(m->env) - began;
    CHECK_EQ(stats_of(m)->snapshots_unconfirmed, 0);
    cluster_free(c);
    return took;
}

TEST(copy_over_a_slow_link_takes_at_most_six_round_trips)
{
    const uint64_t round_trip_ns = 200 * MS, step_ns = 20 * MS;
    for (uint64_t delay = 0; delay <= SECOND;
         delay += 100 * MS) /* at each tick of an election timeout */
        CHECK(time_of_distant_copy(round_trip_ns, delay) <= 6 * round_trip_ns + step_ns);
}

/* ---- Comparisons -------------------------------------------------------------------------- */

static void compare_for(struct cluster *c, uint64_t ns)
{
    for (unsigned i = 0; i < c->count; i++)
        if (c->machines[i].regions != NULL)
            c->machines[i].regions->config.limits.compare_s = 10;
    run_for(c, ns);
}

TEST(comparison_outvotes_any_replica)
{
    for (uint64_t seed = 0; seed < 3; seed++) {
        struct cluster *c = filled_cluster(7560);
        struct machine *m = leader(c), *wrong = machine(c, seed + 1);
        compare_for(c, 30 * SECOND);
        CHECK(stats_of(m)->compared > 1 && stats_of(m)->differing == 0);
        spoil(wrong, 'x');
        compare_for(c, 30 * SECOND);
        CHECK(stats_of(m)->differing > 0);
        for (unsigned i = 0; i < MEMBERS; i++)
            CHECK_EQ(stats_of(&c->machines[i])->outvoted > 0, &c->machines[i] == wrong);
        CHECK(leader(c) != wrong);
        cluster_free(c);
    }
}

TEST(comparison_without_a_majority_outvotes_nobody)
{
    for (int third_differs = 0; third_differs < 2; third_differs++) {
        struct cluster *c = filled_cluster(7561);
        struct machine *m = leader(c), *f = follower(c, 1), *third = third_member(c, m, f);
        spoil(f, 'x');
        spoil(third, 'y');
        third->isolated = !third_differs;
        compare_for(c, 30 * SECOND);
        CHECK_EQ(info_of(m, 1).differing, 1 + third_differs);
        for (unsigned i = 0; i < MEMBERS; i++)
            CHECK_EQ(stats_of(&c->machines[i])->outvoted, 0);
        cluster_free(c);
    }
}

TEST(verdict_does_not_concern_a_replica_that_has_split_since)
{
    struct cluster *c = filled_cluster(7562);
    struct machine *m = leader(c), *f = follower(c, 1), *slow = third_member(c, m, f);
    spoil(f, 'x');
    sim_world_set_lane_time(slow->world, ENV_LANE_BULK, 2 * SECOND, 2 * SECOND);
    for (int i = 0; m->regions->comparison.running == NULL; i++, compare_for(c, 100 * MS))
        CHECK(i < 200);
    split_at(c, 1, "k0", 20);
    for (int i = 0; i < 300 && stats_of(m)->differing == 0; i++)
        run_for(c, 100 * MS);
    run_for(c, 100 * MS);
    CHECK_EQ(stats_of(m)->differing, 1);
    CHECK_EQ(stats_of(f)->outvoted, 0);
    cluster_free(c);
}

TEST(oldest_comparison_ages_while_no_second_replica_can_read)
{
    struct cluster *c = filled_cluster(7563);
    struct machine *m = leader(c);
    compare_for(c, 30 * SECOND);
    CHECK(stats_of(m)->oldest_comparison_s <= 12);
    for (unsigned i = 0; i < MEMBERS; i++)
        if (&c->machines[i] != m)
            sim_world_set_lane_time(c->machines[i].world, ENV_LANE_BULK, 100 * SECOND,
                                    100 * SECOND);
    run_for(c, 150 * SECOND);
    CHECK(stats_of(m)->oldest_comparison_s >= 140);
    for (unsigned i = 0; i < MEMBERS; i++)
        sim_world_set_lane_time(c->machines[i].world, ENV_LANE_BULK, MS / 10, MS / 10);
    run_for(c, 200 * SECOND);
    CHECK(stats_of(m)->oldest_comparison_s <= 12);
    cluster_free(c);
}

TEST_MAIN()
