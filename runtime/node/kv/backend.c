/* kv.h says what each function of a kv_backend does. */
#include "backend.h"

#include "model/restore_mark.h"
#include "eventual/eventual.h"
#include "hashed/hashed.h"
#include "node_int.h"
#include "cluster/pd_client.h"
#include "cluster/standby.h"
#include "txn/txn.h"

/* ---- Strong namespaces: regions have their keys as they are ------------------------------- */

static void strong_write(void *regions, struct region_write *w)
{
    region_propose(regions, w);
}

static void strong_get(void *regions, struct region_read *q)
{
    region_get(regions, q);
}

static void strong_scan(void *regions, struct region_scan *s)
{
    region_scan(regions, s);
}

/* ---- The modes ---------------------------------------------------------------------------- */

struct mode_ops {
    /* A batch for namespaces of several modes goes to the mode of the highest rank, which does or refuses all of it. */
    unsigned rank;
    void (*write)(void *self, struct region_write *w);
    void (*get)(void *self, struct region_read *q);
    void (*scan)(void *self, struct region_scan *s);
    /* these two are NULL if the regions have the keys as they are */
    uint64_t (*read_hlc)(void *self, uint64_t region, uint32_t ns, struct bytes key);
    bool (*find_route)(void *self, uint32_t ns, struct bytes key, struct kv_route *ret);
    bool hides_regions;
};

/* A mode without `get` has no keys for clients: check_namespace() refuses their requests. */
static const struct mode_ops modes[MODE_KINDS] = {
    [MODE_STRONG] = { 1, strong_write, strong_get, strong_scan, NULL, NULL, false },
    [MODE_HASH] = { 2, node_hashed_write, node_hashed_get, node_hashed_scan, node_hashed_hlc,
                    node_hashed_find_route, true },
    [MODE_EVENTUAL] = { 3, node_eventual_write, node_eventual_get, node_eventual_scan,
                        node_eventual_hlc, NULL, false },
    [MODE_TXN] = { 4, node_txn_write, node_txn_get, node_txn_scan, NULL, NULL, false },
    /* Dropped since check_namespace(). Its rows must not be read as those of a strong namespace: hashed.h refuses. Its
     * region refuses a write. */
    [MODE_DROPPED] = { .get = node_hashed_get, .scan = node_hashed_scan },
};

struct node_modes node_modes(struct node *n, struct node_hashed *hashed,
                             struct node_eventual *eventual, struct node_txn *txn)
{
    return (struct node_modes){ n,
                                { [MODE_STRONG] = n->regions,
                                  [MODE_HASH] = hashed,
                                  [MODE_EVENTUAL] = eventual,
                                  [MODE_TXN] = txn,
                                  [MODE_DROPPED] = hashed } };
}

static enum mode_kind kind_of(const struct node_modes *m, uint32_t ns)
{
    return node_pd_client_mode(m->node->pd_client, ns);
}

static void write_keys(void *self, struct region_write *w)
{
    const struct node_modes *m = self;
    enum mode_kind chosen = MODE_STRONG;
    for (uint32_t i = 0; i < w->count; i++) {
        uint32_t ns = w->commands[i].namespace_id;
        if (i > 0 && ns == w->commands[i - 1].namespace_id)
            continue;
        enum mode_kind kind = kind_of(m, ns);
        chosen = modes[kind].rank > modes[chosen].rank ? kind : chosen;
    }
    modes[chosen].write(m->self[chosen], w);
}

/* Plain commands would overwrite the side rows of a txn namespace. */
static bool bypasses_mode(const struct node_modes *m, const struct command *c)
{
    const struct storage_namespace *ns =
        node_pd_client_namespace_by_id(m->node->pd_client, c->namespace_id);
    return ns != NULL && ns->mode.kind == MODE_TXN && !ns->restoring && c->kind != COMMAND_ROW;
}

static void write_rows(void *self, struct region_write *w)
{
    const struct node_modes *m = self;
    for (uint32_t i = 0; i < w->count; i++)
        if (bypasses_mode(m, &w->commands[i])) {
            w->rc =
                err_set(&w->error, ERR_MODE_MISMATCH,
                        "a batch cannot mix txn namespaces with those of other modes: send two");
            w->backoff_ms = 0;
            w->done(w);
            return;
        }
    region_propose(m->node->regions, w);
}

static const struct storage_result *result_of(void *self, const struct region_write *w, uint32_t i)
{
    (void)self;
    return region_write_result(w, i);
}

static void get(void *self, struct region_read *q)
{
    const struct node_modes *m = self;
    enum mode_kind kind = kind_of(m, q->ns);
    modes[kind].get(m->self[kind], q);
}

static void scan(void *self, struct region_scan *s)
{
    const struct node_modes *m = self;
    enum mode_kind kind = kind_of(m, s->args.ns);
    modes[kind].scan(m->self[kind], s);
}

static uint64_t read_hlc(void *self, uint64_t region, uint32_t ns, struct bytes key)
{
    const struct node_modes *m = self;
    enum mode_kind kind = kind_of(m, ns);
    return modes[kind].read_hlc != NULL ? modes[kind].read_hlc(m->self[kind], region, ns, key)
                                        : region_read_hlc(m->node->regions, region, ns, key);
}

static err_t check_namespace(void *self, uint32_t id)
{
    /* In this order: another thread may add the namespace between the two lookups. */
    struct node_pd_client *pd_client = ((struct node_modes *)self)->node->pd_client;
    err_t rc = node_pd_client_check_namespace(pd_client, id);
    if (node_is_standby_for(pd_client, id))
        return ERR_FAILED_PRECONDITION;
    return rc == ERR_OK && modes[kind_of(self, id)].get == NULL ? ERR_MODE_MISMATCH : rc;
}

static err_t check_whole(void *self, uint32_t id, struct err *e)
{
    const struct node_pd_client *pd_client = ((struct node_modes *)self)->node->pd_client;
    if (!pd_metadata_is_locked(node_pd_client_metadata(pd_client), id))
        return ERR_OK;
    const struct storage_namespace *ns = node_pd_client_namespace_by_id(pd_client, id);
    return err_set(
        e, ERR_SERVER_IS_BUSY,
        "namespace \"%s\" is being restored: wait for flotilla restore, or run it again. "
        "To abandon it, run flotilla namespace drop " RESTORE_LOCK_PREFIX
        "%08x, and delete the key \"" BACKUP_MARK "\" if \"default\" has it",
        ns != NULL ? ns->name : "default", id);
}

static err_t check_plain(void *self, uint32_t ns, struct bytes key, struct bytes request,
                         struct err *e)
{
    return node_txn_check_plain(((struct node_modes *)self)->self[MODE_TXN], ns, key, request, e);
}

static bool find_route(void *self, uint32_t ns, struct bytes key, struct kv_route *ret)
{
    const struct node_modes *m = self;
    enum mode_kind kind = kind_of(m, ns);
    return modes[kind].find_route != NULL ? modes[kind].find_route(m->self[kind], ns, key, ret)
                                          : node_routes_find_row(m->node, ns, key, ret);
}

static uint64_t nearest_replica(void *self, const struct kv_route *route)
{
    return node_routes_nearest(((struct node_modes *)self)->node, route);
}

static void narrow_route(void *self, uint32_t ns, struct kv_route *route)
{
    node_routes_narrow(((struct node_modes *)self)->node->routes, ns, route);
}

static bool hides_regions(void *self, uint32_t ns)
{
    return modes[kind_of(self, ns)].hides_regions;
}

struct kv_backend node_backend(struct node_modes *m)
{
    return (struct kv_backend){ .write = write_keys,
                                .write_rows = write_rows,
                                .result = result_of,
                                .get = get,
                                .scan = scan,
                                .read_hlc = read_hlc,
                                .check_namespace = check_namespace,
                                .check_whole = check_whole,
                                .check_plain = check_plain,
                                .find_route = find_route,
                                .nearest_replica = nearest_replica,
                                .narrow_route = narrow_route,
                                .hides_regions = hides_regions,
                                .self = m };
}
