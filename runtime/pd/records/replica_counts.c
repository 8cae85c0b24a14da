#include "pd/replica_counts.h"

#include <stdlib.h>

#include "base/array.h"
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
    return array_search(i, r->count, r->items[i].namespace_id < id);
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

static bool from_message(const PbReplicas *m, struct pd_replicas *ret)
{
    bool good = true;
    for (size_t i = 0; good && i < m->n_namespaces; i++) {
        const PbNamespaceReplicas *one = m->namespaces[i];
        good = one->namespace_id != 0 && one->replicas != 0 && one->replicas <= PD_REPLICAS_MAX;
        pd_replicas_set(ret, one->namespace_id, one->replicas);
    }
    ret->unsaved = false;
    return good;
}

static PbReplicas *to_message(const struct pd_replicas *r, struct arena *arena)
{
    PbReplicas *m = PB_NEW(arena, Replicas, .n_namespaces = 0);
    for (size_t i = 0; i < r->count; i++)
        PB_ADD(arena, m, namespaces,
               PB_NEW(arena, NamespaceReplicas, .namespace_id = r->items[i].namespace_id,
                      .replicas = r->items[i].replicas));
    return m;
}

#define SETTING         replicas
#define SETTING_TYPE    struct pd_replicas
#define SETTING_MESSAGE PbReplicas_descriptor
#define SETTING_RECORD  pd_replicas_record
#define SETTING_DAMAGED "the namespaces' numbers of replicas are damaged"
#define SETTING_FREE    pd_replicas_free
#include "setting.inc"

const struct pd_record pd_replicas_record = { .row = "!pd|replicas", SETTING_SAVED };

/* ---- Requests of administrators (pd.h) ----------------------------------------------------- */

err_t pd_check_replicas(struct pd *pd, uint32_t replicas, struct err *e)
{
    if (replicas > PD_REPLICAS_MAX)
        return err_set(e, ERR_INVALID_ARGUMENT, "a namespace must have 1 to %d replicas, not %u",
                       PD_REPLICAS_MAX, replicas);
    return pd_check_leader(pd, e);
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
