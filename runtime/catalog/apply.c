/* Applies a snapshot or a delta of the catalog to the engine: checks it, then replaces the engine's table.
 *
 * From a snapshot, the new table gets the snapshot's routes. From a delta, it gets the old routes that the delta does
 * not change, plus the routes that the delta puts. The result must have the hash that the delta names.
 *
 * A snapshot is checked, and its table built, without the engine's lock. The version is checked again under the lock,
 * because another thread may have applied a newer one. A delta is small, and is applied completely under the lock. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/map.h"
#include "base/must.h"
#include "catalog/error.h"
#include "catalog/hash.h"
#include "engine_int.h"
#include "pieces.h"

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
    if (rc == ERR_OK)
        *ret = catalog_table_new(routes, list->count, &identity);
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

/* Checks that `next` may follow `last`, which may be NULL. */
static err_t check_follows(const struct route *last, const struct route *next, struct err *e)
{
    if (last == NULL)
        return ERR_OK;
    if (by_start(last, next) > 0)
        return err_set(e, ERR_CORRUPTION, "its routes are not sorted");
    return route_check_order((struct route[]){ *last, *next }, 2, e);
}

/* Appends routes to a table, unless they are out of order or overlap. */
static err_t append_checked(struct catalog_table *t, const struct route *routes, size_t count,
                            struct err *e)
{
    err_t rc = ERR_OK;
    for (size_t i = 0; i < count && rc == ERR_OK; i++)
        rc = check_follows(i > 0 ? &routes[i - 1] : catalog_table_last(t), &routes[i], e);
    if (rc == ERR_OK)
        catalog_table_append(t, routes, count);
    return rc;
}

/* ---- Snapshots in parts ---- */

void catalog_parts_free(struct catalog_parts *parts)
{
    catalog_table_free(parts->table);
    buf_free(&parts->rest);
    *parts = (struct catalog_parts){ 0 };
}

static bool has_whole_route(struct bytes in)
{
    uint32_t len;
    return take_u32(&in, &len) && len <= in.len;
}

/* Moves what is complete from the start of `in` into parts->table. */
static err_t take_part(struct catalog_parts *parts, struct bytes *in, struct err *e)
{
    struct catalog_snapshot head;
    if (parts->table == NULL) {
        if (in->len < CATALOG_SNAPSHOT_HEAD_SIZE)
            return ERR_OK;
        if (!catalog_snapshot_take_head(in, &head, &parts->count))
            return err_set(e, ERR_CORRUPTION, "the bytes are not a catalog");
        parts->table = catalog_table_new(NULL, 0, &head.identity);
        parts->hash = catalog_hash_empty();
    }
    struct route *routes = NULL;
    size_t count = 0, cap = 0;
    err_t rc = ERR_OK;
    while (rc == ERR_OK && has_whole_route(*in)) {
        must_grow(routes, cap, count + 1);
        if ((rc = pieces_take_route(in, &routes[count], e)) == ERR_OK)
            catalog_hash_add(&parts->hash, &routes[count++]);
    }
    if (rc == ERR_OK)
        rc = append_checked(parts->table, routes, count, e);
    free(routes);
    return rc;
}

static err_t commit_parts(struct catalog_engine *en, struct catalog_parts *parts, struct err *e)
{
    struct catalog_table *table = parts->table;
    if (table == NULL || table->count != parts->count || parts->rest.len > 0)
        return err_set(e, ERR_CORRUPTION, "the parts are not a whole catalog");
    struct catalog_identity named = table->identity;
    table->identity.hash = parts->hash;
    err_t rc = catalog_identity_check(&named, &table->identity, e);
    if (rc != ERR_OK)
        return rc;
    parts->table = NULL;
    return catalog_engine_commit(en, table, e);
}

err_t catalog_engine_apply_part(struct catalog_engine *en, struct catalog_parts *parts,
                                struct bytes part, bool is_last, struct err *e)
{
    must_append(&parts->rest, part);
    struct bytes in = buf_bytes(&parts->rest);
    err_t rc = take_part(parts, &in, e);
    if (in.len > 0)
        memmove(parts->rest.data, in.data, in.len);
    parts->rest.len = in.len;
    if (rc == ERR_OK && is_last)
        rc = commit_parts(en, parts, e);
    if (rc != ERR_OK || is_last)
        catalog_parts_free(parts);
    return rc;
}

/* ---- Deltas ---- */

/* Merges the old routes and those of a delta, both sorted by start, into a new table. */
struct merge {
    const struct catalog_table *old;
    size_t
        page_count; /* of `old`; 0 if its routes were never saved in a catalog, and are dropped */
    const struct catalog_delta *delta;
    struct route *put; /* delta->put, sorted */
    size_t put_done;
    /* a set: the ids of the routes that the delta removes or puts. The values only have to differ from NULL. */
    struct map changed;
    bool *is_affected;    /* for each page */
    struct digest hash;   /* of the new table */
    struct route *routes; /* merged, and not yet in the new table */
    size_t count, cap;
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

/* Marks the pages that the routes of the delta overlap. */
static void mark_by_range(struct merge *m)
{
    for (size_t k = 0; k < m->delta->put_count; k++) {
        const struct route *r = &m->put[k];
        size_t end = r->end_unbounded ? m->page_count : catalog_table_page_of(m->old, r->end) + 1;
        for (size_t i = catalog_table_page_of(m->old, r->start); i < end; i++)
            m->is_affected[i] = true;
    }
}

/* Marks the pages that have an id of the delta. This reads all routes. */
static void mark_by_id(struct merge *m)
{
    for (size_t i = 0; i < m->page_count; i++) {
        const struct catalog_page *page = m->old->slots[i].page;
        for (size_t k = 0; k < page->count && !m->is_affected[i]; k++)
            m->is_affected[i] = map_get_u64(&m->changed, page->entries[k].route.id) != NULL;
    }
}

static void add_route(struct merge *m, const struct route *r, uint64_t load)
{
    must_grow(m->routes, m->cap, m->count + 1);
    m->routes[m->count] = *r;
    m->routes[m->count++].load = load;
}

/* Adds the routes of the delta that start before `next`; NULL: all that are left. */
static void add_put_routes(struct merge *m, const struct route *next)
{
    for (; m->put_done < m->delta->put_count &&
           (next == NULL || by_start(&m->put[m->put_done], next) < 0);
         m->put_done++) {
        add_route(m, &m->put[m->put_done], /* load */ 0);
        catalog_hash_add(&m->hash, &m->put[m->put_done]);
    }
}

static void merge_page(struct merge *m, const struct catalog_page *page)
{
    for (size_t i = 0; i < page->count; i++) {
        const struct route *r = &page->entries[i].route;
        if (map_get_u64(&m->changed, r->id) != NULL) {
            catalog_hash_remove(&m->hash, r);
            continue;
        }
        add_put_routes(m, r);
        add_route(m, r, catalog_table_accesses(r));
    }
}

/* Appends m->routes to the table, and checks that `next` may follow them, unless it is NULL. Keeps the first error in
 * `*rc`. */
static void flush(struct merge *m, struct catalog_table *t, const struct route *next, err_t *rc,
                  struct err *e)
{
    if (*rc == ERR_OK)
        *rc = append_checked(t, m->routes, m->count, e);
    if (*rc == ERR_OK && next != NULL && m->count > 0)
        *rc = check_follows(catalog_table_last(t), next, e);
    m->count = 0;
}

/* Makes a table in which the affected pages are merged with the delta. It shares the others with the old table. */
static err_t merge_pages(struct merge *m, struct catalog_table **ret, struct err *e)
{
    struct catalog_table *t = catalog_table_new(NULL, 0, &m->delta->identity);
    err_t rc = ERR_OK;
    m->hash = m->old->identity.version > 0 ? m->old->identity.hash : catalog_hash_empty();
    m->put_done = 0;
    for (size_t i = 0; i < m->page_count; i++) {
        struct catalog_page *page = m->old->slots[i].page;
        bool would_be_small = m->count > 0 && m->count < CATALOG_PAGE_ROUTES / 4;
        if (would_be_small) {
            merge_page(m, page);
        } else if (m->is_affected[i]) {
            flush(m, t, NULL, &rc, e); /* so that m->routes stays in the CPU's cache */
            merge_page(m, page);
        } else {
            add_put_routes(m, &page->entries[0].route);
            flush(m, t, &page->entries[0].route, &rc, e);
            catalog_table_append_page(t, page);
        }
    }
    add_put_routes(m, NULL);
    flush(m, t, NULL, &rc, e);
    /* the merged routes must have the hash that the delta names */
    struct catalog_identity computed = m->delta->identity;
    computed.hash = m->hash;
    err_t hash_rc = catalog_identity_check(&m->delta->identity, &computed, e);
    rc = hash_rc != ERR_OK ? hash_rc : rc;
    if (rc == ERR_OK)
        *ret = t;
    else
        catalog_table_free(t);
    return rc;
}

/* Makes the table that follows from the old one and the delta. A table has no index of ids. It needs none: after a
 * split or a merge the new routes overlap those that they replace, and the hash proves that no other one had to go. */
static err_t table_from_delta(struct merge *m, struct catalog_table **ret, struct err *e)
{
    m->put = must_have(sorted_copy(m->delta->put, m->delta->put_count));
    m->page_count = m->old->identity.version > 0 ? m->old->page_count : 0;
    m->is_affected = must_calloc(m->old->page_count + 1, sizeof *m->is_affected);
    err_t rc = collect_changed_ids(m, e);
    if (rc == ERR_OK) {
        mark_by_range(m);
        if (!catalog_hash_known(&m->delta->identity.hash) || merge_pages(m, ret, NULL) != ERR_OK) {
            mark_by_id(m);
            rc = merge_pages(m, ret, e);
        }
    }
    free(m->put);
    free(m->is_affected);
    free(m->routes);
    return rc;
}

/* The caller holds the engine's lock, so no other thread replaces the current table meanwhile. */
static err_t apply_delta(struct catalog_engine *en, const struct catalog_delta *delta,
                         struct err *e)
{
    struct catalog_table *old = catalog_engine_current(en), *table = NULL;
    struct merge m = { .old = old, .delta = delta };
    bool newer;
    err_t rc = check_identity(&old->identity, &delta->identity, &newer, e);
    if (rc != ERR_OK || !newer)
        return rc;
    /* The table must be exactly one version behind the delta. It must also have no ephemeral routes (routes that were
     * never saved in the catalog), except at version 0, where they are dropped. */
    if (old->identity.version != delta->identity.version - 1 ||
        (old->ephemeral && old->identity.version > 0))
        return catalog_error(e, ERR_CATALOG_VERSION_MISMATCH,
                             "a delta to version %" PRIu64 " cannot be applied to version "
                             "%" PRIu64 "%s",
                             delta->identity.version, old->identity.version,
                             old->ephemeral ? " with routes that were never saved" : "");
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
