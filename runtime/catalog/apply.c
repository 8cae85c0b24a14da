/* Applies a snapshot or a delta of the catalog to the engine: checks it, then replaces the engine's table.
 *
 * From a snapshot, the new table gets the snapshot's routes. From a delta, it gets the old routes that the delta does
 * not change, plus the routes that the delta puts. The result must have the hash that the delta names.
 *
 * A snapshot is checked, and its table built, without the engine's lock. The version is checked again under the lock,
 * because another thread may have applied a newer one. A delta is small, and is applied completely under the lock. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/map.h"
#include "catalog/error.h"
#include "catalog/hash.h"
#include "engine_int.h"

/* Checks that `received`, the identity of a snapshot or delta, belongs to the same catalog as `have`, the identity of
 * the current table. Sets `newer` to true if `received` has a higher version, and to false if both have the same one.
 * ERR_ENGINE_SNAPSHOT_VERSION_STALE: `received` is older. */
static err_t check_identity(const struct catalog_identity *have,
                            const struct catalog_identity *received, bool *newer, struct err *e)
{
    err_t rc = catalog_identity_check(have, received, e);
    if (rc != ERR_OK)
        return rc;
    *newer = received->version > have->version;
    if (received->version < have->version)
        return catalog_error(e, ERR_ENGINE_SNAPSHOT_VERSION_STALE,
                             "snapshot version %" PRIu64
                             " is older than engine catalog version %" PRIu64,
                             received->version, have->version);
    return ERR_OK;
}

static int by_start(const void *a, const void *b)
{
    const struct route *left = a, *right = b;
    return bytes_compare(left->start, right->start);
}

/* Returns a copy of the array, sorted by start, with all loads 0. The keys are borrowed. NULL: there is no memory. */
static struct route *sorted_copy(const struct route *routes, size_t count)
{
    struct route *copy = malloc((count + 1) * sizeof *copy);
    if (copy == NULL)
        return NULL;
    bool in_order = true;
    for (size_t i = 0; i < count; i++) {
        copy[i] = routes[i];
        copy[i].load = 0;
        in_order = in_order && (i == 0 || by_start(&copy[i - 1], &copy[i]) <= 0);
    }
    if (!in_order)
        qsort(copy, count, sizeof *copy, by_start);
    return copy;
}

/* ---- Snapshots ---- */

/* Checks the snapshot's routes, and makes a table of them. */
static err_t table_from_snapshot(const struct catalog_snapshot *s, struct catalog_table **ret,
                                 struct err *e)
{
    const struct route_list *list = &s->routes;
    err_t rc = route_check_each(list->items, list->count, ERR_ENGINE_SNAPSHOT_DUPLICATE_ID, e);
    if (rc != ERR_OK)
        return rc;
    struct route *routes = sorted_copy(list->items, list->count);
    if (routes == NULL)
        return err_set(e, ERR_NOMEM, "no memory for %zu routes", list->count);
    rc = route_check_order(routes, list->count, e);
    struct catalog_identity identity = s->identity;
    /* a snapshot that was not read from a catalog has no hash */
    if (rc == ERR_OK && !catalog_hash_known(&identity.hash))
        identity.hash = catalog_hash_of(routes, list->count);
    if (rc == ERR_OK && (*ret = catalog_table_new(routes, list->count, &identity)) == NULL)
        rc = err_set(e, ERR_NOMEM, "no memory for a table of %zu routes", list->count);
    free(routes);
    return rc;
}

/* Returns the snapshot's identity, to be compared with `have`. A snapshot that was not read from a catalog has no hash.
 * If it has the version of `have`, its hash is computed here: check_identity() then finds out if the routes differ. */
static struct catalog_identity identity_of(const struct catalog_snapshot *s,
                                           const struct catalog_identity *have)
{
    struct catalog_identity identity = s->identity;
    if (identity.version == have->version && identity.version > 0 &&
        !catalog_hash_known(&identity.hash))
        identity.hash = catalog_hash_of(s->routes.items, s->routes.count);
    return identity;
}

err_t catalog_engine_prepare(struct catalog_engine *en, const struct catalog_snapshot *snapshot,
                             struct catalog_table **ret, struct err *e)
{
    struct catalog_identity have;
    bool newer;
    catalog_engine_identity(en, &have);
    struct catalog_identity received = identity_of(snapshot, &have);
    err_t rc = check_identity(&have, &received, &newer, e);
    *ret = NULL;
    return rc == ERR_OK && newer ? table_from_snapshot(snapshot, ret, e) : rc;
}

err_t catalog_engine_commit(struct catalog_engine *en, struct catalog_table *table, struct err *e)
{
    bool newer = false;
    env_lock_enter(en->lock);
    err_t rc = check_identity(&catalog_engine_current(en)->identity, &table->identity, &newer, e);
    if (newer)
        catalog_engine_swap(en, table);
    env_lock_leave(en->lock);
    if (!newer)
        catalog_table_free(table);
    return rc;
}

err_t catalog_engine_apply(struct catalog_engine *en, const struct catalog_snapshot *snapshot,
                           struct err *e)
{
    struct catalog_table *table;
    if (en == NULL)
        return catalog_error(e, ERR_ENGINE_REQUIRED, "a snapshot has no engine to apply it to");
    err_t rc = catalog_engine_prepare(en, snapshot, &table, e);
    return rc == ERR_OK && table != NULL ? catalog_engine_commit(en, table, e) : rc;
}

/* ---- Deltas ---- */

/* Merges the old routes and those of a delta, both sorted by start, into one array. */
struct merge {
    const struct catalog_table *old;
    const struct catalog_delta *delta;
    /* a set: the ids of the routes that the delta removes or puts. The values only have to differ from NULL. */
    struct map changed;
    struct digest hash; /* of `routes` */
    struct route *routes;
    size_t count;
};

/* Fills m->changed. Also checks each route that the delta puts, and that the delta does not remove it too. */
static err_t collect_changed_ids(struct merge *m, struct err *e)
{
    const struct catalog_delta *d = m->delta;
    err_t rc = route_check_each(d->put, d->put_count, ERR_ENGINE_SNAPSHOT_DUPLICATE_ID, e);
    if (rc != ERR_OK)
        return rc;
    for (size_t i = 0; i < d->removed_count && rc == ERR_OK; i++)
        rc = map_put_u64(&m->changed, d->removed[i], m, NULL);
    for (size_t i = 0; i < d->put_count && rc == ERR_OK; i++) {
        void *removed = NULL;
        rc = map_put_u64(&m->changed, d->put[i].id, m, &removed);
        if (rc == ERR_OK && removed != NULL)
            return catalog_error(e, ERR_CATALOG_INTEGRITY,
                                 "a delta both removes and puts route %" PRIu64, d->put[i].id);
    }
    return rc == ERR_OK ? ERR_OK : err_set(e, rc, "no memory for the ids of a delta");
}

/* Fills m->routes with the old routes that the delta does not change, and with `put`, the routes that it puts. Both
 * inputs are sorted by start, and so is the result. Also updates m->hash. */
static void merge_routes(struct merge *m, const struct route *put)
{
    size_t k = 0, put_count = m->delta->put_count;
    /* version 0: the old routes were never saved in a catalog, and are dropped */
    size_t old_count = m->old->identity.version == 0 ? 0 : m->old->count;
    for (size_t i = 0; i < old_count; i++) {
        const struct route *r = &m->old->routes[i];
        if (map_get_u64(&m->changed, r->id) != NULL) {
            catalog_hash_remove(&m->hash, r);
            continue;
        }
        while (k < put_count && bytes_compare(put[k].start, r->start) < 0)
            m->routes[m->count++] = put[k++];
        m->routes[m->count] = *r;
        m->routes[m->count++].load = catalog_table_accesses(m->old, r);
    }
    while (k < put_count)
        m->routes[m->count++] = put[k++];
    for (k = 0; k < put_count; k++)
        catalog_hash_add(&m->hash, &put[k]);
}

/* Makes the table that follows from the old one and the delta. */
static err_t table_from_delta(struct merge *m, struct catalog_table **ret, struct err *e)
{
    struct route *put = sorted_copy(m->delta->put, m->delta->put_count);
    m->routes = malloc((m->old->count + m->delta->put_count + 1) * sizeof *m->routes);
    err_t rc = put == NULL || m->routes == NULL ? err_set(e, ERR_NOMEM, "no memory for a merge")
                                                : collect_changed_ids(m, e);
    if (rc == ERR_OK) {
        /* the merged routes must have the hash that the delta names */
        struct catalog_identity computed = m->delta->identity;
        merge_routes(m, put);
        computed.hash = m->hash;
        rc = catalog_identity_check(&m->delta->identity, &computed, e);
    }
    if (rc == ERR_OK)
        rc = route_check_order(m->routes, m->count, e);
    if (rc == ERR_OK &&
        (*ret = catalog_table_new(m->routes, m->count, &m->delta->identity)) == NULL)
        rc = err_set(e, ERR_NOMEM, "no memory for a table of %zu routes", m->count);
    free(put);
    free(m->routes);
    return rc;
}

/* The caller holds the engine's lock, so no other thread replaces the current table meanwhile. */
static err_t apply_delta(struct catalog_engine *en, const struct catalog_delta *delta,
                         struct err *e)
{
    struct catalog_table *old = catalog_engine_current(en), *table;
    struct merge m = { .old = old, .delta = delta, .hash = old->identity.hash };
    bool newer;
    err_t rc = check_identity(&old->identity, &delta->identity, &newer, e);
    if (rc != ERR_OK || !newer)
        return rc;
    /* The table must be exactly one version behind the delta. It must also have no ephemeral routes (routes that were
     * never saved in the catalog), except at version 0, where merge_routes() drops them. */
    if (old->identity.version != delta->identity.version - 1 ||
        (old->ephemeral && old->identity.version > 0))
        return catalog_error(e, ERR_CATALOG_VERSION_MISMATCH,
                             "a delta to version %" PRIu64 " cannot be applied to version "
                             "%" PRIu64 "%s",
                             delta->identity.version, old->identity.version,
                             old->ephemeral ? " with routes that were never saved" : "");
    if (old->identity.version == 0)
        m.hash = catalog_hash_empty();
    map_init(&m.changed, /* seed */ delta->identity.version);
    rc = table_from_delta(&m, &table, e);
    map_free(&m.changed);
    if (rc == ERR_OK)
        catalog_engine_swap(en, table);
    return rc;
}

err_t catalog_engine_apply_delta(struct catalog_engine *en, const struct catalog_delta *delta,
                                 struct err *e)
{
    if (en == NULL)
        return catalog_error(e, ERR_ENGINE_REQUIRED, "a delta has no engine to apply it to");
    env_lock_enter(en->lock);
    err_t rc = apply_delta(en, delta, e);
    env_lock_leave(en->lock);
    return rc;
}
