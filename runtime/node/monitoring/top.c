#include "top.h"

#include <stdlib.h>

#include "access/access.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "cluster/pd_client.h"
#include "dispatcher/dispatcher.h"
#include "hot.h"
#include "parts.h"
#include "tenants.h"

_Static_assert((int)HOT_KEY_BYTES >= PD_PREFIX_MAX, "a cut key has the rights of the whole one");

enum { SAMPLES_MIN = 3 }; /* a key with fewer may have been picked by chance */
enum { GATEWAYS_MAX = 256, REPORT_LASTS_S = 3 };

struct node_top {
    struct node_cluster_request request; /* with the report of this gateway */
    bool is_sending;
    struct report {
        struct value lists; /* with the gateway's `id`; nil: the place is free */
        uint64_t until;     /* env_now() */
    } reports[GATEWAYS_MAX];
};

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

/* Copies what the viewer may see of the list `name`. */
static void copy_rows(const struct viewer *v, const struct value *from, const char *name,
                      struct value *to)
{
    const struct value *rows = value_get(from, name);
    struct value *list = value_set_list(to, name);
    for (size_t i = 0; rows != NULL && rows->kind == VALUE_LIST && i < rows->count; i++)
        if (list->count < TOP_ROWS && may_see_row(v, &rows->items[i]))
            value_put_copy(value_add(list), &rows->items[i]);
}

static void put_tenants_and_gateways(struct node *n, const struct viewer *v, struct value *ret)
{
    struct value own = { .kind = VALUE_MAP, .items = NULL };
    node_tenants_describe(n, TENANT_NAMESPACE, value_set(&own, "namespaces"));
    node_tenants_describe(n, TENANT_USER, value_set(&own, "users"));
    copy_rows(v, &own, "namespaces", ret);
    copy_rows(v, &own, "users", ret);
    value_put_nil(&own);
    struct value *gateways = value_set_list(ret, "gateways");
    for (size_t i = 0; i < GATEWAYS_MAX && pd_is_leader(n->pd); i++) {
        const struct value *lists = &n->parts->top->reports[i].lists;
        if (lists->kind == VALUE_NIL)
            continue;
        struct value *gateway = value_add_map(gateways);
        value_set_u64(gateway, "id", value_get_u64(lists, "id", 0));
        copy_rows(v, lists, "keys", gateway);
        copy_rows(v, lists, "namespaces", gateway);
        copy_rows(v, lists, "users", gateway);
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
    *value_set(ret, "keys") = keys;
    *value_set(ret, "procedures") = procedures;
    put_tenants_and_gateways(n, &v, ret);
}

/* ---- Reports of gateways ---- */

/* The command "gateway.top". The report replaces that gateway's last one, or else the oldest. */
NODE_CLUSTER_COMMAND(gateway_top)
{
    (void)ret, (void)durable, (void)e;
    struct report *all = n->parts->top->reports, *place = all;
    uint64_t id = value_get_u64(arguments, "id", 0);
    for (size_t i = 0; i < GATEWAYS_MAX && value_get_u64(&place->lists, "id", 0) != id; i++)
        if (all[i].until < place->until || value_get_u64(&all[i].lists, "id", 0) == id)
            place = &all[i];
    value_put_copy(&place->lists, arguments);
    place->until = env_now(n->env) + REPORT_LASTS_S * SECOND;
    return ERR_OK;
}

static void report_sent(struct node_cluster_request *request)
{
    container_of(request, struct node_top, request)->is_sending = false;
    value_free(request->result);
}

void node_top_tick(struct node *n)
{
    struct node_top *t = n->parts->top;
    struct value lists = { 0 };
    uint64_t now = env_now(n->env);
    tally_tick(&n->calls.by_user, now);
    for (struct report *r = t->reports; r < t->reports + GATEWAYS_MAX; r++)
        if (r->lists.kind != VALUE_NIL && r->until < now)
            value_put_nil(&r->lists);
    if (!config_is_gateway(&n->config) || t->is_sending || n->state != NODE_SERVING)
        return;
    node_top_describe(n, /* with all rights */ NULL, &lists);
    value_set_u64(&lists, "id", n->node_id);
    t->is_sending = value_get(&lists, "namespaces")->count + value_get(&lists, "users")->count > 0;
    if (t->is_sending)
        node_cluster_run(n, "gateway.top", &lists, &t->request);
    value_put_nil(&lists);
}

struct node_top *node_top_new(struct node *n)
{
    struct node_top *t = must_calloc(1, sizeof *t);
    t->request.done = report_sent;
    n->calls.by_namespace = region_tally(n->regions);
    tally_init(&n->calls.by_user, n->calls.by_namespace->rows.seed, env_now(n->env));
    return t;
}

void node_top_free(struct node *n)
{
    for (size_t i = 0; n->parts->top != NULL && i < GATEWAYS_MAX; i++)
        value_put_nil(&n->parts->top->reports[i].lists);
    tally_free(&n->calls.by_user);
    free(n->parts->top);
}
