/* The dry run of a drain. It moves the replicas in copies of the views:
 *
 *   each replica on a leaving store --> the emptiest store that the checks accept, which then has less room
 *                                   \-> none: the replica is stuck
 *
 * The policy may choose other targets. pd_dry_run() and pd_check_desired_state() are in plan.c. */
#include "pd/dry_run.h"

#include "pd/check_proposal.h"
#include "pd_int.h"
#include "region/meta.h"

struct drain {
    struct pd *pd;
    struct pd_view view; /* its stores are pd->store_views */
    const uint64_t *leaving;
    size_t leaving_count;
    struct pd_drain result;
};

static bool is_leaving(const struct drain *d, uint64_t store)
{
    for (size_t i = 0; i < d->leaving_count; i++)
        if (d->leaving[i] == store)
            return true;
    return false;
}

static err_t check_move(const struct drain *d, const struct pd_region_view *r, uint64_t from,
                        const struct pd_store_view *to, struct err *e)
{
    struct pd_proposal p = { .kind = PD_MOVE,
                             .region_id = r->id,
                             .from_store = from,
                             .to_store = to->id,
                             .conf_ver = r->conf_ver,
                             .version = r->version,
                             .reason = "a drain" };
    err_t rc = pd_check(&d->view, r, &p, &d->pd->config.repair, e);
    if (rc == ERR_OK)
        rc = pd_enforce_check(d->pd, &d->view, r, &p, e);
    if (rc == ERR_OK && to->maintenance_ms > 0)
        rc = err_set(e, ERR_FAILED_PRECONDITION, "store %llu is in maintenance",
                     (unsigned long long)to->id);
    return rc;
}

/* Returns the store for the voter on `from`. NULL: there is none, and `e`, which may be NULL, has an obstacle. */
static struct pd_store_view *find_target(const struct drain *d, const struct pd_region_view *r,
                                         uint64_t from, struct err *e)
{
    struct pd_store_view *best = NULL;
    err_set(e, ERR_FAILED_PRECONDITION, "all other stores have a replica of it already");
    for (size_t i = 0; i < d->view.store_count; i++) {
        struct pd_store_view *s = &d->pd->store_views[i];
        if (is_leaving(d, s->id) || pd_check_find_peer(r, s->id) != NULL ||
            strcmp(s->state, "removed") == 0 || strcmp(s->state, "gateway") == 0)
            continue;
        if ((best == NULL || s->available_bytes > best->available_bytes) &&
            check_move(d, r, from, s, e) == ERR_OK)
            best = s;
    }
    return best;
}

static void drain_region(struct drain *d, const struct pd_region_view *now)
{
    struct pd_drain *result = &d->result;
    struct pd_peer_view voters[RAFT_MAX_PEERS];
    struct pd_region_view r = *now;
    size_t count = 0;
    result->leaders += is_leaving(d, now->leader_store);
    for (size_t i = 0; i < now->peer_count; i++) {
        if (is_leaving(d, now->peers[i].store))
            result->replicas++, result->bytes += now->approx_bytes;
        if (!now->peers[i].learner) /* a learner can always leave */
            voters[count++] = now->peers[i];
    }
    pd_assume(&r, &(struct pd_assumed){ voters, count, now->leader_store });
    for (size_t i = count; i-- > 0;) {
        if (!is_leaving(d, voters[i].store))
            continue;
        if (r.peer_count > r.replicas) { /* it needs no replacement */
            voters[i] = voters[--r.peer_count];
            continue;
        }
        struct pd_store_view *to =
            find_target(d, &r, voters[i].store, result->stuck == 0 ? &result->why : NULL);
        if (to != NULL) {
            to->available_bytes -= r.approx_bytes;
            voters[i] = (struct pd_peer_view){ .store = to->id, .alive = true };
        } else if (result->stuck++ == 0) {
            result->example = r.id;
        }
    }
}

err_t pd_dry_run_drain(struct pd *pd, const uint64_t *stores, size_t count, struct pd_drain *ret,
                       struct err *e)
{
    struct drain d = { .pd = pd, .leaving = stores, .leaving_count = count };
    err_t rc = pd_get_view(pd, &d.view, e);
    if (rc != ERR_OK)
        return rc;
    for (struct pd_store_view *s = pd->store_views; s < pd->store_views + d.view.store_count; s++) {
        s->incoming = s->outgoing = 0;
        s->state = is_leaving(&d, s->id) ? "draining" : s->state;
    }
    for (size_t i = 0; i < d.view.region_count; i++)
        drain_region(&d, &d.view.regions[i]);
    *ret = d.result;
    return ERR_OK;
}
