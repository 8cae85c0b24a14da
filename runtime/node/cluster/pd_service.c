#include "pd_service.h"

#include <stdlib.h>

#include "pd_client.h"
#include "assert/assertion_row.h"
#include "base/codec.h"
#include "base/must.h"
#include "decode/message.h"
#include "founding.h"
#include "node_int.h"
#include "pd/align.h"
#include "pd/version.h"
#include "proto/pdpb.h"

/* Defaults of parameters, as in lua/placement.lua: how long a store may be down before its replicas are replaced, and
 * the share of its disk that must stay free. */
enum { DOWN_MS = 300000 };
static const double FREE_MIN = 0.1;

void node_pd_reply(const struct node_call *call, const struct buf *fields)
{
    struct buf body = { 0 };
    PB_ENCODE(&body, PB(Response, .status = PB(Status)));
    must_append(&body, buf_bytes(fields));
    node_call_reply(call, ERR_OK, &body);
    buf_free(&body);
}

void node_pd_refuse(const struct node *n, const struct node_call *call, err_t rc, const char *why)
{
    struct region_hint hint = { REGION_SYSTEM, node_pd_client_leader(n->pd_client) };
    node_call_refuse(call, rc, why, /* backoff_ms */ rc == ERR_SERVER_IS_BUSY ? 100 : 0, &hint);
}

/* ---- Heartbeats --------------------------------------------------------------------------- */

/* Requests a heartbeat from a store at once. The message has the address of this store, the PD leader. */
static void request_heartbeat(void *user, uint64_t store)
{
    struct node *n = user;
    struct pd_store self = { .id = n->node_id,
                             .incarnation = storage_ident(n->store)->incarnation };
    struct buf body = { 0 };
    if (store == n->node_id) {
        node_pd_client_heartbeat_now(n->pd_client);
        return;
    }
    snprintf(self.address, sizeof self.address, "%s", n->advertised);
    self.starts = storage_starts(n->store)->count;
    self.start_id = storage_starts(n->store)->last[0].id;
    pd_store_put(&body, &self);
    net_peers_send(n->peers, store, NET_WAKE, &body);
}

void node_pd_service_wake_all(struct node *n)
{
    const struct pd_metadata *m = node_pd_client_metadata(n->pd_client);
    for (size_t i = 0; i < m->store_count; i++)
        if (m->stores[i].desired_state != PD_STORE_REMOVED)
            request_heartbeat(n, m->stores[i].id);
}

/* ---- Joining ------------------------------------------------------------------------------ */

void node_pd_service_put_join(struct node *n, uint64_t store, struct buf *out)
{
    /* The new store gets this store's min_version (pd/version.h), which is ahead of the cluster's version while an
     * upgrade is being finalized. */
    PB_ENCODE(out, PB(JoinResponse, .store_id = store,
                      .cluster_id = to_pb(bytes_from(n->cluster_id, sizeof n->cluster_id)),
                      .version = node_pd_client_min_version(n->pd_client)));
    pd_store_record.put_cached(node_pd_client_metadata(n->pd_client), out);
}

/* ---- Opening ------------------------------------------------------------------------------- */

err_t node_pd_service_check_version(struct node *n, uint32_t version, struct err *e)
{
    struct region_info system;
    err_t rc = pd_check_version(n->pd, version, e);
    if (rc == ERR_OK && pd_version_with_gateways(n->pd) < version)
        return err_set(e, ERR_UPGRADE_REQUIRED,
                       "a gateway runs an earlier version: upgrade or stop it");
    if (rc != ERR_NOT_LEADER)
        return rc;
    /* the only replica of a region accepts writes before it leads */
    if (region_info(n->regions, REGION_SYSTEM, &system) != ERR_OK ||
        (!system.leads && system.peer_count > 1))
        return ERR_OK;
    return err_set(e, ERR_SERVER_IS_BUSY,
                   "this store has just become the PD leader, and does not know the versions of "
                   "the others yet: try again soon");
}

static bool region_has_key(void *user, struct bytes region_start, struct bytes key)
{
    struct node *n = user;
    struct kv_route route;
    return node_routes_find(n->routes, key, &route) && bytes_equal(route.start, region_start);
}

static void align_split(void *user, struct bytes region_start, struct buf *key)
{
    struct node *n = user;
    const struct storage_namespace *ns =
        key->len >= 4 ? storage_namespace_by_id(n->store, load_u32_be(key->data)) : NULL;
    if (ns != NULL)
        pd_align_split(n->pd, ns, region_start, key, region_has_key, n);
}

/* Calls `add` for each store that was removed from the cluster, as far as this node knows. */
static void add_removed_stores(void *user, void (*add)(struct pd *pd, const struct pd_store *store),
                               struct pd *pd)
{
    const struct pd_metadata *m = node_pd_client_metadata(((struct node *)user)->pd_client);
    for (size_t i = 0; i < m->store_count; i++)
        if (m->stores[i].desired_state == PD_STORE_REMOVED)
            add(pd, &m->stores[i]);
}

static uint64_t own_rules(void *node)
{
    return node_founding_own_rules(node);
}

struct pd_repair_config node_pd_repair_config(const struct config *c)
{
    return (struct pd_repair_config){
        .replicas = config_replicas(c),
        .down_ms = (uint64_t)config_param_number(c, "placement", "max_down_ms", DOWN_MS),
        .free_min = config_param_number(c, "placement", "free_min", FREE_MIN),
    };
}

void node_pd_service_open(struct node *n)
{
    struct pd_store known[CONFIG_STORES_MAX] = { 0 };
    const struct config *c = &n->config;
    uint32_t count = c->cluster.count;
    for (uint32_t i = 0; i < c->cluster.count; i++) {
        known[i].id = c->cluster.stores[i].id;
        snprintf(known[i].address, sizeof known[i].address, "%s", c->cluster.stores[i].address);
    }
    /* Reserves the id of this store, in case another store joins before the first heartbeat. */
    if (count == 0)
        known[count++] = (struct pd_store){ .id = n->node_id,
                                            .incarnation = storage_ident(n->store)->incarnation };
    struct pd_config config = {
        .interval_ms = c->policy.interval_ms,
        .stores = known,
        .store_count = count,
        .min_version = storage_ident(n->store)->min_version,
        .repair = node_pd_repair_config(c),
        .align_split = align_split,
        .removed_stores = add_removed_stores,
        .wake = request_heartbeat,
        .own_rules = own_rules,
        .user = n,
    };
    n->system = pd_system_new(n->env, n->regions, n->store);
    n->pd = pd_new(n->env, n->log, &n->system, /* policy */ NULL, &config);
}
