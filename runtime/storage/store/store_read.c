/* Reads applied state and statistics. Any thread may call these functions; they do not wait for writers. */
#include <assert.h>

#include "store_int.h"

err_t storage_read(struct storage *store, bool cas, uint32_t ns, struct bytes key, bool cached_only,
                   uint64_t *version, struct buf *ret, struct err *e)
{
    err_t rc = storage_health(store, e);
    if (rc == ERR_OK && key.len == 0)
        rc = err_set(e, ERR_INVALID_ARGUMENT, "the key is empty");
    if (rc != ERR_OK)
        return rc;
    if (!cas) {
        rc =
            apply_read_row(store->ops, store->engine, ENGINE_DEFAULT, ns, key, cached_only, ret, e);
        return rc == ERR_NOT_FOUND ? err_set(e, rc, "the key is absent") : rc;
    }
    bool live;
    uint64_t found_version;
    rc = apply_read(store->ops, store->engine, ns, key, cached_only, &live, &found_version, ret, e);
    if (rc != ERR_OK)
        return rc;
    if (version != NULL)
        *version = found_version;
    return live ? ERR_OK : err_set(e, ERR_NOT_FOUND, "the key is absent");
}

err_t storage_read_txn_row(struct storage *store, uint32_t ns, struct bytes key, struct buf *room,
                           uint64_t *version, struct bytes *ret, struct err *e)
{
    buf_clear(room);
    err_t rc = storage_health(store, e);
    if (rc == ERR_OK)
        rc = apply_read_row(store->ops, store->engine, ENGINE_CAS, ns, key, ENGINE_READ_DISK, room,
                            e);
    if (rc == ERR_OK && layout_take_cas_value(buf_bytes(room), version, ret) != ERR_OK)
        return err_set(e, ERR_CORRUPTION, "the record of a versioned key is damaged (%zu bytes)",
                       room->len);
    return rc;
}

err_t storage_get_raw(struct storage *store, uint32_t ns, struct bytes key, struct buf *ret,
                      struct err *e)
{
    return storage_read(store, /* cas */ false, ns, key, ENGINE_READ_DISK, NULL, ret, e);
}

err_t storage_get_cas(struct storage *store, uint32_t ns, struct bytes key, uint64_t *version,
                      struct buf *ret, struct err *e)
{
    return storage_read(store, /* cas */ true, ns, key, ENGINE_READ_DISK, version, ret, e);
}

/* ---- Scans ---- */

struct scanning {
    const struct storage_scan *scan;
    err_t (*row)(void *user, struct bytes key, uint64_t version, struct bytes value);
    void *user;
    /* what was passed to `row` so far */
    uint32_t rows;
    size_t bytes;
    bool *more;
    struct buf *next;
};

/* Passes a row to the `row` callback of storage_scan(). If the limits leave no room for the row, sets `*full`
 * instead. */
static err_t pass_row(struct scanning *scanning, struct bytes encoded_key, struct bytes record,
                      bool *full, struct err *e)
{
    const struct storage_scan *scan = scanning->scan;
    assert(encoded_key.len >= LAYOUT_KEY_HEAD);
    struct bytes key = bytes_from(encoded_key.data + LAYOUT_KEY_HEAD,
                                  encoded_key.len - LAYOUT_KEY_HEAD),
                 value = record;
    uint64_t version = 0;
    if (scan->cas && layout_take_cas_value(record, &version, &value) != ERR_OK)
        return err_set(e, ERR_CORRUPTION, "the record of a versioned key is damaged (%zu bytes)",
                       record.len);
    if (scan->keys_only)
        value = (struct bytes){ 0 };
    size_t bytes = key.len + value.len;
    /* the first row is passed even if it alone exceeds `limit_bytes` */
    *full = scanning->rows == scan->limit ||
            (scanning->rows > 0 && scanning->bytes + bytes > scan->limit_bytes);
    if (*full)
        return ERR_OK;
    scanning->rows++;
    scanning->bytes += bytes;
    return scanning->row(scanning->user, key, version, value);
}

/* If the limits leave no room for the row, sets `*more` to true, and appends the row's key to `next`. */
static err_t take_row(void *user, struct bytes encoded_key, struct bytes record, bool *full,
                      struct err *e)
{
    struct scanning *scanning = user;
    err_t rc = *full ? ERR_OK : pass_row(scanning, encoded_key, record, full, e);
    if (rc != ERR_OK || !*full)
        return rc;
    *scanning->more = true;
    return buf_append(scanning->next, bytes_from(encoded_key.data + LAYOUT_KEY_HEAD,
                                                 encoded_key.len - LAYOUT_KEY_HEAD));
}

static err_t move_cursor(struct storage *store, const struct storage_scan *scan,
                         struct storage_cursor *cursor, struct bytes start, struct bytes end,
                         struct err *e)
{
    if (cursor->iter == NULL)
        return (scan->down ? store->ops->scan_down : store->ops->scan)(
            store->engine, scan->cas ? ENGINE_CAS : ENGINE_DEFAULT, start, end, &cursor->iter, e);
    store->ops->iter_move(cursor->iter, start, end);
    return ERR_OK;
}

void storage_cursor_close(struct storage *store, struct storage_cursor *cursor)
{
    store->ops->iter_close(cursor->iter);
    cursor->iter = NULL;
}

/* Passes the rows in [start, end) to the caller, until the limits leave no room for a row. */
static err_t scan_rows(struct storage *store, struct scanning *scanning, struct bytes start,
                       struct bytes end, struct err *e)
{
    const struct storage_scan *scan = scanning->scan;
    struct storage_cursor own = { 0 }, *cursor = scan->cursor != NULL ? scan->cursor : &own;
    struct bytes encoded_key, record;
    bool full = false, has_row = false;
    err_t rc = move_cursor(store, scan, cursor, start, end, e);
    if (rc != ERR_OK)
        return rc;
    struct engine_iter *iter = cursor->iter;
    while (rc == ERR_OK && !full && (has_row = store->ops->iter_next(iter, &encoded_key, &record)))
        rc = take_row(scanning, encoded_key, record, &full, e);
    if (rc == ERR_OK && !has_row)
        rc = store->ops->iter_error(iter, e); /* a damaged block also ends the iteration */
    storage_cursor_close(store, &own);
    return rc;
}

err_t storage_scan(struct storage *store, const struct storage_scan *scan,
                   err_t (*row)(void *user, struct bytes key, uint64_t version, struct bytes value),
                   void *user, bool *more, struct buf *next, struct err *e)
{
    assert(scan->limit > 0);
    err_t rc = storage_health(store, e);
    if (rc != ERR_OK)
        return rc;
    struct scanning scanning = {
        .scan = scan, .row = row, .user = user, .more = more, .next = next
    };
    *more = false;
    bool skips = scan->cas
                     ? scan->deleted != NULL
                     : scan->cursor == NULL && stretches_exist(store->stretches[ENGINE_DEFAULT]);
    struct buf start = { 0 }, end = { 0 };
    rc = layout_key(scan->ns, scan->start, &start);
    /* without an end key, the scan ends where the next namespace begins, if there can be one */
    if (rc == ERR_OK && scan->end.data != NULL)
        rc = layout_key(scan->ns, scan->end, &end);
    else if (rc == ERR_OK && scan->ns != UINT32_MAX)
        rc = layout_key(scan->ns + 1, (struct bytes){ 0 }, &end);
    if (rc == ERR_OK && (end.data == NULL || bytes_compare(buf_bytes(&start), buf_bytes(&end)) < 0))
        rc = skips && end.data != NULL
                 ? store_scan_skipping(store, scan, buf_bytes(&start), buf_bytes(&end), take_row,
                                       &scanning, e)
                 : scan_rows(store, &scanning, buf_bytes(&start), buf_bytes(&end), e);
    buf_free(&start);
    buf_free(&end);
    return rc;
}

/* ---- Statistics ---- */

/* Reads the indexes of region 1 and the number of regions. The result must have last >= applied >= durable, although
 * other threads change the indexes meanwhile. So `last` is read after `applied`. The durable index may become visible
 * before the applied index; then `durable` is set to `applied`. */
static void set_region_stats(struct storage *store, struct storage_stats *ret)
{
    struct layout_apply_state applied;
    raft_index durable = progress_durable(store->progress, STORE_REGION);
    progress_applied(store->progress, STORE_REGION, &applied);
    ret->applied = applied.index;
    ret->durable = durable < applied.index ? durable : applied.index;
    ret->durable_changes = progress_durable_changes(store->progress);
    env_lock_enter(store->wal_index_lock);
    const struct wal_index_region *region = wal_index_region(&store->wal_index, STORE_REGION);
    ret->last = region != NULL ? region->last : 0;
    ret->regions = store->wal_index.regions.count;
    env_lock_leave(store->wal_index_lock);
}

void storage_stats(struct storage *store, struct storage_stats *ret)
{
    *ret = (struct storage_stats){
        .batches = atomic_load(&store->batches),
        .syncs = atomic_load(&store->syncs),
        .commands = atomic_load(&store->commands),
        .wal_bytes = atomic_load(&store->wal_bytes),
        .user_bytes = atomic_load(&store->user_bytes),
        .segments = atomic_load(&store->segments),
        .spare_segments = wal_spares(store->wal),
    };
    set_region_stats(store, ret);
    store->ops->stats(store->engine, &ret->engine);
}

void storage_namespaces(struct storage *store,
                        void (*each)(void *user, const struct storage_namespace *ns), void *user)
{
    namespaces_each(store->namespaces, /* dropped */ false, each, user);
}

void storage_namespaces_dropped(struct storage *store,
                                void (*each)(void *user, const struct storage_namespace *ns),
                                void *user)
{
    namespaces_each(store->namespaces, /* dropped */ true, each, user);
}

err_t storage_namespace_find(struct storage *store, struct bytes name,
                             struct storage_namespace *ret)
{
    return namespaces_find(store->namespaces, name, ret);
}

bool storage_namespace_exists(struct storage *store, uint32_t id)
{
    return namespaces_exists(store->namespaces, id);
}

const struct storage_namespace *storage_namespace_by_id(struct storage *store, uint32_t id)
{
    return namespaces_by_id(store->namespaces, id);
}

uint32_t storage_namespace_next(struct storage *store)
{
    return namespaces_next(store->namespaces);
}
