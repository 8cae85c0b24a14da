/* Regions that have lost most of their replicas for good: one of the remaining replicas continues alone. */
#include "region/lost_majority.h"

#include "testing/fixture_change.inc"
#include "merge.h"
#include "storage/rows.h"

/* both parts of a region's epoch after the first recovery */
#define RECOVERED_EPOCH (UINT64_C(1) << 32)

static void lose_store(struct cluster *c, uint64_t store)
{
    machine_crash(machine(c, store), SIM_CRASH_LOSE);
}

static void stop_store(struct machine *m)
{
    region_store_stop(m->regions, /* clean */ true);
    region_store_close(m->regions);
    storage_close(m->store);
    m->regions = NULL;
}

/* Returns the argument for region_make_sole() with which the machine's replica keeps all its keys. */
static struct region_sole sole_with_all_keys(struct machine *m, uint64_t region)
{
    struct region_info info = info_of(m, region);
    return (struct region_sole){ .region = region,
                                 .peer = info.peer_id,
                                 .last = info.last,
                                 .conf_ver = RECOVERED_EPOCH,
                                 .version = RECOVERED_EPOCH,
                                 .start = info.start,
                                 .end = info.end,
                                 .end_unbounded = info.end_unbounded };
}

/* Commits the log of the machine's replica, and waits until it is applied. `committed`: the commit index of other
 * replicas. */
static void commit_log_knowing(struct cluster *c, struct machine *m, uint64_t region,
                               raft_index committed)
{
    struct err e = { 0 };
    for (int i = 0; i == 0 || !region_log_is_applied(m->regions, region); i++) {
        CHECK(i < 100);
        CHECK_OK(region_commit_log(m->regions, region, info_of(m, region).last, committed, &e), e);
        env_timer_start(m->env, &m->kick, 0);
        run_for(c, 10 * MS);
    }
}

static void commit_log(struct cluster *c, struct machine *m, uint64_t region)
{
    commit_log_knowing(c, m, region, /* committed */ 0);
}

/* After the recovery the region has every acknowledged write that the remaining store has received, even if only the
 * lost stores knew that it was committed. */
TEST(sole_replica_has_all_writes_that_it_has_received)
{
    struct err e = { 0 };
    for (uint64_t seed = 1; seed <= 20; seed++) {
        struct cluster *c = cluster_new(seed);
        struct machine *survivor = machine(c, 1), *m;
        char key[16];
        hand_over(c, REGION_SYSTEM, machine(c, 2));
        m = machine(c, 2);
        for (int i = 0; i < 20; i++) {
            snprintf(key, sizeof key, "k%d", i);
            CHECK_EQ(put_now(c, m, key, "v"), ERR_OK);
        }
        raft_index last_before = info_of(survivor, REGION_SYSTEM).last;
        lose_store(c, 2);
        lose_store(c, 3);
        run_for(c, 5 * SECOND);
        CHECK(!region_leads(survivor->regions, REGION_SYSTEM, NULL));
        CHECK_EQ(info_of(survivor, REGION_SYSTEM).last, last_before);
        /* the recovery: region_make_sole() runs between two restarts */
        commit_log(c, survivor, REGION_SYSTEM);
        stop_store(survivor);
        machine_open(survivor);
        struct region_sole wanted = sole_with_all_keys(survivor, REGION_SYSTEM);
        CHECK_OK(region_make_sole(survivor->regions, &wanted, 1, &e), e);
        stop_store(survivor);
        machine_open(survivor);
        CHECK(leader(c) == survivor);
        CHECK_EQ(info_of(survivor, REGION_SYSTEM).peer_count, 1);
        unsigned found = 0;
        for (int i = 0; i < 20; i++) {
            snprintf(key, sizeof key, "k%d", i);
            found += strcmp(get_now(c, survivor, key), "v") == 0;
        }
        CHECK(found >= 19); /* the last write may not have reached this store */
        CHECK_EQ(put_now(c, survivor, "after", "v"), ERR_OK);
        restart(survivor, SIM_CRASH_LOSE);
        CHECK_STR(get_now(c, survivor, "after"), "v");
        cluster_free(c);
    }
}

/* Lets the machine's replica continue alone, with all its keys. region_make_sole() runs between two restarts. */
static void recover(struct cluster *c, struct machine *m, uint64_t region)
{
    struct err e = { 0 };
    commit_log(c, m, region);
    stop_store(m);
    machine_open(m);
    struct region_sole wanted = sole_with_all_keys(m, region);
    CHECK_OK(region_make_sole(m->regions, &wanted, 1, &e), e);
    CHECK(!wanted.refused);
    stop_store(m);
    machine_open(m);
}

static err_t count_kept(void *count, const char *name, bool is_dir)
{
    *(unsigned *)count += is_dir && strncmp(name, "kept-", 5) == 0;
    return ERR_OK;
}

TEST(recovery_saves_the_rows_that_belong_to_no_replica)
{
    for (unsigned has_rows = 0; has_rows < 2; has_rows++) {
        struct cluster *c = cluster_new(1);
        struct machine *m = machine(c, 3);
        struct storage_export *export;
        struct buf rows = { 0 };
        struct err e = { 0 };
        unsigned kept = 0;
        bool has_ended;
        put_many(leader(c), 10);
        run_for(c, 3 * SECOND);
        split_at(c, 1, "k5", 20);
        run_for(c, 3 * SECOND);
        hand_over(c, REGION_SYSTEM, machine(c, 1));
        hand_over(c, 20, machine(c, 1));
        struct storage_range right = { .start = bytes_from("\0\0\0\1k5", 6),
                                       .end_unbounded = true };
        CHECK_OK(storage_export_open(m->store, &right, &export, &e), e);
        CHECK_OK(storage_export_next(export, 1 << 20, &rows, &has_ended, &e), e);
        storage_export_close(export);
        remove_peer(c, 20, info_of(m, 20).peer_id);
        run_for(c, 30 * SECOND);
        lose_store(c, 1);
        lose_store(c, 2);
        run_for(c, 10 * SECOND);
        CHECK(region_find(m->regions, 20) == NULL);
        if (has_rows)
            CHECK_OK(storage_import(m->store, &right, buf_bytes(&rows), &e), e);
        CHECK_OK(storage_make_durable(m->store, &e), e);
        recover(c, m, REGION_SYSTEM);
        CHECK_OK(env_dir_list(m->env, "/store/db", count_kept, &kept, &e), e);
        CHECK_EQ(kept, has_rows);
        buf_free(&rows);
        cluster_free(c);
    }
}

/* The same for regions 1 and 20 together. */
static void recover_both(struct cluster *c, struct machine *m)
{
    struct err e = { 0 };
    commit_log(c, m, 1);
    commit_log(c, m, 20);
    stop_store(m);
    machine_open(m);
    struct region_sole wanted[] = { sole_with_all_keys(m, 1), sole_with_all_keys(m, 20) };
    CHECK_OK(region_make_sole(m->regions, wanted, 2, &e), e);
    stop_store(m);
    machine_open(m);
}

/* Returns a cluster of which only store 3 is left. Its log of region 1 has a merge with region 20. It was isolated, and
 * the others have given that merge up, and have written to region 20. */
static struct cluster *cluster_with_uncommitted_merge(void)
{
    struct cluster *c = cluster_new(12);
    put_many(leader(c), 10);
    run_for(c, 3 * SECOND);
    split_at(c, 1, "k5", 20);
    run_for(c, 3 * SECOND);
    struct machine *survivor = machine(c, 3);
    hand_over(c, 1, survivor);
    hand_over(c, 20, survivor);
    merge_start(c, 1, 20);
    raft_index merge_index = info_of(survivor, 1).last + 1;
    while (!info_of(survivor, 20).fenced)
        run_for(c, MS / 20);
    run_for(c, 20 * MS); /* the others acknowledge the fence */
    survivor->isolated = true;
    run_for(c, 20 * SECOND);
    CHECK_EQ(put_now(c, leader_of(c, 20), "k7", "newer"), ERR_OK);
    lose_store(c, 1);
    lose_store(c, 2);
    survivor->isolated = false;
    CHECK_EQ(region_uncommitted_change(survivor->regions, 1), merge_index);
    return c;
}

/* With the merge, region 1 would get a greater version, and its old rows would win against a newer replica of region
 * 20. */
TEST(sole_replica_leaves_out_a_merge_that_was_given_up)
{
    struct cluster *c = cluster_with_uncommitted_merge();
    recover(c, machine(c, 3), 1);
    CHECK_EQ(put_now(c, leader_of(c, 1), "k1", "v"), ERR_OK);
    CHECK_BYTES(info_of(machine(c, 3), 1).end, encoded("k5"));
    cluster_free(c);
}

/* An outdated replica of region 1 learns only after the recovery of region 20 that their merge was committed. */
TEST(sole_region_is_not_ended_by_a_merge_from_before_its_recovery)
{
    struct cluster *c = cluster_with_uncommitted_merge();
    struct machine *survivor = machine(c, 3);
    restart(survivor, SIM_CRASH_KILL); /* it still leads region 20, which hibernates */
    recover(c, survivor, 20);
    CHECK_EQ(put_now(c, leader_of(c, 20), "k7", "recovered"), ERR_OK);
    raft_index last = info_of(survivor, 1).last;
    CHECK_EQ(region_commit_log(survivor->regions, 1, last, /* committed */ last, NULL), ERR_OK);
    env_timer_start(survivor->env, &survivor->kick, 0);
    run_for(c, 5 * SECOND);
    CHECK_EQ(info_of(survivor, 1).committed, last);
    CHECK_STR(get_now(c, leader_of(c, 20), "k7"), "recovered");
    cluster_free(c);
}

/* Returns a cluster of which only store 3 is left. It led region 1, and its log ends with entries that no other store
 * has got: a split, and a write of "k1" for the version before that split. */
static struct cluster *cluster_with_uncommitted_split(void)
{
    struct cluster *c = cluster_new(13);
    struct machine *survivor = machine(c, 3);
    struct put p;
    hand_over(c, 1, survivor);
    CHECK_EQ(put_now(c, survivor, "k1", "acknowledged"), ERR_OK);
    lose_store(c, 1);
    lose_store(c, 2);
    struct region_info info = info_of(survivor, 1);
    CHECK_EQ(region_split(survivor->regions, 1, epoch_of(&info), encoded("k5"), /* right */ 20,
                          (uint64_t[]){ 201, 202, 203 }, 3, NULL),
             ERR_OK);
    put_start(survivor, &p, "k1", "refused", SECOND);
    run_for(c, 5 * SECOND);
    CHECK(p.done);
    CHECK_EQ(info_of(survivor, 1).last, info.last + 2);
    return c;
}

/* If the lost stores had committed the split, they would have refused the write. So it must not take effect. */
TEST(sole_replica_leaves_out_an_uncommitted_split_and_later_writes)
{
    struct cluster *c = cluster_with_uncommitted_split();
    recover(c, machine(c, 3), 1);
    CHECK_STR(get_now(c, leader(c), "k1"), "acknowledged");
    CHECK(info_of(machine(c, 3), 1).end_unbounded);
    cluster_free(c);
}

/* A start drops the first entries of a long log from memory (storage/store/unapplied.c). Here the test drops them. */
TEST(sole_replica_reads_entries_that_are_not_in_memory)
{
    struct err e = { 0 };
    struct cluster *c = cluster_with_uncommitted_split();
    struct machine *survivor = machine(c, 3);
    stop_store(survivor);
    machine_open(survivor);
    struct region_sole wanted = sole_with_all_keys(survivor, 1);
    region_entries_drop(&region_find(survivor->regions, 1)->log.entries, wanted.last - 1);
    CHECK_OK(region_make_sole(survivor->regions, &wanted, 1, &e), e);
    CHECK(!wanted.refused);
    cluster_free(c);
}

TEST(sole_replica_applies_a_split_that_another_replica_knows_to_be_committed)
{
    struct cluster *c = cluster_with_uncommitted_split();
    struct machine *survivor = machine(c, 3);
    commit_log_knowing(c, survivor, 1, region_uncommitted_change(survivor->regions, 1));
    CHECK_EQ(region_uncommitted_change(survivor->regions, 1), 0);
    CHECK_EQ(info_of(survivor, 20).id, 20);
    cluster_free(c);
}

/* A crash at any disk operation leaves either the old region or the recovered one, and the recovery can be repeated. */
TEST(sole_replica_survives_a_crash_at_any_step)
{
    struct err e = { 0 };
    unsigned crashes = 0;
    for (unsigned stop_before = 1; stop_before < 200; stop_before++) {
        struct cluster *c = cluster_new(7);
        struct machine *survivor = machine(c, 1);
        CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
        run_for(c, SECOND);
        lose_store(c, 2);
        lose_store(c, 3);
        run_for(c, 3 * SECOND);
        commit_log(c, survivor, REGION_SYSTEM);
        stop_store(survivor);
        machine_open(survivor);
        struct region_sole wanted = sole_with_all_keys(survivor, REGION_SYSTEM);
        survivor->dead = true; /* the machine will stop, so errors are expected */
        sim_disk_stop_at(survivor->disk, sim_disk_effects(survivor->disk) + stop_before);
        err_t rc = region_make_sole(survivor->regions, &wanted, 1, &e);
        bool stopped = sim_disk_stopped(survivor->disk);
        crashes += stopped;
        /* after the crash, the recovery is repeated */
        restart(survivor, SIM_CRASH_LOSE);
        wanted = sole_with_all_keys(survivor, REGION_SYSTEM);
        /* if region_make_sole() has returned ERR_OK, its change must have survived the crash */
        CHECK(rc != ERR_OK || info_of(survivor, REGION_SYSTEM).peer_count == 1);
        if (info_of(survivor, REGION_SYSTEM).peer_count != 1)
            commit_log(c, survivor, REGION_SYSTEM);
        stop_store(survivor);
        machine_open(survivor);
        wanted = sole_with_all_keys(survivor, REGION_SYSTEM);
        CHECK_OK(region_make_sole(survivor->regions, &wanted, 1, &e), e);
        stop_store(survivor);
        machine_open(survivor);
        CHECK(leader(c) == survivor);
        CHECK_STR(get_now(c, survivor, "k"), "v");
        cluster_free(c);
        if (!stopped)
            break;
    }
    CHECK(crashes > 0);
}

/* The last entries that a replica has received may include its own removal. The recovery must skip the removal and
 * apply the other entries, because no other replica is left. */
TEST(sole_replica_does_not_carry_out_its_own_removal)
{
    struct err e = { 0 };
    struct cluster *c = cluster_new(11);
    struct put late;
    struct machine *survivor = machine(c, 1);
    hand_over(c, REGION_SYSTEM, machine(c, 2));
    CHECK_EQ(put_now(c, machine(c, 2), "k", "v"), ERR_OK);
    /* the leader proposes the removal of the survivor's replica, and then a write */
    uint64_t peer = info_of(survivor, REGION_SYSTEM).peer_id;
    change_one(c, REGION_SYSTEM, RAFT_CC_LEARNER, peer, 0);
    struct region_peer_change removal = { RAFT_CC_REMOVE, peer, 0 };
    err_t rc = ERR_UNAVAILABLE;
    for (int i = 0; i < WAIT_STEPS && rc != ERR_OK; i++) {
        CHECK_EQ(put_now(c, machine(c, 2), "k", "v"), ERR_OK);
        run_for(c, 100 * MS);
        struct region_info info = info_of(machine(c, 2), REGION_SYSTEM);
        rc = region_change_peers(machine(c, 2)->regions, REGION_SYSTEM, epoch_of(&info), &removal,
                                 1, &e);
    }
    CHECK_OK(rc, e);
    raft_index last_before = info_of(survivor, REGION_SYSTEM).last;
    put_start(machine(c, 2), &late, "late", "v", 10 * SECOND);
    for (int i = 0; i < 1000 && info_of(survivor, REGION_SYSTEM).last < last_before + 3; i++)
        run_for(c, MS / 100);
    /* the stamp before the removal, the removal and the write have arrived */
    CHECK_EQ(info_of(survivor, REGION_SYSTEM).last, last_before + 3);
    lose_store(c, 2);
    lose_store(c, 3);
    run_for(c, 5 * SECOND);
    commit_log(c, survivor, REGION_SYSTEM);
    stop_store(survivor);
    machine_open(survivor);
    struct region_sole wanted = sole_with_all_keys(survivor, REGION_SYSTEM);
    CHECK_OK(region_make_sole(survivor->regions, &wanted, 1, &e), e);
    CHECK(!wanted.refused);
    stop_store(survivor);
    machine_open(survivor);
    CHECK(leader(c) == survivor);
    CHECK_STR(get_now(c, survivor, "k"), "v");
    CHECK_STR(get_now(c, survivor, "late"), "v");
    CHECK_EQ(put_now(c, survivor, "after", "v"), ERR_OK);
    cluster_free(c);
}

/* Merges region 20 into region 1. Store `leader` leads both. Store `late` is isolated before the merge arrives. */
static void merge_without(struct cluster *c, struct machine *leader, struct machine *late)
{
    struct machine *other = third_member(c, leader, late);
    merge_start(c, 1, 20);
    /* waits until the leader has proposed the MERGE entry */
    raft_index before = info_of(leader, 1).last;
    while (info_of(leader, 1).last == before)
        run_for(c, MS / 20);
    late->isolated = true;
    for (int i = 0; i < WAIT_STEPS && info_of(other, 20).id != 0; i++)
        run_for(c, 10 * MS);
    CHECK(info_of(other, 20).id == 0 && info_of(late, 20).id == 20);
}

/* Region 20 is merged into region 1. Then store `lost` is lost for good, and the replica of region 1 on store `other`
 * is removed. Store `late` has missed the merge, so the recovery brings back both regions there. Store `other` still
 * has the tombstone of region 20. It must not report to others that region 20 has ended, and must accept a new replica
 * of it. */
TEST(sole_region_comes_back_although_another_store_has_merged_it)
{
    struct cluster *c = cluster_new(12);
    put_many(leader(c), 10);
    run_for(c, 3 * SECOND);
    split_at(c, 1, "k5", 20);
    run_for(c, 3 * SECOND);
    struct machine *lost = leader_of(c, 1), *late = follower(c, 1),
                   *other = third_member(c, lost, late);
    hand_over(c, 20, lost);
    merge_without(c, lost, late);
    lose_store(c, lost->id);
    region_removed(other->regions, 1, info_of(other, 1).peer_id, RECOVERED_EPOCH);
    run_for(c, 5 * SECOND);
    recover_both(c, late);
    late->isolated = false;

    /* `other` gets a replica of region 20 again, and keeps it over a restart */
    change_one(c, 20, RAFT_CC_LEARNER, /* peer */ 500, other->id);
    settle(c, 20, bit(late) | bit(other));
    restart(other, SIM_CRASH_LOSE);
    settle(c, 20, bit(late) | bit(other));
    CHECK_STR(get_now(c, late, "k7"), "0123456789012345678901234567890");

    /* Now region 20 is merged again, and must stay removed. This also tests an unlucky timing. The region's leader has
     * led since the store was opened, so it checks its quorum in the same ticks in which region_merge_tick() runs. Each
     * such check clears the `active` flags of the other members. The merge must succeed although these flags are
     * clear. */
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 501, other->id);
    settle(c, 1, bit(late) | bit(other));
    change_one(c, 20, RAFT_CC_VOTER, /* peer */ 500, /* store */ 0);
    change_one(c, 1, RAFT_CC_VOTER, /* peer */ 501, /* store */ 0);
    run_for(c, SECOND);
    merge(c, 1, 20);
    wait_until_removed(c, 20);
    restart(other, SIM_CRASH_LOSE);
    settle(c, 1, bit(late) | bit(other));
    CHECK_EQ(info_of(other, 20).id, 0);
    compare(c, 1);
    cluster_free(c);
}

/* Region 20 is merged into region 1, and its keys are split off again. Their replicas are lost, but region 1 keeps its
 * majority. The recovery brings region 20 back from a store that has missed the merge. The meta of region 1 still names
 * the old merge. If that were taken for the result of a new one, region 20 would stay fenced. */
TEST(sole_region_merges_again_with_a_neighbour_that_was_not_recovered)
{
    struct cluster *c = cluster_of(12, MACHINES, /* behind_max */ 0);
    put_many(leader(c), 10);
    run_for(c, 3 * SECOND);
    split_at(c, 1, "k5", 20);
    run_for(c, 3 * SECOND);
    struct machine *first = machine(c, 1), *late = machine(c, 3);
    uint64_t first_peer = info_of(first, 1).peer_id, late_peer = info_of(late, 1).peer_id;
    hand_over(c, 1, first);
    hand_over(c, 20, first);
    merge_without(c, first, late);
    split_at(c, 1, "k5", 30);
    run_for(c, 3 * SECOND);
    move_peer(c, 1, late_peer, /* next */ 400, /* store */ 4);
    move_peer(c, 1, info_of(machine(c, 2), 1).peer_id, /* next */ 401, /* store */ 5);
    run_for(c, 3 * SECOND);
    lose_store(c, 1);
    lose_store(c, 2);
    late->isolated = false;
    region_removed(late->regions, 1, late_peer,
                   /* conf_ver */ 100); /* as the placement driver does */
    run_for(c, 10 * SECOND);

    recover(c, late, 20);
    run_for(c, 3 * SECOND);

    /* both regions get their replicas on the stores 3, 4 and 5 */
    for (uint64_t store = 4; store <= 5; store++) {
        change_one(c, 20, RAFT_CC_LEARNER, /* peer */ 500 + store, store);
        run_for(c, 3 * SECOND);
        change_one(c, 20, RAFT_CC_VOTER, /* peer */ 500 + store, /* store */ 0);
    }
    move_peer(c, 1, first_peer, /* next */ 600, late->id);
    run_for(c, 5 * SECOND);
    merge(c, 1, 20);
    wait_until_removed(c, 20);
    CHECK_EQ(put_now(c, leader_of(c, 1), "k7", "merged"), ERR_OK);
    cluster_free(c);
}

/* Store `other` has the tombstone of region 20 from a merge that the recovery has undone. It installs a snapshot of
 * region 20; with `damaged`, it has lost the rows of that snapshot. It leads region 30, which is fenced for a merge
 * into region 20. It must not take region 20 for ended: the fence must stay until region 20 has refused the merge.
 *
 * Two shortcuts: a stalled lane makes the installation slow, and the test proposes the fence itself. In a real cluster
 * the fence comes first, and then the replica falls behind and needs the snapshot. */
static void fence_while_the_left_region_has_no_rows(bool damaged)
{
    struct err e = { 0 };
    struct cluster *c = cluster_new(12);
    struct machine *lost = machine(c, 1), *late = machine(c, 2), *other = machine(c, 3);
    put_many(leader(c), 50);
    split_at(c, 1, "k3", 20);
    split_at(c, 20, "k5", 30);
    hand_over(c, 1, lost);
    hand_over(c, 20, lost);
    merge_without(c, lost, late);
    lose_store(c, lost->id);
    region_removed(other->regions, 1, info_of(other, 1).peer_id, RECOVERED_EPOCH);
    run_for(c, 5 * SECOND);
    recover_both(c, late); /* region 30 still has a majority */
    late->isolated = false;
    hand_over(c, 30, other);

    /* `other` begins to install a snapshot of region 20 */
    struct region_peer_change learner = { RAFT_CC_LEARNER, /* peer */ 500, other->id };
    struct region_info left = info_of(leader_of(c, 20), 20);
    CHECK_OK(region_change_peers(late->regions, 20, epoch_of(&left), &learner, 1, &e), e);
    for (int i = 0; i < 100000 && !region_install_is_busy(other->regions, 20); i++)
        run_for(c, MS / 20);
    if (damaged) {
        while (info_of(other, 20).id == 0)
            run_for(c, MS / 20);
        c->withheld = 20;
        damage_snapshot(other);
        machine_open(other);
        hand_over(c, 30, other);
    } else {
        sim_world_stall_lane(other->world, ENV_LANE_BULK, 100 * SECOND);
    }

    struct region *right = region_find(other->regions, 30);
    struct region_fence_command fence = { REGION_FENCE_UP, right->meta.conf_ver,
                                          right->meta.version, /* other */ 20 };
    struct buf body = { 0 };
    CHECK_EQ(region_fence_command_encode(&fence, &body), ERR_OK);
    CHECK_OK(region_change_propose(right, COMMAND_FENCE, buf_bytes(&body), &e), e);
    buf_free(&body);
    for (int i = 0; i < 1000 && !info_of(other, 30).fenced; i++)
        run_for(c, MS);
    CHECK(info_of(other, 30).fenced && leader_of(c, 30) == other);
    uint64_t fenced_version = right->meta.version;

    for (int i = 0; i < WAIT_STEPS && info_of(other, 30).fenced; i++)
        run_for(c, 100 * MS);
    CHECK(!info_of(other, 30).fenced && info_of(other, 20).id == 0);
    CHECK_EQ(region_install_is_busy(other->regions, 20), !damaged);
    CHECK_EQ(region_find(late->regions, 20)->meta.merge_refused_up_to, fenced_version);
    cluster_free(c);
}

TEST(sole_region_keeps_its_neighbour_fenced_while_its_snapshot_is_installed)
{
    fence_while_the_left_region_has_no_rows(/* damaged */ false);
}

TEST(sole_region_keeps_its_neighbour_fenced_after_its_snapshot_was_damaged)
{
    fence_while_the_left_region_has_no_rows(/* damaged */ true);
}

/* Store `former_holder` has deleted its replica of region 20, and all other replicas are lost. The recovery creates the
 * region anew on store `survivor`, with a log that begins at a low index again. Then `former_holder` gets a replica of
 * the new region. It must not mistake the higher log indexes of its old replica for those of the new one. */
TEST(sole_region_that_is_new_gets_a_replica_on_a_store_that_had_it_before)
{
    struct err e = { 0 };
    struct cluster *c = cluster_of(13, MACHINES, /* behind_max */ 0);
    struct machine *former_holder = machine(c, 3), *survivor = machine(c, 5);
    put_many(leader(c), 10);
    run_for(c, 3 * SECOND);
    split_at(c, 1, "k5", 20);
    write_and_flush(c, 20, "k7", NULL);
    uint64_t peer =
        region_meta_peer(&region_find(leader_of(c, 20)->regions, 20)->meta, former_holder->id);
    if (leader_of(c, 20) == former_holder)
        hand_over(c, 20, machine(c, 1));
    move_peer(c, 20, peer, /* next */ 500, /* store */ 4);
    settle(c, 20, bit(machine(c, 1)) | bit(machine(c, 2)) | bit(machine(c, 4)));
    run_for(c, 5 * SECOND);
    lose_store(c, 1);
    lose_store(c, 2);
    lose_store(c, 4);
    CHECK_EQ(info_of(former_holder, 20).id, 0);
    CHECK(region_greatest_id(former_holder->regions) >= peer); /* new regions get greater ids */

    stop_store(survivor);
    machine_open(survivor);
    struct region_sole wanted = { .region = 20,
                                  .peer = 600,
                                  .conf_ver = RECOVERED_EPOCH,
                                  .version = RECOVERED_EPOCH,
                                  .start = encoded("k5"),
                                  .end_unbounded = true };
    CHECK_OK(region_make_sole(survivor->regions, &wanted, 1, &e), e);
    CHECK(!wanted.refused);
    stop_store(survivor);
    machine_open(survivor);
    CHECK_EQ(put_now(c, leader_of(c, 20), "k8", "new"), ERR_OK);
    change_one(c, 20, RAFT_CC_LEARNER, /* peer */ 601, former_holder->id);
    settle(c, 20, bit(survivor) | bit(former_holder));
    run_for(c, 5 * SECOND);
    restart(former_holder, SIM_CRASH_LOSE);
    settle(c, 20, bit(survivor) | bit(former_holder));
    compare(c, 20);
    cluster_free(c);
}

/* The recovered replica keeps only the keys before "k3", as if a newer region had those from "k3" to "k5". Its keys
 * from "k5" on go to a new region 20. Then a client repeats an exactly-once write to "k7" from before the recovery.
 * Region 20 must return the first result, and not execute the write again. */
TEST(sole_region_that_takes_over_keys_does_not_repeat_their_writes)
{
    struct err e = { 0 };
    struct put write;
    struct cluster *c = cluster_new(14);
    struct machine *survivor = machine(c, 1);
    CHECK_EQ(cas_now(c, leader(c), "k7", /* from */ 0, /* seq */ 1, &write), ERR_OK);
    run_for(c, SECOND);
    lose_store(c, 2);
    lose_store(c, 3);
    run_for(c, 5 * SECOND);
    commit_log(c, survivor, REGION_SYSTEM);
    stop_store(survivor);
    machine_open(survivor);
    struct region_sole wanted[] = { sole_with_all_keys(survivor, REGION_SYSTEM),
                                    { .region = 20,
                                      .peer = 600,
                                      .conf_ver = RECOVERED_EPOCH,
                                      .version = RECOVERED_EPOCH,
                                      .start = encoded("k5"),
                                      .end_unbounded = true } };
    wanted[0].end = encoded("k3");
    wanted[0].end_unbounded = false;
    CHECK_OK(region_make_sole(survivor->regions, wanted, 2, &e), e);
    stop_store(survivor);
    machine_open(survivor);
    CHECK_EQ(cas_now(c, leader_of(c, 20), "k7", /* from */ 0, /* seq */ 1, &write), ERR_OK);
    CHECK_EQ(write.rc, ERR_OK); /* the first result; a second execution gets a conflict */
    CHECK_EQ(write.version, 1);
    cluster_free(c);
}

/* Store `late` is down while the others elect a leader and add a learner on store `b`. A power cut damages the snapshot
 * file of `b`, which keeps only its log. Then the two other stores are lost, and the region is recovered on `late`.
 * Returns the index of the damaged snapshot. */
static raft_index recover_beside_an_old_log(struct cluster *c, struct machine *late,
                                            struct machine *b)
{
    put_many(late, 10);
    machine_crash(late, SIM_CRASH_KILL);
    put_many(leader(c), 5);
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 300, b->id);
    for (int i = 0; i < WAIT_STEPS && region_stats(b->regions)->snapshots_received == 0; i++)
        run_for(c, MS);
    sim_world_stall_lane(b->world, ENV_LANE_BULK, 60 * SECOND); /* so that nothing is flushed */
    for (int i = 0; i < 20; i++)
        CHECK_EQ(put_now(c, leader(c), "k2", "old"), ERR_OK);
    run_for(c, 20 * MS);
    raft_index snapshot_index = info_of(b, 1).first - 1;
    damage_snapshot(b);
    for (uint64_t store = 1; store <= MEMBERS; store++)
        if (store != late->id)
            lose_store(c, store);
    machine_open(b);
    machine_boot(late);
    machine_open(late);
    run_for(c, 30 * SECOND);
    recover(c, late, 1);
    return snapshot_index;
}

/* The recovered region gets a replica on the store with the old log. The snapshot's last entry has an index that the
 * old log has too. The store must not take the old entries after it for those of the new leader. */
TEST(sole_region_is_not_joined_to_a_log_from_before_its_recovery)
{
    struct cluster *c = cluster_of(230, /* stores */ 4, /* behind_max */ 20);
    struct machine *late = leader(c), *b = machine(c, 4);
    raft_index old_snapshot = recover_beside_an_old_log(c, late, b);
    while (info_of(leader(c), 1).last < old_snapshot + 3)
        CHECK_EQ(put_now(c, late, "k3", "x"), ERR_OK);
    /* the next writes are made while the snapshot is fetched */
    sim_world_stall_lane(b->world, ENV_LANE_BULK, 2 * SECOND);
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 400, b->id);
    run_for(c, 500 * MS);
    CHECK(!list_empty(&b->regions->snapshots.fetches));
    CHECK_EQ(put_now(c, late, "k2", "new"), ERR_OK);
    for (int i = 0; i < 20; i++)
        CHECK_EQ(put_now(c, late, "k3", "x"), ERR_OK);
    settle(c, 1, bit(late) | bit(b));
    change_one(c, 1, RAFT_CC_VOTER, /* peer */ 400, /* store */ 0);
    hand_over(c, 1, b);
    CHECK_STR(get_now(c, b, "k2"), "new");
    cluster_free(c);
}

/* The same, but the recovered region's log ends before the old log begins. The store must accept the snapshot, and keep
 * it over a power cut. */
TEST(sole_region_gets_a_replica_on_a_store_whose_old_log_begins_later)
{
    struct cluster *c = cluster_of(230, /* stores */ 4, /* behind_max */ 20);
    struct machine *late = leader(c), *b = machine(c, 4);
    raft_index old_snapshot = recover_beside_an_old_log(c, late, b);
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 400, b->id);
    settle(c, 1, bit(late) | bit(b));
    CHECK(info_of(b, 1).last < old_snapshot);
    CHECK_EQ(put_now(c, late, "k2", "new"), ERR_OK);
    restart(b, SIM_CRASH_LOSE);
    settle(c, 1, bit(late) | bit(b));
    compare(c, 1);
    cluster_free(c);
}

/* Store `other` has merged region 20, and reports that to store `late`, which has missed the merge. The report arrives
 * only after region 20 was recovered there. It must not delete the only replica. */
TEST(sole_region_ignores_a_late_report_of_its_merge)
{
    struct cluster *c = cluster_new(12);
    put_many(leader(c), 10);
    split_at(c, 1, "k5", 20);
    run_for(c, 3 * SECOND);
    struct machine *lost = leader_of(c, 1), *late = follower(c, 1),
                   *other = third_member(c, lost, late);
    hand_over(c, 20, lost);
    merge_without(c, lost, late);
    struct region_info old = info_of(late, 20);
    struct region_message report, ask = {
        .region_id = 20,
        .conf_ver = old.conf_ver,
        .version = old.version,
        .raft = { .type = REGION_MSG_MEMBER, .from = old.peer_id, .to = old.peer_id + 1 },
    };
    send_message(other, lost->id, &ask);
    CHECK(is_sent_soon(other, lost->id, 20, REGION_MSG_REMOVED, &report));
    lose_store(c, lost->id);
    recover_both(c, late);
    for (int i = 0; i < 2; i++) { /* the first report only makes the store ask region 1 */
        run_for(c, 3 * SECOND);
        send_message(late, other->id, &report);
    }
    run_for(c, SECOND);
    CHECK_EQ(info_of(late, 20).id, 20);
    cluster_free(c);
}

/* The recovery does not advance the applied index. The next start must not write the snapshot's old meta again. */
TEST(sole_replica_may_be_a_snapshot_at_the_first_index)
{
    struct cluster *c = cluster_of(2180, MEMBERS, /* behind_max */ 10);
    struct machine *m = leader(c), *f = follower(c, 1), *g = third_member(c, m, f);
    install_right_half_at_first_index(c, m, f, g);
    f->isolated = true;
    lose_store(c, m->id);
    lose_store(c, g->id);
    run_for(c, 60 * SECOND);
    CHECK_EQ(info_of(f, 20).last, STORAGE_FIRST_INDEX);
    recover(c, f, 20);
    run_for(c, 5 * SECOND);
    CHECK_EQ(info_of(f, 20).peer_count, 1);
    CHECK_STR(get_now(c, f, "k7"), "v");
    cluster_free(c);
}

/* The log of the recovered replica still has the record of an older snapshot. A start must keep the stamp of the
 * recovery. With that of the snapshot, a neighbour that was merged in between would remove its fence. */
TEST(sole_replica_keeps_its_stamp_although_its_log_has_a_snapshot)
{
    struct cluster *c = cluster_of(2190, MEMBERS, /* behind_max */ 10);
    struct machine *m = leader(c), *f = follower(c, 1), *g = third_member(c, m, f);
    f->isolated = true;
    write_until_behind(c, f, 1, "k1");
    f->isolated = false;
    settle(c, 1, STORES_1_TO_3);
    put_many(m, 10);
    settle(c, 1, STORES_1_TO_3);
    uint64_t newest = info_of(f, 1).applied_hlc;
    lose_store(c, m->id);
    lose_store(c, g->id);
    recover(c, f, 1);
    CHECK(region_find(f->regions, 1)->log.has_snapshot);
    CHECK(region_find(f->regions, 1)->merge.missed_until >= newest);
    cluster_free(c);
}

TEST_MAIN()
