#include "pd/check_proposal.h"

#include <string.h>

#include "pd/machines.h"
#include "region/meta.h"

#define ID(x) ((unsigned long long)(x))

const char *pd_kind_name(enum pd_kind kind)
{
    static const char *const names[] = { "unknown", "split", "move",   "merge", "transfer_leader",
                                         "add",     "swap",  "remove", "cancel" };
    return kind < sizeof names / sizeof *names ? names[kind] : names[0];
}

const struct pd_store_view *pd_check_find_store(const struct pd_view *view, uint64_t id)
{
    /* The views of the PD leader are sorted by id. Others need not be. */
    size_t low = 0;
    for (size_t n = view->store_count; n > 1; n -= n / 2)
        low += view->stores[low + n / 2].id <= id ? n / 2 : 0;
    if (view->store_count > 0 && view->stores[low].id == id)
        return &view->stores[low];
    for (size_t i = 0; i < view->store_count; i++)
        if (view->stores[i].id == id)
            return &view->stores[i];
    return NULL;
}

const struct pd_peer_view *pd_check_find_peer(const struct pd_region_view *region, uint64_t store)
{
    for (size_t i = 0; i < region->peer_count; i++)
        if (region->peers[i].store == store)
            return &region->peers[i];
    return NULL;
}

bool pd_check_is_caught_up(const struct pd_peer_view *peer)
{
    return peer->leader || (peer->alive && peer->behind <= PD_BEHIND_MAX);
}

/* ---- Splits and leader transfers ---------------------------------------------------------- */

static err_t check_split(const struct pd_region_view *r, struct bytes key, struct err *e)
{
    if (key.len == 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "a split needs its key");
    if (key.len > REGION_KEY_MAX)
        return err_set(e, ERR_INVALID_ARGUMENT, "the split key is longer than a key can be");
    if (key.len < 4)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "the split key is too short: it must begin with a 4-byte namespace id");
    if (bytes_compare(key, r->start_key) <= 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "the split key is not after the region's start");
    if (!r->end_unbounded && bytes_compare(key, r->end_key) >= 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "the split key is not before the region's end");
    return ERR_OK;
}

static err_t check_store_is_up(const struct pd_view *view, uint64_t store, struct err *e)
{
    const struct pd_store_view *s = pd_check_find_store(view, store);
    if (s == NULL)
        return err_set(e, ERR_NOT_FOUND, "there is no store %llu", ID(store));
    if (strcmp(s->state, "gateway") == 0)
        return err_set(e, ERR_FAILED_PRECONDITION, "store %llu is a gateway: it holds nothing",
                       ID(store));
    if (strcmp(s->state, "up") != 0)
        return err_set(e, ERR_FAILED_PRECONDITION, "store %llu is %s", ID(store), s->state);
    return ERR_OK;
}

static err_t check_transfer(const struct pd_view *view, const struct pd_region_view *r, uint64_t to,
                            struct err *e)
{
    const struct pd_peer_view *peer = pd_check_find_peer(r, to);
    if (peer == NULL || peer->learner)
        return err_set(e, ERR_FAILED_PRECONDITION, "store %llu has no replica that votes", ID(to));
    if (r->leader_store == to)
        return err_set(e, ERR_FAILED_PRECONDITION, "store %llu leads the region already", ID(to));
    const struct pd_store_view *s = pd_check_find_store(view, to);
    if (peer->alive && peer->behind == PD_BEHIND_SNAPSHOT)
        return err_set(e, ERR_FAILED_PRECONDITION, "the replica on store %llu waits for a snapshot",
                       ID(to));
    if (peer->behind == PD_BEHIND_ALL && s != NULL && strcmp(s->state, "up") == 0)
        return err_set(
            e, ERR_SERVER_IS_BUSY,
            "the leader of the region has not received anything from the replica on store %llu "
            "yet: try again soon",
            ID(to));
    if (!pd_check_is_caught_up(peer) && (!peer->alive || peer->behind >= PD_BEHIND_ALL))
        return err_set(e, ERR_FAILED_PRECONDITION, "the replica on store %llu is not alive",
                       ID(to));
    if (!pd_check_is_caught_up(peer))
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "the replica on store %llu is %llu entries behind", ID(to),
                       ID(peer->behind));
    return check_store_is_up(view, to, e);
}

/* ---- Directives --------------------------------------------------------------------------- */

/* Checks that a majority of the voters would be alive and caught up after this change: the replica on store `to`
 * becomes a voter, and the replica on store `from` stops voting. Either may be 0, for no such replica. */
static err_t check_majority(const struct pd_region_view *r, uint64_t from, uint64_t to,
                            struct err *e)
{
    unsigned voters = 0, caught_up = 0;
    for (size_t i = 0; i < r->peer_count; i++) {
        const struct pd_peer_view *p = &r->peers[i];
        if (p->store == from || (p->learner && p->store != to))
            continue;
        voters++;
        caught_up += pd_check_is_caught_up(p);
    }
    if (caught_up > voters / 2)
        return ERR_OK;
    return err_set(e, ERR_FAILED_PRECONDITION,
                   "of the %u replicas that would vote only %u are alive and caught up", voters,
                   caught_up);
}

static bool is_lost(const struct pd_store_view *s)
{
    return s == NULL || strcmp(s->state, "down") == 0 || strcmp(s->state, "removed") == 0;
}

/* Limits how many replicas move at the same time, on one store and in the cluster. A move is a repair, and has a higher
 * limit, if it only adds a replica, or if it takes one from a lost store. */
static err_t check_quota(const struct pd_view *view, uint64_t from, uint64_t to, struct err *e)
{
    bool repairs = from == 0 || is_lost(pd_check_find_store(view, from));
    unsigned factor = repairs ? 2 : 1, incoming = 0, outgoing = 0;
    unsigned up = 0;
    for (size_t i = 0; i < view->store_count; i++) {
        const struct pd_store_view *s = &view->stores[i];
        /* The limit of a store applies to the target, and to the source unless the move is a repair. */
        bool takes_part = s->id == to || (s->id == from && !repairs);
        up += strcmp(s->state, "up") == 0;
        incoming += s->incoming;
        outgoing += s->outgoing;
        if (takes_part && s->incoming + s->outgoing >= factor * PD_STORE_MOVES_MAX)
            return err_set(e, ERR_SERVER_IS_BUSY,
                           "%u replicas are already moving to or from store %llu: try again later",
                           s->incoming + s->outgoing, ID(s->id));
    }
    /* The sum would count a move between two stores twice, so the greater number is used. */
    unsigned all = incoming > outgoing ? incoming : outgoing;
    if (all >= factor * (up > PD_CLUSTER_MOVES_MAX ? up : PD_CLUSTER_MOVES_MAX))
        return err_set(e, ERR_SERVER_IS_BUSY, "%u replicas are already moving: try again later",
                       all);
    return ERR_OK;
}

static err_t check_room(const struct pd_view *view, const struct pd_region_view *r, uint64_t to,
                        double free_min, struct err *e)
{
    const struct pd_store_view *s = pd_check_find_store(view, to);
    if (pd_repair_has_room(s, r, free_min))
        return ERR_OK;
    if (s->capacity_bytes == 0) /* the store or the PD leader is new */
        return err_set(e, ERR_SERVER_IS_BUSY,
                       "store %llu has not reported its free space yet: try again soon", ID(to));
    return err_set(
        e, ERR_FAILED_PRECONDITION,
        "store %llu has %llu bytes free of %llu: this region would leave less than %g %% "
        "(placement.free_min)",
        ID(to), ID(s->available_bytes), ID(s->capacity_bytes), 100 * free_min);
}

/* ---- The number of replicas ---------------------------------------------------------------- */

/* Counts the machines that can have replicas, including those that are down for less than `down_ms`. */
static unsigned count_machines(const struct pd_view *view, uint64_t down_ms)
{
    struct pd_machines machines = { 0 };
    for (size_t i = 0; i < view->store_count; i++) {
        const struct pd_store_view *s = &view->stores[i];
        bool leaves = strcmp(s->state, "draining") == 0 || strcmp(s->state, "removed") == 0;
        if (!leaves && strcmp(s->state, "gateway") != 0 && s->heartbeat_age_ms < down_ms)
            pd_machines_add(&machines, s);
    }
    return machines.count;
}

/* Checks that the replica on `from` may be removed, or stop voting, without a replacement. The remaining voters must be
 * at least as many as the region should have, or the number of machines if that is smaller. If the replica on `from`
 * is alive, dead voters are not counted: otherwise a healthy voter could be removed while a dead one stays. A learner
 * may always be removed, and so may the second voter on a machine. */
static err_t check_voter_count(const struct pd_view *view, const struct pd_region_view *r,
                               uint64_t from, const struct pd_repair_config *config, struct err *e)
{
    const struct pd_peer_view *leaving = pd_check_find_peer(r, from);
    bool leaving_is_alive = leaving->alive || leaving->leader;
    unsigned voters_left = 0, machines = count_machines(view, config->down_ms);
    unsigned replicas = pd_repair_wanted_replicas(r, config);
    unsigned required = machines < replicas ? machines : replicas;
    const struct pd_peer_view *twin = pd_machine_find_peer(view, r, from, /* leaving */ 0);
    if (leaving->learner ||
        (twin != NULL && !twin->learner && (twin->alive || twin->leader || !leaving_is_alive)))
        return ERR_OK;
    for (size_t i = 0; i < r->peer_count; i++) {
        const struct pd_peer_view *p = &r->peers[i];
        voters_left += p != leaving && !p->learner && (p->alive || p->leader || !leaving_is_alive);
    }
    if (voters_left >= required)
        return ERR_OK;
    return err_set(e, ERR_FAILED_PRECONDITION,
                   "%u replicas would be left, %u are required: only an administrator may do that, "
                   "with force",
                   voters_left, required);
}

/* Checks that store `to` can get a replica, or that the learner there can become a voter, instead of that on `from`
 * (0: none). */
static err_t check_target(const struct pd_view *view, const struct pd_region_view *r, uint64_t from,
                          uint64_t to, double free_min, struct err *e)
{
    err_t rc = check_store_is_up(view, to, e);
    if (rc != ERR_OK)
        return rc;
    const struct pd_peer_view *peer = pd_check_find_peer(r, to);
    if (peer != NULL && !peer->learner)
        return err_set(e, ERR_ALREADY_EXISTS, "store %llu has a replica already", ID(to));
    if (peer == NULL && r->peer_count == RAFT_MAX_PEERS)
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "the region already has the maximum of %d replicas", RAFT_MAX_PEERS);
    const struct pd_peer_view *twin = pd_machine_find_peer(view, r, to, from);
    if (twin != NULL)
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "store %llu is on the machine of store %llu, which has a replica: move that "
                       "one, or choose another machine",
                       ID(to), ID(twin->store));
    return check_room(view, r, to, free_min, e);
}

/* Checks a proposal for a new directive. from_store 0: it only adds a replica; to_store 0: it only removes one. */
static err_t check_move(const struct pd_view *view, const struct pd_region_view *r,
                        const struct pd_proposal *p, const struct pd_repair_config *config,
                        struct err *e)
{
    uint64_t from = p->from_store, to = p->to_store;
    if (r->from != 0 || r->to != 0)
        return err_set(e, ERR_ALREADY_EXISTS,
                       "the region has a directive already (from %llu to %llu): cancel it first",
                       ID(r->from), ID(r->to));
    if (from == to)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "a move needs a source store, a target store or both, and they must differ");
    if (from != 0 && pd_check_find_peer(r, from) == NULL)
        return err_set(e, ERR_FAILED_PRECONDITION, "store %llu has no replica of it", ID(from));
    if (p->learner && (r->learners == 0 || to == 0 || pd_check_find_peer(r, to) != NULL ||
                       (from != 0 && !pd_check_find_peer(r, from)->learner)))
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "a learner that stays needs a rule with `learners` and a store without a "
                       "replica, and replaces only a learner");
    err_t rc = to != 0 ? check_target(view, r, from, to, config->free_min, e)
                       : check_majority(r, from, /* to */ 0, e);
    if (rc == ERR_OK && to == 0 && !p->forced)
        rc = check_voter_count(view, r, from, config, e);
    return rc == ERR_OK && !config->has_no_quota ? check_quota(view, from, to, e) : rc;
}

/* ---- Steps of a directive ------------------------------------------------------------------ */

/* Checks that the region may get another replica, on store `to`. */
static err_t check_add(const struct pd_view *view, const struct pd_region_view *r, uint64_t to,
                       double free_min, struct err *e)
{
    if (pd_check_find_peer(r, to) != NULL)
        return err_set(e, ERR_ALREADY_EXISTS, "store %llu has a replica already", ID(to));
    return check_target(view, r, r->from, to, free_min, e);
}

static err_t check_second_vote(const struct pd_view *view, const struct pd_region_view *r,
                               uint64_t from, uint64_t to, struct err *e)
{
    const struct pd_peer_view *twin = pd_machine_find_peer(view, r, to, from);
    if (twin == NULL || twin->learner ||
        (twin->store == r->from && twin->leader && pd_machine_may_vote_twice(r)))
        return ERR_OK;
    return err_set(e, ERR_FAILED_PRECONDITION,
                   "stores %llu and %llu are on one machine, and must not both vote: transfer the "
                   "leadership, then swap their votes in one step",
                   ID(twin->store), ID(to));
}

/* Checks an exchange of votes: the learner on `to` becomes a voter, and the voter on `from` a learner. One of the
 * two may be 0: then only the other replica changes. */
static err_t check_swap(const struct pd_view *view, const struct pd_region_view *r, uint64_t from,
                        uint64_t to, const struct pd_repair_config *config, struct err *e)
{
    const struct pd_peer_view *promoted = to != 0 ? pd_check_find_peer(r, to) : NULL;
    const struct pd_peer_view *demoted = from != 0 ? pd_check_find_peer(r, from) : NULL;
    if (r->to_learner)
        return err_set(e, ERR_FAILED_PRECONDITION, "the directive's new replica stays a learner");
    if (to != 0 && (promoted == NULL || !promoted->learner))
        return err_set(e, ERR_FAILED_PRECONDITION, "store %llu has no learner of the region",
                       ID(to));
    if (promoted != NULL && !pd_check_is_caught_up(promoted))
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "the replica on store %llu has not caught up: %llu entries behind", ID(to),
                       ID(promoted->behind));
    if (from != 0 && (demoted == NULL || demoted->learner))
        return err_set(e, ERR_FAILED_PRECONDITION, "store %llu has no replica that votes",
                       ID(from));
    if (demoted != NULL && demoted->leader)
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "store %llu leads the region: transfer its leadership first", ID(from));
    err_t rc = check_majority(r, from, to, e);
    if (rc == ERR_OK && to != 0)
        rc = check_second_vote(view, r, from, to, e);
    /* The voters need not be counted if this step promotes a learner, or if the directive's target is a voter already.
     * Nor if the directive has no target: check_move() has checked that removal. In the remaining case `from` would
     * stop voting before its replacement votes, so enough other voters must be left. */
    const struct pd_peer_view *target = r->to != 0 ? pd_check_find_peer(r, r->to) : NULL;
    bool enough_stay = to != 0 || r->to == 0 || (target != NULL && !target->learner);
    return rc == ERR_OK && !enough_stay ? check_voter_count(view, r, from, config, e) : rc;
}

static err_t check_remove(const struct pd_region_view *r, uint64_t from, struct err *e)
{
    const struct pd_peer_view *peer = pd_check_find_peer(r, from);
    if (peer == NULL)
        return err_set(e, ERR_FAILED_PRECONDITION, "store %llu has no replica of it", ID(from));
    if (!peer->learner)
        return err_set(
            e, ERR_FAILED_PRECONDITION,
            "the replica on store %llu is still a voter: make it a learner before removing it",
            ID(from));
    return ERR_OK;
}

/* Checks that a proposal is a valid next step of the region's directive. */
static err_t check_step(const struct pd_view *view, const struct pd_region_view *r,
                        const struct pd_proposal *p, const struct pd_repair_config *config,
                        struct err *e)
{
    uint64_t from = p->from_store, to = p->to_store;
    if (r->from == 0 && r->to == 0)
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "the region has no directive for this step: propose a move first");
    /* A step names the source of the directive, its target, or both. */
    if ((from != 0 && from != r->from) || (to != 0 && to != r->to) || (from == 0 && to == 0))
        return err_set(
            e, ERR_INVALID_ARGUMENT,
            "the region's directive is from store %llu to %llu, but this step is from %llu to %llu",
            ID(r->from), ID(r->to), ID(from), ID(to));
    switch (p->kind) {
    case PD_ADD:
        return check_add(view, r, to, config->free_min, e);
    case PD_SWAP:
        return check_swap(view, r, from, to, config, e);
    default: /* PD_REMOVE */
        return check_remove(r, from, e);
    }
}

/* ---- All proposals ------------------------------------------------------------------------ */

/* Checks what all proposals need: a reason, and a known region that has not changed since the view was taken. For all
 * proposals but PD_CANCEL, the region must also have a known leader, and no change may be under way. */
static err_t check_region(const struct pd_region_view *r, const struct pd_proposal *p,
                          struct err *e)
{
    if (r == NULL)
        return err_set(e, ERR_REGION_NOT_FOUND, "there is no region %llu", ID(p->region_id));
    if (p->reason[0] == '\0')
        return err_set(e, ERR_INVALID_ARGUMENT, "a proposal must have a reason");
    if (p->conf_ver != r->conf_ver || p->version != r->version)
        return err_set(e, ERR_EPOCH_NOT_MATCH, "the region has changed since the view was taken");
    if (p->kind == PD_CANCEL)
        return ERR_OK;
    if (r->busy)
        return err_set(e, ERR_SERVER_IS_BUSY, "a step of the region is under way: wait for it");
    if (r->leader_store == 0 || r->report_age_ms > PD_REPORT_AGE_MAX_MS)
        return err_set(e, ERR_UNAVAILABLE, "the region has no known leader: try again soon");
    return ERR_OK;
}

err_t pd_check(const struct pd_view *view, const struct pd_region_view *r,
               const struct pd_proposal *p, const struct pd_repair_config *config, struct err *e)
{
    err_t rc = check_region(r, p, e);
    if (rc != ERR_OK)
        return rc;
    switch (p->kind) {
    case PD_SPLIT:
        return check_split(r, buf_bytes(&p->split_key), e);
    case PD_MOVE:
        return check_move(view, r, p, config, e);
    case PD_TRANSFER_LEADER:
        return check_transfer(view, r, p->to_store, e);
    case PD_ADD:
    case PD_SWAP:
    case PD_REMOVE:
        return check_step(view, r, p, config, e);
    case PD_CANCEL:
        return r->from != 0 || r->to != 0
                   ? ERR_OK
                   : err_set(e, ERR_NOT_FOUND, "the region has no directive");
    case PD_MERGE:
        return r->from != 0 || r->to != 0
                   ? err_set(e, ERR_FAILED_PRECONDITION, "the region is on its way to other stores")
                   : ERR_OK;
    }
    return err_set(e, ERR_INVALID_ARGUMENT, "unknown kind of proposal");
}

/* ---- Merges ------------------------------------------------------------------------------- */

err_t pd_check_merge(const struct pd_region_view *left, const struct pd_region_view *right,
                     struct err *e)
{
    if (right == NULL)
        return err_set(e, ERR_FAILED_PRECONDITION, "the region has no known right neighbour");
    if (right->busy || right->from != 0 || right->to != 0)
        return err_set(e, ERR_SERVER_IS_BUSY, "its neighbour, region %llu, is being changed",
                       ID(right->id));
    if (right->leader_store != left->leader_store)
        return err_set(
            e, ERR_FAILED_PRECONDITION,
            "store %llu leads the region, and store %llu its neighbour, region %llu: transfer one "
            "of them first",
            ID(left->leader_store), ID(right->leader_store), ID(right->id));
    if (left->replicas != right->replicas)
        return err_set(
            e, ERR_FAILED_PRECONDITION,
            "the region is configured for %u replicas, but its neighbour, region %llu, for %u",
            left->replicas, ID(right->id), right->replicas);
    /* Both regions must have only voters, on the same stores. */
    bool same_stores = left->peer_count == right->peer_count;
    for (size_t i = 0; same_stores && i < left->peer_count; i++) {
        const struct pd_peer_view *a = &left->peers[i], *b = pd_check_find_peer(right, a->store);
        same_stores = b != NULL && !a->learner && !b->learner;
    }
    return same_stores ? ERR_OK
                       : err_set(e, ERR_FAILED_PRECONDITION,
                                 "it and its neighbour, region %llu, are not on the same stores",
                                 ID(right->id));
}
