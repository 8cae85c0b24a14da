/* An orphan is a region that other stores have merged into its left neighbour, while this store has not applied the
 * merge. It must stay as long as the left neighbour on this store may still need it for the merge. */
#include "merge.h"

#include "testing/fixture_change.inc"

/* ---- The left neighbour is being installed ------------------------------------------------ */

/* Isolates a store when the merge of region 20 into region 1 starts. Later the store installs a snapshot of region 1
 * from before the merge, and writing the snapshot's rows takes `install_ns`. Returns the store when the
 * installation has begun; NULL: with this seed no snapshot came, or the leader had already merged. */
static struct machine *install_left_slowly(struct cluster *c, uint64_t install_ns)
{
    struct err e = { 0 };
    split_at(c, 1, "k5", 20);
    run_for(c, 2 * SECOND);
    merge_start(c, 1, 20);
    struct machine *m = leader_of(c, 1), *late = follower(c, 1);
    late->isolated = true;
    for (int i = 0; i < 30; i++)
        CHECK_EQ(put_now(c, m, "a", "0123456789012345678901234567890"), ERR_OK);
    CHECK_OK(storage_flush(m->store, &e), e);
    run_for(c, 2 * SECOND);
    late->isolated = false;
    for (int i = 0; i < 3000 && list_empty(&late->regions->snapshots.installs); i++)
        run_for(c, MS);
    if (list_empty(&late->regions->snapshots.installs) || info_of(m, 20).id == 0)
        return NULL;
    sim_world_stall_lane(late->world, ENV_LANE_BULK, install_ns);
    return late;
}

/* The other stores finish the merge while a store installs a snapshot of region 1 from before the merge. This store
 * must keep region 20, because it has to apply the merge after the installation. */
TEST(orphan_waits_for_a_left_neighbour_that_is_being_installed)
{
    unsigned reached = 0;
    for (uint64_t seed = 800; seed < 804; seed++) {
        struct cluster *c = cluster_of(seed, MEMBERS, /* behind_max */ 10);
        bool is_installing = install_left_slowly(c, 6 * SECOND) != NULL;
        reached += is_installing;
        if (is_installing) {
            run_for(c, 20 * SECOND);
            wait_until_removed(c, 20);
            settle(c, 1, STORES_1_TO_3);
            compare(c, 1);
        }
        cluster_free(c);
    }
    CHECK(reached > 0);
}

/* A store has not applied the merge of region 20 into region 1, and installs a snapshot of region 1. Meanwhile the
 * other stores split the merged region again at the same key, and the leader of the new right half offers a snapshot,
 * which must not replace region 20 yet. */
TEST(orphan_is_not_replaced_by_a_snapshot_while_its_left_neighbour_is_being_installed)
{
    unsigned reached = 0;
    for (uint64_t seed = 800; seed < 804; seed++) {
        struct cluster *c = cluster_of(seed, MEMBERS, /* behind_max */ 10);
        struct machine *late = install_left_slowly(c, 12 * SECOND), *m = leader_of(c, 1);
        struct region *right = late != NULL ? region_find(late->regions, 20) : NULL;
        for (int i = 0; i < 100 && right != NULL && info_of(m, 20).id != 0; i++) {
            /* Pretends that region 20 gets messages. Otherwise it would ask the other members whether it is still a
             * member, and learn that it has ended. */
            right->ticks.last_message = late->regions->ticks;
            run_for(c, 20 * MS);
        }
        if (right != NULL && info_of(m, 20).id == 0) {
            reached++;
            split_at(c, 1, "k5", 40);
            run_for(c, 200 * MS);
            write_and_flush(c, 40, "k7", late);
            run_for(c, 20 * SECOND);
            settle(c, 1, STORES_1_TO_3);
            settle(c, 40, STORES_1_TO_3);
            compare(c, 1);
            compare(c, 40);
        }
        cluster_free(c);
    }
    CHECK(reached > 0);
}

/* A store has missed the split of region 18 from region 1, and has got a snapshot of each half. Region 18 merges with
 * region 17 on its right. A crash undoes all that, and the start has no descriptor for the file of region 1. So the
 * snapshot of region 18 is suspended, and resumes up to a second after region 1 is installed. In between, region 17 has
 * no left neighbour in the table of ranges. It must stay, because the log of region 18 has the merge. */
TEST(orphan_waits_for_a_left_neighbour_whose_snapshot_is_suspended)
{
    struct cluster *c = cluster_of(2160, MEMBERS, /* behind_max */ 10);
    struct machine *late = follower(c, 1);
    struct region_info info;
    struct err e = { 0 };
    put_many(leader(c), 10);
    split_at(c, 1, "k6", 17);
    settle(c, 17, STORES_1_TO_3);
    CHECK_OK(storage_flush(late->store, &e), e);
    late->isolated = true;
    split_at(c, 1, "k3", 18);
    write_until_behind(c, late, 1, "k1");
    write_until_behind(c, late, 18, "k4");
    late->isolated = false;
    settle(c, 1, STORES_1_TO_3);
    settle(c, 18, STORES_1_TO_3);
    CHECK_EQ(region_stats(late->regions)->snapshots_received, 2);
    sim_world_stall_lane(late->world, ENV_LANE_BULK, 60 * SECOND); /* so that nothing is flushed */
    merge(c, 18, 17);
    wait_until_removed(c, 17);

    machine_crash(late, SIM_CRASH_LOSE);
    machine_boot(late);
    sim_disk_plan_fault(late->disk, SIM_FAULT_DESCRIPTOR, "/snap/", 1);
    late->isolated = true; /* both regions are restored from their files */
    machine_open(late);
    CHECK_EQ(info_of(late, 1).id, 0);
    for (int i = 0; i < 3000 && info_of(late, 1).id == 0; i++)
        run_for(c, MS);
    CHECK_EQ(info_of(late, 1).id, 1);
    CHECK_EQ(region_info_at(late->regions, encoded("k4"), &info), ERR_REGION_NOT_FOUND);
    CHECK_EQ(info_of(late, 17).id, 17);
    region_removed(late->regions, 17, info_of(late, 17).peer_id, REGION_ENDED);
    CHECK_EQ(info_of(late, 17).id, 17);

    run_for(c, 5 * SECOND);
    CHECK(info_of(late, 18).end_unbounded); /* it has applied the merge again */
    late->isolated = false;
    settle(c, 18, STORES_1_TO_3);
    compare(c, 18);
    cluster_free(c);
}

/* ---- The left neighbour is being removed -------------------------------------------------- */

/* A store removes region 1, whose log has the merge with region 20. Region 20 must stay until the tombstone of region 1
 * is durable: before that, a crash restores region 1, which needs region 20 for the merge. */
TEST(orphan_waits_for_a_left_neighbour_that_is_being_removed)
{
    for (uint64_t seed = 1900; seed < 1903; seed++) {
        struct cluster *c = cluster_of(seed, /* stores */ 4, /* behind_max */ 0);
        put_many(leader(c), 10);
        split_at(c, 1, "k5", 20);
        run_for(c, 3 * SECOND);
        struct machine *late = follower(c, 1);
        late->regions->config.apply_inline_bytes = 0; /* every batch uses the APPLY lane */
        raft_id peer = info_of(late, 1).peer_id;
        merge_start(c, 1, 20);
        for (int i = 0; i < 1000 && !info_of(late, 20).fenced; i++)
            run_for(c, MS);
        /* `late` has applied the fence; a write now blocks its APPLY lane, so that it cannot apply the merge */
        sim_world_stall_lane(late->world, ENV_LANE_APPLY, 40 * SECOND);
        CHECK_EQ(put_now(c, leader_of(c, 1), "k1", "v"), ERR_OK);
        for (int i = 0; i < 100 && info_of(leader_of(c, 1), 20).id != 0; i++)
            run_for(c, 100 * MS);
        CHECK(info_of(leader_of(c, 1), 20).id == 0 && info_of(late, 20).id == 20);
        /* region 1 leaves `late`, which crashes before the removal is finished */
        move_peer(c, 1, peer, /* next */ 400, /* store */ 4);
        region_removed(late->regions, 1, peer, info_of(leader_of(c, 1), 1).conf_ver);
        env_timer_start(late->env, &late->kick, 0);
        run_for(c, 15 * SECOND);
        restart(late, SIM_CRASH_KILL);
        wait_until_removed(c, 20);
        settle(c, 1, STORES_1_TO_4 & ~bit(late));
        compare(c, 1);
        cluster_free(c);
    }
}

/* ---- Another left neighbour --------------------------------------------------------------- */

/* A store finds out that region 1 does not need the rows of region 20. Meanwhile it has applied a split, which puts
 * region 30 between regions 1 and 20. Region 30 may need these rows, so it must be checked before region 20 is
 * removed. */
TEST(orphan_asks_its_current_left_neighbour)
{
    struct cluster *c = cluster_new(900);
    split_at(c, 1, "k5", 20);
    settle(c, 20, STORES_1_TO_3);
    struct machine *f = follower(c, 1);
    f->isolated = true;
    split_at(c, 1, "k2", 30);
    run_for(c, SECOND);
    struct region *r = region_find(f->regions, 20);
    /* sends a request to the leader of region 1; the response arrives together with the split */
    CHECK(region_orphan_is_needed(r));
    f->isolated = false;
    for (int i = 0; i < 100000 && r->merge.asking_left; i++)
        run_for(c, MS / 10);
    CHECK(info_of(f, 30).id == 30);
    CHECK(region_orphan_is_needed(r));
    for (int i = 0; i < 100 && region_orphan_is_needed(r); i++)
        run_for(c, 100 * MS);
    CHECK(!region_orphan_is_needed(r));
    cluster_free(c);
}

/* Region 1 merges with 20 and then with 30. One store has applied neither merge, so there region 20 is still the left
 * neighbour of region 30. Only the log of region 1 has the second merge, so region 20 cannot show whether region 30 is
 * still needed. The test sets only the fence of region 20, without real merges. */
TEST(orphan_waits_until_its_fenced_neighbour_was_merged)
{
    struct cluster *c = cluster_new(910);
    split_at(c, 1, "k3", 20);
    split_at(c, 20, "k6", 30);
    settle(c, 30, STORES_1_TO_3);
    struct machine *f = follower(c, 1);
    struct region *r = region_find(f->regions, 30), *between = region_find(f->regions, 20);
    between->meta.fence.by = 1;
    for (int i = 0; i < 50; i++) {
        CHECK(region_orphan_is_needed(r));
        run_for(c, 100 * MS);
    }
    between->meta.fence.by = 0;
    for (int i = 0; i < 100 && region_orphan_is_needed(r); i++)
        run_for(c, 100 * MS);
    CHECK(!region_orphan_is_needed(r));
    cluster_free(c);
}

/* Region 20 must find out whether its left neighbour still needs its rows. For a long time no store can respond, so the
 * request times out. It must be sent again. */
TEST(orphan_asks_again_without_a_response)
{
    struct cluster *c = cluster_new(905);
    split_at(c, 1, "k5", 20);
    settle(c, 20, STORES_1_TO_3);
    struct machine *f = follower(c, 1);
    struct region *r = region_find(f->regions, 20);
    f->isolated = true;
    CHECK(region_orphan_is_needed(r));
    CHECK(r->merge.asking_left);
    run_for(c, 15 * SECOND);
    CHECK(!r->merge.asking_left);
    CHECK(region_orphan_is_needed(r));
    f->isolated = false;
    for (int i = 0; i < 300 && region_orphan_is_needed(r); i++)
        run_for(c, 100 * MS);
    CHECK(!region_orphan_is_needed(r));
    cluster_free(c);
}

/* Region 20 is merged into region 30, its left neighbour. A store crashes before it applies the merge, and the crash
 * undoes the split that created region 30. The store must apply this split again before it serves. Otherwise it would
 * take region 1 for the left neighbour, and remove region 20 although region 30 needs it for the merge. */
TEST(orphan_has_the_same_neighbour_after_a_crash)
{
    unsigned reached = 0;
    for (uint64_t seed = 900; seed < 904; seed++) {
        struct cluster *c = cluster_new(seed);
        struct err e = { 0 };
        split_at(c, 1, "k5", 20);
        settle(c, 20, STORES_1_TO_3);
        run_for(c, SECOND);
        for (unsigned i = 0; i < c->count; i++)
            CHECK_OK(storage_flush(c->machines[i].store, &e), e);
        split_at(c, 1, "k2", 30);
        settle(c, 30, STORES_1_TO_3);
        merge_start(c, 30, 20);
        struct machine *a = leader_of(c, 30), *b = follower(c, 30), *late = third_member(c, a, b);
        /* `late` crashes when it has the fence in its log */
        for (int i = 0;
             i < 200 && (info_of(late, 20).last < info_of(a, 20).last || !info_of(a, 20).fenced);
             i++)
            run_for(c, MS);
        run_for(c, 5 * MS);
        machine_crash(late, SIM_CRASH_KILL);
        for (int i = 0; i < 100 && info_of(b, 20).id != 0; i++)
            run_for(c, 100 * MS);
        bool merged = info_of(b, 20).id == 0 && info_of(b, 30).id == 30;
        reached += merged;
        hand_over(c, 1, b);
        /* only `b` can report that region 20 has ended */
        c->lost[a->id][late->id] = c->lost[late->id][a->id] = true;
        machine_boot(late);
        machine_open(late);
        CHECK_EQ(info_of(late, 30).id, 30);
        CHECK_EQ(info_of(late, 20).id, 20);
        run_for(c, 15 * SECOND);
        memset(c->lost, 0, sizeof c->lost);
        if (merged)
            wait_until_removed(c, 20);
        settle(c, 30, STORES_1_TO_3);
        compare(c, 30);
        cluster_free(c);
    }
    CHECK(reached > 0);
}

TEST_MAIN()
