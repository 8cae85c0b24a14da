/* Tests that a leadership transfer does not keep requests waiting, also if it cannot succeed. */
#include "merge.h"
#include "testing/fixture_change.inc"

#define SHORT_NS (200 * MS) /* much less than an election timeout */

/* Checks that `m` still leads region 1, and finishes a write soon. */
static void check_writes_go_on(struct cluster *c, struct machine *m)
{
    uint64_t began = env_now(m->env);
    run_for(c, 20 * MS);
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    CHECK(env_now(m->env) - began < SHORT_NS);
}

/* Starts a transfer of region 1. */
static err_t transfer(struct machine *from, const struct machine *to)
{
    env_timer_start(from->env, &from->kick, 0);
    return region_transfer(from->regions, 1, to->id, NULL);
}

/* Hands the leaderships of `m` over as a stopping node does, but only for a short time. */
static void stop_leading(struct cluster *c, struct machine *m)
{
    for (uint64_t ns = 0; ns < SHORT_NS && region_store_hand_over(m->regions) > 0; ns += 10 * MS) {
        env_timer_start(m->env, &m->kick, 0);
        run_for(c, 10 * MS);
    }
}

/* Returns a cluster whose stores have been running for a while. Region 1 is awake. */
static struct cluster *busy_cluster(uint64_t seed)
{
    struct cluster *c = cluster_new(seed);
    run_for(c, 3 * SECOND);
    CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
    run_for(c, 20 * MS);
    return c;
}

TEST(transfer_to_a_stopped_store_is_refused)
{
    struct cluster *c = busy_cluster(1);
    struct machine *m = leader(c), *f = follower(c, 1);
    machine_crash(f, SIM_CRASH_LOSE);
    CHECK_EQ(transfer(m, f), ERR_UNAVAILABLE);
    check_writes_go_on(c, m);
    cluster_free(c);
}

TEST(transfer_ends_when_the_connection_to_its_target_breaks)
{
    struct cluster *c = busy_cluster(2);
    struct machine *m = leader(c), *f = follower(c, 1);
    CHECK_EQ(transfer(m, f), ERR_OK);
    machine_crash(f, SIM_CRASH_LOSE);
    region_store_unreachable(m->regions, f->id);
    check_writes_go_on(c, m);
    cluster_free(c);
}

TEST(transfer_is_declined_by_a_store_that_has_just_started)
{
    struct cluster *c = busy_cluster(3);
    struct machine *m = leader(c), *f = follower(c, 1);
    restart(f, SIM_CRASH_LOSE);
    CHECK_EQ(transfer(m, f), ERR_OK);
    check_writes_go_on(c, m);
    cluster_free(c);
}

TEST(transfer_is_declined_by_a_store_that_is_stopping)
{
    struct cluster *c = busy_cluster(4);
    struct machine *m = leader(c), *f = follower(c, 1);
    CHECK_EQ(region_store_hand_over(f->regions), 0);
    CHECK_EQ(transfer(m, f), ERR_OK);
    check_writes_go_on(c, m);
    cluster_free(c);
}

/* Five stores share region 1. Region 20 is on three of them, and the clocks of two of these jump ahead. The leadership
 * of region 20 must end up on the third store, whose clock is right. */
TEST(transfer_is_declined_by_a_store_whose_clock_is_wrong)
{
    for (uint64_t fit = 1; fit <= MEMBERS; fit++) {
        struct cluster *c = cluster_of(14, /* stores */ 5, /* behind_max */ 0);
        split_at(c, 1, "k5", 20);
        for (uint64_t store = 4; store <= 5; store++)
            change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100 + store, store);
        hand_over(c, 20, machine(c, fit % MEMBERS + 1));
        run_for(c, 3 * SECOND);
        for (uint64_t store = 1; store <= MEMBERS; store++)
            if (store != fit)
                sim_world_step_wall(machine(c, store)->world, (int64_t)(3600 * SECOND));
        run_for(c, 30 * SECOND);
        CHECK_EQ(put_now(c, machine(c, fit), "k7", "v"), ERR_OK);
        cluster_free(c);
    }
}

/* The engine of a follower hangs, and a little later that of the leader. The leadership must end up on the third
 * store. */
TEST(transfer_is_declined_by_a_store_whose_engine_hangs)
{
    for (uint64_t store = 1; store <= MEMBERS; store++) {
        struct cluster *c = busy_cluster(15);
        struct machine *m = machine(c, store % MEMBERS + 1), *fit = machine(c, store);
        struct put p;
        struct buf body = { 0 };
        hand_over(c, 1, m);
        sim_world_stall_lane(third_member(c, m, fit)->world, ENV_LANE_APPLY, 90 * SECOND);
        put_big(c, m, 100 << 10); /* too much to be applied on the loop thread */
        run_for(c, 3 * SECOND);
        sim_world_stall_lane(m->world, ENV_LANE_APPLY, 90 * SECOND);
        big_start(m, &p, &body, 100 << 10);
        run_for(c, 60 * SECOND);
        CHECK_EQ(put_now(c, fit, "k", "v"), ERR_OK);
        run_for(c, 40 * SECOND);
        buf_free(&body);
        cluster_free(c);
    }
}

/* One of the two followers has just restarted, or is down. The stopping leader must transfer to the other one. Both
 * cases are tested with each follower. */
TEST(transfer_of_a_stopping_store_finds_the_follower_that_can_lead)
{
    for (unsigned round = 0; round < 4; round++) {
        struct cluster *c = busy_cluster(5);
        struct machine *m = leader(c), *first = follower(c, 1), *second = third_member(c, m, first);
        struct machine *unfit = round % 2 ? first : second, *fit = third_member(c, m, unfit);
        if (round < 2)
            restart(unfit, SIM_CRASH_LOSE);
        else
            machine_crash(unfit, SIM_CRASH_LOSE);
        stop_leading(c, m);
        CHECK_EQ(info_of(fit, 1).leader_store, fit->id);
        cluster_free(c);
    }
}

/* A transfer keeps its target while the handover is repeated, and if the connection to another store breaks. */
TEST(transfer_that_is_under_way_goes_on)
{
    struct cluster *c = busy_cluster(12);
    struct machine *m = leader(c), *f = follower(c, 1), *other = third_member(c, m, f);
    struct raft_status status;
    CHECK_EQ(transfer(m, f), ERR_OK);
    region_store_unreachable(m->regions, other->id);
    for (int i = 0; i < 3; i++) {
        raft_status(region_find(m->regions, 1)->raft, &status);
        CHECK_EQ(status.transferee, info_of(f, 1).peer_id);
        CHECK_EQ(region_store_hand_over(m->regions), 1);
    }
    cluster_free(c);
}

/* Both followers decline, so the leader tries them again. */
TEST(transfer_of_a_stopping_store_is_repeated_after_all_have_declined)
{
    struct cluster *c = busy_cluster(13);
    struct machine *m = leader(c), *f = follower(c, 1);
    restart(f, SIM_CRASH_LOSE);
    restart(third_member(c, m, f), SIM_CRASH_LOSE);
    stop_leading(c, m);
    CHECK_EQ(region_store_hand_over(m->regions), 1);
    cluster_free(c);
}

/* TIMEOUT_NOW from a former leader arrives late at a store that is stopping. It must not disturb the current leader. */
TEST(transfer_of_an_older_term_is_ignored_by_a_store_that_is_stopping)
{
    struct cluster *c = busy_cluster(7);
    struct machine *old = leader(c), *m = follower(c, 1), *f = third_member(c, old, m);
    struct region_info before = info_of(old, 1);
    hand_over(c, 1, m);
    machine_crash(old, SIM_CRASH_LOSE);
    CHECK_EQ(region_store_hand_over(f->regions), 0);
    send_message(f, old->id,
                 &(struct region_message){ .region_id = 1,
                                           .conf_ver = before.conf_ver,
                                           .version = before.version,
                                           .raft = { .type = RAFT_MSG_TIMEOUT_NOW,
                                                     .from = before.peer_id,
                                                     .to = info_of(f, 1).peer_id,
                                                     .term = before.term } });
    check_writes_go_on(c, m);
    cluster_free(c);
}

/* The stopping leader has four followers. Two of them are stopping too, and decline. It must find one that accepts. */
TEST(transfer_of_a_stopping_store_tries_every_voter)
{
    struct cluster *c = cluster_of(8, /* stores */ 5, /* behind_max */ 0);
    for (uint64_t store = 4; store <= 5; store++) {
        change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100 + store, store);
        run_for(c, SECOND);
        change_one(c, 1, RAFT_CC_VOTER, /* peer */ 100 + store, store);
    }
    settle(c, 1, STORES_1_TO_5);
    struct machine *m = leader(c);
    CHECK_EQ(region_store_hand_over(machine(c, 4)->regions), 0);
    CHECK_EQ(region_store_hand_over(machine(c, 5)->regions), 0);
    stop_leading(c, m);
    CHECK(!info_of(m, 1).leads);
    cluster_free(c);
}

/* The leader has transferred the leadership to a follower before, and got it back. The other follower lacks entries.
 * When the leader stops, it must choose the first follower again, although it has tried that one before. */
TEST(transfer_of_a_stopping_store_begins_with_the_longest_log)
{
    struct cluster *c = busy_cluster(9);
    struct machine *m = leader(c);
    region_store_transfer_leaders(m->regions);
    env_timer_start(m->env, &m->kick, 0);
    run_for(c, SHORT_NS);
    struct machine *fit = leader(c), *behind = third_member(c, m, fit);
    hand_over(c, 1, m);
    behind->isolated = true;
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    stop_leading(c, m);
    CHECK_EQ(info_of(fit, 1).leader_store, fit->id);
    cluster_free(c);
}

/* The leader starts a transfer to `unfit`, which has just started or is stopping, and then a transfer to `fit`. The
 * refusal of `unfit` arrives during the second transfer, and must not cancel it. */
TEST(transfer_is_not_ended_by_the_target_of_an_earlier_one)
{
    for (unsigned round = 0; round < 2; round++) {
        struct cluster *c = busy_cluster(10);
        struct machine *m = leader(c), *unfit = follower(c, 1), *fit = third_member(c, m, unfit);
        c->in_order = true;
        c->lost[unfit->id][fit->id] = true; /* so `fit` needs the vote of `m` */
        if (round == 0)
            restart(unfit, SIM_CRASH_LOSE);
        else
            CHECK_EQ(region_store_hand_over(unfit->regions), 0);
        CHECK_EQ(transfer(m, unfit), ERR_OK);
        run_for(c, MS / 10);
        CHECK_EQ(transfer(m, fit), ERR_OK);
        run_for(c, SHORT_NS);
        CHECK_EQ(info_of(fit, 1).leader_store, fit->id);
        cluster_free(c);
    }
}

/* A store gets a leadership as soon as it may, one election timeout after its start, and splits the region. It
 * must become the leader of the right half at once. */
TEST(transfer_to_a_new_store_does_not_delay_the_election_after_a_split)
{
    struct cluster *c = busy_cluster(6);
    struct machine *f = follower(c, 1);
    restart(f, SIM_CRASH_LOSE);
    hand_over(c, 1, f);
    split_at(c, 1, "k5", 20);
    run_for(c, SHORT_NS);
    CHECK_EQ(info_of(f, 20).leader_store, f->id);
    cluster_free(c);
}

/* A store restarts with a right half whose term is still 0. This replica must not vote at first: it may have promised a
 * leader not to vote, and crashed before it wrote that leader's term. */
TEST(transfer_right_half_without_a_term_does_not_vote_just_after_a_restart)
{
    struct cluster *c = busy_cluster(11);
    struct machine *m = leader(c), *f = follower(c, 1);
    struct region_info left = info_of(m, 1);
    struct region_message response;
    const uint64_t peers[MEMBERS] = { 201, 202, 203 };
    third_member(c, m, f)->isolated = true;
    CHECK_EQ(region_split(m->regions, 1, epoch_of(&left), encoded("k5"), 20, peers, MEMBERS, NULL),
             ERR_OK);
    env_timer_start(m->env, &m->kick, 0);
    while (info_of(m, 20).id == 0)
        CHECK(sim_world_turn(m->world));
    c->lost[f->id][m->id] = true; /* so no election of the right half begins a term */
    run_for(c, SHORT_NS);
    f->isolated = true;
    restart(f, SIM_CRASH_LOSE);
    c->lost[f->id][m->id] = false;
    struct region_info right = info_of(f, 20);
    CHECK(right.id == 20 && right.term == 0);
    struct region_message request = { .region_id = 20,
                                      .conf_ver = right.conf_ver,
                                      .version = right.version,
                                      .raft = { .type = RAFT_MSG_PREVOTE,
                                                .from = info_of(m, 20).peer_id,
                                                .to = right.peer_id,
                                                .term = 1,
                                                .index = right.last,
                                                .log_term = right.last_term } };
    deliver(f, m->id, &request);
    CHECK(!is_sent_soon(f, m->id, 20, RAFT_MSG_PREVOTE_RESP, &response));
    run_for(c, SHORT_NS);
    deliver(f, m->id, &request);
    CHECK(is_sent_soon(f, m->id, 20, RAFT_MSG_PREVOTE_RESP, &response));
    cluster_free(c);
}

/* A policy wants the two leaders on different stores, and asks for that more often than a merge takes its steps. It
 * moves the leader of the right region, or of the left one. The merge must still end. Found by flotilla sim. */
TEST(transfers_do_not_keep_a_merge_from_ending)
{
    for (unsigned moves_left = 0; moves_left < 2; moves_left++) {
        struct cluster *c = cluster_new(1715);
        put_many(leader(c), 10);
        run_for(c, 3 * SECOND);
        split_at(c, 1, "k5", 20);
        run_for(c, 3 * SECOND);
        struct machine *m = leader_of(c, 1), *f = follower(c, 1);
        merge_start(c, 1, 20);
        (void)!region_transfer(m->regions, 20, f->id, NULL); /* as an election would */
        for (int i = 0; i < 30 * 100 && info_of(m, 20).id != 0; i++) {
            run_for(c, 10 * MS);
            for (uint64_t id = 1; id <= MEMBERS; id++) {
                struct machine *both = machine(c, id);
                uint64_t region = moves_left ? 1 : 20, to = id % MEMBERS + 1;
                if (info_of(both, 1).leads && info_of(both, 20).leads &&
                    region_merge_check_transfer(both->regions, region, to, NULL) == ERR_OK)
                    (void)!region_transfer(both->regions, region, to, NULL);
                env_timer_start(both->env, &both->kick, 0);
            }
        }
        CHECK_EQ(info_of(m, 20).id, 0);
        CHECK_EQ(region_merge_check_transfer(m->regions, 1, f->id, NULL), ERR_OK);
        CHECK_EQ(put_now(c, leader_of(c, 1), "k7", "new"), ERR_OK);
        cluster_free(c);
    }
}

/* A leader has lost the right region of a merge, and the clocks of both other stores are wrong. One of them must lead
 * all the same, until it has sent the snapshot. */
TEST(store_with_a_wrong_clock_sends_the_rows_that_a_merge_lacks)
{
    struct cluster *c = cluster_of(812, MEMBERS, /* behind_max */ 50);
    put_many(leader(c), 10);
    split_at(c, 1, "k5", 20);
    run_for(c, 10 * SECOND); /* the stores compare their clocks */
    struct machine *m = leader_of(c, 1), *f = follower(c, 1);
    struct put blocker;
    hand_over(c, 20, m);
    m->regions->config.apply_inline_bytes = 0; /* all entries are applied in the APPLY lane */
    merge_start(c, 1, 20);
    for (int i = 0; i < 1000 && !info_of(m, 20).fenced; i++)
        run_for(c, MS);
    /* a write blocks the APPLY lane, so that the leader proposes the merge but cannot apply it */
    sim_world_stall_lane(m->world, ENV_LANE_APPLY, 2 * SECOND);
    put_start(m, &blocker, "k1", "v", 10 * SECOND);
    for (int i = 0; i < 100 && info_of(f, 20).id != 0; i++)
        run_for(c, 10 * MS);
    region_remove(region_find(m->regions, 20), REGION_ENDED);
    sim_world_stall_lane(m->world, ENV_LANE_BULK, 8 * SECOND); /* delays the snapshot */
    for (uint64_t id = 1; id <= MEMBERS; id++)
        if (id != m->id)
            sim_world_step_wall(machine(c, id)->world, (int64_t)(id * 3600 * SECOND));

    run_for(c, 3 * SECOND);
    CHECK_EQ(region_stats(m->regions)->missing_regions, 1);
    uint64_t term = info_of(f, 1).term;
    run_for(c, 3 * SECOND);
    CHECK_EQ(info_of(f, 1).term, term); /* `m` does not take the leadership back yet */
    run_for(c, 20 * SECOND);
    CHECK(region_stats(f->regions)->clock_suspect && leader_of(c, 1) == m);
    CHECK_EQ(put_now(c, m, "k7", "new"), ERR_OK);
    cluster_free(c);
}

TEST_MAIN()

/* The old leader in the middle of a transfer, with a write from before it was deposed and a read from after that. */
struct deposed {
    struct cluster *c;
    struct machine *m, *target;
    struct put put;
    struct get get;
};

static void depose(struct deposed *d)
{
    *d = (struct deposed){ .c = busy_cluster(20) };
    struct machine *m = d->m = leader(d->c);
    d->target = follower(d->c, 1);
    CHECK_EQ(transfer(m, d->target), ERR_OK);
    put_start(m, &d->put, "k", "late", 10 * SECOND);
    for (int i = 0; i < 10000 && info_of(m, 1).leads; i++)
        run_for(d->c, MS / 100);
    d->get.read = (struct region_read){ .ns = 1,
                                        .key = BYTES("k"),
                                        .value = &d->get.value,
                                        .deadline = env_now(m->env) + 10 * SECOND,
                                        .done = get_done };
    region_get(m->regions, &d->get.read);
    CHECK(!info_of(m, 1).leads && !d->put.done && !d->get.done);
}

static void check_refused_within(struct deposed *d, uint64_t ns, uint64_t leader_store)
{
    env_timer_start(d->m->env, &d->m->kick, 0);
    run_for(d->c, ns);
    CHECK(d->put.done && d->put.write.rc == ERR_NOT_LEADER);
    CHECK(d->get.done && d->get.read.rc == ERR_NOT_LEADER);
    CHECK_EQ(d->put.write.hint.leader_store, leader_store);
    CHECK_EQ(d->get.read.hint.leader_store, leader_store);
    cluster_free(d->c);
}

TEST(transfer_ends_with_refusals_that_name_the_new_leader)
{
    struct deposed d;
    depose(&d);
    check_refused_within(&d, 20 * MS, d.target->id);
}

TEST(transfer_of_unknown_result_ends_with_refusals_even_if_the_log_hangs)
{
    struct deposed d;
    depose(&d);
    d.m->isolated = true;
    sim_world_stall_lane(d.m->world, ENV_LANE_LOG, SECOND);
    check_refused_within(&d, SHORT_NS + MS, /* leader_store */ 0);
}

/* The target may have led meanwhile, so the write must not get into this replica's next term. */
TEST(transfer_keeps_no_request_for_a_later_election)
{
    struct deposed d;
    depose(&d);
    d.m->isolated = true;
    struct region *r = region_find(d.m->regions, 1);
    send_message(
        d.m, d.target->id,
        &(struct region_message){ .region_id = 1,
                                  .conf_ver = r->meta.conf_ver,
                                  .version = r->meta.version,
                                  .raft = { .type = RAFT_MSG_TIMEOUT_NOW,
                                            .from = region_meta_peer(&r->meta, d.target->id),
                                            .to = r->peer,
                                            .term = r->hs.term } });
    CHECK_EQ(raft_role(r->raft), RAFT_CANDIDATE);
    check_refused_within(&d, MS, /* leader_store */ 0);
}
