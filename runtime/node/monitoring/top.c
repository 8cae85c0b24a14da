#include "top.h"

#include <stdlib.h>

#include "access/access.h"
#include "base/duration.h"
#include "base/must.h"
#include "cluster/pd_client.h"
#include "hot.h"
#include "node_int.h"

_Static_assert((int)HOT_KEY_BYTES >= PD_PREFIX_MAX, "a cut key has the rights of the whole one");

enum { SAMPLES_MIN = 3 }; /* a key with fewer may have been picked by chance */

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
}
