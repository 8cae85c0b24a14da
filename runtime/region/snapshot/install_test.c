/* A snapshot replaces older replicas: two regions never have a key in common, and after a crash the snapshot is
 * installed completely or not at all. */
#include "admin/merge.h"

#include "testing/fixture_change.inc"

/* ---- Key ranges --------------------------------------------------------------------------- */

static unsigned count_replicas(struct machine *m, uint64_t region)
{
    unsigned n = 0;
    list_for_each(node, &m->regions->regions)
        n += container_of(node, struct region, node)->meta.id == region;
    return n;
}

/* A store gets a split late and applies it slowly. Meanwhile the leader of the right half offers a snapshot, which the
 * store must refuse. */
TEST(install_refuses_a_snapshot_of_a_half_that_is_being_split_off)
{
    unsigned seeds_with_offer = 0;
    for (uint64_t seed = 1000; seed < 1004; seed++) {
        struct cluster *c = cluster_of(seed, /* stores */ 4, /* behind_max */ 10);
        struct machine *late = follower(c, 1);
        struct region_message offer;
        CHECK_EQ(put_now(c, leader(c), "k7", "old"), ERR_OK);
        run_for(c, SECOND);
        late->isolated = true;
        split_at(c, 1, "k5", 30);
        /* after this time the leader of the right half stops waiting for this store to apply the split, and offers a
         * snapshot */
        run_for(c, 12 * SECOND);
        write_and_flush(c, 30, "k7", late);
        late->regions->config.apply_inline_bytes = 0;
        sim_world_stall_lane(late->world, ENV_LANE_APPLY, 3 * SECOND);
        late->isolated = false;
        bool offered = false;
        /* while the split is being applied, no installation may begin */
        for (int i = 0; i < 100000 && info_of(late, 30).id == 0; i++) {
            run_for(c, MS / 20);
            if (late->regions->applier.batch.admin.kind != REGION_ADMIN_SPLIT)
                continue;
            CHECK(list_empty(&late->regions->snapshots.installs));
            offered = offered || is_sent(leader_of(c, 30), late->id, 30, RAFT_MSG_SNAP, &offer);
        }
        seeds_with_offer += offered;
        run_for(c, 10 * SECOND);
        CHECK_EQ(count_replicas(late, 30), 1);
        settle(c, 30, STORES_1_TO_3);
        compare(c, 30);
        cluster_free(c);
    }
    CHECK(seeds_with_offer > 0);
}

/* The store has missed the merge: it has region 1, which ends at k5, and the fenced region 20. The other stores have
 * merged these regions, and then split region 1 at k7, so they have regions 1 and 30. */
TEST(install_store_that_missed_a_merge_and_a_split_gets_both_regions)
{
    struct cluster *c = cluster_of(807, MEMBERS, /* behind_max */ 50);
    put_many(leader(c), 10);
    split_at(c, 1, "k5", 20);
    run_for(c, 2 * SECOND);
    merge_start(c, 1, 20);
    struct machine *m = leader_of(c, 1), *f = follower(c, 1);
    raft_index last = info_of(m, 1).last;
    for (int i = 0; i < 1000000 && info_of(m, 1).last == last; i++)
        run_for(c, MS / 20);
    f->isolated = true; /* the message with the merge is in transit to this store, and is lost */
    for (int i = 0; i < 100 && info_of(m, 20).id != 0; i++)
        run_for(c, 100 * MS);
    CHECK(info_of(m, 20).id == 0 && info_of(f, 20).id == 20);
    for (int i = 0; i < 5; i++)
        write_and_flush(c, 1, "k7", f);
    split_at(c, 1, "k7", 30);
    run_for(c, 2 * SECOND);
    f->isolated = false;
    wait_until_removed(c, 20);
    settle(c, 30, STORES_1_TO_3);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    compare(c, 30);
    cluster_free(c);
}

/* ---- Crashes ------------------------------------------------------------------------------ */

/* Snapshots of two regions have arrived, and a crash loses their rows. Before the store restarts, the other stores
 * split one of the regions. The start installs both snapshots again from their files. Until that is done, no snapshot
 * of the new region may take any of their keys. */
TEST(install_repeated_after_a_crash_reserves_its_keys)
{
    for (uint64_t seed = 2100; seed < 2103; seed++) {
        struct cluster *c = cluster_of(seed, MEMBERS, /* behind_max */ 10);
        struct machine *late = follower(c, 1);
        put_many(leader(c), 10);
        write_and_flush(c, 1, "k1", NULL);
        late->isolated = true;
        split_at(c, 1, "k5", 20);
        run_for(c, 12 * SECOND);
        write_and_flush(c, 1, "k1", late);
        write_and_flush(c, 20, "k7", late);
        late->isolated = false;
        for (int i = 0; i < 3000 && region_stats(late->regions)->snapshots_received < 2; i++)
            run_for(c, MS);
        CHECK_EQ(region_stats(late->regions)->snapshots_received, 2);
        machine_crash(late, SIM_CRASH_LOSE);
        split_at(c, 20, "k7", 30);
        run_for(c, 12 * SECOND);
        write_and_flush(c, 30, "k8", late);
        machine_boot(late);
        machine_open(late);
        for (uint64_t id = 1; id <= 30; id += id == 1 ? 19 : 10) { /* regions 1, 20 and 30 */
            settle(c, id, STORES_1_TO_3);
            compare(c, id);
        }
        cluster_free(c);
    }
}

/* A store gets a snapshot of the whole region, then applies a split, and then gets a snapshot of the right half. A
 * crash loses all rows, so the start must restore the whole region first. */
TEST(install_of_a_half_is_repeated_after_that_of_the_whole_region)
{
    for (uint64_t seed = 2150; seed < 2153; seed++) {
        struct cluster *c = cluster_of(seed, MEMBERS, /* behind_max */ 10);
        struct machine *late = follower(c, 1);
        put_many(leader(c), 10);
        run_for(c, SECOND);
        late->isolated = true;
        write_and_flush(c, 1, "k1", late);
        late->isolated = false;
        settle(c, 1, STORES_1_TO_3);
        split_at(c, 1, "k5", 20);
        settle(c, 20, STORES_1_TO_3);
        late->isolated = true;
        write_and_flush(c, 20, "k7", late);
        late->isolated = false;
        for (int i = 0; i < 10000 && region_stats(late->regions)->snapshots_received < 2; i++)
            run_for(c, MS);
        CHECK_EQ(region_stats(late->regions)->snapshots_received, 2);
        restart(late, SIM_CRASH_LOSE);
        for (uint64_t id = 1; id <= 20; id += 19) { /* regions 1 and 20 */
            CHECK_EQ(info_of(late, id).id, id);
            settle(c, id, STORES_1_TO_3);
            compare(c, id);
        }
        cluster_free(c);
    }
}

/* The store has the merge in its log, applies it slowly, and gets a snapshot of the merged region. It is killed when
 * the right region is no longer in memory, but before the snapshot is installed. The store must drop the right region
 * and the log with the merge atomically. Otherwise the restart would find a merge without the region that it needs. */
TEST(install_forgets_a_merged_region_together_with_the_log_that_needs_it)
{
    unsigned seeds_killed_in_time = 0;
    for (uint64_t seed = 2400; seed < 2410; seed++) {
        struct cluster *c = cluster_of(seed, MEMBERS, /* behind_max */ 10);
        put_many(leader(c), 10);
        split_at(c, 1, "k5", 20);
        run_for(c, 3 * SECOND);
        merge_start(c, 1, 20);
        struct machine *m = leader_of(c, 1), *late = follower(c, 1);
        for (int i = 0; i < 1000 && !info_of(late, 20).fenced; i++)
            run_for(c, MS);
        /* `late` has applied the fence, and now stops applying: the merge only gets into its log */
        late->regions->config.apply_inline_bytes = 0;
        sim_world_stall_lane(late->world, ENV_LANE_APPLY, 8 * SECOND);
        CHECK_EQ(put_now(c, leader_of(c, 1), "k1", "v"), ERR_OK);
        for (int i = 0; i < 100 && info_of(m, 20).id != 0; i++)
            run_for(c, 20 * MS);
        for (int i = 0; i < 4; i++)
            CHECK_EQ(put_now(c, leader_of(c, 1), "k1", "v"), ERR_OK);
        run_for(c, 20 * MS);
        /* `late` falls so far behind that it needs a snapshot */
        late->isolated = true;
        write_and_flush(c, 1, "k1", late);
        late->isolated = false;
        bool is_installing = false;
        for (int i = 0; i < 20000 && !is_installing; i++) {
            run_for(c, MS);
            /* both old replicas are closed, and the installation has not ended */
            is_installing = info_of(late, 20).id == 0 && info_of(late, 1).id == 0 &&
                            !list_empty(&late->regions->snapshots.installs) &&
                            list_empty(&late->regions->removals) &&
                            list_empty(&late->regions->retired);
        }
        seeds_killed_in_time += is_installing;
        restart(late, SIM_CRASH_KILL);
        settle(c, 1, STORES_1_TO_3);
        compare(c, 1);
        cluster_free(c);
    }
    CHECK(seeds_killed_in_time > 0);
}

/* Leaves the applied index 500 of an older replica of region 1 in the engine of store `f`, as a suspended installation
 * does. Then makes `f` a learner. */
static void add_learner_over_old_index(struct cluster *c, struct machine *f)
{
    struct storage_apply *apply = storage_apply_new(f->store);
    struct err e = { 0 };
    put_many(leader(c), 50);
    CHECK_EQ(storage_apply_snapshot(apply, 1, /* index */ 500, /* term */ 1, /* hlc */ 0), ERR_OK);
    CHECK_OK(storage_apply_run(f->store, apply, &e), e);
    storage_apply_free(apply);
    CHECK_OK(storage_flush(f->store, &e), e);
    CHECK_OK(storage_maintain(f->store, &e), e);
    CHECK_EQ(storage_durable_index(f->store, 1), 500);
    sim_world_stall_lane(f->world, ENV_LANE_LOG, 5 * SECOND); /* the installation waits for it */
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100, f->id);
}

/* The snapshot of a recovered region may have a lower index than an older replica. */
TEST(install_replaces_a_greater_applied_index)
{
    struct cluster *c = cluster_of(2170, /* stores */ 4, /* behind_max */ 10);
    struct machine *f = machine(c, 4);
    add_learner_over_old_index(c, f);
    settle(c, 1, STORES_1_TO_3 | bit(f));
    CHECK(info_of(f, 1).applied < 500);
    compare(c, 1);
    cluster_free(c);
}

/* After a damaged snapshot, one of a recovered region may begin the log at a low index. If the engine kept the old
 * applied index, a start would refuse the store because the end of its log seems lost. */
TEST(install_of_a_damaged_snapshot_deletes_an_older_applied_index)
{
    struct cluster *c = cluster_of(2170, /* stores */ 4, /* behind_max */ 10);
    struct machine *f = machine(c, 4);
    struct err e = { 0 };
    char path[100] = "";
    add_learner_over_old_index(c, f);
    for (int i = 0; i < 4000 && !region_install_is_busy(f->regions, 1); i++)
        run_for(c, MS);
    f->isolated = true;
    CHECK_OK(env_dir_list(f->env, "/store/snap", copy_path, path, &e), e);
    CHECK_OK(sim_disk_flip_bit(f->disk, path, /* offset */ 100, /* bit */ 3), e);
    run_for(c, 10 * SECOND);
    CHECK(region_uninit_has_lost_rows(f->regions, 1));
    CHECK_OK(storage_maintain(f->store, &e), e);
    CHECK_EQ(storage_durable_index(f->store, 1), 0);
    cluster_free(c);
}

/* Store `f` gets a right half by a snapshot from before its first entry. A split that is applied again at a start gives
 * the engine the same applied index, and the installation then deletes the rows first. If a crash comes at that moment,
 * the next start must write the rows again. */
TEST(install_at_the_first_index_is_repeated_after_a_crash)
{
    struct cluster *c = cluster_of(2180, MEMBERS, /* behind_max */ 10);
    struct machine *m = leader(c), *f = follower(c, 1), *g = third_member(c, m, f);
    struct err e = { 0 };
    install_right_half_at_first_index(c, m, f, g);
    struct storage_range keys = region_meta_keys(&region_find(f->regions, 20)->meta);
    CHECK_OK(storage_delete_range(f->store, &keys, &e), e);
    CHECK_OK(storage_flush(f->store, &e), e);
    restart(f, SIM_CRASH_LOSE);
    g->isolated = false;
    settle(c, 20, STORES_1_TO_3);
    compare(c, 20);
    cluster_free(c);
}

/* The engine of store `f` has an old meta of region 20 that begins further left, as after a suspended installation and
 * `flotilla recover`. Region 1 has these keys now. A start that repeats the next installation must keep their rows. */
TEST(install_deletes_no_rows_of_the_left_neighbour)
{
    struct cluster *c = cluster_of(2200, MEMBERS, /* behind_max */ 10);
    struct machine *f = follower(c, 1);
    struct storage_apply *apply = storage_apply_new(f->store);
    struct region_meta old;
    struct buf bytes = { 0 };
    struct err e = { 0 };
    CHECK_EQ(put_now(c, leader(c), "k4", "v"), ERR_OK);
    split_at(c, 1, "k5", 20);
    settle(c, 20, STORES_1_TO_3);
    CHECK_EQ(region_meta_copy(&region_find(f->regions, 20)->meta, &old), ERR_OK);
    remove_peer(c, 20, info_of(f, 20).peer_id);
    run_for(c, 10 * SECOND);
    buf_clear(&old.start);
    CHECK_EQ(buf_append(&old.start, encoded("k3")), ERR_OK);
    CHECK_EQ(region_meta_encode(&old, &bytes), ERR_OK);
    CHECK_EQ(storage_apply_meta(apply, 20, buf_bytes(&bytes)), ERR_OK);
    CHECK_OK(storage_apply_run(f->store, apply, &e), e);
    CHECK_OK(storage_flush(f->store, &e), e);
    storage_apply_free(apply);
    region_meta_free(&old);
    buf_free(&bytes);

    change_one(c, 20, RAFT_CC_LEARNER, /* peer */ 300, f->id);
    settle(c, 20, STORES_1_TO_3);
    restart(f, SIM_CRASH_LOSE);
    for (uint64_t id = 1; id <= 20; id += 19) { /* regions 1 and 20 */
        settle(c, id, STORES_1_TO_3);
        compare(c, id);
    }
    cluster_free(c);
}

TEST_MAIN()
