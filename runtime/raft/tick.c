/* What depends on time: election timeouts, heartbeats, the check of the quorum. raft_deadline() returns when the next
 * of them is due. */
#include "raft_int.h"

/* Makes the leader step down unless a quorum has sent it messages since the last check. */
static void check_quorum(struct raft *r)
{
    uint16_t active = 0;
    for (unsigned i = 0; i < r->conf.n; i++)
        if (r->peers[i].active)
            active |= conf_bit(i);
    if (!quorum_has(r->conf.voters, r->conf.outgoing, active))
        raft_role_become_follower(r, r->term, RAFT_NONE);
    /* until the next check, each other member must show again that it is active */
    for (unsigned i = 0; i < r->conf.n; i++) {
        r->peers[i].was_active = r->peers[i].active;
        r->peers[i].active = r->conf.id[i] == r->cfg.id;
    }
}

static void tick_leader(struct raft *r)
{
    r->heartbeat_elapsed++;
    r->election_elapsed++;
    if (r->election_elapsed >= r->cfg.election_tick) {
        r->election_elapsed = 0;
        if (raft_flag(r, RAFT_CHECK_QUORUM))
            check_quorum(r);
        if (r->role != RAFT_LEADER)
            return;
        raft_leader_transfer_end(r); /* a transfer may last one election timeout */
        raft_leader_leave_joint(r);  /* a transfer blocks this proposal, so retry it */
    }
    if (r->heartbeat_elapsed >= r->cfg.heartbeat_tick) {
        r->heartbeat_elapsed = 0;
        raft_leader_send_heartbeats(r);
    }
}

static void tick_nonleader(struct raft *r)
{
    raft_vote_continue_transfer(r, /* give_back */ true);
    r->election_elapsed++;
    if (r->election_elapsed < r->election_timeout || !raft_role_promotable(r))
        return;
    r->election_elapsed = 0;
    raft_vote_campaign(r, RAFT_CAMPAIGN, /* transfer */ 0);
}

/* The election and heartbeat timers advance by at most two election timeouts per call. Otherwise a node would campaign
 * hundreds of times after its machine was suspended for a night. r->ticks, the clock for leases and for promises not to
 * vote, always advances by all `n` ticks. */
void raft_tick(struct raft *r, uint32_t n)
{
    uint32_t n_max = 2u * r->cfg.election_tick;
    if (n > n_max) {
        r->ticks += n - n_max;
        n = n_max;
    }
    if (r->asleep) {
        r->ticks += n;
        return;
    }
    for (; n > 0 && r->why_broken == NULL; n--) {
        r->ticks++;
        if (raft_reserve(r, 0) != ERR_OK)
            continue; /* no memory for messages: heartbeats and elections come a tick later */
        if (r->role == RAFT_LEADER)
            tick_leader(r);
        else
            tick_nonleader(r);
    }
    raft_check(r);
}

void raft_skip(struct raft *r, uint64_t n)
{
    r->ticks += n;
}

/* Ticks until `elapsed` reaches `limit`; at least 1. */
static uint32_t ticks_until(uint32_t limit, uint32_t elapsed)
{
    return limit > elapsed ? limit - elapsed : 1;
}

uint32_t raft_deadline(const struct raft *r)
{
    if (r->why_broken != NULL || r->asleep)
        return UINT32_MAX;
    if (r->takeover_pending)
        return 1; /* the next tick declines the leadership transfer (tick_nonleader()) */
    if (r->role != RAFT_LEADER)
        return raft_role_promotable(r) ? ticks_until(r->election_timeout, r->election_elapsed)
                                       : UINT32_MAX;
    uint32_t heartbeat = ticks_until(r->cfg.heartbeat_tick, r->heartbeat_elapsed);
    uint32_t election = ticks_until(r->cfg.election_tick, r->election_elapsed);
    return heartbeat < election ? heartbeat : election;
}
