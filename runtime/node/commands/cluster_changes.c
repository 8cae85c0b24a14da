/* Commands that change namespaces, stores and regions. The PD checks them like the proposals of policies.
 *
 * `drain`, `serve` and `remove` only record the desired state of a store. The repair policy then moves the replicas:
 * lua/repair.lua, or the built-in pd/repair.c. */
#include "cluster_commands.h"

#include <stdio.h>

#include "monitoring/region_health.h"
#include "node_int.h"
#include "pd/consent.h"
#include "pd/align.h"
#include "pd/check_proposal.h"
#include "pd/paused.h"
#include "pd/version.h"

/* ---- Namespaces --------------------------------------------------------------------------- */

unsigned node_cluster_replicas(struct node *n, uint32_t namespace_id)
{
    unsigned of_namespace = pd_get_replicas(n->pd, namespace_id);
    return of_namespace != 0 ? of_namespace : pd_default_replicas(n->pd);
}

/* Returns the number of machines that can have replicas. */
static unsigned count_usable_stores(struct node *n)
{
    struct pd_view view = { 0 };
    struct err e = { 0 };
    if (pd_get_stores(n->pd, &view, &e) != ERR_OK)
        return 0;
    return region_health_cluster_of(view.stores, view.store_count, pd_default_replicas(n->pd))
        .usable;
}

static void put_replicas(struct node *n, unsigned replicas, struct value *ret)
{
    unsigned stores = count_usable_stores(n);
    char note[160] = "";
    value_put_number(value_set(ret, "replicas"), replicas);
    if (stores < replicas)
        snprintf(
            note, sizeof note,
            "there are only %u stores on different machines: further replicas follow when more join",
            stores);
    else if (replicas == 1)
        snprintf(note, sizeof note, "without a second replica the keys are lost with their store");
    else if (replicas % 2 == 0)
        snprintf(note, sizeof note, "an even number: %u replicas tolerate no more failures than %u",
                 replicas, replicas - 1);
    if (note[0] != '\0')
        value_put_text(value_set(ret, "note"), note);
}

void node_cluster_put_replicas(struct node *n, uint32_t namespace_id, struct value *ret)
{
    put_replicas(n, node_cluster_replicas(n, namespace_id), ret);
}

/* Sets how many replicas a namespace has. 0: as many as repair.replicas says. */
static err_t alter_namespace(struct node *n, const struct value *arguments, bool is_dry_run,
                             struct value *ret, struct err *e)
{
    struct storage_namespace ns;
    struct bytes name = value_get_bytes(arguments, "name", BYTES(""));
    double replicas = value_get_number(arguments, "replicas", -1);
    if (storage_namespace_find(n->store, name, &ns) != ERR_OK)
        return err_set(e, ERR_NOT_FOUND, "there is no namespace \"%.*s\"",
                       (int)(name.len < 64 ? name.len : 64), (const char *)name.data);
    if (!(replicas >= 0 && replicas <= UINT32_MAX))
        return err_set(e, ERR_INVALID_ARGUMENT, "the number of replicas is missing");
    err_t rc = is_dry_run ? pd_check_replicas(n->pd, (uint32_t)replicas, e)
                          : pd_paused_check_writes(n->pd, e);
    if (rc == ERR_OK && !is_dry_run)
        rc = pd_set_replicas(n->pd, ns.id, (uint32_t)replicas, e);
    if (rc != ERR_OK)
        return rc;
    value_put_map(ret);
    value_put_text(value_set(ret, "name"), ns.name);
    put_replicas(n, replicas >= 1 ? (unsigned)replicas : pd_default_replicas(n->pd), ret);
    return ERR_OK;
}

NODE_CLUSTER_COMMAND(alter_namespace)
{
    *durable = true;
    return alter_namespace(n, arguments, /* is_dry_run */ false, ret, e);
}

NODE_CLUSTER_COMMAND(try_namespace)
{
    (void)durable;
    return alter_namespace(n, arguments, /* is_dry_run */ true, ret, e);
}

/* ---- Stores ------------------------------------------------------------------------------- */

static err_t set_desired_state(struct node *n, const struct value *arguments,
                               enum pd_desired_state wanted, struct value *ret, bool *durable,
                               struct err *e)
{
    uint64_t id = value_get_u64(arguments, "id", 0);
    err_t rc = pd_set_desired_state(n->pd, id, wanted, e);
    *durable = true;
    value_put_map(ret);
    value_put_u64(value_set(ret, "id"), id);
    value_put_text(value_set(ret, "desired_state"), pd_desired_state_name(wanted));
    return rc;
}

/* Begins a drain, also one that cannot end yet: it moves the leaders away, and goes on when a store is added. */
NODE_CLUSTER_COMMAND(drain)
{
    struct pd_view view;
    size_t stuck = 0;
    char note[300];
    err_t rc = set_desired_state(n, arguments, PD_STORE_DRAINING, ret, durable, e);
    if (rc != ERR_OK || pd_get_recent_view(n->pd, &view, e) != ERR_OK)
        return rc;
    struct region_health_cluster cluster =
        region_health_cluster_of(view.stores, view.store_count, pd_default_replicas(n->pd));
    for (size_t i = 0; i < view.region_count; i++)
        stuck += region_health_cannot_leave(&view.regions[i], &cluster,
                                            value_get_u64(arguments, "id", 0));
    snprintf(note, sizeof note,
             "the drain cannot end yet: too few other stores are up to take %zu of its replicas. "
             "Add a store, or lower the number of replicas (docs/reference/operations.md)",
             stuck);
    if (stuck > 0)
        value_set_text(ret, "note", note);
    return ERR_OK;
}

NODE_CLUSTER_COMMAND(serve)
{
    return set_desired_state(n, arguments, PD_STORE_SERVING, ret, durable, e);
}

/* Removes a store for good. Without `force`, refuses if a region would lose its live majority. */
NODE_CLUSTER_COMMAND(remove)
{
    err_t rc = value_get_bool(arguments, "force", false)
                   ? ERR_OK
                   : pd_check_removal(n->pd, value_get_u64(arguments, "id", 0), e);
    return rc == ERR_OK ? set_desired_state(n, arguments, PD_STORE_REMOVED, ret, durable, e) : rc;
}

/* Begins to finalize an upgrade, unless that has begun already, and returns the progress. */
NODE_CLUSTER_COMMAND(finalize)
{
    struct pd_finalization f;
    (void)arguments, (void)durable;
    err_t rc = pd_finalize(n->pd, &f, e);
    if (rc != ERR_OK)
        return rc;
    value_put_map(ret);
    value_put_u64(value_set(ret, "version"), f.version);
    value_put_u64(value_set(ret, "target"), f.target);
    value_put_bool(value_set(ret, "done"), f.version == f.target);
    if (f.waits_for != 0)
        value_put_u64(value_set(ret, "waits_for"), f.waits_for);
    return ERR_OK;
}

/* ---- Regions ------------------------------------------------------------------------------ */

/* A busy region is refused here, although pd_propose() would refuse it too. pd_propose() records a decision for each
 * call, so a caller that keeps retrying would fill the list of decisions. */
static err_t check_at_rest(const struct pd_region_view *r, struct err *e)
{
    if (r->busy)
        return err_set(e, ERR_SERVER_IS_BUSY,
                       "another change of region %llu is running: try again later",
                       (unsigned long long)r->id);
    if (r->leader_store == 0 || r->report_age_ms > PD_REPORT_AGE_MAX_MS)
        return err_set(e, ERR_UNAVAILABLE, "the leader of region %llu is not known",
                       (unsigned long long)r->id);
    return ERR_OK;
}

/* Proposes a change of a region to the PD, in the name of the command's sender. */
static err_t propose(struct node *n, const struct value *arguments, struct pd_proposal *p,
                     struct value *ret, bool *durable, struct err *e)
{
    struct pd_region_view r;
    char by[48];
    struct bytes who = value_get_bytes(arguments, "who", BYTES("somebody"));
    err_t rc = node_cluster_find_by_id(n, p->region_id, &r, e);
    if (rc == ERR_OK && p->kind != PD_CANCEL)
        rc = check_at_rest(&r, e);
    if (rc != ERR_OK)
        return rc;
    p->conf_ver = r.conf_ver;
    p->version = r.version;
    snprintf(by, sizeof by, "%.*s", (int)(who.len < 47 ? who.len : 47), (const char *)who.data);
    snprintf(
        p->reason, sizeof p->reason, "a person asked for it%s",
        p->forced
            ? ", with force: fewer replicas than are configured are accepted, and rules are overridden"
            : "");
    rc = pd_propose(n->pd, p, by, e);
    if (rc == ERR_OK)
        pd_align_hold(n->pd, value_get_u64(arguments, "partner", 0));
    /* A move takes long, so it is answered as soon as the PD's decision is durable. The same holds for the cancellation
     * of a move. A split, merge or leader transfer is a single operator, and the dispatcher waits for its result. */
    *durable = p->kind == PD_MOVE || p->kind == PD_CANCEL;
    value_put_map(ret);
    value_put_u64(value_set(ret, "region"), p->region_id);
    value_put_bool(value_set(ret, "accepted"), rc == ERR_OK);
    return rc;
}

/* Gives the result of a split or merge that is done already. `new_region`: 0 for a merge. */
static void put_done(uint64_t region, uint64_t new_region, struct value *ret)
{
    value_put_map(ret);
    value_set_u64(ret, "region", region);
    value_set_bool(ret, "accepted", true);
    if (new_region != 0)
        value_set_u64(ret, "new_region", new_region);
    value_set_text(ret, "outcome", "done");
}

/* Gives the result of the split that has made the region `right`. */
static err_t put_done_split(struct node *n, const struct pd_region_view *right, struct value *ret,
                            struct err *e)
{
    struct pd_region_view left;
    err_t rc = check_at_rest(right, e); /* else a merge may have removed the boundary */
    if (rc != ERR_OK)
        return rc;
    if (!pd_find_region_before(n->pd, right->start_key, &left))
        return err_set(e, ERR_UNAVAILABLE,
                       "the region before that key is not known yet: try again soon");
    put_done(left.id, right->id, ret);
    return ERR_OK;
}

/* Makes a region begin at a key. A repeat (dispatcher.c) has the encoded key in `cut`. */
NODE_CLUSTER_COMMAND(split)
{
    struct pd_region_view r;
    struct pd_proposal p = { .kind = PD_SPLIT };
    struct bytes cut = value_get_bytes(arguments, "cut", BYTES(""));
    err_t rc = cut.len > 0 && cut.len <= COMMAND_KEY_MAX
                   ? buf_append(&p.split_key, cut)
                   : node_cluster_key(n, arguments, &p.split_key, e);
    if (rc == ERR_OK)
        rc = node_cluster_find(n, buf_bytes(&p.split_key), &r, e);
    if (rc == ERR_OK && bytes_equal(r.start_key, buf_bytes(&p.split_key))) {
        rc = put_done_split(n, &r, ret, e);
    } else if (rc == ERR_OK) {
        p.region_id = value_get_u64(arguments, "id", r.id);
        rc = propose(n, arguments, &p, ret, durable, e);
    }
    buf_free(&p.split_key);
    return rc;
}

NODE_CLUSTER_COMMAND(move)
{
    struct pd_proposal p = { .kind = PD_MOVE,
                             .region_id = value_get_u64(arguments, "id", 0),
                             .from_store = value_get_u64(arguments, "from", 0),
                             .to_store = value_get_u64(arguments, "to", 0),
                             .forced = value_get_bool(arguments, "force", false) };
    return propose(n, arguments, &p, ret, durable, e);
}

/* Merges a region with its right neighbour, whose keys it takes over. With `right`, only if that is the neighbour.
 * A repeat (dispatcher.c) has the encoded key between the two in `cut`, and its `id` does not count. */
NODE_CLUSTER_COMMAND(merge)
{
    struct pd_proposal p = { .kind = PD_MERGE, .region_id = value_get_u64(arguments, "id", 0) };
    struct pd_region_view left, right;
    struct bytes cut = value_get_bytes(arguments, "cut", BYTES(""));
    if (cut.len > 0 && pd_find_region_before(n->pd, cut, &left)) {
        p.region_id = left.id;
    } else if (cut.len > 0) {
        err_t rc = node_cluster_find(n, cut, &left, e);
        if (rc == ERR_OK && bytes_equal(left.start_key, cut))
            rc = err_set(e, ERR_UNAVAILABLE, "the region before that key is not known yet");
        if (rc == ERR_OK && (rc = check_at_rest(&left, e)) == ERR_OK)
            put_done(left.id, /* new_region */ 0, ret);
        return rc;
    }
    if (pd_find_region(n->pd, p.region_id, &left) && !left.end_unbounded &&
        pd_find_region_by_key(n->pd, left.end_key, &right) &&
        right.id != value_get_u64(arguments, "right", right.id))
        return err_set(e, ERR_EPOCH_NOT_MATCH, "the region has another neighbour by now");
    return propose(n, arguments, &p, ret, durable, e);
}

/* Gives up the move of a region. */
NODE_CLUSTER_COMMAND(cancel)
{
    struct pd_proposal p = { .kind = PD_CANCEL, .region_id = value_get_u64(arguments, "id", 0) };
    return propose(n, arguments, &p, ret, durable, e);
}

NODE_CLUSTER_COMMAND(transfer)
{
    struct pd_proposal p = { .kind = PD_TRANSFER_LEADER,
                             .region_id = value_get_u64(arguments, "id", 0),
                             .to_store = value_get_u64(arguments, "store", 0),
                             .forced = value_get_bool(arguments, "force", false) };
    return propose(n, arguments, &p, ret, durable, e);
}

/* Lets policies move a region again. */
NODE_CLUSTER_COMMAND(release)
{
    uint64_t id = value_get_u64(arguments, "id", 0);
    *durable = true;
    value_put_map(ret);
    value_set_u64(ret, "region", id);
    return pd_release(n->pd, id, e);
}

/* Puts the rules of the PD leader in force, whatever rules the other stores have. */
NODE_CLUSTER_COMMAND(adopt)
{
    struct bytes loosens = pd_consent_awaited(n->pd);
    bool consents = value_get_bool(arguments, "loosen_rules", false);
    (void)durable;
    value_put_map(ret);
    if (value_get_bool(arguments, "check_only", false)) {
        if (loosens.len > 0)
            value_put_bytes(value_set(ret, "loosens"), loosens);
        return ERR_OK;
    }
    value_set_u64(ret, "rules_of_store", n->node_id);
    err_t rc =
        loosens.len > 0 && !consents ? pd_consent_refuse(loosens, e) : pd_adopt_rules(n->pd, e);
    if (rc == ERR_OK && consents)
        pd_consent_give_to_adopted(n->pd);
    return rc;
}
