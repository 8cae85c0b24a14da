/* Damaged replicas step aside, and are healed (damage.h). */
#include "damage.h"

#include <assert.h>

#include "base/container.h"
#include "base/must.h"
#include "base/u64.h"
#include "env/marks.h"
#include "kept_files.h"
#include "region_int.h"
#include "waiting.h"

/* The field `ctx` of REGION_MSG_MEMBER. */
enum {
    SAYS_DAMAGED =
        1, /* to the leader. `commit`: the replica has paused there; 0: it has not. `hint`: extent() */
    SAYS_WHOLE =
        2, /* the answer of a whole leader. `commit`: it has applied so much; 0: pause first */
    SAYS_WORSE = 3, /* the answer of a last resort that has lost more, and hands over */
    SAYS_HAS_LOG =
        4, /* to all members. `commit`: its first entry; `hint`: the region that may need it */
    SAYS_FETCHING = 5, /* to a leader whose SAYS_WHOLE had BESIDE_LOG, in every tick */
};
enum { BESIDE_LOG = 1 }; /* a bit in the `hint` of SAYS_WHOLE */
/* Times, in election timeouts. */
enum {
    PATIENCE = 5,  /* for the leader's answer, and for its offer */
    REMEMBERS = 3, /* that a member has said that it is damaged */
    /* A damaged leader waits so long for a silent member, which may be whole. DATA_LOSS would end its callers'
     * retries. */
    AWAITS_MEMBER = 60,
};

static uint64_t elections(const struct region *r, unsigned count)
{
    return (uint64_t)count * r->rs->config.election_ticks;
}

/* ---- State -------------------------------------------------------------------------------- */

void region_damage_check(struct region *r)
{
    struct region_store *rs = r->rs;
    struct storage_range keys = region_meta_keys(&r->meta);
    struct err why;
    enum storage_loss loss = storage_loss(rs->store, &keys, &why);
    if (loss == STORAGE_WHOLE) { /* a split may have given all holes to the other half */
        region_damage_end(r);
        return;
    }
    if (r->damage == NULL) {
        r->damage = must_calloc(1, sizeof *r->damage);
        *r->damage = (struct region_damage){ .region = r, .followed_at = rs->ticks };
        list_init(&r->damage->node);
        list_push_back(&rs->damaged, &r->damage->node);
        rs->stats.damaged++;
        logger_error(rs->log, "a replica is damaged: it steps aside until it is healed",
                     logger_u64("region", r->meta.id), logger_err(&why));
    }
    r->damage->loss = loss;
    r->damage->has_waiting_rows = storage_range_waits(rs->store, &keys);
    r->damage->is_last_resort = r->damage->is_last_resort || region_is_alone(r);
}

void region_damage_end(struct region *r)
{
    if (r->damage == NULL)
        return;
    assert(r->rs->stats.damaged > 0 && (r->damage->step == DAMAGE_WAITING || r->rs->healing > 0));
    r->rs->healing -= r->damage->step != DAMAGE_WAITING;
    r->rs->stats.damaged--;
    list_remove(&r->damage->node);
    free(r->damage);
    r->damage = NULL;
    r->load.measured = false; /* entries that were skipped in holes have not counted */
}

size_t region_store_damaged(const struct region_store *rs, uint64_t *ids, size_t max)
{
    size_t count = 0;
    for (struct list *node = rs->damaged.next; node != &rs->damaged && count < max;
         node = node->next)
        ids[count++] = container_of(node, struct region_damage, node)->region->meta.id;
    return count;
}

bool region_stands_aside(const struct region *r)
{
    return r->damage != NULL && (!r->damage->is_last_resort ||
                                 r->damage->loss == STORAGE_LACKS_SYSTEM || region_waits(r));
}

err_t region_damage_refuse(struct region *r, struct region_hint *hint, struct err *e)
{
    struct storage_range keys = region_meta_keys(&r->meta);
    if (!r->damage->is_last_resort)
        return region_not_leader(r, hint, e);
    if (region_waits(r))
        return region_waiting_refuse(r, e);
    (void)storage_loss(r->rs->store, &keys, e);
    return ERR_DATA_LOSS;
}

raft_index region_apply_limit(const struct region *r)
{
    return r->damage != NULL && r->damage->step != DAMAGE_WAITING ? r->damage->paused_at
                                                                  : UINT64_MAX;
}

bool region_needs_rows(const struct region *r)
{
    return r->merge.lost_right != 0 || (r->damage != NULL && r->damage->step == DAMAGE_FETCHING);
}

bool region_rejects_appends(const struct region *r)
{
    return r->merge.lost_right != 0 || (region_needs_rows(r) && !r->damage->is_beside_log);
}

bool region_damage_is_fetching(const struct region *r, raft_id peer)
{
    return r->heals.peer == peer && r->rs->ticks < r->heals.fetches_until;
}

static bool knows_whole(const struct region *r)
{
    return r->damage->whole_term != 0 && r->damage->whole_term == r->hs.term;
}

static bool has_unreplicated_split(const struct region *r)
{
    return r->log.replicated < r->log.splits_end && r->log.released < r->log.splits_end;
}

/* True if a member of the damaged region `right` may have missed the split that made it, and may need the log of `left`
 * to get there. A member that has acknowledged anything to `right` has not missed it. */
static bool may_need_split(const struct region *right, const struct region *left)
{
    raft_term term;
    if (right->log.replicated != 0 || !has_unreplicated_split(left) ||
        !raft_term_of(right->raft, STORAGE_FIRST_INDEX, &term) ||
        bytes_compare(buf_bytes(&right->meta.start), buf_bytes(&left->meta.start)) <= 0)
        return false;
    for (unsigned i = 0; i < right->meta.conf.n; i++)
        if (right->meta.conf.id[i] != right->peer &&
            region_meta_peer(&left->meta, right->meta.store[i]) != RAFT_NONE)
            return true;
    return false;
}

/* Returns a damaged region on this store that may need a split in the log of `left`; 0: none. `is_urgent`: only one of
 * which no intact replica is known. */
static uint64_t find_dependent(const struct region *left, bool is_urgent)
{
    if (!has_unreplicated_split(left))
        return 0;
    list_for_each(node, &left->rs->damaged) {
        const struct region *right = container_of(node, struct region_damage, node)->region;
        if (may_need_split(right, left) && !(is_urgent && knows_whole(right)))
            return right->meta.id;
    }
    return 0;
}

bool region_damage_keeps_log(const struct region *r)
{
    return r->damage != NULL || r->rs->ticks < r->log_offer.until ||
           find_dependent(r, /* is_urgent */ false) != 0;
}

/* A voter that needs a snapshot itself cannot take over. Only a leader knows that. */
static bool is_of_use(const struct region *r, const struct region_log_offer *o)
{
    struct raft_status s;
    if (r->rs->ticks >= o->until)
        return false;
    raft_status(r->raft, &s);
    for (unsigned i = 0; i < s.conf.n; i++)
        if (s.conf.id[i] == o->peer)
            return r->role != RAFT_LEADER || s.peers[i].next >= s.first;
    return false;
}

bool region_damage_prefers_log(const struct region *r, raft_id peer)
{
    struct raft_status s;
    if (!is_of_use(r, &r->log_offer))
        return false;
    raft_status(r->raft, &s);
    for (unsigned i = 0; i < s.conf.n; i++) {
        raft_index next = s.peers[i].next;
        if ((peer == RAFT_NONE ? s.peers[i].heard : peer == s.conf.id[i]) && next > 1 &&
            next >= r->log_offer.first && next < s.first)
            return true;
    }
    return false;
}

uint64_t region_damage_needs_log(const struct region *r)
{
    struct raft_status s;
    raft_status(r->raft, &s);
    for (unsigned i = 0; i < s.conf.n; i++)
        if (s.conf.id[i] != r->log_offer.peer && is_of_use(r, &r->log_offer) &&
            !region_is_caught_up(r, &s, s.conf.id[i]))
            return r->log_offer.damaged;
    list_for_each(node, &r->rs->damaged) {
        const struct region *right = container_of(node, struct region_damage, node)->region;
        if (knows_whole(right) || !may_need_split(right, r))
            continue;
        for (unsigned i = 0; i < r->meta.conf.n; i++)
            if (region_meta_peer(&right->meta, r->meta.store[i]) != RAFT_NONE &&
                !region_is_caught_up(r, &s, r->meta.conf.id[i]))
                return right->meta.id;
    }
    return 0;
}

/* Returns a number that grows with the loss: positive floats sort like their bits. */
static uint64_t extent(const struct region *r)
{
    struct storage_range keys = region_meta_keys(&r->meta);
    double width = storage_loss_width(r->rs->store, &keys);
    uint64_t bits;
    memcpy(&bits, &width, sizeof bits);
    return bits >> 2 | (uint64_t)(r->damage->loss == STORAGE_LACKS_SYSTEM) << 62;
}

/* ---- A damaged leader --------------------------------------------------------------------- */

/* Returns the other members that may be whole, and that follow this replica's log or are still awaited. Bit i stands
 * for s->conf.id[i]. `*following`: only the former. */
static unsigned find_successors(const struct region *r, const struct raft_status *s,
                                unsigned *following)
{
    const struct region_damage *d = r->damage;
    uint64_t now = r->rs->ticks;
    unsigned all = *following = 0;
    for (unsigned i = 0; i < s->conf.n; i++) {
        if (s->conf.id[i] == r->peer ||
            (d->heard_at[i] != 0 && now - d->heard_at[i] < elections(r, REMEMBERS)))
            continue;
        all |= 1u << i;
        if (s->peers[i].heard && s->peers[i].match != 0 && s->peers[i].match + 1 >= s->first)
            *following |= 1u << i;
    }
    return now - d->followed_at < elections(r, AWAITS_MEMBER) ? all : *following;
}

/* Only a leader heals. The placement driver restores the roles afterwards. */
static void promote(struct region *r, raft_id learner)
{
    struct region_epoch epoch = { r->meta.conf_ver, r->meta.version };
    struct region_peer_change change = { .kind = RAFT_CC_VOTER, .peer = learner };
    if (region_change_peers(r->rs, r->meta.id, epoch, &change, 1, NULL) == ERR_OK)
        logger_warn(r->rs->log, "no voter of a region is whole: a learner becomes one",
                    logger_u64("region", r->meta.id), logger_u64("peer", learner));
}

/* Makes the replica count as whole. So the others are healed from it, and lose the same keys. Without the cluster's own
 * records, ids of namespaces would be given out again, and everybody would have all rights. */
static void accept_loss(struct region *r)
{
    struct storage_range keys = region_meta_keys(&r->meta);
    assert(r->role == RAFT_LEADER && r->damage->is_last_resort && r->rs->config.accept_loss);
    if (r->led_term == 0 || r->damage->loss == STORAGE_LACKS_SYSTEM ||
        r->rs->ticks < r->damage->bettered_until)
        return;
    storage_accept_loss(r->rs->store, &keys);
    region_damage_check(r);
    if (r->damage != NULL)
        return;
    r->rs->loss_accepted_at = u64_max(region_hlc(r->rs), r->applied_hlc) + 1;
    region_mark_busy(r);
}

uint64_t region_store_loss_accepted_at(const struct region_store *rs)
{
    return rs->loss_accepted_at;
}

static void lead(struct region *r)
{
    struct raft_status s;
    unsigned following;
    raft_status(r->raft, &s);
    bool is_last_resort = find_successors(r, &s, &following) == 0;
    if (following != 0 && (following & s.conf.voters) == 0 &&
        r->rs->ticks - r->damage->followed_at >= elections(r, REMEMBERS))
        promote(r, s.conf.id[__builtin_ctz(following)]);
    if (is_last_resort && !r->damage->is_last_resort)
        logger_error(r->rs->log, "no replica of a region is whole: serving the keys that are left",
                     logger_u64("region", r->meta.id));
    r->damage->is_last_resort = is_last_resort;
    if (!is_last_resort) {
        region_wake(r);
        region_transfer_away(r, REGION_TO_NEXT_VOTER);
    } else if (r->rs->config.accept_loss) {
        accept_loss(r);
    }
}

/* ---- A damaged follower ------------------------------------------------------------------- */

static void send_member(struct region *r, raft_id to, uint64_t says, raft_index commit)
{
    uint64_t keeps = storage_has_kept_files(r->rs->store) ? REGION_KEEPS_FILES : 0;
    assert((says == SAYS_WHOLE) == (r->damage == NULL));
    assert(says != SAYS_WHOLE || (r->role == RAFT_LEADER && commit <= r->applied));
    region_send(r, &(struct raft_msg){ .type = REGION_MSG_MEMBER,
                                       .from = r->peer,
                                       .to = to,
                                       .term = r->hs.term,
                                       .commit = commit,
                                       .hint = says == SAYS_DAMAGED ? extent(r)
                                               : says == SAYS_WHOLE ? BESIDE_LOG | keeps
                                                                    : 0,
                                       .ctx = says });
}

static void give_up(struct region *r)
{
    assert(r->damage->step != DAMAGE_WAITING && r->rs->healing > 0);
    r->damage->step = DAMAGE_WAITING;
    r->rs->healing--;
    region_apply_continue(r);
}

static void keep_fetching(struct region *r)
{
    struct region_damage *d = r->damage;
    bool is_running = region_fetch_is_running(r->rs, r->meta.id);
    if (is_running)
        d->until = r->rs->ticks + elections(r, PATIENCE);
    if (!region_rejects_appends(r))
        send_member(r, r->lead, SAYS_FETCHING, /* commit */ 0);
    else if (!is_running) /* an idle leader sends no append that could be rejected */
        region_send(r, &(struct raft_msg){ .type = RAFT_MSG_APP_RESP,
                                           .reject = true,
                                           .from = r->peer,
                                           .to = r->lead,
                                           .term = d->term });
}

static void follow(struct region *r)
{
    struct region_damage *d = r->damage;
    uint64_t now = r->rs->ticks;
    /* one that takes over from a last resort does not wait again */
    d->followed_at = now < d->invited_until ? now - elections(r, AWAITS_MEMBER) : now;
    d->is_last_resort = region_is_alone(r);
    assert(d->step == DAMAGE_WAITING || (r->applied <= d->paused_at && d->term == r->hs.term));
    if (r->lead == RAFT_NONE)
        return;
    if (d->step == DAMAGE_PAUSED)
        send_member(r, r->lead, SAYS_DAMAGED, d->paused_at);
    else if (d->step == DAMAGE_FETCHING)
        keep_fetching(r);
    else if ((now + r->meta.id) % elections(r, 1) == 0) /* the regions take turns */
        send_member(r, r->lead, SAYS_DAMAGED, /* commit */ 0);
}

/* Called when the leader has said that it is whole, and has applied so much. */
static void leader_is_whole(struct region *r, raft_index applied, bool is_beside_log)
{
    struct region_damage *d = r->damage;
    struct region_store *rs = r->rs;
    d->whole_term = r->hs.term;
    if (d->step == DAMAGE_WAITING && rs->healing < rs->config.limits.snapshots_in &&
        !rs->stats.disk_full) {
        rs->healing++;
        d->step = DAMAGE_PAUSED;
        d->paused_at = raft_commit(r->raft);
        d->term = r->hs.term;
        d->until = rs->ticks + elections(r, PATIENCE);
    }
    if (d->step == DAMAGE_PAUSED && applied > d->paused_at) {
        env_mark(rs->env, ENV_MARK_HEALING_BEGUN);
        assert(r->applied <= d->paused_at); /* so the snapshot is later than all its rows */
        d->step = DAMAGE_FETCHING;
        d->is_beside_log = is_beside_log;
        d->until = rs->ticks + elections(r, PATIENCE);
    }
}

/* ---- Its leader --------------------------------------------------------------------------- */

static void answer_as_whole(struct region *r, const struct raft_msg *m)
{
    if (storage_is_in_doubt(r->rs->store, NULL))
        return;
    /* A member that installs a snapshot acknowledges no entries, so two at a time could stop the region. */
    if (r->led_term == 0 || region_snapshot_floor(r) != UINT64_MAX ||
        (r->heals.peer != m->from && r->rs->ticks < r->heals.until) ||
        region_damage_needs_log(r) != 0)
        return;
    if (m->commit != 0) {
        r->heals.peer = m->from;
        r->heals.fetches_until = 0;
        r->heals.until = r->rs->ticks + elections(r, PATIENCE);
    }
    if (m->commit != 0 && m->commit >= raft_last(r->raft))
        region_propose_nothing(r);
    send_member(r, m->from, SAYS_WHOLE, m->commit != 0 ? r->applied : 0);
}

static void answer_fetching(struct region *r, const struct raft_msg *m)
{
    if (m->from != r->heals.peer || m->term != r->led_term)
        return;
    r->heals.fetches_until = r->rs->ticks + elections(r, 1);
    region_snapshot_send_beside_log(r, m->from);
}

static void answer_as_damaged(struct region *r, const struct raft_msg *m)
{
    struct region_damage *d = r->damage;
    for (unsigned i = 0; i < r->meta.conf.n; i++)
        if (r->meta.conf.id[i] == m->from)
            d->heard_at[i] = r->rs->ticks;
    if (!region_meta_is_voter(&r->meta, m->from) || m->hint >= extent(r))
        return;
    d->bettered_until = r->rs->ticks + elections(r, REMEMBERS);
    if (!d->is_last_resort)
        return;
    send_member(r, m->from, SAYS_WORSE, /* commit */ 0);
    (void)!region_transfer(r->rs, r->meta.id, region_meta_store(&r->meta, m->from), NULL);
}

static void take_log_offer(struct region *r, const struct raft_msg *m)
{
    struct region_log_offer o = { m->from, m->commit, m->hint,
                                  r->rs->ticks + elections(r, REMEMBERS) };
    if (!is_of_use(r, &o) || (is_of_use(r, &r->log_offer) && o.first > r->log_offer.first))
        return;
    r->log_offer = o;
    if (r->role == RAFT_LEADER && region_damage_prefers_log(r, /* any */ RAFT_NONE))
        (void)!region_transfer(r->rs, r->meta.id, region_meta_store(&r->meta, m->from), NULL);
}

void region_damage_receive(struct region *r, const struct raft_msg *m)
{
    bool is_answer = r->damage != NULL && m->from == r->lead && m->term == r->hs.term;
    if (m->ctx == SAYS_WHOLE && is_answer &&
        (!(m->hint & REGION_KEEPS_FILES) || storage_keep_old_files(r->rs->store)))
        leader_is_whole(r, m->commit, (m->hint & BESIDE_LOG) != 0);
    else if (m->ctx == SAYS_WORSE && is_answer)
        r->damage->invited_until = r->rs->ticks + elections(r, REMEMBERS);
    else if (m->ctx == SAYS_FETCHING)
        answer_fetching(r, m);
    else if (m->ctx == SAYS_HAS_LOG)
        take_log_offer(r, m);
    else if (m->ctx == SAYS_DAMAGED && r->role == RAFT_LEADER)
        (r->damage == NULL ? answer_as_whole : answer_as_damaged)(r, m);
}

/* ---- Every tick --------------------------------------------------------------------------- */

/* A hole may reach beyond all replicas. One that is leaving could come back after a crash. */
static bool forget_stray_holes(struct region_store *rs)
{
    if (!storage_has_holes(rs->store) || !list_empty(&rs->damaged) || !list_empty(&rs->retired) ||
        !list_empty(&rs->removals) || region_install_is_busy(rs, /* any */ 0))
        return false;
    list_for_each(node,
                  &rs->regions) /* one may have been split off while its parent was outvoted */
        region_damage_check(container_of(node, struct region, node));
    if (list_empty(&rs->damaged))
        storage_forget_holes(rs->store);
    return list_empty(&rs->damaged);
}

/* Members that are not damaged know of no damage. So this store tells them which logs its damaged replicas may
 * need. */
static void offer_logs(struct region_store *rs)
{
    list_for_each(node, &rs->regions) {
        struct region *r = container_of(node, struct region, node);
        struct raft_status s;
        uint64_t dependent = find_dependent(r, /* is_urgent */ true);
        if (dependent == 0 || !region_meta_is_voter(&r->meta, r->peer))
            continue;
        raft_status(r->raft, &s);
        for (unsigned i = 0; i < s.conf.n; i++)
            region_send(r, &(struct raft_msg){ .type = REGION_MSG_MEMBER,
                                               .from = r->peer,
                                               .to = s.conf.id[i],
                                               .term = r->hs.term,
                                               .commit = s.first,
                                               .hint = dependent,
                                               .ctx = SAYS_HAS_LOG });
    }
}

void region_damage_tick(struct region_store *rs)
{
    uint64_t damaged = rs->stats.damaged;
    assert(rs->healing <= damaged && (damaged == 0) == list_empty(&rs->damaged));
    list_for_each_safe(node, &rs->damaged) {
        struct region_damage *d = container_of(node, struct region_damage, node);
        struct region *r = d->region;
        if (d->step != DAMAGE_WAITING && (rs->ticks >= d->until || r->hs.term != d->term))
            give_up(r);
        (r->role == RAFT_LEADER ? lead : follow)(r);
    }
    if (!list_empty(&rs->damaged) && rs->ticks % rs->config.election_ticks == 0)
        offer_logs(rs);
    bool has_changed = forget_stray_holes(rs) || rs->stats.damaged < damaged;
    struct err e = { 0 };
    /* a start that still found the holes would skip the writes that follow */
    if (has_changed && rs->config.accept_loss && storage_save_holes(rs->store, &e) != ERR_OK)
        region_fail(rs, e.code, &e);
    region_waiting_tick(rs);
}
