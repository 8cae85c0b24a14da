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

TEST_MAIN()
