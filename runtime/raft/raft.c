/* raft_step() handles every message. It refuses messages that no correct node sends, and applies the rules for terms,
 * which are the same for all roles. Then it calls the function of this node's role.
 *
 *   raft_step -- refuse -- reserve memory --+-- higher term: step down, or ignore a vote request (accept_newer_term)
 *                                           +-- lower term: respond with our term (handle_older_term)
 *                                           +-- this term: dispatch --> vote.c, leader.c, follower.c */
#include "raft_int.h"

#include <string.h>

#include "base/prefetch.h"

void raft_prefetch(const struct raft *r)
{
    prefetch(r, sizeof *r);
    prefetch(r->peers, r->conf.n * sizeof *r->peers);
    prefetch(r->log.runs, sizeof *r->log.runs);
}

void raft_break(struct raft *r, const char *why)
{
    if (r->why_broken == NULL)
        r->why_broken = why;
}

static bool is_storage_thread(raft_id id)
{
    return id == RAFT_APPEND_THREAD || id == RAFT_APPLY_THREAD;
}

/* True if terms and indexes are small enough that adding to them cannot overflow. */
static bool are_numbers_valid(const struct raft_msg *m)
{
    const uint64_t limit = UINT64_MAX >> 1;
    return m->term <= limit && m->log_term <= limit && m->index <= limit && m->commit <= limit &&
           m->hint <= limit && m->commit_term <= limit &&
           (m->snap == NULL || (m->snap->index <= limit && m->snap->term <= limit));
}

/* True if a correct node could have sent the message. */
static bool is_message_valid(const struct raft_msg *m)
{
    /* The sender must be a storage thread if and only if the type is STORE_* (>= STORE_APPEND). PROP and APP (<= APP)
     * must bring their entries. */
    if (m->type >= RAFT_MSG_TYPES || m->from == RAFT_NONE ||
        is_storage_thread(m->from) != (m->type >= RAFT_MSG_STORE_APPEND) ||
        (m->nents > 0 && m->type <= RAFT_MSG_APP && m->ents == NULL))
        return false;
    bool needs_no_term =
        m->type == RAFT_MSG_PROP || m->type == RAFT_MSG_READ || m->type == RAFT_MSG_TRANSFER;
    if (!is_storage_thread(m->from) && (!are_numbers_valid(m) || (m->term == 0 && !needs_no_term)))
        return false;
    if (m->type == RAFT_MSG_SNAP)
        return m->snap != NULL && m->snap->index > 0 && m->snap->term <= m->term;
    if (m->type != RAFT_MSG_APP)
        return true;
    /* The indexes of the entries must be consecutive. Their terms must not decrease, or exceed that of the message. */
    raft_term term = m->log_term;
    for (uint32_t i = 0; i < m->nents; i++) {
        if (m->ents[i].index != m->index + 1 + i || m->ents[i].term < term ||
            m->ents[i].term > m->term)
            return false;
        term = m->ents[i].term;
    }
    return term <= m->term;
}

static bool is_response(uint8_t type)
{
    return type == RAFT_MSG_APP_RESP || type == RAFT_MSG_VOTE_RESP ||
           type == RAFT_MSG_PREVOTE_RESP || type == RAFT_MSG_HEARTBEAT_RESP;
}

/* Returns an upper bound for the number of runs (consecutive entries with the same term and kind, log.h) that a message
 * adds to the log. */
static uint32_t max_new_runs(const struct raft_msg *m)
{
    /* one run for the first entry, one for each change of term or type, and a spare one */
    uint32_t n = 1;
    for (uint32_t i = 1; m->type == RAFT_MSG_APP && i < m->nents; i++)
        n += m->ents[i].term != m->ents[i - 1].term || m->ents[i].type != m->ents[i - 1].type;
    return n + 1;
}

/* Handles the higher term of a message: adopts it and becomes a follower. The term of a pre-vote is not adopted.
 * Returns false if the message is a vote request that this node must ignore (raft_vote_ignores). */
static bool accept_newer_term(struct raft *r, const struct raft_msg *m)
{
    bool is_vote_request = m->type == RAFT_MSG_VOTE || m->type == RAFT_MSG_PREVOTE;
    if (is_vote_request && raft_vote_ignores(r, m))
        return false;
    if (m->type == RAFT_MSG_PREVOTE || (m->type == RAFT_MSG_PREVOTE_RESP && !m->reject))
        return true; /* the term of a pre-vote has not begun, so it is not adopted */
    bool is_from_leader = m->type == RAFT_MSG_APP || m->type == RAFT_MSG_HEARTBEAT ||
                          m->type == RAFT_MSG_SNAP || m->type == RAFT_MSG_SLEEP;
    raft_role_become_follower(r, m->term, is_from_leader ? m->from : RAFT_NONE);
    return true;
}

/* Records that the driver has applied the log up to `index`, and continues what may have waited for that: the end of a
 * joint state, or a leadership transfer to this node. `bytes`: payload of the newly applied entries. */
static void applied_to(struct raft *r, raft_index index, uint64_t bytes)
{
    struct raft_log *l = &r->log;
    if (index > l->commit) {
        raft_break(r, "applied more than is committed");
        return;
    }
    if (index > l->applied)
        l->applied = index;
    if (l->applying < l->applied)
        l->applying = l->applied;
    l->apply_bytes -= bytes < l->apply_bytes ? bytes : l->apply_bytes;
    l->apply_paused = l->apply_bytes >= l->apply_bytes_max;
    raft_leader_leave_joint(r);
    raft_vote_continue_transfer(r, /* give_back */ false);
}

/* Records that the received snapshot at `index` is installed durably. */
static void snapshot_installed(struct raft *r, raft_index index)
{
    struct raft_log *l = &r->log;
    if (l->snap != NULL && l->snap->index == index) {
        r->cfg.mem(r->cfg.mem_ctx, l->snap, 0);
        l->snap = NULL;
        l->snap_staged = false;
    }
    applied_to(r, index, /* bytes */ 0);
}

/* Handles a message from a lower term. Sends our term to a leader or candidate that is behind. */
static void handle_older_term(struct raft *r, const struct raft_msg *m)
{
    if (m->type == RAFT_MSG_HEARTBEAT || m->type == RAFT_MSG_APP || m->type == RAFT_MSG_SLEEP) {
        /* The response tells an old leader our term, so that it steps down (Raft paper, 5.1). Otherwise this node could
         * stay alone in its term: with leases or pre-votes, the other members ignore its campaigns and follow the old
         * leader. */
        raft_send(r, (struct raft_msg){ .type = RAFT_MSG_APP_RESP, .to = m->from });
    } else if (m->type == RAFT_MSG_PREVOTE || m->type == RAFT_MSG_VOTE) {
        /* The rejection tells the sender our term, so that its next campaign can win. Otherwise two nodes could keep
         * each other from leading: one has the longer log, but a lower term; the other has the higher term, but its log
         * is too short to win. */
        raft_vote_reject(r, m);
    } else if (m->type == RAFT_MSG_STORE_APPEND_RESP && m->hint != 0) {
        /* `hint`: the index of a snapshot that is durable now. A snapshot has only committed entries, so it counts in
         * every term. Entries that were written in an older term may have been replaced, so they do not count. */
        snapshot_installed(r, m->hint);
    }
}

/* Handles a message that has passed the rules for terms. */
static err_t dispatch(struct raft *r, const struct raft_msg *m)
{
    switch (m->type) {
    case RAFT_MSG_STORE_APPEND_RESP:
        if (m->index != 0)
            raft_log_stable_to(&r->log, m->index, m->log_term);
        if (m->hint != 0) /* the index of a snapshot that is durable now */
            snapshot_installed(r, m->hint);
        return ERR_OK;
    case RAFT_MSG_STORE_APPLY_RESP:
        /* `hint`: the payload of the applied entries, in bytes */
        r->unapplied -= m->hint < r->unapplied ? m->hint : r->unapplied;
        /* `overtaken` is the last entry that was being applied when a newer snapshot arrived. Once it is applied,
         * raft_apply_conf() may accept changes again. */
        if (m->first + m->nents > r->log.overtaken)
            r->log.overtaken = 0;
        applied_to(r, m->first + m->nents - 1, m->hint);
        return ERR_OK;
    case RAFT_MSG_VOTE:
    case RAFT_MSG_PREVOTE:
        raft_vote_handle_request(r, m);
        return ERR_OK;
    default:
        break;
    }
    if (r->role == RAFT_LEADER)
        return raft_leader_step(r, m);
    if (r->role == RAFT_FOLLOWER)
        return raft_follower_step(r, m);
    raft_vote_step(r, m);
    return ERR_OK;
}

/* Applies the rules for terms, which decide whether the message reaches dispatch(). */
static err_t step(struct raft *r, const struct raft_msg *m)
{
    /* The commit index in a vote message is valid whatever the message's term is: a committed entry stays committed. */
    raft_vote_learn_commit(r, m);
    if (m->term > r->term) {
        if (!accept_newer_term(r, m))
            return ERR_OK;
    } else if (m->term != 0 && m->term < r->term) { /* 0: the message needs no term */
        handle_older_term(r, m);
        return ERR_OK;
    }
    return dispatch(r, m);
}

/* Proposes the entries that a follower has forwarded. Copies them, because raft_propose() fills in fields. */
static err_t step_proposal(struct raft *r, const struct raft_msg *m)
{
    /* + 1: the size must not be 0, for which mem() returns NULL */
    struct raft_ent *ents = r->cfg.mem(r->cfg.mem_ctx, NULL, (m->nents + 1u) * sizeof *ents);
    if (ents == NULL)
        return ERR_NOMEM;
    if (m->nents > 0)
        memcpy(ents, m->ents, m->nents * sizeof *ents);
    err_t rc = raft_propose(r, ents, m->nents);
    r->cfg.mem(r->cfg.mem_ctx, ents, 0);
    return rc;
}

err_t raft_step(struct raft *r, const struct raft_msg *m)
{
    if (r->why_broken != NULL)
        return ERR_DATA_LOSS;
    if (!is_message_valid(m))
        return ERR_INVALID_ARGUMENT;
    if (is_response(m->type) && !is_storage_thread(m->from) && conf_find(&r->conf, m->from) < 0)
        return ERR_NOT_FOUND;
    if (m->type == RAFT_MSG_PROP)
        return step_proposal(r, m);
    err_t rc = raft_reserve(r, max_new_runs(m));
    if (rc == ERR_OK) {
        raft_sleep_interrupt(r, m);
        rc = step(r, m);
    }
    raft_turn_release(r);
    raft_check(r);
    return rc;
}
