/* Saves a catalog: compares the stored routes with the wanted ones, and makes a batch that writes the difference.
 *
 *   stored, by id     1   2   3   5        delete the row of 3
 *   wanted, by id     1   2'      5  6     put 2' and 6; 1 and 5 are as they were and keep their commit timestamps
 *   always                                 put the version, the next route id (it never decreases) and the identity
 *
 * The batch's `start_ts` is the time at which the stored routes were read. If another batch has written one of the same
 * rows after that, the store refuses this one. Every save writes the version row, so of two saves that have read the
 * same version, only one succeeds. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/codec.h"
#include "catalog/error.h"
#include "catalog/hash.h"
#include "catalog_int.h"

enum { META_ROWS = 3 }; /* the version, the next route id and the identity */

struct save {
    const struct catalog *c;
    const uint64_t *ids; /* ids of the routes that may have changed, ascending; NULL: all routes */
    size_t id_count;
    uint64_t read_ts;
    struct catalog_identity stored_identity;
    struct route_list stored;    /* sorted by id */
    const struct route **wanted; /* pointers into plan->routes, sorted by id */
    struct catalog_plan *plan;
    /* arrays in plan->memory, for plan->batch and plan->delta */
    struct mvcc_mutation *mutations;
    uint64_t *removed;
    struct route *put;
};

/* ---- Checks of the routes, the version, and overflows ---- */

/* Checks the new routes, and returns a sorted copy with all loads 0. */
static err_t check_and_copy(const struct route *routes, size_t count, struct route_list *ret,
                            struct err *e)
{
    struct route_list list = { 0 };
    err_t rc = route_check_each(routes, count, ERR_CATALOG_DUPLICATE_ROUTE_ID, e);
    if (rc == ERR_OK && (rc = route_list_copy(routes, count, &list)) != ERR_OK)
        err_set(e, rc, "no memory for %zu routes", count);
    if (rc == ERR_OK) {
        route_list_sort(&list);
        rc = route_check_order(list.items, list.count, e);
    }
    if (rc != ERR_OK) {
        route_list_free(&list);
        return rc;
    }
    for (size_t i = 0; i < list.count; i++)
        list.items[i].load = 0;
    *ret = list;
    return ERR_OK;
}

/* Checks that the stored version is `expected`, and that neither the next version nor the next timestamp overflows. */
static err_t check_version(struct save *s, uint64_t expected, struct err *e)
{
    uint64_t version;
    err_t rc = catalog_version_at(s->c, s->read_ts, &version, e);
    if (rc != ERR_OK)
        return rc;
    if (version != expected)
        return catalog_error(e, ERR_CATALOG_VERSION_MISMATCH,
                             "expected %" PRIu64 ", and it is %" PRIu64, expected, version);
    if (expected == UINT64_MAX)
        return catalog_error(e, ERR_CATALOG_VERSION_OVERFLOW, "version %" PRIu64 " is the last one",
                             expected);
    if (s->read_ts == UINT64_MAX)
        return catalog_error(e, ERR_CATALOG_VERSION_OVERFLOW,
                             "timestamp %" PRIu64 " is the last one", s->read_ts);
    return ERR_OK;
}

/* ---- The stored routes, and the next id ---- */

/* Reads the stored identity and routes: all routes, or only those with the ids in s->ids. */
static err_t load_stored(struct save *s, struct err *e)
{
    err_t rc = catalog_identity_at(s->c, s->read_ts, &s->stored_identity, e);
    if (rc != ERR_OK)
        return rc;
    return s->ids == NULL
               ? catalog_routes_at(s->c, s->read_ts, &s->stored, e)
               : catalog_some_routes_at(s->c, s->read_ts, s->ids, s->id_count, &s->stored, e);
}

/* Returns the id for the next new route: greater than every id that was ever used. */
static err_t compute_next_id(const struct save *s, uint64_t *ret, struct err *e)
{
    uint64_t counter, above_stored = 0, above_wanted = 0;
    err_t rc = catalog_next_id_at(s->c, s->read_ts, &counter, e);
    if (rc == ERR_OK)
        rc = route_next_id(s->stored.items, s->stored.count, &above_stored, e);
    if (rc == ERR_OK)
        rc = route_next_id(s->plan->routes.items, s->plan->routes.count, &above_wanted, e);
    if (rc != ERR_OK)
        return rc;
    *ret = counter > above_stored ? counter : above_stored;
    *ret = *ret > above_wanted ? *ret : above_wanted;
    return ERR_OK;
}

/* ---- The difference between stored and wanted routes ---- */

static struct bytes copy_to_arena(struct arena *a, const void *data, size_t len)
{
    uint8_t *copy = arena_alloc(a, len);
    if (copy != NULL)
        memcpy(copy, data, len);
    return bytes_from(copy, copy == NULL ? 0 : len);
}

static struct bytes route_key(struct arena *a, uint64_t id)
{
    uint8_t key[RECORD_ROUTE_KEY_SIZE];
    record_route_key(id, key);
    return copy_to_arena(a, key, sizeof key);
}

/* Adds the removal of a route to the delta and to the batch, and takes the route out of the hash. */
static void plan_remove(struct save *s, const struct route *r)
{
    struct catalog_plan *p = s->plan;
    s->removed[p->delta.removed_count++] = r->id;
    s->mutations[p->batch.count++] =
        (struct mvcc_mutation){ .remove = true, .key = route_key(&p->memory, r->id) };
    catalog_hash_remove(&p->identity.hash, r);
}

/* Adds a new or changed route to the delta and to the hash, and its row to the batch. */
static void plan_put(struct save *s, const struct route *r)
{
    struct catalog_plan *p = s->plan;
    s->put[p->delta.put_count++] = *r;
    struct mvcc_mutation *m = &s->mutations[p->batch.count++];
    m->key = route_key(&p->memory, r->id);
    size_t size = route_encoded_size(r);
    uint8_t *record = arena_alloc(&p->memory, size);
    /* If the allocation failed, the arena has set its flag `refused`, and fill_plan() reports the error. */
    if (record != NULL)
        route_put(r, record);
    m->value = bytes_from(record, size);
    catalog_hash_add(&p->identity.hash, r);
}

static bool same_route(const struct route *a, const struct route *b)
{
    return a->group_id == b->group_id && a->parent_id == b->parent_id && a->state == b->state &&
           a->end_unbounded == b->end_unbounded && bytes_equal(a->start, b->start) &&
           bytes_equal(a->end, b->end);
}

/* Walks through stored and wanted routes in the order of ids, and plans a change for each difference. */
static void plan_difference(struct save *s)
{
    size_t next_stored = 0, next_wanted = 0, stored_count = s->stored.count,
           wanted_count = s->plan->routes.count;
    while (next_stored < stored_count || next_wanted < wanted_count) {
        const struct route *old = next_stored < stored_count ? &s->stored.items[next_stored] : NULL;
        const struct route *new = next_wanted < wanted_count ? s->wanted[next_wanted] : NULL;
        if (new == NULL || (old != NULL && old->id < new->id)) {
            plan_remove(s, old);
            next_stored++;
        } else if (old == NULL || new->id < old->id) {
            plan_put(s, new);
            next_wanted++;
        } else {
            if (!same_route(old, new)) {
                catalog_hash_remove(&s->plan->identity.hash, old);
                plan_put(s, new);
            }
            next_stored++;
            next_wanted++;
        }
    }
}

static void plan_row(struct save *s, struct bytes key, const uint8_t *value, size_t len)
{
    struct catalog_plan *p = s->plan;
    s->mutations[p->batch.count++] =
        (struct mvcc_mutation){ .key = key, .value = copy_to_arena(&p->memory, value, len) };
}

/* Plans the rows of the new version: its number, the next route id, and its identity. */
static void plan_meta(struct save *s, uint64_t next_id)
{
    uint8_t version[RECORD_NUMBER_SIZE], id[RECORD_NUMBER_SIZE], identity[RECORD_IDENTITY_SIZE];
    record_version_encode(s->plan->identity.version, version);
    record_next_route_id_encode(next_id, id);
    record_identity_encode(&s->plan->identity, identity);
    plan_row(s, record_version_key(), version, sizeof version);
    plan_row(s, record_next_route_id_key(), id, sizeof id);
    plan_row(s, record_identity_key(), identity, sizeof identity);
}

static int by_id(const void *a, const void *b)
{
    const struct route *const *left = a, *const *right = b;
    return ((*left)->id > (*right)->id) - ((*left)->id < (*right)->id);
}

static int by_range(const void *a, const void *b)
{
    return route_compare(a, b);
}

static bool allocate_arrays(struct save *s)
{
    struct catalog_plan *p = s->plan;
    size_t stored = s->stored.count, wanted = p->routes.count;
    arena_init(&p->memory, SIZE_MAX, NULL, 0);
    s->mutations = arena_zalloc(&p->memory, stored + wanted + META_ROWS, sizeof *s->mutations);
    s->removed = arena_zalloc(&p->memory, stored, sizeof *s->removed);
    s->put = arena_zalloc(&p->memory, wanted, sizeof *s->put);
    s->wanted = malloc((wanted + 1) * sizeof(const struct route *));
    return s->wanted != NULL && !p->memory.refused;
}

/* Makes the identity of the next version. The first version of a catalog also gets an incarnation. The hash is still
 * that of the stored version: plan_difference() updates it. */
static void make_identity(struct save *s)
{
    struct catalog_identity *identity = &s->plan->identity;
    *identity = s->stored_identity;
    identity->version++;
    if (s->stored_identity.version == 0)
        identity->incarnation = s->c->first_incarnation;
}

/* Puts all routes into the delta of the first version, because its readers have no routes yet. The result of
 * plan_difference() is not enough: a store can have route rows even before the first save, and plan_difference() leaves
 * out those that do not change. */
static void put_all_routes(struct save *s)
{
    struct catalog_plan *p = s->plan;
    p->delta.removed_count = 0;
    p->delta.put_count = p->routes.count;
    for (size_t i = 0; i < p->routes.count; i++)
        s->put[i] = p->routes.items[i];
    p->identity.hash = catalog_hash_of(p->routes.items, p->routes.count);
}

/* Returns the commit timestamp of the new version: greater than s->read_ts and the timestamp of the last commit. */
static err_t commit_ts(const struct save *s, uint64_t *ret, struct err *e)
{
    uint64_t last = s->c->store->last_commit_ts(s->c->store->self);
    if (last == UINT64_MAX)
        return catalog_error(e, ERR_CATALOG_VERSION_OVERFLOW,
                             "timestamp %" PRIu64 " is the last one", last);
    *ret = last > s->read_ts ? last + 1 : s->read_ts + 1;
    return ERR_OK;
}

/* Fills the batch and the delta of the plan. The new routes and the version were checked before. */
static err_t fill_plan(struct save *s, struct err *e)
{
    struct catalog_plan *p = s->plan;
    uint64_t next_id;
    err_t rc = compute_next_id(s, &next_id, e);
    if (rc != ERR_OK)
        return rc;
    if (!allocate_arrays(s))
        return err_set(e, ERR_NOMEM, "no memory to plan a save of %zu routes", p->routes.count);
    for (size_t i = 0; i < p->routes.count; i++)
        s->wanted[i] = &p->routes.items[i];
    qsort((void *)s->wanted, p->routes.count, sizeof(const struct route *), by_id);
    make_identity(s);
    plan_difference(s);
    if (s->stored_identity.version == 0)
        put_all_routes(s);
    plan_meta(s, next_id);
    qsort(s->put, p->delta.put_count, sizeof *s->put, by_range);
    if (p->memory.refused)
        return err_set(e, ERR_NOMEM, "no memory to plan a save of %zu routes", p->routes.count);
    p->batch.mutations = s->mutations;
    p->batch.start_ts = s->read_ts;
    p->delta.identity = p->identity;
    p->delta.removed = s->removed;
    p->delta.put = s->put;
    return commit_ts(s, &p->batch.commit_ts, e);
}

/* ---- Plans and saves ---- */

/* The common part of catalog_plan() and catalog_plan_part(). Only the latter sets s->ids. */
static err_t plan_save(struct save *s, uint64_t expected, const struct route *routes, size_t count,
                       struct catalog_plan *ret, struct err *e)
{
    struct catalog_plan plan = { 0 };
    s->plan = &plan;
    err_t rc = catalog_check(s->c, e);
    if (rc == ERR_OK)
        rc = check_and_copy(routes, count, &plan.routes, e);
    if (rc == ERR_OK) {
        s->read_ts = s->c->store->last_commit_ts(s->c->store->self);
        rc = check_version(s, expected, e);
    }
    if (rc == ERR_OK)
        rc = load_stored(s, e);
    if (rc == ERR_OK)
        rc = fill_plan(s, e);
    route_list_free(&s->stored);
    free((void *)s->wanted);
    if (rc != ERR_OK) {
        catalog_plan_free(&plan);
        return rc;
    }
    *ret = plan;
    return ERR_OK;
}

err_t catalog_plan(const struct catalog *c, uint64_t expected, const struct route *routes,
                   size_t count, struct catalog_plan *ret, struct err *e)
{
    return plan_save(&(struct save){ .c = c }, expected, routes, count, ret, e);
}

/* Sorts the ids and removes duplicates. Returns how many are left. */
static size_t sort_unique_ids(uint64_t *ids, size_t count)
{
    size_t n = 0;
    qsort(ids, count, sizeof *ids, array_compare_u64);
    for (size_t i = 0; i < count; i++)
        if (n == 0 || ids[n - 1] != ids[i])
            ids[n++] = ids[i];
    return n;
}

err_t catalog_plan_part(const struct catalog *c, uint64_t expected, const uint64_t *removed,
                        size_t removed_count, const struct route *routes, size_t count,
                        struct catalog_plan *ret, struct err *e)
{
    if (expected == 0)
        return catalog_error(e, ERR_CATALOG_VERSION_MISMATCH,
                             "the first save of a catalog must have all routes");
    uint64_t *ids = malloc((removed_count + count + 1) * sizeof *ids);
    if (ids == NULL)
        return err_set(e, ERR_NOMEM, "no memory for %zu routes", removed_count + count);
    for (size_t i = 0; i < removed_count; i++)
        ids[i] = removed[i];
    for (size_t i = 0; i < count; i++)
        ids[removed_count + i] = routes[i].id;
    struct save s = { .c = c, .ids = ids, .id_count = sort_unique_ids(ids, removed_count + count) };
    err_t rc = plan_save(&s, expected, routes, count, ret, e);
    free(ids);
    return rc;
}

void catalog_plan_free(struct catalog_plan *plan)
{
    if (plan == NULL)
        return;
    route_list_free(&plan->routes);
    arena_free(&plan->memory);
    *plan = (struct catalog_plan){ 0 };
}

err_t catalog_write_error(const struct catalog_plan *plan, err_t rc, struct err *e)
{
    if (rc == ERR_OVERFLOW)
        return catalog_error(e, ERR_CATALOG_VERSION_OVERFLOW, "the store has no higher timestamp");
    if (rc != ERR_CONFLICT)
        return rc;
    return catalog_error(e, ERR_CATALOG_VERSION_MISMATCH,
                         "another save was written before that of version %" PRIu64,
                         plan->identity.version);
}

err_t catalog_save(const struct catalog *c, uint64_t expected, const struct route *routes,
                   size_t count, struct catalog_snapshot *ret, struct err *e)
{
    struct catalog_plan plan;
    err_t rc = catalog_plan(c, expected, routes, count, &plan, e);
    if (rc != ERR_OK)
        return rc;
    rc = catalog_write_error(&plan, c->store->apply(c->store->self, &plan.batch, e), e);
    if (rc == ERR_OK && ret != NULL) {
        *ret = (struct catalog_snapshot){ .identity = plan.identity, .routes = plan.routes };
        plan.routes = (struct route_list){ 0 }; /* `ret` owns them now */
    }
    catalog_plan_free(&plan);
    return rc;
}
