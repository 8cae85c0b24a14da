/* One run: its random parameters (the swarm), its events, its network. group.h has an overview. */
#include "group_int.h"

#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"

/* The ordinary events. The weight of an event decides how often it occurs. It is DELIVER_WEIGHT for EVENT_DELIVER; each
 * other event has a field in struct group_swarm. */
enum { EVENT_DELIVER, EVENT_READY, EVENT_APPLY, EVENT_WRITE, EVENT_TICK, EVENT_PROPOSE };
enum { DELIVER_WEIGHT = 45 };

/* ---- Failures and trace -------------------------------------------------------------------------------------- */

static void trace_member(FILE *trace, const struct member *m)
{
    static const char *const roles[] = { "follower", "precandidate", "candidate", "leader" };
    static const char *const states[] = { "probe", "replicate", "snapshot" };
    struct raft_status s;
    if (!m->up) {
        fprintf(trace, "%8lu down\n", (unsigned long)m->id);
        return;
    }
    raft_status(m->r, &s);
    fprintf(
        trace,
        "%8lu %s term %lu vote %lu lead %lu log %lu-%lu commit %lu applied %lu stable %lu voters %x outgoing %x "
        "learners %x flags %x writes %u applies %u\n",
        (unsigned long)s.id, roles[s.role], (unsigned long)s.term, (unsigned long)s.vote,
        (unsigned long)s.lead, (unsigned long)s.first, (unsigned long)s.last,
        (unsigned long)s.commit, (unsigned long)s.applied, (unsigned long)s.stable, s.conf.voters,
        s.conf.outgoing, s.conf.learners, m->cfg.flags, m->nwrites, m->napplies);
    for (unsigned i = 0; s.role == RAFT_LEADER && i < s.conf.n; i++)
        fprintf(trace, "%16lu %s match %lu next %lu%s%s\n", (unsigned long)s.conf.id[i],
                states[s.peers[i].state], (unsigned long)s.peers[i].match,
                (unsigned long)s.peers[i].next, s.peers[i].paused ? " paused" : "",
                s.peers[i].active ? " active" : "");
}

void group_fail(struct group *g, const char *fmt, ...)
{
    va_list args;
    if (g->ret->failed)
        return; /* keep the first failure */
    g->ret->failed = true;
    g->ret->event = g->event;
    va_start(args, fmt);
    vsnprintf(g->ret->why, sizeof g->ret->why, fmt, args);
    va_end(args);
    if (g->trace == NULL)
        return;
    fprintf(g->trace, "%8lu FAIL %s\n", (unsigned long)g->event, g->ret->why);
    for (unsigned i = 0; i < g->swarm.members; i++)
        trace_member(g->trace, &g->members[i]);
}

void group_trace(struct group *g, const char *fmt, ...)
{
    va_list args;
    if (g->trace == NULL)
        return;
    fprintf(g->trace, "%8lu ", (unsigned long)g->event);
    va_start(args, fmt);
    vfprintf(g->trace, fmt, args);
    va_end(args);
    fputc('\n', g->trace);
}

void group_hash(struct group *g, uint64_t x)
{
    uint64_t h = (g->ret->hash ^ x) * 0x9e3779b97f4a7c15u;
    g->ret->hash = h ^ h >> 32;
}

/* ---- The network -------------------------------------------------------------------------------------------- */

static bool chance(struct group *g, unsigned per_thousand)
{
    return per_thousand > 0 && prng_chance(&g->prng, per_thousand, 1000);
}

/* Sends a message, which may be lost, delayed or duplicated. Takes ownership of `m`, the first field of a group_msg. */
void group_send(struct group *g, const struct raft_msg *m, const struct member *from)
{
    struct group_msg *msg = (struct group_msg *)(uintptr_t)m;
    struct group_counts *c = &g->ret->counts;
    group_trace(g, "%lu->%lu type %u term %lu log %lu/%lu commit %lu ents %u%s",
                (unsigned long)from->id, (unsigned long)m->to, m->type, (unsigned long)m->term,
                (unsigned long)m->log_term, (unsigned long)m->index, (unsigned long)m->commit,
                m->nents, m->reject ? " reject" : "");
    g->sent++;
    g->sent_entries += m->nents;
    bool receiver_exists = m->to >= 1 && m->to <= g->swarm.members;
    if (!receiver_exists || g->cut[from->id - 1][m->to - 1] ||
        g->in_flight_count == GROUP_IN_FLIGHT_MAX || chance(g, g->swarm.lose)) {
        c->lost++;
        msg_free(msg);
        return;
    }
    bool election = m->type == RAFT_MSG_TIMEOUT_NOW || m->type == RAFT_MSG_VOTE;
    if (g->swarm.redeliver > 0 && prng_chance(&g->prng, election ? 8 : 1, 16)) {
        /* keeps a copy for redeliver_old_message(): of 1 in 2 election messages, of 1 in 16 others */
        struct group_msg **slot = &g->old_messages[prng_below(&g->prng, OLD_MESSAGES_MAX)];
        msg_free(*slot);
        *slot = msg_copy(msg);
    }
    /* Election messages are rare, and do most harm when they are late, so they are delayed more often. The worst one is
     * a late TIMEOUT_NOW: it starts an election even while a leader holds a lease. So is_held_back() may release a
     * delayed election message soon after a member has got a lease. */
    msg->sent = g->event;
    if (election ? g->swarm.hold > 0 && prng_chance(&g->prng, 1, 3) : chance(g, g->swarm.hold)) {
        /* 32 to 8192 events later; short and long delays are both common */
        msg->not_before = g->event + prng_range(&g->prng, 32, 64) * (1u << prng_below(&g->prng, 8));
        msg->until_lease = election && (g->swarm.flags & RAFT_LEASE_READ) != 0;
        c->held_back++;
    }
    if (chance(g, g->swarm.duplicate) && g->in_flight_count + 1 < GROUP_IN_FLIGHT_MAX) {
        g->in_flight[g->in_flight_count++] = msg_copy(msg);
        c->duplicated++;
    }
    g->in_flight[g->in_flight_count++] = msg;
}

static void restart(struct member *m)
{
    m->g->ret->counts.restarts++;
    group_trace(m->g, "restart %lu", (unsigned long)m->id);
    member_open(m);
}

/* Sometimes restarts a member just before it gets a vote request: the member must keep the promises that it made before
 * the restart. */
static void maybe_restart(struct member *m, const struct raft_msg *request)
{
    struct group *g = m->g;
    if ((request->type != RAFT_MSG_VOTE && request->type != RAFT_MSG_PREVOTE) ||
        g->swarm.crash == 0 || !prng_chance(&g->prng, 1, 16))
        return;
    member_crash(m, /* keep */ m->nwrites);
    restart(m);
}

void group_deliver(struct group *g, unsigned at)
{
    struct group_msg *msg = g->in_flight[at];
    struct member *to = &g->members[msg->m.to - 1];
    memmove(g->in_flight + at, g->in_flight + at + 1,
            (g->in_flight_count - at - 1) * sizeof g->in_flight[0]);
    g->in_flight_count--;
    if (to->up && !g->cut[msg->m.from - 1][msg->m.to - 1]) {
        g->ret->counts.delivered++;
        member_update_clock(to);
        maybe_restart(to, &msg->m);
        member_step(to, msg);
        check_member(to);
    } else {
        g->ret->counts.lost++;
    }
    msg_free(msg);
}

/* Returns true if the message has to wait longer. A message with `until_lease` may be released early, at a random time
 * after some member has got a lease. */
static bool is_held_back(struct group *g, const struct group_msg *msg)
{
    bool released = msg->until_lease && g->leased_at > msg->sent && prng_chance(&g->prng, 1, 8);
    return msg->not_before > g->event && !released;
}

/* Chooses the next message to deliver. Returns its index in `in_flight`, or in_flight_count if there is none. Usually
 * this is the oldest message. Sometimes it is a random one, so that messages arrive out of order, or when their term
 * has ended. Messages that are held back, or go to a stalled member, are skipped. */
static unsigned pick_message(struct group *g)
{
    unsigned at = 0;
    if (g->in_flight_count > 0 && chance(g, g->swarm.reorder)) {
        g->ret->counts.late++;
        at = (unsigned)prng_below(&g->prng, g->in_flight_count);
    }
    while (at < g->in_flight_count && (member_stalled(&g->members[g->in_flight[at]->m.to - 1]) ||
                                       is_held_back(g, g->in_flight[at])))
        at++;
    return at;
}

/* Sends a copy of an old message, perhaps one of an older term. */
static void redeliver_old_message(struct group *g)
{
    const struct group_msg *old = g->old_messages[prng_below(&g->prng, OLD_MESSAGES_MAX)];
    if (old == NULL || g->in_flight_count == GROUP_IN_FLIGHT_MAX)
        return;
    g->in_flight[g->in_flight_count++] = msg_copy(old);
    g->ret->counts.redelivered++;
}

/* ---- Swarm -------------------------------------------------------------------------------------------------- */

static unsigned zero_or_random(struct prng *p, unsigned max)
{
    return prng_chance(p, 1, 2) ? 0 : (unsigned)prng_range(p, 1, max);
}

/* Draws parameters for a run with leases. Members get leases only while the group is mostly healthy, so there are
 * fewer faults than in other runs. The faults that can break a lease remain: late TIMEOUT_NOW messages, restarts of
 * voters, and a member that reaches all others except the leader. */
static void randomize_lease_swarm(struct prng *p, struct group_swarm *s)
{
    s->members = s->voters = prng_chance(p, 2, 3) ? 3 : 5;
    s->lose = s->duplicate = s->change = s->stall = s->compact = 0;
    s->reorder /= 4;
    s->cut = s->cut == 0 ? 0 : 1;
    s->isolate = (unsigned)prng_range(p, 1, 4);
    s->heal = (unsigned)prng_range(p, 2, 6);
    s->ready = 22;
    s->write = 14;
    s->apply = 12;
    /* with hardly any proposals an isolated member lacks no log entries, so it can win an election */
    s->propose = 0;
    s->tick = (unsigned)prng_range(p, 4, 12);
    s->time_step_max = 20;
    s->max_inflight = 256;
    s->hold = (unsigned)prng_range(p, 1, 30);
    s->transfer = zero_or_random(p, 60);
}

/* Draws the options of the group and how often each event occurs. */
static void randomize_swarm(struct group *g)
{
    struct prng *p = &g->prng;
    struct group_swarm *s = &g->swarm;
    static const uint32_t inflights[] = { 1, 2, 4, 16, 256 };
    static const unsigned time_steps[] = { 20, 60, 200 };
    static const uint64_t bytes[] = { 1, 200, 4096, 0, 0 };
    *s = (struct group_swarm){ 0 };
    s->members = (unsigned)prng_range(p, 1, 7);
    s->voters = (unsigned)prng_range(p, 1, s->members);
    static const unsigned optional[] = { RAFT_PREVOTE, RAFT_CHECK_QUORUM, RAFT_ASYNC,
                                         RAFT_NO_FORWARD, RAFT_GATHER };
    for (size_t i = 0; i < sizeof optional / sizeof optional[0]; i++)
        if (prng_chance(p, 1, 2))
            s->flags |= optional[i];
    /* Two flags are always set, as in regions. Without RAFT_STEP_DOWN_ON_REMOVAL a removed leader sends heartbeats
     * for ever and refuses proposals (etcd#11038). Without RAFT_COMMIT_IN_VOTE the remaining members may never learn
     * what is committed (etcd#12359, raft.md section 6). */
    s->flags |= RAFT_STEP_DOWN_ON_REMOVAL | RAFT_COMMIT_IN_VOTE;
    if (prng_chance(p, 1, 2))
        s->flags |= RAFT_TRANSFER_ON_REMOVAL;
    s->heartbeat_tick = (uint16_t)prng_range(p, 1, 3);
    s->election_tick = (uint16_t)(s->heartbeat_tick * prng_range(p, 3, 6));
    s->max_inflight = inflights[prng_below(p, 5)];
    s->max_msg_bytes = bytes[prng_below(p, 5)];
    s->max_inflight_bytes = bytes[prng_below(p, 5)];
    s->max_apply_bytes = bytes[prng_below(p, 5)];
    s->max_unapplied = prng_chance(p, 1, 4) ? 2000 : 0;
    s->lose = zero_or_random(p, 100);
    s->duplicate = zero_or_random(p, 100);
    s->reorder = zero_or_random(p, 400);
    s->crash = zero_or_random(p, 8);
    s->redeliver = zero_or_random(p, 40);
    s->hold = zero_or_random(p, 60);
    s->cut = zero_or_random(p, 30);
    s->isolate = zero_or_random(p, 20);
    s->heal = (unsigned)prng_range(p, 2, 30);
    s->tick = (unsigned)prng_range(p, 2, 25);
    s->ready = (unsigned)prng_range(p, 2, 22);
    s->apply = (unsigned)prng_range(p, 1, 12);
    s->write = (unsigned)prng_range(p, 2, 14);
    s->propose = (unsigned)prng_range(p, 1, 20);
    s->change = zero_or_random(p, 30);
    s->transfer = zero_or_random(p, 20);
    s->time_step_max = time_steps[prng_below(p, 3)];
    s->read = zero_or_random(p, 40);
    s->compact = zero_or_random(p, 20);
    s->forget = zero_or_random(p, 3);
    s->stall = zero_or_random(p, 3);
    s->sleep = zero_or_random(p, 100);
    s->clock_skew = CLOCK_SKEW_MAX;
    for (unsigned i = 0; i < s->members; i++)
        s->clock_rate[i] = prng_chance(p, 1, 3) ? (unsigned)prng_range(p, 1, 4) : 2;
    /* Leases need check-quorum, and clocks that differ by at most CLOCK_SKEW_MAX. */
    if (prng_chance(p, 1, 3)) {
        s->flags |= RAFT_LEASE_READ | RAFT_CHECK_QUORUM;
        if (prng_chance(p, 1, 2))
            randomize_lease_swarm(p, s);
        if (prng_chance(p, 1, 2))
            s->flags |= RAFT_APPEND_ROUNDS;
    }
}

const char *const group_switches[GROUP_SWITCHES] = {
    "lose",     "duplicate", "late",    "echo",   "crash", "cut",  "isolate", "change",
    "transfer", "read",      "compact", "forget", "stall", "hold", "sleep",   "skew",
};

/* Switches off the faults whose bits are set in `without`. Bit i stands for group_switches[i]. The last switch, "skew",
 * has no rate: switching it off gives all clocks the same speed. */
static void switch_off(struct group_swarm *s, unsigned without)
{
    unsigned *const rates[GROUP_SWITCHES] = {
        &s->lose,    &s->duplicate, &s->reorder,  &s->redeliver, &s->crash,   &s->cut,
        &s->isolate, &s->change,    &s->transfer, &s->read,      &s->compact, &s->forget,
        &s->stall,   &s->hold,      &s->sleep,    NULL,
    };
    for (unsigned i = 0; i < GROUP_SWITCHES; i++)
        if ((without >> i & 1) && rates[i] != NULL)
            *rates[i] = 0;
    bool without_skew = without >> (GROUP_SWITCHES - 1) & 1; /* the last switch */
    for (unsigned i = 0; without_skew && i < GROUP_MEMBERS_MAX; i++)
        s->clock_rate[i] = 2;
    if (without_skew)
        s->clock_skew = 0;
}

/* ---- Events ------------------------------------------------------------------------------------------------- */

static struct member *random_member(struct group *g)
{
    return &g->members[prng_below(&g->prng, g->swarm.members)];
}

/* Returns a random member whose role is leader, or NULL. There may be several, in different terms. */
static struct member *random_leader(struct group *g)
{
    struct member *leaders[GROUP_MEMBERS_MAX];
    unsigned n = 0;
    for (unsigned i = 0; i < g->swarm.members; i++)
        if (g->members[i].up && g->members[i].seen_role == RAFT_LEADER)
            leaders[n++] = &g->members[i];
    return n == 0 ? NULL : leaders[prng_below(&g->prng, n)];
}

void group_propose(struct member *m)
{
    struct group *g = m->g;
    struct group_ent ents[4];
    struct raft_ent entries[4];
    unsigned n = (unsigned)prng_range(&g->prng, 1, 4);
    for (unsigned i = 0; i < n; i++) {
        ents[i] = (struct group_ent){ .value = ++g->last_value };
        entries[i] =
            (struct raft_ent){ .type = RAFT_ENT_NORMAL, .len = sizeof ents[i], .data = &ents[i] };
    }
    if (raft_propose(m->r, entries, n) == ERR_OK)
        g->ret->counts.proposals += n;
}

static void request_read(struct member *m)
{
    uint64_t ctx = ++m->g->last_value;
    member_update_clock(m);
    check_read_requested(m, ctx);
    if (raft_read_index(m->r, ctx) == ERR_OK)
        m->g->ret->counts.reads++;
    check_member(m);
}

/* Requests a transfer of the leadership to a random member. Usually asks the leader, not `m`, because requests that
 * followers forward rarely reach the leader. */
static void transfer_leadership(struct group *g, struct member *m)
{
    struct member *leader = random_leader(g);
    if (leader != NULL && !member_stalled(leader) && prng_chance(&g->prng, 3, 4))
        m = leader;
    member_update_clock(m);
    if (raft_transfer(m->r, prng_range(&g->prng, 1, g->swarm.members)) == ERR_OK)
        g->ret->counts.transfers++;
    check_member(m);
}

/* Proposes to change up to three random members, or (`n` is 0) to end a joint configuration. */
static void change_membership(struct member *m)
{
    struct group *g = m->g;
    struct raft_cc cc = { .transition = (enum raft_cc_transition)prng_below(&g->prng, 3) };
    cc.n = (uint8_t)prng_range(&g->prng, 0, 3);
    for (unsigned i = 0; i < cc.n; i++)
        cc.change[i] = (struct raft_cc_one){ (enum raft_cc_kind)prng_below(&g->prng, 3),
                                             prng_range(&g->prng, 1, g->swarm.members) };
    if (cc.n == 0)
        cc.transition = RAFT_CC_AUTO;
    if (raft_propose_conf(m->r, &cc, (struct bytes){ 0 }) == ERR_OK)
        g->ret->counts.changes++;
}

/* Does what a store does for its sleeping groups (raft.h): wakes them when the store of their leader seems to be lost,
 * or that of a silent member is back. A store may notice the loss late, or report one by mistake. */
static void maybe_wake(struct member *m)
{
    struct group *g = m->g;
    raft_id lead = raft_lead(m->r);
    bool leader_lost = lead != m->id && (!g->members[lead - 1].up || g->cut[lead - 1][m->id - 1]);
    struct raft_status s;
    bool is_back = false;
    raft_status(m->r, &s);
    for (unsigned i = 0; lead == m->id && i < s.conf.n; i++) {
        raft_id id = s.conf.id[i];
        is_back |= !s.peers[i].heard && g->members[id - 1].up && !g->cut[id - 1][m->id - 1];
    }
    if (!chance(g, leader_lost || is_back ? 100 : 1))
        return;
    raft_wake(m->r, leader_lost || prng_chance(&g->prng, 1, 2));
    g->ret->counts.lost_leaders += leader_lost;
}

static void cut_links(struct group *g)
{
    unsigned n = g->swarm.members;
    bool one_way = prng_chance(&g->prng, 1, 3);
    for (unsigned a = 0; a < n; a++)
        for (unsigned b = a + 1; b < n; b++)
            if (prng_chance(&g->prng, 1, 2)) {
                g->cut[a][b] = true;
                g->cut[b][a] = !one_way || prng_chance(&g->prng, 1, 2);
            }
    g->ret->counts.cuts++;
    g->ret->counts.one_way_cuts += one_way;
    group_trace(g, "cut%s", one_way ? " one way" : "");
}

/* Cuts a leader off from one other member, or from all. The log of an isolated leader keeps growing while the others
 * elect a new one: this makes logs differ most. */
static void isolate_leader(struct group *g)
{
    const struct member *m = random_leader(g);
    if (m == NULL)
        return;
    if (prng_chance(&g->prng, 1, 2)) {
        /* only the link to one other member, which still reaches the rest */
        raft_id other = prng_range(&g->prng, 1, g->swarm.members);
        if (other == m->id)
            return;
        g->cut[m->id - 1][other - 1] = g->cut[other - 1][m->id - 1] = true;
        g->ret->counts.isolations++;
        group_trace(g, "cut %lu from %lu", (unsigned long)other, (unsigned long)m->id);
        return;
    }
    /* all links, sometimes in one direction only */
    bool receives = prng_chance(&g->prng, 1, 4), sends = !receives && prng_chance(&g->prng, 1, 4);
    for (unsigned i = 0; i < g->swarm.members; i++) {
        g->cut[m->id - 1][i] = !sends;
        g->cut[i][m->id - 1] = !receives;
    }
    g->ret->counts.isolations++;
    group_trace(g, "isolate %lu", (unsigned long)m->id);
}

void group_heal(struct group *g)
{
    memset(g->cut, 0, sizeof g->cut);
    g->ret->counts.heals++;
    group_trace(g, "heal");
}

static void crash_or_restart(struct group *g, struct member *m)
{
    if (!m->up) {
        restart(m);
        return;
    }
    member_crash(m, /* keep */ (unsigned)prng_below(&g->prng, m->nwrites + 1));
    if (prng_chance(&g->prng, 1, 2))
        restart(m);
}

/* Causes faults and rare events, each with its own rate. */
static void inject_faults(struct group *g)
{
    const struct group_swarm *s = &g->swarm;
    struct member *m = random_member(g);
    if (chance(g, s->crash) || (!m->up && chance(g, 20)))
        crash_or_restart(g, m);
    if (chance(g, s->cut))
        cut_links(g);
    if (chance(g, s->isolate))
        isolate_leader(g);
    if (chance(g, s->redeliver))
        redeliver_old_message(g);
    if (chance(g, s->heal))
        group_heal(g);
    if (!m->up || group_failed(g) || member_stalled(m))
        return;
    member_update_clock(m);
    if (chance(g, s->change))
        change_membership(m);
    if (chance(g, s->transfer))
        transfer_leadership(g, m);
    if (chance(g, s->read)) {
        struct member *leader = random_leader(g);
        if (leader != NULL && !member_stalled(leader) && prng_chance(&g->prng, 1, 2))
            request_read(leader);
        else
            request_read(m);
    }
    if (raft_asleep(m->r))
        maybe_wake(m);
    else if (chance(g, s->sleep) && raft_sleep(m->r) == ERR_OK)
        g->ret->counts.sleeps++;
    if (chance(g, s->compact))
        member_compact(m);
    if (chance(g, 5))
        group_propose(m);
    if (chance(g, 3))
        (void)!raft_campaign(m->r);
    if (chance(g, 20))
        raft_trim(m->r);
    if (chance(g, s->forget))
        (void)!raft_forget_leader(m->r);
    if (chance(g, s->stall)) {
        m->stalled_until = g->event + prng_range(&g->prng, 100, 3000);
        g->ret->counts.stalls++;
    }
    /* random reports of the transport, which need not be true: a peer is unreachable; a snapshot transfer has ended */
    if (chance(g, 5))
        raft_unreachable(m->r, prng_range(&g->prng, 1, s->members));
    if (chance(g, 5))
        raft_snap_done(m->r, prng_range(&g->prng, 1, s->members), prng_chance(&g->prng, 1, 2));
    check_member(m);
}

/* Passes one tick to the member, or two: the faster its clock, the more often two. In a run with leases, advances the
 * true time `now` instead, and member_update_clock() passes the ticks. */
static void tick(struct group *g, struct member *m)
{
    g->ret->counts.ticks++;
    if (!(g->swarm.flags & RAFT_LEASE_READ)) {
        raft_tick(m->r, g->swarm.clock_rate[m->id - 1] > prng_below(&g->prng, 4) + 1 ? 2 : 1);
        return;
    }
    g->now += prng_range(&g->prng, 1, g->swarm.time_step_max);
    member_update_clock(m);
}

/* Delivers a message, or lets a random member do something else. Messages have the greatest weight, because an election
 * takes many round trips. */
static void run_ordinary_event(struct group *g)
{
    struct member *m = random_member(g);
    const struct group_swarm *s = &g->swarm;
    const unsigned weights[] = {
        [EVENT_DELIVER] = DELIVER_WEIGHT, [EVENT_READY] = s->ready, [EVENT_APPLY] = s->apply,
        [EVENT_WRITE] = s->write,         [EVENT_TICK] = s->tick,   [EVENT_PROPOSE] = s->propose,
    };
    unsigned sum = 0, choice = 0;
    for (unsigned i = 0; i < sizeof weights / sizeof weights[0]; i++)
        sum += weights[i];
    /* draws the kind of event, each with a chance in proportion to its weight */
    for (unsigned rest = (unsigned)prng_below(&g->prng, sum); rest >= weights[choice]; choice++)
        rest -= weights[choice];
    if (choice == EVENT_DELIVER) {
        unsigned at = pick_message(g);
        if (at < g->in_flight_count)
            group_deliver(g, at);
        return;
    }
    if (!m->up || member_stalled(m))
        return;
    member_update_clock(m);
    if (choice == EVENT_READY)
        member_ready(m);
    else if (choice == EVENT_APPLY)
        member_apply_one(m);
    else if (choice == EVENT_WRITE)
        member_write_one(m);
    else if (choice == EVENT_TICK)
        tick(g, m);
    else
        group_propose(m);
    check_member(m);
}

void group_run(const struct group_plan *plan, FILE *trace, struct group_result *ret)
{
    struct group *g = must_calloc(1, sizeof *g);
    struct raft_conf conf = { 0 };
    *ret = (struct group_result){ .hash = 1 };
    g->seed = plan->seed;
    g->trace = trace;
    g->ret = ret;
    prng_seed(&g->prng, plan->seed);
    randomize_swarm(g);
    switch_off(&g->swarm, plan->without);
    check_init(g);
    for (unsigned i = 0; i < g->swarm.voters; i++) {
        conf.id[conf.n] = i + 1;
        conf.voters |= (uint16_t)(1u << conf.n++);
    }
    for (unsigned i = 0; i < g->swarm.members; i++)
        member_create(g, i + 1, i < g->swarm.voters ? &conf : NULL);
    static const raft_index room = 2000; /* log indexes that are reserved for recovery_check() */
    for (; g->event < plan->events && !group_failed(g) && g->committed + room < GROUP_INDEX_MAX;
         g->event++) {
        if (prng_chance(&g->prng, 1, 10))
            inject_faults(g);
        else
            run_ordinary_event(g);
        if (g->event % 5000 == 0)
            check_logs(g);
    }
    if (!group_failed(g))
        recovery_check(g);
    ret->counts.events = g->event;
    for (unsigned i = 0; i < g->in_flight_count; i++)
        msg_free(g->in_flight[i]);
    for (unsigned i = 0; i < OLD_MESSAGES_MAX; i++)
        msg_free(g->old_messages[i]);
    for (unsigned i = 0; i < g->swarm.members; i++)
        member_free(&g->members[i]);
    check_free(g);
    free(g);
}

/* ---- Shrinking ---------------------------------------------------------------------------------------------- */

/* Runs the plan. If it fails, `ret` gets the result. */
static bool still_fails(const struct group_plan *plan, struct group_result *ret)
{
    struct group_result result;
    group_run(plan, /* trace */ NULL, &result);
    if (result.failed)
        *ret = result;
    return result.failed;
}

void group_shrink(struct group_plan *plan, struct group_result *ret)
{
    struct group_plan smaller = *plan;
    for (unsigned i = 0; i < GROUP_SWITCHES; i++) {
        smaller.without = plan->without | 1u << i;
        if (smaller.without != plan->without && still_fails(&smaller, ret))
            plan->without = smaller.without;
    }
    smaller = *plan;
    /* Ends the run right after the event that failed. Then tries to shorten it further, in ever smaller steps: after
     * fewer events the failure may still show in recovery_check(). */
    smaller.events = ret->event + 1;
    if (smaller.events < plan->events && still_fails(&smaller, ret))
        plan->events = smaller.events;
    for (uint64_t step = plan->events / 2; step > 0; step /= 2) {
        smaller.events = plan->events - step;
        if (still_fails(&smaller, ret))
            plan->events = smaller.events;
    }
}
