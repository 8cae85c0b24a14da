#include "pd/operators.h"

#include <stdlib.h>

#include "base/must.h"
#include "pd/check_proposal.h"

void pd_operators_init(struct pd_operators *t)
{
    list_init(&t->items);
    t->last_id = 0;
}

void pd_operators_remove(struct pd_running_operator *running)
{
    list_remove(&running->node);
    buf_free(&running->key);
    free(running);
}

void pd_operators_free(struct pd_operators *t)
{
    while (!list_empty(&t->items))
        pd_operators_remove(container_of(t->items.next, struct pd_running_operator, node));
}

struct pd_running_operator *pd_operators_find(const struct pd_operators *t, uint64_t region)
{
    list_for_each(node, &t->items) {
        struct pd_running_operator *running = container_of(node, struct pd_running_operator, node);
        if (running->op.region == region)
            return running;
    }
    return NULL;
}

bool pd_operators_merges_away(const struct pd_operators *t, uint64_t region)
{
    list_for_each(node, &t->items) {
        const struct pd_running_operator *running =
            container_of(node, struct pd_running_operator, node);
        if (running->kind == PD_MERGE && running->op.right == region)
            return true;
    }
    return false;
}

struct pd_running_operator *pd_operators_find_id(const struct pd_operators *t, uint64_t id)
{
    list_for_each(node, &t->items) {
        struct pd_running_operator *running = container_of(node, struct pd_running_operator, node);
        if (running->op.id == id)
            return running;
    }
    return NULL;
}

/* ---- Creating operators ------------------------------------------------------------------- */

static err_t take_ids(struct pd_ids *ids, unsigned n, uint64_t *first, struct err *e)
{
    if (pd_ids_take(ids, n, first))
        return ERR_OK;
    return err_set(e, ERR_SERVER_IS_BUSY, "the ids of new peers are being saved: try again soon");
}

static void add_peer_change(struct pd_operator *o, uint64_t peer, uint64_t store,
                            enum pd_operator_role role)
{
    o->peers[o->peer_count++] = (struct pd_operator_peer){ peer, store, role };
}

/* Makes the operator of a split. The right region gets the first of the new ids, and its peers get the others in
 * ascending order (region_split()). */
static err_t make_split(struct pd_operator *o, const struct pd_region_view *r, struct pd_ids *ids,
                        struct err *e)
{
    uint64_t first;
    err_t rc = take_ids(ids, (unsigned)r->peer_count + 1, &first, e);
    if (rc != ERR_OK)
        return rc;
    o->kind = PD_OPERATOR_SPLIT;
    o->right = first;
    for (unsigned i = 0; i < r->peer_count; i++)
        add_peer_change(o, first + 1 + i, /* store */ 0, PD_ROLE_VOTER);
    return ERR_OK;
}

/* Sets the fields of the operator that depend on the kind of the proposal. Not for merges: see make_merge(). */
static err_t make_operator(struct pd_operator *o, const struct pd_proposal *p,
                           const struct pd_region_view *r, struct pd_ids *ids, struct err *e)
{
    uint64_t peer_id;
    err_t rc = ERR_OK;
    o->kind = PD_OPERATOR_CHANGE_PEERS;
    switch (p->kind) {
    case PD_SPLIT:
        return make_split(o, r, ids, e);
    case PD_TRANSFER_LEADER:
        o->kind = PD_OPERATOR_TRANSFER_LEADER;
        o->store = p->to_store;
        break;
    case PD_ADD:
        if ((rc = take_ids(ids, 1, &peer_id, e)) == ERR_OK)
            add_peer_change(o, peer_id, p->to_store, PD_ROLE_LEARNER);
        break;
    case PD_SWAP:
        if (p->to_store != 0)
            add_peer_change(o, pd_check_find_peer(r, p->to_store)->id, /* store */ 0,
                            PD_ROLE_VOTER);
        if (p->from_store != 0)
            add_peer_change(o, pd_check_find_peer(r, p->from_store)->id, /* store */ 0,
                            PD_ROLE_LEARNER);
        break;
    case PD_REMOVE:
        add_peer_change(o, pd_check_find_peer(r, p->from_store)->id, /* store */ 0,
                        PD_ROLE_REMOVED);
        break;
    default:
        return err_set(e, ERR_INTERNAL, "%s is not an operator", pd_kind_name(p->kind));
    }
    return rc;
}

static void make_merge(struct pd_operator *o, const struct pd_region_view *right)
{
    o->kind = PD_OPERATOR_MERGE;
    o->right = right->id;
    o->right_conf_ver = right->conf_ver;
    o->right_version = right->version;
}

err_t pd_operators_add(struct pd_operators *t, const struct pd_proposal *p,
                       const struct pd_region_view *r, const struct pd_region_view *right,
                       struct pd_ids *ids, uint64_t now, struct pd_running_operator **ret,
                       struct err *e)
{
    struct pd_operator o = { .region = r->id, .conf_ver = r->conf_ver, .version = r->version };
    struct bytes key = buf_bytes(&p->split_key);
    err_t rc = ERR_OK;
    if (p->kind == PD_MERGE) {
        make_merge(&o, right);
        /* has_taken_effect() needs this key: the merge is done when the left region extends beyond it */
        key = right->start_key;
    } else {
        rc = make_operator(&o, p, r, ids, e);
    }
    if (rc != ERR_OK)
        return rc;
    struct pd_running_operator *running = must_calloc(1, sizeof *running);
    must_append(&running->key, key);
    o.id = ++t->last_id;
    o.key = buf_bytes(&running->key);
    running->kind = p->kind;
    running->from = p->from_store;
    running->to = p->to_store;
    memcpy(running->reason, p->reason, sizeof running->reason);
    memcpy(running->file, p->file, sizeof running->file);
    running->op = o;
    running->started = now;
    list_init(&running->node);
    list_push_back(&t->items, &running->node);
    *ret = running;
    return ERR_OK;
}

/* ---- Progress ----------------------------------------------------------------------------- */

/* Returns true if the region is as it should be after the operator. */
static bool has_taken_effect(const struct pd_running_operator *running,
                             const struct pd_region_view *r)
{
    const struct pd_peer_view *to = running->to != 0 ? pd_check_find_peer(r, running->to) : NULL;
    const struct pd_peer_view *from =
        running->from != 0 ? pd_check_find_peer(r, running->from) : NULL;
    switch (running->kind) {
    case PD_SPLIT:
        return !r->end_unbounded && bytes_equal(r->end_key, running->op.key);
    case PD_MERGE: /* the key is the start key of the region that is merged into `r` */
        return r->end_unbounded || bytes_compare(r->end_key, running->op.key) > 0;
    case PD_TRANSFER_LEADER:
        return r->leader_store == running->to;
    case PD_ADD:
        return to != NULL;
    case PD_SWAP: /* `to` has become a voter, and `from` is no longer one */
        return (running->to == 0 || (to != NULL && !to->learner)) &&
               (from == NULL || from->learner);
    case PD_REMOVE:
        return from == NULL;
    default:
        return false;
    }
}

enum pd_progress pd_operators_progress(const struct pd_running_operator *running,
                                       const struct pd_region_view *r, uint64_t now)
{
    bool epoch_changed = r->conf_ver != running->op.conf_ver || r->version != running->op.version;
    /* While the region's peers are being changed (`busy`), the outcome is not known yet. Every operator but
     * a leader transfer changes the epoch. */
    if (!r->busy && (epoch_changed || running->kind == PD_TRANSFER_LEADER) &&
        has_taken_effect(running, r))
        return PD_PROGRESS_DONE;
    if (!r->busy && epoch_changed)
        return PD_PROGRESS_STALE;
    return now - running->started >= PD_OPERATOR_TIMEOUT_NS ? PD_PROGRESS_TIMED_OUT
                                                            : PD_PROGRESS_PENDING;
}
