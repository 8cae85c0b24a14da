#include "top.h"

#include <stdlib.h>

#include "access/access.h"
#include "base/duration.h"
#include "base/must.h"
#include "cluster/pd_client.h"
#include "dispatcher/dispatcher.h"
#include "serving/hot.h"
#include "parts.h"
#include "tenants.h"

static_assert((int)HOT_KEY_BYTES >= PD_PREFIX_MAX, "a cut key has the rights of the whole one");

enum { SAMPLES_MIN = 3 }; /* a key with fewer may have been picked by chance */
enum { GATEWAYS_MAX = 1024 };

/* All items of one key, or all calls of one procedure. */
struct sum {
    const struct hot_item *item; /* one of them; if possible one with a procedure */
    double weights[HOT_USES], run_ns;
    uint32_t samples[HOT_USES];
};

struct viewer {
    const struct node *node;
    const struct pd_user *user;
    struct bytes namespace; /* empty: all */
    double seconds;
};

static const char *namespace_of(const struct viewer *v, const struct hot_item *item)
{
    const struct storage_namespace *ns =
        node_pd_client_namespace_by_id(v->node->pd_client, item->ns);
    return ns != NULL && (v->namespace.len == 0 || bytes_equal(v->namespace, BYTES(ns->name)))
               ? ns->name
               : NULL;
}

/* The rule of `flotilla app status`. */
static bool may_see_procedures(const struct viewer *v, uint32_t ns)
{
    return (v->user->rights & (PD_RIGHT_OPERATE | PD_RIGHT_POLICY)) != 0 ||
           pd_user_may_use_app(v->user, ns, PD_GRANT_PUSH);
}

static bool may_see(const struct viewer *v, const struct hot_item *item)
{
    return namespace_of(v, item) != NULL &&
           (item->use == HOT_CALL ? may_see_procedures(v, item->ns)
                                  : node_access_may_read(v->node, v->user, item->ns, item->key));
}

/* ---- Sums ---- */

static int compare_items(const void *left, const void *right)
{
    const struct hot_item *a = ((const struct sum *)left)->item,
                          *b = ((const struct sum *)right)->item;
    if (a->ns != b->ns)
        return a->ns < b->ns ? -1 : 1;
    return a->key.len + b->key.len > 0 ? bytes_compare(a->key, b->key)
                                       : bytes_compare(a->procedure, b->procedure);
}

static double weight_of(const struct sum *s)
{
    return s->weights[HOT_READ] + s->weights[HOT_WRITE] + s->weights[HOT_CALL];
}

static int compare_weights(const void *left, const void *right)
{
    double a = weight_of(left), b = weight_of(right);
    return a != b ? (a < b) - (a > b) : compare_items(left, right);
}

/* Returns the sums, the heaviest first. The caller frees them. */
static struct sum *add_up(const struct hot *h, size_t *ret)
{
    struct sum *all = NULL;
    size_t count = 0, cap = 0;
    for (int i = 0; i < HOT_SECONDS; i++) {
        for (const struct hot_item *item = h->seconds[i].items; item != NULL; item = item->next) {
            must_grow(all, cap, count + 1);
            all[count++] = (struct sum){ .item = item };
        }
    }
    *ret = 0;
    if (count == 0)
        return NULL;
    qsort(all, count, sizeof *all, compare_items);
    for (size_t i = 0; i < count; i++) {
        const struct hot_item *item = all[i].item;
        *ret += *ret == 0 || compare_items(&all[*ret - 1], &all[i]) != 0;
        struct sum *sum = &all[*ret - 1];
        if (weight_of(sum) == 0 || sum->item->procedure.len == 0)
            sum->item = item;
        sum->weights[item->use] += item->weight;
        sum->samples[item->use]++;
        sum->run_ns += item->weight * (double)item->run_ns;
    }
    qsort(all, *ret, sizeof *all, compare_weights);
    return all;
}

static bool is_reliable(const struct sum *s)
{
    uint32_t reads = s->samples[HOT_READ], writes = s->samples[HOT_WRITE];
    bool is_exact = weight_of(s) == reads + writes;
    return is_exact || reads >= SAMPLES_MIN || writes >= SAMPLES_MIN;
}

/* ---- Rows ---- */

static void put_row(const struct viewer *v, const struct sum *s, struct value *row)
{
    const struct hot_item *item = s->item;
    value_put_map(row);
    value_set_text(row, "namespace", namespace_of(v, item));
    if (item->procedure.len > 0 && may_see_procedures(v, item->ns))
        value_put_bytes(value_set(row, "procedure"), item->procedure);
    if (item->use == HOT_CALL) {
        value_set_number(row, "calls_per_s", s->weights[HOT_CALL] / v->seconds);
        value_set_number(row, "run_ms_per_s", s->run_ns / MS / v->seconds);
        return;
    }
    value_put_bytes(value_set(row, "key"), item->key);
    value_set_number(row, "reads_per_s", s->weights[HOT_READ] / v->seconds);
    value_set_number(row, "writes_per_s", s->weights[HOT_WRITE] / v->seconds);
}

/* For a tenant, or a key of a gateway. */
static bool may_see_row(const struct viewer *v, const struct value *row)
{
    struct storage_namespace ns;
    struct bytes key = value_get_bytes(row, "key", BYTES(""));
    if (value_get(row, "user") != NULL)
        return (v->user->rights & (PD_RIGHT_ADMIN | PD_RIGHT_OPERATE | PD_RIGHT_POLICY)) != 0 ||
               bytes_equal(v->user->name, value_get_bytes(row, "user", BYTES("?")));
    return node_pd_client_namespace_by_name(v->node->pd_client,
                                            value_get_bytes(row, "namespace", BYTES("")), &ns) &&
           may_see(v, &(struct hot_item){ .ns = ns.id, key.len > 0 ? HOT_READ : HOT_CALL, key });
}

/* Removes the rows that the viewer may not see from all lists of a node's report. */
static void hide_rows(const struct viewer *v, struct value *report)
{
    for (struct value *list = report->items; list < report->items + report->count; list++)
        for (size_t i = list->kind == VALUE_LIST ? list->count : 0; i-- > 0;)
            if (!may_see_row(v, &list->items[i])) {
                value_put_nil(&list->items[i]);
                list->items[i] = list->items[--list->count];
            }
}

void node_top_describe(struct node *n, const struct value *arguments, struct value *ret)
{
    const struct hot *h = n->calls.hot;
    uint64_t ns = env_now(n->env) - h->seconds[(h->ticks + 1) % HOT_SECONDS].began;
    struct viewer v = { n, node_access_user_of(n, arguments),
                        value_get_bytes(arguments, "namespace", BYTES("")),
                        ns > SECOND ? (double)ns / SECOND : 1 };
    struct value keys = { .kind = VALUE_LIST }, procedures = { .kind = VALUE_LIST };
    size_t count;
    struct sum *sums = add_up(h, &count);
    for (size_t i = 0; i < count; i++) {
        struct value *list = sums[i].item->use == HOT_CALL ? &procedures : &keys;
        if (list->count < TOP_ROWS && (list == &procedures || is_reliable(&sums[i])) &&
            may_see(&v, sums[i].item))
            put_row(&v, &sums[i], value_add(list));
    }
    free(sums);
    value_put_map(ret);
    value_set_u64(ret, "id", n->node_id);
    value_set_number(ret, "at_s", (double)env_now(n->env) / SECOND);
    node_tenants_describe(n, TENANT_NAMESPACE, value_set(ret, "namespaces"));
    node_tenants_describe(n, TENANT_USER, value_set(ret, "users"));
    hide_rows(&v, ret);
    *value_set(ret, "keys") = keys;
    *value_set(ret, "procedures") = procedures;
    struct value *gateways = value_set_list(ret, "gateways"), *reports = &n->parts->top.reports;
    for (size_t i = 0; reports->kind == VALUE_MAP && i < reports->count; i++) {
        value_put_copy(value_add(gateways), &reports->items[i]);
        hide_rows(&v, &gateways->items[i]);
    }
}

/* ---- Reports of gateways ---- */

/* The command "gateway.top". A full table is emptied: the gateways that still run report again in a second. */
NODE_CLUSTER_COMMAND(gateway_top)
{
    (void)ret, (void)durable;
    struct value *reports = &n->parts->top.reports;
    uint64_t id = value_get_u64(arguments, "id", 0);
    if (id == 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "the report lacks the id of its gateway");
    if (reports->kind != VALUE_MAP || reports->count == GATEWAYS_MAX)
        value_put_map(reports);
    value_put_copy(value_set_bytes(reports, bytes_from(&id, sizeof id)), arguments);
    return ERR_OK;
}

static void report_sent(struct node_cluster_request *request)
{
    value_free(request->result);
    request->done = NULL;
}

void node_top_tick(struct node *n)
{
    struct node_cluster_request *request = &n->parts->top.request;
    struct value report = { 0 };
    tally_tick(n->calls.by_namespace);
    tally_tick(&n->calls.by_user);
    if (!pd_is_leader(n->pd))
        value_put_nil(&n->parts->top.reports);
    if (!config_is_gateway(&n->config) || request->done != NULL || n->state != NODE_SERVING)
        return;
    node_top_describe(n, /* with all rights */ NULL, &report);
    *request = (struct node_cluster_request){ .done = report_sent };
    node_cluster_run(n, "gateway.top", &report, request);
    value_put_nil(&report);
}
