/* Tests stores that have lost the rows of a region, while the other stores merge that region or remove its peer. */
#include "fixture_change.inc"

/* The file of a snapshot is damaged after its region was merged. The group of the region has ended, so no store offers
 * another snapshot. The left neighbour must still get all rows. */
TEST(snapshot_damage_of_a_merged_region_does_not_lose_its_left_neighbour)
{
    for (uint64_t seed = 231; seed < 234; seed++) {
        struct cluster *c = cluster_of(seed, /* stores */ 3, /* behind_max */ 20);
        struct machine *f = machine(c, leader(c)->id % MEMBERS + 1);
        put_many(leader(c), 50);
        split_at(c, 1, "k5", 20);
        settle(c, 20, STORES_1_TO_3);
        f->isolated = true;
        write_until_behind(c, f, 20, "k7");
        f->isolated = false;
        while (region_stats(f->regions)->snapshots_received == 0)
            run_for(c, MS);
        settle(c, 20, STORES_1_TO_3);
        sim_world_stall_lane(f->world, ENV_LANE_BULK, 60 * SECOND); /* so that nothing is flushed */
        merge(c, 1, 20);
        for (int i = 0; i < WAIT_STEPS && info_of(leader(c), 20).id != 0; i++)
            run_for(c, 10 * MS);
        damage_snapshot(f);
        machine_open(f);
        run_for(c, 2 * SECOND);
        struct machine *leader_now = leader(c);
        for (int i = 0; i < 20; i++)
            CHECK_EQ(put_now(c, leader_now, "k7", "new"), ERR_OK);
        settle(c, 1, STORES_1_TO_3);
        compare(c, 1);
        /* the rows also survive another power failure, and `f` can serve them */
        restart(f, SIM_CRASH_LOSE);
        settle(c, 1, STORES_1_TO_3);
        compare(c, 1);
        hand_over(c, 1, f);
        CHECK_STR(get_now(c, f, "k7"), "new");
        cluster_free(c);
    }
}

/* A store gets region 30 by a snapshot. Then region 20 merges with region 30, and region 1 with region 20. The store
 * flushes none of this. Returns its machine. */
static struct machine *merge_twice_without_a_flush(struct cluster *c)
{
    struct machine *f = follower(c, 1);
    put_many(leader(c), 50);
    split_at(c, 1, "k3", 20);
    split_at(c, 20, "k6", 30);
    settle(c, 30, STORES_1_TO_3);
    f->isolated = true;
    write_until_behind(c, f, 30, "k7");
    f->isolated = false;
    settle(c, 30, STORES_1_TO_3);
    CHECK_EQ(region_stats(f->regions)->snapshots_received, 1);
    sim_world_stall_lane(f->world, ENV_LANE_BULK, 60 * SECOND);
    merge(c, 20, 30);
    wait_until_removed(c, 30);
    merge(c, 1, 20);
    wait_until_removed(c, 20);
    return f;
}

/* Region 30 is merged into region 20, and region 20 into region 1. A crash undoes both merges on a store, and damages
 * its snapshot of region 30. So region 20 cannot apply its merge again. No store offers a snapshot of region 20 or 30,
 * because both groups have ended. Region 1 must get a snapshot with the rows of all three regions. */
TEST(snapshot_damage_of_a_region_that_was_merged_twice_does_not_stop_the_last_one)
{
    struct cluster *c = cluster_of(241, /* stores */ 3, /* behind_max */ 20);
    struct machine *f = merge_twice_without_a_flush(c);
    damage_snapshot(f);
    machine_open(f);
    CHECK_EQ(put_now(c, leader(c), "k7", "new"), ERR_OK);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    restart(f, SIM_CRASH_LOSE);
    hand_over(c, 1, f);
    CHECK_STR(get_now(c, f, "k7"), "new");
    compare(c, 1);
    cluster_free(c);
}

/* Region 30 is merged into region 20, and region 20 into region 1. A crash undoes both merges on a store, which also
 * loses the rows of region 30. The store gets a snapshot of region 1, and with it a tombstone of region 30. Region 1
 * was split again, so this snapshot does not replace region 20. After a restart, region 20 still lacks region 30 for
 * its merge. The tombstone explains why, so `missing_regions` must stay 0. */
TEST(snapshot_that_ends_a_lost_region_explains_why_it_is_missing)
{
    struct cluster *c = cluster_of(241, /* stores */ 3, /* behind_max */ 20);
    struct machine *f = merge_twice_without_a_flush(c);
    f->isolated = true;
    damage_snapshot(f);
    machine_open(f);
    split_at(c, 1, "k2", 40);
    f->isolated = false;
    while (region_stats(f->regions)->snapshots_received == 0)
        run_for(c, MS / 10);
    f->isolated = true;
    restart(f, SIM_CRASH_LOSE);
    run_for(c, 2 * SECOND);
    CHECK_EQ(region_find(f->regions, 20)->merge.lost_right, 30);
    CHECK_EQ(region_stats(f->regions)->missing_regions, 0);
    f->isolated = false;
    settle(c, 40, STORES_1_TO_3);
    compare(c, 40);
    cluster_free(c);
}

/* A crash undoes two merges on a store, which then cannot open its snapshot of region 30. So the merge of region 1
 * waits for region 20, whose merge waits for the rows of region 30. If the store becomes the leader of region 1, it
 * must transfer the leadership to another store. */
TEST(snapshot_that_delays_two_merges_does_not_stop_the_region)
{
    struct cluster *c = cluster_of(241, /* stores */ 3, /* behind_max */ 20);
    struct machine *f = merge_twice_without_a_flush(c);
    machine_crash(f, SIM_CRASH_LOSE);
    machine_boot(f);
    for (unsigned i = 1; i <= 60; i++)
        sim_disk_plan_fault(f->disk, SIM_FAULT_DESCRIPTOR, "/snap/", i);
    machine_open(f);
    struct machine *m = leader(c);
    for (int i = 0; i < 100 && !info_of(f, 1).leads; i++) {
        (void)!region_transfer(m->regions, 1, f->id, NULL);
        env_timer_start(m->env, &m->kick, 0);
        run_for(c, 100 * MS);
    }
    CHECK(info_of(f, 1).leads);
    CHECK_EQ(put_now(c, leader(c), "k7", "new"), ERR_OK);
    CHECK_EQ(info_of(f, 30).id, 0);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
}

/* Writes to region 1 until the log of store `m` has begun many new segments. Returns how many of them it still has. */
static uint64_t segments_after_many_writes(struct cluster *c, struct machine *m)
{
    struct storage_stats stats;
    struct err e = { 0 };
    for (int i = 0; i < 20; i++) {
        put_big(c, leader(c), 300 << 10);
        run_for(c, SECOND);
        CHECK_OK(storage_flush(m->store, &e), e);
        run_for(c, 2 * SECOND);
    }
    storage_stats(m->store, &stats);
    return stats.segments;
}

/* A store loses the rows of region 20 by a damaged snapshot file, but keeps its log. While the store is away, its peer
 * is removed, or the region is merged. No snapshot of the region will come, so the store must delete that log.
 * Otherwise it could never free a segment again. With `restarts`, the store learns of the merge only after another
 * start, at which it does not read the file. */
TEST(snapshot_damage_of_a_replica_that_is_removed_does_not_keep_the_log)
{
    for (unsigned variant = 0; variant < 3; variant++) {
        bool merges = variant > 0, restarts = variant == 2;
        struct cluster *c = cluster_of(250, /* stores */ 3, /* behind_max */ 20);
        struct machine *f = follower(c, 1);
        put_many(leader(c), 50);
        split_at(c, 1, "k5", 20);
        settle(c, 20, STORES_1_TO_3);
        f->isolated = true;
        write_until_behind(c, f, 20, "k7");
        f->isolated = false;
        settle(c, 20, STORES_1_TO_3);
        sim_world_stall_lane(f->world, ENV_LANE_BULK, 60 * SECOND); /* so that nothing is flushed */
        CHECK_EQ(put_now(c, leader_of(c, 20), "k7", "new"), ERR_OK);
        uint64_t peer = info_of(f, 20).peer_id;
        if (merges)
            merge_start(c, 1, 20);
        run_for(c, 20 * MS);
        f->isolated = true;
        damage_snapshot(f);
        machine_open(f);
        if (!merges)
            remove_peer(c, 20, peer);
        run_for(c, 2 * SECOND);
        write_until_behind(c, f, 1, "k1");
        c->unreported = restarts ? 20 : 0;
        f->isolated = false;
        settle(c, 1, STORES_1_TO_3);
        if (restarts)
            restart(f, SIM_CRASH_LOSE);
        c->unreported = 0;
        CHECK(segments_after_many_writes(c, f) <= 3);
        CHECK(list_empty(&f->regions->snapshots.installs));
        CHECK_EQ(region_stats(f->regions)->missing_regions, 0);
        restart(f, SIM_CRASH_LOSE);
        CHECK(!region_uninit_has_lost_rows(f->regions, 20));
        if (!merges) { /* the region can return */
            change_one(c, 20, RAFT_CC_LEARNER, /* peer */ 300, f->id);
            settle(c, 20, STORES_1_TO_3);
        }
        settle(c, 1, STORES_1_TO_3);
        compare(c, merges ? 1 : 20);
        cluster_free(c);
    }
}

/* Store `f` has no rows of a region whose log has an administrative entry, which might be a fence. With `was_split`,
 * that region was split from a damaged snapshot; otherwise its own snapshot file cannot be opened. Meanwhile `f` gets
 * region 1 by a snapshot whose meta does not record the last merge. `f` must remember that it may have missed one. */
static void check_doubt_is_kept(bool was_split)
{
    struct cluster *c = cluster_of(251, /* stores */ 3, /* behind_max */ 10);
    struct err e = { 0 };
    put_many(leader(c), 10);
    split_at(c, 1, "k6", 30);
    split_at(c, 1, "k3", 20); /* so that region 1 has a greater version than region 30 */
    settle(c, 30, STORES_1_TO_3);
    struct machine *m = leader_of(c, 1), *f = follower(c, 1);
    hand_over(c, 30, m);
    CHECK_OK(storage_flush(f->store, &e), e);
    f->isolated = true;
    write_until_behind(c, f, 30, "k7");
    f->isolated = false;
    settle(c, 30, STORES_1_TO_3);
    sim_world_stall_lane(f->world, ENV_LANE_BULK, 60 * SECOND); /* so that nothing is flushed */
    split_at(c, 30, "k8", 40);
    if (was_split)
        split_at(c, 40, "k9", 50);
    f->isolated = true;
    hand_over(c, 40, third_member(c, m, f)); /* so that its lost offers delay no other snapshot */
    region_find(m->regions, 1)->meta.unmerged_since = 0; /* as in data of the first release */
    write_until_behind(c, f, 1, "k1");
    if (was_split) {
        damage_snapshot(f);
    } else {
        machine_crash(f, SIM_CRASH_LOSE);
        machine_boot(f);
        for (unsigned i = 1; i <= 60; i++) /* 1e: region 30 */
            sim_disk_plan_fault(f->disk, SIM_FAULT_DESCRIPTOR, "/snap/000000000000001e", i);
    }
    machine_open(f);
    c->withheld = 40;
    f->isolated = false;
    run_for(c, 10 * SECOND);
    CHECK_OK(storage_flush(f->store, &e), e);
    run_for(c, 3 * SECOND);
    CHECK_EQ(info_of(f, was_split ? 40 : 30).id, 0);
    CHECK(region_find(f->regions, 1)->merge.snapshot_hlc != 0);
    /* when all regions have their rows again, region 1 may release its log */
    c->withheld = 0;
    run_for(c, 60 * SECOND);
    CHECK_EQ(region_find(f->regions, 1)->merge.snapshot_hlc, 0);
    cluster_free(c);
}

TEST(snapshot_record_stays_while_a_region_without_rows_may_be_fenced)
{
    check_doubt_is_kept(/* was_split */ false);
    check_doubt_is_kept(/* was_split */ true);
}

TEST_MAIN()
