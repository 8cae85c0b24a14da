/* Information about this node as value trees, for scripts, the console and the command line. */
#include "access/access.h"
#include "monitoring/tenants.h"
#include "node_int.h"
#include "script_api.h"
#include "cluster_commands.h"
#include "config/load.h"

#include <stdio.h>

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
    struct value *row = value_add_map(r->list);
    value_set_text(row, "name", name);
    value_set_text(row, "labels", labels);
    value_set_number(row, "value", x);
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
    if ((node_access_user_of(n, arguments)->rights & (PD_RIGHT_ADMIN | PD_RIGHT_OPERATE)) != 0)
        node_tenants_metrics(n, TENANT_USER, &(struct metrics_sink){ row_sample, .user = &r });
    return r.list;
}

/* ---- Regions ------------------------------------------------------------------------- */

static void put_peers(struct value *v, const struct region_info *info)
{
    struct value *list = value_set_list(v, "peers");
    for (size_t i = 0; i < info->peer_count; i++) {
        const struct region_peer_info *peer = &info->peers[i];
        struct value *p = value_add_map(list);
        value_set_u64(p, "id", peer->id);
        value_set_u64(p, "store", peer->store);
        value_set_text(p, "role", peer->learner ? "learner" : "voter");
        if (info->leads)
            value_set_u64(p, "match", peer->match);
    }
}

struct region_list {
    struct node *node;
    struct value *rows;
};

static void add_region(void *user, const struct region_info *info)
{
    const struct region_list *list = user;
    struct value *v = value_add_map(list->rows);
    value_set_u64(v, "id", info->id);
    value_set_u64(v, "conf_ver", info->conf_ver);
    value_set_u64(v, "version", info->version);
    node_cluster_put_key(list->node, info->start, value_set(v, "start_key"));
    if (!info->end_unbounded) /* end_key stays nil if the region has no end */
        node_cluster_put_key(list->node, info->end, value_set(v, "end_key"));
    value_set_u64(v, "peer", info->peer_id);
    value_set_u64(v, "leader", info->leader_store);
    value_set_u64(v, "term", info->term);
    value_set_u64(v, "last", info->last);
    value_set_u64(v, "committed", info->committed);
    value_set_u64(v, "applied", info->applied);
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
