/* How a follower handles messages: appends, heartbeats, snapshots and others. */
#include "raft_int.h"

#include <assert.h>

static void commit_to(struct raft *r, raft_index index)
{
    if (index > r->log.commit)
        r->log.commit = index;
}

/* Answers an append or a snapshot. If `m` carries a round of heartbeats, this is the answer to that too. */
static void ack(struct raft *r, const struct raft_msg *m, raft_index index)
{
    assert(r->role == RAFT_FOLLOWER && m->term == r->term && m->from == r->lead);
    assert(index <= raft_log_last(&r->log));
    if (m->ctx != 0)
        raft_vote_renew_promise(r, m);
    raft_send(r, (struct raft_msg){
                     .type = RAFT_MSG_APP_RESP, .to = m->from, .index = index, .ctx = m->ctx });
}

/* Appends the new entries of the message. Returns false if they contradict committed entries. Entries that the log
 * already has are skipped, because a delayed append must not truncate the log after them. */
static bool append_new_entries(struct raft *r, const struct raft_msg *m)
{
    uint32_t skip = 0;
    while (skip < m->nents && raft_log_match(&r->log, m->ents[skip].index, m->ents[skip].term))
        skip++;
    if (skip == m->nents)
        return true;
    const struct raft_ent *added = m->ents + skip;
    if (added->index <= r->log.commit) {
        raft_break(r, "an append contradicts a committed entry");
        return false;
    }
    if (added->index <= raft_log_last(&r->log))
        raft_drop_waiting_appends(r, added->index);
    raft_log_truncate(&r->log, added->index);
    for (uint32_t i = skip; i < m->nents; i++)
        raft_log_push(&r->log, m->ents[i].term, m->ents[i].type == RAFT_ENT_CONF);
    r->cfg.log.append(r->cfg.log.ctx, added, m->nents - skip);
    return true;
}

void raft_follower_handle_append(struct raft *r, const struct raft_msg *m)
{
    raft_term hint_term;
    /* A stale append, which begins below our commit index. Acknowledge that index: up to there the logs are equal. */
    if (m->index < r->log.commit) {
        ack(r, m, r->log.commit);
        return;
    }
    if (raft_log_match(&r->log, m->index, m->log_term)) {
        raft_index last_in_message = m->index + m->nents;
        if (!append_new_entries(r, m))
            return;
        assert(raft_log_match(&r->log, last_in_message,
                              m->nents > 0 ? m->ents[m->nents - 1].term : m->log_term));
        /* our entries after those of the message may differ from the leader's, so they are not committed */
        commit_to(r, m->commit < last_in_message ? m->commit : last_in_message);
        ack(r, m, last_in_message);
        return;
    }
    /* the rejection names the last entry at which the two logs may agree */
    raft_index hint = m->index < raft_log_last(&r->log) ? m->index : raft_log_last(&r->log);
    hint = raft_log_conflict(&r->log, hint, m->log_term, &hint_term);
    raft_send(r, (struct raft_msg){ .type = RAFT_MSG_APP_RESP,
                                    .to = m->from,
                                    .index = m->index,
                                    .reject = true,
                                    .hint = hint,
                                    .log_term = hint_term });
}

void raft_follower_handle_heartbeat(struct raft *r, const struct raft_msg *m)
{
    if (m->commit > raft_log_last(&r->log)) {
        /* The commit index in a heartbeat is never beyond what this node has acknowledged. So this node has lost
         * acknowledged entries. It must not commit, and answers with a rejection. While the leader replicates, it takes
         * that for a late answer. It sends the entries again when this node rejects a probe too
         * (raft_peer_rejected()). (etcd's library panics here, which ends the whole process: etcd-io/raft#197.) */
        raft_term hint_term;
        raft_index last = raft_log_last(&r->log);
        raft_index hint = raft_log_conflict(&r->log, last, m->term, &hint_term);
        raft_send(r, (struct raft_msg){ .type = RAFT_MSG_APP_RESP,
                                        .to = m->from,
                                        .index = m->commit,
                                        .reject = true,
                                        .hint = hint,
                                        .log_term = hint_term });
        return;
    }
    commit_to(r, m->commit);
    raft_vote_renew_promise(r, m);
    raft_send(r,
              (struct raft_msg){ .type = RAFT_MSG_HEARTBEAT_RESP, .to = m->from, .ctx = m->ctx });
}

/* Replaces the log by the snapshot. Returns false if the log stays: the snapshot has nothing new, its configuration
 * lacks this node, or memory has run out. An invalid configuration stops the group (raft_break()). */
static bool accept_snapshot(struct raft *r, const struct raft_snap *snap)
{
    if (snap->index <= r->log.commit || conf_find(&snap->conf, r->cfg.id) < 0)
        return false;
    if (raft_log_match(&r->log, snap->index, snap->term)) {
        /* the log already has the entries; only the commit index was missing */
        commit_to(r, snap->index);
        return false;
    }
    const char *why = raft_conf_why_invalid(&snap->conf);
    if (why != NULL) {
        raft_break(r, why);
        return false;
    }
    struct raft_snap *copy = raft_snap_copy(r, snap);
    struct raft_peer *peers = r->cfg.mem(r->cfg.mem_ctx, NULL, snap->conf.n * sizeof *peers);
    if (copy == NULL || peers == NULL) {
        r->cfg.mem(r->cfg.mem_ctx, copy, 0);
        r->cfg.mem(r->cfg.mem_ctx, peers, 0);
        return false; /* the leader will send the snapshot again */
    }
    raft_drop_waiting_appends(r, /* from */ 0);
    raft_log_restore(&r->log, copy);
    for (unsigned i = 0; i < r->conf.n; i++)
        r->cfg.mem(r->cfg.mem_ctx, r->peers[i].flight.ring, 0);
    r->cfg.mem(r->cfg.mem_ctx, r->peers, 0);
    r->peers = peers;
    r->conf = snap->conf;
    for (unsigned i = 0; i < r->conf.n; i++)
        peers[i] = (struct raft_peer){ .next = raft_log_last(&r->log) + 1, .active = true };
    raft_self(r)->match = raft_log_last(&r->log);
    raft_check_conf(r);
    return true;
}

void raft_follower_handle_snapshot(struct raft *r, const struct raft_msg *m)
{
    bool accepted = accept_snapshot(r, m->snap);
    if (r->why_broken == NULL)
        ack(r, m, accepted ? raft_log_last(&r->log) : r->log.commit);
}

err_t raft_follower_step(struct raft *r, const struct raft_msg *m)
{
    switch (m->type) {
    case RAFT_MSG_APP:
    case RAFT_MSG_HEARTBEAT:
    case RAFT_MSG_SNAP:
    case RAFT_MSG_SLEEP:
        r->election_elapsed = 0;
        r->lead = m->from;
        if (m->type == RAFT_MSG_APP)
            raft_follower_handle_append(r, m);
        else if (m->type == RAFT_MSG_HEARTBEAT)
            raft_follower_handle_heartbeat(r, m);
        else if (m->type == RAFT_MSG_SNAP)
            raft_follower_handle_snapshot(r, m);
        else
            raft_sleep_handle_message(r, m);
        return ERR_OK;
    case RAFT_MSG_TRANSFER:
    case RAFT_MSG_READ: {
        if (r->lead == RAFT_NONE)
            return ERR_OK;
        struct raft_msg onward = *m;
        onward.to = r->lead;
        raft_send(r, onward);
        return ERR_OK;
    }
    case RAFT_MSG_READ_RESP:
        raft_read_answer(r, m->index, m->ctx);
        return ERR_OK;
    case RAFT_MSG_TIMEOUT_NOW:
        if (r->ticks < r->wait_until) /* just after a restart this node must not campaign */
            raft_vote_decline_transfer(r, m->from, m->ctx);
        else
            raft_vote_campaign(r, RAFT_CAMPAIGN_FORCED, m->ctx);
        return ERR_OK;
    default:
        return ERR_OK;
    }
}
