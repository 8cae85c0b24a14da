/* Estimates the keys of the regions that this store leads, for INFO. No write pays for that.
 *
 *   INFO on any node --> a job counts the heads in some pages of each region that has changed --> their sums
 *
 * A region counts with its last complete pass. During the first one, the rows that it has seen stand for all.
 * The jobs share CENSUS_ROWS_PER_S, so a small database is exact, and a large one takes many questions for a pass. */
#include "redis_int.h"

#include "base/codec.h"
#include "base/hlc.h"
#include "base/pb.h"
#include "fields/storepb.h"
#include "storage/state.h"

enum {
    CENSUS_ROWS_PER_S = 10000,
    CENSUS_ROWS = 100000, /* of one job */
    PAGE_ROWS = 512,
    ROW_BYTES = 512, /* so many cost as much as a row */
    REGION_ROWS = 4, /* a look at a region costs as much */
};

struct count {
    uint64_t keys, expires; /* the second: those that have an expiry */
    double ends_ms;         /* the sum of these times */
};

/* The keys of one namespace in one region, while its range stays the same. */
struct key_count {
    struct list link;
    struct tally_id {
        uint64_t region, version, ns;
    } id;
    struct buf start, end, next; /* `end` empty: none */
    uint64_t seen_at, region_rows;
    raft_index applied; /* when the last pass began */
    bool is_counting, has_last;
    uint64_t rows; /* of this pass, as region_info.keys counts them */
    struct count now, last;
};

/* While the job runs, the loop uses only `sums` and `is_running`. */
struct redis_census {
    struct node *node;
    struct map by_id;
    struct list tallies; /* the next one to get a page is first */
    int64_t credit;      /* rows */
    uint64_t looked_at, looks, now_ms;
    struct env_lane *lane;
    struct env_job job;
    bool is_running;
    struct buf sums; /* PubSubResponse.counts */
};

/* ---- Counting, in the lane ---- */

/* Returns when a head expires; 0: never. */
static uint64_t end_of(const struct txn_row *row)
{
    return script_app_head_is_plain(row->value) ? hlc_physical(row->expires)
                                                : script_app_head_decode(row->value).expires_ms;
}

static err_t count_row(void *census, struct bytes key, uint64_t version, struct bytes stored)
{
    struct redis_census *c = census;
    struct key_count *t = container_of(c->tallies.prev, struct key_count, link);
    struct txn_row row;
    c->credit -= 1 + (int64_t)stored.len / ROW_BYTES;
    if (!txn_row_decode(version, stored, &row))
        return ERR_OK;
    t->rows += 1 + txn_row_has_side(&row);
    uint64_t end_ms = end_of(&row);
    if (row.live && script_app_head_length(key) == key.len && (end_ms == 0 || end_ms > c->now_ms)) {
        t->now.keys++;
        t->now.expires += end_ms != 0;
        t->now.ends_ms += (double)end_ms;
    }
    return ERR_OK;
}

/* A page that ends among the elements of a key goes on behind that key. */
static void count_page(struct redis_census *c, struct key_count *t)
{
    struct storage_scan scan = { .cas = true,
                                 .ns = (uint32_t)t->id.ns,
                                 .start = buf_bytes(&t->next),
                                 .end = t->end.len > 0 ? buf_bytes(&t->end) : (struct bytes){ 0 },
                                 .limit = PAGE_ROWS,
                                 .limit_bytes = PAGE_ROWS * ROW_BYTES };
    struct buf next = { 0 };
    bool more = false;
    c->credit -= REGION_ROWS;
    err_t rc = storage_scan(c->node->store, &scan, count_row, c, &more, &next, &(struct err){ 0 });
    size_t head_length = script_app_head_length(buf_bytes(&next));
    if (head_length > 0 && head_length < next.len)
        next.data[(next.len = head_length) - 1] = 1;
    buf_free(&t->next);
    t->next = next;
    t->is_counting =
        rc == ERR_OK && more && (t->end.len == 0 || bytes_compare(buf_bytes(&next), scan.end) < 0);
    if (rc == ERR_OK && !t->is_counting) {
        t->last = t->now;
        t->has_last = true;
    }
}

static void count_pages(struct env_job *job)
{
    struct redis_census *c = container_of(job, struct redis_census, job);
    for (size_t idle = 0; c->credit > 0 && idle < c->by_id.count;) {
        struct key_count *t = container_of(list_pop_front(&c->tallies), struct key_count, link);
        list_push_back(&c->tallies, &t->link);
        idle = t->is_counting ? 0 : idle + 1;
        if (t->is_counting)
            count_page(c, t);
    }
}

/* ---- On the loop ---- */

static void add_up(struct redis_census *c)
{
    const struct pd_metadata *m = node_pd_client_metadata(c->node->pd_client);
    struct count *sums = must_calloc(m->namespace_count + 1, sizeof *sums);
    struct buf item = { 0 };
    list_for_each(node, &c->tallies) {
        const struct key_count *t = container_of(node, struct key_count, link);
        const struct storage_namespace *ns = pd_metadata_find_namespace(m, (uint32_t)t->id.ns);
        struct count *sum = &sums[ns != NULL ? (size_t)(ns - m->namespaces) : m->namespace_count];
        const struct count *its = t->has_last ? &t->last : &t->now;
        bool is_sample = !t->has_last && t->rows > 0 && t->region_rows > t->rows;
        double factor = is_sample ? (double)t->region_rows / (double)t->rows : 1;
        uint64_t expires = (uint64_t)(factor * (double)its->expires);
        sum->keys += (uint64_t)(factor * (double)its->keys);
        sum->expires += expires;
        sum->ends_ms += expires > 0 ? its->ends_ms / (double)its->expires * (double)expires : 0;
    }
    buf_clear(&c->sums);
    for (size_t i = 0; i < m->namespace_count; i++) {
        double ttl_ms =
            sums[i].ends_ms / (double)(sums[i].expires + !sums[i].expires) - (double)c->now_ms;
        if (sums[i].keys == 0)
            continue;
        buf_clear(&item);
        pb_append_u64(&item, PB_KEY_COUNT_NAMESPACE_ID, m->namespaces[i].id);
        pb_append_u64(&item, PB_KEY_COUNT_KEYS, sums[i].keys);
        pb_append_u64(&item, PB_KEY_COUNT_EXPIRES, sums[i].expires);
        pb_append_u64(&item, PB_KEY_COUNT_TTL_MS, ttl_ms > 0 ? (uint64_t)ttl_ms : 0);
        pb_append_item(&c->sums, PB_PUB_SUB_RESPONSE_COUNTS, buf_bytes(&item));
    }
    buf_free(&item);
    free(sums);
}

static void pages_counted(struct env_job *job)
{
    struct redis_census *c = container_of(job, struct redis_census, job);
    c->is_running = false;
    add_up(c);
}

/* Appends the key of a region's boundary, if that lies in the namespace. */
static void append_boundary(struct buf *to, struct bytes boundary, uint32_t ns)
{
    uint32_t id;
    if (take_u32_be(&boundary, &id) && id == ns)
        must_append(to, boundary);
}

static void see_range(struct redis_census *c, const struct region_info *region, uint32_t ns)
{
    struct tally_id id = { region->id, region->version, ns };
    struct key_count *t = map_get(&c->by_id, bytes_from(&id, sizeof id));
    if (t == NULL) {
        t = must_malloc(sizeof *t);
        *t = (struct key_count){ .id = id };
        append_boundary(&t->start, region->start, ns);
        if (!region->end_unbounded)
            append_boundary(&t->end, region->end, ns);
        list_push_front(&c->tallies, &t->link);
        must(map_put(&c->by_id, bytes_from(&t->id, sizeof t->id), t, NULL));
    }
    t->seen_at = c->looks;
    t->region_rows = region->keys;
    if (!t->is_counting && (!t->has_last || t->applied != region->applied)) {
        t->is_counting = true;
        t->applied = region->applied;
        t->now = (struct count){ 0 };
        t->rows = 0;
        buf_clear(&t->next);
        must_append(&t->next, buf_bytes(&t->start));
    }
    c->is_running |= t->is_counting;
}

static void see_region(void *census, const struct region_info *region)
{
    struct redis_census *c = census;
    const struct pd_metadata *m = node_pd_client_metadata(c->node->pd_client);
    c->credit -= REGION_ROWS;
    for (size_t i = 0; region->leads && i < m->named_count; i++) {
        uint32_t ns = m->named[i]->id;
        if (m->named[i]->mode.is_redis &&
            storage_key_compare(ns + 1, BYTES(""), region->start) > 0 &&
            (region->end_unbounded || storage_key_compare(ns, BYTES(""), region->end) < 0))
            see_range(c, region, ns);
    }
}

static void remove_unseen(struct redis_census *c)
{
    list_for_each_safe(node, &c->tallies) {
        struct key_count *t = container_of(node, struct key_count, link);
        if (t->seen_at == c->looks)
            continue;
        map_remove(&c->by_id, bytes_from(&t->id, sizeof t->id));
        list_remove(node);
        buf_free(&t->start);
        buf_free(&t->end);
        buf_free(&t->next);
        free(t);
    }
}

static void count_anew(struct redis_census *c)
{
    struct env *env = c->node->env;
    uint64_t waited_ms = (env_now(env) - c->looked_at) / MS;
    c->looked_at += waited_ms * MS;
    c->credit += (int64_t)waited_ms * (CENSUS_ROWS_PER_S / 1000);
    c->credit = c->credit < CENSUS_ROWS ? c->credit : CENSUS_ROWS;
    if (c->credit <= 0)
        return;
    c->looks++;
    c->now_ms = hlc_physical(region_hlc(c->node->regions));
    region_each(c->node->regions, see_region, c);
    remove_unseen(c);
    if (c->is_running && c->lane == NULL)
        c->is_running = env_lane_open(env, ENV_LANE_READ, "redis-census", &c->lane, NULL) == ERR_OK;
    if (c->is_running)
        env_work(c->lane, &c->job);
    else
        add_up(c);
}

void redis_census_answer(struct node_redis *r, bool is_new, struct buf *response)
{
    struct redis_census *c = r->census;
    if (r->state >= REDIS_STOPPED || config_is_gateway(&r->node->config))
        return;
    if (c == NULL) {
        c = r->census = must_malloc(sizeof *c);
        *c = (struct redis_census){ .node = r->node,
                                    .credit = CENSUS_ROWS,
                                    .job = { .run = count_pages, .done = pages_counted } };
        map_init(&c->by_id, /* seed: no client chooses these keys */ 0);
        list_init(&c->tallies);
    }
    if (is_new && !c->is_running)
        count_anew(c);
    pb_append_u64(response, PB_PUB_SUB_RESPONSE_IS_BEHIND, c->is_running);
    must_append(response, buf_bytes(&c->sums));
}

void redis_census_stop(struct node_redis *r)
{
    struct redis_census *c = r->census;
    if (c == NULL)
        return;
    env_lane_close(c->lane);
    c->looks++;
    remove_unseen(c);
    map_free(&c->by_id);
    buf_free(&c->sums);
    free(c);
    r->census = NULL;
}
