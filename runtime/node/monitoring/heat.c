#include "heat.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/duration.h"
#include "base/hlc.h"
#include "base/must.h"
#include "base/pb.h"
#include "commands/cluster_commands.h"
#include "decode/message.h"
#include "hot.h"
#include "parts.h"
#include "proto/storepb.h"

#define STEP_NS (HEAT_STEP_MS * MS)
/* interval between a node's requests while it has no column */
#define RETRY_NS (2 * SECOND)
static const double rate_scale = 1000; /* rates are sent as operations per 1000 seconds */

struct node_heat {
    struct node *node;
    struct column {
        uint64_t at_ms;
        struct buf bytes;
    } columns[HEAT_COLUMNS]; /* a ring: the oldest one is replaced */
    size_t count;            /* columns that were ever added */
    size_t shown;            /* `count` at the last node_heat_if_changed() */
    struct node_cluster_request request;
    struct value *arguments;
    uint64_t next_request; /* env_now() before which no columns are requested */
    bool asking, stopped;
};

/* ---- Columns ------------------------------------------------------------------------------ */

void heat_put_column(struct buf *out, uint64_t at_ms, const struct heat_band *bands, size_t count)
{
    struct arena arena = { 0 };
    PbHeatColumn *column = PB(HeatColumn, .at_ms = at_ms);
    for (const struct heat_band *b = bands; b < bands + count; b++)
        PB_ADD(&arena, column, bands,
               PB_NEW(&arena, HeatBand, .start = to_pb(b->start),
                      .reads = (uint64_t)(b->reads_per_s * rate_scale),
                      .writes = (uint64_t)(b->writes_per_s * rate_scale),
                      .bytes = (uint64_t)b->bytes));
    PB_ENCODE(out, PB(Heat, .n_columns = 1, .columns = &column));
    arena_free(&arena);
}

size_t heat_next_column(struct bytes *in, struct arena *arena, uint64_t *at_ms,
                        struct heat_band bands[HEAT_BANDS])
{
    struct pb_field f;
    const PbHeatColumn *column =
        pb_next(in, &f) ? PB_DECODE(HeatColumn, f.bytes, arena, NULL) : NULL;
    size_t count = 0;
    for (; column != NULL && count < column->n_bands && count < HEAT_BANDS; count++) {
        const PbHeatBand *b = column->bands[count];
        bands[count] = (struct heat_band){ from_pb(b->start), (double)b->reads / rate_scale,
                                           (double)b->writes / rate_scale, (double)b->bytes };
        *at_ms = column->at_ms;
    }
    return count;
}

/* Think of the items as segments of a line, each as long as its weight. The line is cut into `groups` equal parts, and
 * an item belongs to the part that has its midpoint. A heavy item covers that whole part, so it is alone there. */
size_t heat_group(double weight_before, double weight, double total_weight, size_t groups)
{
    size_t group = total_weight > 0
                       ? (size_t)((weight_before + weight / 2) / total_weight * (double)groups)
                       : 0;
    return group < groups ? group : groups - 1;
}

/* ---- The PD leader ------------------------------------------------------------------------ */

/* Returns the load and size of all regions together. */
static struct heat_band sum_of(const struct pd_view *view)
{
    struct heat_band sum = { 0 };
    for (size_t i = 0; i < view->region_count; i++) {
        sum.reads_per_s += view->regions[i].reads_per_s;
        sum.writes_per_s += view->regions[i].writes_per_s;
        sum.bytes += (double)view->regions[i].approx_bytes;
    }
    return sum;
}

static double share(double part, double whole)
{
    return whole > 0 ? part / whole : 0;
}

/* Fills the bands of a column, and returns their number. If there are more than HEAT_BANDS regions, neighbours share
 * bands. A region with much load or data has a large weight, so it keeps a band of its own. */
static size_t make_bands(const struct pd_view *view, struct heat_band bands[HEAT_BANDS])
{
    struct heat_band sum = sum_of(view);
    /* A region's weight is the sum of four shares: 1/region_count, and its share of all reads, writes and bytes. Over
     * all regions each share adds up to 1, or to 0 if there are no reads, no writes or no bytes. */
    double total_weight = 1 + (sum.reads_per_s > 0) + (sum.writes_per_s > 0) + (sum.bytes > 0),
           weight_before = 0;
    size_t count = 0, last_group = 0;
    for (size_t i = 0; i < view->region_count; i++) {
        const struct pd_region_view *r = &view->regions[i];
        double weight = 1.0 / (double)view->region_count + share(r->reads_per_s, sum.reads_per_s) +
                        share(r->writes_per_s, sum.writes_per_s) +
                        share((double)r->approx_bytes, sum.bytes);
        size_t group = view->region_count <= HEAT_BANDS
                           ? i
                           : heat_group(weight_before, weight, total_weight, HEAT_BANDS);
        if (count == 0 || group != last_group) {
            size_t len = r->start_key.len < HEAT_KEY_MAX ? r->start_key.len : HEAT_KEY_MAX;
            bands[count++] = (struct heat_band){ .start = bytes_from(r->start_key.data, len) };
        }
        last_group = group;
        weight_before += weight;
        struct heat_band *b = &bands[count - 1];
        b->reads_per_s += r->reads_per_s;
        b->writes_per_s += r->writes_per_s;
        b->bytes += (double)r->approx_bytes;
    }
    return count;
}

static struct column *newest(struct node_heat *h)
{
    return h->count > 0 ? &h->columns[(h->count - 1) % HEAT_COLUMNS] : NULL;
}

static void add_column(struct node_heat *h, uint64_t at_ms, const struct heat_band *bands,
                       size_t count)
{
    struct column *c = &h->columns[h->count++ % HEAT_COLUMNS];
    buf_clear(&c->bytes);
    c->at_ms = at_ms;
    heat_put_column(&c->bytes, at_ms, bands, count);
}

/* Adds a column of the present load, unless this half minute has one. */
static void add_column_if_due(struct node_heat *h)
{
    struct pd_view view;
    struct heat_band bands[HEAT_BANDS];
    struct err e = { 0 };
    uint64_t now_ms = hlc_physical(region_hlc(h->node->regions));
    if (h->count > 0 && now_ms / HEAT_STEP_MS <= newest(h)->at_ms / HEAT_STEP_MS)
        return;
    /* a new PD leader first waits for the reports of all stores */
    if (pd_get_recent_view(h->node->pd, &view, &e) == ERR_OK && view.session_ms >= PD_REPORTS_MS)
        add_column(h, now_ms, bands, make_bands(&view, bands));
}

/* Returns the columns after `since_ms`, the oldest first. */
static struct buf columns_since(const struct node_heat *h, uint64_t since_ms)
{
    struct buf all = { 0 };
    size_t first = h->count > HEAT_COLUMNS ? h->count - HEAT_COLUMNS : 0;
    for (size_t i = first; i < h->count; i++) {
        const struct column *c = &h->columns[i % HEAT_COLUMNS];
        if (c->at_ms > since_ms && buf_append(&all, buf_bytes(&c->bytes)) != ERR_OK)
            break; /* no memory: the rest is missing until the next call */
    }
    return all;
}

/* The command "cluster.heat": returns the columns after `since_ms`. */
NODE_CLUSTER_COMMAND(heat)
{
    struct buf all = columns_since(n->parts->heat, value_get_u64(arguments, "since_ms", 0));
    (void)durable, (void)e;
    value_put_bytes(ret, buf_bytes(&all));
    buf_free(&all);
    return ERR_OK;
}

/* ---- Other nodes -------------------------------------------------------------------------- */

/* Adds the columns of the response that are newer than those of this node. */
static void column_request_done(struct node_cluster_request *request)
{
    struct node_heat *h = container_of(request, struct node_heat, request);
    struct heat_band bands[HEAT_BANDS];
    uint64_t at_ms;
    size_t count;
    struct arena arena = { 0 };
    h->asking = false;
    if (request->rc == ERR_OK && !h->stopped && request->result->kind == VALUE_BYTES) {
        struct bytes in = buf_bytes(&request->result->bytes);
        while ((count = heat_next_column(&in, &arena, &at_ms, bands)) > 0)
            if (h->count == 0 || at_ms > newest(h)->at_ms)
                add_column(h, at_ms, bands, count);
    }
    arena_free(&arena);
    value_free(request->result);
}

/* Requests new columns from the PD leader. Only nodes with a web page do so, and at random times, so that the PD leader
 * need not answer all of them at once. */
static void request_columns(struct node_heat *h)
{
    uint64_t now = env_now(h->node->env);
    if (h->asking || now < h->next_request || h->node->config.http.address[0] == '\0')
        return;
    h->next_request =
        now + (h->count == 0 ? RETRY_NS : STEP_NS / 2 + env_random_u64(h->node->env) % STEP_NS);
    h->asking = true;
    value_put_map(h->arguments);
    value_set_u64(h->arguments, "since_ms", h->count > 0 ? newest(h)->at_ms : 0);
    node_cluster_run(h->node, "cluster.heat", h->arguments, &h->request);
}

void node_heat_tick(struct node_heat *h)
{
    hot_tick(h->node->calls.hot, env_now(h->node->env));
    if (h->stopped || h->node->state != NODE_SERVING)
        return;
    if (pd_is_leader(h->node->pd))
        add_column_if_due(h);
    else
        request_columns(h);
}

/* ---- The web page ------------------------------------------------------------------------- */

struct value *node_heat_if_changed(struct node_heat *h)
{
    if (h->count == h->shown)
        return NULL;
    struct buf all = columns_since(h, /* since_ms */ 0);
    struct value *v = value_new(VALUE_NIL);
    value_put_bytes(v, buf_bytes(&all));
    buf_free(&all);
    h->shown = h->count;
    return v;
}

/* ---- Opening and closing ------------------------------------------------------------------ */

struct node_heat *node_heat_new(struct node *n)
{
    struct node_heat *h = must_calloc(1, sizeof *h);
    h->node = n;
    n->calls.hot = hot_new(env_now(n->env));
    h->arguments = value_new(VALUE_MAP);
    h->request.done = column_request_done;
    return h;
}

void node_heat_stop(struct node_heat *h)
{
    if (h != NULL)
        h->stopped = true;
}

void node_heat_free(struct node_heat *h)
{
    if (h == NULL)
        return;
    for (size_t i = 0; i < HEAT_COLUMNS; i++)
        buf_free(&h->columns[i].bytes);
    value_free(h->arguments);
    hot_free(h->node->calls.hot);
    free(h);
}
