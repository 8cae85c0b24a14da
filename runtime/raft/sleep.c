/* Hibernation: an idle group sends nothing and needs no ticks.
 *
 *   leader     is idle, and its driver calls raft_sleep() --> sends SLEEP to all, and sleeps: no heartbeats, no lease
 *   follower   gets SLEEP, and has applied all entries -----> sleeps: no election timeout
 *              gets SLEEP, and lacks entries ---------------> rejects it, which wakes the leader
 *   leader     sleeps, and gets a late response ------------> repeats SLEEP, which may have overtaken a heartbeat
 *   sleeper    gets a message, a request or raft_wake() ----> is awake again, in the same role
 *
 * In a sleeping group no member notices that the leader is dead. So the driver must detect dead stores itself. All
 * other rules of Raft stay the same: a message wakes the member, which then votes, steps down and answers as usual
 * (interrupts_sleep() has the exceptions). A sleeping leader has no lease, so reads are safe even if another leader was
 * elected meanwhile.
 *
 * A majority may sleep without members that are silent. The driver wakes the leader when such a member is back, and so
 * does a late response of that member. */
#include "raft_int.h"

/* True if the member is active, has all entries, and was sent a commit index that covers them. */
static bool caught_up(const struct raft *r, unsigned place)
{
    const struct raft_peer *p = &r->peers[place];
    raft_index last = raft_log_last(&r->log);
    return p->match == last && p->active &&
           (r->conf.id[place] == r->cfg.id ||
            (p->state == RAFT_REPLICATE && p->sent_commit >= last));
}

/* True if this member has nothing to write, apply or install, and its configuration is not joint. */
static bool settled(const struct raft *r)
{
    raft_index last = raft_log_last(&r->log);
    return r->why_broken == NULL && r->log.applied == last && r->log.stable == last &&
           r->log.snap == NULL && !conf_joint(&r->conf);
}

bool raft_quiet(const struct raft *r)
{
    if (r->role != RAFT_LEADER || !settled(r) || r->transferee != RAFT_NONE ||
        r->nwaiting_reads > 0 || raft_has_ready(r))
        return false;
    uint16_t done = 0;
    for (unsigned i = 0; i < r->conf.n; i++)
        if (caught_up(r, i))
            done |= conf_bit(i);
        else if (r->peers[i].active || r->peers[i].was_active)
            return false;
    return quorum_has(r->conf.voters, r->conf.outgoing, done);
}

static void send_sleep(struct raft *r, raft_id to)
{
    raft_send(
        r, (struct raft_msg){ .type = RAFT_MSG_SLEEP, .to = to, .index = raft_log_last(&r->log) });
}

err_t raft_sleep(struct raft *r)
{
    if (r->why_broken != NULL)
        return ERR_DATA_LOSS;
    if (r->asleep)
        return ERR_OK;
    /* Without RAFT_CHECK_QUORUM every member counts as active, so the group would sleep although its
     * majority is lost. */
    if (!raft_flag(r, RAFT_CHECK_QUORUM) || !raft_quiet(r))
        return ERR_FAILED_PRECONDITION;
    err_t rc = raft_reserve(r, 0);
    if (rc != ERR_OK)
        return rc;
    for (unsigned i = 0; i < r->conf.n; i++)
        if (r->conf.id[i] != r->cfg.id)
            send_sleep(r, r->conf.id[i]);
    raft_read_end_lease(r);
    r->asleep = true;
    raft_check(r);
    return ERR_OK;
}

bool raft_asleep(const struct raft *r)
{
    return r->asleep;
}

void raft_sleep_handle_message(struct raft *r, const struct raft_msg *m)
{
    /* a follower that lacks entries, or still has work, rejects SLEEP: the rejection wakes the leader */
    if (m->index == raft_log_last(&r->log) && settled(r))
        r->asleep = true;
    else
        raft_send(
            r, (struct raft_msg){ .type = RAFT_MSG_HEARTBEAT_RESP, .to = m->from, .reject = true });
}

static bool has_acked_all(const struct raft *r, raft_id id)
{
    int place = conf_find(&r->conf, id);
    return place >= 0 && r->peers[place].match == raft_log_last(&r->log);
}

/* True if the message wakes this member. These do not: responses of storage threads, late responses to a sleeping
 * leader from a member that has acknowledged all entries, and a repeated SLEEP. */
static bool interrupts_sleep(const struct raft *r, const struct raft_msg *m)
{
    if (m->type >= RAFT_MSG_STORE_APPEND) /* the types of the storage threads come last */
        return false;
    if (r->role == RAFT_LEADER)
        return m->term != r->term || m->reject || !has_acked_all(r, m->from) ||
               (m->type != RAFT_MSG_HEARTBEAT_RESP && m->type != RAFT_MSG_APP_RESP);
    return m->type != RAFT_MSG_SLEEP || m->term != r->term;
}

static void wake(struct raft *r)
{
    r->asleep = false;
    r->election_elapsed = 0;
    if (r->role != RAFT_LEADER)
        return;
    /* the next tick sends heartbeats, which wake the followers */
    r->heartbeat_elapsed = r->cfg.heartbeat_tick;
    for (unsigned i = 0; i < r->conf.n; i++) {
        /* Resets `active` as check_quorum() does: messages from before the sleep do not show that the member is alive
         * now. `was_active` gets the old value of `active`. */
        r->peers[i].was_active = r->peers[i].active;
        r->peers[i].active = r->conf.id[i] == r->cfg.id;
    }
}

void raft_sleep_interrupt(struct raft *r, const struct raft_msg *m)
{
    if (r->asleep && (m == NULL || interrupts_sleep(r, m)))
        wake(r);
    else if (r->asleep && r->role == RAFT_LEADER && m->type < RAFT_MSG_STORE_APPEND &&
             m->from != r->cfg.id)
        send_sleep(r, m->from);
}

void raft_wake(struct raft *r, bool leader_lost)
{
    raft_sleep_interrupt(r, NULL);
    if (leader_lost && r->role == RAFT_FOLLOWER && r->election_elapsed < r->cfg.election_tick)
        /* As if the leader had been silent for the minimum election timeout: the follower grants votes now, and
         * campaigns soon. */
        r->election_elapsed = r->cfg.election_tick;
}
