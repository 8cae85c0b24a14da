/* Tests of one member in rare states, which the scripts do not contain and simulations seldom reach. The test plays the
 * other members. Strings such as "12C" are logs (member_with() in fixture.inc). If a member sends nothing, sent()
 * returns the type RAFT_MSG_TYPES. d14 is the number of a trap in docs/internals/traps.md. */
#include "testing/fixture.inc"

enum {
    NO_FLAGS = 0,
    ELECTION_TICKS = 10, /* the election timeout of member_with() */
};

TEST(append_acknowledges_only_the_entries_that_it_covers)
{
    /* Entry 3 has term 2 and is left over from an older leader; the append ends before it. */
    struct raft *r = member(NO_FLAGS, /* term */ 2, /* commit */ 0, "112");
    struct raft_ent one = { .term = 1 };
    step(r, (struct raft_msg){ .type = RAFT_MSG_APP,
                               .from = 2,
                               .to = 1,
                               .term = 3,
                               .index = 1,
                               .log_term = 1,
                               .commit = 3,
                               .nents = 1,
                               .ents = &one });
    CHECK_EQ(status(r).commit, 2);
    CHECK_EQ(status(r).last, 3);
    struct raft_msg ack = sent(r, 2);
    CHECK_EQ(ack.type, RAFT_MSG_APP_RESP);
    CHECK_EQ(ack.index, 2);
    CHECK(!ack.reject);
    raft_close(r);
}

TEST(append_that_matches_the_log_removes_nothing)
{
    struct raft *r = member(NO_FLAGS, /* term */ 2, /* commit */ 0, "1222");
    struct raft_ent one = { .term = 2 };
    step(r, (struct raft_msg){ .type = RAFT_MSG_APP,
                               .from = 2,
                               .to = 1,
                               .term = 2,
                               .index = 1,
                               .log_term = 1,
                               .nents = 1,
                               .ents = &one });
    CHECK_EQ(status(r).last, 4);
    raft_close(r);
}

TEST(append_that_differs_replaces_the_rest_of_the_log)
{
    struct raft *r = member(NO_FLAGS, /* term */ 2, /* commit */ 1, "1222");
    struct raft_ent one = { .term = 3 };
    step(r, (struct raft_msg){ .type = RAFT_MSG_APP,
                               .from = 2,
                               .to = 1,
                               .term = 3,
                               .index = 1,
                               .log_term = 1,
                               .nents = 1,
                               .ents = &one });
    CHECK_EQ(status(r).last, 2);
    CHECK_EQ(status(r).stable, 1);
    raft_close(r);
}

TEST(append_before_the_commit_index_is_answered_with_that_index)
{
    struct raft *r = member(NO_FLAGS, /* term */ 2, /* commit */ 3, "1222");
    step(r, (struct raft_msg){ .type = RAFT_MSG_APP, .from = 2, .to = 1, .term = 3 });
    CHECK(!raft_broken(r));
    CHECK_EQ(sent(r, 2).index, 3);
    raft_close(r);
}

TEST(no_campaign_while_a_committed_conf_change_is_not_applied)
{
    struct raft *r = member(NO_FLAGS, /* term */ 2, /* commit */ 2, "12C2");
    CHECK_EQ(raft_campaign(r), ERR_OK);
    CHECK_EQ(status(r).role, RAFT_FOLLOWER);
    raft_close(r);
    /* the change is not committed, so the member may campaign */
    r = member(NO_FLAGS, /* term */ 2, /* commit */ 1, "12C2");
    handle_readys(r);
    CHECK_EQ(raft_campaign(r), ERR_OK);
    CHECK_EQ(status(r).role, RAFT_CANDIDATE);
    raft_close(r);
}

TEST(a_candidate_steps_down_when_its_driver_commits_a_conf_change)
{
    struct raft *r = member(NO_FLAGS, /* term */ 2, /* commit */ 0, "12C2");
    CHECK_EQ(raft_campaign(r), ERR_OK);
    CHECK_EQ(raft_commit_known(r, /* index */ 1, /* term */ 1), ERR_OK);
    CHECK_EQ(status(r).role, RAFT_CANDIDATE);
    CHECK_EQ(raft_commit_known(r, /* index */ 2, /* term */ 2), ERR_OK);
    CHECK_EQ(status(r).role, RAFT_FOLLOWER);
    raft_close(r);
}

/* The right half of a split begins like this. No message can have its term. */
TEST(a_node_without_a_term_ignores_a_pre_vote_that_it_cannot_grant)
{
    struct raft_boot boot = {
        .snap = { .index = 1, .term = 1, .conf = { .n = 3, .voters = 7, .id = { 1, 2, 3 } } }
    };
    struct raft_cfg cfg = {
        .id = 1, .election_tick = 10, .heartbeat_tick = 3, .log = { ignore_entries, fit, snapshot }
    };
    struct raft *r = NULL;
    CHECK_EQ(raft_open(&cfg, &boot, &r), ERR_OK);
    struct raft_msg ask = { .type = RAFT_MSG_PREVOTE, .from = 2, .to = 1, .term = 1 };
    step(r, ask);
    CHECK_EQ(sent(r, 2).type, RAFT_MSG_TYPES);
    ask.index = ask.log_term = 1;
    step(r, ask);
    struct raft_msg answer = sent(r, 2);
    CHECK(answer.type == RAFT_MSG_PREVOTE_RESP && !answer.reject);
    raft_close(r);
}

TEST(a_node_votes_once_per_term_even_if_it_forgets_its_leader)
{
    struct raft *r = member(NO_FLAGS, /* term */ 2, /* commit */ 0, "12");
    step(r, (struct raft_msg){
                .type = RAFT_MSG_VOTE, .from = 2, .to = 1, .term = 3, .index = 2, .log_term = 2 });
    CHECK(!sent(r, 2).reject);
    CHECK_EQ(status(r).vote, 2);
    step(r, (struct raft_msg){
                .type = RAFT_MSG_VOTE, .from = 3, .to = 1, .term = 3, .index = 9, .log_term = 2 });
    CHECK(sent(r, 3).reject);
    /* member 2 has won; the node learns that, forgets it, and still refuses member 3 */
    step(r, (struct raft_msg){
                .type = RAFT_MSG_APP, .from = 2, .to = 1, .term = 3, .index = 2, .log_term = 2 });
    CHECK_EQ(raft_forget_leader(r), ERR_OK);
    step(r, (struct raft_msg){
                .type = RAFT_MSG_VOTE, .from = 3, .to = 1, .term = 3, .index = 9, .log_term = 2 });
    CHECK(sent(r, 3).reject);
    raft_close(r);
}

TEST(a_candidate_with_an_older_term_gets_the_current_term)
{
    struct raft *r = member(NO_FLAGS, /* term */ 7, /* commit */ 0, "12");
    struct raft_msg ask = { .type = RAFT_MSG_VOTE, .from = 3, .to = 1, .term = 5, .index = 9 };
    step(r, ask);
    struct raft_msg no = sent(r, 3);
    CHECK_EQ(no.type, RAFT_MSG_VOTE_RESP);
    CHECK(no.reject);
    CHECK_EQ(no.term, 7);
    CHECK_EQ(status(r).vote, RAFT_NONE);
    raft_close(r);
}

TEST(a_candidate_that_loses_keeps_its_own_vote)
{
    struct raft *r = member(NO_FLAGS, /* term */ 2, /* commit */ 0, "12");
    CHECK_EQ(raft_campaign(r), ERR_OK);
    handle_readys(r);
    step(r, (struct raft_msg){
                .type = RAFT_MSG_VOTE_RESP, .from = 2, .to = 1, .term = 3, .reject = true });
    step(r, (struct raft_msg){
                .type = RAFT_MSG_VOTE_RESP, .from = 3, .to = 1, .term = 3, .reject = true });
    CHECK_EQ(status(r).role, RAFT_FOLLOWER);
    CHECK_EQ(status(r).vote, 1);
    step(r, (struct raft_msg){
                .type = RAFT_MSG_VOTE, .from = 3, .to = 1, .term = 3, .index = 9, .log_term = 2 });
    CHECK(sent(r, 3).reject);
    raft_close(r);
}

TEST(a_commit_index_in_a_vote_is_used_only_if_the_log_has_that_entry)
{
    struct raft *r = member(RAFT_COMMIT_IN_VOTE, /* term */ 2, /* commit */ 0, "112");
    struct raft_msg m = { .type = RAFT_MSG_VOTE,
                          .from = 2,
                          .to = 1,
                          .term = 3,
                          .index = 3,
                          .log_term = 3,
                          .commit = 3,
                          .commit_term = 3 };
    step(r, m);
    CHECK_EQ(status(r).commit, 0); /* our entry 3 has term 2, not 3 */
    m.term = 4;
    m.commit_term = 2;
    step(r, m);
    CHECK_EQ(status(r).commit, 3);
    raft_close(r);
}

TEST(a_committed_entry_commits_the_earlier_entries_of_its_term)
{
    struct raft *r = member(/* flags */ 0, /* term */ 5, /* commit */ 0, "1122244");
    raft_commit_term_known(r, /* index */ 0, /* term */ 0);
    raft_commit_term_known(r, 9, 3); /* the leader of term 3 may have replaced all our entries */
    raft_commit_term_known(r, 9, 5);
    raft_commit_term_known(r, 2, 2);
    CHECK_EQ(status(r).commit, 0);
    raft_commit_term_known(r, 4, 2);
    CHECK_EQ(status(r).commit, 4);
    raft_commit_term_known(r, 9, 2);
    CHECK_EQ(status(r).commit, 5);
    raft_close(r);
}

/* A candidate steps down if the commit index in a response shows it a committed configuration change that it has not
 * applied. After a pre-vote that is harmless: it campaigns again later. But the target of a leadership transfer skips
 * the pre-vote, and the transfer would fail if it stepped down. So a granted vote must have no commit index. */
TEST(a_granted_pre_vote_has_the_commit_index_and_a_vote_has_none)
{
    struct raft *r = member(RAFT_COMMIT_IN_VOTE, /* term */ 2, /* commit */ 3, "112");
    struct raft_msg m = {
        .type = RAFT_MSG_PREVOTE, .from = 2, .to = 1, .term = 3, .index = 4, .log_term = 2
    };
    step(r, m);
    struct raft_msg answer = sent(r, 2);
    CHECK(!answer.reject);
    CHECK_EQ(answer.commit, 3);
    CHECK_EQ(answer.commit_term, 2);
    m.type = RAFT_MSG_VOTE;
    step(r, m);
    answer = sent(r, 2);
    CHECK_EQ(answer.type, RAFT_MSG_VOTE_RESP);
    CHECK(!answer.reject);
    CHECK_EQ(answer.commit, 0);
    raft_close(r);
}

TEST(a_snapshot_that_is_too_old_when_it_arrives_is_followed_by_another)
{
    struct raft_snap snap = { 0 };
    struct raft *r = elect(member_with(&snap, NO_FLAGS, /* term */ 2, /* commit */ 0, "1112"));
    struct raft_msg ack = { .type = RAFT_MSG_APP_RESP, .from = 3, .to = 1, .term = 3, .index = 5 };
    handle_readys(r);
    step(r, ack); /* commits entry 5, which the next Ready applies */
    handle_readys(r);
    snap = (struct raft_snap){ .index = 3, .term = 1, .conf = status(r).conf };
    CHECK_EQ(raft_compacted(r, 3), ERR_OK);
    struct raft_msg heartbeat_response = {
        .type = RAFT_MSG_HEARTBEAT_RESP, .from = 2, .to = 1, .term = 3
    };
    struct raft_msg reject = {
        .type = RAFT_MSG_APP_RESP, .from = 2, .to = 1, .term = 3, .index = 4, .reject = true
    };
    /* member 2 lacks compacted entries, so it gets the snapshot; meanwhile the leader compacts more */
    step(r, reject);
    CHECK_EQ(sent(r, 2).type, RAFT_MSG_SNAP);
    CHECK_EQ(raft_compacted(r, 5), ERR_OK);
    snap.index = 5;
    snap.term = 3;
    ack.from = 2;
    ack.index = 3;
    /* Member 2 has installed the snapshot, but by now the leader's log begins after entry 5. The leader sends nothing
     * until the next heartbeat response. */
    step(r, ack);
    CHECK_EQ(sent(r, 2).type, RAFT_MSG_TYPES);
    step(r, heartbeat_response);
    CHECK_EQ(sent(r, 2).type, RAFT_MSG_SNAP);
    CHECK_EQ(status(r).peers[1].pending_snap, 5);
    raft_close(r);
}

/* A member requests a snapshot by rejecting the append after index 0. Here the request arrives late: the member has its
 * rows by now, and has acknowledged more entries than the snapshot contains. The leader sends the snapshot all the
 * same, and returns to appends at the next acknowledgement. */
TEST(a_late_request_for_a_snapshot_is_granted)
{
    struct raft_snap snap = { 0 };
    struct raft *r = elect(member_with(&snap, NO_FLAGS, /* term */ 2, /* commit */ 0, "1112"));
    struct raft_msg ack = { .type = RAFT_MSG_APP_RESP, .from = 2, .to = 1, .term = 3, .index = 5 };
    handle_readys(r);
    snap = (struct raft_snap){ .index = 4, .term = 2, .conf = status(r).conf };
    step(r, ack);
    handle_readys(r);
    step(r, (struct raft_msg){
                .type = RAFT_MSG_APP_RESP, .from = 2, .to = 1, .term = 3, .reject = true });
    CHECK_EQ(sent(r, 2).type, RAFT_MSG_SNAP);
    CHECK_EQ(status(r).commit, 5);
    step(r, ack);
    CHECK_EQ(status(r).peers[1].state, RAFT_REPLICATE);
    CHECK_EQ(status(r).peers[1].next, 6);
    raft_close(r);
}

/* Member 2 acknowledges entry 4. Then it rejects appends, because its log ends at `last`. The leader has compacted its
 * entry 1. Returns the leader's message after the rejection of entry 4. */
static struct raft_msg sent_after_lost_entries(raft_index last)
{
    struct raft_snap snap = { 0 };
    struct raft *r = elect(member_with(&snap, NO_FLAGS, /* term */ 2, /* commit */ 4, "1112"));
    struct raft_msg answer = {
        .type = RAFT_MSG_APP_RESP, .from = 2, .to = 1, .term = 3, .index = 4
    };
    handle_readys(r);
    snap = (struct raft_snap){ .index = 4, .term = 2, .conf = status(r).conf };
    CHECK_EQ(raft_compacted(r, 1), ERR_OK);
    step(r, answer);
    handle_readys(r);
    answer.reject = true;
    answer.hint = last;
    answer.index = 5;
    step(r, answer);
    CHECK_EQ(sent(r, 2).index, 4);
    answer.index = 4;
    step(r, answer);
    struct raft_msg m = sent(r, 2);
    raft_close(r);
    return m;
}

/* The right half of a split acknowledges its first index without writing an entry. If it then loses its rows, its store
 * reports an empty log, and does not request a snapshot (storm seed 8100005492). */
TEST(a_member_that_has_lost_acknowledged_entries_gets_them_again)
{
    CHECK_EQ(sent_after_lost_entries(/* last */ 0).type, RAFT_MSG_SNAP);
    struct raft_msg m = sent_after_lost_entries(/* last */ 2);
    CHECK_EQ(m.type, RAFT_MSG_APP);
    CHECK_EQ(m.index, 2);
}

TEST(a_new_leader_commits_older_entries_only_with_its_own)
{
    struct raft *r = leader(NO_FLAGS, "12");
    handle_readys(r);
    step(r,
         (struct raft_msg){ .type = RAFT_MSG_APP_RESP, .from = 2, .to = 1, .term = 3, .index = 2 });
    CHECK_EQ(status(r).commit, 0); /* a majority has entry 2, but it is of term 2 */
    step(r,
         (struct raft_msg){ .type = RAFT_MSG_APP_RESP, .from = 2, .to = 1, .term = 3, .index = 3 });
    CHECK_EQ(status(r).commit, 3);
    raft_close(r);
}

TEST(a_transfer_refuses_proposals_and_ends_by_itself)
{
    struct raft *r = leader(NO_FLAGS, "12");
    handle_readys(r);
    struct raft_ent ent = { .len = 1, .data = "x" };
    CHECK_EQ(raft_transfer(r, 3), ERR_OK);
    CHECK_EQ(status(r).transferee, 3);
    CHECK_EQ(raft_propose(r, &ent, 1), ERR_UNAVAILABLE);
    CHECK(sent(r, 3).type != RAFT_MSG_TIMEOUT_NOW); /* member 3 lacks entries */
    raft_tick(r, ELECTION_TICKS);
    CHECK_EQ(status(r).transferee, RAFT_NONE);
    CHECK_EQ(raft_propose(r, &ent, 1), ERR_OK);
    raft_close(r);
}

/* Returns member 1 as the target of a leadership transfer. It must apply a committed configuration change before it may
 * campaign. */
static struct raft *member_with_pending_takeover(void)
{
    struct raft *r = member(RAFT_PREVOTE | RAFT_CHECK_QUORUM, /* term */ 2, /* commit */ 2, "12C");
    step(r, (struct raft_msg){ .type = RAFT_MSG_HEARTBEAT, .from = 2, .to = 1, .term = 2 });
    step(r, (struct raft_msg){
                .type = RAFT_MSG_TIMEOUT_NOW, .from = 2, .to = 1, .term = 2, .ctx = 1 });
    CHECK_EQ(status(r).role, RAFT_FOLLOWER);
    return r;
}

TEST(a_transfer_target_applies_a_pending_conf_change_then_campaigns)
{
    struct raft *r = member_with_pending_takeover();
    struct raft_msg ask = sent(r, 3); /* sent() handles the Ready that applies the change */
    CHECK_EQ(ask.type, RAFT_MSG_VOTE);
    CHECK(ask.forced);
    CHECK_EQ(ask.ctx, 1);
    raft_close(r);
}

/* A leader accepts no proposals during a transfer, which can last an election timeout. So a target that cannot campaign
 * by the next tick tells the leader to end the transfer. */
TEST(a_transfer_target_that_cannot_campaign_by_the_next_tick_gives_back)
{
    struct raft *r = member_with_pending_takeover();
    CHECK_EQ(raft_deadline(r), 1);
    raft_tick(r, 1);
    struct raft_msg back = sent(r, 2);
    CHECK_EQ(back.type, RAFT_MSG_TRANSFER);
    CHECK_EQ(back.from, 2); /* not the sender, but the member that is to lead: the old leader */
    CHECK_EQ(status(r).role, RAFT_FOLLOWER); /* although the change is applied now */
    raft_close(r);

    /* a leader ends its transfer when it gets such a message */
    r = leader(NO_FLAGS, "12");
    handle_readys(r);
    CHECK_EQ(raft_transfer(r, 3), ERR_OK);
    back.from = back.to = 1;
    back.term = status(r).term;
    step(r, back);
    CHECK_EQ(status(r).transferee, RAFT_NONE);
    raft_close(r);
}

TEST(a_leader_refuses_conf_changes_that_cannot_be_applied)
{
    struct raft *r = leader(NO_FLAGS, "12");
    struct raft_cc all = {
        .n = 3, .change = { { RAFT_CC_REMOVE, 1 }, { RAFT_CC_REMOVE, 2 }, { RAFT_CC_REMOVE, 3 } }
    };
    struct raft_cc leave = { 0 };
    /* both changes are refused: an empty entry takes the place of each */
    CHECK_EQ(raft_propose_conf(r, &all, (struct bytes){ 0 }), ERR_OK);
    CHECK_EQ(raft_propose_conf(r, &leave, (struct bytes){ 0 }), ERR_OK);
    handle_readys(r);
    CHECK_EQ(status(r).last, 5);
    CHECK(!raft_broken(r));
    raft_close(r);
}

/* Returns the answer of a member to the first append of a leader of term 3, whose log is "13". The member has learned
 * from a pre-vote that its five entries of term 1 are committed. So a leader of a later term has committed them. */
static struct raft_msg ack_of_a_later_commit(void)
{
    struct raft *r =
        member(RAFT_PREVOTE | RAFT_COMMIT_IN_VOTE, /* term */ 1, /* commit */ 0, "11111");
    step(r, (struct raft_msg){ .type = RAFT_MSG_PREVOTE,
                               .from = 3,
                               .to = 1,
                               .term = 5,
                               .index = 5,
                               .log_term = 1,
                               .commit = 5,
                               .commit_term = 1 });
    step(r, (struct raft_msg){ .type = RAFT_MSG_APP,
                               .from = 2,
                               .to = 1,
                               .term = 3,
                               .index = 1,
                               .log_term = 1,
                               .nents = 1,
                               .ents = &(struct raft_ent){ .term = 3 } });
    struct raft_msg ack = sent(r, 2);
    CHECK(ack.type == RAFT_MSG_APP_RESP && !ack.reject && ack.term == 3 && ack.index == 5);
    raft_close(r);
    ack.from = 2;
    ack.to = 1;
    return ack;
}

TEST(a_replaced_leader_steps_down_if_a_member_has_committed_more_than_its_log)
{
    struct raft *r = leader(NO_FLAGS, "1");
    handle_readys(r);
    step(r, ack_of_a_later_commit());
    CHECK(!raft_broken(r));
    CHECK_EQ(status(r).role, RAFT_FOLLOWER);
    CHECK_EQ(status(r).commit, 0);
    raft_close(r);
}

TEST(a_leader_that_has_committed_stops_if_a_member_has_committed_more_than_its_log)
{
    struct raft *r = leader(NO_FLAGS, "1");
    struct raft_msg impossible = ack_of_a_later_commit();
    handle_readys(r);
    step(r,
         (struct raft_msg){ .type = RAFT_MSG_APP_RESP, .from = 3, .to = 1, .term = 3, .index = 2 });
    CHECK_EQ(status(r).commit, 2);
    (void)!raft_step(r, &impossible);
    CHECK(raft_broken(r));
    raft_close(r);
}

static void acknowledge(struct raft *r, raft_index index)
{
    handle_readys(r);
    step(r, (struct raft_msg){
                .type = RAFT_MSG_APP_RESP, .from = 3, .to = 1, .term = 3, .index = index });
}

TEST(the_commit_index_passes_a_held_range_but_does_not_enter_it)
{
    struct raft *r = leader(NO_FLAGS, "1");
    struct raft_ent ents[3] = { 0 };
    const struct raft_range held = { 3, 5 };
    CHECK_EQ(raft_propose(r, ents, 3), ERR_OK);
    CHECK_EQ(raft_hold_commit(r, held), 0);
    acknowledge(r, 2);
    CHECK_EQ(raft_commit(r), 2);
    acknowledge(r, 4);
    CHECK_EQ(raft_hold_commit(r, held), 4);
    CHECK_EQ(raft_commit(r), 2);
    acknowledge(r, 5);
    CHECK_EQ(raft_commit(r), 5);
    raft_close(r);
}

TEST(a_held_index_is_committed_when_its_range_is_released)
{
    struct raft *r = leader(NO_FLAGS, "1");
    (void)raft_hold_commit(r, (struct raft_range){ 2, UINT64_MAX });
    acknowledge(r, 2);
    CHECK_EQ(raft_commit(r), 0);
    (void)raft_hold_commit(r, (struct raft_range){ 0 });
    CHECK_EQ(raft_commit(r), 2);
    raft_close(r);
}

TEST(invalid_messages_are_refused_and_change_nothing)
{
    struct raft *r = member(NO_FLAGS, /* term */ 2, /* commit */ 1, "12");
    struct raft_ent bad[2] = { { .term = 2, .index = 9 }, { .term = 1, .index = 3 } };
    struct raft_msg cases[] = {
        { .type = RAFT_MSG_TYPES, .from = 2, .term = 9 },
        { .type = RAFT_MSG_APP, .from = RAFT_NONE, .term = 9 },
        /* the index of the entry does not follow `index` */
        { .type = RAFT_MSG_APP,
          .from = 2,
          .term = 9,
          .index = 1,
          .log_term = 1,
          .nents = 1,
          .ents = &bad[0] },
        /* the term of the entry is below `log_term` */
        { .type = RAFT_MSG_APP,
          .from = 2,
          .term = 9,
          .index = 2,
          .log_term = 2,
          .nents = 1,
          .ents = &bad[1] },
        { .type = RAFT_MSG_APP,
          .from = 2,
          .term = 9,
          .index = UINT64_MAX,
          .log_term = 2,
          .nents = 1,
          .ents = bad },
        { .type = RAFT_MSG_APP, .from = 2, .term = 9, .nents = 1 }, /* without `ents` */
        { .type = RAFT_MSG_HEARTBEAT, .from = 2, .term = UINT64_MAX },
        { .type = RAFT_MSG_HEARTBEAT, .from = 2 },       /* without a term */
        { .type = RAFT_MSG_SNAP, .from = 2, .term = 9 }, /* without `snap` */
        /* a storage thread's message from a member, and the other way round */
        { .type = RAFT_MSG_STORE_APPEND_RESP, .from = 2, .index = 2, .log_term = 2 },
        { .type = RAFT_MSG_HEARTBEAT, .from = RAFT_APPEND_THREAD, .term = 9 },
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        CHECK_EQ(raft_step(r, &cases[i]), ERR_INVALID_ARGUMENT);
        CHECK_EQ(status(r).term, 2);
        CHECK_EQ(status(r).last, 2);
    }
    struct raft_msg from_non_member = { .type = RAFT_MSG_APP_RESP, .from = 8, .to = 1, .term = 2 };
    CHECK_EQ(raft_step(r, &from_non_member), ERR_NOT_FOUND);
    raft_close(r);
}

TEST(an_idle_group_is_small_after_a_trim_and_still_works)
{
    struct raft *r = leader(NO_FLAGS, "12");
    handle_readys(r);
    for (raft_id peer = 2; peer <= 3; peer++)
        step(r, (struct raft_msg){
                    .type = RAFT_MSG_APP_RESP, .from = peer, .to = 1, .term = 3, .index = 3 });
    handle_readys(r);
    CHECK(raft_quiet(r));
    size_t bytes_before_trim = status(r).bytes;
    raft_trim(r);
    CHECK(status(r).bytes < 1024 && status(r).bytes < bytes_before_trim);
    CHECK(raft_quiet(r) && !raft_has_ready(r));
    CHECK_EQ(raft_compacted(r, 2), ERR_OK);
    struct raft_ent ent = { .len = 1, .data = "x" };
    CHECK_EQ(raft_propose(r, &ent, 1), ERR_OK);
    CHECK_EQ(sent(r, 2).nents, 1);
    raft_close(r);
}

/* A snapshot arrives while older entries are being applied. The configuration changes in these entries are refused,
 * because the snapshot's configuration already includes them. */
TEST(a_snapshot_that_overtakes_apply_brings_the_configuration)
{
    struct raft *r = member(RAFT_ASYNC, /* term */ 2, /* commit */ 2, "1C2");
    const struct raft_ready *rd = raft_ready(r);
    CHECK_EQ(rd->committed.hi, 3); /* exclusive: entries 1 and 2 are to be applied */
    /* the response of STORE_APPLY is held back, so entries 1 and 2 are still being applied */
    struct raft_msg apply_done = rd->msgs[rd->nmsgs - 1].resp[0];
    raft_advance(r);
    struct raft_snap snap = { .index = 9, .term = 2, .conf = status(r).conf };
    snap.conf.outgoing = snap.conf.voters; /* a joint configuration */
    step(r,
         (struct raft_msg){ .type = RAFT_MSG_SNAP, .from = 2, .to = 1, .term = 2, .snap = &snap });
    CHECK_EQ(status(r).last, 9);
    struct raft_cc joint = { .transition = RAFT_CC_EXPLICIT,
                             .n = 1,
                             .change = { { RAFT_CC_LEARNER, 4 } } };
    CHECK_EQ(raft_apply_conf(r, &joint, NULL), ERR_FAILED_PRECONDITION);
    CHECK_EQ(status(r).conf.n, 3);
    CHECK(!raft_broken(r));
    /* once the older entries are applied, changes are accepted again: they come from entries after the snapshot */
    CHECK_EQ(raft_step(r, &apply_done), ERR_OK);
    struct raft_cc leave = { 0 };
    CHECK_EQ(raft_apply_conf(r, &leave, NULL), ERR_OK);
    CHECK_EQ(status(r).conf.outgoing, 0);
    raft_close(r);
}

TEST(single_value_functions_agree_with_the_status)
{
    struct raft *r = member(NO_FLAGS, /* term */ 3, /* commit */ 2, "1123");
    struct raft_status s;
    raft_status(r, &s);
    CHECK_EQ(raft_role(r), RAFT_FOLLOWER);
    CHECK_EQ(raft_lead(r), RAFT_NONE);
    CHECK_EQ(raft_term_now(r), s.term);
    CHECK_EQ(raft_commit(r), 2);
    CHECK_EQ(raft_last(r), 4);
    struct raft_msg heartbeat = { .type = RAFT_MSG_HEARTBEAT, .from = 2, .to = 1, .term = 3 };
    CHECK_EQ(raft_step(r, &heartbeat), ERR_OK);
    CHECK_EQ(raft_lead(r), 2);
    raft_close(r);
}

TEST(the_election_of_a_transfer_bypasses_lease_and_pre_vote)
{
    unsigned flags = RAFT_PREVOTE | RAFT_CHECK_QUORUM;
    struct raft_msg heartbeat = { .type = RAFT_MSG_HEARTBEAT, .from = 2, .to = 1, .term = 2 };
    struct raft *r = member(flags, /* term */ 2, /* commit */ 0, "12");
    step(r, heartbeat);
    handle_readys(r);
    step(r, (struct raft_msg){
                .type = RAFT_MSG_TIMEOUT_NOW, .from = 2, .to = 1, .term = 2, .ctx = 1 });
    struct raft_msg ask = sent(r, 3);
    CHECK_EQ(ask.ctx, 1);
    CHECK_EQ(ask.type, RAFT_MSG_VOTE);
    CHECK_EQ(ask.term, 3);
    CHECK(ask.forced);
    raft_close(r);

    /* a voter that receives messages from its leader grants only the vote request of a transfer */
    r = member(flags, /* term */ 2, /* commit */ 0, "12");
    step(r, heartbeat);
    handle_readys(r);
    ask.from = 3;
    ask.to = 1;
    ask.forced = false;
    step(r, ask);
    CHECK_EQ(status(r).term, 2);
    ask.forced = true;
    step(r, ask);
    CHECK_EQ(status(r).vote, 3);
    raft_close(r);

    /* after the leader has given transfer 1 up, only the vote request of transfer 2 is granted */
    r = member(flags, /* term */ 2, /* commit */ 0, "12");
    heartbeat.hint = 1; /* the number of the last transfer that has ended */
    step(r, heartbeat);
    handle_readys(r);
    step(r, ask);
    CHECK_EQ(status(r).term, 2);
    ask.ctx = 2; /* the number of the transfer */
    step(r, ask);
    CHECK_EQ(status(r).vote, 3);
    raft_close(r);
}

/* A leader refuses a configuration change until the previous one is applied, even if an earlier leader has proposed the
 * previous one. So a leader remembers a log index: a flag "I have proposed a change" would miss that case. */
TEST(d14_one_change_at_a_time)
{
    uint8_t bytes[RAFT_CC_BYTES_MAX];
    struct raft_cc cc = { .n = 1, .change = { { RAFT_CC_LEARNER, 4 } } };
    struct raft_ent change = { .type = RAFT_ENT_CONF,
                               .len = (uint32_t)raft_cc_encode(&cc, bytes),
                               .data = bytes };
    struct raft *r = leader(NO_FLAGS, "12");
    step(r,
         (struct raft_msg){ .type = RAFT_MSG_APP_RESP, .from = 2, .to = 1, .term = 3, .index = 3 });
    handle_readys(r); /* this Ready applies all entries that the log had at the election */
    struct raft_ent first = change, second = change;
    CHECK_EQ(raft_propose(r, &first, 1), ERR_OK);
    CHECK_EQ(first.type, RAFT_ENT_CONF);
    CHECK_EQ(raft_propose(r, &second, 1), ERR_OK);
    CHECK_EQ(second.type, RAFT_ENT_NORMAL); /* an empty entry instead of the change */
    CHECK_EQ(second.len, 0);
    raft_close(r);
    /* the log has a change of an earlier leader, which is not applied yet */
    r = leader(NO_FLAGS, "12C");
    first = change;
    CHECK_EQ(raft_propose(r, &first, 1), ERR_OK);
    CHECK_EQ(first.type, RAFT_ENT_NORMAL);
    raft_close(r);
}

TEST(a_follower_that_lacks_an_entry_does_not_sleep)
{
    struct raft *r = member(NO_FLAGS, /* term */ 2, /* commit */ 2, "12");
    struct raft_msg sleep = { .type = RAFT_MSG_SLEEP, .from = 2, .to = 1, .term = 2, .index = 3 };
    CHECK_EQ(sent(r, 2).type, RAFT_MSG_TYPES); /* this call also applies all entries */
    step(r, sleep);
    CHECK(!raft_asleep(r));
    CHECK(sent(r, 2).reject);
    sleep.index = 2;
    step(r, sleep);
    CHECK(raft_asleep(r));
    CHECK_EQ(sent(r, 2).type, RAFT_MSG_TYPES); /* no response */
    raft_close(r);
}

TEST(a_silent_member_that_answers_late_wakes_its_leader)
{
    struct raft *r = leader(RAFT_CHECK_QUORUM, "12");
    struct raft_msg response = {
        .type = RAFT_MSG_APP_RESP, .from = 2, .to = 1, .term = 3, .index = 3
    };
    step(r, response);
    handle_readys(r);
    CHECK_EQ(raft_sleep(r), ERR_OK);
    response.type = RAFT_MSG_HEARTBEAT_RESP;
    step(r, response);
    CHECK(raft_asleep(r)); /* member 2 has all entries */
    response.from = 3;
    step(r, response);
    CHECK(!raft_asleep(r));
    raft_close(r);
}

/* `heard` becomes false when no message has come between two checks of the quorum. `active` becomes false at every
 * check, so it cannot show whether a member is alive. */
TEST(a_member_is_alive_until_a_whole_check_interval_without_messages)
{
    struct raft *r = leader(RAFT_CHECK_QUORUM, "12");
    struct raft_msg response = { .type = RAFT_MSG_HEARTBEAT_RESP, .to = 1, .term = 3 };
    for (response.from = 2; response.from <= 3; response.from++)
        step(r, response);
    raft_tick(r, ELECTION_TICKS);
    CHECK(!status(r).peers[2].active && status(r).peers[2].heard);
    /* in the next interval only member 2 (peers[1]) answers */
    response.from = 2;
    step(r, response);
    raft_tick(r, ELECTION_TICKS);
    CHECK(status(r).peers[1].heard && !status(r).peers[2].heard);
    raft_close(r);
}

TEST(a_leader_that_wakes_alone_steps_down_within_an_election_timeout)
{
    struct raft *r = leader(RAFT_CHECK_QUORUM, "12");
    struct raft_msg ack = { .type = RAFT_MSG_APP_RESP, .to = 1, .term = 3, .index = 3 };
    handle_readys(r);
    for (ack.from = 2; ack.from <= 3; ack.from++)
        step(r, ack);
    CHECK_EQ(raft_sleep(r), ERR_FAILED_PRECONDITION); /* entry 3 is not applied */
    handle_readys(r);
    CHECK(raft_quiet(r));
    raft_tick(r, ELECTION_TICKS);
    handle_readys(r);
    CHECK(!raft_quiet(r)); /* no message has come since the quorum was checked */
    struct raft_msg response = { .type = RAFT_MSG_HEARTBEAT_RESP, .to = 1, .term = 3 };
    for (response.from = 2; response.from <= 3; response.from++)
        step(r, response);
    CHECK_EQ(raft_sleep(r), ERR_OK);
    CHECK_EQ(sent(r, 2).type, RAFT_MSG_SLEEP);
    CHECK_EQ(raft_deadline(r), UINT32_MAX);
    raft_tick(r, 1000);
    CHECK(!raft_has_ready(r) && raft_asleep(r));
    raft_unreachable(r, 3); /* the lost message may be RAFT_MSG_SLEEP, so the leader wakes */
    CHECK(!raft_asleep(r));
    CHECK_EQ(raft_deadline(r), 1);
    raft_tick(r, 1);
    CHECK_EQ(sent(r, 2).type, RAFT_MSG_HEARTBEAT);
    raft_tick(r, 9); /* the rest of an election timeout, in which no member answers */
    CHECK_EQ(raft_role(r), RAFT_FOLLOWER);
    raft_close(r);
}

TEST(a_node_campaigns_once_or_twice_after_the_machine_was_suspended)
{
    struct raft *r = member(NO_FLAGS, /* term */ 2, /* commit */ 0, "12");
    raft_tick(r, 1000000);
    CHECK(status(r).term <= 4);
    raft_close(r);
}

TEST(a_pre_candidate_that_is_behind_gets_the_newer_term)
{
    struct raft *r = member(RAFT_PREVOTE | RAFT_CHECK_QUORUM, /* term */ 7, /* commit */ 0, "12");
    step(r,
         (struct raft_msg){
             .type = RAFT_MSG_PREVOTE, .from = 3, .to = 1, .term = 5, .index = 9, .log_term = 3 });
    struct raft_msg no = sent(r, 3);
    CHECK_EQ(no.type, RAFT_MSG_PREVOTE_RESP);
    CHECK(no.reject);
    CHECK_EQ(no.term, 7);
    raft_close(r);
}

TEST(a_failed_snapshot_counts_as_not_delivered)
{
    struct raft_snap snap = { 0 };
    struct raft *r = elect(member_with(&snap, NO_FLAGS, /* term */ 2, /* commit */ 0, "1112"));
    handle_readys(r);
    step(r,
         (struct raft_msg){ .type = RAFT_MSG_APP_RESP, .from = 3, .to = 1, .term = 3, .index = 5 });
    handle_readys(r);
    snap = (struct raft_snap){ .index = 5, .term = 3, .conf = status(r).conf };
    CHECK_EQ(raft_compacted(r, 5), ERR_OK);
    step(
        r,
        (struct raft_msg){
            .type = RAFT_MSG_APP_RESP, .from = 2, .to = 1, .term = 3, .index = 4, .reject = true });
    CHECK_EQ(sent(r, 2).type, RAFT_MSG_SNAP);
    raft_snap_done(r, 2, /* ok */ false);
    CHECK_EQ(status(r).peers[1].state, RAFT_PROBE);
    CHECK_EQ(status(r).peers[1].next, 1);
    raft_close(r);
}

TEST(a_transfer_ends_when_its_target_is_removed)
{
    struct raft *r = leader(NO_FLAGS, "12");
    struct raft_ent ent = { .type = RAFT_ENT_NORMAL };
    struct raft_cc cc = { .n = 1, .change = { { RAFT_CC_REMOVE, 3 } } };
    handle_readys(r);
    CHECK_EQ(raft_transfer(r, 3), ERR_OK);
    CHECK_EQ(raft_propose(r, &ent, 1), ERR_UNAVAILABLE);
    CHECK_EQ(raft_apply_conf(r, &cc, NULL), ERR_OK);
    CHECK_EQ(status(r).transferee, RAFT_NONE);
    CHECK_EQ(raft_propose(r, &ent, 1), ERR_OK);
    raft_close(r);
}

/* No entry is applied after the transfer, so only its end can make the leader propose the change. */
TEST(a_joint_configuration_is_left_when_a_transfer_is_given_up)
{
    struct raft *r = leader(NO_FLAGS, "12");
    struct raft_cc cc = { RAFT_CC_IMPLICIT, .n = 1, .change = { { RAFT_CC_LEARNER, 2 } } };
    handle_readys(r);
    CHECK_EQ(raft_transfer(r, 3), ERR_OK);
    CHECK_EQ(raft_apply_conf(r, &cc, NULL), ERR_OK);
    step(r,
         (struct raft_msg){ .type = RAFT_MSG_APP_RESP, .from = 2, .to = 1, .term = 3, .index = 3 });
    step(r,
         (struct raft_msg){ .type = RAFT_MSG_APP_RESP, .from = 3, .to = 1, .term = 3, .index = 3 });
    handle_readys(r);
    CHECK_EQ(raft_last(r), 3);
    raft_tick(r, ELECTION_TICKS);
    CHECK_EQ(status(r).transferee, RAFT_NONE);
    CHECK_EQ(raft_last(r), 4);
    raft_close(r);
}

/* Entry 2 is written with term 1, replaced by one of term 2, and written with term 1 again, all before the first sync
 * ends. That sync must not count, because the entry that it made durable was replaced. */
TEST(a_sync_of_a_replaced_entry_makes_nothing_durable)
{
    struct raft *r = member(RAFT_ASYNC, /* term */ 1, /* commit */ 0, "1");
    struct raft_ent ent = { .term = 1 };
    struct raft_msg m = { .type = RAFT_MSG_APP,
                          .from = 2,
                          .to = 1,
                          .term = 1,
                          .index = 1,
                          .log_term = 1,
                          .nents = 1,
                          .ents = &ent };
    step(r, m);
    handle_readys(r);
    m.term = ent.term = 2;
    step(r, m);
    handle_readys(r);
    m.term = 3, ent.term = 1;
    step(r, m);
    handle_readys(r);
    CHECK_EQ(status(r).stable, 1);
    struct raft_msg done = { .type = RAFT_MSG_STORE_APPEND_RESP,
                             .from = RAFT_APPEND_THREAD,
                             .to = 1,
                             .term = 1,
                             .index = 2,
                             .log_term = 1 };
    CHECK_EQ(raft_step(r, &done), ERR_OK);
    CHECK_EQ(status(r).stable, 1);
    done.term = 3; /* now the sync of the third write ends */
    CHECK_EQ(raft_step(r, &done), ERR_OK);
    CHECK_EQ(status(r).stable, 2);
    raft_close(r);
}

TEST_MAIN()
