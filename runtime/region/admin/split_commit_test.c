/* One of three stores has acknowledged a split, but has not learnt that it is committed. Another one skips the split
 * with a snapshot of one half. Then the leader is lost. The two stores that are left must serve both halves. */
#include "testing/fixture_change.inc"

struct scene {
    struct cluster *c;
    struct machine *leader;  /* applies the split, and is lost */
    struct machine *unaware; /* has the split in its log */
    struct machine *behind;  /* needs snapshots */
};

/* Makes a cluster in which the store `behind` is cut off. */
static struct scene scene_new(uint64_t seed)
{
    struct scene s = { .c = cluster_of(seed, /* stores */ 3, /* behind_max */ 10) };
    put_many(leader(s.c), 10);
    run_for(s.c, 2 * SECOND);
    s.leader = leader(s.c);
    s.unaware = follower(s.c, 1);
    s.behind = third_member(s.c, s.leader, s.unaware);
    s.behind->isolated = true;
    return s;
}

/* Writes k7, and proposes to split region 30 off at k6. The store `unaware` gets `entries` more entries, and is then
 * cut off: 1 is the split, 2 also its confirmation. Returns the index of the split. */
static raft_index propose_split(struct scene *s, uint64_t region, unsigned entries)
{
    static const uint64_t peers[] = { 300, 301, 302 };
    struct err e = { 0 };
    CHECK_EQ(put_now(s->c, s->leader, "k7", "acknowledged"), ERR_OK);
    run_for(s->c, 100 * MS);
    struct region_info info = info_of(s->leader, region);
    CHECK_OK(
        region_split(s->leader->regions, region, epoch_of(&info), encoded("k6"), 30, peers, 3, &e),
        e);
    env_timer_start(s->leader->env, &s->leader->kick, 0);
    for (int i = 0; info_of(s->unaware, region).last < info.last + entries; i++) {
        CHECK(i < 100000);
        run_for(s->c, MS / 50);
    }
    s->c->lost[s->leader->id][s->unaware->id] = true;
    run_for(s->c, 100 * MS);
    s->unaware->isolated = true;
    s->c->lost[s->leader->id][s->unaware->id] = false;
    return info.last + 1;
}

/* Splits the region on the leader. The store `unaware` does not get the commit index. */
static void split_unnoticed(struct scene *s, uint64_t region)
{
    propose_split(s, region, /* entries */ 2);
    CHECK(info_of(s->leader, 30).id != 0 && info_of(s->unaware, 30).id == 0);
}

/* The same, but the leader commits at once, like one of an earlier release, and `unaware` gets no confirmation. */
static void split_unconfirmed(struct scene *s, uint64_t region)
{
    raft_index split = propose_split(s, region, /* entries */ 1);
    struct region *r = region_find(s->leader->regions, region);
    CHECK_EQ(raft_commit_known(r->raft, split, raft_term_now(r->raft)), ERR_OK);
}

/* Cuts the leader off, and checks that the others serve both halves. Then checks that all three become equal. */
static void check_without_leader(struct scene *s, uint64_t left)
{
    s->leader->isolated = true;
    s->unaware->isolated = false;
    s->c->withheld = 0;
    run_for(s->c, 60 * SECOND);
    CHECK(info_of(s->behind, left).id != 0 && info_of(s->unaware, 30).id != 0);
    CHECK_EQ(put_now(s->c, leader_of(s->c, left), "k4", "new"), ERR_OK);
    CHECK_STR(get_now(s->c, leader_of(s->c, 30), "k7"), "acknowledged");
    s->leader->isolated = false;
    settle(s->c, left, STORES_1_TO_3);
    settle(s->c, 30, STORES_1_TO_3);
    compare(s->c, left);
    compare(s->c, 30);
    cluster_free(s->c);
}

/* Lets the store `behind` return, and waits until it has the leader's version of the region. */
static void send_snapshot(struct scene *s, uint64_t region)
{
    s->behind->isolated = false;
    for (int i = 0; info_of(s->behind, region).version != info_of(s->leader, region).version; i++) {
        CHECK(i < WAIT_STEPS);
        run_for(s->c, 50 * MS);
    }
}

/* Splits region 1, and gives the store `behind` a snapshot of the left half. `withheld`: as in struct cluster. */
static struct scene scene_with_left_half(uint64_t seed, uint64_t withheld)
{
    struct scene s = scene_new(seed);
    write_until_behind(s.c, s.behind, 1, "k1");
    split_unnoticed(&s, 1);
    s.c->withheld = withheld;
    send_snapshot(&s, 1);
    return s;
}

/* Trims the logs of region 1, so that the store `unaware` needs a snapshot. */
static void trim_left_half(struct scene *s)
{
    write_and_flush(s->c, 1, "k1", s->unaware);
    CHECK(info_of(s->behind, 1).first > info_of(s->unaware, 1).last + 1);
    CHECK(info_of(s->behind, 30).id == 0);
}

/* Only the leader knows that the split is committed. So `behind` gets a snapshot from before the split. */
TEST(split_waits_until_a_majority_knows_that_it_is_committed)
{
    struct scene s = scene_new(1911);
    write_until_behind(s.c, s.behind, 1, "k1");
    raft_index split = propose_split(&s, 1, /* entries */ 1);
    CHECK_EQ(info_of(s.leader, 1).last, split + 1);
    run_for(s.c, 3 * SECOND);
    restart(s.leader, SIM_CRASH_KILL);
    CHECK_EQ(info_of(s.leader, 30).id, 0);
    s.c->withheld = 30;
    s.behind->isolated = false;
    run_for(s.c, 10 * SECOND);
    CHECK(info_of(s.behind, 30).id != 0);
    check_without_leader(&s, 1);
}

/* The first entry of its term commits the split, but does not show that to a member which has only the entries. */
TEST(next_leader_confirms_the_split)
{
    struct scene s = scene_new(1912);
    raft_index split = propose_split(&s, 1, /* entries */ 1);
    s.leader->isolated = true;
    restart(s.unaware, SIM_CRASH_LOSE);
    s.unaware->isolated = s.behind->isolated = false;
    for (int i = 0; info_of(s.unaware, 1).committed < split; i++) {
        CHECK(i < 1000000);
        run_for(s.c, MS / 20);
    }
    CHECK_EQ(info_of(s.behind, 1).last, split + 2);
    check_without_leader(&s, 1);
}

/* The proposer has the split and the first entry of a later term. That is no confirmation. */
TEST(unconfirmed_split_is_not_applied_before_a_removal)
{
    static const uint64_t peers[] = { 300, 301, 302 };
    struct scene s = scene_new(1913);
    struct region_info info = info_of(s.leader, 1);
    s.unaware->isolated = true;
    CHECK_EQ(region_split(s.leader->regions, 1, epoch_of(&info), encoded("k6"), 30, peers, 3, NULL),
             ERR_OK);
    env_timer_start(s.leader->env, &s.leader->kick, 0);
    run_for(s.c, 5 * SECOND);
    struct raft_ent first = { .term = info.term + 1, .index = info.last + 2 };
    send_message(s.leader, s.behind->id,
                 &(struct region_message){ .region_id = 1,
                                           .raft = { .type = RAFT_MSG_APP,
                                                     .from = info_of(s.behind, 1).peer_id,
                                                     .to = info.peer_id,
                                                     .term = first.term,
                                                     .index = info.last + 1,
                                                     .log_term = info.term,
                                                     .nents = 1,
                                                     .ents = &first } });
    CHECK_EQ(info_of(s.leader, 1).last, first.index);
    region_removed(s.leader->regions, 1, info.peer_id, info.conf_ver + 1);
    run_for(s.c, SECOND);
    CHECK(info_of(s.leader, 1).id == 0 && info_of(s.leader, 30).id == 0);
    cluster_free(s.c);
}

TEST(unconfirmed_split_is_applied_before_a_snapshot_of_its_term)
{
    struct scene s = scene_new(1900);
    write_until_behind(s.c, s.behind, 1, "k1");
    split_unconfirmed(&s, 1);
    s.c->withheld = 30;
    s.behind->isolated = false;
    run_for(s.c, SECOND);
    send_snapshot(&s, 1);
    trim_left_half(&s);
    check_without_leader(&s, 1);
}

TEST(missed_split_is_applied_before_a_snapshot_of_a_later_term)
{
    struct scene s = scene_with_left_half(1901, /* withheld */ 30);
    hand_over(s.c, 1, s.behind);
    trim_left_half(&s);
    check_without_leader(&s, 1);
}

TEST(missed_split_is_applied_although_all_stores_have_restarted)
{
    struct scene s = scene_with_left_half(1907, /* withheld */ 30);
    hand_over(s.c, 1, s.behind);
    trim_left_half(&s);
    s.leader->isolated = true;
    restart(s.behind, SIM_CRASH_LOSE);
    restart(s.unaware, SIM_CRASH_LOSE);
    check_without_leader(&s, 1);
}

TEST(missed_split_is_applied_although_its_leader_has_restarted)
{
    struct scene s = scene_new(1909);
    write_until_behind(s.c, s.behind, 1, "k1");
    split_unnoticed(&s, 1);
    CHECK_OK(storage_flush(s.leader->store, &(struct err){ 0 }), (struct err){ 0 });
    restart(s.leader, SIM_CRASH_KILL);
    s.c->withheld = 30;
    send_snapshot(&s, 1);
    trim_left_half(&s);
    check_without_leader(&s, 1);
}

TEST(missed_split_is_applied_although_many_leaders_have_split_again)
{
    struct scene s = scene_with_left_half(1910, /* withheld */ 30);
    for (unsigned i = 0; i < 9; i++) {
        hand_over(s.c, 1, i % 2 == 0 ? s.behind : s.leader);
        split_at(s.c, 1, (char[]){ 'k', '5', (char)('9' - i), 0 }, 40 + i);
    }
    trim_left_half(&s);
    check_without_leader(&s, 1);
}

/* The store `unaware` fetches the snapshot faster than it applies the split. */
TEST(d06_missed_split_is_applied_before_a_snapshot_although_the_log_is_slow)
{
    struct scene s = scene_with_left_half(1903, /* withheld */ 30);
    struct region_message offer;
    hand_over(s.c, 1, s.behind);
    trim_left_half(&s);
    s.leader->isolated = true;
    s.unaware->isolated = false;
    CHECK(is_sent_soon(s.behind, s.unaware->id, 1, RAFT_MSG_SNAP, &offer));
    sim_world_stall_lane(s.unaware->world, ENV_LANE_LOG, SECOND);
    check_without_leader(&s, 1);
}

TEST(missed_split_is_applied_before_the_replica_is_removed)
{
    struct scene s = scene_with_left_half(1905, /* withheld */ 30);
    hand_over(s.c, 1, s.behind);
    remove_peer(s.c, 1, info_of(s.unaware, 1).peer_id);
    s.leader->isolated = true;
    s.unaware->isolated = false;
    s.c->withheld = 0;
    run_for(s.c, 60 * SECOND);
    CHECK_EQ(info_of(s.unaware, 1).id, 0);
    CHECK_STR(get_now(s.c, leader_of(s.c, 30), "k7"), "acknowledged");
    cluster_free(s.c);
}

/* No member reports the removal. The placement driver does, and knows nothing of log entries. */
TEST(missed_split_is_applied_before_the_placement_driver_has_the_replica_deleted)
{
    struct scene s = scene_with_left_half(1914, /* withheld */ 30);
    uint64_t peer = info_of(s.unaware, 1).peer_id;
    hand_over(s.c, 1, s.behind);
    remove_peer(s.c, 1, peer);
    s.leader->isolated = true;
    for (int i = 0; i < 2; i++) {
        region_removed(s.unaware->regions, 1, peer, info_of(s.behind, 1).conf_ver);
        env_timer_start(s.unaware->env, &s.unaware->kick, 0);
        run_for(s.c, SECOND);
    }
    CHECK_EQ(info_of(s.unaware, 1).id, 0);
    s.unaware->isolated = false;
    s.c->withheld = 0;
    run_for(s.c, 20 * SECOND);
    CHECK_STR(get_now(s.c, leader_of(s.c, 30), "k7"), "acknowledged");
    cluster_free(s.c);
}

/* The store `behind` gets the right half only, so it refuses a snapshot from before the split. */
static struct scene scene_with_right_half(uint64_t seed)
{
    struct scene s = scene_new(seed);
    split_at(s.c, 1, "k3", 20);
    write_until_behind(s.c, s.behind, 1, "k1");
    hand_over(s.c, 20, s.leader);
    split_unnoticed(&s, 20);
    s.c->withheld = 20;
    send_snapshot(&s, 30);
    CHECK(info_of(s.behind, 20).id == 0);
    return s;
}

/* No snapshot of the right half is offered to that leader, as if that half had left its store. */
TEST(d06_missed_split_is_applied_by_a_leader_whose_snapshot_is_outdated)
{
    struct scene s = scene_with_right_half(280);
    s.leader->isolated = true;
    s.unaware->isolated = false;
    s.c->withheld = 30;
    run_for(s.c, 30 * SECOND);
    CHECK(info_of(s.behind, 20).id != 0);
    check_without_leader(&s, 20);
}

TEST(missed_split_is_applied_by_a_leader_that_has_restarted)
{
    struct scene s = scene_with_right_half(280);
    restart(s.unaware, SIM_CRASH_KILL);
    check_without_leader(&s, 20);
}

TEST(unconfirmed_split_is_applied_by_a_leader_whose_snapshot_is_outdated)
{
    struct scene s = scene_new(280);
    split_at(s.c, 1, "k3", 20);
    write_until_behind(s.c, s.behind, 1, "k1");
    hand_over(s.c, 20, s.leader);
    split_unconfirmed(&s, 20);
    s.c->withheld = 20;
    s.behind->isolated = false;
    run_for(s.c, SECOND);
    send_snapshot(&s, 30);
    CHECK(info_of(s.behind, 20).id == 0);
    check_without_leader(&s, 20);
}

/* Only the leader has the split. The refusals may be about another one, which a later leader has committed. */
TEST(unconfirmed_split_is_not_applied_by_a_leader_that_was_not_elected_again)
{
    static const uint64_t peers[] = { 300, 301, 302 };
    struct scene s = scene_new(1915);
    struct region_info info = info_of(s.leader, 1);
    s.unaware->isolated = true;
    CHECK_EQ(region_split(s.leader->regions, 1, epoch_of(&info), encoded("k6"), 30, peers, 3, NULL),
             ERR_OK);
    env_timer_start(s.leader->env, &s.leader->kick, 0);
    run_for(s.c, 100 * MS);
    CHECK(info_of(s.leader, 1).leads);
    for (int i = 0; i < 2; i++) {
        region_split_commit_refused(region_find(s.leader->regions, 1));
        env_timer_start(s.leader->env, &s.leader->kick, 0);
        run_for(s.c, 100 * MS);
        CHECK(!info_of(s.leader, 1).leads);
        CHECK_EQ(info_of(s.leader, 1).committed, info.last);
    }
    cluster_free(s.c);
}

/* An installation reserves the keys of the old replica too. Its version says nothing about the regions that have these
 * keys now, so their leaders must not take a refusal as proof that a split is committed. */
TEST(split_is_not_committed_because_a_member_installs_a_neighbour)
{
    static const uint64_t peers[] = { 400, 401, 402 };
    struct scene s = scene_new(1904);
    struct machine *proposer = s.leader, *other = s.unaware;
    struct err e = { 0 };
    write_until_behind(s.c, s.behind, 1, "k1");
    split_at(s.c, 1, "k6", 30);
    split_at(s.c, 1, "k3", 20); /* so region 1 has a later version than region 30 */
    hand_over(s.c, 30, proposer);
    CHECK_EQ(put_now(s.c, proposer, "k9", "old"), ERR_OK);
    other->isolated = true;
    struct region_info info = info_of(proposer, 30);
    CHECK_OK(region_split(proposer->regions, 30, epoch_of(&info), encoded("k8"), 40, peers, 3, &e),
             e);
    env_timer_start(proposer->env, &proposer->kick, 0);
    run_for(s.c, 12 * SECOND);
    s.behind->isolated = false;
    for (int i = 0; !region_install_is_busy(s.behind->regions, 1); i++) {
        CHECK(i < 1000000);
        run_for(s.c, MS / 20);
    }
    sim_world_stall_lane(s.behind->world, ENV_LANE_BULK, 8 * SECOND);
    run_for(s.c, 7 * SECOND);
    /* the two other stores have never seen the split, and put another entry in its place */
    proposer->isolated = true;
    other->isolated = false;
    run_for(s.c, 30 * SECOND);
    CHECK_EQ(put_now(s.c, other, "k9", "new"), ERR_OK);
    proposer->isolated = false;
    run_for(s.c, 30 * SECOND);
    CHECK(info_of(proposer, 40).id == 0);
    settle(s.c, 30, STORES_1_TO_3);
    compare(s.c, 30);
    cluster_free(s.c);
}

/* The leader of a right half waits ten election timeouts for stores to apply the split, but not for one that has
 * skipped it. */
TEST(right_half_is_sent_soon_after_a_snapshot_of_the_left_half)
{
    struct scene s = scene_with_left_half(1902, /* withheld */ 0);
    run_for(s.c, 4 * SECOND);
    CHECK(info_of(s.behind, 30).id != 0);
    cluster_free(s.c);
}

/* A merge waits for a right region that has stopped before it has applied its fence. So the left replica cannot apply
 * its committed entries, and they must not delay its removal. */
TEST(replica_is_removed_although_its_merge_waits_for_a_stopped_region)
{
    struct cluster *c = cluster_of(1906, /* stores */ 3, /* behind_max */ 10);
    struct raft_cc no_joint = { 0 };
    struct err e = { 0 };
    put_many(leader(c), 10);
    run_for(c, 2 * SECOND);
    split_at(c, 1, "k6", 30);
    run_for(c, 2 * SECOND);
    struct machine *m = leader_of(c, 1), *f = machine(c, m->id % 3 + 1);
    hand_over(c, 30, m);
    run_for(c, SECOND);
    struct region_info left = info_of(m, 1), right = info_of(m, 30);
    CHECK_OK(region_merge(m->regions, 1, epoch_of(&left), epoch_of(&right), &e), e);
    env_timer_start(m->env, &m->kick, 0);
    while (info_of(f, 30).last == right.last)
        run_for(c, MS / 50);
    c->lost[m->id][f->id] = true;
    run_for(c, 100 * MS);
    struct region *stopped = region_find(f->regions, 30);
    CHECK(raft_apply_conf(stopped->raft, &no_joint, NULL) != ERR_OK);
    c->lost[m->id][f->id] = false;
    run_for(c, 5 * SECOND);
    CHECK(info_of(f, 30).broken);
    CHECK_EQ(stopped->meta.fence.by, 0);
    CHECK_EQ(info_of(m, 30).id, 0);
    uint64_t peer = info_of(f, 1).peer_id;
    change_one(c, 1, RAFT_CC_LEARNER, peer, /* store */ 0);
    change_one(c, 1, RAFT_CC_REMOVE, peer, /* store */ 0);
    run_for(c, 60 * SECOND);
    CHECK_EQ(info_of(f, 1).id, 0);
    cluster_free(c);
}

TEST_MAIN()
