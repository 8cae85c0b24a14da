/* Wrong clocks of stores that have the only voter of a region. Such a store needs no other one to commit a stamp, so it
 * must find out by itself whether its clock is right. */
#include "testing/fixture_clock.inc"

/* Splits off region 20, and removes all its replicas except the one on `m`. */
static void keep_region_20_on(struct cluster *c, struct machine *m)
{
    put_many(leader(c), 10);
    run_for(c, 3 * SECOND);
    split_at(c, 1, "k5", 20);
    run_for(c, SECOND);
    hand_over(c, 20, m);
    for (unsigned i = 0; i < MEMBERS; i++)
        if (&c->machines[i] != m)
            remove_peer(c, 20, region_meta_peer(&region_find(m->regions, 20)->meta, i + 1));
    settle(c, 20, bit(m));
}

/* Removes the replica of region 1 from `m`: the last region that it shares with other stores. */
static void leave_region_1(struct cluster *c, struct machine *m, struct machine *leader)
{
    remove_peer(c, 1, region_meta_peer(&region_find(leader->regions, 1)->meta, m->id));
    for (int i = 0; i < WAIT_STEPS && info_of(m, 1).id != 0; i++)
        run_for(c, 100 * MS);
    CHECK_EQ(info_of(m, 1).id, 0);
}

/* A store's clock is an hour ahead. Then the store loses its last replica of a shared region, and keeps one region that
 * only it has. It must still not trust its clock. If it stamped writes an hour ahead, a store that later gets a replica
 * of that region would refuse its messages for an hour. */
TEST(clock_that_is_wrong_is_not_trusted_after_the_last_shared_region_has_left)
{
    for (unsigned from_the_start = 0; from_the_start < 2; from_the_start++) {
        struct cluster *c = cluster_new(16 + from_the_start);
        struct machine *m = machine(c, 1), *other = machine(c, 2);
        keep_region_20_on(c, m);
        hand_over(c, 1, other);
        if (from_the_start)
            restart_with_clock(m, (int64_t)(3600 * SECOND));
        else
            step_clock(m, (int64_t)(3600 * SECOND));
        run_for(c, 2 * SECOND);
        CHECK(is_suspect(m));
        leave_region_1(c, m, other);
        run_for(c, 3 * SECOND);
        CHECK(is_suspect(m));
        CHECK_EQ(put_now(c, m, "k7", "v"), ERR_UNAVAILABLE);
        /* after the correction it serves again, and another store accepts its region */
        step_clock(m, -(int64_t)(3600 * SECOND));
        run_for(c, 3 * SECOND);
        for (unsigned i = 0; i < 10; i++) {
            run_for(c, 50 * MS);
            CHECK(!is_suspect(m) && m->regions->clock.confirmed);
        }
        CHECK_EQ(put_now(c, m, "k7", "w"), ERR_OK);
        change_one(c, 20, RAFT_CC_LEARNER, /* peer */ 700, other->id);
        settle(c, 20, bit(m) | bit(other));
        check_has(other, "k7", "w");
        cluster_free(c);
    }
}

/* The last region that the store shares with others leaves, and then its clock jumps ahead. The store must stop serving
 * until the clock is corrected. Otherwise a client would get a stamp from the future, and send it to the other stores,
 * which would refuse all writes of that client. */
TEST(clock_that_jumps_just_after_the_last_shared_region_has_left_makes_no_stamps)
{
    struct cluster *c = cluster_new(19);
    struct machine *m = machine(c, 1), *other = machine(c, 2);
    keep_region_20_on(c, m);
    hand_over(c, 1, other);
    run_for(c, 2 * SECOND);
    leave_region_1(c, m, other);
    run_for(c, SECOND);
    CHECK_EQ(put_now(c, m, "k7", "v"), ERR_OK);
    step_clock(m, (int64_t)(1500 * SECOND));
    run_for(c, SECOND);
    CHECK(is_suspect(m));
    step_clock(m, -(int64_t)(1500 * SECOND));
    run_for(c, SECOND);
    CHECK(!is_suspect(m));
    CHECK_EQ(put_now(c, m, "k7", "w"), ERR_OK);
    CHECK(region_hlc(m->regions) < hlc_pack(env_wall(m->env) / MS + 1000, 0));
    cluster_free(c);
}

/* Afterwards `m` has only region 20, which has no other replica, and `other` leads region 1. */
static void share_no_region(struct cluster *c, struct machine *m, struct machine *other)
{
    keep_region_20_on(c, m);
    hand_over(c, 1, other);
    leave_region_1(c, m, other);
}

/* All regions of a store have their only replica there. It must compare its clock with other stores nevertheless: when
 * it starts, and while its clock is corrected in steps that are too small to count as jumps. */
TEST(clock_of_a_store_that_shares_no_region_is_compared_with_other_stores)
{
    struct cluster *c = cluster_new(18);
    struct machine *m = machine(c, 1), *other = machine(c, 2);
    share_no_region(c, m, other);
    restart_with_clock(m, (int64_t)(2 * SECOND));
    CHECK(put_now(c, m, "k7", "v") != ERR_OK);
    for (int i = 0; i < 20; i++) {
        run_for(c, 2 * SECOND);
        CHECK_EQ(is_suspect(m), i < 15); /* after 15 steps the offset is max_offset_ms */
        step_clock(m, -(int64_t)(100 * MS));
    }
    CHECK_EQ(put_now(c, m, "k7", "w"), ERR_OK);
    change_one(c, 20, RAFT_CC_LEARNER, /* peer */ 700, other->id);
    settle(c, 20, bit(m) | bit(other));
    check_has(other, "k7", "w");
    cluster_free(c);
}

/* All regions of a store have their only replica there. The store starts while it can reach no other one, so it cannot
 * compare its clock. It must serve after a few seconds, and continue to serve when its clock jumps. */
TEST(clock_of_a_store_that_is_left_alone_is_trusted_after_some_time)
{
    struct cluster *c = cluster_new(24);
    struct machine *m = machine(c, 1), *other = machine(c, 2);
    share_no_region(c, m, other);
    m->isolated = true;
    restart_with_clock(m, 0);
    run_for(c, 4 * SECOND);
    CHECK_EQ(put_now(c, m, "k7", "v"), ERR_OK);
    step_clock(m, (int64_t)(2 * SECOND));
    run_for(c, SECOND);
    CHECK(!is_suspect(m));
    CHECK_EQ(put_now(c, m, "k7", "w"), ERR_OK);
    cluster_free(c);
}

/* Starts the store with a clock that is an hour ahead, and writes to region 20, which has its only replica there.
 * Corrects the clock after ten seconds, and checks that no stamp is ahead of it. `frozen_ns`: how long the machine
 * hangs after the start. Messages that the caller has blocked in c->lost arrive again after 700 ms. */
static void check_makes_no_stamps_ahead(struct cluster *c, struct machine *m, uint64_t frozen_ns)
{
    struct put p;
    restart_with_clock(m, (int64_t)(3600 * SECOND));
    put_start(m, &p, "k7", "v", 8 * SECOND);
    if (frozen_ns > 0)
        sim_world_freeze(m->world, frozen_ns);
    run_for(c, 700 * MS);
    memset(c->lost, 0, sizeof c->lost);
    run_for(c, 10 * SECOND);
    CHECK(p.done && p.write.rc != ERR_OK);
    step_clock(m, -(int64_t)(3600 * SECOND));
    run_for(c, 3 * SECOND);
    CHECK(!is_suspect(m) && !stamps_are_ahead(m));
}

/* A store starts with a wrong clock, and its machine hangs for four seconds: longer than the wait for other clocks. No
 * answer arrives meanwhile. The store must still compare its clock before it makes stamps. */
TEST(clock_is_compared_after_a_start_although_the_machine_hangs)
{
    struct cluster *c = cluster_new(18);
    struct machine *m = machine(c, 1), *other = machine(c, 2);
    share_no_region(c, m, other);
    check_makes_no_stamps_ahead(c, m, /* frozen_ns */ 4 * SECOND);
    cluster_free(c);
}

/* A store starts with a wrong clock. One of the four other stores has the same wrong clock, and answers first. That
 * answer must not be enough to allow stamps. */
TEST(clock_is_not_confirmed_by_the_first_answer_alone)
{
    struct cluster *c = cluster_of(18, /* stores */ 5, /* behind_max */ 0);
    struct machine *m = machine(c, 1), *other = machine(c, 2);
    share_no_region(c, m, other);
    restart_with_clock(machine(c, 5), (int64_t)(3600 * SECOND));
    run_for(c, 5 * SECOND);
    for (unsigned i = 2; i < 5; i++)
        c->lost[i][1] = true; /* at first only store 5 reaches `m` */
    check_makes_no_stamps_ahead(c, m, /* frozen_ns */ 0);
    cluster_free(c);
}

/* A store starts with a clock that is an hour ahead. Only one of the four other stores answers, with the correct time.
 * That is no majority. But no store supports the wrong clock, so it must not be used for stamps. */
TEST(clock_that_the_only_answer_contradicts_makes_no_stamps)
{
    struct cluster *c = cluster_of(18, /* stores */ 5, /* behind_max */ 0);
    struct machine *m = machine(c, 1), *other = machine(c, 2);
    share_no_region(c, m, other);
    for (unsigned i = 3; i <= 5; i++)
        machine_crash(machine(c, i), SIM_CRASH_KILL);
    check_makes_no_stamps_ahead(c, m, /* frozen_ns */ 0);
    cluster_free(c);
}

/* As above, but a write brings a stamp of the wrong clock, as a pending write of an eventual namespace does. That stamp
 * must not raise the hybrid logical clock either. */
TEST(clock_that_the_only_answer_contradicts_is_not_raised_by_a_request)
{
    struct cluster *c = cluster_of(18, /* stores */ 5, /* behind_max */ 0);
    struct machine *m = machine(c, 1), *other = machine(c, 2);
    struct put p;
    share_no_region(c, m, other);
    for (unsigned i = 3; i <= 5; i++)
        machine_crash(machine(c, i), SIM_CRASH_KILL);
    restart_with_clock(m, (int64_t)(3600 * SECOND));
    run_for(c, 5 * SECOND);
    put_start(m, &p, "k7", "v", SECOND);
    wait_for(c, &p);
    /* the same write again, now with a stamp */
    p.done = false;
    p.command.client_hlc = region_hlc(m->regions);
    p.write.deadline = env_now(m->env) + SECOND;
    region_propose(m->regions, &p.write);
    wait_for(c, &p);
    CHECK(p.write.rc != ERR_OK);
    step_clock(m, -(int64_t)(3600 * SECOND));
    run_for(c, 3 * SECOND);
    CHECK(!is_suspect(m) && !stamps_are_ahead(m));
    cluster_free(c);
}

/* Store `m` starts with a wrong clock, and only `other` answers. Then `other` is removed from the region that they
 * share, and sends nothing more. `m` must still use the time that `other` has reported, and make no stamps. */
TEST(clock_that_a_former_member_has_contradicted_makes_no_stamps)
{
    struct cluster *c = cluster_of(18, /* stores */ 5, /* behind_max */ 0);
    struct machine *m = machine(c, 1), *other = machine(c, 2), *down = machine(c, 4);
    share_no_region(c, m, other);
    machine_crash(down, SIM_CRASH_KILL);
    change_one(c, 20, RAFT_CC_LEARNER, /* peer */ 700, down->id);
    change_one(c, 20, RAFT_CC_LEARNER, /* peer */ 701, other->id);
    run_for(c, 2 * SECOND);
    restart_with_clock(m, (int64_t)(3600 * SECOND));
    run_for(c, 2 * SECOND);
    struct region_info info = info_of(m, 20);
    CHECK(region_doubts_clock(m->regions));
    m->regions->clock.confirmed = true; /* and right, only for the stamp that the removal needs */
    m->regions->clock.anchor_ms -= 3600 * 1000;
    step_clock(m, -(int64_t)(3600 * SECOND));
    CHECK_EQ(region_change_peers(m->regions, 20, epoch_of(&info),
                                 &(struct region_peer_change){ RAFT_CC_REMOVE, 701, 0 }, 1, NULL),
             ERR_OK);
    step_clock(m, (int64_t)(3600 * SECOND));
    m->regions->clock.anchor_ms += 3600 * 1000;
    m->regions->clock.confirmed = false;
    run_for(c, 2 * SECOND);
    CHECK_EQ(info_of(m, 20).peer_count, info.peer_count - 1);
    CHECK(put_now(c, m, "k7", "v") != ERR_OK);
    step_clock(m, -(int64_t)(3600 * SECOND));
    machine_boot(down);
    machine_open(down);
    run_for(c, 3 * SECOND);
    CHECK_EQ(put_now(c, m, "k7", "w"), ERR_OK);
    CHECK(!stamps_are_ahead(m));
    cluster_free(c);
}

/* A cluster has a single store. Then a second one joins, and its clock is an hour behind. With two clocks nobody can
 * tell which one is wrong. The first store must continue to serve, also after a restart, after its clock was set, and
 * while the second store has a learner: it needs no other store to commit its writes. */
TEST(clock_of_the_only_store_with_voters_is_trusted_although_the_clock_of_a_second_one_is_behind)
{
    struct cluster *c = cluster_new(25);
    struct machine *m = machine(c, 1), *second = machine(c, 2);
    const uint64_t others[] = { second->id };
    /* `m` becomes a cluster of one store, and starts without knowing of any other */
    hand_over(c, 1, m);
    for (unsigned i = 2; i <= MEMBERS; i++)
        remove_peer(c, 1, region_meta_peer(&region_find(m->regions, 1)->meta, i));
    settle(c, 1, bit(m));
    machine_crash(machine(c, 3), SIM_CRASH_KILL);
    m->isolated = true;
    restart_with_clock(m, 0);
    region_store_set_others(m->regions, NULL, 0);
    run_for(c, 5 * SECOND);
    CHECK_EQ(put_now(c, m, "k", "alone"), ERR_OK);
    /* the second store joins */
    restart_with_clock(second, -(int64_t)(3600 * SECOND));
    m->isolated = false;
    for (unsigned has_learner = 0; has_learner < 2; has_learner++) {
        if (has_learner)
            change_one(c, 1, RAFT_CC_LEARNER, NEW_PEER, second->id);
        region_store_set_others(m->regions, others, 1);
        run_for(c, 5 * SECOND);
        CHECK_EQ(put_now(c, m, "k", "joined"), ERR_OK);
        restart_with_clock(m, 0);
        region_store_set_others(m->regions, others, 1);
        run_for(c, 5 * SECOND);
        CHECK_EQ(put_now(c, m, "k", "restarted"), ERR_OK);
        step_clock(m, (int64_t)SECOND); /* somebody corrects it */
        run_for(c, 2 * SECOND);
        CHECK(!is_suspect(m));
        CHECK_EQ(put_now(c, m, "k", "corrected"), ERR_OK);
    }
    cluster_free(c);
}

/* A second store joins a cluster of one store, with a clock that is three seconds behind. It gets a learner, which
 * catches up before the clocks are compared. The learner must not become a voter: the second store refuses the leader's
 * messages, so the region would have no quorum. */
TEST(clock_that_is_behind_keeps_a_learner_from_becoming_a_voter)
{
    struct cluster *c = cluster_new(26);
    struct machine *m = machine(c, 1), *second = machine(c, 2);
    struct region_peer_change change = { .kind = RAFT_CC_VOTER, .peer = NEW_PEER };
    struct err e = { 0 };
    /* `m` becomes a cluster of one store */
    hand_over(c, 1, m);
    for (unsigned i = 2; i <= MEMBERS; i++)
        remove_peer(c, 1, region_meta_peer(&region_find(m->regions, 1)->meta, i));
    settle(c, 1, bit(m));
    restart_with_clock(second, -(int64_t)(3 * SECOND));
    run_for(c, 5 * SECOND);
    change_one(c, 1, RAFT_CC_LEARNER, NEW_PEER, second->id);
    for (unsigned i = 0; i < 200; i++) {
        run_for(c, 10 * MS);
        struct region_info info = info_of(m, 1);
        struct region_epoch epoch = { info.conf_ver, info.version };
        CHECK_EQ(region_change_peers(m->regions, 1, epoch, &change, 1, &e),
                 ERR_FAILED_PRECONDITION);
    }
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    /* with a correct clock, the learner may become a voter */
    step_clock(second, (int64_t)(3 * SECOND));
    run_for(c, 5 * SECOND);
    change_one(c, 1, RAFT_CC_VOTER, NEW_PEER, /* store */ 0);
    CHECK_EQ(put_now(c, m, "k", "w"), ERR_OK);
    cluster_free(c);
}

/* Two stores with correct clocks join a cluster of one store, whose clock is three seconds ahead. Nobody else has its
 * data, so it must continue to serve. */
TEST(clock_of_the_only_store_is_trusted_although_two_new_ones_have_another_time)
{
    struct cluster *c = cluster_new(27);
    struct machine *m = machine(c, 1);
    /* `m` becomes a cluster of one store, and starts alone with its wrong clock */
    hand_over(c, 1, m);
    for (unsigned i = 2; i <= MEMBERS; i++)
        remove_peer(c, 1, region_meta_peer(&region_find(m->regions, 1)->meta, i));
    settle(c, 1, bit(m));
    m->isolated = true;
    restart_with_clock(m, (int64_t)(3 * SECOND));
    run_for(c, 5 * SECOND);
    /* the other two join, and get learners */
    m->isolated = false;
    for (unsigned i = 2; i <= MEMBERS; i++) {
        run_for(c, 10 * SECOND);
        CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
        change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 42 + i, /* store */ i);
    }
    run_for(c, 10 * SECOND);
    CHECK_EQ(put_now(c, m, "k", "w"), ERR_OK);
    /* after the clock of `m` is corrected, they can become voters */
    step_clock(m, -(int64_t)(3 * SECOND));
    run_for(c, 10 * SECOND);
    for (unsigned i = 2; i <= MEMBERS; i++)
        change_one(c, 1, RAFT_CC_VOTER, /* peer */ 42 + i, /* store */ 0);
    CHECK_EQ(put_now(c, m, "k", "x"), ERR_OK);
    cluster_free(c);
}

/* An empty store is isolated, and its clock is an hour ahead: from its start, or only after it has forgotten the clocks
 * of the others. A call of a procedure asks it for a stamp. With that stamp, the others would refuse it for an hour. */
TEST(store_without_regions_does_not_trust_its_clock_while_it_is_isolated)
{
    for (int jumps_later = 0; jumps_later < 2; jumps_later++) {
        struct cluster *c = cluster_of(12, /* stores */ 4, /* behind_max */ 0);
        struct machine *m = machine(c, 4);
        uint64_t stamp;
        run_for(c, 5 * SECOND);
        m->isolated = true;
        if (jumps_later) {
            run_for(c, 90 * SECOND);
            step_clock(m, (int64_t)(3600 * SECOND));
        } else {
            restart_with_clock(m, (int64_t)(3600 * SECOND));
        }
        run_for(c, 10 * SECOND);
        /* a clock that was confirmed before its jump goes on by the steady clock */
        CHECK_EQ(region_hlc_next(m->regions, &stamp), jumps_later);
        step_clock(m, -(int64_t)(3600 * SECOND));
        m->isolated = false;
        change_one(c, 1, RAFT_CC_LEARNER, NEW_PEER, /* store */ 4);
        run_for(c, 10 * SECOND);
        CHECK_EQ(region_stats(m->regions)->regions, 1);
        CHECK(region_hlc_next(m->regions, &stamp) && !stamps_are_ahead(m));
        cluster_free(c);
    }
}

/* A continuous backup must not make such a store save its wrong time either. */
TEST(store_without_regions_saves_no_stamp_for_a_continuous_backup)
{
    struct cluster *c = cluster_of(12, /* stores */ 4, /* behind_max */ 0);
    struct machine *m = machine(c, 4);
    m->isolated = true;
    restart_with_clock(m, (int64_t)(3600 * SECOND));
    region_change_log_keep(m->regions);
    run_for(c, 10 * SECOND);
    m->isolated = false;
    restart_with_clock(m, 0);
    CHECK(!stamps_are_ahead(m));
    cluster_free(c);
}

TEST_MAIN()
