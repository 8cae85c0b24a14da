/* Information about this node as value trees, for scripts, the console and the command line. */
#include "script_api.h"
#include "cluster_commands.h"
#include "config/load.h"
#include "cluster/pd_client.h"

#include <stdio.h>
#include <string.h>

static void put_number(struct value *map, const char *key, double x)
{
    value_put_number(value_set(map, key), x);
}

static void put_u64(struct value *map, const char *key, uint64_t x)
{
    value_put_u64(value_set(map, key), x);
}

static void put_text(struct value *map, const char *key, const char *x)
{
    value_put_text(value_set(map, key), x);
}

struct value *node_info_status(struct node *n, const struct value *arguments)
{
    (void)arguments;
    const struct region_stats *s = region_stats(n->regions);
    struct value *v = value_new(VALUE_MAP);
    char hex[2 * STORAGE_CLUSTER_ID + 1], not_ready[512];
    for (unsigned i = 0; i < STORAGE_CLUSTER_ID; i++)
        snprintf(hex + 2 * i, 3, "%02x", n->cluster_id[i]);
    node_why_not_ready(n, not_ready, sizeof not_ready);
    put_u64(v, "node_id", n->node_id);
    put_text(v, "cluster_id", hex);
    put_text(v, "version", n->options.version);
    put_number(v, "cluster_version", node_pd_client_version(n->pd_client));
    put_text(v, "state", node_state_name(n->state));
    value_put_bool(value_set(v, "ready"), not_ready[0] == 0);
    if (not_ready[0] != 0)
        put_text(v, "not_ready", not_ready);
    uint64_t uptime_ms = (env_now(n->env) - n->opened) / 1000000;
    put_number(v, "uptime_ms", (double)uptime_ms);
    put_text(v, "address", node_address(n));
    put_text(v, "console", node_console_listen_address(n));
    put_text(v, "http", node_http_listen_address(n));
    put_text(v, "data_dir", n->config.data_dir);
    put_u64(v, "regions", s->regions);
    put_u64(v, "leads", s->leaders);
    put_u64(v, "committed", s->committed);
    put_u64(v, "applied", s->applied);
    put_u64(v, "durable", s->storage.durable);
    put_number(v, "replayed", (double)s->replayed);
    put_number(v, "bytes", (double)s->approx_bytes);
    put_number(v, "keys", (double)s->approx_keys);
    put_number(v, "reads_per_s", s->reads_per_s);
    put_number(v, "writes_per_s", s->writes_per_s);
    put_number(v, "disk_available_bytes", (double)s->disk_available);
    put_number(v, "disk_total_bytes", (double)s->disk_total);
    put_u64(v, "hlc", region_hlc(n->regions));
    struct net_stats net = { 0 };
    if (n->server != NULL)
        net_server_stats(n->server, &net);
    put_number(v, "connections", (double)net.connections);
    put_number(v, "in_flight", (double)net.inflight);
    if (n->scripts != NULL) {
        struct script_bundle_info b;
        script_get_bundle_info(n->scripts, &b);
        put_text(v, "scripts", b.digest);
        put_text(v, "scripts_from", b.source);
        b.last_error[strcspn(b.last_error, "\n")] = '\0'; /* without the quoted line */
        if (b.last_error[0] != '\0')
            put_text(v, "scripts_refused", b.last_error);
    }
    if (n->pd_client != NULL && node_pd_client_policy_error(n->pd_client)[0] != '\0')
        put_text(v, "policy_fails", node_pd_client_policy_error(n->pd_client));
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
        struct value *v = value_add(list);
        value_put_map(v);
        value_set_u64(v, "id", s->id);
        value_set_text(v, "address", s->address);
        value_set_bool(v, "connected",
                       s->id == n->node_id || (net_peers_status(n->peers, s->id, &peer) &&
                                               peer.state == NET_PEER_READY));
    }
    return list;
}

/* ---- Metrics ------------------------------------------------------------------------------ */

/* The result of node_info_metrics(): the samples whose names begin with `prefix`. */
struct rows {
    struct value *list;
    struct bytes prefix;
};

static void add_row(const struct rows *r, const char *name, const char *labels, double x)
{
    if (!bytes_starts_with(BYTES(name), r->prefix))
        return;
    struct value *row = value_add(r->list);
    value_put_map(row);
    put_text(row, "name", name);
    put_text(row, "labels", labels);
    put_number(row, "value", x);
}

static void row_sample(void *user, const struct metric *m, const char *labels, double x)
{
    add_row(user, m->name, labels, x);
}

/* Adds the number of values of a histogram, and three percentiles, converted from microseconds to seconds. */
static void row_histogram(void *user, const struct metric *m, const char *labels,
                          const struct histogram *h)
{
    static const struct {
        const char *suffix;
        double percent;
    } points[] = { { "p50", 50 }, { "p99", 99 }, { "p99.9", 99.9 } };
    char name[96];
    snprintf(name, sizeof name, "%s_count", m->name);
    add_row(user, name, labels, (double)h->count);
    for (size_t i = 0; i < sizeof points / sizeof *points; i++) {
        snprintf(name, sizeof name, "%s_%s", m->name, points[i].suffix);
        add_row(user, name, labels, (double)histogram_percentile(h, points[i].percent) / 1e6);
    }
}

struct value *node_info_metrics(struct node *n, const struct value *arguments)
{
    struct rows r = { value_new(VALUE_LIST),
                      value_get_bytes(arguments, "prefix", bytes_from("", 0)) };
    node_metrics(n, &(struct metrics_sink){ row_sample, row_histogram, &r });
    return r.list;
}

/* ---- Regions ------------------------------------------------------------------------- */

static void put_peers(struct value *v, const struct region_info *info)
{
    struct value *list = value_set(v, "peers");
    value_put_list(list);
    for (size_t i = 0; i < info->peer_count; i++) {
        const struct region_peer_info *peer = &info->peers[i];
        struct value *p = value_add(list);
        value_put_map(p);
        put_u64(p, "id", peer->id);
        put_u64(p, "store", peer->store);
        put_text(p, "role", peer->learner ? "learner" : "voter");
        if (info->leads)
            put_u64(p, "match", peer->match);
    }
}

struct region_list {
    struct node *node;
    struct value *rows;
};

static void add_region(void *user, const struct region_info *info)
{
    const struct region_list *list = user;
    struct value *v = value_add(list->rows);
    value_put_map(v);
    put_u64(v, "id", info->id);
    put_u64(v, "conf_ver", info->conf_ver);
    put_u64(v, "version", info->version);
    node_cluster_put_key(list->node, info->start, value_set(v, "start_key"));
    if (!info->end_unbounded) /* end_key stays nil if the region has no end */
        node_cluster_put_key(list->node, info->end, value_set(v, "end_key"));
    put_u64(v, "peer", info->peer_id);
    put_u64(v, "leader", info->leader_store);
    put_u64(v, "term", info->term);
    put_u64(v, "last", info->last);
    put_u64(v, "committed", info->committed);
    put_u64(v, "applied", info->applied);
    value_put_bool(value_set(v, "asleep"), info->asleep);
    put_peers(v, info);
}

struct value *node_info_regions(struct node *n, const struct value *arguments)
{
    (void)arguments;
    struct region_list list = { n, value_new(VALUE_LIST) };
    region_each(n->regions, add_region, &list);
    return list.rows;
}

struct value *node_info_config(struct node *n, const struct value *arguments)
{
    (void)arguments;
    return config_load_tree(&n->config);
}
