#include "pd/replica_counts.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/must.h"
#include "codec.h"
#include "pd_int.h"

enum { NAMESPACE_BYTES = 4 }; /* the id of the namespace, with which each encoded key begins */

void pd_replicas_free(struct pd_replicas *r)
{
    free(r->items);
    *r = (struct pd_replicas){ 0 };
}

/* Returns the index of the first item whose id is at least `id`. */
static size_t find_index(const struct pd_replicas *r, uint32_t id)
{
    size_t low = 0, high = r->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (r->items[middle].namespace_id < id)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

uint32_t pd_replicas_get(const struct pd_replicas *r, uint32_t namespace_id)
{
    size_t at = find_index(r, namespace_id);
    return at < r->count && r->items[at].namespace_id == namespace_id ? r->items[at].replicas : 0;
}

static void insert(struct pd_replicas *r, size_t at, struct pd_namespace_replicas one)
{
    r->items = must_realloc(r->items, (r->count + 1) * sizeof *r->items);
    memmove(r->items + at + 1, r->items + at, (r->count - at) * sizeof *r->items);
    r->items[at] = one;
    r->count++;
}

void pd_replicas_set(struct pd_replicas *r, uint32_t namespace_id, uint32_t replicas)
{
    size_t at = find_index(r, namespace_id);
    bool known = at < r->count && r->items[at].namespace_id == namespace_id;
    r->unsaved = true;
    if (known && replicas != 0) {
        r->items[at].replicas = replicas;
    } else if (known) {
        r->count--;
        memmove(r->items + at, r->items + at + 1, (r->count - at) * sizeof *r->items);
    } else if (replicas != 0) {
        insert(r, at, (struct pd_namespace_replicas){ namespace_id, replicas });
    }
}

/* ---- Regions ------------------------------------------------------------------------------- */

/* Returns how many replicas a namespace should have. The system's namespace, 0, gets the highest count of all
 * namespaces, because they all depend on it. */
static uint32_t wanted_replicas(const struct pd_replicas *r, uint32_t configured,
                                uint32_t namespace_id)
{
    uint32_t most = configured, own = pd_replicas_get(r, namespace_id);
    for (size_t i = 0; namespace_id == 0 && i < r->count; i++)
        most = r->items[i].replicas > most ? r->items[i].replicas : most;
    return own != 0 ? own : most;
}

/* Returns the last namespace that may have keys in the region. */
static uint32_t last_namespace(const struct pd_region_view *region)
{
    if (region->end_unbounded)
        return UINT32_MAX;
    if (region->end_key.len < NAMESPACE_BYTES)
        return 0;
    uint32_t end = load_u32_be(region->end_key.data);
    /* The end key is exclusive. If it is only a namespace id, the region ends just before that namespace. */
    return region->end_key.len == NAMESPACE_BYTES && end > 0 ? end - 1 : end;
}

void pd_replicas_of_region(const struct pd_replicas *r, uint32_t configured,
                           struct pd_region_view *region)
{
    region->replicas = configured;
    region->split_namespace = 0;
    if (r->count == 0)
        return;
    uint32_t first =
        region->start_key.len >= NAMESPACE_BYTES ? load_u32_be(region->start_key.data) : 0;
    uint32_t last = last_namespace(region),
             replicas_of_first = wanted_replicas(r, configured, first);
    region->replicas = replicas_of_first;
    /* Goes through the region's other namespaces, to find the highest replica count and the first change of the count.
     * r->items has only namespaces with a count of their own. All namespaces between two items have the configured
     * count, so the loop checks the first of them and skips the others. */
    for (uint64_t id = (uint64_t)first + 1; id <= last;) {
        size_t at = find_index(r, (uint32_t)id);
        bool is_item = at < r->count && r->items[at].namespace_id == id;
        uint32_t replicas = is_item ? r->items[at].replicas : configured;
        if (replicas != replicas_of_first && region->split_namespace == 0)
            region->split_namespace = (uint32_t)id;
        if (replicas > region->replicas)
            region->replicas = replicas;
        if (is_item)
            id++;
        else
            id = at < r->count ? r->items[at].namespace_id : UINT64_MAX;
    }
}

/* ---- The record ---------------------------------------------------------------------------- */

err_t pd_replicas_read(struct bytes in, struct pd_replicas *ret, struct err *e)
{
    struct pd_replicas r = { 0 };
    struct arena arena = { 0 };
    const PbReplicas *m = PB_DECODE(Replicas, in, &arena, NULL);
    bool good = m != NULL;
    for (size_t i = 0; good && i < m->n_namespaces; i++) {
        const PbNamespaceReplicas *one = m->namespaces[i];
        good = one->namespace_id != 0 && one->replicas != 0 && one->replicas <= PD_REPLICAS_MAX;
        pd_replicas_set(&r, one->namespace_id, one->replicas);
    }
    arena_free(&arena);
    if (!good) {
        pd_replicas_free(&r);
        return err_set(e, ERR_CORRUPTION, "the namespaces' numbers of replicas are damaged");
    }
    r.unsaved = false;
    *ret = r;
    return ERR_OK;
}

static err_t load_replicas(struct pd *pd, uint64_t id, struct bytes row, struct err *e)
{
    (void)id;
    return pd_replicas_read(row, &pd->replicas, e);
}

static bool are_replicas_unsaved(const struct pd *pd)
{
    return pd->replicas.unsaved;
}

static void save_replicas(struct pd *pd, struct pd_rows *rows)
{
    struct pd_replicas *r = &pd->replicas;
    struct arena arena = { 0 };
    PbReplicas *m = PB(Replicas);
    for (size_t i = 0; i < r->count; i++)
        PB_ADD(&arena, m, namespaces,
               PB_NEW(&arena, NamespaceReplicas, .namespace_id = r->items[i].namespace_id,
                      .replicas = r->items[i].replicas));
    pd_codec_put_row(rows, pd_replicas_record.row, /* id */ 0, &m->base);
    r->unsaved = false;
    arena_free(&arena);
}

static void end_replicas(struct pd *pd)
{
    pd_replicas_free(&pd->replicas);
}

const struct pd_record pd_replicas_record = {
    .row = "!pd|replicas",
    .load = load_replicas,
    .is_unsaved = are_replicas_unsaved,
    .save = save_replicas,
    .end = end_replicas,
};

/* ---- Requests of administrators (pd.h) ----------------------------------------------------- */

err_t pd_check_replicas(struct pd *pd, uint32_t replicas, struct err *e)
{
    if (replicas > PD_REPLICAS_MAX)
        return err_set(e, ERR_INVALID_ARGUMENT, "a namespace must have 1 to %d replicas, not %u",
                       PD_REPLICAS_MAX, replicas);
    return pd_check_version(pd, PD_VERSION_REPLICAS, e);
}

err_t pd_set_replicas(struct pd *pd, uint32_t namespace_id, uint32_t replicas, struct err *e)
{
    err_t rc = pd_check_replicas(pd, replicas, e);
    if (rc != ERR_OK)
        return rc;
    pd_replicas_set(&pd->replicas, namespace_id, replicas);
    pd_schedule_plan(pd);
    return ERR_OK;
}

uint32_t pd_get_replicas(struct pd *pd, uint32_t namespace_id)
{
    return pd_is_leader(pd) ? pd_replicas_get(&pd->replicas, namespace_id) : 0;
}
