/* Commands that check a change without making it (pd/dry_run.h). */
#include "cluster_commands.h"

#include "node_int.h"
#include "pd/check_proposal.h"
#include "pd/dry_run.h"

enum { STORES_MAX = 400 }; /* in one request */

/* Reads the arguments `peers` and `leader`. A replica that the region has keeps its health; others have caught up. */
static err_t read_assumed(const struct value *arguments, const struct pd_region_view *r,
                          struct pd_peer_view peers[RAFT_MAX_PEERS], struct pd_assumed *ret,
                          struct err *e)
{
    const struct value *list = value_get(arguments, "peers");
    if (list->kind != VALUE_LIST || list->count == 0 || list->count > RAFT_MAX_PEERS)
        return err_set(e, ERR_INVALID_ARGUMENT, "peers must be a list of 1 to %d replicas",
                       RAFT_MAX_PEERS);
    *ret = (struct pd_assumed){ peers, list->count,
                                value_get_u64(arguments, "leader", r->leader_store) };
    for (size_t i = 0; i < list->count; i++) {
        uint64_t store = value_get_u64(&list->items[i], "store", 0);
        const struct pd_peer_view *known = pd_check_find_peer(r, store);
        if (store == 0)
            return err_set(e, ERR_INVALID_ARGUMENT, "each of the peers needs a store");
        peers[i] = known != NULL ? *known : (struct pd_peer_view){ .store = store, .alive = true };
        peers[i].learner =
            bytes_equal(value_get_bytes(&list->items[i], "role", BYTES("")), BYTES("learner"));
        peers[i].leader = store == ret->leader_store;
    }
    return ERR_OK;
}

/* Reads a proposal, and finds its region. The caller frees p->split_key, also after an error. */
static err_t read_proposal(struct node *n, const struct value *arguments, struct pd_proposal *p,
                           struct pd_region_view *r, struct err *e)
{
    for (enum pd_kind kind = PD_SPLIT; kind <= PD_CANCEL; kind++)
        if (bytes_equal(value_get_bytes(arguments, "kind", BYTES("")), BYTES(pd_kind_name(kind))))
            p->kind = kind;
    p->from_store = value_get_u64(arguments, "from", 0);
    p->to_store = value_get_u64(arguments, "to", 0);
    p->forced = value_get_bool(arguments, "force", false);
    p->learner = value_get_bool(arguments, "learner", false);
    err_t rc = p->kind == PD_SPLIT ? node_cluster_key(n, arguments, &p->split_key, e) : ERR_OK;
    if (rc == ERR_OK)
        rc = p->kind == PD_SPLIT
                 ? node_cluster_find(n, buf_bytes(&p->split_key), r, e)
                 : node_cluster_find_by_id(n, value_get_u64(arguments, "id", 0), r, e);
    p->region_id = r->id;
    p->conf_ver = r->conf_ver;
    p->version = r->version;
    return rc;
}

/* A refusal by the checks is a result, not an error. */
NODE_CLUSTER_COMMAND(try_region)
{
    struct pd_proposal p = { .reason = "a dry run" };
    struct pd_region_view r = { 0 };
    struct pd_peer_view peers[RAFT_MAX_PEERS];
    struct pd_assumed assumed = { 0 };
    struct err why = { 0 };
    (void)durable;
    err_t rc = read_proposal(n, arguments, &p, &r, e);
    if (rc == ERR_OK && value_get(arguments, "peers") != NULL)
        rc = read_assumed(arguments, &r, peers, &assumed, e);
    if (rc == ERR_OK) {
        bool is_done = p.kind == PD_SPLIT && bytes_equal(r.start_key, buf_bytes(&p.split_key));
        err_t verdict =
            is_done ? ERR_OK : pd_dry_run(n->pd, &p, assumed.peers != NULL ? &assumed : NULL, &why);
        value_put_map(ret);
        if (is_done)
            value_set_bool(ret, "is_done", true);
        value_set_u64(ret, "region", r.id);
        value_set_bool(ret, "accepted", verdict == ERR_OK);
        value_set_number(ret, "bytes", (double)r.approx_bytes);
        value_set_text(ret, "code", err_name(verdict));
        if (why.msg[0] != '\0')
            value_set_text(ret, verdict == ERR_OK ? "overrides" : "why", why.msg);
    }
    buf_free(&p.split_key);
    return rc;
}

/* Checks that `stores` may be drained, or with `remove` removed, and says what must leave them. */
NODE_CLUSTER_COMMAND(try_stores)
{
    const struct value *list = value_get(arguments, "stores");
    bool removes = value_get_bool(arguments, "remove", false);
    uint64_t ids[STORES_MAX] = { 0 };
    struct pd_drain drain;
    err_t rc = ERR_OK;
    (void)durable;
    if (list == NULL || list->kind != VALUE_LIST || list->count > STORES_MAX)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "stores must be a list of at most %d maps with an id", STORES_MAX);
    for (size_t i = 0; rc == ERR_OK && i < list->count; i++) {
        ids[i] = value_get_u64(&list->items[i], "id", 0);
        if (removes && !value_get_bool(arguments, "force", false))
            rc = pd_check_removal(n->pd, ids[i], e);
        if (rc == ERR_OK)
            rc = pd_check_desired_state(n->pd, ids[i],
                                        removes ? PD_STORE_REMOVED : PD_STORE_DRAINING, e);
    }
    if (rc == ERR_OK)
        rc = pd_dry_run_drain(n->pd, ids, list->count, &drain, e);
    if (rc != ERR_OK)
        return rc;
    value_put_map(ret);
    value_set_number(ret, "replicas", (double)drain.replicas);
    value_set_number(ret, "leaders", (double)drain.leaders);
    value_set_number(ret, "bytes", (double)drain.bytes);
    value_set_number(ret, "stuck", (double)drain.stuck);
    if (drain.stuck > 0) {
        value_set_u64(ret, "example", drain.example);
        value_set_text(ret, "why", drain.why.msg);
    }
    return ERR_OK;
}
