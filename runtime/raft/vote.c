/* Votes: requests, grants and counts them, and refuses them while a leader may have a lease.
 *
 *   leader   sends heartbeats    lease: nine tenths of an election timeout, from the moment of sending
 *   voter    responds            promise: no vote for one election timeout, except in a leadership transfer
 *
 * A lease is valid when a quorum has responded. The promises of these voters last longer than the lease, so no other
 * node can win during the lease (thesis 6.4.1). A promise does not depend on the term: it also holds when the voter
 * enters a higher term, for example because of a late rejection of a pre-vote.
 *
 * The election of a leadership transfer bypasses the promises, but only until the leader gives the transfer up. So
 * transfers are numbered. TimeoutNow and the vote requests of that election carry the transfer's number. After a leader
 * has given a transfer up, its heartbeats carry that number too. A voter that has responded to such a heartbeat no
 * longer lets a late vote request of that transfer bypass its promise (etcd-io/raft#99).
 *
 * A voter that restarts has forgotten its promises, so it does not vote for one election timeout.
 *
 * raft.c applies the rules for terms before it calls this file (accept_newer_term). */
#include "raft_int.h"

/* ---- Leases: when a member must not vote ---- */

/* True if this node must not vote or campaign now: it has promised that to a leader, or it has restarted and may have
 * forgotten such a promise. */
static bool must_not_vote(const struct raft *r)
{
    return r->ticks < r->wait_until ||
           (raft_flag(r, RAFT_LEASE_READ) && r->ticks < r->promise.until);
}

/* The leader of `term` has started leadership transfer number `transfer`. Returns true if this node may vote or
 * campaign in the election of that transfer, although it has promised a leader not to. This is allowed in two cases,
 * and never just after a restart:
 * - The promise was to the leader of an older term. Its lease has ended, since a newer leader was elected.
 * - The promise was to the same leader, which has not reported that it has given this transfer up. */
static bool transfer_bypasses_promise(const struct raft *r, raft_term term, uint64_t transfer)
{
    return r->ticks >= r->wait_until &&
           (term > r->promise.term ||
            (term == r->promise.term && transfer > r->promise.ended_transfer));
}

void raft_vote_renew_promise(struct raft *r, const struct raft_msg *heartbeat)
{
    struct raft_promise *p = &r->promise;
    if (p->term != r->term)
        *p = (struct raft_promise){ .term = r->term };
    p->until = r->ticks + r->cfg.election_tick;
    /* `hint`: the last transfer that the leader has given up */
    if (heartbeat->hint > p->ended_transfer)
        p->ended_transfer = heartbeat->hint;
}

bool raft_vote_ignores(const struct raft *r, const struct raft_msg *m)
{
    /* `forced`: the election belongs to leadership transfer number m->ctx, started by the leader of m->term - 1 */
    if (m->forced && transfer_bypasses_promise(r, m->term - 1, m->ctx))
        return false;
    bool has_leader = raft_flag(r, RAFT_CHECK_QUORUM) && r->lead != RAFT_NONE &&
                      r->election_elapsed < r->cfg.election_tick; /* thesis 4.2.3 */
    return has_leader || must_not_vote(r);
}

/* ---- Granting ---- */

/* With RAFT_COMMIT_IN_VOTE, adds the commit index and the term of its entry to a vote request, a
 * rejection or a granted pre-vote. */
static void attach_commit(const struct raft *r, struct raft_msg *m)
{
    raft_term term;
    if (raft_flag(r, RAFT_COMMIT_IN_VOTE) && raft_log_term(&r->log, r->log.commit, &term)) {
        m->commit = r->log.commit;
        m->commit_term = term;
    }
}

void raft_vote_raise_commit(struct raft *r, raft_index index)
{
    bool campaigns = r->role == RAFT_PRECANDIDATE || r->role == RAFT_CANDIDATE;
    r->log.commit = index;
    if (campaigns && raft_log_has_conf(&r->log, r->log.applied, index))
        raft_role_become_follower(r, r->term, RAFT_NONE);
}

void raft_vote_learn_commit(struct raft *r, const struct raft_msg *m)
{
    if (r->role == RAFT_LEADER || m->commit_term == 0 || m->commit <= r->log.commit ||
        !raft_log_match(&r->log, m->commit, m->commit_term))
        return;
    raft_vote_raise_commit(r, m->commit);
}

/* Rejects a vote request. The answer has our term, which a candidate of an older term needs. */
void raft_vote_reject(struct raft *r, const struct raft_msg *m)
{
    bool pre = m->type == RAFT_MSG_PREVOTE;
    struct raft_msg answer = { .type = pre ? RAFT_MSG_PREVOTE_RESP : RAFT_MSG_VOTE_RESP,
                               .to = m->from,
                               .term = r->term,
                               .reject = true };
    if (r->term == 0)
        return; /* a pre-vote before this node's first term: a rejection with term 0 is invalid */
    attach_commit(r, &answer);
    raft_send(r, answer);
}

void raft_vote_handle_request(struct raft *r, const struct raft_msg *m)
{
    bool pre = m->type == RAFT_MSG_PREVOTE;
    /* this node has voted for the sender already, or has neither a vote nor a leader in this term, or the request is a
     * pre-vote for a later term */
    bool free_to_vote =
        r->vote == m->from ||
        (r->vote == RAFT_NONE && r->lead == RAFT_NONE && !raft_vote_ignores(r, m)) ||
        (pre && m->term > r->term);
    if (r->ticks < r->wait_until)
        return; /* just after a restart: no answer at all */
    if (!free_to_vote || !raft_log_up_to_date(&r->log, m->index, m->log_term)) {
        raft_vote_reject(r, m);
        return;
    }
    if (!pre) {
        r->election_elapsed = 0;
        r->vote = m->from;
    }
    struct raft_msg answer = { .type = pre ? RAFT_MSG_PREVOTE_RESP : RAFT_MSG_VOTE_RESP,
                               .to = m->from,
                               /* for a pre-vote: the term that the candidate wants to begin */
                               .term = m->term };
    /* A granted pre-vote carries the commit index, but a granted vote must not. From the index, the candidate could
     * learn that a configuration change is committed, and would step down (raft_vote_learn_commit()). A leadership
     * transfer right after the change would then fail. */
    if (pre)
        attach_commit(r, &answer);
    raft_send(r, answer);
}

/* ---- Requesting and counting ---- */

/* Becomes a candidate or pre-candidate, and requests the votes. `transfer` as for raft_vote_campaign(). */
static void campaign(struct raft *r, enum raft_campaign_kind kind, uint64_t transfer)
{
    bool pre = kind == RAFT_CAMPAIGN && raft_flag(r, RAFT_PREVOTE);
    if (pre)
        raft_role_become_precandidate(r);
    else
        raft_role_become_candidate(r);
    struct raft_msg ask = { .type = pre ? RAFT_MSG_PREVOTE : RAFT_MSG_VOTE,
                            .term = pre ? r->term + 1 : r->term,
                            .index = raft_log_last(&r->log),
                            .log_term = raft_log_last_term(&r->log),
                            .forced = kind == RAFT_CAMPAIGN_FORCED,
                            .ctx = transfer };
    attach_commit(r, &ask);
    for (unsigned i = 0; i < r->conf.n; i++) {
        if (!((r->conf.voters | r->conf.outgoing) & conf_bit(i)))
            continue;
        ask.to = r->conf.id[i];
        /* Our own vote counts only when it is durable. So it is a message to this node, which waits for the sync. */
        if (ask.to == r->cfg.id)
            raft_send(r,
                      (struct raft_msg){ .type = pre ? RAFT_MSG_PREVOTE_RESP : RAFT_MSG_VOTE_RESP,
                                         .to = ask.to,
                                         .term = ask.term });
        else
            raft_send(r, ask);
    }
}

void raft_vote_campaign(struct raft *r, enum raft_campaign_kind kind, uint64_t transfer)
{
    if (r->role == RAFT_LEADER || !raft_role_promotable(r))
        return;
    if (kind == RAFT_CAMPAIGN_FORCED ? !transfer_bypasses_promise(r, r->term, transfer)
                                     : must_not_vote(r))
        return;
    /* A committed configuration change that is not applied yet may remove this node, or add voters. So this node
     * applies it before it campaigns. */
    if (r->log.commit > r->log.applied &&
        raft_log_has_conf(&r->log, r->log.applied, r->log.commit)) {
        /* a leadership transfer is remembered for raft_vote_continue_transfer() */
        r->takeover_pending = kind == RAFT_CAMPAIGN_FORCED;
        r->transfers = transfer;
        return;
    }
    campaign(r, kind, transfer);
}

void raft_vote_decline_transfer(struct raft *r, raft_id leader, uint64_t transfer)
{
    /* Asks the leader for a transfer to itself, which only ends the current transfer. In this message `from` is not the
     * sender, but the member that is to lead. */
    raft_send(r, (struct raft_msg){
                     .type = RAFT_MSG_TRANSFER, .from = leader, .to = leader, .ctx = transfer });
}

void raft_vote_continue_transfer(struct raft *r, bool give_back)
{
    if (!r->takeover_pending)
        return;
    r->takeover_pending = false;
    if (!give_back)
        raft_vote_campaign(r, RAFT_CAMPAIGN_FORCED, r->transfers);
    else if (r->lead != RAFT_NONE)
        raft_vote_decline_transfer(r, r->lead, r->transfers);
}

/* Counts a vote or pre-vote. With a majority, a candidate becomes the leader, and a pre-candidate becomes a
 * candidate. When a majority is no longer possible, this node becomes a follower. */
static void count_vote(struct raft *r, const struct raft_msg *m)
{
    int place = conf_find(&r->conf, m->from);
    if (place < 0)
        return;
    uint16_t bit = conf_bit((unsigned)place);
    if (!((r->granted | r->rejected) & bit)) { /* only a member's first answer counts */
        if (m->reject)
            r->rejected |= bit;
        else
            r->granted |= bit;
    }
    switch (quorum_vote(r->conf.voters, r->conf.outgoing, r->granted, r->rejected)) {
    case QUORUM_WON:
        if (r->role == RAFT_PRECANDIDATE) {
            campaign(r, RAFT_CAMPAIGN_ELECTION, /* transfer */ 0);
        } else {
            raft_role_become_leader(r);
            raft_leader_broadcast(r);
        }
        break;
    case QUORUM_LOST:
        raft_role_become_follower(r, r->term, RAFT_NONE); /* the vote of this term is kept */
        break;
    case QUORUM_PENDING:
        break;
    }
}

void raft_vote_step(struct raft *r, const struct raft_msg *m)
{
    switch (m->type) {
    case RAFT_MSG_APP:
    case RAFT_MSG_HEARTBEAT:
    case RAFT_MSG_SNAP:
    case RAFT_MSG_SLEEP: /* this and the above: another node has won this term */
        raft_role_become_follower(r, m->term, m->from);
        (void)!raft_follower_step(r, m);
        break;
    case RAFT_MSG_VOTE_RESP:
        if (r->role == RAFT_CANDIDATE)
            count_vote(r, m);
        break;
    case RAFT_MSG_PREVOTE_RESP:
        if (r->role == RAFT_PRECANDIDATE)
            count_vote(r, m);
        break;
    default:
        break;
    }
}
