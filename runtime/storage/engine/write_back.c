#include "write_back.h"

#include <assert.h>

#include "base/duration.h"
#include "base/must.h"
#include "engine_front.h"

#define HOLD_NS (5 * SECOND)
enum { HELD_BYTES_MIN = 2 << 20 };

static struct write_back_table *share(struct write_back_table *table)
{
    if (table != NULL)
        table->users++;
    return table;
}

static void release(struct write_back *w, struct write_back_table *table)
{
    if (table == NULL || --table->users > 0)
        return;
    w->bytes -= table->bytes;
    row_tree_free(table->rows);
    free(table);
}

err_t write_back_open(struct write_back *w, struct env *env, uint64_t last, struct err *e)
{
    w->env = env;
    w->last = w->drained = last;
    return env_lock_new(env, &w->lock, e);
}

void write_back_close(struct write_back *w)
{
    release(w, w->active);
    release(w, w->frozen);
    env_lock_free(w->lock);
}

/* ---- Drains. The static functions need the lock. ---- */

static bool is_held(const struct write_back *w)
{
    return w->held_until != 0 && env_now(w->env) < w->held_until;
}

static enum engine_backlog backlog_of(const struct write_back *w)
{
    if (w->active == NULL && w->frozen == NULL)
        return ENGINE_BACKLOG_NONE;
    if ((w->frozen != NULL && w->is_full) ||
        (w->waiting_bytes >= WRITE_BACK_TABLES * w->bytes_max && !is_held(w)))
        return ENGINE_BACKLOG_FULL;
    return w->frozen != NULL ? ENGINE_BACKLOG_DUE : ENGINE_BACKLOG_SOME;
}

static void announce_change(struct write_back *w)
{
    w->backlog = backlog_of(w);
    env_lock_wake(w->lock);
}

static uint64_t last_of_oldest(const struct write_back *w)
{
    return w->frozen != NULL ? w->frozen->last : w->last;
}

static void freeze(struct write_back *w)
{
    assert(w->active != NULL && w->frozen == NULL && !w->is_writing);
    w->frozen = w->active;
    w->active = NULL;
    w->is_full = false;
    w->held_until = 0;
    w->freezes++;
    announce_change(w);
}

/* Leaves the lock meanwhile. After an error the table stays, so that reads remain right. */
static void drain_frozen(struct write_back *w)
{
    struct write_back_table *table = w->frozen;
    struct err e = { 0 };
    assert(table->last > w->drained && table->last <= w->last);
    w->is_draining = true;
    env_lock_leave(w->lock);
    if (w->before_drain != NULL)
        w->before_drain(w->user);
    err_t rc = w->back->write(w->engine, table->rows, table->last, &e);
    env_lock_enter(w->lock);
    w->is_draining = false;
    if (rc == ERR_OK) {
        w->drained = table->last;
        w->waiting_bytes -= table->bytes;
        w->frozen = NULL;
    } else if (rc != ERR_DISK_FULL || !w->is_paused) {
        err_set(&w->failure, rc, "%s", e.msg);
    }
    announce_change(w);
    env_lock_leave(w->lock); /* freeing megabytes takes a while */
    release(w, rc == ERR_OK ? table : NULL);
    env_lock_enter(w->lock);
}

static err_t drain_up_to(struct write_back *w, uint64_t n, bool may_hold, struct err *e)
{
    while (w->failure.code == ERR_OK && w->drained < n && !w->is_paused) {
        if (w->is_draining || (w->frozen == NULL && w->is_writing))
            (void)env_lock_wait(w->lock, UINT64_MAX);
        else if (w->frozen != NULL)
            drain_frozen(w);
        else if (may_hold && is_held(w))
            break;
        else
            freeze(w);
    }
    return w->failure.code == ERR_OK ? ERR_OK : err_set(e, w->failure.code, "%s", w->failure.msg);
}

err_t write_back_drain(struct write_back *w, uint64_t n, struct err *e)
{
    assert(n <= w->last);
    env_lock_enter(w->lock);
    err_t rc = drain_up_to(w, n, /* may_hold */ false, e);
    if (rc == ERR_OK && w->drained < n)
        rc = err_set(e, ERR_DISK_FULL, "the engine is paused: a flush has found no room");
    env_lock_leave(w->lock);
    return rc;
}

err_t write_back_drain_oldest(struct write_back *w, struct err *e)
{
    env_lock_enter(w->lock);
    err_t rc = drain_up_to(w, last_of_oldest(w), /* may_hold */ true, e);
    env_lock_leave(w->lock);
    return rc;
}

/* ---- Batches ---- */

err_t write_back_begin(struct write_back *w, uint64_t n, struct err *e)
{
    assert(n == w->last + 1);
    env_lock_enter(w->lock);
    err_t rc = drain_up_to(w, /* n: only looks for a failure */ 0, /* may_hold */ false, e);
    while (rc == ERR_OK && w->backlog == ENGINE_BACKLOG_FULL && !w->is_paused)
        rc = drain_up_to(w, last_of_oldest(w), /* may_hold */ false, e);
    if (rc == ERR_OK && w->is_full && w->frozen == NULL)
        freeze(w);
    if (rc == ERR_OK && w->active == NULL) {
        w->active = must_malloc(sizeof *w->active);
        *w->active = (struct write_back_table){ row_tree_new(), .users = 1 };
    }
    w->is_writing = rc == ERR_OK;
    env_lock_leave(w->lock);
    return rc;
}

/* Nobody else changes `active` during a batch. The lock is taken for each row, so a large batch holds up no get. */
void write_back_put(struct write_back *w, enum engine_family family, struct bytes key,
                    const struct bytes *value)
{
    struct row_tree *rows = w->active->rows;
    struct tree_row *row = row_tree_make(rows, key, value, w->last + 1);
    env_lock_enter(w->lock);
    row_tree_link(rows, family, row);
    env_lock_leave(w->lock);
}

void write_back_end(struct write_back *w)
{
    struct write_back_table *table = w->active;
    uint64_t bytes = row_tree_bytes(table->rows), replaced = row_tree_replaced_bytes(table->rows);
    disk_account_applied(w->account, bytes - table->bytes);
    w->bytes += bytes - table->bytes;
    w->waiting_bytes += bytes - table->bytes;
    table->bytes = bytes;
    bool fits = bytes - replaced < HELD_BYTES_MIN || disk_account_can_flush(w->account, replaced);
    env_lock_enter(w->lock);
    table->last = ++w->last;
    if (fits || w->held_until == 0)
        w->held_until = fits ? 0 : env_now(w->env) + HOLD_NS;
    w->is_full = bytes >= w->bytes_max && !is_held(w);
    w->is_writing = false;
    announce_change(w);
    env_lock_leave(w->lock);
}

/* ---- Reads ---- */

static const struct tree_row *find(const struct write_back *w, const struct write_back_table *table,
                                   enum engine_family family, struct bytes key)
{
    return table != NULL ? row_tree_as_of(row_tree_find(table->rows, family, key), w->last) : NULL;
}

/* A table is taken away only after the engine has its rows, so the engine is right about a key that is in neither. */
err_t write_back_get(struct write_back *w, enum engine_family family, struct bytes key,
                     bool cached_only, struct buf *ret, struct err *e)
{
    env_lock_enter(w->lock);
    const struct tree_row *row = find(w, w->active, family, key);
    row = row != NULL ? row : find(w, w->frozen, family, key);
    err_t rc =
        row == NULL || row->is_deleted ? ERR_NOT_FOUND : buf_append(ret, row_tree_value(row));
    env_lock_leave(w->lock);
    if (row == NULL)
        return w->back->get(w->engine, family, key, cached_only, ret, e);
    return rc == ERR_NOMEM ? err_set(e, rc, "no memory for a value") : rc;
}

struct write_back_view write_back_view(struct write_back *w, enum engine_family family)
{
    env_lock_enter(w->lock);
    struct write_back_view view = { w, { w->active, w->frozen }, w->last, w->freezes };
    for (unsigned i = 0; i < WRITE_BACK_TABLES; i++) {
        struct write_back_table *table = view.tables[i];
        bool is_needed = table != NULL &&
                         (family == ENGINE_FAMILIES || row_tree_has_family(table->rows, family));
        view.tables[i] = is_needed ? share(table) : NULL;
    }
    env_lock_leave(w->lock);
    return view;
}

struct write_back_view write_back_view_share(const struct write_back_view *view)
{
    for (unsigned i = 0; i < WRITE_BACK_TABLES; i++)
        share(view->tables[i]);
    return *view;
}

void write_back_view_release(struct write_back_view *view)
{
    for (unsigned i = 0; i < WRITE_BACK_TABLES; i++)
        release(view->of, view->tables[i]);
}
