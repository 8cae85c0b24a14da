/* Linearizable reads and the leases of leaders. Strings such as "12" are logs (member_with() in fixture.inc). d36 and
 * d38 are numbers of traps in docs/internals/traps.md. */
#include "testing/fixture.inc"

enum { HEARTBEAT_TICKS = 3, ELECTION_TICKS = 10 }; /* as in member_with() */

TEST(d36_a_read_waits_for_the_first_commit_of_the_term)
{
    struct raft *r = leader(/* flags */ 0, "12");
    CHECK_EQ(raft_read_index(r, 77), ERR_OK);
    while (raft_has_ready(r)) {
        CHECK_EQ(raft_ready(r)->nreads, 0);
        raft_advance(r);
    }
    /* member 2 acknowledges entry 3, the first of the term; member 3 answers the round of heartbeats that follows */
    step(r,
         (struct raft_msg){ .type = RAFT_MSG_APP_RESP, .from = 2, .to = 1, .term = 3, .index = 3 });
    struct raft_msg heartbeat = sent(r, 3);
    CHECK_EQ(heartbeat.type, RAFT_MSG_HEARTBEAT);
    step(
        r,
        (struct raft_msg){
            .type = RAFT_MSG_HEARTBEAT_RESP, .from = 3, .to = 1, .term = 3, .ctx = heartbeat.ctx });
    const struct raft_ready *rd = raft_ready(r);
    CHECK_EQ(rd->nreads, 1);
    CHECK_EQ(rd->reads[0].ctx, 77);
    CHECK_EQ(rd->reads[0].index, 3);
    raft_advance(r);
    raft_close(r);
}

TEST(the_reads_of_a_ready_stay_valid_while_more_are_requested)
{
    struct raft *r = leader(/* flags */ 0, "12");
    handle_readys(r);
    /* a Ready with one confirmed read */
    CHECK_EQ(raft_read_index(r, 77), ERR_OK);
    step(r,
         (struct raft_msg){ .type = RAFT_MSG_APP_RESP, .from = 2, .to = 1, .term = 3, .index = 3 });
    struct raft_msg heartbeat = { .type = RAFT_MSG_HEARTBEAT_RESP, .from = 3, .to = 1, .term = 3 };
    heartbeat.ctx = sent(r, 3).ctx;
    step(r, heartbeat);
    const struct raft_ready *rd = raft_ready(r);
    CHECK_EQ(rd->nreads, 1);
    /* more reads are requested before raft_advance() */
    for (uint64_t ctx = 100; ctx < 200; ctx++)
        CHECK_EQ(raft_read_index(r, ctx), ERR_OK);
    CHECK_EQ(rd->reads[0].ctx, 77);
    raft_advance(r);
    /* the next Ready has them */
    heartbeat.ctx = sent(r, 3).ctx;
    step(r, heartbeat);
    rd = raft_ready(r);
    CHECK_EQ(rd->nreads, 100);
    CHECK_EQ(rd->reads[99].ctx, 199);
    raft_advance(r);
    raft_close(r);
}

TEST(a_leader_limits_the_reads_that_followers_forward)
{
    struct raft *r = leader(/* flags */ 0, "12");
    handle_readys(r);
    for (uint64_t ctx = 1; ctx <= 5000; ctx++) /* reads wait for the first commit of the term */
        step(r,
             (struct raft_msg){ .type = RAFT_MSG_READ, .from = 2, .to = 1, .term = 3, .ctx = ctx });
    CHECK_EQ(raft_read_index(r, 1), ERR_SERVER_IS_BUSY);
    /* after the commit and a round of heartbeats, only the reads that were accepted are answered */
    step(r,
         (struct raft_msg){ .type = RAFT_MSG_APP_RESP, .from = 2, .to = 1, .term = 3, .index = 3 });
    struct raft_msg heartbeat = { .type = RAFT_MSG_HEARTBEAT_RESP, .from = 3, .to = 1, .term = 3 };
    heartbeat.ctx = sent(r, 3).ctx;
    step(r, heartbeat);
    const struct raft_ready *rd = raft_ready(r);
    unsigned answered = 0;
    for (uint32_t i = 0; i < rd->nmsgs; i++)
        answered += rd->msgs[i].type == RAFT_MSG_READ_RESP;
    CHECK_EQ(answered, 4096); /* RAFT_WAITING_READS_MAX */
    raft_advance(r);
    raft_close(r);
}

TEST(a_leader_without_its_own_lease_confirms_the_reads_of_followers_too)
{
    struct raft *r = leader(RAFT_LEASE_READ | RAFT_CHECK_QUORUM | RAFT_NO_OWN_LEASE, "12");
    step(r,
         (struct raft_msg){ .type = RAFT_MSG_APP_RESP, .from = 2, .to = 1, .term = 3, .index = 3 });
    raft_tick(r, HEARTBEAT_TICKS);
    struct raft_msg answer = { .type = RAFT_MSG_HEARTBEAT_RESP, .from = 3, .to = 1, .term = 3 };
    answer.ctx = sent(r, 3).ctx;
    step(r, answer);
    CHECK(!raft_lease_valid(r));
    step(r, (struct raft_msg){ .type = RAFT_MSG_READ, .from = 2, .to = 1, .term = 3, .ctx = 77 });
    struct raft_msg heartbeat = sent(r, 2);
    CHECK_EQ(heartbeat.type, RAFT_MSG_HEARTBEAT);
    answer.ctx = heartbeat.ctx;
    step(r, answer);
    CHECK_EQ(sent(r, 2).type, RAFT_MSG_READ_RESP);
    raft_close(r);
}

TEST(the_rounds_of_the_driver_need_a_quorum_with_the_term_of_the_leader)
{
    struct raft *r = leader(RAFT_LEASE_READ | RAFT_CHECK_QUORUM, "12");
    struct raft_cc cc = {
        .transition = RAFT_CC_EXPLICIT,
        .n = 3,
        .change = { { RAFT_CC_REMOVE, 2 }, { RAFT_CC_VOTER, 4 }, { RAFT_CC_LEARNER, 5 } }
    };
    uint64_t round;
    handle_readys(r);
    /* before the first commit of the term, the commit index may be old */
    CHECK_EQ(raft_read_voters(r), 0);
    CHECK(!raft_read_term_seen(r, /* from */ 2, /* term */ 3, /* round */ 9, &round));
    step(r,
         (struct raft_msg){ .type = RAFT_MSG_APP_RESP, .from = 2, .to = 1, .term = 3, .index = 3 });
    CHECK_EQ(raft_read_voters(r), 0b011);
    CHECK(!raft_read_term_seen(r, 2, 4, 10, &round) && !raft_read_term_seen(r, 2, 2, 10, &round));
    CHECK(!raft_read_term_seen(r, 7, 3, 10, &round));
    CHECK(raft_read_term_seen(r, 2, 3, 10, &round) && round == 10);
    CHECK(!raft_lease_valid(r));
    /* the voters are 1, 2, 3 and 1, 3, 4 now; 5 is a learner */
    CHECK_EQ(raft_apply_conf(r, &cc, NULL), ERR_OK);
    CHECK(raft_read_term_seen(r, 5, 3, 13, &round) && round == 0);
    CHECK(raft_read_term_seen(r, 4, 3, 12, &round) && round == 10);
    CHECK(raft_read_term_seen(r, 2, 3, 11, &round) && round == 11);
    raft_close(r);
}

/* Applying a configuration change must end the lease. After two changes, a quorum might contain none of the voters that
 * have granted the lease, and could elect another leader. */
TEST(a_lease_ends_with_its_configuration)
{
    struct raft *r = leader(RAFT_LEASE_READ | RAFT_CHECK_QUORUM, "12");
    struct raft_cc cc = { .n = 1, .change = { { RAFT_CC_LEARNER, 4 } } };
    /* a lease needs a commit in the term, and a round of heartbeats */
    step(r,
         (struct raft_msg){ .type = RAFT_MSG_APP_RESP, .from = 2, .to = 1, .term = 3, .index = 3 });
    raft_tick(r, HEARTBEAT_TICKS);
    struct raft_msg heartbeat = sent(r, 3);
    CHECK(!raft_lease_valid(r));
    step(
        r,
        (struct raft_msg){
            .type = RAFT_MSG_HEARTBEAT_RESP, .from = 3, .to = 1, .term = 3, .ctx = heartbeat.ctx });
    CHECK(raft_lease_valid(r));
    CHECK_EQ(raft_apply_conf(r, &cc, NULL), ERR_OK);
    CHECK(!raft_lease_valid(r));
    raft_close(r);
}

/* raft_skip() reports ticks in which the leader's process has read no messages. The lease must expire in that time. But
 * the leader must not step down: the members may have sent messages that it has not read yet. */
TEST(time_without_reading_messages_ends_the_lease_but_not_the_leadership)
{
    struct raft *r = leader(RAFT_LEASE_READ | RAFT_CHECK_QUORUM, "12");
    struct raft_msg ack = { .type = RAFT_MSG_HEARTBEAT_RESP, .from = 3, .to = 1, .term = 3 };
    /* a lease needs a commit in the term, and a round of heartbeats */
    step(r,
         (struct raft_msg){ .type = RAFT_MSG_APP_RESP, .from = 2, .to = 1, .term = 3, .index = 3 });
    raft_tick(r, HEARTBEAT_TICKS);
    ack.ctx = sent(r, 3).ctx;
    step(r, ack);
    raft_skip(r, 5);
    CHECK(raft_lease_valid(r));
    raft_skip(r, 100);
    CHECK(!raft_lease_valid(r));
    CHECK_EQ(status(r).role, RAFT_LEADER);
    raft_close(r);
}

/* The target of a transfer may be elected in spite of the lease, so the lease ends when the transfer begins. Only a
 * round of heartbeats that begins after the end of the transfer gives the leader a new lease. */
TEST(d38_a_lease_ends_with_the_beginning_of_a_transfer)
{
    struct raft *r = leader(RAFT_LEASE_READ | RAFT_CHECK_QUORUM, "12");
    struct raft_msg ack = { .type = RAFT_MSG_HEARTBEAT_RESP, .from = 3, .to = 1, .term = 3 };
    /* a lease needs a commit in the term, and a round of heartbeats */
    step(r,
         (struct raft_msg){ .type = RAFT_MSG_APP_RESP, .from = 2, .to = 1, .term = 3, .index = 3 });
    raft_tick(r, HEARTBEAT_TICKS);
    ack.ctx = sent(r, 3).ctx;
    step(r, ack);
    CHECK(raft_lease_valid(r));
    CHECK_EQ(raft_transfer(r, 2), ERR_OK);
    CHECK(!raft_lease_valid(r));
    /* a round during the transfer gives no lease */
    raft_tick(r, HEARTBEAT_TICKS);
    ack.ctx = sent(r, 3).ctx;
    step(r, ack);
    CHECK(!raft_lease_valid(r));
    raft_tick(r, ELECTION_TICKS); /* the transfer is given up */
    CHECK(!raft_lease_valid(r));
    raft_tick(r, HEARTBEAT_TICKS);
    ack.ctx = sent(r, 3).ctx;
    step(r, ack);
    CHECK(raft_lease_valid(r));
    raft_close(r);
}

enum { ROUNDS = RAFT_LEASE_READ | RAFT_CHECK_QUORUM | RAFT_APPEND_ROUNDS };

/* The member acknowledges all entries. `round` 0: as release 0.5 does. */
static void acknowledge(struct raft *r, raft_id from, uint64_t round)
{
    step(r, (struct raft_msg){ .type = RAFT_MSG_APP_RESP,
                               .from = from,
                               .to = 1,
                               .term = 3,
                               .index = raft_last(r),
                               .ctx = round });
    handle_readys(r);
}

/* Returns a leader without a lease, whose members have all entries. */
static struct raft *leader_with_rounds(void)
{
    struct raft *r = leader(ROUNDS, "12");
    handle_readys(r);
    acknowledge(r, 2, 0);
    acknowledge(r, 3, 0);
    return r;
}

/* Lets a tick pass, which must send nothing, and then proposes an entry. Returns the round of its appends. */
static uint64_t tick_and_propose(struct raft *r)
{
    raft_tick(r, 1);
    CHECK_EQ(sent(r, 2).type, RAFT_MSG_TYPES);
    CHECK_EQ(raft_propose(r, &(struct raft_ent){ 0 }, 1), ERR_OK);
    struct raft_msg m = sent(r, 2);
    CHECK(m.type == RAFT_MSG_APP && m.ctx != 0);
    return m.ctx;
}

TEST(a_group_that_sends_entries_keeps_its_lease_without_heartbeats)
{
    struct raft *r = leader_with_rounds();
    for (int i = 0; i < 3 * ELECTION_TICKS; i++) {
        uint64_t round = tick_and_propose(r);
        CHECK_EQ(raft_lease_valid(r), i > 0);
        acknowledge(r, 2, round);
        acknowledge(r, 3, round);
    }
    raft_close(r);
}

TEST(an_acknowledgement_without_the_round_renews_no_lease)
{
    struct raft *r = leader_with_rounds();
    uint64_t round = tick_and_propose(r);
    acknowledge(r, 2, 0);
    acknowledge(r, 3, round - 1);
    CHECK(!raft_lease_valid(r));
    acknowledge(r, 3, round);
    CHECK(raft_lease_valid(r));
    raft_close(r);
}

TEST(heartbeats_return_while_one_member_does_not_answer_the_round)
{
    struct raft *r = leader_with_rounds();
    for (int i = 0; i < HEARTBEAT_TICKS; i++)
        acknowledge(r, 2, tick_and_propose(r));
    raft_tick(r, 1);
    CHECK_EQ(sent(r, 3).type, RAFT_MSG_HEARTBEAT);
    raft_close(r);
}

TEST(a_member_that_answers_only_heartbeats_gets_them_as_often_as_ever)
{
    struct raft *r = leader_with_rounds();
    (void)tick_and_propose(r);
    for (int i = 1; i <= 5 * HEARTBEAT_TICKS; i++) {
        raft_tick(r, 1);
        struct raft_msg m = sent(r, 3);
        CHECK_EQ(m.type == RAFT_MSG_HEARTBEAT, i % HEARTBEAT_TICKS == 0);
        for (raft_id from = 2; from <= 3 && m.type == RAFT_MSG_HEARTBEAT; from++)
            step(r, (struct raft_msg){ .type = RAFT_MSG_HEARTBEAT_RESP,
                                       .from = from,
                                       .to = 1,
                                       .term = 3,
                                       .ctx = m.ctx });
        CHECK_EQ(raft_propose(r, &(struct raft_ent){ 0 }, 1), ERR_OK);
        acknowledge(r, 2, sent(r, 2).ctx);
        acknowledge(r, 3, 0);
    }
    raft_close(r);
}

/* As after a heartbeat, the promise even holds against a transfer that the leader has given up (`hint`). */
TEST(a_follower_that_acknowledges_a_round_keeps_its_promise)
{
    struct raft *r = member(ROUNDS, /* term */ 2, /* commit */ 0, "12");
    step(r, (struct raft_msg){ .type = RAFT_MSG_APP,
                               .from = 2,
                               .to = 1,
                               .term = 2,
                               .index = 2,
                               .log_term = 2,
                               .ctx = 7,
                               .hint = 1 });
    struct raft_msg ack = sent(r, 2);
    CHECK(ack.type == RAFT_MSG_APP_RESP && ack.ctx == 7);
    step(r, (struct raft_msg){ .type = RAFT_MSG_VOTE,
                               .forced = true,
                               .from = 3,
                               .to = 1,
                               .term = 3,
                               .index = 2,
                               .log_term = 2,
                               .ctx = 1 });
    CHECK_EQ(sent(r, 3).type, RAFT_MSG_TYPES);
    raft_close(r);
}

TEST(an_append_after_a_transfer_names_it_as_given_up)
{
    struct raft *r = leader_with_rounds();
    CHECK_EQ(raft_transfer(r, 2), ERR_OK);
    CHECK_EQ(raft_transfer(r, 1), ERR_OK); /* gives it up */
    CHECK_EQ(raft_propose(r, &(struct raft_ent){ 0 }, 1), ERR_OK);
    CHECK_EQ(sent(r, 3).hint, 1);
    raft_close(r);
}

TEST_MAIN()
