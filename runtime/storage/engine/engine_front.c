#include "engine_front.h"

#include <assert.h>

#include "base/codec.h"
#include "base/must.h"
#include "engine_int.h"

struct engine_batch {
    struct buf steps; /* in order */
    struct row_cache_write write;
    bool is_sweep;
    uint64_t changes; /* of the engine, when the sweep began */
};

static struct engine_front *front_of(struct engine *engine)
{
    return (struct engine_front *)engine;
}

static struct engine_front_iter *view_of(struct engine_iter *iter)
{
    return (struct engine_front_iter *)iter;
}

/* Returns the hidden ranges as they are now. The caller releases them. */
static struct hidden *hidden_now(struct engine_front *front)
{
    if (front->hidden == NULL)
        return NULL;
    env_lock_enter(front->lock);
    struct hidden *set = hidden_share(front->hidden);
    env_lock_leave(front->lock);
    return set;
}

/* Takes over `set`. */
static void publish(struct engine_front *front, struct hidden *set)
{
    struct hidden *old = front->hidden;
    if (set->count == 0) {
        hidden_release(set);
        set = NULL;
    }
    env_lock_enter(front->lock);
    front->hidden = set;
    env_lock_leave(front->lock);
    hidden_release(old);
}

/* ---- Records of hidden ranges ---- */

static struct buf record_key(const struct hidden_range *range)
{
    struct buf key = { 0 };
    must_append(&key, bytes_from((uint8_t[]){ ENGINE_HIDDEN_MARK, (uint8_t)range->family }, 2));
    must_append(&key, range->end);
    return key;
}

static void delete_record(void *batch, const struct hidden_range *range)
{
    struct buf key = record_key(range);
    engine_front_del(batch, ENGINE_TICK, buf_bytes(&key));
    buf_free(&key);
}

static void put_record(void *batch, const struct hidden_range *range)
{
    struct buf key = record_key(range);
    engine_front_put(batch, ENGINE_TICK, buf_bytes(&key), range->start);
    buf_free(&key);
}

static err_t read_records(struct engine *engine, struct hidden *set, struct err *e)
{
    static const uint8_t bounds[] = { ENGINE_HIDDEN_MARK, ENGINE_HIDDEN_MARK + 1 };
    struct engine_iter *iter;
    err_t rc = engine_front_scan(engine, ENGINE_TICK, bytes_from(bounds, 1),
                                 bytes_from(bounds + 1, 1), &iter, e);
    if (rc != ERR_OK)
        return rc;
    for (struct bytes key, start; rc == ERR_OK && engine_front_iter_next(iter, &key, &start);) {
        uint8_t mark, family;
        if (take_u8(&key, &mark) && take_u8(&key, &family) && engine_has_user_rows(family) &&
            bytes_compare(start, key) < 0)
            hidden_add(set, family, start, key, /* batch */ 0);
        else
            rc = err_set(e, ERR_CORRUPTION, "a record is malformed");
    }
    if (rc == ERR_OK)
        rc = engine_front_iter_error(iter, e);
    engine_front_iter_close(iter);
    return rc;
}

/* The two tables get half of the memory, and RocksDB's memtables the other half. */
err_t engine_front_open(struct engine *engine, struct env *env, uint64_t last,
                        uint64_t memory_bytes, struct err *e)
{
    struct engine_front *front = front_of(engine);
    front->tables = (struct write_back){ front->back, engine, .bytes_max = memory_bytes / 4 };
    return write_back_open(&front->tables, env, last, e);
}

err_t engine_front_read_hidden(struct engine *engine, const struct engine_config *config,
                               struct err *e)
{
    struct engine_front *front = front_of(engine);
    struct hidden *set = hidden_copy(NULL);
    err_t rc = read_records(engine, set, e);
    publish(front, set);
    if (rc == ERR_OK || (rc == ERR_CORRUPTION && config->salvages))
        return ERR_OK;
    return err_wrap(e, rc, "could not read which ranges are deleted");
}

void engine_front_free(struct engine_front *front)
{
    write_back_close(&front->tables);
    hidden_release(front->hidden);
}

/* ---- Batches ---- */

/* In engine_batch.steps, followed by `key` and `rest`: a value, or the end of a range. */
struct step {
    enum { STEP_PUT, STEP_DELETE, STEP_HIDE, STEP_SHOW } kind : 8;
    enum engine_family family : 8;
    uint32_t key_len, rest_len;
};

static void add_step(struct engine_batch *batch, struct step step, struct bytes key,
                     struct bytes rest)
{
    uint8_t *at = must_have(buf_reserve(&batch->steps, sizeof step + key.len + rest.len));
    assert((unsigned)step.family < ENGINE_FAMILIES);
    step.key_len = (uint32_t)key.len;
    step.rest_len = (uint32_t)rest.len;
    put_bytes(&at, bytes_from(&step, sizeof step));
    put_bytes(&at, key);
    put_bytes(&at, rest);
    batch->steps.len = (size_t)(at - batch->steps.data);
}

static bool take_step(struct bytes *steps, struct step *step, struct bytes *key, struct bytes *rest)
{
    struct bytes head;
    if (!take_bytes(steps, sizeof *step, &head))
        return false;
    memcpy(step, head.data, sizeof *step);
    return take_bytes(steps, step->key_len, key) && take_bytes(steps, step->rest_len, rest);
}

struct engine_batch *engine_front_batch_new(struct engine *engine)
{
    (void)engine;
    return must_calloc(1, sizeof(struct engine_batch));
}

void engine_front_batch_free(struct engine_batch *batch)
{
    if (batch == NULL)
        return;
    row_cache_write_free(&batch->write);
    buf_free(&batch->steps);
    free(batch);
}

void engine_front_batch_clear(struct engine_batch *batch)
{
    row_cache_write_clear(&batch->write);
    buf_clear(&batch->steps);
    batch->is_sweep = false;
}

size_t engine_front_batch_bytes(const struct engine_batch *batch)
{
    return batch->steps.len;
}

void engine_front_put(struct engine_batch *batch, enum engine_family family, struct bytes key,
                      struct bytes value)
{
    row_cache_write_add(&batch->write, family, key, value);
    add_step(batch, (struct step){ STEP_PUT, .family = family }, key, value);
}

void engine_front_del(struct engine_batch *batch, enum engine_family family, struct bytes key)
{
    row_cache_write_add(&batch->write, family, key, BYTES(""));
    add_step(batch, (struct step){ STEP_DELETE, .family = family }, key, BYTES(""));
}

void engine_front_del_range(struct engine_batch *batch, enum engine_family family,
                            struct bytes start, struct bytes end)
{
    assert(engine_has_user_rows(family) && bytes_compare(start, end) < 0);
    batch->write.has_range = true;
    add_step(batch, (struct step){ STEP_HIDE, .family = family }, start, end);
}

/* ---- Writes ---- */

static void show_key(struct hidden *set, enum engine_family family, struct bytes key)
{
    struct buf next = { 0 };
    must_append(&next, key);
    must_append(&next, bytes_from("", 1));
    hidden_remove(set, family, key, buf_bytes(&next));
    buf_free(&next);
}

/* Returns the hidden ranges after batch `n`; NULL: they stay as they are. Sets `*shows` if keys leave them. */
static struct hidden *hidden_after_steps(const struct hidden *before, struct bytes steps,
                                         uint64_t n, bool *shows)
{
    struct hidden *after = NULL;
    struct step s;
    for (struct bytes start, end; take_step(&steps, &s, &start, &end);) {
        if (s.kind == STEP_DELETE ||
            (s.kind == STEP_PUT && !hidden_at(after != NULL ? after : before, s.family, start)))
            continue;
        after = after != NULL ? after : hidden_copy(before);
        *shows = *shows || s.kind != STEP_HIDE;
        if (s.kind == STEP_HIDE)
            hidden_add(after, s.family, start, end, n);
        else if (s.kind == STEP_SHOW)
            hidden_remove(after, s.family, start, end);
        else
            show_key(after, s.family, start);
    }
    return after;
}

static err_t write_rows(struct write_back *tables, struct bytes steps, uint64_t n, struct err *e)
{
    struct step s;
    err_t rc = write_back_begin(tables, n, e);
    if (rc != ERR_OK)
        return rc;
    for (struct bytes key, value; take_step(&steps, &s, &key, &value);)
        if (s.kind == STEP_PUT || s.kind == STEP_DELETE)
            write_back_put(tables, s.family, key, s.kind == STEP_PUT ? &value : NULL);
    write_back_end(tables);
    return ERR_OK;
}

err_t engine_front_write(struct engine *engine, struct engine_batch *batch, uint64_t n,
                         struct err *e)
{
    struct engine_front *front = front_of(engine);
    struct hidden *before = front->hidden, *after = NULL;
    bool shows = false;
    uint8_t number[8];
    if (batch->is_sweep && batch->changes != front->changes)
        engine_front_batch_clear(batch);
    if (before != NULL || batch->write.has_range)
        after = hidden_after_steps(before, buf_bytes(&batch->steps), n, &shows);
    if (after != NULL) {
        hidden_each_not_in(before, after, delete_record, batch);
        hidden_each_not_in(after, before, put_record, batch);
    }
    engine_tick_encode(n, number);
    engine_front_put(batch, ENGINE_TICK, engine_tick_key(), bytes_from(number, sizeof number));
    row_cache_begin_write(front->rows, &batch->write);
    err_t rc = write_rows(&front->tables, buf_bytes(&batch->steps), n, e);
    if (after != NULL && rc == ERR_OK) {
        publish(front, after);
        front->hides += batch->write.has_range;
        front->changes += shows;
    } else {
        hidden_release(after);
    }
    row_cache_end_write(front->rows, &batch->write, rc == ERR_OK);
    return rc;
}

enum engine_backlog engine_front_backlog(struct engine *engine)
{
    const struct write_back *tables = &front_of(engine)->tables;
    return tables->is_paused ? ENGINE_BACKLOG_PAUSED : tables->backlog;
}

err_t engine_front_drain(struct engine *engine, struct err *e)
{
    return write_back_drain_oldest(&front_of(engine)->tables, e);
}

err_t engine_front_last(struct engine *engine, uint64_t *n, struct err *e)
{
    (void)e;
    *n = front_of(engine)->tables.last;
    return ERR_OK;
}

/* A failed drain has stopped the engine, so it must not return an error after which a flush may be tried again. */
err_t engine_front_drain_all(struct engine *engine, struct err *e)
{
    struct write_back *tables = &front_of(engine)->tables;
    err_t rc = write_back_drain(tables, tables->last, e);
    return err_is_shortage(rc) && !tables->is_paused
               ? err_wrap(e, ERR_RESOURCE_EXHAUSTED, "could not drain")
               : rc;
}

/* ---- Files ---- */

err_t engine_front_ingest(struct engine *engine, enum engine_family family, const char *path,
                          struct err *e)
{
    err_t rc = front_of(engine)->back->ingest(engine, family, path, e);
    row_cache_forget(front_of(engine)->rows);
    return rc;
}

err_t engine_front_drop_files(struct engine *engine, enum engine_family family, struct bytes start,
                              struct bytes end, struct err *e)
{
    struct engine_front *front = front_of(engine);
    err_t rc = front->tables.is_paused ? ERR_UNAVAILABLE
                                       : front->back->drop_files(engine, family, start, end, e);
    if (rc != ERR_UNAVAILABLE) {
        front->changes++;
        row_cache_forget(front->rows);
    }
    return rc;
}

/* ---- Sweeps ---- */

static err_t open_scan(struct engine *engine, const struct engine_scan *scan,
                       struct engine_iter **ret, struct err *e);

bool engine_front_find_hidden(struct engine *engine, enum engine_family family, struct bytes start,
                              struct bytes end, struct engine_hidden *ret)
{
    struct hidden *set = hidden_now(front_of(engine));
    const struct hidden_range *r = hidden_after(set, family, start);
    if (r != NULL) {
        start = bytes_compare(r->start, start) > 0 ? r->start : start;
        end = end.data == NULL || bytes_compare(r->end, end) < 0 ? r->end : end;
    }
    bool found = r != NULL && bytes_compare(start, end) < 0;
    if (found) {
        *ret = (struct engine_hidden){ .batch = r->batch };
        must_append(&ret->start, start);
        must_append(&ret->end, end);
    }
    hidden_release(set);
    return found;
}

/* Adds the deletes of the first rows of the scan to the batch, and the step that shows their part of it. */
static err_t sweep_rows(struct engine *engine, struct engine_batch *batch,
                        const struct engine_scan *scan, struct engine_sweep *sweep, struct err *e)
{
    enum { BYTES_MAX = 1 << 20 }; /* that one batch reads */
    struct engine_iter *iter;
    struct bytes key, value;
    bool more;
    err_t rc = open_scan(engine, scan, &iter, e);
    if (rc != ERR_OK)
        return rc;
    while ((more = write_back_scan_next(&view_of(iter)->rows, &key, &value)) &&
           sweep->rows < sweep->rows_max && sweep->bytes < BYTES_MAX) {
        engine_front_del(batch, scan->family, key);
        sweep->rows++;
        sweep->bytes += key.len + value.len;
    }
    rc = engine_front_iter_error(iter, e);
    if (rc == ERR_OK)
        add_step(batch, (struct step){ STEP_SHOW, .family = scan->family }, scan->start,
                 more ? key : scan->end);
    engine_front_iter_close(iter);
    return rc;
}

err_t engine_front_sweep(struct engine *engine, struct engine_batch *batch,
                         enum engine_family family, struct bytes start, struct bytes end,
                         struct engine_sweep *sweep, struct err *e)
{
    struct engine_hidden range;
    assert(sweep->rows_max > 0);
    sweep->rows = sweep->bytes = 0;
    engine_front_batch_clear(batch);
    batch->is_sweep = true;
    batch->changes = front_of(engine)->changes;
    if (!engine_front_find_hidden(engine, family, start, end, &range))
        return ERR_NOT_FOUND;
    struct engine_scan scan = { .family = family,
                                .start = buf_bytes(&range.start),
                                .end = buf_bytes(&range.end),
                                .is_bulk = true };
    err_t rc = sweep_rows(engine, batch, &scan, sweep, e);
    engine_hidden_free(&range);
    return rc;
}

/* ---- Gets ----
 *
 * Every reader begins again if a range was hidden while it opened the rows: files may have been dropped there. */

static err_t get_unless_hidden(struct engine *engine, enum engine_family family, struct bytes key,
                               bool cached_only, struct buf *ret, struct err *e)
{
    struct engine_front *front = front_of(engine);
    for (size_t len_before = ret->len;; ret->len = len_before) {
        uint64_t hides = front->hides;
        struct hidden *set = hidden_now(front);
        bool is_hidden = hidden_at(set, family, key) != NULL;
        hidden_release(set);
        if (is_hidden)
            return ERR_NOT_FOUND;
        err_t rc = write_back_get(&front->tables, family, key, cached_only, ret, e);
        if (rc != ERR_OK || hides == front->hides)
            return rc;
    }
}

/* The cache has no hidden rows: a batch with a del_range empties it. */
err_t engine_front_get(struct engine *engine, enum engine_family family, struct bytes key,
                       bool cached_only, struct buf *ret, struct err *e)
{
    const struct engine_front *front = front_of(engine);
    size_t len_before = ret->len;
    struct row_cache_lookup lookup = { .key = key, .hash = row_cache_hash(family, key) };
    if (row_cache_find(front->rows, &lookup, ret))
        return ret->len > len_before ? ERR_OK : ERR_NOT_FOUND;
    err_t rc = get_unless_hidden(engine, family, key, cached_only, ret, e);
    if (rc == ERR_OK && ret->len > len_before)
        row_cache_add(front->rows, &lookup,
                      bytes_from(ret->data + len_before, ret->len - len_before));
    /* Clients, whose gets try the memory first, ask for the same absent keys again. And a call reads a new key before
     * it writes it, as apply does afterwards. A get from memory that is not certain gives ERR_UNAVAILABLE. */
    if (rc == ERR_NOT_FOUND && (cached_only || family == ENGINE_CAS))
        row_cache_add(front->rows, &lookup, BYTES(""));
    return rc;
}

/* ---- Scans ---- */

static err_t open_scan(struct engine *engine, const struct engine_scan *scan,
                       struct engine_iter **ret, struct err *e)
{
    struct engine_front *front = front_of(engine);
    const struct engine_front_snapshot *snapshot = (const void *)scan->snapshot;
    for (struct engine_iter *iter;; engine_front_iter_close(iter)) {
        uint64_t hides = front->hides;
        struct hidden *set = snapshot != NULL ? hidden_share(snapshot->hidden) : hidden_now(front);
        struct write_back_view tables = snapshot != NULL
                                            ? write_back_view_share(&snapshot->tables)
                                            : write_back_view(&front->tables, scan->family);
        err_t rc = front->back->scan(engine, scan, &iter, e);
        if (rc != ERR_OK) {
            write_back_view_release(&tables);
            hidden_release(set);
            return rc;
        }
        *view_of(iter) = (struct engine_front_iter){
            .rows = { tables, iter, scan->family, .down = scan->down },
            .hidden = set,
        };
        if (hides == front->hides && (snapshot != NULL || !write_back_view_is_late(&tables))) {
            write_back_scan_open(&view_of(iter)->rows, scan->start, scan->end);
            *ret = iter;
            return ERR_OK;
        }
    }
}

err_t engine_front_scan(struct engine *engine, enum engine_family family, struct bytes start,
                        struct bytes end, struct engine_iter **ret, struct err *e)
{
    struct engine_scan scan = { .family = family, .start = start, .end = end };
    return open_scan(engine, &scan, ret, e);
}

err_t engine_front_scan_down(struct engine *engine, enum engine_family family, struct bytes start,
                             struct bytes end, struct engine_iter **ret, struct err *e)
{
    struct engine_scan scan = { .family = family, .start = start, .end = end, .down = true };
    return open_scan(engine, &scan, ret, e);
}

err_t engine_front_scan_at(struct engine *engine, const struct engine_snapshot *snapshot,
                           enum engine_family family, struct bytes start, struct bytes end,
                           struct engine_iter **ret, struct err *e)
{
    struct engine_scan scan = { snapshot, family, start, end, .is_bulk = true };
    return open_scan(engine, &scan, ret, e);
}

bool engine_front_iter_next(struct engine_iter *iter, struct bytes *key, struct bytes *value)
{
    struct engine_front_iter *view = view_of(iter);
    while (write_back_scan_next(&view->rows, key, value)) {
        const struct hidden_range *range =
            view->hidden != NULL ? hidden_at(view->hidden, view->rows.family, *key) : NULL;
        if (range == NULL)
            return true;
        write_back_scan_skip(&view->rows, view->rows.down ? range->start : range->end);
    }
    view->has_ended = true;
    return false;
}

err_t engine_front_iter_error(struct engine_iter *iter, struct err *e)
{
    view_of(iter)->was_checked = true;
    return view_of(iter)->rows.view.of->back->iter_error(iter, e);
}

/* A caller that has not asked for the error would mistake a corrupt block for the end. */
static void assert_end_was_checked(const struct engine_front_iter *view)
{
    assert(!view->has_ended || view->was_checked);
}

void engine_front_iter_move(struct engine_iter *iter, struct bytes start, struct bytes end)
{
    struct engine_front_iter *view = view_of(iter);
    assert_end_was_checked(view);
    view->has_ended = view->was_checked = false;
    write_back_scan_move(&view->rows, start, end);
}

void engine_front_iter_close(struct engine_iter *iter)
{
    if (iter == NULL)
        return;
    assert_end_was_checked(view_of(iter));
    hidden_release(view_of(iter)->hidden);
    write_back_scan_close(&view_of(iter)->rows);
}

struct engine_snapshot *engine_front_snapshot(struct engine *engine)
{
    struct engine_front *front = front_of(engine);
    for (struct engine_snapshot *snapshot;; engine_front_snapshot_free(engine, snapshot)) {
        uint64_t hides = front->hides;
        struct hidden *set = hidden_now(front);
        struct write_back_view tables = write_back_view(&front->tables, ENGINE_FAMILIES);
        front->snapshots++;
        snapshot = front->back->snapshot(engine);
        *(struct engine_front_snapshot *)snapshot = (struct engine_front_snapshot){ tables, set };
        if (hides == front->hides && !write_back_view_is_late(&tables))
            return snapshot;
    }
}

void engine_front_snapshot_free(struct engine *engine, struct engine_snapshot *snapshot)
{
    if (snapshot == NULL)
        return;
    write_back_view_release(&((struct engine_front_snapshot *)snapshot)->tables);
    hidden_release(((struct engine_front_snapshot *)snapshot)->hidden);
    front_of(engine)->back->snapshot_free(engine, snapshot);
    front_of(engine)->snapshots--;
}
