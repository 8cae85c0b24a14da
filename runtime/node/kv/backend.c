/* kv.h says what each function of a kv_backend does. */
#include "backend.h"

#include "node_int.h"
#include "cluster/pd_client.h"

/* ---- Strong namespaces: regions have their keys as they are ------------------------------- */

static void strong_write(struct node *n, struct region_write *w)
{
    region_propose(n->regions, w);
}

static void strong_get(struct node *n, struct region_read *q)
{
    region_get(n->regions, q);
}

static void strong_scan(struct node *n, struct region_scan *s)
{
    region_scan(n->regions, s);
}

static uint64_t strong_hlc(struct node *n, uint64_t region, uint32_t ns, struct bytes key)
{
    return region_read_hlc(n->regions, region, ns, key);
}

/* ---- The modes ---------------------------------------------------------------------------- */

struct mode_ops {
    /* A batch for namespaces of several modes goes to the mode of the highest rank, which does or refuses all of it. */
    unsigned rank;
    void (*write)(struct node *n, struct region_write *w);
    void (*get)(struct node *n, struct region_read *q);
    void (*scan)(struct node *n, struct region_scan *s);
    uint64_t (*read_hlc)(struct node *n, uint64_t region, uint32_t ns, struct bytes key);
    bool (*find_route)(struct node *n, uint32_t ns, struct bytes key, struct kv_route *ret);
    bool hides_regions;
};

/* A mode without `get` has no keys for clients: check_namespace() refuses their requests. */
static const struct mode_ops modes[MODE_KINDS] = {
    [MODE_STRONG] = { 1, strong_write, strong_get, strong_scan, strong_hlc, node_routes_find_row,
                      false },
    [MODE_HASH] = { 2, node_hashed_write, node_hashed_get, node_hashed_scan, node_hashed_hlc,
                    node_hashed_find_route, true },
    [MODE_EVENTUAL] = { 3, node_eventual_write, node_eventual_get, node_eventual_scan,
                        node_eventual_hlc, node_routes_find_row, false },
    /* Dropped since check_namespace(). Its rows must not be read as those of a strong namespace: hashed.h refuses. */
    [MODE_DROPPED] = { 1, strong_write, node_hashed_get, node_hashed_scan, strong_hlc,
                       node_routes_find_row, false },
    [MODE_ASSERTION] = { .find_route = node_routes_find_row },
    [MODE_UNKNOWN] = { .find_route = node_routes_find_row },
};

static const struct mode_ops *mode_of(const struct node *n, uint32_t ns)
{
    return &modes[node_pd_client_mode(n->pd_client, ns)];
}

static void write_keys(void *self, struct region_write *w)
{
    const struct mode_ops *chosen = &modes[MODE_STRONG];
    for (uint32_t i = 0; i < w->count; i++) {
        uint32_t ns = w->commands[i].namespace_id;
        if (i > 0 && ns == w->commands[i - 1].namespace_id)
            continue;
        const struct mode_ops *mode = mode_of(self, ns);
        chosen = mode->rank > chosen->rank ? mode : chosen;
    }
    chosen->write(self, w);
}

static void write_rows(void *self, struct region_write *w)
{
    strong_write(self, w);
}

static const struct storage_result *result_of(void *self, const struct region_write *w, uint32_t i)
{
    (void)self;
    return region_write_result(w, i);
}

static void get(void *self, struct region_read *q)
{
    mode_of(self, q->ns)->get(self, q);
}

static void scan(void *self, struct region_scan *s)
{
    mode_of(self, s->args.ns)->scan(self, s);
}

static uint64_t read_hlc(void *self, uint64_t region, uint32_t ns, struct bytes key)
{
    return mode_of(self, ns)->read_hlc(self, region, ns, key);
}

static err_t check_namespace(void *self, uint32_t id)
{
    /* In this order: another thread may add the namespace between the two lookups. */
    err_t rc = node_pd_client_check_namespace(((struct node *)self)->pd_client, id);
    return rc == ERR_OK && mode_of(self, id)->get == NULL ? ERR_MODE_MISMATCH : rc;
}

static bool find_route(void *self, uint32_t ns, struct bytes key, struct kv_route *ret)
{
    return mode_of(self, ns)->find_route(self, ns, key, ret);
}

static void narrow_route(void *self, uint32_t ns, struct kv_route *route)
{
    node_routes_narrow(((struct node *)self)->routes, ns, route);
}

static bool hides_regions(void *self, uint32_t ns)
{
    return mode_of(self, ns)->hides_regions;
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
