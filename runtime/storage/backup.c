/* Reads the rows of a store as they were at one moment. `after` tells the next storage_backup_read() where to continue:
 *
 *   index of a part of the range (range.h) u8 | the engine's key of the last row that was read */
#include "storage/backup.h"

#include <stdlib.h>

#include "backup/row.h"
#include "base/must.h"
#include "layout.h"
#include "range.h"
#include "store/store_int.h"

struct storage_backup {
    struct storage *store;
    struct engine_snapshot *rows;
};

struct storage_backup *storage_backup_open(struct storage *store)
{
    struct storage_backup *backup = must_calloc(1, sizeof *backup);
    backup->store = store;
    backup->rows = store->ops->snapshot(store->engine);
    return backup;
}

void storage_backup_close(struct storage_backup *backup)
{
    if (backup == NULL)
        return;
    backup->store->ops->snapshot_free(backup->store->engine, backup->rows);
    free(backup);
}

/* Returns true if this part of a range has values or tombstones of clients' keys. */
static bool has_client_keys(const struct range_part *part)
{
    return range_part_is_bulk(part) && part->family != ENGINE_HISTORY;
}

/* Converts the key of a tombstone to the matching key in family `cas`, by removing the prefix LAYOUT_TOMBSTONE. */
static struct bytes cas_key_of_tombstone(struct bytes key)
{
    return bytes_from(key.data + 1, key.len - 1);
}

/* Converts a row of the engine to one of a backup. A row of family `meta` must be a tombstone. ERR_CORRUPTION: the row
 * is malformed. */
static err_t to_backup_row(enum engine_family family, struct bytes key, struct bytes value,
                           struct backup_row *ret)
{
    err_t rc = ERR_OK;
    *ret = (struct backup_row){ .kind = BACKUP_RAW, .value = value };
    if (family == ENGINE_CAS) {
        ret->kind = BACKUP_VERSIONED;
        rc = layout_take_cas_value(value, &ret->version, &ret->value);
    } else if (family == ENGINE_META) {
        ret->kind = BACKUP_DELETED;
        ret->value = (struct bytes){ 0 };
        rc = layout_take_tombstone(value, &ret->version);
        key = cas_key_of_tombstone(key);
    }
    if (rc != ERR_OK || key.len <= LAYOUT_KEY_HEAD)
        return ERR_CORRUPTION;
    ret->ns = load_u32_be(key.data);
    ret->key = bytes_from(key.data + LAYOUT_KEY_HEAD, key.len - LAYOUT_KEY_HEAD);
    return ERR_OK;
}

/* A cursor over the family `cas`, with which has_cas_value() checks whether a versioned key has a value. It only moves
 * forward, so look keys up in ascending order. */
struct cas_cursor {
    const struct storage_backup *backup;
    struct bytes end;         /* of the range; NULL: unbounded */
    struct engine_iter *iter; /* over family `cas`; NULL: not open yet */
    struct bytes key;         /* the key at which `iter` is; NULL: there are no more rows */
};

/* Closes the iterator. Returns the error that has ended the iteration, if there was one. */
static err_t cursor_close(struct cas_cursor *cursor, struct err *e)
{
    const struct engine_ops *ops = cursor->backup->store->ops;
    err_t rc = cursor->iter != NULL ? ops->iter_error(cursor->iter, e) : ERR_OK;
    ops->iter_close(cursor->iter);
    cursor->iter = NULL;
    return rc;
}

static void cursor_next(struct cas_cursor *cursor)
{
    struct bytes value;
    if (!cursor->backup->store->ops->iter_next(cursor->iter, &cursor->key, &value))
        cursor->key = (struct bytes){ 0 }; /* cursor_close() checks whether this was an error */
}

/* Returns true if the iterator is at a row before `key`. */
static bool is_before(const struct cas_cursor *cursor, struct bytes key)
{
    return cursor->key.data != NULL && bytes_compare(cursor->key, key) < 0;
}

/* Sets `*ret` to true if `key` is in family `cas`. Steps the cursor forward to a key that is near; seeks to a key that
 * is further away, by opening a new iterator there. */
static err_t has_cas_value(struct cas_cursor *cursor, struct bytes key, bool *ret, struct err *e)
{
    enum { STEPS = 16 }; /* for more rows than this, a seek is cheaper than stepping */
    const struct storage_backup *b = cursor->backup;
    for (unsigned i = 0; cursor->iter != NULL && i < STEPS && is_before(cursor, key); i++)
        cursor_next(cursor);
    if (cursor->iter == NULL || is_before(cursor, key)) {
        err_t rc = cursor_close(cursor, e);
        if (rc == ERR_OK)
            rc = b->store->ops->scan_at(b->store->engine, b->rows, ENGINE_CAS, key, cursor->end,
                                        &cursor->iter, e);
        if (rc != ERR_OK)
            return rc;
        cursor_next(cursor);
    }
    *ret = cursor->key.data != NULL && bytes_equal(cursor->key, key);
    return ERR_OK;
}

/* Sets `after` to continue after `key` in this part. */
static err_t set_after(struct buf *after, unsigned part, struct bytes key)
{
    uint8_t number = (uint8_t)part;
    buf_clear(after);
    err_t rc = buf_append(after, bytes_from(&number, 1));
    return rc == ERR_OK ? buf_append(after, key) : rc;
}

/* Appends to `ret` the smallest key above the one in `after`: the same key plus a zero byte. */
static err_t key_to_resume_at(const struct buf *after, struct buf *ret)
{
    /* the first byte of `after` is the index of the part */
    struct bytes last_key = bytes_from(after->data + 1, after->len - 1);
    err_t rc = buf_append(ret, last_key);
    return rc == ERR_OK ? buf_append(ret, bytes_from("", 1)) : rc;
}

/* Appends rows of one part of the range to `rows`. Begins after the row that `after` names, or with the first row if
 * `after` is empty. When `rows` reaches `max_len` bytes, stops and sets `*full` and `after`. */
static err_t read_part(const struct storage_backup *backup, const struct range *range,
                       unsigned part, size_t max_len, struct buf *rows, struct buf *after,
                       bool *full, struct err *e)
{
    const struct engine_ops *ops = backup->store->ops;
    const struct range_part *bounds = &range->parts[part];
    struct engine_iter *iter;
    struct bytes start = bounds->start, key, value;
    struct buf resume_key = { 0 };
    struct env_pace pace = store_pace(backup->store);
    /* parts[1] has the bounds of the range in family `cas` (range.h) */
    struct cas_cursor lookup = { .backup = backup, .end = range->parts[1].end };
    err_t rc = ERR_OK;
    *full = false;
    if (after->len > 0) {
        rc = key_to_resume_at(after, &resume_key);
        start = buf_bytes(&resume_key);
    }
    if (rc == ERR_OK)
        rc = ops->scan_at(backup->store->engine, backup->rows, bounds->family, start, bounds->end,
                          &iter, e);
    else
        err_set(e, rc, "no memory for a key");
    if (rc != ERR_OK) {
        buf_free(&resume_key);
        return rc;
    }
    while (rc == ERR_OK && !*full && ops->iter_next(iter, &key, &value)) {
        struct backup_row row;
        bool has_value = false;
        env_pace(&pace, key.len + value.len, ENV_SLOWDOWN_MAX);
        /* Rows of family `meta` are tombstones here. A tombstone stays when its key is created again (layout.h).
         * Skip such an outdated tombstone, so that the backup has only the value. */
        if (bounds->family == ENGINE_META)
            rc = has_cas_value(&lookup, cas_key_of_tombstone(key), &has_value, e);
        if (rc != ERR_OK || has_value)
            continue;
        rc = to_backup_row(bounds->family, key, value, &row);
        if (rc != ERR_OK) {
            err_set(e, rc, "a row of family %s is damaged", engine_family_name(bounds->family));
            break;
        }
        rc = backup_row_put(rows, &row);
        *full = rc == ERR_OK && rows->len >= max_len;
        if (*full)
            rc = set_after(after, part, key);
        if (rc != ERR_OK)
            err_set(e, rc, "no memory for rows");
    }
    if (rc == ERR_OK && !*full)
        rc = ops->iter_error(iter, e); /* a corrupt block ends the iteration too */
    ops->iter_close(iter);
    err_t cursor_rc = cursor_close(&lookup, rc == ERR_OK ? e : NULL);
    buf_free(&resume_key);
    store_pace_end(&pace, ENV_SLOWDOWN_MAX);
    return rc == ERR_OK ? cursor_rc : rc;
}

err_t storage_backup_read(const struct storage_backup *backup, const struct storage_range *range,
                          size_t max_bytes, struct buf *rows, struct buf *after, struct err *e)
{
    struct range parts = { 0 };
    struct buf next_after = { 0 };
    size_t rows_before = rows->len;
    bool full = false;
    err_t rc = storage_health(backup->store, e);
    if (rc == ERR_OK)
        rc = range_init(&parts, range, e);
    if (rc != ERR_OK)
        return rc;
    /* `after` has the index of a part in its first byte, then the last key that was read */
    unsigned part = after->len > 0 ? after->data[0] : 0;
    struct bytes last_key =
        after->len > 0 ? bytes_from(after->data + 1, after->len - 1) : BYTES("");
    if (after->len > 0 && (part >= parts.count || !has_client_keys(&parts.parts[part]) ||
                           !range_holds(&parts, parts.parts[part].family, last_key)))
        rc = err_set(e, ERR_INVALID_ARGUMENT, "the backup cursor is not in the region");
    if (rc == ERR_OK && buf_append(&next_after, buf_bytes(after)) != ERR_OK)
        rc = err_set(e, ERR_NOMEM, "no memory for a key");
    for (; rc == ERR_OK && !full && part < parts.count; part++) {
        if (has_client_keys(&parts.parts[part]))
            rc = read_part(backup, &parts, part, rows_before + max_bytes, rows, &next_after, &full,
                           e);
        if (!full) /* this part has ended: the next one is read from its first row */
            buf_clear(&next_after);
    }
    range_free(&parts);
    if (rc != ERR_OK) {
        rows->len = rows_before;
        buf_free(&next_after);
        return rc;
    }
    buf_free(after);
    *after = next_after;
    return ERR_OK;
}
