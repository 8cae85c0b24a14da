/* What a leader does: proposals, appends and their acks, heartbeats, snapshots, leadership
 * transfer. */
#include "raft_int.h"

#include <assert.h>

/* ---- Sending ---- */

/* Returns the commit index that the members are told. */
static raft_index announced(const struct raft *r)
{
    return r->log.commit < r->announce_max ? r->log.commit : r->announce_max;
}

bool raft_leader_send_snapshot(struct raft *r, unsigned place)
{
    struct raft_peer *p = &r->peers[place];
    struct raft_snap snap;
    /* a member that gets no appends is not `active` between a check of the quorum and its next heartbeat */
    if (!(p->active || p->was_active) ||
        !r->cfg.log.snapshot(r->cfg.log.ctx, r->conf.id[place], &snap) || snap.index == 0)
        return false;
    assert(r->role == RAFT_LEADER && snap.index <= r->log.commit);
    struct raft_snap *copy = raft_snap_copy(r, &snap);
    if (copy == NULL)
        return false;
    raft_peer_snapshot(p, snap.index);
    raft_send(r, (struct raft_msg){ .type = RAFT_MSG_SNAP, .to = r->conf.id[place], .snap = copy });
    return true;
}

bool raft_leader_send(struct raft *r, unsigned place, bool even_if_empty)
{
    struct raft_peer *p = &r->peers[place];
    raft_term previous_term;
    uint32_t n = 0;
    uint64_t bytes = 0;
    if (raft_peer_paused(p) || !raft_reserve_message(r))
        return false;
    if (!raft_log_term(&r->log, p->next - 1, &previous_term)) /* the entry was compacted */
        return raft_leader_send_snapshot(r, place);
    bool has_room = p->state != RAFT_REPLICATE ||
                    (!raft_peer_full(p, &r->window) && raft_peer_reserve(p, &r->window) == ERR_OK);
    raft_index end = raft_log_last(&r->log) + 1;
    if (has_room && p->next < end)
        n = r->cfg.log.fit(r->cfg.log.ctx, r->conf.id[place], p->next, end,
                           raft_peer_room(p, &r->window, r->cfg.max_msg_bytes), &bytes);
    /* An empty probe of a known match would only restart the appends that the member has just lost or ignored. */
    bool is_futile =
        p->state == RAFT_PROBE && p->match != 0 && p->next == p->match + 1 && p->next < end;
    if (n == 0 && (!even_if_empty || is_futile))
        return false;
    assert(r->role == RAFT_LEADER && p->match < p->next && p->next + n <= end);
    bool has_round = raft_flag(r, RAFT_APPEND_ROUNDS);
    raft_send(r, (struct raft_msg){ .type = RAFT_MSG_APP,
                                    .to = r->conf.id[place],
                                    .index = p->next - 1,
                                    .log_term = previous_term,
                                    .first = p->next,
                                    .nents = n,
                                    .commit = announced(r),
                                    .ctx = has_round ? r->read_seq : 0,
                                    .hint = has_round ? r->promise.ended_transfer : 0 });
    raft_peer_sent(p, &r->window, n, bytes);
    p->sent_commit = announced(r);
    return true;
}

/* Begins a round that renews the lease. False: one is under way, or there can be no lease now. */
static bool begin_lease_round(struct raft *r)
{
    if (!raft_flag(r, RAFT_LEASE_READ) || r->lease_seq != 0 || r->transferee != RAFT_NONE)
        return false;
    r->lease_seq = ++r->read_seq;
    r->lease_sent = r->ticks;
    return true;
}

/* True if appends to all members may take the place of the next heartbeats. An append can wait behind others, and its
 * response for the member's disk. So heartbeats go on until each member has answered the last round that way. */
static bool appends_may_begin_round(const struct raft *r)
{
    if (!raft_flag(r, RAFT_APPEND_ROUNDS) || r->heartbeat_elapsed == 0)
        return false;
    for (unsigned i = 0; i < r->conf.n; i++) {
        const struct raft_peer *p = &r->peers[i];
        if (r->conf.id[i] != r->cfg.id && (p->state != RAFT_REPLICATE || p->paused ||
                                           p->read_ack != r->read_seq || !p->acks_rounds))
            return false;
    }
    return true;
}

void raft_leader_broadcast(struct raft *r)
{
    if (appends_may_begin_round(r) && begin_lease_round(r))
        r->heartbeat_elapsed = 0;
    for (unsigned i = 0; i < r->conf.n; i++)
        if (r->conf.id[i] != r->cfg.id)
            raft_leader_send(r, i, /* even_if_empty */ true);
}

/* Sends appends to all members: at once, or with the next Ready if RAFT_GATHER is set. */
static void broadcast_soon(struct raft *r)
{
    if (raft_flag(r, RAFT_GATHER))
        r->appends_due = true;
    else
        raft_leader_broadcast(r);
}

void raft_leader_send_heartbeats(struct raft *r)
{
    assert(r->role == RAFT_LEADER && r->promise.ended_transfer <= r->transfers);
    (void)begin_lease_round(r);
    for (unsigned i = 0; i < r->conf.n; i++) {
        struct raft_peer *p = &r->peers[i];
        if (r->conf.id[i] == r->cfg.id)
            continue;
        /* The commit index is capped at the member's match index: its later entries may differ from ours. */
        raft_index commit = p->match < announced(r) ? p->match : announced(r);
        raft_send(r, (struct raft_msg){ .type = RAFT_MSG_HEARTBEAT,
                                        .to = r->conf.id[i],
                                        .commit = commit,
                                        .ctx = r->read_seq,
                                        .hint = r->promise.ended_transfer });
        p->sent_commit = commit;
    }
}

void raft_leader_send_timeout_now(struct raft *r, raft_id to)
{
    assert(r->role == RAFT_LEADER && to != r->cfg.id);
    assert(r->transfers > r->promise.ended_transfer); /* the voters ignore one that has ended */
    raft_send(r, (struct raft_msg){ .type = RAFT_MSG_TIMEOUT_NOW, .to = to, .ctx = r->transfers });
}

/* ---- Proposals ---- */

void raft_leader_append_own(struct raft *r, struct raft_ent *ents, uint32_t n)
{
    assert(r->role == RAFT_LEADER && r->vote == r->cfg.id && r->transferee == RAFT_NONE);
    assert(raft_log_last_term(&r->log) <= r->term);
    for (uint32_t i = 0; i < n; i++) {
        ents[i].term = r->term;
        ents[i].index = raft_log_last(&r->log) + 1;
        raft_log_push(&r->log, r->term, ents[i].type == RAFT_ENT_CONF);
    }
    r->cfg.log.append(r->cfg.log.ctx, ents, n);
    r->announce_max = UINT64_MAX;
    /* The leader's own copy counts only when it is durable, like those of the followers (thesis 10.2.1). So the leader
     * acknowledges it by a message to itself, which waits for the sync. */
    raft_send(r, (struct raft_msg){
                     .type = RAFT_MSG_APP_RESP, .to = r->cfg.id, .index = raft_log_last(&r->log) });
}

static uint64_t payload_bytes(const struct raft_ent *ents, uint32_t n)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < n; i++)
        bytes += ents[i].len;
    return bytes;
}

/* Returns true if the configuration change may be proposed now. The previous change must be applied, because the new
 * one starts from its result. A change that cannot be applied, such as the removal of the last voter, is refused. */
static bool change_allowed(const struct raft *r, const struct raft_ent *ent)
{
    struct raft_cc cc;
    struct raft_conf after;
    if (raft_cc_decode(ent->data, ent->len, &cc) != ERR_OK)
        return false;
    if (raft_flag(r, RAFT_NO_CONF_CHECK))
        return true;
    return r->pending_conf <= r->log.applied && conf_apply(&r->conf, &cc, &after, NULL) == NULL;
}

err_t raft_leader_propose(struct raft *r, struct raft_ent *ents, uint32_t n)
{
    if (raft_self(r) == NULL || r->transferee != RAFT_NONE)
        return ERR_UNAVAILABLE;
    uint64_t bytes = payload_bytes(ents, n);
    /* empty entries are always accepted, and so is any proposal while nothing else is unapplied */
    if (r->cfg.max_unapplied != 0 && bytes > 0 && r->unapplied > 0 &&
        r->unapplied + bytes > r->cfg.max_unapplied)
        return ERR_SERVER_IS_BUSY;
    err_t rc = raft_log_reserve(&r->log, n);
    if (rc != ERR_OK)
        return rc;
    for (uint32_t i = 0; i < n; i++) {
        if (ents[i].type != RAFT_ENT_CONF)
            continue;
        if (change_allowed(r, &ents[i])) {
            r->pending_conf = raft_log_last(&r->log) + i + 1;
        } else {
            /* an empty entry takes the place of the change, so that the entries after it keep their indexes */
            bytes -= ents[i].len;
            ents[i].type = RAFT_ENT_NORMAL;
            ents[i].len = 0;
            ents[i].data = NULL;
        }
    }
    r->unapplied += bytes;
    raft_leader_append_own(r, ents, n);
    broadcast_soon(r);
    return ERR_OK;
}

void raft_leader_leave_joint(struct raft *r)
{
    if (r->role != RAFT_LEADER || !r->conf.auto_leave || r->log.applied < r->pending_conf)
        return;
    struct raft_ent leave = { .type = RAFT_ENT_CONF };
    /* During a leadership transfer the proposal is refused. It is repeated after the next apply, or by the tick that
     * ends the transfer. */
    (void)!raft_leader_propose(r, &leave, 1);
}

/* ---- Commit ---- */

raft_index raft_leader_committable(const struct raft *r)
{
    raft_index match[RAFT_MAX_PEERS];
    for (unsigned i = 0; i < r->conf.n; i++)
        match[i] = r->peers[i].match;
    raft_index index = quorum_committed(r->conf.voters, r->conf.outgoing, match);
    /* Only an entry of the leader's own term is committed by counting copies; all earlier entries
     * are committed with it (thesis 3.6.2, Figure 3.7). */
    if (index <= r->log.commit || index > raft_log_last(&r->log) ||
        !raft_log_match(&r->log, index, r->term))
        return 0;
    return index;
}

/* Returns the mask of the members that have acknowledged the entry. */
static uint16_t members_with(const struct raft *r, raft_index index)
{
    uint16_t members = 0;
    for (unsigned i = 0; i < r->conf.n; i++)
        members |= r->peers[i].match >= index ? conf_bit(i) : 0;
    return members;
}

bool raft_leader_commit(struct raft *r)
{
    raft_index index = raft_leader_committable(r);
    if (index == 0 || (index >= r->held.lo && index < r->held.hi))
        return false;
    assert(r->role == RAFT_LEADER && index > r->log.commit);
    assert(raft_log_match(&r->log, index, r->term));
    assert(quorum_has(r->conf.voters, r->conf.outgoing, members_with(r, index)));
    r->log.commit = index;
    return true;
}

void raft_leader_announce_commit(struct raft *r)
{
    raft_read_committed(r);
    if (r->log.commit <= r->announce_max) {
        broadcast_soon(r);
        return;
    }
    for (unsigned i = 0; i < r->conf.n; i++)
        if (r->conf.id[i] != r->cfg.id && raft_peer_wants_commit(&r->peers[i], announced(r)))
            raft_leader_send(r, i, /* even_if_empty */ true);
}

bool raft_leader_has_committed(const struct raft *r)
{
    raft_term term;
    return raft_log_term(&r->log, r->log.commit, &term) && term == r->term;
}

/* ---- Responses ---- */

/* Records that the member has answered a round of heartbeats. */
static void round_answered(struct raft *r, struct raft_peer *p, uint64_t round)
{
    if (round > p->read_ack && round <= r->read_seq) {
        p->read_ack = round;
        p->acks_rounds = false;
        raft_read_confirmed(r);
    }
}

static void append_rejected(struct raft *r, unsigned place, const struct raft_msg *m)
{
    struct raft_peer *p = &r->peers[place];
    raft_index hint = m->hint;
    raft_term ignored;
    if (m->index == 0 && p->state != RAFT_SNAPSHOT) {
        /* An append after index 0 matches every log, so this rejection is no log conflict. It is how a member that has
         * lost its rows requests a snapshot. The member may also lack entries after the snapshot, so the leader forgets
         * what the member has acknowledged. */
        p->match = 0;
        (void)raft_leader_send_snapshot(r, place);
        return;
    }
    /* The member's entry at m->hint has the term m->log_term, so our entries with later terms cannot match there or
     * before. Skip them all in one step (thesis 3.5, end). */
    if (m->log_term > 0)
        hint = raft_log_conflict(&r->log, m->hint, m->log_term, &ignored);
    if (!raft_peer_rejected(p, m->index, hint))
        return;
    if (p->state == RAFT_REPLICATE)
        raft_peer_probe(p);
    raft_leader_send(r, place, /* even_if_empty */ true);
}

/* A member answers a stale append with its commit index. It may have learned that index without the term of the leader
 * that committed it: from a pre-vote, or by raft_commit_term_known(). Then this leader has been replaced. But once it
 * has committed an entry of its own term, later leaders add only entries of later terms to its log. */
static void acked_beyond_the_log(struct raft *r)
{
    if (raft_leader_has_committed(r))
        raft_break(r, "a member acknowledged an index beyond the end of the log");
    else
        raft_role_become_follower(r, r->term, RAFT_NONE);
}

static void append_acked(struct raft *r, unsigned place, const struct raft_msg *m)
{
    struct raft_peer *p = &r->peers[place];
    if (m->index > raft_log_last(&r->log)) {
        acked_beyond_the_log(r);
        return;
    }
    /* an ack without new entries still ends the probe */
    bool ends_probe = p->state == RAFT_PROBE && p->match == m->index;
    if (!raft_peer_acked(p, m->index) && !ends_probe)
        return;
    if (p->state == RAFT_PROBE) {
        raft_peer_replicate(p);
    } else if (p->state == RAFT_SNAPSHOT) {
        if (p->match >= r->log.base) /* the member has all compacted entries: appends can resume */
            raft_peer_replicate(p);
    } else {
        raft_peer_free_to(p, m->index);
    }
    if (raft_leader_commit(r))
        raft_leader_announce_commit(r);
    else if (m->from != r->cfg.id && raft_peer_wants_commit(p, announced(r)))
        raft_leader_send(r, place, /* even_if_empty */ true);
    if (m->from == r->cfg.id)
        return;
    /* sends appends until the member has all entries or its window is full */
    while (raft_leader_send(r, place, /* even_if_empty */ false))
        ;
    if (m->from == r->transferee && p->match == raft_log_last(&r->log))
        raft_leader_send_timeout_now(r, m->from);
}

static void heartbeat_answered(struct raft *r, unsigned place, const struct raft_msg *m)
{
    struct raft_peer *p = &r->peers[place];
    p->active = true;
    /* The member is reachable. An unanswered append may have been lost, so allow another one. */
    p->paused = false;
    if (p->state == RAFT_SNAPSHOT && p->match >= p->pending_snap)
        /* the member already has all entries up to the snapshot, so no new ack would end this state */
        raft_peer_probe(p);
    if (p->match < raft_log_last(&r->log) || p->state == RAFT_PROBE)
        raft_leader_send(r, place, /* even_if_empty */ true);
    round_answered(r, p, m->ctx);
}

/* ---- Transfer (thesis 3.10) ---- */

/* Ends the transfer, if there is one. Transfers are numbered, and later heartbeats carry this one's number. They tell
 * the members that a delayed TimeoutNow or vote request of this transfer may no longer bypass the lease (vote.c). */
void raft_leader_transfer_end(struct raft *r)
{
    r->transferee = RAFT_NONE;
    r->promise.ended_transfer = r->transfers;
}

void raft_leader_transfer(struct raft *r, raft_id to)
{
    int place = conf_find(&r->conf, to);
    if (place < 0 || !((r->conf.voters | r->conf.outgoing) & conf_bit((unsigned)place)) ||
        r->transferee == to)
        return;
    raft_leader_transfer_end(r);
    if (to == r->cfg.id)
        return;
    r->transferee = to;
    r->transfers++;
    r->election_elapsed = 0; /* the transfer is given up after one election timeout */
    raft_read_end_lease(r);  /* the target's election may succeed in spite of the lease */
    if (r->peers[place].match == raft_log_last(&r->log))
        raft_leader_send_timeout_now(r, to);
    else
        raft_leader_send(r, (unsigned)place, /* even_if_empty */ true);
}

/* Called after the leader has adopted a new configuration. More entries may be committed under it,
 * and new members need the log. The lease ends, because the quorum that gave it may have no member
 * in common with a quorum of a later configuration. */
void raft_leader_conf_changed(struct raft *r)
{
    raft_read_end_lease(r);
    if (raft_leader_commit(r)) {
        raft_read_committed(r);
        raft_leader_broadcast(r);
    } else {
        for (unsigned i = 0; i < r->conf.n; i++)
            if (r->conf.id[i] != r->cfg.id)
                raft_leader_send(r, i, /* even_if_empty */ false);
    }
    raft_read_confirmed(r);
    if (r->transferee != RAFT_NONE &&
        !conf_in(&r->conf, r->conf.voters | r->conf.outgoing, r->transferee))
        raft_leader_transfer_end(r);
}

/* ---- Messages to the leader ---- */

err_t raft_leader_step(struct raft *r, const struct raft_msg *m)
{
    int found = conf_find(&r->conf, m->from);
    unsigned place = (unsigned)found;
    switch (m->type) {
    case RAFT_MSG_READ:
        if (r->nwaiting_reads < RAFT_WAITING_READS_MAX)
            raft_read_request(r, m->from, m->ctx);
        return ERR_OK;
    case RAFT_MSG_TRANSFER: /* `from` is not the sender, but the member that is to lead */
        /* A target declines a transfer by handing the leadership back: `from` is this leader, and `ctx` is the number
         * of the transfer. Ignore the message if a later transfer has begun. `ctx` is 0 in an ordinary request. */
        if (m->ctx == 0 || m->ctx == r->transfers)
            raft_leader_transfer(r, m->from);
        return ERR_OK;
    case RAFT_MSG_APP_RESP:
        if (found < 0)
            return ERR_OK;
        r->peers[place].active = true;
        round_answered(r, &r->peers[place], m->ctx);
        r->peers[place].acks_rounds = m->ctx == r->peers[place].read_ack;
        if (m->reject)
            append_rejected(r, place, m);
        else
            append_acked(r, place, m);
        return ERR_OK;
    case RAFT_MSG_HEARTBEAT_RESP:
        if (found >= 0)
            heartbeat_answered(r, place, m);
        return ERR_OK;
    default:
        return ERR_OK; /* late votes, and messages that no correct node of this term sends */
    }
}
