/* The global history of a group, and the invariants that it must satisfy. Each invariant has a number, which
 * docs/internals/mutations.md uses too; recovery.c has I20 to I22. The checks also cover votes and durable logs: a bug
 * in a quorum shows there long before it leads to two leaders. */
#include "group_int.h"

#include <stdlib.h>
#include <string.h>

#include "base/must.h"

#define U(x) ((unsigned long)(x))

void check_init(struct group *g)
{
    g->leader_of = must_calloc(GROUP_TERM_MAX, sizeof *g->leader_of);
    g->voted = must_calloc((size_t)GROUP_TERM_MAX * GROUP_MEMBERS_MAX, sizeof *g->voted);
    g->commit_term = must_calloc(GROUP_INDEX_MAX, sizeof *g->commit_term);
    g->commit_value = must_calloc(GROUP_INDEX_MAX, sizeof *g->commit_value);
    g->commit_leader_term = must_calloc(GROUP_INDEX_MAX, sizeof *g->commit_leader_term);
    g->state_hash_at = must_calloc(GROUP_INDEX_MAX, sizeof *g->state_hash_at);
    g->commit_term[1] = 1; /* the initial snapshot */
    g->state_hash_at[1] = 1;
    g->committed = 1;
}

void check_free(struct group *g)
{
    free(g->leader_of);
    free(g->voted);
    free(g->commit_term);
    free(g->commit_value);
    free(g->commit_leader_term);
    free(g->state_hash_at);
    free(g->reads);
}

static unsigned popcount(unsigned mask)
{
    return (unsigned)__builtin_popcount(mask);
}

/* Returns true if the members in the bit set `have` are a quorum: a majority of the voters and, in a joint
 * configuration, also a majority of the outgoing voters. */
static bool is_quorum(const struct raft_conf *c, uint16_t have)
{
    return 2 * popcount(have & c->voters) > popcount(c->voters) &&
           (c->outgoing == 0 || 2 * popcount(have & c->outgoing) > popcount(c->outgoing));
}

/* ---- Leaders and votes -------------------------------------------------------------------------------------- */

/* A new leader must be the only one of its term (I1), have the votes of a quorum (I3), and have all entries that were
 * committed in earlier terms (I8). */
static void check_new_leader(struct member *m, const struct raft_status *s)
{
    struct group *g = m->g;
    raft_id *leader = &g->leader_of[s->term];
    uint16_t granted = 0;
    g->ret->counts.elections++;
    if (*leader != RAFT_NONE && *leader != m->id)
        group_fail(g, "term %lu has two leaders, %lu and %lu (I1)", U(s->term), U(*leader),
                   U(m->id));
    *leader = m->id;
    for (unsigned i = 0; i < s->conf.n; i++) {
        bool voted_for_itself =
            s->conf.id[i] == m->id && m->durable_hs.term == s->term && m->durable_hs.vote == m->id;
        if (voted_for_itself || g->voted[s->term * GROUP_MEMBERS_MAX + s->conf.id[i] - 1] == m->id)
            granted |= (uint16_t)(1u << i);
    }
    if (!is_quorum(&s->conf, granted))
        group_fail(g, "member %lu leads term %lu without the votes of a quorum (I3)", U(m->id),
                   U(s->term));
    /* The leader need not have entries that were committed in later terms: if its votes arrive late, a leader of a
     * later term may already have committed some. Entries before s->first are in the snapshot. */
    for (raft_index i = s->first; i <= g->committed; i++) {
        raft_term term = 0;
        if (g->commit_term[i] != 0 && g->commit_leader_term[i] < s->term &&
            (!raft_term_of(m->r, i, &term) || term != g->commit_term[i])) {
            group_fail(g, "leader %lu of term %lu lacks committed entry %lu (I8)", U(m->id),
                       U(s->term), U(i));
            return;
        }
    }
}

/* ---- Commit ------------------------------------------------------------------------------------------------- */

/* When a leader advances its commit index, the last committed entry must be of the leader's term (I10), and a quorum
 * must have it on disk (I7). */
static void check_quorum_log(struct member *m, const struct raft_status *s)
{
    struct group *g = m->g;
    uint16_t have = 0;
    raft_term term = 0;
    if (!raft_term_of(m->r, s->commit, &term))
        return;
    if (term != s->term)
        group_fail(g, "leader %lu of term %lu commits entry %lu of term %lu by counting (I10)",
                   U(m->id), U(s->term), U(s->commit), U(term));
    for (unsigned i = 0; i < s->conf.n; i++) {
        const struct member *peer = &g->members[s->conf.id[i] - 1];
        raft_term durable;
        /* The entry must be in the peer's snapshot or log. A peer in a later term is assumed to have it: the peer may
         * have acknowledged the entry before a later leader replaced it. */
        if (s->commit < peer->durable_snap.index || peer->durable_hs.term > s->term ||
            (member_durable_term(peer, s->commit, &durable) && durable == term))
            have |= (uint16_t)(1u << i);
    }
    if (!is_quorum(&s->conf, have))
        group_fail(g, "leader %lu commits %lu/%lu, which a majority does not have on disk (I7)",
                   U(m->id), U(term), U(s->commit));
}

/* The commit index of a member only grows (I11), and all members agree on the committed entries (I6). */
static void check_commit(struct member *m, const struct raft_status *s)
{
    struct group *g = m->g;
    if (s->commit < m->seen_commit)
        group_fail(g, "the commit index of %lu went back from %lu to %lu (I11)", U(m->id),
                   U(m->seen_commit), U(s->commit));
    if (s->commit == m->seen_commit)
        return;
    /* Checks the quorum only if the member already led this term at the last check. Otherwise another leader may have
     * committed the entry. */
    if (s->role == RAFT_LEADER && m->seen_role == RAFT_LEADER && m->seen_term == s->term)
        check_quorum_log(m, s);
    raft_index from = m->seen_commit + 1 > s->first ? m->seen_commit + 1 : s->first;
    for (raft_index i = from; i <= s->commit && i < GROUP_INDEX_MAX; i++) {
        raft_term term = 0;
        if (!raft_term_of(m->r, i, &term))
            continue;
        uint64_t value = m->log[i - m->first].value;
        if (g->commit_term[i] == 0) {
            g->commit_term[i] = term;
            g->commit_value[i] = value;
            /* the leader that commits an entry is the first member whose commit index reaches it */
            g->commit_leader_term[i] = s->term;
            g->ret->counts.committed++;
        } else if (g->commit_term[i] != term || g->commit_value[i] != value) {
            group_fail(g, "entry %lu is committed as %lu/%lu, and as %lu/%lu on %lu (I6)", U(i),
                       U(g->commit_term[i]), U(g->commit_value[i]), U(term), U(value), U(m->id));
        }
    }
    if (s->commit > g->committed)
        g->committed = s->commit;
    m->seen_commit = s->commit;
}

/* ---- Progress ----------------------------------------------------------------------------------------------- */

/* What a leader has recorded about its peers' logs must be true (I12). The index up to which a peer's log matches the
 * leader's log never decreases (I11). The appends in flight to a peer are limited, and a snapshot is pending only in
 * the state RAFT_SNAPSHOT (I14). */
static void check_matches(struct member *m, const struct raft_status *s)
{
    struct group *g = m->g;
    bool same_term = m->led_term == s->term;
    for (unsigned i = 0; i < s->conf.n; i++) {
        const struct raft_peer_status *p = &s->peers[i];
        const struct member *peer = &g->members[p->id - 1];
        raft_term leader_log_term, durable;
        /* in a later term, the peer may have removed entries that it had acknowledged to this leader */
        bool has_later_term = peer->durable_hs.term > s->term;
        if (has_later_term)
            ;
        else if (p->match > peer->durable_snap.index + peer->durable_count)
            group_fail(g, "leader %lu believes that %lu has %lu, its disk ends at %lu (I12)",
                       U(m->id), U(p->id), U(p->match),
                       U(peer->durable_snap.index + peer->durable_count));
        else if (raft_term_of(m->r, p->match, &leader_log_term) &&
                 member_durable_term(peer, p->match, &durable) && leader_log_term != durable)
            group_fail(g, "leader %lu believes that %lu has %lu/%lu, it has %lu there (I12)",
                       U(m->id), U(p->id), U(leader_log_term), U(p->match), U(durable));
        if (p->pending_snap != 0 && p->state != RAFT_SNAPSHOT)
            group_fail(g, "member %lu has a pending snapshot in another state (I14)", U(p->id));
        for (unsigned k = 0; same_term && k < RAFT_MAX_PEERS; k++)
            if (m->seen_match_id[k] == p->id && p->match < m->seen_match[k] && p->match != 0)
                group_fail(g, "the match of %lu went back from %lu to %lu (I11)", U(p->id),
                           U(m->seen_match[k]), U(p->match));
        if (p->inflight > g->swarm.max_inflight)
            group_fail(g, "%u appends are in flight to %lu (I14, I19)", p->inflight, U(p->id));
    }
    memset(m->seen_match_id, 0, sizeof m->seen_match_id);
    for (unsigned i = 0; i < s->conf.n; i++) {
        m->seen_match_id[i] = s->conf.id[i];
        m->seen_match[i] = s->peers[i].match;
    }
    m->led_term = s->term;
}

/* While a member holds a lease, no other member may lead a later term (I17). In runs with leases the clocks differ
 * by at most CLOCK_SKEW_MAX. */
static void check_lease(struct member *m, const struct raft_status *s)
{
    struct group *g = m->g;
    if (member_has_ticks_due(m))
        group_fail(g, "the simulator has run %lu without its due ticks (raft.h, duty 6)", U(m->id));
    if (!raft_lease_valid(m->r))
        return;
    g->ret->counts.leases++;
    g->leased_at = g->event;
    for (unsigned i = 0; i < g->swarm.members; i++) {
        struct member *other = &g->members[i];
        struct raft_status o;
        if (!other->up || other == m)
            continue;
        raft_status(other->r, &o);
        if (o.role == RAFT_LEADER && o.term > s->term)
            group_fail(g, "%lu holds a lease of term %lu while %lu leads term %lu (I17)", U(m->id),
                       U(s->term), U(other->id), U(o.term));
    }
}

/* A sleeping member (hibernated: it has no timer running) must have nothing left to do. For a sleeping leader, all
 * members that are not silent must also have acknowledged its whole log. */
static void check_sleep(struct member *m, const struct raft_status *s)
{
    struct group *g = m->g;
    if (!raft_asleep(m->r))
        return;
    bool done = s->applied == s->last && s->stable == s->last && s->conf.outgoing == 0 &&
                s->transferee == RAFT_NONE && raft_deadline(m->r) == UINT32_MAX;
    for (unsigned i = 0; s->role == RAFT_LEADER && i < s->conf.n; i++)
        done = done && (s->peers[i].match == s->last || !s->peers[i].heard);
    if (!done)
        group_fail(g, "%lu sleeps although it has work left (D40)", U(m->id));
}

/* A leader's log only grows. A follower's log may lose its last entries, but no committed ones (I4). */
static void check_log_end(struct member *m, const struct raft_status *s)
{
    struct group *g = m->g;
    raft_term term = 0;
    bool still_leads =
        s->role == RAFT_LEADER && m->seen_role == RAFT_LEADER && m->seen_term == s->term;
    if (s->last < s->commit)
        group_fail(g, "the log of %lu ends at %lu, committed is %lu (I4)", U(m->id), U(s->last),
                   U(s->commit));
    if (still_leads && (s->last < m->seen_last ||
                        (raft_term_of(m->r, m->seen_last, &term) && term != m->seen_last_term)))
        group_fail(g, "leader %lu has cut or changed its log, which ended at %lu/%lu (I4)",
                   U(m->id), U(m->seen_last_term), U(m->seen_last));
    m->seen_last = s->last;
    (void)raft_term_of(m->r, s->last, &m->seen_last_term);
}

void check_member(struct member *m)
{
    struct group *g = m->g;
    struct raft_status s;
    if (!m->up || group_failed(g))
        return;
    raft_status(m->r, &s);
    if (s.broken) {
        group_fail(g, "the group broke on %lu: %s", U(m->id), s.why);
        return;
    }
    if (s.term >= GROUP_TERM_MAX || s.last >= GROUP_INDEX_MAX)
        return; /* the arrays of the global history end here, so nothing can be checked */
    if (s.term < m->seen_term)
        group_fail(g, "the term of %lu went back from %lu to %lu (I11)", U(m->id), U(m->seen_term),
                   U(s.term));
    if (s.role == RAFT_LEADER && (m->seen_role != RAFT_LEADER || m->seen_term != s.term))
        check_new_leader(m, &s);
    check_commit(m, &s);
    check_log_end(m, &s);
    if (s.role == RAFT_LEADER)
        check_matches(m, &s);
    if (m->cfg.flags & RAFT_LEASE_READ)
        check_lease(m, &s);
    check_sleep(m, &s);
    m->seen_term = s.term;
    m->seen_role = s.role;
    /* mixes the state into the hash of the run; the shifts only spread the fields over 64 bits */
    group_hash(g, s.term << 32 ^ s.commit << 8 ^ (uint64_t)s.role ^ m->id << 56);
}

/* ---- Sent messages and applied entries ----------------------------------------------------------------------- */

/* A member votes for only one candidate in a term (I2). Before it sends a vote or acknowledges entries, it must have
 * persisted the term (I18) and the entries (I12). */
void check_sent(struct group *g, const struct member *from, const struct raft_msg *m)
{
    group_hash(g, (uint64_t)m->type ^ m->to << 8 ^ m->term << 16 ^ m->index << 32 ^
                      m->commit << 48 ^ m->nents);
    if (m->term >= GROUP_TERM_MAX)
        return;
    if (m->type == RAFT_MSG_VOTE_RESP && !m->reject) {
        raft_id *voted_for = &g->voted[m->term * GROUP_MEMBERS_MAX + from->id - 1];
        if (*voted_for != RAFT_NONE && *voted_for != m->to)
            group_fail(g, "%lu votes for %lu and for %lu in term %lu (I2)", U(from->id),
                       U(*voted_for), U(m->to), U(m->term));
        *voted_for = m->to;
    }
    bool promise = m->type == RAFT_MSG_APP_RESP || m->type == RAFT_MSG_VOTE_RESP;
    if (promise && m->term > from->durable_hs.term)
        group_fail(g, "%lu makes a promise in term %lu, but its disk has term %lu (I18)",
                   U(from->id), U(m->term), U(from->durable_hs.term));
    /* Acknowledgements of an older term are not checked: they may be sent after a write of a later term has removed the
     * acknowledged entries. That is harmless: a leader of a later term removes only entries that the old leader cannot
     * commit any more. */
    if (m->type == RAFT_MSG_APP_RESP && !m->reject && m->term == from->durable_hs.term &&
        m->index > from->durable_snap.index + from->durable_count)
        group_fail(g, "%lu acknowledges %lu, its disk ends at %lu (I12)", U(from->id), U(m->index),
                   U(from->durable_snap.index + from->durable_count));
    if (m->type == RAFT_MSG_SNAP)
        g->ret->counts.snapshots++;
}

/* An applied entry is the one that was committed at its index, and all members have the same state after it (I9). In
 * asynchronous mode, the member's disk must have the entry (I13). */
void check_applied(struct member *m, raft_index index, const struct group_ent *ent)
{
    struct group *g = m->g;
    raft_term durable;
    if (index >= GROUP_INDEX_MAX)
        return;
    if ((m->cfg.flags & RAFT_ASYNC) &&
        (!member_durable_term(m, index, &durable) || durable != ent->term))
        group_fail(g, "%lu applies %lu, which its disk does not have (I13)", U(m->id), U(index));
    if (g->commit_term[index] != 0 &&
        (g->commit_term[index] != ent->term || g->commit_value[index] != ent->value))
        group_fail(g, "%lu applies %lu/%lu at %lu, committed was %lu/%lu (I9)", U(m->id),
                   U(ent->term), U(ent->value), U(index), U(g->commit_term[index]),
                   U(g->commit_value[index]));
    if (g->state_hash_at[index] == 0)
        g->state_hash_at[index] = m->state_hash;
    else if (g->state_hash_at[index] != m->state_hash)
        group_fail(g, "the state of %lu differs at %lu (I9)", U(m->id), U(index));
}

/* ---- Reads (I16) -------------------------------------------------------------------------------------------- */

/* Remembers the highest index that is committed when a read is requested. check_read_served() compares with it. */
void check_read_requested(struct member *m, uint64_t ctx)
{
    struct group *g = m->g;
    must_grow(g->reads, g->reads_cap, g->nreads + 1);
    g->reads[g->nreads++] = (struct group_pending_read){ .member = m->id,
                                                         .crash_count = g->crash_count[m->id - 1],
                                                         .ctx = ctx,
                                                         .committed = g->committed };
}

/* A read sees everything that was committed before it was requested. */
void check_read_served(struct member *m, const struct raft_read *read)
{
    struct group *g = m->g;
    g->ret->counts.reads_served++;
    for (unsigned i = 0; i < g->nreads; i++) {
        struct group_pending_read *r = &g->reads[i];
        if (r->ctx != read->ctx || r->member != m->id)
            continue;
        /* a request from before a crash of the member is not checked */
        if (r->crash_count == g->crash_count[m->id - 1] && read->index < r->committed)
            group_fail(
                g, "a read on %lu is served at %lu, but %lu was committed before the request (I16)",
                U(m->id), U(read->index), U(r->committed));
        *r = g->reads[--g->nreads];
        return;
    }
}

/* ---- Comparison of logs, and convergence --------------------------------------------------------------------- */

/* Log matching: if two logs have entries of the same term at an index, these entries are equal, and so are all earlier
 * ones that are still in both logs (I5). */
void check_logs(struct group *g)
{
    for (unsigned a = 0; a < g->swarm.members; a++)
        for (unsigned b = a + 1; b < g->swarm.members; b++) {
            const struct member *x = &g->members[a], *y = &g->members[b];
            raft_index lo =
                (x->durable_snap.index > y->durable_snap.index ? x : y)->durable_snap.index + 1;
            raft_index end_x = x->durable_snap.index + x->durable_count,
                       end_y = y->durable_snap.index + y->durable_count;
            /* walks backwards over the indexes that both logs have; from the first equal term on, all must be equal */
            bool terms_matched = false;
            for (raft_index i = end_x < end_y ? end_x : end_y; i >= lo; i--) {
                const struct group_ent *p = &x->durable_log[i - x->durable_snap.index - 1];
                const struct group_ent *q = &y->durable_log[i - y->durable_snap.index - 1];
                terms_matched = terms_matched || p->term == q->term;
                if (terms_matched &&
                    (p->term != q->term || p->value != q->value || p->type != q->type)) {
                    group_fail(g, "the logs of %lu and %lu agree later and differ at %lu (I5)",
                               U(x->id), U(y->id), U(i));
                    return;
                }
            }
        }
}

/* Returns why the group has not converged yet, or NULL if it has (check_converged). */
static const char *why_not_converged(struct group *g)
{
    const struct member *leader = NULL;
    struct raft_status s;
    for (unsigned i = 0; i < g->swarm.members; i++) {
        raft_status(g->members[i].r, &s);
        if (s.role == RAFT_LEADER && (leader == NULL || s.term > leader->seen_term))
            leader = &g->members[i];
    }
    if (leader == NULL)
        return "there is no leader";
    raft_status(leader->r, &s);
    if (s.transferee != RAFT_NONE)
        return "a transfer is pending";
    if (s.conf.outgoing != 0 && s.conf.auto_leave)
        return "the group is still in a joint configuration";
    for (unsigned i = 0; i < s.conf.n; i++) {
        const struct member *peer = &g->members[s.conf.id[i] - 1];
        if (peer->applied != leader->applied || peer->state_hash != leader->state_hash)
            return "a member has applied different entries than the leader";
    }
    return NULL;
}

bool check_converged(struct group *g, const char **why)
{
    const char *reason = why_not_converged(g);
    if (why != NULL)
        *why = reason;
    return reason == NULL;
}
