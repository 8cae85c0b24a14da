#include "status.h"

#include <stdio.h>
#include <string.h>

#include "base/hex.h"
#include "cluster/write_stop.h"
#include "parts.h"
#include "redis/redis.h"

/* by enum node_state */
static const char *const states[] = { "opening", "serving", "draining", "drained", "failed" };

struct value *node_info_status(struct node *n, const struct value *arguments)
{
    const struct region_stats *s = region_stats(n->regions);
    struct value *v = value_new(VALUE_MAP);
    char hex[2 * STORAGE_CLUSTER_ID + 1], not_ready[512];
    hex_print(bytes_from(n->cluster_id, STORAGE_CLUSTER_ID), hex);
    node_why_not_ready(n, not_ready, sizeof not_ready);
    value_set_u64(v, "node_id", n->node_id);
    value_set_text(v, "cluster_id", hex);
    value_set_text(v, "version", n->options.version);
    value_set_number(v, "cluster_version", node_pd_client_version(n->pd_client));
    value_set_text(v, "state", states[n->state]);
    value_put_bool(value_set(v, "ready"), not_ready[0] == 0);
    if (not_ready[0] != 0)
        value_set_text(v, "not_ready", not_ready);
    uint64_t uptime_ms = (env_now(n->env) - n->opened) / 1000000;
    value_set_number(v, "uptime_ms", (double)uptime_ms);
    value_set_text(v, "address", n->address);
    value_set_text(v, "console", n->parts->console_address);
    value_set_text(v, "http", n->parts->http_address);
    value_set_text(v, "data_dir", n->config.data_dir);
    value_set_u64(v, "regions", s->regions);
    value_set_u64(v, "leads", s->leaders);
    value_set_u64(v, "committed", s->committed);
    value_set_u64(v, "applied", s->applied);
    value_set_u64(v, "durable", s->storage.durable);
    value_set_number(v, "replayed", (double)s->replayed);
    value_set_number(v, "bytes", (double)s->approx_bytes);
    value_set_number(v, "keys", (double)region_store_keys(n->regions));
    value_set_number(v, "reads_per_s", s->reads_per_s);
    value_set_number(v, "writes_per_s", s->writes_per_s);
    value_set_number(v, "disk_available_bytes", (double)s->disk_available);
    value_set_number(v, "disk_total_bytes", (double)s->disk_total);
    value_set_u64(v, "hlc", region_hlc(n->regions));
    struct net_stats net = { 0 };
    if (n->server != NULL)
        net_server_stats(n->server, &net);
    value_set_number(v, "connections", (double)net.connections);
    value_set_number(v, "in_flight", (double)net.inflight);
    if (n->scripts != NULL) {
        struct script_bundle_info b;
        script_get_bundle_info(n->scripts, &b);
        value_set_text(v, "scripts", b.digest);
        value_set_text(v, "scripts_from", b.source);
        if (value_get_bool(arguments, "with_rules", false))
            value_set_u64(v, "rules_digest", script_host_rules_digest(n->scripts));
        b.last_error[strcspn(b.last_error, "\n")] = '\0'; /* without the quoted line */
        if (b.last_error[0] != '\0')
            value_set_text(v, "scripts_refused", b.last_error);
    }
    if (n->pd_client != NULL && node_pd_client_policy_error(n->pd_client)[0] != '\0')
        value_set_text(v, "policy_fails", node_pd_client_policy_error(n->pd_client));
    if (n->parts->redis != NULL && node_redis_conflict(n->parts->redis).len > 0)
        value_put_bytes(value_set(v, "redis_conflict"), node_redis_conflict(n->parts->redis));
    const struct value *revision =
        n->pd_client != NULL ? node_pd_client_metadata(n->pd_client)->revision : NULL;
    if (revision != NULL)
        value_set_number(v, "policy_revision", value_get_number(revision, "revision", 0));
    if (value_get_bool(revision, "is_automatic", false))
        value_put_bytes(value_set(v, "policy_rolled_back"),
                        value_get_bytes(revision, "message", BYTES("")));
    if (n->pd_client != NULL)
        node_write_stop_describe(node_write_stop_stamp(n), v);
    return v;
}

struct value *node_info_stores(struct node *n, const struct value *arguments)
{
    (void)arguments;
    const struct pd_metadata *m = node_pd_client_metadata(n->pd_client);
    struct value *list = value_new(VALUE_LIST);
    for (size_t i = 0; i < m->store_count; i++) {
        struct net_peer_status peer;
        const struct pd_store *s = &m->stores[i];
        if (s->desired_state == PD_STORE_REMOVED)
            continue;
        struct value *v = value_add_map(list);
        value_set_u64(v, "id", s->id);
        value_set_text(v, "address", s->address);
        value_set_bool(v, "connected",
                       s->id == n->node_id || (net_peers_status(n->peers, s->id, &peer) &&
                                               peer.state == NET_PEER_READY));
    }
    return list;
}
