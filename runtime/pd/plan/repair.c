#include "pd/repair.h"

#include <stdio.h>
#include <string.h>

#include "pd/check_proposal.h"
#include "pd/machines.h"
#include "pd/rules.h"
#include "pd/store_record.h"

#define ID(x) ((unsigned long long)(x))

/* a directive is given up if its target store sends no heartbeat for this long, or for `down_ms` if that is shorter */
enum { SILENT_MS = 60000 };
enum { NO_STORE = 0 };

static struct pd_proposal make_proposal(const struct pd_region_view *r, enum pd_kind kind,
                                        uint64_t from, uint64_t to)
{
    return (struct pd_proposal){ .kind = kind,
                                 .region_id = r->id,
                                 .from_store = from,
                                 .to_store = to,
                                 .conf_ver = r->conf_ver,
                                 .version = r->version };
}

/* ---- Stores ------------------------------------------------------------------------------- */

static bool is_up(const struct pd_store_view *s)
{
    return s != NULL && strcmp(s->state, "up") == 0;
}

/* Returns why the replicas on a store must be replaced; NULL: they can stay. */
static const char *replace_reason(const struct pd_store_view *s, uint64_t down_ms)
{
    if (s == NULL)
        return "unknown";
    if (strcmp(s->state, "removed") == 0 || strcmp(s->state, "draining") == 0)
        return s->state;
    return s->heartbeat_age_ms >= down_ms && s->maintenance_ms == 0
               ? "without a heartbeat for too long"
               : NULL;
}

/* Returns how similar the locations of two stores are. The first label weighs most ("zone" before "host"). */
static unsigned shared_labels(const struct pd_store_view *a, const struct pd_store_view *b)
{
    unsigned shared = 0;
    for (size_t i = 0; i < a->label_count; i++)
        for (size_t k = 0; k < b->label_count; k++)
            if (strcmp(a->labels[i].key, b->labels[k].key) == 0 &&
                strcmp(a->labels[i].value, b->labels[k].value) == 0)
                shared += 1u << (PD_LABELS_MAX - i);
    return shared;
}

/* Returns how similar the location of `s` is to those of the region's replicas: the sum of shared_labels(). The replica
 * on store `from` does not count. */
static unsigned shared_with_peers(const struct pd_view *view, const struct pd_region_view *r,
                                  const struct pd_store_view *s, uint64_t from)
{
    unsigned sum = 0;
    for (size_t i = 0; i < r->peer_count; i++) {
        const struct pd_store_view *other = pd_check_find_store(view, r->peers[i].store);
        if (other != NULL && other->id != from)
            sum += shared_labels(s, other);
    }
    return sum;
}

/* Returns how many replicas the store will have when all directives are done. The result is too high by one for each
 * replica that a running directive has added already: it is in both `region_count` and `incoming`. */
static uint64_t replicas_after_moves(const struct pd_store_view *s)
{
    return s->region_count + s->incoming -
           (s->outgoing < s->region_count ? s->outgoing : s->region_count);
}

unsigned pd_repair_wanted_replicas(const struct pd_region_view *r,
                                   const struct pd_repair_config *config)
{
    return r->replicas != 0 ? r->replicas : config->replicas;
}

bool pd_repair_has_room(const struct pd_store_view *s, const struct pd_region_view *r,
                        double free_min)
{
    return s->available_bytes >= r->approx_bytes &&
           (double)(s->available_bytes - r->approx_bytes) >= free_min * (double)s->capacity_bytes;
}

/* Returns the best store for a new replica, which replaces the one on store `from` (0: none). The best location is one
 * that `min_per` needs, then the least similar to those of the other replicas. Among equals, the store with the fewest
 * replicas is chosen, then the one with the most free space. NULL: no store can take the replica. `stores`: as in
 * pd_repair(). */
static struct pd_store_view *best_store(const struct pd_view *view, struct pd_store_view *stores,
                                        const struct pd_region_view *r, uint64_t from,
                                        double free_min)
{
    struct pd_store_view *best = NULL;
    uint64_t best_shared = 0;
    for (size_t i = 0; i < view->store_count; i++) {
        struct pd_store_view *s = &stores[i];
        const struct pd_peer_view *there =
            pd_check_find_peer(r, s->id); /* a learner can get a vote */
        /* 2 *: for repairs, a store may take part in twice as many concurrent moves as usual */
        if (!is_up(s) || (there != NULL && !(there->learner && there->alive)) ||
            !pd_repair_has_room(s, r, free_min) ||
            s->incoming + s->outgoing >= 2 * PD_STORE_MOVES_MAX || s->maintenance_ms > 0 ||
            pd_rules_allow(view->rules, r, PD_AS_VOTER, s->id, from, NULL) != ERR_OK ||
            pd_machine_find_peer(view, r, s->id, from) != NULL)
            continue;
        uint64_t is_spare = !pd_rules_need(view->rules, r, s->id, from);
        uint64_t shared = is_spare << 32 | shared_with_peers(view, r, s, from);
        bool better =
            best == NULL || shared < best_shared ||
            (shared == best_shared && replicas_after_moves(s) < replicas_after_moves(best)) ||
            (shared == best_shared && replicas_after_moves(s) == replicas_after_moves(best) &&
             s->available_bytes > best->available_bytes);
        if (better)
            best = s, best_shared = shared;
    }
    return best;
}

/* ---- Steps of a directive ------------------------------------------------------------------ */

/* Returns the store to which `from` should transfer its leadership: the one with the fewest leaders among those that
 * are up and have a caught-up voter; if possible, one that may lead. 0: there is none. */
static uint64_t choose_new_leader(const struct pd_view *view, const struct pd_region_view *r,
                                  uint64_t from)
{
    const struct pd_store_view *best = NULL;
    bool best_may_lead = false;
    for (size_t i = 0; i < r->peer_count; i++) {
        const struct pd_peer_view *p = &r->peers[i];
        const struct pd_store_view *s = pd_check_find_store(view, p->store);
        if (p->store == from || p->learner || !pd_check_is_caught_up(p) || !is_up(s))
            continue;
        bool may_lead = !s->no_leaders && s->maintenance_ms == 0 &&
                        pd_rules_allow(view->rules, r, PD_AS_LEADER, s->id, 0, NULL) == ERR_OK;
        if (best == NULL || may_lead > best_may_lead ||
            (may_lead == best_may_lead && s->leader_count < best->leader_count))
            best = s, best_may_lead = may_lead;
    }
    return best != NULL ? best->id : 0;
}

/* Sets `ret` to the next step by which the replica on store `to` (0: none) becomes a voter, and the one on store
 * r->from a learner. If store r->from leads the region, it transfers the leadership first. False: no other replica can
 * lead yet. */
static bool next_vote_change(const struct pd_view *view, const struct pd_region_view *r,
                             uint64_t to, struct pd_proposal *ret)
{
    bool source_leads = r->leader_store == r->from && r->from != 0;
    uint64_t new_leader = source_leads ? choose_new_leader(view, r, r->from) : 0;
    if (new_leader != 0) {
        *ret = make_proposal(r, PD_TRANSFER_LEADER, NO_STORE, new_leader);
        snprintf(ret->reason, sizeof ret->reason,
                 "store %llu leads, and its replica is to be removed", ID(r->from));
    } else if (source_leads && to == 0) {
        return false; /* no other replica can lead yet */
    } else if (source_leads && !pd_machine_may_vote_twice(r) &&
               pd_machine_find_peer(view, r, to, NO_STORE) != NULL) {
        *ret = make_proposal(r, PD_CANCEL, NO_STORE, NO_STORE); /* a follower must move first */
        snprintf(ret->reason, sizeof ret->reason, "no replica on another machine can lead");
    } else {
        /* If store r->from still leads, its replica cannot become a learner yet. This step then only makes the replica
         * on `to` a voter, which can lead later. After a recovery, store r->from may have no voter any more. */
        const struct pd_peer_view *source = pd_check_find_peer(r, r->from);
        bool demotes = source != NULL && !source->learner && !source_leads;
        *ret = make_proposal(r, PD_SWAP, demotes ? r->from : NO_STORE, to);
        snprintf(ret->reason, sizeof ret->reason, "the replica on store %llu has caught up",
                 ID(to));
        if (to == 0)
            snprintf(ret->reason, sizeof ret->reason, "the replica on store %llu is being removed",
                     ID(r->from));
    }
    return true;
}

/* Sets `ret` to the next step of a directive whose target store has no voter yet: add a learner there, or make the
 * learner a voter (next_vote_change()). If the store is lost, or has no room for a learner, the step is to cancel the
 * directive. False: it must wait for the store, or for the learner to catch up. */
static bool next_target_step(const struct pd_view *view, const struct pd_region_view *r,
                             const struct pd_repair_config *config, struct pd_proposal *ret)
{
    const struct pd_peer_view *target_peer = pd_check_find_peer(r, r->to);
    const struct pd_store_view *s = pd_check_find_store(view, r->to);
    const char *why_lost =
        replace_reason(s, config->down_ms < SILENT_MS ? config->down_ms : SILENT_MS);
    if (why_lost != NULL) {
        *ret = make_proposal(r, PD_CANCEL, NO_STORE, NO_STORE);
        snprintf(ret->reason, sizeof ret->reason, "target store %llu is %s", ID(r->to), why_lost);
        return true;
    }
    /* after the directive is cancelled, the next plan may find a store that has room */
    if (target_peer == NULL && !pd_repair_has_room(s, r, config->free_min)) {
        if (s->capacity_bytes == 0) /* a new PD leader has no heartbeat of it yet */
            return false;
        *ret = make_proposal(r, PD_CANCEL, NO_STORE, NO_STORE);
        snprintf(ret->reason, sizeof ret->reason, "store %llu has no room for it any more",
                 ID(r->to));
        return true;
    }
    if (target_peer == NULL) {
        *ret = make_proposal(r, PD_ADD, NO_STORE, r->to);
        snprintf(ret->reason, sizeof ret->reason, "adding a replica on store %llu", ID(r->to));
        return true;
    }
    return !r->to_learner && pd_check_is_caught_up(target_peer) &&
           next_vote_change(view, r, r->to, ret);
}

/* Returns true if the region has a directive, and the last report of its leader is too old. Such a directive is
 * cancelled: it makes no progress, but counts against the limit of concurrent moves (PD_STORE_MOVES_MAX). */
static bool is_stuck(const struct pd_region_view *r, const struct pd_repair_config *config)
{
    return (r->from != 0 || r->to != 0) && r->report_age_ms > PD_REPORT_AGE_MAX_MS &&
           r->report_age_ms >= config->down_ms;
}

/* Returns true if a voter other than that on r->from can stay, and so may lead some day. A recovery or a drain can
 * leave none. The directive must then end, because no repair begins beside it. */
static bool has_successor(const struct pd_view *view, const struct pd_region_view *r,
                          const struct pd_repair_config *config)
{
    for (const struct pd_peer_view *p = r->peers; p < r->peers + r->peer_count; p++)
        if (p->store != r->from && !p->learner &&
            replace_reason(pd_check_find_store(view, p->store), config->down_ms) == NULL)
            return true;
    return false;
}

bool pd_repair_step(const struct pd_view *view, const struct pd_region_view *r,
                    const struct pd_repair_config *config, struct pd_proposal *ret)
{
    const struct pd_peer_view *target_peer = r->to != 0 ? pd_check_find_peer(r, r->to) : NULL;
    const struct pd_peer_view *source_peer = r->from != 0 ? pd_check_find_peer(r, r->from) : NULL;
    if (is_stuck(r, config)) {
        *ret = make_proposal(r, PD_CANCEL, NO_STORE, NO_STORE);
        snprintf(ret->reason, sizeof ret->reason, "its leader does not report for %llu s",
                 ID(r->report_age_ms / 1000));
        return true;
    }
    bool has_arrived =
        target_peer != NULL &&
        (!target_peer->learner || (r->to_learner && pd_check_is_caught_up(target_peer)));
    if (r->to != 0 && !has_arrived)
        return next_target_step(view, r, config, ret);
    if (source_peer == NULL)
        return false; /* the directive is done: the PD leader ends it with the region's next report */
    if (r->leader_store == r->from && !has_successor(view, r, config)) {
        *ret = make_proposal(r, PD_CANCEL, NO_STORE, NO_STORE);
        snprintf(ret->reason, sizeof ret->reason, "no other replica can lead it");
        return true;
    }
    if (!source_peer->learner)
        return next_vote_change(view, r, NO_STORE, ret);
    *ret = make_proposal(r, PD_REMOVE, r->from, NO_STORE);
    snprintf(ret->reason, sizeof ret->reason, "store %llu does not vote any more", ID(r->from));
    return true;
}

/* ---- Missing and surplus replicas --------------------------------------------------------- */

struct health { /* of one region's replicas */
    unsigned voters, learners;
    bool has_lost_learner; /* that on `learner` must be replaced */
    /* Ids of stores; 0: none. `learner` has a learner, `lost` has a voter that must be replaced, and `surplus` has the
     * voter to remove if there are too many. */
    uint64_t learner, lost, surplus;
    uint64_t twin;   /* has a follower that votes beside a live voter on the same machine */
    const char *why; /* why the voter on `lost` must be replaced */
};

/* Counts the voters and learners of a region, and chooses which replica to replace or to remove. */
static struct health check_health(const struct pd_view *view, const struct pd_region_view *r,
                                  uint64_t down_ms)
{
    struct health h = { 0 };
    /* A dead voter is the first choice for h.surplus, then one on the store with the most replicas. The next two locals
     * describe the voter that is chosen so far. */
    uint64_t surplus_store_replicas = 0;
    bool surplus_alive = true;
    for (size_t i = 0; i < r->peer_count; i++) {
        const struct pd_peer_view *p = &r->peers[i];
        const struct pd_store_view *s = pd_check_find_store(view, p->store);
        const char *why = replace_reason(s, down_ms);
        if (p->learner) {
            h.learners++;
            if (!h.has_lost_learner && (h.learner == 0 || why != NULL || !p->alive))
                h.learner = p->store, h.has_lost_learner = why != NULL;
            continue;
        }
        h.voters++;
        const struct pd_peer_view *twin = pd_machine_find_peer(view, r, p->store, NO_STORE);
        if (twin != NULL && !twin->learner && twin->alive && !p->leader)
            h.twin = p->store;
        /* a replica on a draining store still works, so one on a lost store is replaced first, the leader last */
        bool is_last = why != NULL && p->leader && strcmp(why, "draining") == 0;
        if (why != NULL && (h.lost == 0 || (strcmp(h.why, "draining") == 0 && !is_last)))
            h.lost = p->store, h.why = why;
        if (p->leader || s == NULL ||
            pd_rules_let_leave(view->rules, r, s, NO_STORE, NULL) != ERR_OK)
            continue; /* not a candidate for h.surplus */
        uint64_t store_replicas = replicas_after_moves(s);
        if (h.surplus == 0 || (surplus_alive && !p->alive) ||
            (surplus_alive == p->alive && store_replicas > surplus_store_replicas))
            h.surplus = p->store, surplus_store_replicas = store_replicas, surplus_alive = p->alive;
    }
    return h;
}

/* Returns how many voters the region should have: `replicas`, or, if there are fewer machines, the greatest odd number
 * of voters that they can hold. Four voters tolerate no more failures than three. */
static unsigned wanted_voters(const struct pd_view *view, const struct pd_region_view *r,
                              unsigned replicas)
{
    struct pd_machines usable = { 0 };
    for (size_t i = 0; i < view->store_count && usable.count < replicas; i++)
        if (is_up(&view->stores[i]) || pd_check_find_peer(r, view->stores[i].id) != NULL)
            pd_machines_add(&usable, &view->stores[i]);
    return usable.count >= replicas ? replicas
                                    : usable.count - (usable.count % 2 == 0 && usable.count > 0);
}

/* Sets `ret` to the proposal that moves the replica on store h->lost to another store. If the region has enough other
 * voters, the replica is only removed. False: no other store can take it. */
static bool replace_or_remove(const struct pd_view *view, struct pd_store_view *stores,
                              const struct pd_region_view *r, const struct health *h,
                              const struct pd_repair_config *config, struct pd_proposal *ret)
{
    bool enough_voters = h->voters > pd_repair_wanted_replicas(r, config);
    struct pd_store_view *to =
        enough_voters ? NULL : best_store(view, stores, r, h->lost, config->free_min);
    if (to == NULL && !enough_voters)
        return false;
    *ret = make_proposal(r, PD_MOVE, h->lost, to != NULL ? to->id : NO_STORE);
    snprintf(ret->reason, sizeof ret->reason, "store %llu is %s", ID(h->lost), h->why);
    if (to != NULL)
        to->incoming++;
    return true;
}

/* Sets `ret` to the proposal that replaces, adds or removes a replica of a region without a directive. False: the
 * region needs no change, or no store can take a replica. */
static bool repair_region(const struct pd_view *view, struct pd_store_view *stores,
                          const struct pd_region_view *r, const struct pd_repair_config *config,
                          struct pd_proposal *ret)
{
    struct health h = check_health(view, r, config->down_ms);
    unsigned replicas = pd_repair_wanted_replicas(r, config);
    if (h.learners > r->learners || h.has_lost_learner) {
        *ret = make_proposal(r, PD_MOVE, h.learner, NO_STORE);
        snprintf(ret->reason, sizeof ret->reason,
                 "the learner on store %llu belongs to no directive", ID(h.learner));
        return true;
    }
    if (h.lost != 0)
        return replace_or_remove(view, stores, r, &h, config, ret);
    if (h.twin != 0) {
        *ret = make_proposal(r, PD_MOVE, h.twin, NO_STORE);
        snprintf(ret->reason, sizeof ret->reason, "store %llu is on the machine of another replica",
                 ID(h.twin));
        return true;
    }
    if (h.voters < wanted_voters(view, r, replicas)) {
        struct pd_store_view *to = best_store(view, stores, r, NO_STORE, config->free_min);
        if (to == NULL)
            return false;
        *ret = make_proposal(r, PD_MOVE, NO_STORE, to->id);
        snprintf(ret->reason, sizeof ret->reason, "%u replicas of %u", h.voters, replicas);
        to->incoming++;
        return true;
    }
    if (h.voters <= replicas || config->fallback || h.surplus == 0)
        return false;
    *ret = make_proposal(r, PD_MOVE, h.surplus, NO_STORE);
    snprintf(ret->reason, sizeof ret->reason, "%u replicas, %u are configured", h.voters, replicas);
    return true;
}

size_t pd_repair(const struct pd_view *view, struct pd_store_view *stores,
                 const struct pd_repair_config *config, struct pd_proposal *ret, size_t max)
{
    size_t n = 0;
    for (size_t i = 0; i < view->region_count && n < max; i++) {
        const struct pd_region_view *r = &view->regions[i];
        bool has_leader = r->leader_store != 0 && r->report_age_ms <= PD_REPORT_AGE_MAX_MS;
        if (r->busy || (!has_leader && !is_stuck(r, config)))
            continue;
        /* a region with a directive gets its next step */
        if (r->from != 0 || r->to != 0)
            n += pd_repair_step(view, r, config, &ret[n]);
        else
            n += repair_region(view, stores, r, config, &ret[n]);
    }
    return n;
}
