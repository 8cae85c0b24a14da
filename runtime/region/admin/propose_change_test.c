/* Changes that the leader of a region proposes: which requests are refused, and what happens after a change was lost or
 * interrupted. */
#include "testing/fixture_change.inc"

/* Makes `m` the leader of the region, isolates `m`, and lets it propose writes and a split at `key`. These entries are
 * lost: another store leads before `m` is connected again. */
static void lose_a_change(struct cluster *c, uint64_t region, struct machine *m, const char *key)
{
    static const uint64_t peers[] = { 501, 502, 503 };
    struct put p[12];
    struct err e = { 0 };
    hand_over(c, region, m);
    run_for(c, SECOND);
    m->isolated = true;
    for (unsigned i = 0; i < 12; i++) {
        put_start(m, &p[i], key, "lost", SECOND / 2);
        run_for(c, 10 * MS);
    }
    struct region_info info = info_of(m, region);
    CHECK_OK(region_split(m->regions, region, epoch_of(&info), encoded(key), /* right */ 50, peers,
                          3, &e),
             e);
    env_timer_start(m->env, &m->kick, 0);
    run_for(c, 5 * SECOND);
    (void)leader_of(c, region); /* waits until another store leads */
    m->isolated = false;
    run_for(c, 2 * SECOND);
}

TEST(change_leader_that_lost_a_change_accepts_others_when_it_leads_again)
{
    struct cluster *c = cluster_new(802);
    struct machine *m = leader(c);
    put_many(m, 5);
    lose_a_change(c, 1, m, "k5");
    hand_over(c, 1, m);
    run_for(c, 2 * SECOND);
    split_at(c, 1, "k5", 20);
    settle(c, 20, STORES_1_TO_3);
    cluster_free(c);
}

/* A store proposed a split of region 20 that was never committed. Later it leads the region again, during a merge. It
 * must still finish or cancel the merge, so that writes work again. */
TEST(change_leader_that_lost_a_change_removes_a_fence)
{
    struct cluster *c = cluster_new(803);
    struct machine *m = leader(c), *next = machine(c, m->id % MEMBERS + 1);
    put_many(m, 5);
    split_at(c, 1, "k3", 20);
    run_for(c, 2 * SECOND);
    lose_a_change(c, 20, m, "k5");
    hand_over(c, 1, next);
    hand_over(c, 20, next);
    run_for(c, SECOND);
    merge_start(c, 1, 20);
    hand_over(c, 1, m); /* the merge makes `m` lead region 20 too */
    run_for(c, 120 * SECOND);
    CHECK_EQ(put_now(c, leader_of(c, 1), "k5", "v"), ERR_OK);
    cluster_free(c);
}

/* The follower learns at the same moment that a change of peers and a later write are committed. It applies the change,
 * and then its engine hangs. It may have the longest log, so it must still be able to campaign. */
TEST(change_that_is_applied_does_not_keep_a_replica_from_campaigning)
{
    struct cluster *c = cluster_of(804, /* stores */ 4, /* behind_max */ 1000);
    struct machine *m = leader(c), *late = follower(c, 1);
    run_for(c, 2 * SECOND);
    late->isolated = true;
    change_one(c, 1, RAFT_CC_LEARNER, 104, /* store */ 4);
    put_big(c, m, 20 << 10);
    late->regions->config.apply_inline_bytes = 1 << 10; /* only the write needs the lane */
    sim_world_stall_lane(late->world, ENV_LANE_APPLY, 8 * SECOND);
    late->isolated = false;
    run_for(c, 2 * SECOND);
    CHECK_EQ(info_of(late, 1).conf_ver, info_of(m, 1).conf_ver);
    CHECK_OK(region_transfer(m->regions, 1, late->id, &(struct err){ 0 }), (struct err){ 0 });
    env_timer_start(m->env, &m->kick, 0);
    run_for(c, 2 * SECOND);
    CHECK(info_of(late, 1).leads && info_of(late, 1).applied < info_of(late, 1).committed);
    run_for(c, 10 * SECOND);
    cluster_free(c);
}

/* While a leader transfers its leadership, it cannot propose the entry that ends the joint configuration. It must do so
 * after the transfer has failed, even if no client writes then. */
TEST(change_joint_configuration_ends_after_a_failed_leader_transfer)
{
    struct cluster *c = cluster_of(805, /* stores */ 4, /* behind_max */ 0);
    struct machine *m = leader(c), *f = follower(c, 1);
    put_many(m, 10);
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100, /* store */ 4);
    settle(c, 1, STORES_1_TO_4);
    run_for(c, 2 * SECOND);
    struct region_info info = info_of(m, 1);
    struct err e = { 0 };
    struct region_peer_change swap[] = { { RAFT_CC_LEARNER, f->id, 0 }, { RAFT_CC_VOTER, 100, 0 } };
    f->isolated = true; /* so that the transfer to `f` fails */
    CHECK_OK(region_change_peers(m->regions, 1, epoch_of(&info), swap, 2, &e), e);
    CHECK_OK(region_transfer(m->regions, 1, f->id, &e), e);
    env_timer_start(m->env, &m->kick, 0);
    run_for(c, 60 * SECOND);
    CHECK(leader(c) == m);
    CHECK_EQ(info_of(m, 1).conf_ver, info.conf_ver + 2); /* joint configuration entered and left */
    CHECK_EQ(region_find(m->regions, 1)->meta.conf.outgoing, 0);
    cluster_free(c);
}

/* Region 1 has the namespaces in its rows. Each store with a replica of region 1 keeps a copy of them in memory. When
 * the store loses this replica, it must delete the copy too. */
TEST(change_store_without_region_1_forgets_the_namespaces)
{
    struct cluster *c = cluster_new(104);
    struct machine *f = follower(c, 1);
    /* 13 bytes of protobuf: the namespace has id 2, name "n" and mode "strong" */
    struct put p = { .bytes = "\x08\x02\x12\x01n\x1a\x06strong" };
    put_propose(leader(c), &p, COMMAND_NAMESPACE, p.bytes + 13, SECOND);
    wait_for(c, &p);
    CHECK_EQ(p.write.rc, ERR_OK);
    settle(c, 1, STORES_1_TO_3);
    CHECK(storage_namespace_exists(f->store, 2));
    remove_peer(c, 1, info_of(f, 1).peer_id);
    settle(c, 1, STORES_1_TO_3 & ~bit(f));
    run_for(c, SECOND);
    CHECK_EQ(region_stats(f->regions)->replicas_removed, 1);
    CHECK(!storage_namespace_exists(f->store, 2));
    cluster_free(c);
}

/* A store can have only one replica of a region. A request that adds two peers on the same store is refused as a whole,
 * and so is one that adds the same peer on two stores. */
TEST(change_adds_no_two_peers_on_one_store)
{
    struct cluster *c = cluster_of(806, /* stores */ 5, /* behind_max */ 0);
    struct machine *m = leader(c);
    struct err e = { 0 };
    struct region_peer_change same_store[] = { { RAFT_CC_LEARNER, 100, 4 },
                                               { RAFT_CC_LEARNER, 101, 4 } },
                              same_peer[] = { { RAFT_CC_LEARNER, 100, 4 },
                                              { RAFT_CC_LEARNER, 100, 5 } };
    run_for(c, 2 * SECOND);
    struct region_epoch epoch = { info_of(m, 1).conf_ver, info_of(m, 1).version };
    CHECK_EQ(region_change_peers(m->regions, 1, epoch, same_store, 2, &e), ERR_INVALID_ARGUMENT);
    CHECK_EQ(region_change_peers(m->regions, 1, epoch, same_peer, 2, &e), ERR_INVALID_ARGUMENT);
    cluster_free(c);
}

/* Once per election timeout a leader checks its quorum, and then marks all other members as inactive until they respond
 * again. A change that is requested at that moment must not be refused for lack of an active majority. */
TEST(change_is_possible_right_after_the_leader_has_counted_its_members)
{
    struct cluster *c = cluster_new(807);
    struct machine *m = leader(c);
    struct err e = { 0 };
    struct region_peer_change add = { RAFT_CC_LEARNER, 100, 4 };
    run_for(c, 3 * SECOND);
    struct region_info info = info_of(m, 1);
    for (int i = 0; i < 400; i++) {
        /* During a pause nothing is proposed: ERR_UNAVAILABLE shows that the change has passed all checks. */
        region_store_pause(m->regions, true);
        CHECK_EQ(region_change_peers(m->regions, 1, epoch_of(&info), &add, 1, &e), ERR_UNAVAILABLE);
        region_store_pause(m->regions, false);
        if (i % 40 == 0) /* so that the region does not hibernate */
            CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
        run_for(c, 5 * MS);
    }
    cluster_free(c);
}

TEST_MAIN()
