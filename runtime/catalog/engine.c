#include <assert.h>
#include <stdlib.h>

#include "catalog/error.h"
#include "engine_int.h"

enum { DEFAULT_GROUP = 1 };

/* ---- Creating and closing ---- */

static const struct catalog_identity no_identity;

err_t catalog_engine_new(struct env *env, const struct catalog_engine_config *config,
                         struct catalog_engine **ret, struct err *e)
{
    struct route all = { .group_id = DEFAULT_GROUP, .end_unbounded = true };
    struct catalog_engine *en = calloc(1, sizeof *en);
    struct catalog_table *table =
        catalog_table_new(&all, /* count */ config->default_route ? 1 : 0, &no_identity);
    err_t rc = en == NULL ? err_set(e, ERR_NOMEM, "no memory for a routing engine")
                          : env_lock_new(env, &en->lock, e);
    if (rc != ERR_OK) {
        catalog_table_free(table);
        free(en);
        return rc;
    }
    en->config = *config;
    atomic_init(&en->current, table);
    *ret = en;
    return ERR_OK;
}

void catalog_engine_free(struct catalog_engine *en)
{
    if (en == NULL)
        return;
    assert(en->readers == NULL);
    catalog_engine_reclaim(en);
    assert(en->retired == NULL); /* fails if a reference was not released */
    catalog_table_free(atomic_load(&en->current));
    env_lock_free(en->lock);
    free(en);
}

err_t catalog_reader_open(struct catalog_engine *en, struct catalog_reader **ret, struct err *e)
{
    if (en == NULL)
        return catalog_error(e, ERR_ENGINE_REQUIRED, "a reader has none");
    struct catalog_reader *r = calloc(1, sizeof *r);
    if (r == NULL)
        return err_set(e, ERR_NOMEM, "no memory for a reader");
    r->engine = en;
    env_lock_enter(en->lock);
    r->next = en->readers;
    en->readers = r;
    env_lock_leave(en->lock);
    *ret = r;
    return ERR_OK;
}

void catalog_reader_close(struct catalog_reader *r)
{
    if (r == NULL)
        return;
    assert(r->depth == 0);
    env_lock_enter(r->engine->lock);
    struct catalog_reader **at = &r->engine->readers;
    while (*at != r)
        at = &(*at)->next;
    *at = r->next;
    env_lock_leave(r->engine->lock);
    free(r);
}

/* ---- Hazard pointers ---- */

/* A reader stores its hazard pointer, then loads `current`. A writer stores `current`, then loads the hazard pointers.
 * All four accesses are sequentially consistent. So either the writer sees the hazard pointer and keeps the table, or
 * the reader sees that the table was replaced. */
bool catalog_reader_publish(struct catalog_reader *r, struct catalog_table *table)
{
    atomic_store(&r->hazard, table);
    return atomic_load(&r->engine->current) == table;
}

struct catalog_table *catalog_reader_enter(struct catalog_reader *r)
{
    if (r->depth++ > 0) /* a nested call */
        return atomic_load_explicit(&r->hazard, memory_order_relaxed);
    struct catalog_table *table;
    do
        table = atomic_load(&r->engine->current);
    while (!catalog_reader_publish(r, table));
    return table;
}

void catalog_reader_leave(struct catalog_reader *r)
{
    assert(r->depth > 0);
    if (--r->depth == 0)
        atomic_store_explicit(&r->hazard, NULL, memory_order_release);
}

/* Returns true if a reader or a reference uses the table. Only a reader that has the table can add its first reference.
 * So the readers are checked first: if none of them has the table, a reference count of zero stays zero. */
static bool in_use(const struct catalog_engine *en, struct catalog_table *table)
{
    for (struct catalog_reader *r = en->readers; r != NULL; r = r->next) {
        if (atomic_load(&r->hazard) == table)
            return true;
    }
    return atomic_load(&table->refs) > 0;
}

/* Frees the old tables that are not in use any more. The caller holds the lock. */
static void reclaim(struct catalog_engine *en)
{
    for (struct catalog_table **at = &en->retired; *at != NULL;) {
        struct catalog_table *table = *at;
        if (in_use(en, table)) {
            at = &table->next_retired;
            continue;
        }
        *at = table->next_retired;
        catalog_table_free(table);
    }
}

struct catalog_table *catalog_engine_current(struct catalog_engine *en)
{
    return atomic_load_explicit(&en->current, memory_order_relaxed);
}

void catalog_engine_swap(struct catalog_engine *en, struct catalog_table *table)
{
    catalog_table_finish(table);
    struct catalog_table *old = atomic_exchange(&en->current, table);
    old->next_retired = en->retired;
    en->retired = old;
    reclaim(en);
}

void catalog_engine_reclaim(struct catalog_engine *en)
{
    env_lock_enter(en->lock);
    reclaim(en);
    env_lock_leave(en->lock);
}

/* ---- Copies ---- */

/* Returns a copy of `r` with its load. The keys still belong to the table. */
static struct route with_load(const struct route *r)
{
    struct route copy = *r;
    copy.load = catalog_table_accesses(r);
    return copy;
}

err_t catalog_engine_get_route(struct catalog_reader *r, struct bytes key, struct route *ret,
                               struct err *e)
{
    const struct catalog_table *t = catalog_reader_enter(r);
    const struct route *found = catalog_table_find(t, key);
    err_t rc = ERR_NOT_FOUND;
    if (found != NULL) {
        struct route copy = with_load(found);
        rc = route_clone(&copy, ret);
    }
    catalog_reader_leave(r);
    if (rc == ERR_OK)
        return rc;
    return err_set(e, rc, rc == ERR_NOT_FOUND ? "no route for the key" : "no memory for a route");
}

/* Copies the routes that overlap [start, end), with their loads. `end` NULL: to the end of all keys. */
static err_t copy_routes(const struct catalog_table *t, struct bytes start, const struct bytes *end,
                         struct route_list *ret, struct err *e)
{
    struct route_list list = { 0 };
    for (size_t index = catalog_table_seek(t, start); index < t->count; index++) {
        const struct route *r = catalog_table_at(t, index);
        if (end != NULL && bytes_compare(r->start, *end) >= 0)
            break;
        /* catalog_engine_update_route() can add overlapping routes, so even a later one may end before `start` */
        if (!r->end_unbounded && bytes_compare(r->end, start) <= 0)
            continue;
        struct route copy = with_load(r);
        if (route_list_add(&list, &copy) != ERR_OK) {
            route_list_free(&list);
            return err_set(e, ERR_NOMEM, "no memory for %zu routes", t->count);
        }
    }
    *ret = list;
    return ERR_OK;
}

err_t catalog_engine_get_intersecting(struct catalog_reader *r, struct bytes start,
                                      const struct bytes *end, struct route_list *ret,
                                      struct err *e)
{
    const struct catalog_table *t = catalog_reader_enter(r);
    err_t rc = copy_routes(t, start, end, ret, e);
    catalog_reader_leave(r);
    return rc;
}

err_t catalog_engine_copy_routes(struct catalog_engine *en, struct route_list *ret, struct err *e)
{
    env_lock_enter(en->lock);
    err_t rc = copy_routes(catalog_engine_current(en), (struct bytes){ 0 }, NULL, ret, e);
    env_lock_leave(en->lock);
    return rc;
}

void catalog_engine_identity(struct catalog_engine *en, struct catalog_identity *ret)
{
    env_lock_enter(en->lock);
    *ret = catalog_engine_current(en)->identity;
    env_lock_leave(en->lock);
}

uint64_t catalog_engine_version(struct catalog_engine *en)
{
    struct catalog_identity identity;
    catalog_engine_identity(en, &identity);
    return identity.version;
}

uint64_t catalog_engine_next_timestamp_volatile(struct catalog_engine *en)
{
    return atomic_fetch_add(&en->timestamp, 1) + 1;
}

void catalog_engine_memory(struct catalog_engine *en, struct catalog_engine_memory *ret)
{
    env_lock_enter(en->lock);
    *ret =
        (struct catalog_engine_memory){ .tables = 1, .bytes = catalog_engine_current(en)->bytes };
    for (const struct catalog_table *t = en->retired; t != NULL; t = t->next_retired)
        ret->tables++;
    for (const struct catalog_reader *r = en->readers; r != NULL; r = r->next)
        ret->readers++;
    env_lock_leave(en->lock);
}

/* ---- Routes that do not come from a catalog ---- */

/* Returns an array of the table's routes with their loads, followed by `spare` unused elements. The keys still belong
 * to the table. NULL: there is no memory. The caller holds the lock, and frees the array. */
static struct route *copy_current_routes(const struct catalog_table *t, size_t spare)
{
    struct route *routes = malloc((t->count + spare) * sizeof *routes);
    for (size_t i = 0; routes != NULL && i < t->count; i++)
        routes[i] = with_load(catalog_table_at(t, i));
    return routes;
}

/* Makes a table of these routes the current one, with the identity of the old table. The caller holds the lock. */
static void swap_routes(struct catalog_engine *en, const struct route *routes, size_t count)
{
    catalog_engine_swap(en,
                        catalog_table_new(routes, count, &catalog_engine_current(en)->identity));
}

/* Returns the index at which `r` belongs in `routes`: after all routes that start at or before it. But if
 * config.replace_equal is set and a route has the same range, returns that route's index, and sets `*replaces`. */
static size_t index_for(const struct catalog_engine *en, const struct route *routes, size_t count,
                        const struct route *r, bool *replaces)
{
    size_t index = 0;
    *replaces = false;
    for (; index < count && bytes_compare(routes[index].start, r->start) <= 0; index++) {
        const struct route *there = &routes[index];
        if (en->config.replace_equal && bytes_equal(there->start, r->start) &&
            there->end_unbounded == r->end_unbounded && bytes_equal(there->end, r->end)) {
            *replaces = true;
            return index;
        }
    }
    return index;
}

err_t catalog_engine_update_route(struct catalog_engine *en, struct bytes start,
                                  const struct bytes *end, uint64_t group_id, struct err *e)
{
    struct route r = { .start = start,
                       .end = end != NULL ? *end : (struct bytes){ 0 },
                       .end_unbounded = end == NULL,
                       .group_id = group_id };
    if (end != NULL && bytes_compare(start, *end) >= 0)
        return catalog_error(e, ERR_CATALOG_INVALID_ROUTE_RANGE,
                             "the end key must be greater than the start key");
    env_lock_enter(en->lock);
    size_t count = catalog_engine_current(en)->count, index;
    struct route *routes = copy_current_routes(catalog_engine_current(en), /* spare */ 1);
    bool replaces, done = routes != NULL;
    if (routes != NULL) {
        index = index_for(en, routes, count, &r, &replaces);
        if (!replaces)
            memmove(routes + index + 1, routes + index, (count++ - index) * sizeof *routes);
        routes[index] = r;
        swap_routes(en, routes, count);
    }
    free(routes);
    env_lock_leave(en->lock);
    return done ? ERR_OK : err_set(e, ERR_NOMEM, "no memory for another route");
}

/* ---- Hot routes ---- */

/* Splits `r` into a route for its start key alone and a route for the rest of its range. A route without an end key, or
 * for a single key, is not split: only its load becomes 0. The caller holds the lock. */
static void split_hot_route(struct catalog_engine *en, const struct catalog_table *t,
                            const struct route *r)
{
    struct buf split_key = { 0 };
    struct route *routes = NULL;
    /* the split key is the smallest key after the start key: the start key and a zero byte */
    if (!r->end_unbounded && buf_append(&split_key, r->start) == ERR_OK &&
        buf_append(&split_key, bytes_from("", 1)) == ERR_OK &&
        bytes_compare(buf_bytes(&split_key), r->end) < 0)
        routes = copy_current_routes(t, /* spare */ 1);
    size_t index = catalog_table_floor(t, r->start);
    if (routes != NULL) {
        memmove(routes + index + 1, routes + index, (t->count - index) * sizeof *routes);
        struct route *left = &routes[index], *right = left + 1;
        *left = *right =
            (struct route){ .group_id = r->group_id, .start = r->start, .end = r->end };
        left->end = right->start = buf_bytes(&split_key);
        swap_routes(en, routes, t->count + 1);
    }
    /* If the route is not split, its load restarts at 0. The split is tried again when the route is hot again. */
    if (routes == NULL)
        catalog_table_reset_load(r);
    free(routes);
    buf_free(&split_key);
}

/* Called when the route of `key` has reached the threshold. Reports the route to config.hot; without such a function,
 * splits it. First checks under the lock that the route is still hot: another thread may have handled it. */
static void handle_hot_route(struct catalog_engine *en, struct bytes key)
{
    struct route hot = { 0 };
    env_lock_enter(en->lock);
    struct catalog_table *t = catalog_engine_current(en);
    const struct route *r = catalog_table_find(t, key);
    bool still_hot = r != NULL && catalog_table_accesses(r) >= en->config.threshold, notify = false;
    if (still_hot && en->config.hot == NULL) {
        split_hot_route(en, t, r);
    } else if (still_hot) {
        /* The callback gets a deep copy, because the table may be freed once the lock is released. */
        hot = with_load(r);
        notify = route_clone(&hot, &hot) == ERR_OK;
        catalog_table_reset_load(r);
    }
    env_lock_leave(en->lock);
    if (notify) {
        /* called without the lock, because the callback may call functions of the engine */
        en->config.hot(en->config.user, &hot);
        route_free(&hot);
    }
}

void catalog_engine_record_access(struct catalog_reader *r, struct bytes key)
{
    struct catalog_engine *en = r->engine;
    const struct catalog_table *t = catalog_reader_enter(r);
    const struct route *found = catalog_table_find(t, key);
    bool hot = found != NULL && catalog_table_count_access(found) >= en->config.threshold &&
               en->config.threshold > 0;
    catalog_reader_leave(r);
    if (hot)
        handle_hot_route(en, key);
}
