#include <assert.h>
#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"
#include "drop/drop.h"
#include "hashed_int.h"

struct hashed_layout node_hashed_layout(const struct node_hashed *h, uint32_t ns)
{
    /* namespace 1 is "default", which is strong */
    const struct storage_namespace *found =
        ns > 1 ? node_pd_client_namespace_by_id(h->node->pd_client, ns) : NULL;
    if (found == NULL || found->mode.kind != MODE_HASH)
        return (struct hashed_layout){ 0 };
    return (struct hashed_layout){ found->mode.slots, node_sharding_find(h->sharding, found) };
}

void node_hashed_check(struct node_hashed *h, struct node_sharding_check *c)
{
    node_sharding_check(h->node->env, h->node->store, &h->cores, c);
}

struct bytes hashed_encode(uint32_t ns, uint16_t slot, struct bytes key,
                           uint8_t to[4 + COMMAND_KEY_MAX])
{
    key.len = key.len < HASHED_KEY_MAX ? key.len : HASHED_KEY_MAX;
    return slots_encode_key(ns, slot, key, to);
}

struct bytes node_hashed_encode(uint32_t ns, uint32_t buckets, struct bytes key,
                                uint8_t to[4 + COMMAND_KEY_MAX])
{
    struct slots slots = { .buckets = buckets };
    return hashed_encode(ns, slots_find(slots, key), key, to);
}

bool node_hashed_find_route(void *self, uint32_t ns, struct bytes key, struct kv_route *ret)
{
    const struct node_hashed *h = self;
    uint8_t encoded[4 + COMMAND_KEY_MAX];
    struct hashed_layout place = node_hashed_layout(h, ns);
    /* only lanes may call a shard function */
    return place.slots.buckets != 0 && place.function == NULL &&
           node_routes_find(h->node->routes,
                            node_hashed_encode(ns, place.slots.buckets, key, encoded), ret);
}

uint64_t node_hashed_hlc(void *self, uint64_t region, uint32_t ns, struct bytes key)
{
    const struct node_hashed *h = self;
    (void)region, (void)ns, (void)key;
    return config_is_gateway(&h->node->config) ? h->scan_hlc : region_hlc_certain(h->node->regions);
}

/* ---- Reads of one key --------------------------------------------------------------------- */

struct hashed_get {
    struct region_read region;   /* reads the row */
    struct region_read *request; /* the request, with the client's key */
    struct node_hashed *owner;
    struct hashed_layout place;
    struct env_job job;      /* finds the bucket */
    err_t rc;                /* result of the job */
    struct bytes region_key; /* namespace, bucket and key; in `encoded` */
    uint8_t encoded[4 + COMMAND_KEY_MAX];
};

static void get_end(struct hashed_get *op)
{
    struct region_read *q = op->request;
    op->owner->gets--;
    free(op);
    q->done(q);
}

/* Ends the request with the region's result. If this store has no replica of the region, the result names the region's
 * leader, so that the request is forwarded to it. */
static void get_done(struct region_read *region)
{
    struct hashed_get *op = container_of(region, struct hashed_get, region);
    struct region_read *q = op->request;
    struct kv_route route;
    q->rc = region->rc;
    q->backoff_ms = region->backoff_ms;
    q->hint = region->hint;
    q->version = region->version;
    q->error = region->error;
    if (q->rc == ERR_REGION_NOT_FOUND &&
        node_routes_find(op->owner->node->routes, op->region_key, &route)) {
        q->rc = ERR_NOT_LEADER;
        q->hint = (struct region_hint){ route.region_id, route.leader_store };
    }
    get_end(op);
}

/* Finds the bucket of the key. Runs in a lane if the namespace has a shard function, which is Lua. */
static void find_bucket(struct env_job *job)
{
    struct hashed_get *op = container_of(job, struct hashed_get, job);
    struct region_read *q = op->request;
    uint16_t slot = 0;
    op->rc = node_sharding_slot(op->place.function, q->key, (struct bytes){ 0 }, op->place.slots,
                                &slot, &q->error);
    op->region_key = hashed_encode(q->ns, slot, q->key, op->encoded);
}

/* Reads the key from the region of the bucket that find_bucket() has found. */
static void find_bucket_done(struct env_job *job)
{
    struct hashed_get *op = container_of(job, struct hashed_get, job);
    struct region_read *q = op->request;
    if (op->rc != ERR_OK) {
        q->rc = op->rc;
        get_end(op);
        return;
    }
    op->region = (struct region_read){
        .context = { .hlc = q->context.hlc,
                     .stale_ms = q->context.stale_ms,
                     .at = q->context.at,
                     .zone = q->context.zone,
                     .is_charged = q->context.is_charged },
        .cas = q->cas,
        .ns = q->ns,
        /* without the 4 bytes of the namespace */
        .key = bytes_from(op->region_key.data + 4, op->region_key.len - 4),
        .value = q->value,
        .deadline = q->deadline,
        .done = get_done,
    };
    region_get(op->owner->node->regions, &op->region);
}

void node_hashed_get(void *self, struct region_read *q)
{
    struct node_hashed *h = self;
    q->version = 0;
    q->backoff_ms = 0;
    q->hint = (struct region_hint){ 0 };
    q->error = (struct err){ 0 };
    struct hashed_layout place = node_hashed_layout(h, q->ns);
    if (q->key.len > HASHED_KEY_MAX) { /* no write of such a key is accepted */
        q->rc = ERR_NOT_FOUND;
        q->done(q);
        return;
    }
    if (place.slots.buckets == 0) {
        q->rc = node_dropped_meanwhile(q->ns, &q->error);
        q->done(q);
        return;
    }
    struct hashed_get *op = must_malloc(sizeof *op);
    op->request = q;
    op->owner = h;
    op->place = place;
    op->job = (struct env_job){ .run = find_bucket, .done = find_bucket_done };
    h->gets++;
    if (op->place.function != NULL) {
        cores_work(&h->cores, &op->job);
        return;
    }
    find_bucket(&op->job);
    find_bucket_done(&op->job);
}

/* ---- Opening and closing ------------------------------------------------------------------ */

/* Another store scans the buckets whose regions this store leads. */
static const struct node_method methods[] = {
    NODE_METHOD(NET_HASHED_SCAN, "HashedScan", hashed_scan_handle, NEEDS_NODE, GATEWAY_ALLOWED,
                REPEAT_SAFE, AUDIT_NEVER),
};

struct node_hashed *node_hashed_new(struct node *n, struct node_sharding *sharding)
{
    struct node_hashed *h = must_calloc(1, sizeof *h);
    h->node = n;
    h->sharding = sharding;
    list_init(&h->under_way);
    cores_init(&h->cores, n->env, n->options.cores);
    NODE_CALLS_ADD(&n->calls, methods, h);
    return h;
}

void node_hashed_stop(struct node_hashed *h)
{
    if (h == NULL)
        return;
    h->stopped = true;
    cores_close(&h->cores);
    fan_out_stop_all(&h->under_way);
}

void node_hashed_free(struct node_hashed *h)
{
    assert(h == NULL || (h->gets == 0 && list_empty(&h->under_way)));
    free(h);
}
