#include "engine_front.h"

#include <assert.h>

#include "base/codec.h"
#include "base/must.h"
#include "engine_int.h"

static struct engine_front *front_of(struct engine *engine)
{
    return (struct engine_front *)engine;
}

static struct engine_front_batch *keys_of(struct engine_batch *batch)
{
    return (struct engine_front_batch *)batch;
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

err_t engine_front_open(struct engine *engine, const struct engine_config *config, struct err *e)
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
    hidden_release(front->hidden);
}

/* ---- Batches ---- */

/* In engine_front_batch.steps, followed by its keys. */
struct step {
    enum { STEP_PUT, STEP_HIDE, STEP_SHOW } kind;
    enum engine_family family;
    uint32_t start_len, end_len;
};

static void add_step(struct engine_batch *batch, struct step step, struct bytes start,
                     struct bytes end)
{
    struct buf *steps = &keys_of(batch)->steps;
    uint8_t *at = must_have(buf_reserve(steps, sizeof step + start.len + end.len));
    step.start_len = (uint32_t)start.len;
    step.end_len = (uint32_t)end.len;
    put_bytes(&at, bytes_from(&step, sizeof step));
    put_bytes(&at, start);
    put_bytes(&at, end);
    steps->len = (size_t)(at - steps->data);
}

void engine_front_batch_free(struct engine_front_batch *batch)
{
    row_cache_write_free(&batch->write);
    buf_free(&batch->steps);
}

void engine_front_batch_clear(struct engine_batch *batch)
{
    row_cache_write_clear(&keys_of(batch)->write);
    buf_clear(&keys_of(batch)->steps);
    keys_of(batch)->is_sweep = false;
    keys_of(batch)->back->batch_clear(batch);
}

static void add_key(struct engine_front_batch *keys, enum engine_family family, struct bytes key,
                    struct bytes value)
{
    assert((unsigned)family < ENGINE_FAMILIES);
    row_cache_write_add(&keys->write, family, key, value);
}

void engine_front_put(struct engine_batch *batch, enum engine_family family, struct bytes key,
                      struct bytes value)
{
    add_key(keys_of(batch), family, key, value);
    if (engine_has_user_rows(family))
        add_step(batch, (struct step){ STEP_PUT, .family = family }, key, BYTES(""));
    keys_of(batch)->back->put(batch, family, key, value);
}

void engine_front_del(struct engine_batch *batch, enum engine_family family, struct bytes key)
{
    add_key(keys_of(batch), family, key, BYTES(""));
    keys_of(batch)->back->del(batch, family, key);
}

void engine_front_del_range(struct engine_batch *batch, enum engine_family family,
                            struct bytes start, struct bytes end)
{
    assert(engine_has_user_rows(family) && bytes_compare(start, end) < 0);
    keys_of(batch)->write.has_range = true;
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
static struct hidden *take_steps(const struct hidden *before, struct bytes steps, uint64_t n,
                                 bool *shows)
{
    struct hidden *after = NULL;
    for (size_t at = 0; at < steps.len;) {
        struct step s;
        memcpy(&s, steps.data + at, sizeof s);
        struct bytes start = bytes_from(steps.data + at + sizeof s, s.start_len);
        struct bytes end = bytes_from(start.data + start.len, s.end_len);
        at += sizeof s + start.len + end.len;
        if (s.kind == STEP_PUT && !hidden_at(after != NULL ? after : before, s.family, start))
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

err_t engine_front_write(struct engine *engine, struct engine_batch *batch, uint64_t n,
                         struct err *e)
{
    struct engine_front *front = front_of(engine);
    struct engine_front_batch *keys = keys_of(batch);
    struct hidden *before = front->hidden, *after = NULL;
    bool shows = false;
    uint8_t number[8];
    if (keys->is_sweep && keys->changes != front->changes)
        engine_front_batch_clear(batch);
    if (before != NULL || keys->write.has_range)
        after = take_steps(before, buf_bytes(&keys->steps), n, &shows);
    if (after != NULL) {
        hidden_each_not_in(before, after, delete_record, batch);
        hidden_each_not_in(after, before, put_record, batch);
    }
    engine_tick_encode(n, number);
    engine_front_put(batch, ENGINE_TICK, engine_tick_key(), bytes_from(number, sizeof number));
    row_cache_begin_write(front->rows, &keys->write);
    err_t rc = front->back->write(engine, batch, n, e);
    if (after != NULL && rc == ERR_OK) {
        publish(front, after);
        front->hides += keys->write.has_range;
        front->changes += shows;
    } else {
        hidden_release(after);
    }
    row_cache_end_write(front->rows, &keys->write, rc == ERR_OK);
    return rc;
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
    err_t rc = front->back->drop_files(engine, family, start, end, e);
    if (rc != ERR_UNAVAILABLE) {
        front->changes++;
        row_cache_forget(front->rows);
    }
    return rc;
}

/* ---- Sweeps ---- */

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
    const struct engine_back *back = front_of(engine)->back;
    struct engine_iter *iter;
    struct bytes key, value;
    bool more;
    err_t rc = back->scan(engine, scan, &iter, e);
    if (rc != ERR_OK)
        return rc;
    while ((more = back->iter_next(iter, &key, &value)) && sweep->rows < sweep->rows_max &&
           sweep->bytes < BYTES_MAX) {
        engine_front_del(batch, scan->family, key);
        sweep->rows++;
        sweep->bytes += key.len + value.len;
    }
    rc = back->iter_error(iter, e);
    if (rc == ERR_OK)
        add_step(batch, (struct step){ STEP_SHOW, .family = scan->family }, scan->start,
                 more ? key : scan->end);
    back->iter_close(iter);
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
    keys_of(batch)->is_sweep = true;
    keys_of(batch)->changes = front_of(engine)->changes;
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
        err_t rc = front->back->get(engine, family, key, cached_only, ret, e);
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
    /* A call reads a new key before it writes it, and apply does so again. Plain reads try the memory first. */
    if (rc == ERR_NOT_FOUND && family == ENGINE_CAS && !cached_only)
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
        err_t rc = front->back->scan(engine, scan, &iter, e);
        if (rc != ERR_OK) {
            hidden_release(set);
            return rc;
        }
        *view_of(iter) = (struct engine_front_iter){
            .back = front->back,
            .hidden = set,
            .family = scan->family,
            .down = scan->down,
        };
        if (hides == front->hides) {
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
    const struct engine_front_iter *view = view_of(iter);
    while (view->back->iter_next(iter, key, value)) {
        const struct hidden_range *range =
            view->hidden != NULL ? hidden_at(view->hidden, view->family, *key) : NULL;
        if (range == NULL)
            return true;
        view->back->iter_skip(iter, view->down ? range->start : range->end);
    }
    return false;
}

err_t engine_front_iter_error(struct engine_iter *iter, struct err *e)
{
    return view_of(iter)->back->iter_error(iter, e);
}

void engine_front_iter_close(struct engine_iter *iter)
{
    if (iter == NULL)
        return;
    hidden_release(view_of(iter)->hidden);
    view_of(iter)->back->iter_close(iter);
}

struct engine_snapshot *engine_front_snapshot(struct engine *engine)
{
    struct engine_front *front = front_of(engine);
    for (struct engine_snapshot *snapshot;; engine_front_snapshot_free(engine, snapshot)) {
        uint64_t hides = front->hides;
        struct hidden *set = hidden_now(front);
        front->snapshots++;
        snapshot = front->back->snapshot(engine);
        ((struct engine_front_snapshot *)snapshot)->hidden = set;
        if (hides == front->hides)
            return snapshot;
    }
}

void engine_front_snapshot_free(struct engine *engine, struct engine_snapshot *snapshot)
{
    if (snapshot == NULL)
        return;
    hidden_release(((struct engine_front_snapshot *)snapshot)->hidden);
    front_of(engine)->back->snapshot_free(engine, snapshot);
    front_of(engine)->snapshots--;
}
