/* Merges the tables of a view into a scan of the engine. Of equal keys, that of the newest source counts.
 *
 *   active      b        (e)            (e): deleted
 *   frozen      b    d
 *   engine    a   c  d    e   f
 *   result    a b c  d        f
 *
 * A row is returned only when the engine's next key is known. So an error of the engine ends the scan without a gap. */
#include "base/must.h"
#include "engine_front.h"
#include "write_back.h"

static bool has_tables(const struct write_back_scan *s)
{
    return s->view.tables[0] != NULL || s->view.tables[1] != NULL;
}

/* Returns a negative number if the scan meets `a` before `b`. */
static int order(const struct write_back_scan *s, struct bytes a, struct bytes b)
{
    return s->down ? bytes_compare(b, a) : bytes_compare(a, b);
}

static bool is_beyond(const struct write_back_scan *s, struct bytes key)
{
    return s->down ? bytes_compare(key, buf_bytes(&s->start)) < 0
                   : s->has_end && bytes_compare(key, buf_bytes(&s->end)) >= 0;
}

/* ---- Cursors ---- */

/* Takes the next rows of table `i`, from a bound or from a key that was passed. A scan of low priority may be preempted
 * with the lock, so it looks at the rows without. */
static void read_ahead(struct write_back_scan *s, unsigned i, const struct bytes *key,
                       bool was_passed)
{
    struct write_back_cursor *c = &s->cursors[i];
    const struct row_tree *rows = s->view.tables[i]->rows;
    env_lock_enter(s->view.of->lock);
    c->count = s->down ? row_tree_read_down(rows, s->family, key, c->ahead)
                       : row_tree_read_up(rows, s->family, *key, was_passed, c->ahead);
    env_lock_leave(s->view.of->lock);
    c->at = 0;
}

static void advance(struct write_back_scan *s, unsigned i)
{
    struct write_back_cursor *c = &s->cursors[i];
    for (c->row = NULL; c->row == NULL && c->count > 0;) {
        if (c->at == c->count) {
            struct bytes passed = row_tree_key(c->ahead[c->count - 1]);
            read_ahead(s, i, &passed, /* was_passed */ true);
        } else if (is_beyond(s, row_tree_key(c->ahead[c->at]))) {
            c->count = 0;
        } else {
            c->row = row_tree_as_of(c->ahead[c->at++], s->view.last);
        }
    }
}

/* Upwards the next rows are those from `key` on; downwards, those before it, or the last ones if it is NULL. */
static void seek(struct write_back_scan *s, const struct bytes *key)
{
    s->state = ROWS_BEHIND;
    for (unsigned i = 0; i < WRITE_BACK_TABLES; i++)
        if (s->view.tables[i] != NULL) {
            read_ahead(s, i, key, /* was_passed */ false);
            advance(s, i);
        }
}

static const struct tree_row *first_of_tables(const struct write_back_scan *s)
{
    const struct tree_row *newer = s->cursors[0].row, *older = s->cursors[1].row;
    if (newer == NULL || older == NULL)
        return newer != NULL ? newer : older;
    return order(s, row_tree_key(older), row_tree_key(newer)) < 0 ? older : newer;
}

/* ---- Scans ---- */

void write_back_scan_open(struct write_back_scan *s, struct bytes start, struct bytes end)
{
    if (!has_tables(s))
        return;
    buf_clear(&s->start);
    buf_clear(&s->end);
    must_append(&s->start, start);
    must_append(&s->end, end);
    s->has_end = end.data != NULL;
    seek(s, !s->down ? &start : s->has_end ? &end : NULL);
}

void write_back_scan_move(struct write_back_scan *s, struct bytes start, struct bytes end)
{
    s->view.of->back->iter_move(s->rows, start, end);
    write_back_scan_open(s, start, end);
}

void write_back_scan_skip(struct write_back_scan *s, struct bytes key)
{
    s->view.of->back->iter_skip(s->rows, key);
    seek(s, &key);
}

bool write_back_scan_next(struct write_back_scan *s, struct bytes *key, struct bytes *value)
{
    const struct engine_back *back = s->view.of->back;
    if (!has_tables(s))
        return back->iter_next(s->rows, key, value);
    for (;;) {
        if (s->state == ROWS_BEHIND)
            s->state = back->iter_next(s->rows, &s->key, &s->value) ? ROWS_AT_KEY
                       : back->iter_error(s->rows, NULL) == ERR_OK  ? ROWS_ENDED
                                                                    : ROWS_FAILED;
        const struct tree_row *row = first_of_tables(s);
        if (s->state == ROWS_FAILED || (s->state == ROWS_ENDED && row == NULL))
            return false;
        int row_is = row == NULL              ? 1
                     : s->state == ROWS_ENDED ? -1
                                              : order(s, row_tree_key(row), s->key);
        if (row_is >= 0)
            s->state = ROWS_BEHIND;
        *key = row_is > 0 ? s->key : row_tree_key(row);
        *value = row_is > 0 ? s->value : row_tree_value(row);
        if (row_is > 0)
            return true;
        for (unsigned i = 0; i < WRITE_BACK_TABLES; i++)
            if (s->cursors[i].row != NULL && bytes_equal(row_tree_key(s->cursors[i].row), *key))
                advance(s, i);
        if (!row->is_deleted)
            return true;
    }
}

void write_back_scan_close(struct write_back_scan *s)
{
    buf_free(&s->start);
    buf_free(&s->end);
    write_back_view_release(&s->view);
    s->view.of->back->iter_close(s->rows); /* frees `s` too: it is a part of the iterator */
}
