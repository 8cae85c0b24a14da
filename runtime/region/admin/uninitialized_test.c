/* Replicas without rows may vote, and their votes are as binding as others. */
#include "testing/fixture_change.inc"

enum { REGION = 77 }; /* no store has this region; its peer i is on store i */

static void request_vote(struct machine *voter, uint64_t candidate, int type, raft_term term)
{
    struct region_message m = { .region_id = REGION,
                                .conf_ver = 1,
                                .version = 2,
                                .raft = { .type = (enum raft_msg_type)type,
                                          .from = candidate,
                                          .to = 4,
                                          .term = term,
                                          .index = 1,
                                          .log_term = 1 } };
    send_message(voter, candidate, &m);
}

/* Requests a vote and returns true if it is granted. */
static bool grants_vote(struct machine *voter, uint64_t candidate, raft_term term)
{
    struct region_message answer;
    run_for(voter->cluster, 3 * SECOND); /* a voter does not vote soon after its start */
    request_vote(voter, candidate, RAFT_MSG_VOTE, term);
    CHECK(is_sent_soon(voter, candidate, REGION, RAFT_MSG_VOTE_RESP, &answer));
    CHECK_EQ(answer.raft.to, candidate);
    CHECK(answer.raft.reject || answer.raft.term == term);
    return !answer.raft.reject;
}

TEST(uninit_vote_is_durable_before_the_response)
{
    struct cluster *c = cluster_of(1, /* stores */ 4, /* behind_max */ 0);
    struct machine *f = machine(c, 4);
    struct region_message answer;
    run_for(c, SECOND);
    sim_world_stall_lane(f->world, ENV_LANE_LOG, 50 * MS);
    request_vote(f, /* candidate */ 1, RAFT_MSG_VOTE, /* term */ 5);
    /* no response while the log hangs */
    for (int i = 0; i < 40; i++) {
        CHECK(!is_sent(f, 1, REGION, RAFT_MSG_VOTE_RESP, &answer));
        run_for(c, MS);
    }
    CHECK(is_sent_soon(f, 1, REGION, RAFT_MSG_VOTE_RESP, &answer));
    CHECK(!answer.raft.reject);
    cluster_free(c);
}

TEST(uninit_votes_once_in_a_term_also_after_a_crash)
{
    struct cluster *c = cluster_of(2, /* stores */ 4, /* behind_max */ 0);
    struct machine *f = machine(c, 4);
    CHECK(grants_vote(f, /* candidate */ 1, /* term */ 5));
    for (int i = 0; i < 2; i++) { /* before and after a crash */
        CHECK(!grants_vote(f, /* candidate */ 2, /* term */ 5));
        /* the same candidate gets the vote again: it repeats its request if the response was lost */
        CHECK(grants_vote(f, /* candidate */ 1, /* term */ 5));
        CHECK(!grants_vote(f, /* candidate */ 2, /* term */ 4));
        restart(f, SIM_CRASH_LOSE);
    }
    CHECK(grants_vote(f, /* candidate */ 2, /* term */ 6));
    CHECK(!grants_vote(f, /* candidate */ 1, /* term */ 6));
    cluster_free(c);
}

TEST(uninit_pre_vote_is_not_binding)
{
    struct cluster *c = cluster_of(3, /* stores */ 4, /* behind_max */ 0);
    struct machine *f = machine(c, 4);
    struct region_message answer;
    request_vote(f, /* candidate */ 1, RAFT_MSG_PREVOTE, /* term */ 5);
    CHECK(is_sent(f, 1, REGION, RAFT_MSG_PREVOTE_RESP, &answer));
    CHECK(!answer.raft.reject);
    CHECK(grants_vote(f, /* candidate */ 2, /* term */ 5));
    cluster_free(c);
}

/* A replica may have promised a leader not to vote, and have forgotten that in a restart. So it must not vote soon
 * after a start. */
TEST(uninit_does_not_vote_soon_after_a_start)
{
    struct cluster *c = cluster_of(4, /* stores */ 4, /* behind_max */ 0);
    struct machine *f = machine(c, 4);
    struct region_message answer;
    CHECK(grants_vote(f, /* candidate */ 1, /* term */ 5));
    restart(f, SIM_CRASH_LOSE);
    request_vote(f, /* candidate */ 2, RAFT_MSG_VOTE, /* term */ 6);
    run_for(c, 500 * MS);
    request_vote(f, /* candidate */ 2, RAFT_MSG_VOTE, /* term */ 6);
    for (int i = 0; i < 100; i++) {
        CHECK(!is_sent(f, 2, REGION, RAFT_MSG_VOTE_RESP, &answer));
        run_for(c, MS);
    }
    CHECK(grants_vote(f, /* candidate */ 2, /* term */ 6));
    cluster_free(c);
}

/* A region is split. One replica applies the split, one gets a snapshot of the left half from after the split, and one
 * is removed before it has applied the split. So only one store has the right half, and its replica needs the vote of
 * another store. */
TEST(uninit_votes_for_a_right_half_that_only_one_store_has)
{
    for (uint64_t seed = 2200; seed < 2203; seed++) {
        struct cluster *c = cluster_of(seed, /* stores */ 4, /* behind_max */ 10);
        struct machine *a = leader(c), *b = follower(c, 1), *late = third_member(c, a, b);
        CHECK_EQ(put_now(c, a, "k7", "answered"), ERR_OK);
        run_for(c, 3 * SECOND);
        /* `late` will need a snapshot */
        late->isolated = true;
        write_and_flush(c, 1, "k1", NULL);
        /* `b` stops applying before the split, and is then removed from the left half */
        raft_id peer = info_of(b, 1).peer_id;
        b->regions->config.apply_inline_bytes = 0;
        sim_world_stall_lane(b->world, ENV_LANE_APPLY, 20 * SECOND);
        CHECK_EQ(put_now(c, a, "k1", "v"), ERR_OK);
        run_for(c, 100 * MS);
        split_at(c, 1, "k5", 20);
        late->isolated = false;
        move_peer(c, 1, peer, /* new peer */ 400, /* store */ 4);
        run_for(c, 100 * MS);
        region_removed(b->regions, 1, peer, info_of(leader_of(c, 1), 1).conf_ver);
        env_timer_start(b->env, &b->kick, 0);
        CHECK_STR(get_now(c, leader_of(c, 20), "k7"), "answered");
        settle(c, 20, STORES_1_TO_3);
        compare(c, 20);
        cluster_free(c);
    }
}

/* A store applies a split while its vote in the right half is still being written. The right half must not repeat that
 * vote before it is durable: after a crash the store could vote for another candidate in the same term. */
TEST(uninit_vote_that_is_not_durable_is_not_repeated_by_the_right_half)
{
    enum { RIGHT = 20, TERM = 9 };
    struct cluster *c = cluster_of(6, /* stores */ 3, /* behind_max */ 0);
    struct machine *f = follower(c, 1), *other = third_member(c, leader(c), f);
    /* `from` and `to` are the peer ids that split_at() chooses for the right half */
    struct region_message answer, request = { .region_id = RIGHT,
                                              .conf_ver = 1,
                                              .version = 2,
                                              .raft = { .type = RAFT_MSG_VOTE,
                                                        .from = RIGHT * 10 + other->id - 1,
                                                        .to = RIGHT * 10 + f->id - 1,
                                                        .term = TERM,
                                                        .index = 1,
                                                        .log_term = 1 } };
    run_for(c, 3 * SECOND);
    /* `f` applies the split a second late */
    f->regions->config.apply_inline_bytes = 0;
    sim_world_stall_lane(f->world, ENV_LANE_APPLY, SECOND);
    split_at(c, 1, "k5", RIGHT);
    f->isolated = true;
    run_for(c, 100 * MS);
    CHECK_EQ(info_of(f, RIGHT).id, 0);
    /* `f` votes before it has applied the split, and writing the vote takes ten seconds */
    sim_world_stall_lane(f->world, ENV_LANE_LOG, 10 * SECOND);
    send_message(f, other->id, &request);
    run_for(c, 5 * SECOND); /* a replica does not vote soon after its start */
    /* the right half exists now, and must not respond before the vote is durable */
    CHECK_EQ(info_of(f, RIGHT).term, TERM);
    CHECK_EQ(info_of(f, RIGHT).peer_id, request.raft.to);
    for (int i = 0; i < 100; i++) {
        send_message(f, other->id, &request);
        CHECK(!is_sent(f, other->id, RIGHT, RAFT_MSG_VOTE_RESP, &answer));
        run_for(c, MS);
    }
    run_for(c, 4500 * MS);
    CHECK(is_sent_soon(f, other->id, RIGHT, RAFT_MSG_VOTE_RESP, &answer));
    cluster_free(c);
}

TEST_MAIN()
