/* Tests known ways to lose data while regions change. A test is named after its trap in docs/internals/traps.md:
 * d02_... is for D2. Traps of other subjects are tested in other files, for example late messages in receive_test.c. */
#include "admin/merge.h"
#include "testing/fixture_change.inc"
#include "admin/split_entry.h"

/* ---- Reads -------------------------------------------------------------------------------- */

struct counting_scan {
    struct region_scan scan;
    int count;
    bool done;
};

static err_t count_row(void *user, struct bytes key, uint64_t version, struct bytes value)
{
    (void)key, (void)version, (void)value;
    ((struct counting_scan *)user)->count++;
    return ERR_OK;
}

static void scan_done(struct region_scan *s)
{
    container_of(s, struct counting_scan, scan)->done = true;
}

/* Before a follower reads, it requests the commit index from the leader, and applies the log up to there. One of the
 * entries that it applies is a split, so the region has only its left half when the reads begin. The scan must stop at
 * the end of this half, and the get of a key in the right half must be refused. */
TEST(d02_read_during_a_split_sees_only_its_half)
{
    struct cluster *c = cluster_new(201);
    struct machine *m = leader(c), *f = follower(c, 1);
    CHECK_EQ(put_now(c, m, "k1", "v"), ERR_OK);
    CHECK_EQ(put_now(c, m, "k3", "v"), ERR_OK);
    CHECK_EQ(put_now(c, m, "k7", "v"), ERR_OK);
    run_for(c, SECOND);
    f->isolated = true;
    split_at(c, 1, "k5", 20);
    f->isolated = false;
    CHECK_EQ(info_of(f, 1).version, 1);
    struct region_context context = { .at = region_hlc(m->regions) };
    struct counting_scan rows = { .scan = { .context = context,
                                            .args = { .ns = 1, .limit = 9, .limit_bytes = 1000 },
                                            .deadline = UINT64_MAX,
                                            .row = count_row,
                                            .user = &rows,
                                            .done = scan_done } };
    region_scan(f->regions, &rows.scan);
    CHECK_STR(get_in(c, f, "k7", context), "?");
    while (!rows.done)
        run_for(c, MS);
    CHECK_EQ(info_of(f, 1).version, 2);
    CHECK_EQ(rows.scan.rc, ERR_OK);
    /* the scan has returned k1 and k3, and continues at the right half */
    CHECK_EQ(rows.count, 2);
    CHECK(rows.scan.more);
    CHECK_BYTES(buf_bytes(&rows.scan.next), BYTES("k5"));
    buf_free(&rows.scan.next);
    cluster_free(c);
}

/* A fenced region may already be merged into its left neighbour, which may have written to the region's keys. */
TEST(d10_read_during_a_fence_is_refused)
{
    struct cluster *c = cluster_new(202);
    CHECK_EQ(put_now(c, leader(c), "k7", "v"), ERR_OK);
    split_at(c, 1, "k5", 20);
    run_for(c, SECOND);
    merge_start(c, 1, 20);
    struct machine *m = leader(c), *f = follower(c, 1);
    f->isolated = true;
    while (!info_of(m, 20).fenced)
        run_for(c, MS);
    CHECK_STR(get_now(c, m, "k7"), "?");
    /* without the third store the merge cannot continue, so the fence stays the last entry */
    machine_crash(machine(c, 6 - m->id - f->id), SIM_CRASH_KILL); /* the ids add up to 6 */
    f->isolated = false;
    /* the follower applies the fence while its read waits, and must then refuse the read */
    CHECK(!info_of(f, 20).fenced);
    CHECK_STR(get_in(c, f, "k7", (struct region_context){ .at = region_hlc(m->regions) }), "?");
    CHECK(info_of(f, 20).fenced);
    cluster_free(c);
}

/* ---- Splits ------------------------------------------------------------------------------- */

/* A change of peers leaves the region's range as it is. So writes with the old epoch are still accepted, but other
 * changes of the region with the old epoch are refused. */
TEST(d03_change_of_peers_refuses_other_changes_but_no_writes)
{
    struct cluster *c = cluster_of(203, /* stores */ 4, /* behind_max */ 0);
    struct machine *m = leader(c);
    struct region_info info = info_of(m, 1);
    struct region_peer_change learner = { RAFT_CC_LEARNER, 100, 4 };
    static const uint64_t peers[] = { 30, 31, 32, 33 };
    struct err e = { 0 };
    struct put p;
    CHECK_OK(region_change_peers(m->regions, 1, epoch_of(&info), &learner, 1, &e), e);
    put_start(m, &p, "k", "in the same turn", 5 * SECOND);
    while (!p.done)
        run_for(c, MS);
    CHECK_EQ(p.write.rc, ERR_OK);
    CHECK_EQ(info_of(m, 1).conf_ver, info.conf_ver + 1);
    /* sends the same write again, with the epoch from before the change */
    p.command.conf_ver = info.conf_ver, p.command.epoch_version = info.version;
    p.done = false;
    region_propose(m->regions, &p.write);
    while (!p.done)
        run_for(c, MS);
    CHECK_EQ(p.write.rc, ERR_OK);
    CHECK_EQ(region_split(m->regions, 1, epoch_of(&info), encoded("k"), 3, peers, 4, &e),
             ERR_EPOCH_NOT_MATCH);
    cluster_free(c);
}

/* Member `late` applies a split when the other members already have a leader of the right half. Member `crasher` loses
 * the split in a crash. Each must create the right half by applying the split, not by a message or a snapshot. */
TEST(d05_right_half_is_created_once_and_only_by_its_split)
{
    struct cluster *c = cluster_new(204);
    CHECK_EQ(put_now(c, leader(c), "k7", "v"), ERR_OK);
    run_for(c, SECOND);
    struct machine *late = follower(c, 1);
    late->isolated = true;
    split_at(c, 1, "k5", 20);
    CHECK_EQ(put_now(c, leader_of(c, 20), "k7", "new"), ERR_OK);
    late->isolated = false;
    for (int i = 0; i < 2000; i++) {
        run_for(c, MS);
        /* region 20 never exists here before region 1 has applied the split (version 2) */
        CHECK(info_of(late, 20).id == 0 || info_of(late, 1).version == 2);
    }
    settle(c, 20, STORES_1_TO_3);
    run_for(c, SECOND);
    /* the third store, which applied the split in time (the ids 1, 2 and 3 add up to 6) */
    struct machine *crasher = machine(c, 6 - late->id - leader_of(c, 20)->id);
    struct region_info before = info_of(crasher, 20);
    CHECK_EQ(region_stats(crasher->regions)->snapshots_received, 0);
    restart(crasher, SIM_CRASH_LOSE);
    /* The crash has undone the split in the engine. The store applies it again before it serves. */
    CHECK_EQ(info_of(crasher, 1).version, 2);
    CHECK(info_of(crasher, 20).term >= before.term);
    CHECK_EQ(info_of(crasher, 20).last, before.last);
    settle(c, 20, STORES_1_TO_3);
    compare(c, 20);
    cluster_free(c);
}

/* A store has missed a split, so its region 1 still has all keys. The only other running store leads the right half,
 * but does not lead region 1 yet. So it offers a snapshot of the right half before it can send the split. The snapshot
 * must not replace region 1. */
TEST(d06_snapshot_of_a_half_does_not_replace_the_whole_region)
{
    struct cluster *c = cluster_of(205, /* stores */ 3, /* behind_max */ 20);
    put_many(leader(c), 10);
    run_for(c, SECOND);
    /* `next` is the third store: the ids 1, 2 and 3 add up to 6 */
    struct machine *m = leader(c), *f = follower(c, 1), *next = machine(c, 6 - m->id - f->id);
    f->isolated = true;
    split_at(c, 1, "k5", 20);
    struct err e = { 0 };
    for (int i = 0; i < 100 && leader_of(c, 20) != next; i++) {
        (void)!region_transfer(leader_of(c, 20)->regions, 20, next->id, &e);
        env_timer_start(m->env, &m->kick, 0);
        run_for(c, 100 * MS);
    }
    write_until_behind(c, f, 20, "k7");
    CHECK(leader_of(c, 1) == m);
    machine_crash(m, SIM_CRASH_KILL);
    f->isolated = false;
    for (int i = 0; i < 5000; i++) {
        run_for(c, MS);
        /* region 20 never exists here before region 1 has applied the split (version 2) */
        CHECK(info_of(f, 20).id == 0 || info_of(f, 1).version == 2);
    }
    for (int i = 0; i < WAIT_STEPS && info_of(f, 20).applied < info_of(next, 20).applied; i++)
        run_for(c, 100 * MS);
    CHECK_EQ(info_of(f, 20).applied, info_of(next, 20).applied);
    CHECK(region_stats(f->regions)->snapshots_received > 0);
    CHECK_EQ(put_now(c, leader(c), "k1", "v"), ERR_OK);
    cluster_free(c);
}

/* Splits region 20 off region 1, and starts to merge it back. Returns an isolated follower: its log has the fence of
 * region 20, but not the merge. */
static struct machine *miss_merge(struct cluster *c)
{
    CHECK_EQ(put_now(c, leader(c), "k7", "v"), ERR_OK);
    split_at(c, 1, "k5", 20);
    run_for(c, SECOND);
    merge_start(c, 1, 20);
    struct machine *m = leader(c), *f = follower(c, 1);
    raft_index last_before = info_of(m, 1).last;
    /* waits until the leader has appended the merge to the log of region 1 */
    while (info_of(m, 1).last == last_before)
        run_for(c, MS / 20);
    f->isolated = true;
    return f;
}

/* A member has missed a merge, and the leader's log no longer has the entry. The member gets a snapshot of the merged
 * region, and crashes while it installs the snapshot. After the restart, its old replica of the right region must go
 * away. */
TEST(d07_snapshot_ends_the_regions_that_it_covers)
{
    for (uint64_t seed = 0; seed < 8; seed++) {
        struct cluster *c = cluster_of(210 + seed, /* stores */ 3, /* behind_max */ 20);
        struct machine *f = miss_merge(c);
        run_for(c, 100 * MS);
        write_until_behind(c, f, 1, "k1");
        CHECK(info_of(f, 20).id == 20 && info_of(f, 20).fenced);
        f->isolated = false;
        while (region_stats(f->regions)->snapshots_received == 0 && info_of(f, 20).id == 20)
            run_for(c, MS);
        run_for(c, seed * MS / 2);
        restart(f, seed % 2 == 0 ? SIM_CRASH_LOSE : SIM_CRASH_KILL);
        wait_until_removed(c, 20);
        settle(c, 1, STORES_1_TO_3);
        compare(c, 1);
        cluster_free(c);
    }
}

/* While a member is isolated, region 20 is merged into region 1, and region 30 is split off at the same key. The leader
 * of region 30 offers a snapshot before the member has applied the merge. The snapshot must wait, because the merge
 * still needs region 20. Found by flotilla sim --seed 1298972733. */
TEST(d07_snapshot_waits_for_a_merge_that_is_not_applied_yet)
{
    struct cluster *c = cluster_new(220);
    struct machine *f = miss_merge(c);
    run_for(c, 30 * SECOND);
    CHECK(info_of(f, 20).fenced && info_of(leader(c), 20).id == 0);
    split_at(c, 1, "k5", 30);
    /* After this time the leader of region 30 no longer waits until this store has applied the split, and offers a
     * snapshot. */
    run_for(c, 30 * SECOND);
    /* the member applies slowly, so that the offer arrives before the merge is applied */
    f->regions->config.apply_inline_bytes = 0;
    sim_world_set_lane_time(f->world, ENV_LANE_APPLY, 10 * SECOND, 10 * SECOND);
    f->isolated = false;
    settle(c, 30, STORES_1_TO_3);
    CHECK(!region_stats(f->regions)->store_failed);
    CHECK_EQ(info_of(f, 20).id, 0);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    compare(c, 30);
    cluster_free(c);
}

/* The other stores have merged region 20 into region 1. This store gets region 1 by a snapshot from after the merge, so
 * it never applies the merge itself. It must remove region 20 all the same. */
TEST(d07_orphan_is_removed_when_its_neighbour_is_past_the_merge)
{
    struct cluster *c = cluster_of(221, /* stores */ 3, /* behind_max */ 20);
    struct machine *f = miss_merge(c);
    run_for(c, 30 * SECOND);
    split_at(c, 1, "k5", 30);
    write_until_behind(c, f, 1, "k1");
    CHECK(info_of(f, 20).fenced);
    f->isolated = false;
    wait_until_removed(c, 20);
    settle(c, 30, STORES_1_TO_3);
    settle(c, 1, STORES_1_TO_3);
    CHECK(region_stats(f->regions)->snapshots_received >= 2);
    compare(c, 1);
    compare(c, 30);
    cluster_free(c);
}

/* A store removes its replica of the right half. A crash then undoes the split in the engine, so the store applies the
 * split again. The removed replica must not return. */
TEST(d08_repeated_split_does_not_restore_a_removed_peer)
{
    struct cluster *c = cluster_new(206);
    CHECK_EQ(put_now(c, leader(c), "k7", "v"), ERR_OK);
    split_at(c, 1, "k5", 20);
    settle(c, 20, STORES_1_TO_3);
    struct machine *f = follower(c, 20);
    uint64_t peer = info_of(f, 20).peer_id;
    change_one(c, 20, RAFT_CC_LEARNER, peer, 0);
    change_one(c, 20, RAFT_CC_REMOVE, peer, 0);
    settle(c, 20, STORES_1_TO_3 & ~bit(f));
    run_for(c, SECOND);
    restart(f, SIM_CRASH_LOSE);
    CHECK_EQ(info_of(f, 1).version, 2);
    for (int i = 0; i < 3000; i++) {
        run_for(c, MS);
        CHECK_EQ(info_of(f, 20).id, 0);
    }
    compare(c, 20);
    cluster_free(c);
}

/* A store applies a split after its peer in the right half was removed. The split must not create this peer again. In a
 * real cluster, the store slowly receives a snapshot from before the split, and meanwhile its replica of the right half
 * is created and removed. The test only adds the tombstone. */
TEST(d08_late_split_does_not_create_a_removed_peer)
{
    struct cluster *c = cluster_new(208);
    struct machine *f = follower(c, 1);
    CHECK_EQ(put_now(c, leader(c), "k7", "v"), ERR_OK);
    /* as if the right half's peer on this store was already removed; split_at() will give it this id */
    region_tombstone_add(f->regions, 20, (struct region_tombstone){ .peer = 200 + f->id - 1 });
    split_at(c, 1, "k5", 20);
    for (int i = 0; i < 3000; i++) {
        run_for(c, MS);
        CHECK_EQ(info_of(f, 20).id, 0);
    }
    /* a new peer on the same store still gets the right half */
    remove_peer(c, 20, 200 + f->id - 1);
    change_one(c, 20, RAFT_CC_LEARNER, 300, f->id);
    settle(c, 20, STORES_1_TO_3);
    compare(c, 20);
    cluster_free(c);
}

/* In the first release a peer could be removed before the split that had created it was durable. When such a store
 * starts and applies the split again, the peer must not return. */
TEST(d08_peer_removed_before_its_split_was_durable_does_not_return)
{
    struct cluster *c = cluster_new(207);
    CHECK_EQ(put_now(c, leader(c), "k7", "v"), ERR_OK);
    split_at(c, 1, "k5", 20);
    settle(c, 20, STORES_1_TO_3);
    struct machine *f = follower(c, 20);
    struct region_info right = info_of(f, 20);
    uint64_t peer = right.peer_id;
    struct storage_config storage = store_config();
    struct err e = { 0 };
    machine_crash(f, SIM_CRASH_KILL);
    machine_boot(f);
    CHECK_OK(storage_open(f->env, &storage, &f->store, &e), e);
    /* logs the removal by hand, as the first release did */
    struct storage_records *records = storage_records_new(f->store);
    CHECK_EQ(storage_records_peer_removed(records, 20, peer, right.conf_ver, right.version),
             ERR_OK);
    CHECK_OK(storage_sync(f->store, records, &e), e);
    storage_records_free(records);
    storage_close(f->store);
    machine_open(f);
    CHECK_EQ(info_of(f, 1).version, 2);
    CHECK_EQ(info_of(f, 20).id, 0);
    cluster_free(c);
}

TEST(d12_split_key_is_strictly_inside_the_region_and_in_a_namespace)
{
    static const uint64_t stores[] = { 1, 2, 3 };
    struct region_meta meta;
    region_meta_first(&meta, stores, 3);
    CHECK_EQ(buf_append(&meta.start, encoded("b")), ERR_OK);
    CHECK_EQ(buf_append(&meta.end, encoded("d")), ERR_OK);
    meta.end_unbounded = false;
    struct {
        struct bytes key;
        bool fits;
    } cases[] = { { encoded("a"), false }, { encoded("b"), false }, { encoded("b!"), true },
                  { encoded("c"), true },  { encoded("d"), false }, { encoded("e"), false } };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        /* epoch {1, 1}; the new region 20 has the three peers 4, 5 and 6 */
        struct region_split s = { 1, 1, 20, 3, { 4, 5, 6 }, cases[i].key };
        CHECK_EQ(region_split_refused(&meta, &s) == NULL, cases[i].fits);
    }
    region_meta_free(&meta);
    region_meta_first(&meta, stores, 3);
    /* a key that is shorter than the four bytes of a namespace */
    struct region_split s = { 1, 1, 20, 3, { 4, 5, 6 }, bytes_from("\0\0\1", 3) };
    CHECK_CONTAINS(region_split_refused(&meta, &s), "4-byte namespace id");
    region_meta_free(&meta);
}

/* ---- Merges ------------------------------------------------------------------------------- */

/* A left region that has given up a merge refuses a late entry of this merge. It accepts a merge with a later version
 * of the right region. */
TEST(d09_merge_that_was_given_up_is_not_done_later)
{
    static const uint64_t stores[] = { 1, 2, 3 };
    struct region_meta left;
    region_meta_first(&left, stores, 3);
    CHECK_EQ(buf_append(&left.end, encoded("m")), ERR_OK);
    left.end_unbounded = false;
    /* at epoch {1, 1}, gives up the merge with version 7 of the right region */
    struct region_fence_command refuse = { REGION_FENCE_REFUSE, 1, 1, 7 };
    CHECK(region_fence_command_refused(&left, &refuse) == NULL);
    region_fence_command_apply(&left, &refuse, /* index */ 50, /* term */ 2);
    /* at epoch {1, 2}: the right region is 20 with version 7, its fence is entry 40 of term 2 */
    struct region_merge m = { 1, 2, 20, 7, 40, 2, encoded("m"), { 0 }, true };
    CHECK_CONTAINS(region_merge_refused(&left, &m), "given up");
    m.right_version = 9;
    CHECK(region_merge_refused(&left, &m) == NULL);
    region_meta_free(&left);
}

/* One member is isolated before it gets the fence, so the merge must wait. Otherwise this member could become the
 * leader of the right region, and serve keys that already belong to the left one. */
TEST(d55_merge_waits_until_every_member_has_the_fence)
{
    struct cluster *c = cluster_new(207);
    CHECK_EQ(put_now(c, leader(c), "k7", "v"), ERR_OK);
    split_at(c, 1, "k5", 20);
    run_for(c, SECOND);
    merge_start(c, 1, 20);
    struct machine *m = leader(c), *f = follower(c, 1);
    f->isolated = true;
    for (int i = 0; i < 20; i++) {
        run_for(c, 100 * MS);
        CHECK(!info_of(m, 1).end_unbounded);
        CHECK(info_of(m, 20).fenced && !info_of(f, 20).fenced);
    }
    f->isolated = false;
    wait_until_removed(c, 20);
    settle(c, 1, STORES_1_TO_3);
    CHECK_STR(get_now(c, leader(c), "k7"), "v");
    cluster_free(c);
}

/* ---- Members ------------------------------------------------------------------------------ */

/* The region shrinks to two members, and then to one. The leader refuses to remove itself, and stays to the end. */
TEST(d16_leader_does_not_remove_itself)
{
    struct cluster *c = cluster_new(220);
    struct machine *m = leader(c);
    struct err e = { 0 };
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    for (unsigned members = MEMBERS; members > 1; members--) {
        struct region_info info = info_of(m, 1);
        struct region_peer_change demote_leader = { RAFT_CC_LEARNER, info.peer_id, 0 };
        CHECK_EQ(region_change_peers(m->regions, 1, epoch_of(&info), &demote_leader, 1, &e),
                 ERR_FAILED_PRECONDITION);
        CHECK_CONTAINS(e.msg, "transfer its leadership first");
        /* peers[0], or peers[1] if peers[0] is the leader */
        uint64_t other = info.peers[info.peers[0].id == info.peer_id].id;
        change_one(c, 1, RAFT_CC_LEARNER, other, 0);
        change_one(c, 1, RAFT_CC_REMOVE, other, 0);
        run_for(c, SECOND);
    }
    settle(c, 1, bit(m));
    CHECK_EQ(put_now(c, m, "k", "w"), ERR_OK);
    cluster_free(c);
}

/* The leader that proposed a change of peers crashes when it has just entered the joint configuration. */
TEST(d17_the_next_leader_ends_a_joint_configuration)
{
    struct cluster *c = cluster_of(221, /* stores */ 4, /* behind_max */ 0);
    struct machine *m = leader(c), *f = follower(c, 1);
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100, /* store */ 4);
    settle(c, 1, STORES_1_TO_4);
    struct region_peer_change swap[] = { { RAFT_CC_VOTER, 100, 0 }, { RAFT_CC_LEARNER, f->id, 0 } };
    struct region_info info = info_of(m, 1);
    struct err e = { 0 };
    while (region_change_peers(m->regions, 1, epoch_of(&info), swap, 2, &e) != ERR_OK)
        run_for(c, 100 * MS);
    env_timer_start(m->env, &m->kick, 0);
    while (info_of(m, 1).conf_ver == info.conf_ver)
        run_for(c, MS / 20);
    CHECK(region_find(m->regions, 1)->meta.conf.outgoing != 0); /* the configuration is joint */
    machine_crash(m, SIM_CRASH_KILL);
    struct machine *next = leader(c);
    run_for(c, 2 * SECOND);
    CHECK(region_find(next->regions, 1)->meta.conf.outgoing == 0);
    CHECK_EQ(info_of(next, 1).conf_ver, info.conf_ver + 2);
    CHECK_EQ(put_now(c, next, "k", "v"), ERR_OK);
    cluster_free(c);
}

TEST(d18_new_peer_is_a_learner_before_it_votes)
{
    struct cluster *c = cluster_of(222, /* stores */ 4, /* behind_max */ 0);
    struct machine *m = leader(c);
    struct region_info info = info_of(m, 1);
    struct region_peer_change add_voter = { RAFT_CC_VOTER, 100, 4 },
                              promote = { RAFT_CC_VOTER, 100, 0 };
    struct err e = { 0 };
    CHECK_EQ(region_change_peers(m->regions, 1, epoch_of(&info), &add_voter, 1, &e),
             ERR_INVALID_ARGUMENT);
    machine(c, 4)->isolated = true;
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100, /* store */ 4);
    info = info_of(m, 1);
    CHECK_EQ(region_change_peers(m->regions, 1, epoch_of(&info), &promote, 1, &e),
             ERR_FAILED_PRECONDITION);
    CHECK_CONTAINS(e.msg, "has not caught up");
    machine(c, 4)->isolated = false;
    change_one(c, 1, RAFT_CC_VOTER, 100, 0);
    cluster_free(c);
}

/* After a crash that loses the last writes of the engine, the members must be those that the region had at its applied
 * index. */
TEST(d19_members_and_applied_index_are_one_batch)
{
    struct cluster *c = cluster_of(223, /* stores */ 4, /* behind_max */ 0);
    struct machine *m = leader(c), *f = follower(c, 1);
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100, /* store */ 4);
    raft_index change_index = info_of(m, 1).applied;
    settle(c, 1, STORES_1_TO_4);
    struct err e = { 0 };
    restart(f, SIM_CRASH_LOSE);
    CHECK_EQ(info_of(f, 1).peer_count, info_of(f, 1).applied >= change_index ? 4 : 3);
    settle(c, 1, STORES_1_TO_4);
    /* after a flush, no crash undoes the change */
    CHECK_OK(storage_flush(f->store, &e), e);
    restart(f, SIM_CRASH_LOSE);
    CHECK(info_of(f, 1).applied >= change_index);
    CHECK_EQ(info_of(f, 1).peer_count, 4);
    cluster_free(c);
}

/* The member was isolated when it was removed, and receives no messages from the group any more. */
TEST(d22_isolated_member_learns_of_its_removal_and_is_deleted)
{
    struct cluster *c = cluster_new(224);
    struct machine *f = follower(c, 1);
    CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
    run_for(c, SECOND);
    f->isolated = true;
    change_one(c, 1, RAFT_CC_LEARNER, f->id, 0);
    change_one(c, 1, RAFT_CC_REMOVE, f->id, 0);
    run_for(c, 10 * SECOND);
    CHECK_EQ(info_of(f, 1).id, 1); /* missing messages are no proof of a removal */
    raft_term term = info_of(leader(c), 1).term;
    f->isolated = false;
    settle(c, 1, STORES_1_TO_3 & ~bit(f));
    CHECK_EQ(info_of(leader(c), 1).term, term); /* the removed member has caused no election */
    cluster_free(c);
}

/* ---- Snapshots ---------------------------------------------------------------------------- */

/* A store loses power soon after it has received a snapshot. Until the engine has made the rows durable, the snapshot's
 * file is their only durable copy on this store. So the file must still exist, and no row may be lost. */
TEST(d26_snapshot_file_stays_until_its_rows_are_durable)
{
    for (uint64_t seed = 0; seed < 8; seed++) {
        struct cluster *c = cluster_of(230 + seed, /* stores */ 3, /* behind_max */ 20);
        struct machine *f = follower(c, 1);
        put_many(leader(c), 50);
        run_for(c, SECOND);
        f->isolated = true;
        write_until_behind(c, f, 1, "k1");
        f->isolated = false;
        while (region_stats(f->regions)->snapshots_received == 0)
            run_for(c, MS);
        run_for(c, seed * 150 * MS);
        restart(f, SIM_CRASH_LOSE);
        settle(c, 1, STORES_1_TO_3);
        compare(c, 1);
        cluster_free(c);
    }
}

/* The old replica has the keys of the whole region, the snapshot only those of the left half. The old rows of the right
 * half must be deleted too. */
TEST(d27_snapshot_deletes_all_old_rows_of_its_region)
{
    struct cluster *c = cluster_of(240, /* stores */ 3, /* behind_max */ 20);
    struct machine *f = follower(c, 1);
    CHECK_EQ(put_now(c, leader(c), "k7", "old"), ERR_OK);
    run_for(c, SECOND);
    f->isolated = true;
    split_at(c, 1, "k5", 20);
    /* removes the right half's peer on `f`, so that no snapshot of region 20 replaces those rows */
    uint64_t peer = info_of(leader_of(c, 20), 20).peers[f->id - 1].id;
    change_one(c, 20, RAFT_CC_LEARNER, peer, 0);
    change_one(c, 20, RAFT_CC_REMOVE, peer, 0);
    write_until_behind(c, f, 1, "k1");
    f->isolated = false;
    settle(c, 1, STORES_1_TO_3);
    CHECK_EQ(region_stats(f->regions)->snapshots_received, 1);
    compare(c, 1);
    /* also checks that `f`, which has no replica of region 20, has no keys of this region */
    compare(c, 20);
    cluster_free(c);
}

TEST_MAIN()
