#include "procedures.h"

#include "cluster/pd_client.h"
#include "parts.h"
#include "procedure/apps.h"
#include "procedure/stats.h"

enum figure {
    OVER_REGIONS,
    RUNS,
    SECONDS,
    RUN_SECONDS,
    INSTRUCTIONS,
    BUDGET,
    WAITERS,
    FAILING_TIMERS,
    FIGURES
};

static const struct {
    const char *field; /* in store.procedures */
    struct metric metric;
} figures[FIGURES] = {
    { "over_regions",
      { "flotilla_procedure_over_regions_total", "calls that have used several regions",
        METRIC_COUNTER } },
    { "runs",
      { "flotilla_procedure_runs_total", "runs of the procedure; a call may need several",
        METRIC_COUNTER } },
    { "seconds",
      { "flotilla_procedure_seconds_total", "time of the calls, without that in tx:wait()",
        METRIC_COUNTER } },
    { "run_seconds",
      { "flotilla_procedure_run_seconds_total", "time of the runs", METRIC_COUNTER } },
    { "instructions",
      { "flotilla_procedure_instructions_total", "Lua instructions of each call's longest run",
        METRIC_COUNTER } },
    { "budget",
      { "flotilla_procedure_budget_ratio",
        "the largest part of procedures.instructions that a call of this revision has used",
        METRIC_GAUGE } },
    { "waiters", { "flotilla_procedure_waiters", "calls in tx:wait()", METRIC_GAUGE } },
    { "failing_timers",
      { "flotilla_procedure_failing_timers", "timers whose last run has failed", METRIC_GAUGE } },
};

static double figure_of(const struct node *n, const struct procedure_counts *c, enum figure f)
{
    uint64_t budget = n->config.procedures.instructions;
    uint64_t of_redis = script_app_redis_budget(n->config.memory_bytes).instructions;
    if (script_app_is_builtin(c->name) && budget < of_redis)
        budget = of_redis;
    const double all[FIGURES] = {
        [OVER_REGIONS] = (double)c->over_regions,
        [RUNS] = (double)c->runs,
        [SECONDS] = (double)c->total_us.sum / 1e6,
        [RUN_SECONDS] = (double)c->run_ns / 1e9,
        [INSTRUCTIONS] = (double)c->instructions,
        [BUDGET] = (double)c->instructions_max / (double)budget,
        [WAITERS] = c->waiters,
        [FAILING_TIMERS] = c->failing_timers,
    };
    return all[f];
}

static const char *namespace_of(const struct node *n, const struct procedure_counts *c)
{
    const struct storage_namespace *ns = node_pd_client_namespace_by_id(n->pd_client, c->ns);
    return c->ns == 0 ? "" : ns != NULL ? ns->name : NULL;
}

/* Sets `ret` to the labels of a sample. `code` may be NULL. */
static const char *labels_of(const char *namespace, const struct procedure_counts *c,
                             const char *code, struct buf *ret)
{
    buf_clear(ret);
    metrics_add_label(ret, "namespace", BYTES(namespace));
    metrics_add_label(ret, "procedure", c->name);
    if (code != NULL)
        metrics_add_label(ret, "code", BYTES(code));
    return (const char *)ret->data;
}

void node_procedure_metrics(struct node *n, const struct metrics_sink *s)
{
    static const struct metric calls = { "flotilla_procedure_calls_total",
                                         "calls that have ended on this node, by outcome",
                                         METRIC_COUNTER };
    size_t count;
    struct procedure_counts *const *all = procedure_stats_all(n->parts->procedure_stats, &count);
    struct buf labels = { 0 };
    for (size_t i = 0; i < count; i++) {
        const char *ns = namespace_of(n, all[i]);
        for (unsigned code = 0; code < NODE_CODES && ns != NULL; code++)
            if (all[i]->outcomes[code] > 0 || code == ERR_OK)
                s->sample(s->user, &calls, labels_of(ns, all[i], err_name((err_t)code), &labels),
                          (double)all[i]->outcomes[code]);
    }
    for (enum figure f = 0; f < FIGURES; f++)
        for (size_t i = 0; i < count; i++) {
            const char *ns = namespace_of(n, all[i]);
            if (ns != NULL)
                s->sample(s->user, &figures[f].metric, labels_of(ns, all[i], NULL, &labels),
                          figure_of(n, all[i], f));
        }
    buf_free(&labels);
}

static void put_counts(const struct node *n, const struct procedure_counts *c, struct value *v)
{
    value_put_map(v);
    value_set_text(v, "namespace", namespace_of(n, c));
    value_put_bytes(value_set(v, "procedure"), c->name);
    for (enum figure f = 0; f < FIGURES; f++)
        value_set_number(v, figures[f].field, figure_of(n, c, f));
    value_set_text(v, "error", c->error);
    value_set_number(v, "error_at_ms", (double)c->error_at_ms);
    struct value *outcomes = value_set_map(v, "outcomes");
    for (unsigned code = 0; code < NODE_CODES; code++)
        if (c->outcomes[code] > 0)
            value_set_number(outcomes, err_name((err_t)code), (double)c->outcomes[code]);
    struct value *buckets = value_set_list(v, "buckets");
    for (unsigned b = 0; b < HISTOGRAM_BUCKETS; b++)
        value_put_number(value_add(buckets), (double)c->total_us.buckets[b]);
}

struct revisions {
    struct node *node;
    struct bytes wanted;
    struct value *list;
};

static void add_revision(void *user, const struct storage_namespace *ns)
{
    const struct revisions *r = user;
    struct node_app app;
    if ((r->wanted.len > 0 && !bytes_equal(r->wanted, BYTES(ns->name))) ||
        node_apps_find(r->node->parts->apps, ns->id, &app, NULL) != ERR_OK)
        return;
    struct value *v = value_add_map(r->list);
    value_set_text(v, "namespace", ns->name);
    value_set_number(v, "revision", (double)app.revision);
    value_set_bool(v, "has_tables", script_app_files_have_tables(app.files));
}

void node_procedure_describe(struct node *n, struct bytes namespace, struct value *ret)
{
    size_t count;
    struct procedure_counts *const *all = procedure_stats_all(n->parts->procedure_stats, &count);
    value_put_map(ret);
    struct value *list = value_set_list(ret, "apps");
    node_pd_client_namespaces(n->pd_client, add_revision,
                              &(struct revisions){ n, namespace, list });
    list = value_set(ret, "procedures");
    value_put_list(list);
    for (size_t i = 0; i < count; i++) {
        const char *ns = namespace_of(n, all[i]);
        if (ns != NULL && (namespace.len == 0 || bytes_equal(namespace, BYTES(ns))))
            put_counts(n, all[i], value_add(list));
    }
}
