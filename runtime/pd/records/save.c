/* Saves changes of the PD leader's state. All changes within 100 ms become one write.
 *
 *   changes ......... timer --> batch: rows of the changed records (records.h); the catalog if a range has changed
 *                                 |  one write at a time
 *                                 v
 *                            applied: waiting callers are notified, and operators of new directives may begin
 *                            failed: perhaps the rows were written. A new PD session reads them */
#include "pd_int.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/duration.h"
#include "base/must.h"
#include "catalog/hash.h"

#define SAVE_DELAY_NS (100 * MS) /* half of it if the changed routes already fill a write */
/* A write has at most this many bytes of the catalog's routes. They are added first, and leave room for regions. */
enum { ROUTES_BYTES = PD_REGIONS_BYTES / 2 };
/* And at most this many routes. Each one's row is read on the event loop, and hardly ever is in the CPU's cache. */
enum { ROUTES_MAX = 256 };
/* The latest deltas of the catalog have rows, from which the next PD leader fills its journal. Otherwise a store that
 * lacks one version would need the whole catalog. The id of a row is the version modulo DELTA_ROWS. */
enum { DELTA_ROWS = 128, DELTA_BYTES_MAX = 32 << 10 };

void pd_complete_waits(struct list *waits, err_t rc)
{
    while (!list_empty(waits)) {
        struct pd_wait *w = container_of(list_pop_front(waits), struct pd_wait, node);
        w->rc = rc;
        w->done(w);
    }
}

void pd_wait(struct pd *pd, struct pd_wait *w)
{
    list_init(&w->node);
    if (!pd->leads) {
        w->rc = ERR_NOT_LEADER;
        w->done(w);
        return;
    }
    list_push_back(&pd->waits, &w->node);
    pd_schedule_save(pd);
}

/* ---- The catalog -------------------------------------------------------------------------- */

static struct route route_of(const struct pd_region_view *r)
{
    return (struct route){ .id = r->id,
                           .group_id = r->id,
                           .state = r->fenced ? ROUTE_WRITE_FENCED : ROUTE_ACTIVE,
                           .start = r->start_key,
                           .end = r->end_unbounded ? (struct bytes){ 0 } : r->end_key,
                           .end_unbounded = r->end_unbounded };
}

err_t pd_compare_routes(const struct mvcc *rows, struct pd_regions *t, struct err *e)
{
    struct catalog_snapshot s;
    err_t rc = catalog_snapshot(&(struct catalog){ .store = rows }, &s, e);
    if (rc != ERR_OK)
        return rc;
    for (size_t i = 0, k = 0; i < t->count || k < s.routes.count;) {
        struct route own = i < t->count ? route_of(&t->items[i]->view) : (struct route){ 0 };
        const struct route *stored = k < s.routes.count ? &s.routes.items[k] : NULL;
        int order = stored == NULL ? -1 : i == t->count ? 1 : route_compare(&own, stored);
        if (order != 0 || own.state != stored->state)
            pd_regions_note_route_change(t, order > 0 ? stored->id : own.id);
        i += order <= 0;
        k += order >= 0;
    }
    catalog_snapshot_free(&s);
    return ERR_OK;
}

struct route_change {
    uint64_t id;
    const struct pd_region *region; /* NULL: the route is removed */
};

static struct route_change change_at(const struct pd_regions *t, size_t i)
{
    const struct pd_region *r = pd_regions_find(t, t->changed_routes[i]);
    return (struct route_change){ t->changed_routes[i], r != NULL && r->has_range ? r : NULL };
}

static size_t bytes_of_change(struct route_change c)
{
    struct route r = c.region != NULL ? route_of(&c.region->view) : (struct route){ 0 };
    return RECORD_ROUTE_KEY_SIZE + (c.region != NULL ? route_encoded_size(&r) : 0);
}

static bool do_changes_fit(const struct pd_regions *t)
{
    size_t bytes = 0;
    if (t->changed_routes_count > ROUTES_MAX)
        return false;
    for (size_t i = 0; i < t->changed_routes_count; i++)
        bytes += bytes_of_change(change_at(t, i));
    return bytes < ROUTES_BYTES;
}

/* Removals come first, then the other routes in the order of their keys. */
static int compare_changes(const void *a, const void *b)
{
    const struct route_change *left = a, *right = b;
    if (left->region != NULL && right->region != NULL)
        return bytes_compare(left->region->view.start_key, right->region->view.start_key);
    if (left->region == NULL && right->region == NULL)
        return array_compare_u64(&left->id, &right->id);
    return left->region == NULL ? -1 : 1;
}

/* Plans the first changes that fit into a write, and leaves the others in t->changed_routes. No routes overlap in
 * between: a region keeps its start key, so an outdated route can only reach into the ranges to its right. */
static err_t plan_first_changes(struct pd *pd, struct catalog_plan *ret, struct err *e)
{
    struct pd_regions *t = &pd->regions;
    size_t count = t->changed_routes_count, put_count = 0, removed_count = 0, bytes = 0;
    struct route_change *changes = must_calloc(count, sizeof *changes);
    struct route *put = must_calloc(count < ROUTES_MAX ? count : ROUTES_MAX, sizeof *put);
    uint64_t removed[ROUTES_MAX];
    for (size_t i = 0; i < count; i++)
        changes[i] = change_at(t, i);
    qsort(changes, count, sizeof *changes, compare_changes);
    t->changed_routes_count = 0;
    for (const struct route_change *c = changes; c < changes + count; c++) {
        if (c > changes && c[-1].id == c->id)
            continue;
        if (put_count + removed_count == ROUTES_MAX || bytes >= ROUTES_BYTES)
            t->changed_routes[t->changed_routes_count++] = c->id;
        else if (c->region != NULL)
            put[put_count++] = route_of(&c->region->view);
        else
            removed[removed_count++] = c->id;
        bytes += bytes_of_change(*c);
    }
    t->checked_routes = t->changed_routes_count;
    err_t rc = pd->head.version == 0
                   ? catalog_plan(&pd->catalog, /* expected */ 0, put, put_count, ret, e)
                   : catalog_plan_part(&pd->catalog, pd->head.version, removed, removed_count, put,
                                       put_count, ret, e);
    free(changes);
    free(put);
    return rc;
}

/* Goes on to compare the changed routes with the stored ones, and sets `ret` to the ids of those that have another
 * start key now. Only a recovery changes a start key. */
static err_t find_moved_routes(struct pd *pd, uint64_t ret[ROUTES_MAX], size_t *ret_count,
                               struct err *e)
{
    struct pd_regions *t = &pd->regions;
    const struct mvcc *rows = pd->system.rows;
    uint64_t ts = rows->last_commit_ts(rows->self);
    struct buf row = { 0 };
    err_t rc = ERR_OK;
    for (size_t n = 0;
         rc == ERR_OK && n < ROUTES_MAX && t->checked_routes < t->changed_routes_count; n++) {
        struct route_change c = change_at(t, t->checked_routes++);
        uint8_t key[RECORD_ROUTE_KEY_SIZE];
        struct route stored;
        record_route_key(c.id, key);
        buf_clear(&row);
        rc = c.region != NULL ? rows->get_at(rows->self, bytes_from(key, sizeof key), ts, &row, e)
                              : ERR_NOT_FOUND;
        if (rc == ERR_OK)
            rc = route_decode(buf_bytes(&row), &stored, e);
        if (rc == ERR_OK && !bytes_equal(stored.start, c.region->view.start_key))
            ret[(*ret_count)++] = c.id;
        rc = rc == ERR_NOT_FOUND ? ERR_OK : rc;
    }
    buf_free(&row);
    return rc;
}

/* Plans the changes of routes for one write; perhaps none. If they need several writes, the routes with other start
 * keys are removed first, because they could overlap the first changes. */
static err_t plan_routes(struct pd *pd, struct catalog_plan *ret, struct err *e)
{
    const struct pd_regions *t = &pd->regions;
    uint64_t moved[ROUTES_MAX];
    size_t count = 0;
    if (do_changes_fit(t))
        return plan_first_changes(pd, ret, e);
    err_t rc = find_moved_routes(pd, moved, &count, e);
    if (rc == ERR_OK && count > 0)
        return catalog_plan_part(&pd->catalog, pd->head.version, moved, count, /* routes */ NULL, 0,
                                 ret, e);
    return rc == ERR_OK && t->checked_routes == t->changed_routes_count
               ? plan_first_changes(pd, ret, e)
               : rc;
}

static void add_delta_row(const struct catalog_delta *delta, struct pd_rows *rows)
{
    struct buf row = { 0 };
    if (catalog_delta_encode(delta, &row, NULL) == ERR_OK && row.len <= DELTA_BYTES_MAX)
        pd_rows_put(rows, PD_ROW_DELTA, delta->identity.version % DELTA_ROWS, buf_bytes(&row));
    buf_free(&row);
}

void pd_load_journal(struct pd *pd)
{
    struct catalog_identity floor = pd->head;
    struct catalog_delta deltas[DELTA_ROWS]; /* the newest first */
    struct buf rows[DELTA_ROWS] = { 0 };
    struct arena arena = { .cap = SIZE_MAX };
    size_t n = 0;
    while (n < DELTA_ROWS && floor.version > 1 &&
           pd_rows_get(pd->system.rows, PD_ROW_DELTA, floor.version % DELTA_ROWS, &rows[n], NULL) ==
               ERR_OK &&
           catalog_delta_decode(buf_bytes(&rows[n]), &arena, &deltas[n], NULL) == ERR_OK &&
           deltas[n].identity.version == floor.version &&
           catalog_identity_check(&floor, &deltas[n].identity, NULL) == ERR_OK) {
        /* The hash of the version before is not known. A store checks the result of each delta. */
        floor = (struct catalog_identity){ .version = floor.version - 1,
                                           .incarnation = floor.incarnation };
        n++;
    }
    catalog_journal_reset(pd->journal, &floor);
    while (n > 0)
        must(catalog_journal_add(pd->journal, &deltas[--n], NULL));
    for (size_t i = 0; i < DELTA_ROWS; i++)
        buf_free(&rows[i]);
    arena_free(&arena);
}

/* Adds the changed rows of the route catalog. The first save of a PD session compares all routes with the stored ones;
 * later saves only compare the routes that have changed since. */
static err_t add_catalog(struct pd *pd, struct pd_rows *rows, struct err *e)
{
    struct catalog_plan *plan = &pd->save.plan;
    err_t rc = pd->catalog_compared ? ERR_OK : pd_compare_routes(pd->system.rows, &pd->regions, e);
    pd->catalog_compared = true;
    if (rc == ERR_OK && pd->regions.changed_routes_count > 0)
        rc = plan_routes(pd, plan, e);
    if (rc != ERR_OK)
        return rc;
    if (plan->delta.put_count + plan->delta.removed_count == 0) {
        catalog_plan_free(plan); /* nothing has changed */
        return ERR_OK;
    }
    pd_rows_add_borrowed(rows, plan->batch.mutations, plan->batch.count);
    add_delta_row(&plan->delta, rows);
    return ERR_OK;
}

/* ---- The write ---------------------------------------------------------------------------- */

static bool has_unsaved_changes(const struct pd *pd)
{
    return pd->regions.changed_routes_count > 0 || !pd->catalog_compared ||
           pd_records_are_unsaved(pd);
}

void pd_schedule_save(struct pd *pd)
{
    if (!pd->leads || pd->save.under_way || env_timer_active(&pd->save.timer) ||
        (!has_unsaved_changes(pd) && list_empty(&pd->waits)))
        return;
    /* Without ids no store can join and no replica can be added, so a higher bound for ids is saved at once. */
    bool urgent = pd->ids.next == pd->ids.end;
    bool is_full = pd->regions.changed_routes_count >= ROUTES_MAX;
    uint64_t delay = is_full ? SAVE_DELAY_NS / 2 : SAVE_DELAY_NS;
    env_timer_start(pd->env, &pd->save.timer, urgent ? 0 : delay);
}

/* Adds the saved changes of the catalog to the journal, from which stores get them. */
static err_t add_to_journal(struct pd *pd, struct err *e)
{
    if (pd->save.plan.identity.version == 0)
        return ERR_OK; /* this write has not changed the catalog */
    pd->head = pd->save.plan.identity;
    return catalog_journal_add(pd->journal, &pd->save.plan.delta, e);
}

static void write_done(struct pd_write *w);

static void write_rows(struct pd *pd)
{
    pd->save.write = (struct pd_write){ .batch = buf_bytes(&pd->save.bytes), .done = write_done };
    pd->system.write(pd->system.self, &pd->save.write);
}

/* Called when a write has ended. After ERR_EPOCH_NOT_MATCH, ERR_SERVER_IS_BUSY and ERR_UNAVAILABLE nothing was written,
 * and the same PD session repeats the write. After any other error the session ends. The next one reads the rows, and
 * so finds out whether the write was applied. */
static void write_done(struct pd_write *w)
{
    struct pd *pd = container_of(w, struct pd, save.write);
    err_t rc = w->rc;
    bool same_session = pd->leads; /* no other one begins during a write */
    if (same_session && rc == ERR_EPOCH_NOT_MATCH) {
        /* region 1 was split or has other peers by now: retry at once */
        write_rows(pd);
        return;
    }
    if (same_session && (rc == ERR_SERVER_IS_BUSY || rc == ERR_UNAVAILABLE)) {
        /* region 1 accepts no write at the moment, for example because this machine's clock is wrong */
        pd->save.refused = true;
        env_timer_start(pd->env, &pd->save.timer, SAVE_DELAY_NS);
        return;
    }
    pd->save.under_way = false;
    pd->stats.saves += rc == ERR_OK;
    if (same_session && rc == ERR_OK) {
        pd_records_saved(pd);
        rc = add_to_journal(pd, &w->error);
    }
    catalog_plan_free(&pd->save.plan);
    buf_clear(&pd->save.bytes);
    if (same_session && rc != ERR_OK) {
        logger_warn(
            pd->log,
            "the placement driver could not save its changes: it starts again from its rows",
            logger_text("code", err_name(rc)), logger_err(&w->error));
        pd_step_down(pd, rc);
    }
    pd_complete_waits(&pd->save.waiting, rc);
    pd_schedule_save(pd);
}

/* Encodes the unsaved changes as one batch in pd->save.bytes. If very many regions have changed, leaves some of them to
 * the next write (PD_REGIONS_BYTES, ROUTES_BYTES). */
static err_t make_batch(struct pd *pd, struct err *e)
{
    struct pd_rows rows = { 0 };
    const struct mvcc *store = pd->system.rows;
    struct mvcc_batch batch = { .start_ts = store->last_commit_ts(store->self) };
    err_t rc = add_catalog(pd, &rows, e);
    if (rc == ERR_OK) {
        pd_records_save(pd, &rows);
        batch.mutations = rows.items;
        batch.count = rows.count;
        batch.commit_ts = batch.start_ts + 1;
        batch.trims_early = true;
        buf_clear(&pd->save.bytes);
        rc = mvcc_batch_encode(&batch, &pd->save.bytes, e);
    }
    pd_rows_free(&rows);
    return rc;
}

/* Timer callback: repeats the last write if region 1 refused it for now. Otherwise writes everything that has changed
 * since the last write. If nothing has changed, notifies the waiting callers. */
static void begin_write(struct env_timer *timer)
{
    struct pd *pd = container_of(timer, struct pd, save.timer);
    struct err e = { 0 };
    if (!pd_is_leader(pd))
        return;
    /* If pd_is_leader() has just begun a new session, it has restarted this timer. The write then waits for it. */
    if (env_timer_active(timer))
        return;
    if (pd->save.refused) {
        pd->save.refused = false;
        write_rows(pd);
        return;
    }
    if (!has_unsaved_changes(pd)) { /* what the callers wait for is saved already */
        pd_complete_waits(&pd->waits, ERR_OK);
        return;
    }
    err_t rc = make_batch(pd, &e);
    if (rc != ERR_OK) {
        logger_error(pd->log, "the placement driver could not prepare a write", logger_err(&e));
        pd_step_down(pd, rc);
        return;
    }
    list_splice(&pd->save.waiting, &pd->waits);
    pd->save.under_way = true;
    write_rows(pd);
}

void pd_stop_save(struct pd *pd, err_t rc)
{
    env_timer_stop(pd->env, &pd->save.timer);
    if (!pd->save.refused)
        return;
    pd->save.refused = pd->save.under_way = false;
    catalog_plan_free(&pd->save.plan);
    buf_clear(&pd->save.bytes);
    pd_complete_waits(&pd->save.waiting, rc);
}

void pd_save_init(struct pd *pd)
{
    pd->save.timer.fire = begin_write;
    list_init(&pd->save.waiting);
}
