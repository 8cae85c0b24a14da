/* One member of a group: it runs the Raft core, and does what raft.h requires of the core's caller. Its disk may lose
 * unsynced writes in a crash. */
#include "group_int.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"

/* ---- Payloads ----------------------------------------------------------------------------------------------- */

/* Returns the size that the core assumes for the entry's payload. */
static uint64_t ent_bytes(const struct group_ent *ent)
{
    uint8_t cc[RAFT_CC_BYTES_MAX];
    if (ent->type == RAFT_ENT_CONF)
        return raft_cc_encode(&ent->cc, cc);
    return ent->value == 0 ? 0 : sizeof *ent; /* a no-op entry of the core is empty */
}

/* Drops the entries of an array from position `at` on, and appends the `n` entries of `more`. */
static void truncate_and_append(struct group_ent **ents, uint32_t *count, uint32_t *cap,
                                uint32_t at, const struct group_ent *more, uint32_t n)
{
    must_grow(*ents, *cap, at + n);
    if (n > 0)
        memcpy(*ents + at, more, n * sizeof **ents);
    *count = at + n;
}

/* Called by the Raft core when entries enter the log. The payload of an entry is a struct group_ent, an encoded change
 * of the configuration, or empty (a no-op of the core). */
static void log_append(void *ctx, const struct raft_ent *ents, uint32_t n)
{
    struct member *m = ctx;
    if (ents[0].index < m->first || ents[0].index > m->first + m->count) {
        /* a snapshot has replaced the log */
        m->first = ents[0].index;
        m->count = 0;
    }
    for (uint32_t i = 0; i < n; i++) {
        struct group_ent ent = { .type = ents[i].type };
        if (ents[i].len == sizeof ent) /* the payload is a struct group_ent */
            memcpy(&ent, ents[i].data, sizeof ent);
        else if (ent.type == RAFT_ENT_CONF &&
                 raft_cc_decode(ents[i].data, ents[i].len, &ent.cc) != ERR_OK)
            group_fail(m->g, "member %lu took a change that does not decode", (unsigned long)m->id);
        ent.term = ents[i].term;
        ent.type = ents[i].type;
        truncate_and_append(&m->log, &m->count, &m->cap, (uint32_t)(ents[i].index - m->first), &ent,
                            1);
    }
}

static const struct group_ent *entry_at(const struct member *m, raft_index index)
{
    assert(index >= m->first && index < m->first + m->count);
    return &m->log[index - m->first];
}

/* Returns how many of the entries [lo, hi) fit into `max` bytes together, at least one. Sets `*bytes` to their size. */
static uint32_t log_fit(void *ctx, raft_id to, raft_index lo, raft_index hi, uint64_t max,
                        uint64_t *bytes)
{
    (void)to;
    const struct member *m = ctx;
    uint32_t n = 0;
    *bytes = 0;
    for (; lo + n < hi; n++) {
        uint64_t more = ent_bytes(entry_at(m, lo + n));
        if (n > 0 && *bytes + more > max)
            break;
        *bytes += more;
    }
    return n;
}

/* Called by the Raft core when another member needs a snapshot: describes in `ret` a snapshot of the current state
 * machine. Returns false if that is not possible. */
static bool log_snapshot(void *ctx, raft_id to, struct raft_snap *ret)
{
    (void)to;
    const struct member *m = ctx;
    *ret = (struct raft_snap){ .index = m->applied, .conf = m->conf };
    return m->applied > 0 && raft_term_of(m->r, m->applied, &ret->term);
}

/* ---- Messages ----------------------------------------------------------------------------------------------- */

void msg_free(struct group_msg *msg)
{
    if (msg == NULL)
        return;
    free(msg->ents);
    free(msg);
}

struct group_msg *msg_copy(const struct group_msg *msg)
{
    struct group_msg *copy = must_malloc(sizeof *copy);
    *copy = *msg;
    copy->ents = must_malloc((msg->m.nents + 1u) * sizeof *copy->ents);
    if (msg->m.nents > 0)
        memcpy(copy->ents, msg->ents, msg->m.nents * sizeof *copy->ents);
    return copy;
}

/* Returns the hash that the state machine has after the entry at `index`, as recorded when the first member applied
 * it. */
static uint64_t state_hash_of(const struct member *m, raft_index index)
{
    return index < GROUP_INDEX_MAX ? m->g->state_hash_at[index] : 0;
}

/* Sends a message of the core, with copies of its entries. */
static void send(struct member *m, const struct raft_msg *out)
{
    struct group_msg msg = { .m = *out };
    struct group_ent *ents = must_malloc((out->nents + 1u) * sizeof *ents);
    for (uint32_t i = 0; i < out->nents; i++) {
        if (out->ents == NULL) /* the entries are in the log */
            ents[i] = *entry_at(m, out->first + i);
        else if (out->ents[i].len == sizeof *ents) /* a forwarded proposal */
            memcpy(&ents[i], out->ents[i].data, sizeof *ents);
        else {
            ents[i] = (struct group_ent){ .type = out->ents[i].type };
            if (ents[i].type == RAFT_ENT_CONF &&
                raft_cc_decode(out->ents[i].data, out->ents[i].len, &ents[i].cc) != ERR_OK)
                group_fail(m->g, "a forwarded change does not decode");
        }
    }
    msg.ents = ents;
    if (out->snap != NULL) {
        msg.snap = *out->snap;
        msg.snap_state_hash = state_hash_of(m, out->snap->index);
    }
    check_sent(m->g, m, out);
    msg.m.resp = NULL;
    msg.m.nresp = 0;
    struct group_msg *copy = msg_copy(&msg);
    free(ents);
    group_send(m->g, &copy->m, m); /* takes ownership of the copy, whose first field is `m` */
}

/* Passes a received message to the Raft core. */
void member_step(struct member *m, struct group_msg *msg)
{
    struct raft_msg in = msg->m;
    struct raft_ent *ents = must_malloc((in.nents + 1u) * sizeof *ents);
    for (uint32_t i = 0; i < in.nents; i++)
        ents[i] = (struct raft_ent){ .term = msg->ents[i].term,
                                     .index = in.index + 1 + i,
                                     .type = msg->ents[i].type,
                                     .len = sizeof msg->ents[i],
                                     .data = &msg->ents[i] };
    uint8_t cc[RAFT_CC_BYTES_MAX];
    for (uint32_t i = 0; in.type == RAFT_MSG_PROP && i < in.nents; i++)
        if (ents[i].type == RAFT_ENT_CONF) { /* the core expects forwarded changes encoded */
            ents[i].len = (uint32_t)raft_cc_encode(&msg->ents[i].cc, cc);
            ents[i].data = cc;
        }
    in.ents = ents;
    if (in.snap != NULL)
        in.snap = &msg->snap;
    (void)!raft_step(m->r, &in);
    free(ents);
}

/* ---- The disk ----------------------------------------------------------------------------------------------- */

bool member_durable_term(const struct member *m, raft_index index, raft_term *ret)
{
    if (index < m->durable_snap.index || index > m->durable_snap.index + m->durable_count)
        return false;
    *ret = index == m->durable_snap.index ? m->durable_snap.term
                                          : m->durable_log[index - m->durable_snap.index - 1].term;
    return true;
}

/* Copies a write to the member's durable state. */
static void make_durable(struct member *m, struct group_write *w)
{
    if (w->has_snap) {
        m->durable_snap = w->snap;
        m->durable_state_hash = w->snap_state_hash;
        m->durable_count = 0;
    }
    if (w->has_hs)
        m->durable_hs = w->hs;
    if (w->nents > 0) {
        uint32_t at = (uint32_t)(w->first - m->durable_snap.index - 1);
        assert(at <= m->durable_count);
        truncate_and_append(&m->durable_log, &m->durable_count, &m->durable_cap, at, w->ents,
                            w->nents);
    }
}

static void write_free(struct group_write *w)
{
    free(w->ents);
    free(w->resp);
}

/* Queues a write of the hard state (if `has_hs`), the log entries `ents` and a snapshot (or NULL). When the write is
 * durable, the messages `resp` are sent. */
static void queue_write(struct member *m, bool has_hs, struct raft_hs hs, struct raft_range ents,
                        const struct raft_snap *snap, const struct raft_msg *resp, uint32_t nresp)
{
    assert(m->nwrites < WRITES_MAX);
    struct group_write *w = &m->writes[m->nwrites++];
    *w = (struct group_write){ .has_hs = has_hs, .hs = hs, .first = ents.lo, .nresp = nresp };
    w->nents = (uint32_t)(ents.hi - ents.lo);
    w->ents = must_malloc((w->nents + 1u) * sizeof *w->ents);
    for (uint32_t i = 0; i < w->nents; i++)
        w->ents[i] = *entry_at(m, ents.lo + i);
    if (snap != NULL) {
        w->has_snap = true;
        w->snap = *snap;
        w->snap_state_hash = state_hash_of(m, snap->index);
    }
    w->resp = must_malloc((nresp + 1u) * sizeof *w->resp);
    if (nresp > 0)
        memcpy(w->resp, resp, nresp * sizeof *w->resp);
}

/* Replaces the state machine by a snapshot that has become durable, unless the state machine is at least as new. */
static void install_snapshot(struct member *m, const struct raft_snap *snap, uint64_t state_hash)
{
    if (snap->index <= m->applied)
        return;
    m->applied = snap->index;
    group_trace(m->g, "%lu installs %lu", (unsigned long)m->id, (unsigned long)snap->index);
    m->state_hash = state_hash;
    m->conf = snap->conf;
    m->needs_snapshot = false;
}

/* Makes the oldest queued write durable, and sends the messages that have waited for it. Returns false if no write is
 * queued. */
bool member_write_one(struct member *m)
{
    if (m->nwrites == 0)
        return false;
    struct group_write w = m->writes[0];
    memmove(m->writes, m->writes + 1, (m->nwrites - 1) * sizeof *m->writes);
    m->nwrites--;
    make_durable(m, &w);
    if (w.has_snap)
        install_snapshot(m, &w.snap, w.snap_state_hash);
    for (uint32_t i = 0; i < w.nresp; i++) {
        w.resp[i].snap = NULL;
        if (w.resp[i].to == m->id) { /* a message to the member itself bypasses the network */
            check_sent(m->g, m, &w.resp[i]);
            (void)!raft_step(m->r, &w.resp[i]);
        } else {
            send(m, &w.resp[i]);
        }
    }
    write_free(&w);
    return true;
}

/* ---- The state machine -------------------------------------------------------------------------------------- */

static struct group_ent *range_copy(const struct member *m, struct raft_range range)
{
    struct group_ent *ents = must_malloc((range.hi - range.lo + 1) * sizeof *ents);
    for (raft_index i = range.lo; i < range.hi; i++)
        ents[i - range.lo] = *entry_at(m, i);
    return ents;
}

/* Applies committed entries to the state machine, which here is a hash over them. */
static void apply(struct member *m, struct raft_range range, const struct group_ent *ents)
{
    for (raft_index i = range.lo; i < range.hi && !group_failed(m->g) && !m->needs_snapshot; i++) {
        struct group_ent ent = ents[i - range.lo];
        if (i <= m->applied)
            continue; /* a snapshot already contains this entry */
        if (i != m->applied + 1) {
            group_fail(m->g, "member %lu applies %lu after %lu", (unsigned long)m->id,
                       (unsigned long)i, (unsigned long)m->applied);
            return;
        }
        /* Mixes the entry into the hash. `| 1` keeps the hash from being 0: in state_hash_at, 0 means "not applied". */
        uint64_t x = m->state_hash ^ (ent.value * 0x9e3779b97f4a7c15u) ^ (ent.term << 40) ^ i ^
                     (uint64_t)ent.type << 60;
        m->state_hash = (x ^ (x >> 29)) * 0xbf58476d1ce4e5b9u | 1;
        m->applied = i;
        if (ent.type == RAFT_ENT_CONF) {
            err_t rc = raft_apply_conf(m->r, &ent.cc, &m->conf);
            if (rc == ERR_FAILED_PRECONDITION) {
                /* The core has received a snapshot with a newer configuration. install_snapshot() must install it
                 * before anything else is applied. */
                m->needs_snapshot = true;
                return;
            }
            group_trace(m->g, "%lu applies a change at %lu: %s, voters %x outgoing %x learners %x",
                        (unsigned long)m->id, (unsigned long)i, err_name(rc), m->conf.voters,
                        m->conf.outgoing, m->conf.learners);
        }
        check_applied(m, i, &ent);
    }
}

/* Applies the entries of the oldest job for the apply thread. Returns false if there is no job. */
bool member_apply_one(struct member *m)
{
    if (m->napplies == 0)
        return false;
    struct group_apply a = m->applies[0];
    memmove(m->applies, m->applies + 1, (m->napplies - 1) * sizeof *m->applies);
    m->napplies--;
    apply(m, a.range, a.ents);
    free(a.ents);
    if (m->up && !group_failed(m->g))
        (void)!raft_step(m->r, &a.done);
    return true;
}

void member_compact(struct member *m)
{
    raft_index index = m->applied;
    raft_term term = 0, durable_term = 0;
    bool has_entry = raft_term_of(m->r, index, &term);
    bool is_durable = m->nwrites == 0 && has_entry &&
                      member_durable_term(m, index, &durable_term) && durable_term == term;
    if (index <= m->durable_snap.index || !is_durable)
        return;
    if (raft_compacted(m->r, index) != ERR_OK)
        return;
    /* on the disk: a snapshot replaces the entries up to `index` */
    uint32_t removed = (uint32_t)(index - m->durable_snap.index);
    if (m->durable_count > removed)
        memmove(m->durable_log, m->durable_log + removed,
                (m->durable_count - removed) * sizeof *m->durable_log);
    m->durable_count -= removed;
    m->durable_snap = (struct raft_snap){ .index = index, .term = term, .conf = m->conf };
    m->durable_state_hash = m->state_hash;
    if (m->durable_hs.commit < index)
        m->durable_hs.commit = index;
    /* the log in memory loses these entries too */
    removed = (uint32_t)(index + 1 - m->first);
    if (m->count > removed)
        memmove(m->log, m->log + removed, (m->count - removed) * sizeof *m->log);
    m->count -= removed;
    m->first = index + 1;
    m->g->ret->counts.compactions++;
}

/* ---- Ready -------------------------------------------------------------------------------------------------- */

/* With a small chance, crashes the member while it handles a Ready. Returns true if it has crashed. */
static bool maybe_crash(struct member *m)
{
    struct group *g = m->g;
    if (g->swarm.crash == 0 || !prng_chance(&g->prng, g->swarm.crash, 20000))
        return false;
    member_crash(m, /* keep */ (unsigned)prng_below(&g->prng, m->nwrites + 1));
    return true;
}

/* Handles a Ready synchronously. The member may crash between any two steps. */
static void ready_sync(struct member *m, const struct raft_ready *rd)
{
    if (maybe_crash(m))
        return;
    struct raft_range committed = rd->committed;
    queue_write(m, rd->hs_changed, rd->hs, rd->ents, rd->snap, /* resp */ NULL, 0);
    if (maybe_crash(m))
        return;
    member_write_one(m);
    for (uint32_t i = 0; i < rd->nmsgs; i++) {
        if (maybe_crash(m))
            return;
        send(m, &rd->msgs[i]);
    }
    if (maybe_crash(m))
        return;
    for (uint32_t i = 0; i < rd->nreads; i++)
        check_read_served(m, &rd->reads[i]);
    struct group_ent *ents = range_copy(m, committed);
    apply(m, committed, ents);
    free(ents);
    raft_advance(m->r);
}

/* Handles a Ready in asynchronous mode: queues its writes and the entries to apply. Later events carry them out. */
static void ready_async(struct member *m, const struct raft_ready *rd)
{
    for (uint32_t i = 0; i < rd->nmsgs; i++) {
        const struct raft_msg *msg = &rd->msgs[i];
        if (msg->to == RAFT_APPEND_THREAD) {
            struct raft_range ents = { msg->first, msg->first + msg->nents };
            /* a write without a hard state has 0 in all three fields */
            bool has_hs = msg->term != 0 || msg->vote != 0 || msg->commit != 0;
            queue_write(m, has_hs, (struct raft_hs){ msg->term, msg->vote, msg->commit }, ents,
                        msg->snap, msg->resp, msg->nresp);
        } else if (msg->to == RAFT_APPLY_THREAD) {
            assert(m->napplies < WRITES_MAX);
            m->applies[m->napplies++] = (struct group_apply){ .range = rd->committed,
                                                              .ents = range_copy(m, rd->committed),
                                                              .done = msg->resp[0] };
        } else {
            send(m, msg);
        }
    }
    for (uint32_t i = 0; i < rd->nreads; i++)
        check_read_served(m, &rd->reads[i]);
    raft_advance(m->r);
}

void member_ready(struct member *m)
{
    if (m->nwrites + 1 >= WRITES_MAX || m->napplies + 1 >= WRITES_MAX || !raft_has_ready(m->r))
        return;
    const struct raft_ready *rd = raft_ready(m->r);
    if (m->cfg.flags & RAFT_ASYNC)
        ready_async(m, rd);
    else
        ready_sync(m, rd);
}

/* ---- Time --------------------------------------------------------------------------------------------------- */

bool member_stalled(const struct member *m)
{
    return m->g->event < m->stalled_until;
}

/* Returns how many ticks the member's own clock has counted. */
static uint64_t clock_of(const struct member *m)
{
    return (m->g->now + m->phase) / m->period;
}

bool member_has_ticks_due(const struct member *m)
{
    return clock_of(m) != m->ticks_reported;
}

void member_update_clock(struct member *m)
{
    if (!m->up || !(m->cfg.flags & RAFT_LEASE_READ))
        return;
    uint64_t ticks = clock_of(m) - m->ticks_reported;
    m->ticks_reported += ticks;
    if (ticks > 0)
        raft_tick(m->r, (uint32_t)ticks);
}

/* ---- Start and crash ----------------------------------------------------------------------------------------- */

/* Starts the member from its durable state. */
void member_open(struct member *m)
{
    struct raft_run *runs = must_malloc((m->durable_count + 1u) * sizeof *runs);
    struct raft_boot boot = { .hs = m->durable_hs,
                              .snap = m->durable_snap,
                              .runs = runs,
                              .restarted = m->g->crash_count[m->id - 1] > 0 };
    /* describes the durable log to the core: one raft_run for consecutive entries of the same term and kind */
    for (uint32_t i = 0; i < m->durable_count; i++) {
        bool conf = m->durable_log[i].type == RAFT_ENT_CONF;
        if (boot.nruns == 0 || runs[boot.nruns - 1].term != m->durable_log[i].term ||
            runs[boot.nruns - 1].conf != conf)
            boot.nruns++;
        runs[boot.nruns - 1] = (struct raft_run){ .last = m->durable_snap.index + 1 + i,
                                                  .term = m->durable_log[i].term,
                                                  .conf = conf };
    }
    m->cfg.seed = prng_u64(&m->g->prng);
    m->cfg.log = (struct raft_log_ops){ log_append, log_fit, log_snapshot, m };
    err_t rc = raft_open(&m->cfg, &boot, &m->r);
    free(runs);
    if (rc != ERR_OK) {
        group_fail(m->g, "member %lu does not open after a crash: %s", (unsigned long)m->id,
                   err_name(rc));
        return;
    }
    m->first = m->durable_snap.index + 1;
    truncate_and_append(&m->log, &m->count, &m->cap, 0, m->durable_log, m->durable_count);
    m->applied = m->durable_snap.index;
    m->state_hash = m->durable_state_hash;
    m->conf = m->durable_snap.conf;
    m->seen_term = m->seen_commit = 0;
    m->seen_role = RAFT_FOLLOWER;
    m->led_term = 0;
    m->needs_snapshot = false;
    m->up = true;
    m->ticks_reported = clock_of(m);
}

void member_crash(struct member *m, unsigned keep)
{
    for (unsigned i = 0; i < m->nwrites; i++) {
        if (i < keep)
            make_durable(m, &m->writes[i]);
        write_free(&m->writes[i]);
    }
    for (unsigned i = 0; i < m->napplies; i++)
        free(m->applies[i].ents);
    if (keep < m->nwrites)
        m->g->ret->counts.torn++;
    m->nwrites = m->napplies = 0;
    raft_close(m->r);
    m->r = NULL;
    m->up = false;
    m->g->crash_count[m->id - 1]++;
    m->g->ret->counts.crashes++;
    group_trace(m->g, "crash %lu", (unsigned long)m->id);
}

/* Creates and starts a member. `conf`: the configuration with which the group begins; NULL: the member is not in it,
 * and begins without any state. */
void member_create(struct group *g, raft_id id, const struct raft_conf *conf)
{
    struct member *m = &g->members[id - 1];
    const struct group_swarm *s = &g->swarm;
    *m = (struct member){ .g = g, .id = id };
    /* the member's clock is up to clock_skew / 2 percent faster or slower than true time */
    m->period = 100 - s->clock_skew / 2 + (uint32_t)prng_below(&g->prng, s->clock_skew + 1);
    m->phase = prng_below(&g->prng, 100);
    m->cfg = (struct raft_cfg){ .id = id,
                                .election_tick = s->election_tick,
                                .heartbeat_tick = s->heartbeat_tick,
                                .flags = s->flags,
                                .max_msg_bytes = s->max_msg_bytes,
                                .max_inflight_msgs = s->max_inflight,
                                .max_inflight_bytes = s->max_inflight_bytes,
                                .first_inflight_bytes = (uint32_t)s->max_inflight_bytes / 4,
                                .max_unapplied = s->max_unapplied,
                                .max_apply_bytes = s->max_apply_bytes };
    /* All initial voters begin with the same snapshot: index 1 of term 1, with the initial configuration. */
    if (conf != NULL) {
        m->durable_snap = (struct raft_snap){ .index = 1, .term = 1, .conf = *conf };
        m->durable_hs = (struct raft_hs){ .term = 1, .commit = 1 };
        m->durable_state_hash = 1;
    }
    member_open(m);
}

void member_free(struct member *m)
{
    for (unsigned i = 0; i < m->nwrites; i++)
        write_free(&m->writes[i]);
    for (unsigned i = 0; i < m->napplies; i++)
        free(m->applies[i].ents);
    raft_close(m->r);
    free(m->log);
    free(m->durable_log);
}
