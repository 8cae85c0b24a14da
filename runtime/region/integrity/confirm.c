/* Asks replicas for the checksums of their rows, and finds the verdict (confirm.h). Calls and messages only record
 * what they bring. A timer then draws the consequences, so the callbacks may do anything. */
#include "region_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"

enum {
    SLOW_S = 2,    /* the next replica is asked too if one has read no row for so long */
    SILENT_S = 15, /* a replica without any progress for so long is not at hand */
};

struct member {
    uint64_t store;
    raft_id peer;
    bool is_asked, is_outvoted;
    enum region_sum_state state;
    struct storage_checksum sum;
    raft_index applied;
    unsigned slow_s, silent_s; /* since `sum` has changed; since that or `applied` has */
};

struct region_confirmation {
    struct region_store *rs;
    struct region_confirm_order order;
    struct region_replica_at replica; /* of this store */
    uint64_t conf_ver;
    bool asks;
    enum region_verdict verdict;
    unsigned age_s;
    struct env_timer timer;
    unsigned count;
    struct member members[]; /* this store, then the others in the order in which they are asked */
};

/* ---- Messages ----------------------------------------------------------------------------- */

void region_confirm_send(struct region_store *rs, uint64_t store, const struct region_message *m)
{
    if (rs->closing)
        return;
    if (store == rs->store_id)
        region_confirm_receive(rs, store, m);
    else
        region_send_to(rs, store, m);
}

static void send_to(struct region_confirmation *c, const struct member *to, uint8_t type)
{
    struct region_message m = {
        .region_id = c->replica.region,
        .conf_ver = c->conf_ver,
        .version = c->replica.version,
        .part = { .snapshot_id = c->order.id },
        .raft = { .type = type,
                  .from = c->members[0].peer,
                  .to = to->peer,
                  .index = c->replica.index,
                  .hint = c->order.kind },
    };
    region_confirm_send(c->rs, to->store, &m);
}

/* Sends KEEP or RELEASE. The store that makes a backup has its own rows elsewhere. */
static void send_to_keepers(struct region_confirmation *c, uint8_t type)
{
    for (unsigned i = c->order.kind == REGION_ROWS_BACKUP;
         i < c->count && !c->order.has_other_owner; i++)
        send_to(c, &c->members[i], type);
}

static void advance_soon(struct region_confirmation *c)
{
    if (!c->rs->closing)
        env_timer_start(c->rs->env, &c->timer, 0);
}

static void take_sum(struct region_store *rs, uint64_t store, const struct region_message *m)
{
    struct region_confirmation *c = map_get_u64(&rs->confirmations.asking, m->part.snapshot_id);
    if (c == NULL || c->replica.region != m->region_id || c->replica.index != m->raft.index)
        return;
    for (struct member *p = c->members; p < c->members + c->count; p++) {
        if (p->store != store || p->peer != m->raft.from || !p->is_asked ||
            p->state != REGION_SUM_WORKING)
            continue;
        if (m->part.number != p->sum.rows)
            p->slow_s = p->silent_s = 0;
        if (m->raft.commit != p->applied)
            p->silent_s = 0;
        p->state = m->raft.hint < REGION_SUM_NONE ? m->raft.hint : REGION_SUM_NONE;
        p->sum = (struct storage_checksum){ .rows = m->part.number, .hash = m->raft.ctx };
        p->applied = m->raft.commit;
        advance_soon(c);
    }
}

void region_confirm_receive(struct region_store *rs, uint64_t store, const struct region_message *m)
{
    if (m->raft.type == REGION_MSG_SUM)
        take_sum(rs, store, m);
    else
        region_kept_rows_receive(rs, store, m);
}

/* ---- The verdict -------------------------------------------------------------------------- */

static bool agree(const struct member *a, const struct member *b)
{
    return a->state == REGION_SUM_DONE && b->state == REGION_SUM_DONE &&
           storage_checksum_equal(a->sum, b->sum);
}

struct votes {
    unsigned sums, equal;       /* all checksums; the largest group of equal ones */
    const struct member *first; /* of that group */
    bool has_majority;
    bool is_missed;            /* by some replica */
    bool awaited, is_promised; /* a checksum may still come; one is likely to come soon */
};

static struct votes count_sums(const struct region_confirmation *c)
{
    struct votes t = { .first = c->members };
    for (const struct member *p = c->members; p < c->members + c->count; p++) {
        unsigned equal = 0;
        for (unsigned i = 0; i < c->count; i++)
            equal += agree(p, &c->members[i]);
        if (equal > t.equal) {
            t.equal = equal;
            t.first = p;
        }
        bool works = p->is_asked && p->state == REGION_SUM_WORKING;
        t.sums += p->state == REGION_SUM_DONE;
        t.is_missed |= p->state == REGION_SUM_MISSED;
        t.awaited |= works;
        t.is_promised |= works && p->slow_s <= SLOW_S;
    }
    t.has_majority = t.equal >= 2 && 2 * t.equal > t.sums;
    return t;
}

unsigned region_confirm_count(const struct region_confirmation *c, unsigned *differing)
{
    struct votes t = count_sums(c);
    *differing = t.sums - t.equal;
    return t.sums;
}

static bool store_answers(struct region_store *rs, uint64_t store)
{
    return store == rs->store_id || !region_link_of(rs, store)->lost;
}

/* Asks the next replica whose store answers. Returns false if there is none. */
static bool ask_next(struct region_confirmation *c)
{
    for (struct member *p = c->members + !c->order.asks_all; p < c->members + c->count; p++) {
        if (p->is_asked || !store_answers(c->rs, p->store))
            continue;
        p->is_asked = true;
        send_to(c, p, REGION_MSG_ASK);
        return true;
    }
    return false;
}

/* Asks further replicas if their checksums are needed. Returns the verdict. */
static enum region_verdict decide(struct region_confirmation *c)
{
    while (c->order.asks_all && ask_next(c))
        continue;
    struct votes t = count_sums(c);
    bool lacks_own = !c->order.asks_all && c->members[0].state != REGION_SUM_DONE;
    bool has_enough = !c->order.asks_all && (lacks_own ? t.sums > 0 : t.has_majority);
    if (!has_enough && ((!t.is_promised && ask_next(c)) || t.awaited))
        return REGION_PENDING;
    if (t.is_missed && t.sums + lacks_own < 2)
        return REGION_MISSED;
    if (lacks_own)
        return REGION_PENDING;
    if (t.has_majority)
        return agree(t.first, c->members) ? REGION_CONFIRMED : REGION_OUTVOTED;
    return t.sums < 2 ? REGION_UNCONFIRMED : REGION_DISPUTED;
}

/* Logs and counts the replicas that differ from the largest group, and tells those that are outvoted. Returns true if
 * the replica on this store is. */
static bool report_differences(struct region_confirmation *c)
{
    struct region_store *rs = c->rs;
    struct region *r = region_find(rs, c->replica.region);
    struct votes t = count_sums(c);
    bool is_outvoted = false;
    for (struct member *p = c->members; p < c->members + c->count; p++) {
        if (p->state != REGION_SUM_DONE || agree(p, t.first) || p->is_outvoted)
            continue;
        p->is_outvoted = t.has_majority;
        logger_error(rs->log, "two replicas of a region have different rows",
                     logger_u64("region", c->replica.region), logger_u64("index", c->replica.index),
                     logger_u64("store", p->store), logger_u64("rows", p->sum.rows),
                     logger_u64("other_store", t.first->store),
                     logger_u64("other_rows", t.first->sum.rows),
                     logger_text("verdict", p->is_outvoted ? "the first is outvoted"
                                                           : "none: replace the wrong one"));
        assert(!p->is_outvoted || (t.equal > 1 && t.equal > t.sums - t.equal));
        rs->stats.differing++;
        if (r != NULL)
            region_compare_note(r, t.sums - t.equal);
        if (p->is_outvoted && p == c->members)
            is_outvoted = true;
        else if (p->is_outvoted)
            send_to(c, p, REGION_MSG_OUTVOTED);
    }
    return is_outvoted;
}

void region_confirm_outvote(struct region_store *rs, struct region_replica_at replica)
{
    struct region *r = region_find(rs, replica.region);
    if (r != NULL && r->serial == replica.serial && r->meta.version == replica.version)
        region_outvoted(r, replica.index);
}

static void advance(struct env_timer *timer)
{
    struct region_confirmation *c = container_of(timer, struct region_confirmation, timer);
    struct region_store *rs = c->rs;
    struct region_replica_at replica = c->replica;
    if (rs->closing || rs->stats.store_failed || c->verdict != REGION_PENDING)
        return;
    c->verdict = decide(c);
    if (c->verdict == REGION_PENDING)
        return;
    unsigned with_own = 0, sums = count_sums(c).sums;
    for (unsigned i = 0; i < c->count; i++)
        with_own += agree(c->members, &c->members[i]);
    assert((c->verdict == REGION_CONFIRMED) == (with_own > 1 && with_own > sums - with_own));
    assert(c->verdict != REGION_UNCONFIRMED || sums <= 1);
    bool is_outvoted = report_differences(c);
    c->order.decided(c->order.user); /* may free `c` */
    if (is_outvoted)
        region_confirm_outvote(rs, replica);
}

/* ---- Beginning and ending ----------------------------------------------------------------- */

bool region_confirm_is_possible(struct region *r, raft_id without)
{
    for (unsigned i = 0; i < r->meta.conf.n; i++)
        if (r->meta.conf.id[i] != r->peer && r->meta.conf.id[i] != without &&
            store_answers(r->rs, r->meta.store[i]))
            return true;
    return false;
}

/* Voters are asked first: a learner may have no rows yet, or a copy of ours. Then near replicas are. */
static uint64_t cost_of_asking(const struct region *r, const struct member *p)
{
    enum { NEAR_NS = 10000000 }; /* round trips are compared in this unit */
    const struct region_transport *t = &r->rs->config.transport;
    uint64_t ns = t->round_trip_ns != NULL ? t->round_trip_ns(t->user, p->store) : 0;
    return ns / NEAR_NS + (region_meta_is_voter(&r->meta, p->peer) ? 0 : UINT32_MAX);
}

static void add_member(struct region_confirmation *c, const struct region *r, unsigned place)
{
    struct member added = { .store = r->meta.store[place], .peer = r->meta.conf.id[place] };
    if (added.peer == r->peer || added.peer == c->order.without)
        return;
    unsigned at = c->count++;
    for (; at > 1 && cost_of_asking(r, &c->members[at - 1]) > cost_of_asking(r, &added); at--)
        c->members[at] = c->members[at - 1];
    c->members[at] = added;
}

struct region_confirmation *region_confirm_begin(struct region *r,
                                                 const struct region_confirm_order *order)
{
    struct region_store *rs = r->rs;
    unsigned n = r->meta.conf.n;
    struct region_confirmation *c = must_calloc(1, sizeof *c + (n + 1) * sizeof c->members[0]);
    c->rs = rs;
    c->order = *order;
    c->replica = (struct region_replica_at){ r->meta.id, r->serial, r->meta.version, order->index };
    c->conf_ver = r->meta.conf_ver;
    c->timer.fire = advance;
    c->members[c->count++] = (struct member){ .store = rs->store_id, .peer = r->peer };
    for (unsigned i = 0; i < n; i++) /* the random id spreads the work over equal replicas */
        add_member(c, r, (unsigned)((order->id % n + i) % n));
    assert(map_get_u64(&rs->confirmations.asking, order->id) == NULL);
    must(map_put_u64(&rs->confirmations.asking, order->id, c, NULL));
    send_to_keepers(c, REGION_MSG_KEEP);
    while (order->asks_all && ask_next(c))
        region_confirm_ask(c);
    return c;
}

struct region_confirmation *region_confirm_backup(struct region_store *rs, uint64_t region,
                                                  void (*decided)(void *user), void *user)
{
    struct region *r = region_find(rs, region);
    if (r == NULL || r->meta.conf.n == 1)
        return NULL;
    return region_confirm_begin(r, &(struct region_confirm_order){ .id = env_random_u64(rs->env),
                                                                   .kind = REGION_ROWS_BACKUP,
                                                                   .index = r->applied,
                                                                   .decided = decided,
                                                                   .user = user });
}

void region_confirm_ask(struct region_confirmation *c)
{
    if (!c->asks)
        advance_soon(c);
    c->asks = true;
}

void region_confirm_set_own(struct region_confirmation *c, struct storage_checksum own)
{
    struct member self = c->members[0];
    self.state = REGION_SUM_DONE;
    self.sum = own;
    if (agree(&self, c->members))
        return;
    c->members[0] = self;
    c->verdict = REGION_PENDING;
    c->asks = true;
    advance_soon(c);
}

enum region_verdict region_confirm_verdict(const struct region_confirmation *c)
{
    return c->verdict;
}

void region_confirm_end(struct region_confirmation *c)
{
    if (c == NULL)
        return;
    map_remove_u64(&c->rs->confirmations.asking, c->order.id);
    send_to_keepers(c, REGION_MSG_RELEASE);
    if (env_timer_active(&c->timer))
        env_timer_stop(c->rs->env, &c->timer);
    free(c);
}

/* Asks again, and gives up on replicas that make no progress. */
static void repeat_questions(struct region_confirmation *c)
{
    unsigned silent_max = c->order.asks_all ? c->rs->config.limits.compare_timeout_s : SILENT_S;
    for (struct member *p = c->members; p < c->members + c->count; p++) {
        if (!p->is_asked || p->state != REGION_SUM_WORKING)
            continue;
        p->slow_s++;
        if (++p->silent_s > silent_max || (p->silent_s > SLOW_S && !store_answers(c->rs, p->store)))
            p->state = REGION_SUM_NONE;
        else
            send_to(c, p, REGION_MSG_ASK);
    }
    advance_soon(c);
}

void region_confirm_tick(struct region_store *rs)
{
    map_for_each(entry, &rs->confirmations.asking) {
        struct region_confirmation *c = entry->value;
        /* the id spreads the messages for the many regions of a backup over the period */
        if ((++c->age_s + c->order.id) % REGION_KEEP_AGAIN_S == 0 && c->verdict == REGION_PENDING)
            send_to_keepers(c, REGION_MSG_KEEP);
        if (c->asks && c->verdict == REGION_PENDING)
            repeat_questions(c);
    }
    region_kept_rows_tick(rs);
}

void region_confirm_stop(struct region_store *rs)
{
    map_for_each(entry, &rs->confirmations.asking)
        env_timer_stop(rs->env, &((struct region_confirmation *)entry->value)->timer);
}

void region_confirm_close(struct region_store *rs)
{
    assert(rs->confirmations.asking.count == 0);
    map_free(&rs->confirmations.asking);
    region_kept_rows_close(rs);
}
