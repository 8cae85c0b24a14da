#include "tenants.h"

#include <stdlib.h>

#include "base/must.h"
#include "base/pool.h"
#include "parts.h"
#include "redis/redis.h"
#include "txn/agenda.h"
#include "txn/txn_int.h"
#include "watch/watch.h"

enum { METRICS_TENANTS = 100, WATCHES = TALLY_COUNTS, LEASES, CONNECTIONS, AMOUNTS };

static const char *const kinds[] = { [TENANT_NAMESPACE] = "namespace", [TENANT_USER] = "user" };

static const struct figure {
    enum tenant_kind kind;
    unsigned amount;
    const char *field;
    struct metric metric;
} figures[] = {
    /* clang-format off */
    { TENANT_NAMESPACE, TALLY_REQUESTS, "requests_per_s",
      { "flotilla_namespace_requests_total", "requests and Redis commands of this node's clients", METRIC_COUNTER } },
    { TENANT_NAMESPACE, TALLY_REFUSALS, "refused_per_s",
      { "flotilla_namespace_refused_total", "refusals because of overload or a limit", METRIC_COUNTER } },
    { TENANT_NAMESPACE, TALLY_READ_BYTES, "read_bytes_per_s",
      { "flotilla_namespace_read_bytes_total", "keys and values that were read", METRIC_COUNTER } },
    { TENANT_NAMESPACE, TALLY_WRITTEN_BYTES, "write_bytes_per_s",
      { "flotilla_namespace_write_bytes_total", "writes that this store has led", METRIC_COUNTER } },
    { TENANT_NAMESPACE, TALLY_WORKER_NS, "run_ms_per_s",
      { "flotilla_namespace_run_seconds_total", "time of calls, timers and Redis commands on workers", METRIC_COUNTER } },
    { TENANT_NAMESPACE, TALLY_READER_NS, "read_ms_per_s",
      { "flotilla_namespace_read_seconds_total", "time of gets and scans on reader threads", METRIC_COUNTER } },
    { TENANT_NAMESPACE, TALLY_QUEUED_NS, "queued_ms_per_s",
      { "flotilla_namespace_queued_seconds_total", "time that work has waited in queues", METRIC_COUNTER } },
    { TENANT_NAMESPACE, WATCHES, "watches", { "flotilla_namespace_watches", "open watches", METRIC_GAUGE } },
    { TENANT_NAMESPACE, LEASES, "leases", { "flotilla_namespace_leases", "leases with keys on this store", METRIC_GAUGE } },
    { TENANT_USER, TALLY_REQUESTS, "requests_per_s",
      { "flotilla_user_requests_total", "requests and Redis commands of this node's clients", METRIC_COUNTER } },
    { TENANT_USER, TALLY_WORKER_NS, "run_ms_per_s",
      { "flotilla_user_run_seconds_total", "time of calls and Redis commands on workers", METRIC_COUNTER } },
    { TENANT_USER, CONNECTIONS, "connections",
      { "flotilla_user_connections", "native and Redis connections", METRIC_GAUGE } },
    /* clang-format on */
    { .field = NULL },
};

struct tenant {
    struct bytes name;
    double totals[AMOUNTS]; /* times in seconds */
    double recent[AMOUNTS]; /* rates, with times in ms; or what it holds */
    double load;            /* by which tenants are ranked */
};

/* `t` has its name, and in `totals` what it holds. `row` may be NULL. */
static void measure(struct tenant *t, const struct tally *tally, const struct tally_row *row,
                    uint64_t now)
{
    /* roughly the microseconds that each costs */
    static const double costs[AMOUNTS] = { [TALLY_REQUESTS] = 10,
                                           [TALLY_READ_BYTES] = 0.002,
                                           [TALLY_WRITTEN_BYTES] = 0.01,
                                           [TALLY_WORKER_NS] = 1000,
                                           [TALLY_READER_NS] = 1000,
                                           [TALLY_REFUSALS] = 10,
                                           [WATCHES] = 10,
                                           [LEASES] = 10,
                                           [CONNECTIONS] = 10 };
    memcpy(t->recent, t->totals, sizeof t->recent);
    for (enum tally_count i = 0; row != NULL && i < TALLY_COUNTS; i++) {
        bool is_time = i == TALLY_WORKER_NS || i == TALLY_READER_NS || i == TALLY_QUEUED_NS;
        t->totals[i] = (double)row->totals[i] / (is_time ? 1e9 : 1);
        t->recent[i] = tally_per_s(tally, row, i, now) / (is_time ? 1e6 : 1);
    }
    for (unsigned i = 0; i < AMOUNTS; i++)
        t->load += t->recent[i] * costs[i];
}

static int compare_loads(const void *left, const void *right)
{
    const struct tenant *a = left, *b = right;
    return a->load != b->load ? (a->load < b->load ? 1 : -1) : bytes_compare(a->name, b->name);
}

/* Returns the tenants, the busiest first. The caller frees them. */
static struct tenant *rank(struct node *n, enum tenant_kind kind, size_t *count)
{
    const struct pd_users *users = &node_pd_client_metadata(n->pd_client)->users;
    const struct tally *tally = kind == TENANT_USER ? &n->calls.by_user : n->calls.by_namespace;
    struct tenant *all = must_calloc(1 + users->count + tally->rows.count, sizeof *all), *t = all;
    uint64_t now = env_now(n->env);
    for (size_t i = 0; kind == TENANT_USER && i < users->count; i++, t++) {
        t->name = users->items[i].name;
        t->totals[CONNECTIONS] = (double)node_redis_connections_of(n->parts->redis, t->name);
        if (n->server != NULL)
            t->totals[CONNECTIONS] += (double)net_server_connections_of(n->server, t->name);
        measure(t, tally, map_get_u64(&tally->rows, pool_owner(t->name)), now);
    }
    const struct map_entry *entry;
    for (size_t at = 0;
         kind == TENANT_NAMESPACE && (entry = map_next(&tally->rows, &at)) != NULL;) {
        const struct storage_namespace *ns =
            node_pd_client_namespace_by_id(n->pd_client, (uint32_t)entry->id);
        if (ns == NULL || ns->id == 0)
            continue;
        t->name = BYTES(ns->name);
        t->totals[WATCHES] = (double)pool_held(node_watches_polls(n->parts->watches), ns->id);
        t->totals[LEASES] = (double)pool_held(&n->parts->txn->agenda->lease_counts, ns->id);
        measure(t++, tally, entry->value, now);
    }
    *count = (size_t)(t - all);
    qsort(all, *count, sizeof *all, compare_loads);
    return all;
}

void node_tenants_describe(struct node *n, enum tenant_kind kind, struct value *ret)
{
    size_t count;
    struct tenant *all = rank(n, kind, &count);
    value_put_list(ret);
    for (const struct tenant *t = all; t < all + count && t->load > 0; t++) {
        struct value *row = value_add_map(ret);
        value_put_bytes(value_set(row, kinds[kind]), t->name);
        value_set_number(row, "load", t->load);
        for (const struct figure *f = figures; f->field != NULL; f++)
            if (f->kind == kind)
                value_set_number(row, f->field, t->recent[f->amount]);
    }
    free(all);
}

void node_tenants_metrics(struct node *n, enum tenant_kind kind, const struct metrics_sink *s)
{
    size_t count;
    struct tenant *all = rank(n, kind, &count);
    struct buf labels = { 0 };
    for (const struct figure *f = figures; f->field != NULL; f++)
        for (size_t i = 0; f->kind == kind && i < count && i < METRICS_TENANTS; i++) {
            buf_clear(&labels);
            metrics_add_label(&labels, kinds[kind], all[i].name);
            s->sample(s->user, &f->metric, (const char *)labels.data, all[i].totals[f->amount]);
        }
    buf_free(&labels);
    free(all);
}
