/* kv.h says what each function of a kv_backend does. */
#include "backend.h"

#include <string.h>

#include "assert/assertion_row.h"
#include "base/codec.h"
#include "node_int.h"
#include "cluster/pd_client.h"

/* Gives a write to the code for the mode of its namespaces. */
static void write_keys(void *self, struct region_write *w)
{
    struct node *n = self;
    if (node_eventual_has_any(n->eventual, w))
        node_eventual_write(n->eventual, w);
    else if (node_hashed_has_any(n->hashed, w))
        node_hashed_write(n->hashed, w);
    else
        region_propose(n->regions, w);
}

static void write_rows(void *self, struct region_write *w)
{
    region_propose(((struct node *)self)->regions, w);
}

/* Returns the result of command `i` from the code that has done the write: hashed.h, region.h or eventual.h. Only
 * region.h sets w->apply. */
static const struct storage_result *result_of(void *self, const struct region_write *w, uint32_t i)
{
    const struct storage_result *hashed = node_hashed_result(((struct node *)self)->hashed, w, i);
    return hashed != NULL     ? hashed
           : w->apply != NULL ? region_write_result(w, i)
                              : node_eventual_result(w, i);
}

/* For a namespace that is not eventual. One that was dropped since check_namespace() has lost its mode: its rows must
 * not be read as those of a strong one. hashed.h refuses it. */
static bool is_strong(const struct node *n, uint32_t ns)
{
    return ns == 1 /* "default" */ || (node_hashed_buckets(n->hashed, ns) == 0 &&
                                       !node_pd_client_is_dropped(n->pd_client, ns));
}

/* Reads a key in the way that the mode of its namespace needs. */
static void get(void *self, struct region_read *q)
{
    struct node *n = self;
    if (node_is_eventual(n->eventual, q->ns))
        node_eventual_get(n->eventual, q);
    else if (is_strong(n, q->ns))
        region_get(n->regions, q);
    else
        node_hashed_get(n->hashed, q);
}

static void scan(void *self, struct region_scan *s)
{
    struct node *n = self;
    if (node_is_eventual(n->eventual, s->args.ns))
        node_eventual_scan(n->eventual, s);
    else if (is_strong(n, s->args.ns))
        region_scan(n->regions, s);
    else
        node_hashed_scan(n->hashed, s);
}

/* Returns an error if requests for keys cannot use the namespace. */
static err_t check_namespace(void *self, uint32_t id)
{
    const struct node_pd_client *pd_client = ((struct node *)self)->pd_client;
    const struct storage_namespace *ns =
        id != 1 ? node_pd_client_namespace_by_id(pd_client, id) : NULL; /* 1: "default", strong */
    uint32_t buckets;
    if (ns != NULL && assertion_row_mode(ns->mode, &buckets))
        return ERR_MODE_MISMATCH; /* only assertion requests write these rows */
    return node_pd_client_check_namespace(((struct node *)self)->pd_client, id);
}

/* Returns the stamp for the response to a read (kv_backend.read_hlc). */
static uint64_t read_hlc(void *self, uint64_t region, uint32_t ns, struct bytes key)
{
    const struct node *n = self;
    /* region_read_hlc() is enough only for strong namespaces. A read of a hash namespace may have seen writes of other
     * regions, and a read of an eventual namespace may have seen pending writes. */
    if (node_hashed_buckets(n->hashed, ns) != 0)
        return config_is_gateway(&n->config) ? node_hashed_scan_hlc(n->hashed)
                                             : region_hlc_certain(n->regions);
    return node_is_eventual(n->eventual, ns) ? node_eventual_hlc(n->eventual)
                                             : region_read_hlc(n->regions, region, ns, key);
}

/* Writes the namespace and the key to `to`, as in the start keys of regions, and returns the result. The length of the
 * key was checked when the request was decoded. */
static struct bytes encode_key(uint32_t ns, struct bytes key, uint8_t to[REGION_KEY_MAX])
{
    store_u32_be(to, ns);
    if (key.len > 0)
        memcpy(to + 4, key.data, key.len);
    return bytes_from(to, 4 + key.len);
}

static bool find_route(void *self, uint32_t ns, struct bytes key, struct kv_route *ret)
{
    struct node *n = self;
    uint8_t encoded[REGION_KEY_MAX];
    struct hashed_layout place = node_hashed_layout(n->hashed, ns);
    if (place.function != NULL)
        return false; /* the bucket depends on a Lua function, which only lanes may call */
    return node_routes_find(n->routes,
                            place.slots.buckets != 0
                                ? node_hashed_encode(ns, place.slots.buckets, key, encoded)
                                : encode_key(ns, key, encoded),
                            ret);
}

static void narrow_route(void *self, uint32_t ns, struct kv_route *route)
{
    node_routes_narrow(((struct node *)self)->routes, ns, route);
}

static bool hides_regions(void *self, uint32_t ns)
{
    return node_hashed_buckets(((struct node *)self)->hashed, ns) != 0;
}

struct kv_backend node_backend(struct node *n)
{
    return (struct kv_backend){ .write = write_keys,
                                .write_rows = write_rows,
                                .result = result_of,
                                .get = get,
                                .scan = scan,
                                .read_hlc = read_hlc,
                                .check_namespace = check_namespace,
                                .find_route = find_route,
                                .narrow_route = narrow_route,
                                .hides_regions = hides_regions,
                                .self = n };
}
