/* Linearizable reads without a log entry (thesis 6.4). The leader proves by a round of heartbeats that it still leads.
 * The rounds are numbered.
 *
 *   request     The read gets `index`, the current commit index, and `seq`, the number of the next round. If the leader
 *               has committed nothing in its term yet, `index` and `seq` are set after the first commit. With a valid
 *               lease no round is needed: the read is answered at once.
 *   heartbeat   Each heartbeat and its response have the number of the round. With RAFT_APPEND_ROUNDS, so have each
 *               append and its acknowledgement.
 *   answer      The read is answered when a quorum has responded to round `seq` or a later one. In a joint
 *               configuration, a quorum of each half is needed.
 *
 * The round starts after the request. So it cannot confirm a leader that was replaced before the request.
 *
 * A response only shows that the voter still had the leader's term. The driver may find that out in its own way, for
 * many groups at once (raft_read_term_seen()). */
#include "raft_int.h"

#include <assert.h>
#include <string.h>

/* Puts a read of this node into the next Ready. The driver (raft.h) may serve it when entry `index` is applied. */
void raft_read_answer(struct raft *r, raft_index index, uint64_t ctx)
{
    struct raft_answers *a = &r->turn->reads;
    assert(a->n < a->cap);
    a->reads[a->n++] = (struct raft_read){ .index = index, .ctx = ctx };
}

/* Answers a read: sends its index to the node that has requested it, or puts the read into this node's next Ready. */
static void answer_read(struct raft *r, const struct raft_waiting_read *w)
{
    assert(r->role == RAFT_LEADER && w->index <= r->log.commit);
    /* an entry of an earlier term may be behind what earlier leaders have committed */
    assert(w->index < r->log.base || raft_log_match(&r->log, w->index, r->term));
    if (w->from == r->cfg.id)
        raft_read_answer(r, w->index, w->ctx);
    else
        raft_send(
            r, (struct raft_msg){
                   .type = RAFT_MSG_READ_RESP, .to = w->from, .index = w->index, .ctx = w->ctx });
}

/* Starts a round of heartbeats for the waiting reads. A leader that is the only voter needs no heartbeats: in that case
 * raft_read_confirmed() answers the reads at once, so their number drops. */
static void begin_round(struct raft *r)
{
    uint32_t waiting = r->nwaiting_reads;
    raft_read_confirmed(r);
    if (r->nwaiting_reads == waiting)
        raft_leader_send_heartbeats(r);
}

void raft_read_request(struct raft *r, raft_id from, uint64_t ctx)
{
    struct raft_waiting_read w = { .from = from, .ctx = ctx };
    assert(r->nwaiting_reads < r->waiting_reads_cap);
    /* Even a sole voter must wait for a commit in its term: after a restart its commit index may be old. */
    if (!raft_leader_has_committed(r)) {
        r->waiting_reads[r->nwaiting_reads++] = w;
        return;
    }
    w.index = r->log.commit;
    if (raft_lease_valid(r)) {
        answer_read(r, &w);
        return;
    }
    w.seq = ++r->read_seq;
    r->waiting_reads[r->nwaiting_reads++] = w;
    begin_round(r);
}

void raft_read_committed(struct raft *r)
{
    bool needs_round = false;
    if (r->nwaiting_reads == 0 || !raft_leader_has_committed(r))
        return;
    /* reads with `seq` 0 have waited for the first commit of the term */
    for (uint32_t i = 0; i < r->nwaiting_reads; i++)
        if (r->waiting_reads[i].seq == 0) {
            r->waiting_reads[i].index = r->log.commit;
            r->waiting_reads[i].seq = r->read_seq + 1;
            needs_round = true;
        }
    if (!needs_round)
        return;
    r->read_seq++;
    begin_round(r);
}

void raft_read_confirmed(struct raft *r)
{
    raft_index acks[RAFT_MAX_PEERS];
    for (unsigned i = 0; i < r->conf.n; i++)
        acks[i] = r->conf.id[i] == r->cfg.id ? r->read_seq : r->peers[i].read_ack;
    /* the last round that a quorum has responded to: it is computed like a commit index */
    uint64_t confirmed = quorum_committed(r->conf.voters, r->conf.outgoing, acks);
    /* `lease_seq`: the round that renews the lease; 0: no such round is in progress */
    if (r->lease_seq != 0 && confirmed >= r->lease_seq) {
        /* The lease begins when the round was sent, not when the responses came. Each voter that has responded grants
         * no votes for one election timeout (election_tick). The lease is one tick shorter, because a voter's first
         * tick may follow its response at once. It is also a tenth shorter, because clocks run at different speeds. */
        r->lease_until = r->lease_sent + (uint64_t)(r->cfg.election_tick - 1) * 9 / 10;
        r->lease_seq = 0;
    }
    /* the reads are ordered oldest first; those with `seq` 0 still wait for the first commit of the term */
    uint32_t done = 0;
    while (done < r->nwaiting_reads && r->waiting_reads[done].seq != 0 &&
           r->waiting_reads[done].seq <= confirmed)
        answer_read(r, &r->waiting_reads[done++]);
    r->nwaiting_reads -= done;
    if (done > 0 && r->nwaiting_reads > 0)
        memmove(r->waiting_reads, r->waiting_reads + done,
                r->nwaiting_reads * sizeof *r->waiting_reads);
}

static bool may_confirm_reads(const struct raft *r)
{
    return r->why_broken == NULL && r->role == RAFT_LEADER && raft_leader_has_committed(r);
}

uint16_t raft_read_voters(const struct raft *r)
{
    uint16_t replicating = 0;
    if (!may_confirm_reads(r))
        return 0;
    for (unsigned i = 0; i < r->conf.n; i++)
        if (r->peers[i].state == RAFT_REPLICATE && (r->peers[i].active || r->peers[i].was_active))
            replicating |= conf_bit(i);
    return replicating & (r->conf.voters | r->conf.outgoing);
}

bool raft_read_term_seen(struct raft *r, raft_id from, raft_term term, uint64_t round,
                         uint64_t *ret)
{
    struct raft_peer *p = raft_peer_of(r, from);
    uint64_t seen[RAFT_MAX_PEERS], newest = 0;
    if (p == NULL || term != r->term || !may_confirm_reads(r))
        return false;
    p->term_seen = round > p->term_seen ? round : p->term_seen;
    for (unsigned i = 0; i < r->conf.n; i++)
        newest = r->peers[i].term_seen > newest ? r->peers[i].term_seen : newest;
    /* this node has the term now, after all those rounds began */
    for (unsigned i = 0; i < r->conf.n; i++)
        seen[i] = r->conf.id[i] == r->cfg.id ? newest : r->peers[i].term_seen;
    *ret = quorum_committed(r->conf.voters, r->conf.outgoing, seen);
    return true;
}

void raft_read_drop(struct raft *r)
{
    r->nwaiting_reads = 0;
    raft_read_end_lease(r);
}

void raft_read_end_lease(struct raft *r)
{
    r->lease_seq = 0;
    r->lease_until = 0;
}

/* A lease relies on the voters' promise not to vote or campaign for one election timeout. A group's only voter does not
 * keep that promise after a restart (open.c). So the lease is invalid whenever another member may be the only voter:
 * - this leader is not a voter;
 * - a configuration change is committed but not applied here. The other member may have applied it already. */
bool raft_lease_valid(const struct raft *r)
{
    return r->role == RAFT_LEADER && raft_flag(r, RAFT_LEASE_READ) &&
           !raft_flag(r, RAFT_NO_OWN_LEASE) && raft_leader_has_committed(r) &&
           r->ticks < r->lease_until && raft_role_promotable(r) &&
           !raft_log_has_conf(&r->log, r->log.applied, r->log.commit);
}
