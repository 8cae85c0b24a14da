/* The end of a run: all faults stop, and the group must recover. Three invariants are checked:
 *
 *   I20  progress       a leader is elected, a proposal commits, a read is served, all members apply the same entries
 *   I22  message cost   each entry is sent once to each member, with a limited number of messages
 *   I21  stability      a member is isolated, returns and is then removed: leader and term stay the same
 *
 * A group that breaks only I21 or I22 is correct, but slow: it has needless elections or messages. */
#include "group_int.h"

enum {
    TICKS_MAX = 4000,   /* ticks within which the group must recover */
    STEPS_MAX = 100000, /* limit on the iterations of run_until_idle() */
    ENTRIES = 8,        /* proposals (of 1 to 4 entries) that measure the message cost */
    /* messages per entry and member: append, commit index, a retry if the window was full, and their responses */
    ENTRY_MESSAGES_MAX = 6,
    ISOLATION_TIMEOUTS = 4, /* election timeouts for which a member is isolated */
};

/* Lets the members work without a tick until no message, no write and no entry to apply is left. */
static void run_until_idle(struct group *g)
{
    bool busy = true;
    for (unsigned spin = 0; spin < STEPS_MAX && busy && !group_failed(g); spin++) {
        busy = g->in_flight_count > 0;
        for (unsigned n = g->in_flight_count; n > 0 && g->in_flight_count > 0 && !group_failed(g);
             n--)
            group_deliver(g, 0);
        for (unsigned i = 0; i < g->swarm.members && !group_failed(g); i++) {
            struct member *m = &g->members[i];
            for (; member_write_one(m) && !group_failed(g); busy = true)
                check_member(m);
            for (; member_apply_one(m) && !group_failed(g); busy = true)
                check_member(m);
            if (!group_failed(g) && raft_has_ready(m->r)) {
                member_ready(m);
                busy = true;
            }
            check_member(m);
        }
    }
    if (busy && !group_failed(g))
        group_fail(g, "members keep sending messages without a tick (I20)");
}

/* Advances time by one tick, for all members. */
static void tick_all(struct group *g)
{
    g->now += 100; /* hundredths of a tick */
    for (unsigned i = 0; i < g->swarm.members && !group_failed(g); i++) {
        struct member *m = &g->members[i];
        member_update_clock(m);
        if (!(g->swarm.flags & RAFT_LEASE_READ))
            raft_tick(m->r, 1);
        check_member(m);
    }
}

/* ---- Progress (I20) ------------------------------------------------------------------------------------------ */

/* Acts as the clients and the transport of `m`. Every 16th tick, proposes entries and requests a read. Every 64th tick,
 * reports that all snapshots sent by `m` have failed. `ticks`: the ticks since the faults ended. */
static void send_requests(struct group *g, struct member *m, unsigned ticks)
{
    member_update_clock(m);
    /* the leader resends a lost snapshot only after it is told that the transfer has failed */
    if (ticks % 64 == 63)
        for (unsigned to = 1; to <= g->swarm.members; to++)
            raft_snap_done(m->r, to, /* ok */ false);
    if (ticks % 16 == 3) { /* a proposal and a read, repeated until both succeed */
        uint64_t ctx = ++g->last_value;
        group_propose(m);
        check_read_requested(m, ctx);
        (void)!raft_read_index(m->r, ctx);
    }
}

/* Checks that within TICKS_MAX an entry commits, a read is served, and all members have applied the same entries. */
static void check_progress(struct group *g)
{
    const char *why = NULL;
    raft_index committed_before = g->committed;
    uint64_t served_before = g->ret->counts.reads_served;
    for (unsigned ticks = 0; ticks < TICKS_MAX && !group_failed(g); ticks++) {
        run_until_idle(g);
        if (g->committed > committed_before && g->ret->counts.reads_served > served_before &&
            check_converged(g, NULL))
            return;
        for (unsigned i = 0; i < g->swarm.members && !group_failed(g); i++)
            send_requests(g, &g->members[i], ticks);
        tick_all(g);
    }
    if (group_failed(g))
        return;
    if (g->committed <= committed_before)
        group_fail(g, "nothing commits after all faults ended (I20)");
    else if (g->ret->counts.reads_served <= served_before)
        group_fail(g, "no read is served after all faults ended (I20)");
    else if (!check_converged(g, &why))
        group_fail(g, "after all faults ended, %s (I20)", why);
}

/* ---- Message cost (I22) -------------------------------------------------------------------------------------- */

/* Returns the leader of the latest term, with its status in `ret`; NULL: there is no leader. */
static struct member *find_leader(struct group *g, struct raft_status *ret)
{
    struct member *leader = NULL;
    struct raft_status s;
    for (unsigned i = 0; i < g->swarm.members; i++) {
        raft_status(g->members[i].r, &s);
        if (s.role == RAFT_LEADER && (leader == NULL || s.term > ret->term)) {
            leader = &g->members[i];
            *ret = s;
        }
    }
    return leader;
}

/* Checks that a group without faults sends each entry once to each member, with few messages. */
static void check_message_cost(struct group *g)
{
    struct raft_status s;
    struct member *leader = find_leader(g, &s);
    /* these two hold the totals first; after the proposals they hold what was sent in between */
    uint64_t entries = g->sent_entries, messages = g->sent;
    raft_index last_before = s.last;
    for (unsigned i = 0; i < ENTRIES && !group_failed(g); i++) {
        group_propose(leader);
        run_until_idle(g);
    }
    raft_status(leader->r, &s);
    entries = g->sent_entries - entries;
    messages = g->sent - messages;
    uint64_t others = s.conf.n - 1u, added = s.last - last_before;
    if (!group_failed(g) && entries != added * others)
        group_fail(g, "%lu entries for %lu others were sent %lu times (I22)", (unsigned long)added,
                   (unsigned long)others, (unsigned long)entries);
    if (!group_failed(g) && messages > added * others * ENTRY_MESSAGES_MAX)
        group_fail(g, "%lu entries for %lu others took %lu messages (I22)", (unsigned long)added,
                   (unsigned long)others, (unsigned long)messages);
}

/* ---- Stability (I21) ----------------------------------------------------------------------------------------- */

/* Runs the group for ISOLATION_TIMEOUTS election timeouts. */
static void run_some_timeouts(struct group *g)
{
    for (unsigned i = 0; i < ISOLATION_TIMEOUTS * g->swarm.election_tick && !group_failed(g); i++) {
        tick_all(g);
        run_until_idle(g);
    }
}

/* Checks that the group still has this leader in this term. `by`: what has just happened to another member. */
static void check_undisturbed(struct group *g, const struct member *leader, raft_term term,
                              const char *by)
{
    struct raft_status s = { 0 };
    if (!group_failed(g) && (find_leader(g, &s) != leader || s.term != term))
        group_fail(
            g,
            "%lu led term %lu, and %lu leads term %lu: a member that %s caused an election (I21)",
            (unsigned long)leader->id, (unsigned long)term, (unsigned long)s.id,
            (unsigned long)s.term, by);
}

/* Returns true if the group keeps its leader and a majority without member `id`. */
static bool can_lose_member(const struct raft_status *leader, raft_id id)
{
    unsigned other_voters = 0;
    for (unsigned i = 0; i < leader->conf.n; i++)
        other_voters += leader->conf.id[i] != id && (leader->conf.voters >> i & 1) != 0;
    return id != leader->id && leader->conf.outgoing == 0 &&
           2 * other_voters > (unsigned)__builtin_popcount(leader->conf.voters);
}

/* Isolates a member, lets it return, and removes it. The leader and the term must stay the same. Raft guarantees this
 * only with PreVote and CheckQuorum, so a group without these flags is not checked. */
static void check_stability(struct group *g)
{
    const unsigned needed = RAFT_PREVOTE | RAFT_CHECK_QUORUM;
    struct raft_status s;
    const struct member *leader = find_leader(g, &s);
    raft_id isolated = s.conf.id[prng_below(&g->prng, s.conf.n)];
    raft_term term = s.term;
    if ((g->swarm.flags & needed) != needed || !can_lose_member(&s, isolated))
        return;
    g->ret->counts.stability_checks++;
    for (unsigned i = 0; i < g->swarm.members; i++)
        g->cut[isolated - 1][i] = g->cut[i][isolated - 1] = true;
    run_some_timeouts(g);
    check_undisturbed(g, leader, term, "was isolated");
    group_heal(g);
    run_some_timeouts(g);
    check_undisturbed(g, leader, term, "returned");
    struct raft_cc cc = { .transition = RAFT_CC_AUTO,
                          .n = 1,
                          .change = { { RAFT_CC_REMOVE, isolated } } };
    if (group_failed(g) || raft_propose_conf(leader->r, &cc, (struct bytes){ 0 }) != ERR_OK)
        return;
    run_until_idle(g);
    run_some_timeouts(g);
    check_undisturbed(g, leader, term, "was removed");
}

void recovery_check(struct group *g)
{
    struct group_swarm *s = &g->swarm;
    group_heal(g);
    s->lose = s->duplicate = s->reorder = s->redeliver = s->crash = s->hold = 0;
    for (unsigned i = 0; i < s->members; i++) {
        g->members[i].stalled_until = 0;
        if (!g->members[i].up)
            member_open(&g->members[i]);
        /* run_until_idle() passes no ticks, so a member gets those here that it has missed, as in a stall */
        member_update_clock(&g->members[i]);
    }
    check_progress(g);
    if (!group_failed(g))
        check_message_cost(g);
    if (!group_failed(g))
        check_stability(g);
    if (!group_failed(g))
        check_logs(g);
}
