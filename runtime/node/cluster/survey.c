#include "survey.h"

#include "base/codec.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "base/pb.h"
#include "decode/message.h"
#include "fields/pdpb.h"
#include "net/status.h"
#include "node_int.h"
#include "other_stores.h"
#include "proto/pdpb.h"
#include "reports.h"

#define ROUND_NS   (500 * MS)
#define TIMEOUT_NS (5 * SECOND)
enum { PAGE_BYTES = 32 << 10, LIST_BYTES_MAX = 64 << 20 };

struct claims {
    uint64_t version;   /* 0: there is no list */
    struct buf reports; /* one after the other, in the order of their keys */
    uint32_t *ends;     /* of each in `reports` */
    uint32_t count, cap;
};

struct source {
    struct node_survey *owner;
    uint64_t store;
    struct claims whole, arriving;
    struct net_peer_call call;
    bool is_asked;
};

struct node_survey {
    struct node *node;
    struct map sources; /* by store; empty while the PD leader answers */
    struct env_timer timer;
};

/* ---- Answering ---- */

/* Changes whenever this store gains or loses a leadership, or a range changes. */
static uint64_t version_of_list(const struct node *n)
{
    const struct region_stats *s = region_stats(n->regions);
    uint64_t counts[] = { storage_starts(n->store)->count, s->elections, s->leaders, s->splits,
                          s->merges };
    return map_hash_bytes(bytes_from(counts, sizeof counts), /* seed */ 0) | 1;
}

struct page {
    struct bytes start;
    struct buf reply;
    bool is_full;
};

static void add_if_led(void *user, const struct region_info *info)
{
    struct page *p = user;
    struct pd_report report;
    if (!info->leads || p->is_full || bytes_compare(info->start, p->start) < 0)
        return;
    p->is_full = p->reply.len > PAGE_BYTES;
    if (p->is_full) {
        pb_append_bytes(&p->reply, PB_LED_REGIONS_RESPONSE_NEXT, info->start);
        return;
    }
    struct buf region = { 0 };
    node_reports_fill(info, &report);
    pd_report_put_region(&region, &report.region);
    pb_append_head(&p->reply, PB_LED_REGIONS_RESPONSE_REGIONS,
                   pb_item_size(PB_REGION_REPORT_REGION, region.len) +
                       pb_u64_size(PB_REGION_REPORT_TERM, info->term) +
                       pb_u64_size(PB_REGION_REPORT_PEER, info->peer_id));
    pb_append_item(&p->reply, PB_REGION_REPORT_REGION, buf_bytes(&region));
    pb_append_u64(&p->reply, PB_REGION_REPORT_TERM, info->term);
    pb_append_u64(&p->reply, PB_REGION_REPORT_PEER, info->peer_id);
    buf_free(&region);
}

static void handle_request(void *self, const struct node_call *call)
{
    struct node *n = ((struct node_survey *)self)->node;
    struct arena arena = { 0 };
    const PbLedRegionsRequest *q = PB_DECODE(LedRegionsRequest, call->request->body, &arena, NULL);
    if (q == NULL) {
        node_call_fail(call, ERR_INVALID_ARGUMENT, "the request is malformed", /* backoff_ms */ 0);
    } else {
        struct page p = { .start = from_pb(q->start) };
        uint64_t version = version_of_list(n);
        node_put_status(&p.reply, PB_LED_REGIONS_RESPONSE_STATUS, ERR_OK, BYTES(""), 0);
        pb_append_fixed64(&p.reply, PB_LED_REGIONS_RESPONSE_VERSION, version);
        if (version != q->known)
            region_each(n->regions, add_if_led, &p);
        node_call_reply(call, ERR_OK, &p.reply);
        buf_free(&p.reply);
    }
    arena_free(&arena);
}

/* ---- Asking ---- */

static void claims_free(struct claims *c)
{
    buf_free(&c->reports);
    free(c->ends);
    *c = (struct claims){ 0 };
}

static void page_arrived(struct net_peer_call *call, err_t rc, struct bytes response);

static void ask(struct source *from, struct bytes start)
{
    struct node *n = from->owner->node;
    struct buf body = { 0 };
    PB_ENCODE(&body, PB(LedRegionsRequest, .known = from->whole.version, .start = to_pb(start)));
    from->call = (struct net_peer_call){ .method = NET_LED_REGIONS,
                                         .body = buf_bytes(&body),
                                         .deadline = env_now(n->env) + TIMEOUT_NS,
                                         .impatient = true,
                                         .done = page_arrived };
    from->is_asked = true;
    net_peers_call(n->peers, from->store, &from->call);
    buf_free(&body);
}

/* A list keeps the version of its first page. So if it has changed meanwhile, the next round gets it again. */
static void page_arrived(struct net_peer_call *call, err_t rc, struct bytes response)
{
    struct source *from = container_of(call, struct source, call);
    struct claims *c = &from->arriving;
    struct bytes next = BYTES("");
    uint64_t version = 0;
    struct pd_report report;
    from->is_asked = false;
    rc = rc == ERR_OK ? net_status_of(response).code : rc;
    for (struct pb_field f; rc == ERR_OK && pb_next(&response, &f);) {
        version = f.number == PB_LED_REGIONS_RESPONSE_VERSION ? f.value : version;
        next = f.number == PB_LED_REGIONS_RESPONSE_NEXT ? f.bytes : next;
        if (f.number != PB_LED_REGIONS_RESPONSE_REGIONS)
            continue;
        rc = c->reports.len < LIST_BYTES_MAX ? pd_report_read(f.bytes, &report, NULL)
                                             : ERR_TOO_LARGE;
        must_append(&c->reports, f.bytes);
        must_grow(c->ends, c->cap, c->count + 1);
        c->ends[c->count++] = (uint32_t)c->reports.len;
    }
    c->version = c->version != 0 ? c->version : version;
    if (rc != ERR_OK || version == from->whole.version) {
        claims_free(c);
    } else if (next.len > 0) {
        ask(from, next);
    } else {
        claims_free(&from->whole);
        from->whole = *c;
        *c = (struct claims){ 0 };
    }
}

static void drop_sources(struct node_survey *s)
{
    map_for_each(entry, &s->sources) {
        struct source *from = entry->value;
        if (from->is_asked)
            (void)!net_peers_cancel(&from->call);
        claims_free(&from->whole);
        claims_free(&from->arriving);
        free(from);
    }
    map_clear(&s->sources);
}

static void begin_round(struct env_timer *timer)
{
    struct node_survey *s = container_of(timer, struct node_survey, timer);
    struct node *n = s->node;
    const struct pd_metadata *m = node_pd_client_metadata(n->pd_client);
    env_timer_start(n->env, &s->timer, ROUND_NS);
    if (node_pd_client_has_heard(n->pd_client) && !node_stores_may_be_cut_off(n)) {
        drop_sources(s);
        return;
    }
    for (const struct pd_store *store = m->stores; store < m->stores + m->store_count; store++) {
        struct source *from = map_get_u64(&s->sources, store->id);
        if (store->id == n->node_id || store->desired_state == PD_STORE_REMOVED)
            continue;
        if (from == NULL) {
            from = must_malloc(sizeof *from);
            *from = (struct source){ .owner = s, .store = store->id };
            must(map_put_u64(&s->sources, store->id, from, NULL));
        }
        if (!from->is_asked)
            ask(from, BYTES(""));
    }
}

/* ---- Lookup ---- */

static void read_claim(const struct source *from, uint32_t i, struct pd_report *ret)
{
    const struct claims *c = &from->whole;
    uint32_t begin = i > 0 ? c->ends[i - 1] : 0;
    must(pd_report_read(bytes_from(c->reports.data + begin, c->ends[i] - begin), ret, NULL));
    ret->region.leader_store = from->store;
}

/* Finds the store's first region that ends after `key`. */
static bool find_from(const struct source *from, struct bytes key, struct pd_report *ret)
{
    uint32_t low = 0, high = from->whole.count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        read_claim(from, middle, ret);
        if (!ret->region.end_unbounded && bytes_compare(ret->region.end_key, key) <= 0)
            low = middle + 1;
        else
            high = middle;
    }
    if (low < from->whole.count)
        read_claim(from, low, ret);
    return low < from->whole.count;
}

bool node_survey_find(const struct node_survey *s, struct bytes key, struct pd_report *ret)
{
    const struct source *best = NULL;
    uint64_t version = 0, term = 0;
    if (s == NULL || s->sources.count == 0)
        return false;
    map_for_each(entry, &s->sources) {
        if (!find_from(entry->value, key, ret) || bytes_compare(ret->region.start_key, key) > 0)
            continue;
        if (ret->region.version != version ? ret->region.version > version : ret->term > term) {
            best = entry->value;
            version = ret->region.version;
            term = ret->term;
        }
    }
    return best != NULL && find_from(best, key, ret);
}

bool node_survey_find_in(const struct node_survey *s, uint32_t ns, struct pd_report *ret)
{
    uint8_t start[4];
    store_u32_be(start, ns);
    if (s == NULL)
        return false;
    map_for_each(entry, &s->sources) {
        const struct source *from = entry->value;
        if (node_stores_is_in_reach(s->node, from->store) &&
            find_from(from, bytes_from(start, sizeof start), ret) &&
            storage_key_compare(ns + 1, BYTES(""), ret->region.start_key) > 0)
            return true;
    }
    return false;
}

/* ---- Opening and closing ---- */

static const struct node_method methods[] = {
    NODE_METHOD(NET_LED_REGIONS, "LedRegions", handle_request, NEEDS_NODE, GATEWAY_ALLOWED,
                REPEAT_SAFE, AUDIT_NEVER),
};

struct node_survey *node_survey_new(struct node *n)
{
    struct node_survey *s = must_malloc(sizeof *s);
    *s = (struct node_survey){ .node = n, .timer.fire = begin_round };
    map_init(&s->sources, n->node_id);
    NODE_CALLS_ADD(&n->calls, methods, s);
    env_timer_start(n->env, &s->timer, ROUND_NS);
    return s;
}

void node_survey_stop(struct node_survey *s)
{
    if (s == NULL)
        return;
    env_timer_stop(s->node->env, &s->timer);
    drop_sources(s);
}

void node_survey_free(struct node_survey *s)
{
    if (s != NULL)
        map_free(&s->sources);
    free(s);
}
