/* Hibernating regions, and replicas that miss changes meanwhile. */
#include "testing/fixture_change.inc"

/* Returns a cluster in which all replicas hibernate. Region 1 has a learner, peer 100, on store 4. */
static struct cluster *cluster_with_learner(uint64_t seed)
{
    struct cluster *c = cluster_of(seed, /* stores */ 4, /* behind_max */ 0);
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100, /* store */ 4);
    settle(c, 1, STORES_1_TO_4);
    put_many(leader(c), 10);
    /* store 4 also gets a replica of region 20, so it still receives heartbeats after it has lost region 1 */
    split_at(c, 1, "k5", 20);
    run_for(c, 30 * SECOND);
    CHECK(info_of(leader(c), 1).asleep && info_of(machine(c, 4), 1).asleep);
    return c;
}

/* A learner restarts while its region hibernates. It does not campaign, and the leader sends no messages, but the
 * learner must find the leader. */
TEST(heartbeat_restarted_learner_finds_its_hibernating_leader)
{
    struct cluster *c = cluster_with_learner(809);
    struct machine *m = leader(c), *f = machine(c, 4);
    restart(f, SIM_CRASH_LOSE);
    run_for(c, 60 * SECOND);
    CHECK_EQ(info_of(f, 1).applied, info_of(m, 1).applied);
    CHECK_EQ(info_of(f, 1).leader_store, m->id);
    cluster_free(c);
}

/* A replica is removed while its store is isolated and the region hibernates. The store is isolated for less than an
 * election timeout, so no other store considers it lost. A new peer on the same store must replace the old replica. */
TEST(heartbeat_hibernating_replica_that_was_removed_is_replaced_by_the_next_peer)
{
    struct cluster *c = cluster_with_learner(810);
    struct machine *f = machine(c, 4);
    f->isolated = true;
    change_one(c, 1, RAFT_CC_REMOVE, /* peer */ 100, /* store */ 0);
    run_for(c, 200 * MS);
    f->isolated = false;
    run_for(c, 120 * SECOND);
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 101, /* store */ 4);
    run_for(c, 120 * SECOND);
    CHECK_EQ(info_of(f, 1).peer_id, 101);
    cluster_free(c);
}

TEST(heartbeat_hibernating_leader_does_not_count_on_a_silent_voter)
{
    struct cluster *c = cluster_of(820, /* stores */ 3, /* behind_max */ 0);
    struct machine *m = leader(c), *silent = machine(c, m->id % 3 + 1);
    struct region_peer_change demote_other = { RAFT_CC_LEARNER, silent->id % 3 + 1, 0 };
    run_for(c, 30 * SECOND);
    silent->isolated = true;
    run_for(c, 3 * SECOND);
    struct region_info info = info_of(m, 1);
    CHECK(info.asleep);
    CHECK_EQ(region_change_peers(m->regions, 1, epoch_of(&info), &demote_other, 1, NULL),
             ERR_FAILED_PRECONDITION);
    cluster_free(c);
}

/* The voter's store may be one that a rule forbids, so its rows must not stay there for an hour. */
TEST(heartbeat_hibernating_voter_finds_the_removal_that_a_broken_connection_has_lost)
{
    struct cluster *c = cluster_with_learner(814);
    struct machine *f = machine(c, 4);
    change_one(c, 1, RAFT_CC_VOTER, /* peer */ 100, /* store */ 4);
    run_for(c, 30 * SECOND);
    f->isolated = true;
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100, /* store */ 4);
    change_one(c, 1, RAFT_CC_REMOVE, /* peer */ 100, /* store */ 0);
    run_for(c, 200 * MS);
    f->isolated = false;
    region_store_unreachable(f->regions, leader(c)->id);
    CHECK(info_of(f, 1).asleep);
    run_for(c, 70 * SECOND);
    CHECK_EQ(info_of(f, 1).id, 0);
    cluster_free(c);
}

/* Returns a cluster in which store 4 has a hibernating replica of region 20. That replica was removed while its store
 * was isolated, and then the region was merged into its neighbour. So no leader of the region is left that could report
 * the removal to the store. */
static struct cluster *cluster_with_forgotten_replica(uint64_t seed)
{
    struct cluster *c = cluster_with_learner(seed);
    struct machine *f = machine(c, 4);
    change_one(c, 1, RAFT_CC_REMOVE, /* peer */ 100, /* store */ 0);
    /* store 4 keeps a replica of region 30, so it still receives heartbeats when its replica of region 20 is removed */
    split_at(c, 20, "k7", 30);
    run_for(c, 30 * SECOND);
    CHECK(info_of(f, 1).id == 0 && info_of(f, 20).asleep && info_of(f, 30).asleep);
    f->isolated = true;
    change_one(c, 20, RAFT_CC_REMOVE, info_of(f, 20).peer_id, 0);
    run_for(c, 200 * MS);
    f->isolated = false;
    merge_start(c, 1, 20);
    run_for(c, 60 * SECOND);
    CHECK_EQ(info_of(leader_of(c, 1), 20).id, 0);
    CHECK(info_of(f, 20).asleep);
    return c;
}

TEST(heartbeat_hibernating_replica_that_was_removed_before_a_merge_is_deleted)
{
    struct cluster *c = cluster_with_forgotten_replica(811);
    struct machine *f = machine(c, 4);
    /* a learner wakes up after five minutes, and checks whether it is still a member */
    run_for(c, 310 * SECOND);
    CHECK_EQ(info_of(f, 20).id, 0);
    CHECK_EQ(info_of(f, 30).id, 30);
    cluster_free(c);
}

/* Store 4 has a hibernating replica of region 20, which no longer exists. The other stores restart, which wakes the
 * replica. They must remember that region 20 has ended, and tell store 4, so that it deletes the replica. */
TEST(heartbeat_hibernating_replica_of_a_merged_region_is_deleted_after_a_restart_of_the_others)
{
    struct cluster *c = cluster_with_forgotten_replica(811);
    for (unsigned id = 1; id <= MEMBERS; id++)
        restart(machine(c, id), SIM_CRASH_LOSE);
    run_for(c, 10 * SECOND);
    CHECK_EQ(info_of(machine(c, 4), 20).id, 0);
    CHECK_EQ(info_of(machine(c, 4), 30).id, 30);
    cluster_free(c);
}

/* Replicas that wake up to find out whether they are still members must find their leader, hold no election, and sleep
 * again. */
TEST(heartbeat_replicas_that_wake_up_keep_their_leader)
{
    struct cluster *c = cluster_with_learner(812);
    struct machine *m = leader(c);
    raft_term term = info_of(m, 1).term;
    uint64_t messages_before = m->regions->stats.messages_in;
    unsigned seconds_asleep = 0;
    for (unsigned i = 0; i < c->count; i++)
        c->machines[i].regions->config.limits.asleep_ticks = 100;
    for (int i = 0; i < 100; i++) {
        run_for(c, SECOND);
        seconds_asleep += info_of(m, 1).asleep;
    }
    CHECK(m->regions->stats.messages_in > messages_before);
    CHECK_EQ(info_of(m, 1).term, term);
    CHECK(leader(c) == m && seconds_asleep > 80);
    cluster_free(c);
}

/* The learner never campaigns, so its store's return must wake the leader. */
TEST(heartbeat_region_hibernates_beside_lost_stores_until_they_are_back)
{
    struct cluster *c = cluster_with_learner(813);
    struct machine *m = leader(c), *f = follower(c, 1), *learner = machine(c, 4);
    f->isolated = learner->isolated = true;
    CHECK_EQ(put_now(c, m, "a", "1"), ERR_OK);
    run_for(c, 10 * SECOND);
    CHECK(info_of(m, 1).asleep && info_of(third_member(c, m, f), 1).asleep);
    uint64_t before = m->regions->stats.messages_out;
    CHECK_EQ(put_now(c, m, "a", "2"), ERR_OK);
    run_for(c, 10 * SECOND);
    /* to three members: the entry, its commit, two heartbeats, SLEEP and the size */
    CHECK(m->regions->stats.messages_out - before <= 3 * 6);
    write_and_flush(c, 1, "a", /* away */ NULL);
    learner->isolated = false;
    run_for(c, SECOND);
    CHECK_EQ(info_of(learner, 1).applied, info_of(m, 1).applied);
    f->isolated = false;
    settle(c, 1, STORES_1_TO_4);
    CHECK_EQ(f->regions->stats.snapshots_received, 0);
    cluster_free(c);
}

TEST(heartbeat_learner_that_was_added_on_a_lost_empty_store_gets_its_snapshot)
{
    struct cluster *c = cluster_of(814, /* stores */ 4, /* behind_max */ 0);
    region_store_set_others(machine(c, 4)->regions, NULL, 0); /* it sends nothing unasked */
    machine(c, 4)->isolated = true;
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100, /* store */ 4);
    run_for(c, 30 * SECOND);
    CHECK(info_of(leader(c), 1).asleep);
    machine(c, 4)->isolated = false;
    settle(c, 1, STORES_1_TO_4);
    cluster_free(c);
}

/* A voter campaigns, and a learner asks whether it is still a member. Both wake only the followers. */
TEST(heartbeat_member_that_is_cut_off_from_the_leader_alone_causes_no_election)
{
    for (unsigned i = 0; i < 4; i++) {
        struct cluster *c = cluster_with_learner(815 + i);
        struct machine *m = leader(c), *cut = i < 2 ? follower(c, 1) : machine(c, 4);
        raft_term term = info_of(m, 1).term;
        c->lost[cut->id][m->id] = true;
        c->lost[m->id][cut->id] = i % 2 == 0;
        for (unsigned k = 0; k < 10; k++) {
            if (k >= 3) /* at first the member lacks no entry */
                CHECK_EQ(put_now(c, m, "a", "1"), ERR_OK);
            run_for(c, 4 * SECOND);
            CHECK_EQ(info_of(m, 1).term, term);
        }
        c->lost[cut->id][m->id] = c->lost[m->id][cut->id] = false;
        settle(c, 1, STORES_1_TO_4);
        cluster_free(c);
    }
}

TEST_MAIN()
