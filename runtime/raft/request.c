/* Functions of raft.h with which the driver makes requests (proposals, reads, campaigns, transfers) and reports what
 * has happened to messages, snapshots and the log. */
#include "raft_int.h"

#include <string.h>

/* Forwards a proposal to the leader. Copies the payload, because the message is sent after raft_propose() has
 * returned. */
static err_t forward(struct raft *r, const struct raft_ent *ents, uint32_t n)
{
    size_t size = n * sizeof *ents;
    for (uint32_t i = 0; i < n; i++)
        size += ents[i].len;
    struct raft_ent *copy = r->cfg.mem(r->cfg.mem_ctx, NULL, size);
    if (copy == NULL)
        return ERR_NOMEM;
    memcpy(copy, ents, n * sizeof *ents);
    uint8_t *at = (uint8_t *)(copy + n);
    for (uint32_t i = 0; i < n; i++) {
        if (ents[i].len > 0)
            memcpy(at, ents[i].data, ents[i].len);
        copy[i].data = at;
        at += ents[i].len;
    }
    raft_send(r,
              (struct raft_msg){ .type = RAFT_MSG_PROP, .to = r->lead, .ents = copy, .nents = n });
    return ERR_OK;
}

err_t raft_propose(struct raft *r, struct raft_ent *ents, uint32_t n)
{
    if (r->why_broken != NULL)
        return ERR_DATA_LOSS;
    if (n == 0)
        return ERR_INVALID_ARGUMENT;
    err_t rc = raft_reserve(r, 0);
    if (rc != ERR_OK)
        return rc;
    raft_sleep_interrupt(r, NULL);
    if (r->role == RAFT_LEADER)
        rc = raft_leader_propose(r, ents, n);
    else if (r->role == RAFT_FOLLOWER && r->lead != RAFT_NONE && !raft_flag(r, RAFT_NO_FORWARD))
        rc = forward(r, ents, n);
    else
        rc = ERR_UNAVAILABLE;
    raft_check(r);
    return rc;
}

err_t raft_propose_unannounced(struct raft *r, struct raft_ent *ents, uint32_t n)
{
    raft_index last = raft_log_last(&r->log), max = r->announce_max < last ? r->announce_max : last;
    err_t rc = raft_propose(r, ents, n);
    if (rc == ERR_OK)
        r->announce_max = max;
    return rc;
}

void raft_announce(struct raft *r, raft_index index)
{
    if (r->role != RAFT_LEADER || index <= r->announce_max)
        return;
    r->appends_due = r->appends_due || r->log.commit > r->announce_max;
    r->announce_max = index;
}

err_t raft_propose_conf(struct raft *r, const struct raft_cc *cc, struct bytes context)
{
    uint8_t head[RAFT_CC_BYTES_MAX];
    struct buf bytes = { 0 };
    struct raft_ent ent = { .type = RAFT_ENT_CONF };
    err_t rc = buf_append(&bytes, bytes_from(head, raft_cc_encode(cc, head)));
    if (rc == ERR_OK)
        rc = buf_append(&bytes, context);
    if (rc == ERR_OK) {
        ent.data = bytes.data;
        ent.len = (uint32_t)bytes.len;
        rc = raft_propose(r, &ent, 1);
    }
    buf_free(&bytes);
    return rc;
}

err_t raft_read_index(struct raft *r, uint64_t ctx)
{
    if (r->why_broken != NULL)
        return ERR_DATA_LOSS;
    if (r->nwaiting_reads >= RAFT_WAITING_READS_MAX)
        return ERR_SERVER_IS_BUSY;
    if (r->lead == RAFT_NONE)
        return ERR_UNAVAILABLE;
    err_t rc = raft_reserve(r, 0);
    if (rc != ERR_OK)
        return rc;
    raft_sleep_interrupt(r, NULL);
    if (r->role == RAFT_LEADER)
        raft_read_request(r, r->cfg.id, ctx);
    else
        raft_send(r, (struct raft_msg){ .type = RAFT_MSG_READ, .to = r->lead, .ctx = ctx });
    raft_check(r);
    return ERR_OK;
}

err_t raft_campaign(struct raft *r)
{
    if (r->why_broken != NULL)
        return ERR_DATA_LOSS;
    err_t rc = raft_reserve(r, 0);
    if (rc != ERR_OK)
        return rc;
    raft_sleep_interrupt(r, NULL);
    raft_vote_campaign(r, RAFT_CAMPAIGN, /* transfer */ 0);
    raft_check(r);
    return ERR_OK;
}

err_t raft_transfer(struct raft *r, raft_id to)
{
    if (r->why_broken != NULL)
        return ERR_DATA_LOSS;
    if (r->lead == RAFT_NONE)
        return ERR_UNAVAILABLE;
    err_t rc = raft_reserve(r, 0);
    if (rc != ERR_OK)
        return rc;
    raft_sleep_interrupt(r, NULL);
    if (r->role == RAFT_LEADER)
        raft_leader_transfer(r, to);
    else
        /* in this message `from` is not the sender, but the member that is to lead */
        raft_send(r, (struct raft_msg){ .type = RAFT_MSG_TRANSFER, .from = to, .to = r->lead });
    raft_check(r);
    return ERR_OK;
}

err_t raft_commit_known(struct raft *r, raft_index index, raft_term term)
{
    if (r->why_broken != NULL)
        return ERR_DATA_LOSS;
    if (!raft_log_match(&r->log, index, term))
        return ERR_NOT_FOUND;
    if (index > r->log.commit)
        /* all earlier entries are committed too: logs that have the same entry are equal up to it (thesis 3.5) */
        raft_vote_raise_commit(r, index);
    raft_check(r);
    return ERR_OK;
}

void raft_commit_term_known(struct raft *r, raft_index index, raft_term term)
{
    raft_index last = raft_log_last(&r->log);
    raft_term found;
    index = raft_log_conflict(&r->log, index < last ? index : last, term, &found);
    if (term != 0 && found == term)
        (void)!raft_commit_known(r, index, term);
}

raft_index raft_hold_commit(struct raft *r, struct raft_range held)
{
    r->held = held;
    if (r->why_broken != NULL || r->role != RAFT_LEADER)
        return 0;
    raft_index index = raft_leader_committable(r);
    if (index == 0 || raft_reserve(r, 0) != ERR_OK || !raft_leader_commit(r))
        return index;
    raft_leader_announce_commit(r);
    return 0;
}

void raft_step_down(struct raft *r)
{
    if (r->why_broken != NULL || r->role != RAFT_LEADER)
        return;
    raft_sleep_interrupt(r, NULL);
    raft_role_become_follower(r, r->term, RAFT_NONE);
    raft_check(r);
}

err_t raft_forget_leader(struct raft *r)
{
    if (raft_flag(r, RAFT_LEASE_READ))
        /* Forgetting the leader would not speed up an election: with leases, this node has promised not to vote for one
         * election timeout after the last heartbeat (vote.c). */
        return ERR_FAILED_PRECONDITION;
    raft_sleep_interrupt(r, NULL);
    if (r->role == RAFT_FOLLOWER)
        r->lead = RAFT_NONE;
    return ERR_OK;
}

void raft_unreachable(struct raft *r, raft_id peer)
{
    struct raft_peer *p = raft_peer_of(r, peer);
    if (r->role != RAFT_LEADER || p == NULL || p->state != RAFT_REPLICATE)
        return;
    raft_sleep_interrupt(r, NULL); /* the lost message may be RAFT_MSG_SLEEP */
    /* the lost message may be an append, so appends are sent one at a time again */
    raft_peer_probe(p);
}

void raft_snap_done(struct raft *r, raft_id peer, bool ok)
{
    struct raft_peer *p = raft_peer_of(r, peer);
    if (r->role != RAFT_LEADER || p == NULL || p->state != RAFT_SNAPSHOT)
        return;
    if (!ok)
        p->pending_snap = 0; /* so the probe begins after `match`, not after the snapshot */
    raft_peer_probe(p);
    p->paused = true; /* the next append waits for an ack or a heartbeat response */
}

void raft_kick(struct raft *r, raft_id peer)
{
    int place = conf_find(&r->conf, peer);
    if (r->role != RAFT_LEADER || place < 0 || peer == r->cfg.id || raft_reserve(r, 0) != ERR_OK)
        return;
    while (raft_leader_send(r, (unsigned)place, /* even_if_empty */ false))
        ;
}

void raft_send_snapshot(struct raft *r, raft_id peer)
{
    const struct raft_peer *p = raft_peer_of(r, peer);
    raft_term ignored;
    if (r->why_broken != NULL || r->role != RAFT_LEADER || p == NULL || peer == r->cfg.id ||
        p->state == RAFT_SNAPSHOT || raft_reserve(r, 0) != ERR_OK)
        return;
    /* The member needs the snapshot in two cases. If `match` is 0, it may have lost its data, which log entries cannot
     * restore. If the term of entry next - 1 is unknown, entries that the member lacks have been compacted. */
    if (p->match == 0 || !raft_log_term(&r->log, p->next - 1, &ignored))
        (void)raft_leader_send_snapshot(r, (unsigned)(p - r->peers));
    raft_check(r);
}

err_t raft_compacted(struct raft *r, raft_index index)
{
    if (index < r->log.base || index > r->log.applied)
        return ERR_INVALID_ARGUMENT;
    if (raft_has_waiting_append(r, /* from */ 0, /* to */ index))
        return ERR_FAILED_PRECONDITION;
    raft_log_compact(&r->log, index);
    return ERR_OK;
}
