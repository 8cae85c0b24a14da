/* The transitions between roles, and the state that each transition resets.
 *
 *   start --> FOLLOWER -- timeout --> PRECANDIDATE -- won pre-votes --> CANDIDATE -- won votes --> LEADER
 *                 |                                                         ^
 *                 +-- leadership transfer, or timeout without RAFT_PREVOTE -+
 *
 * A node becomes a follower again when it sees a higher term or another leader of its term, loses an election, or leads
 * without hearing from a quorum.
 *
 * Only a new term clears the vote that this node has cast; a change of role does not. */
#include "raft_int.h"

#include <assert.h>

/* the allowed transitions: for each role, a bit mask of the possible next roles */
static const unsigned next_roles[] = {
    [RAFT_FOLLOWER] = 1u << RAFT_FOLLOWER | 1u << RAFT_PRECANDIDATE | 1u << RAFT_CANDIDATE,
    [RAFT_PRECANDIDATE] = 1u << RAFT_FOLLOWER | 1u << RAFT_PRECANDIDATE | 1u << RAFT_CANDIDATE,
    [RAFT_CANDIDATE] =
        1u << RAFT_FOLLOWER | 1u << RAFT_PRECANDIDATE | 1u << RAFT_CANDIDATE | 1u << RAFT_LEADER,
    [RAFT_LEADER] = 1u << RAFT_FOLLOWER,
};

static void change_role(struct raft *r, enum raft_role next)
{
    assert(next_roles[r->role] & 1u << next);
    r->role = next;
}

static void draw_election_timeout(struct raft *r)
{
    r->election_timeout = r->cfg.election_tick;
    if (!r->cfg.no_jitter)
        r->election_timeout += (uint32_t)prng_below(&r->prng, r->cfg.election_tick);
}

/* Enters `term`. Clears all that belongs to the old role or term, and draws a new election timeout. */
static void reset_for_role(struct raft *r, raft_term term)
{
    assert(term >= r->term);
    if (term != r->term) {
        r->term = term;
        r->vote = RAFT_NONE; /* only in a new term: within a term the vote must survive */
    }
    r->lead = RAFT_NONE;
    r->transferee = RAFT_NONE;
    r->takeover_pending = false;
    r->election_elapsed = r->heartbeat_elapsed = 0;
    r->granted = r->rejected = 0;
    r->pending_conf = 0;
    r->unapplied = 0;
    r->appends_due = false;
    draw_election_timeout(r);
    raft_read_drop(r);
    for (unsigned i = 0; i < r->conf.n; i++) {
        struct raft_peer *p = &r->peers[i];
        struct raft_flight flight = { .ring = p->flight.ring, .cap = p->flight.cap };
        *p = (struct raft_peer){ .next = raft_log_last(&r->log) + 1, .flight = flight };
        if (r->conf.id[i] == r->cfg.id)
            /* not the log's last index: a node may be elected before the end of its log is durable */
            p->match = r->log.stable;
    }
}

void raft_role_become_follower(struct raft *r, raft_term term, raft_id lead)
{
    change_role(r, RAFT_FOLLOWER);
    reset_for_role(r, term);
    r->lead = lead;
}

/* A pre-candidate asks whether it would win, without starting a new term. So a node that cannot win does not disturb
 * the others. */
void raft_role_become_precandidate(struct raft *r)
{
    change_role(r, RAFT_PRECANDIDATE);
    r->granted = r->rejected = 0;
    /* with a known leader, this node would refuse the vote requests of other candidates */
    r->lead = RAFT_NONE;
}

void raft_role_become_candidate(struct raft *r)
{
    change_role(r, RAFT_CANDIDATE);
    reset_for_role(r, r->term + 1);
    r->vote = r->cfg.id;
}

void raft_role_become_leader(struct raft *r)
{
    struct raft_ent empty = { .type = RAFT_ENT_NORMAL };
    assert(quorum_has(r->conf.voters, r->conf.outgoing, r->granted));
    change_role(r, RAFT_LEADER);
    reset_for_role(r, r->term);
    r->lead = r->cfg.id;
    struct raft_peer *self = raft_self(r);
    raft_peer_replicate(self);
    self->active = true;
    r->transfers = 0;
    /* This node may have promised the previous leader not to vote during its lease. The promise is dropped: a majority
     * has elected this node, so that lease has ended. */
    r->promise = (struct raft_promise){ .term = r->term };
    /* The log may contain a configuration change that is not applied yet. So a new change may be proposed only after
     * the whole present log is applied. */
    r->pending_conf = raft_log_last(&r->log);
    /* when this entry is committed, all entries of older terms are too */
    raft_leader_append_own(r, &empty, 1);
}

/* Returns true if this node can become the leader: it is a voter, and no snapshot is being installed. The current
 * leader's lease may still forbid it to campaign (must_not_vote() in vote.c). */
bool raft_role_promotable(const struct raft *r)
{
    int place = conf_find(&r->conf, r->cfg.id);
    return place >= 0 && !(r->conf.learners & conf_bit((unsigned)place)) && r->log.snap == NULL;
}
