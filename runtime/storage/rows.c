/* Exports, imports and deletes the rows of a region (rows.h has the picture). A chunk from the network is checked
 * completely before its first row is written. */
#include "storage/rows.h"

#include <assert.h>
#include <stdlib.h>

#include "base/must.h"
#include "chunk.h"
#include "range.h"
#include "apply/results.h"
#include "store/store_int.h"

/* Limits one engine batch, as limits.batch_rows does: other regions cannot apply entries while it is written. A single
 * row may be larger. */
enum { BATCH_BYTES = 64 << 10 };

/* ---- Exporting ---- */

struct storage_export {
    struct storage *store;
    const struct engine_ops *ops;
    struct range range;
    struct engine_iter *iters[RANGE_PARTS];
    unsigned at;         /* index of the part that is being read */
    struct row last_row; /* the row that was read last; valid until the next one is read */
    bool has_leftover; /* `last_row` did not fit into the last chunk, and belongs to the next one */
};

err_t storage_export_open(struct storage *store, const struct storage_range *range,
                          struct storage_export **ret, struct err *e)
{
    struct storage_export *export = must_calloc(1, sizeof *export);
    export->ops = store->ops;
    export->store = store;
    err_t rc = storage_health(store, e);
    if (rc == ERR_OK)
        rc = range_init(&export->range, range, e);
    for (unsigned i = 0; i < export->range.count && rc == ERR_OK; i++) {
        const struct range_part *part = &export->range.parts[i];
        rc = store->ops->scan_at(store->engine, /* snapshot */ NULL, part->family, part->start,
                                 part->end, &export->iters[i], e);
    }
    if (rc != ERR_OK) {
        storage_export_close(export);
        return err_wrap(e, rc, "could not begin to copy a region");
    }
    *ret = export;
    return ERR_OK;
}

void storage_export_close(struct storage_export *export)
{
    if (export == NULL)
        return;
    for (unsigned i = 0; i < RANGE_PARTS; i++)
        export->ops->iter_close(export->iters[i]);
    range_free(&export->range);
    free(export);
}

void storage_export_skip_history(struct storage_export *export)
{
    assert(export->range.parts[export->range.count - 1].family == ENGINE_HISTORY);
    export->range.count--;
}

void store_digest_row(struct digest_state *digest, enum engine_family family, struct bytes key,
                      struct bytes value)
{
    uint64_t head[3] = { (uint64_t)family, key.len, value.len };
    digest_add(digest, bytes_from(head, sizeof head));
    digest_add(digest, key);
    digest_add(digest, value);
}

/* Reads the next row of the range. `*end`: there are no more. */
static err_t next_row(struct storage_export *export, struct row *ret, bool *end, struct err *e)
{
    for (; export->at < export->range.count; export->at++) {
        struct engine_iter *iter = export->iters[export->at];
        if (export->ops->iter_next(iter, &ret->key, &ret->value)) {
            ret->family = export->range.parts[export->at].family;
            *end = false;
            return ERR_OK;
        }
        /* a corrupt block ends the iteration too */
        err_t rc = export->ops->iter_error(iter, e);
        if (rc != ERR_OK)
            return err_wrap(e, rc, "could not read all rows of a region");
    }
    *end = true;
    return ERR_OK;
}

err_t storage_export_next(struct storage_export *export, size_t max_bytes, struct buf *out,
                          bool *end, struct err *e)
{
    size_t before = out->len;
    struct env_pace pace = store_pace(export->store);
    bool ended = false;
    err_t rc = ERR_OK;
    for (;;) {
        if (!export->has_leftover)
            rc = next_row(export, &export->last_row, &ended, e);
        if (rc != ERR_OK || ended)
            break;
        size_t chunk_bytes = out->len - before, row_bytes = chunk_row_size(&export->last_row);
        /* a row that does not fit is left for the next chunk; the first row of a chunk may have any size */
        export->has_leftover =
            chunk_bytes > 0 && (chunk_bytes >= max_bytes || row_bytes > max_bytes - chunk_bytes);
        if (export->has_leftover)
            break;
        env_pace(&pace, row_bytes, ENV_SLOWDOWN_URGENT);
        rc = chunk_put_row(out, &export->last_row);
        if (rc != ERR_OK) {
            err_set(e, rc, "no memory for rows of a region");
            break;
        }
    }
    store_pace_end(&pace, ENV_SLOWDOWN_URGENT);
    if (rc != ERR_OK) {
        out->len = before;
        return rc;
    }
    *end = ended;
    return ERR_OK;
}

err_t storage_digest_range(struct storage *store, const struct storage_range *range,
                           struct digest *ret, struct err *e)
{
    struct storage_export *export = NULL;
    struct row row;
    struct digest_state digest;
    bool end = false;
    digest_begin(&digest);
    err_t rc = storage_export_open(store, range, &export, e);
    if (rc == ERR_OK)
        storage_export_skip_history(export);
    while (rc == ERR_OK && (rc = next_row(export, &row, &end, e)) == ERR_OK && !end)
        store_digest_row(&digest, row.family, row.key, row.value);
    if (rc == ERR_OK)
        *ret = digest_end(&digest);
    storage_export_close(export);
    return rc;
}

/* ---- Writing ---- */

/* Collects puts and deletes of rows for the next engine batch. */
struct row_writer {
    struct storage *store;
    uint64_t region;
    struct engine_batch *batch;
    struct env_pace pace;
    unsigned rows;
    struct buf keys[STRETCHES_FAMILIES]; /* that it puts, for stretches_begin_write() */
};

static struct row_writer row_writer_begin(struct storage *store, uint64_t region)
{
    return (struct row_writer){ .store = store,
                                .region = region,
                                .pace = store_pace(store),
                                .batch = store->ops->batch_new(store->engine) };
}

static void row_writer_end(struct row_writer *writer)
{
    writer->store->ops->batch_free(writer->batch);
    for (unsigned f = 0; f < STRETCHES_FAMILIES; f++)
        buf_free(&writer->keys[f]);
    store_pace_end(&writer->pace, ENV_SLOWDOWN_URGENT);
}

/* Counts a row that was added to the batch. Returns true if the batch is full. */
static bool row_writer_added(struct row_writer *writer, size_t bytes)
{
    env_pace(&writer->pace, bytes, ENV_SLOWDOWN_URGENT);
    writer->rows++;
    return writer->rows >= writer->store->config.limits.batch_rows ||
           writer->store->ops->batch_bytes(writer->batch) >= BATCH_BYTES;
}

err_t storage_check_pause(struct storage *store, struct err *e)
{
    return storage_backlog(store) != ENGINE_BACKLOG_PAUSED
               ? ERR_OK
               : err_set(e, ERR_DISK_FULL, "the store could not flush, and waits for room");
}

/* Writes the collected rows as the store's next engine batch. Other threads may apply entries
 * before and after it. */
static err_t row_writer_flush(struct row_writer *writer, struct err *e)
{
    struct storage *store = writer->store;
    if (writer->rows == 0)
        return ERR_OK;
    store_begin_bulk_write(store);
    err_t rc = storage_health(store, e);
    if (rc == ERR_OK)
        rc = storage_check_pause(store, e);
    if (rc == ERR_OK) {
        for (unsigned f = 0; f < STRETCHES_FAMILIES; f++)
            stretches_begin_write(store->stretches[f], buf_bytes(&writer->keys[f]));
        rc = apply_rows(store->apply, writer->region, writer->batch, e);
        for (unsigned f = 0; f < STRETCHES_FAMILIES; f++)
            stretches_end_write(store->stretches[f], buf_bytes(&writer->keys[f]), rc == ERR_OK);
        if (rc != ERR_OK)
            rc = store_fail(store, rc, e);
    }
    store_stage_leave(&store->applying);
    store->ops->batch_clear(writer->batch);
    for (unsigned f = 0; f < STRETCHES_FAMILIES; f++)
        buf_clear(&writer->keys[f]);
    writer->rows = 0;
    return rc;
}

/* Tombstones that cannot be flushed would pause the engine, and then no file could be dropped any more. */
static err_t flush_deletes(struct row_writer *writer, struct err *e)
{
    struct storage *store = writer->store;
    uint64_t lacks = writer->rows == 0 ? 0
                                       : disk_account_lacks(&store->account, store->env,
                                                            store->db_path, DISK_FOR_FILE,
                                                            store->ops->batch_bytes(writer->batch));
    return lacks == 0 ? row_writer_flush(writer, e)
                      : err_set(e, ERR_DISK_FULL, "the disk lacks %ju bytes to delete rows",
                                (uintmax_t)lacks);
}

/* Deletes the next rows of a part. `from`: the key at which they begin; it is advanced. `*end`: the part has no more
 * rows. Each call opens its own scan, because one long scan would keep the engine from dropping old rows. */
static err_t delete_some(struct row_writer *writer, const struct range_part *part, struct buf *from,
                         bool *end, struct err *e)
{
    unsigned rows_max = 32 * writer->store->config.limits.batch_rows;
    const struct engine_ops *ops = writer->store->ops;
    struct engine_iter *iter;
    struct bytes key = { 0 }, value;
    err_t rc = ops->scan(writer->store->engine, part->family, buf_bytes(from), part->end, &iter, e);
    if (rc != ERR_OK)
        return rc;
    bool more = true;
    for (unsigned n = 0;
         n < rows_max && rc == ERR_OK && (more = ops->iter_next(iter, &key, &value)); n++) {
        ops->del(writer->batch, part->family, key);
        if (row_writer_added(writer, key.len))
            rc = flush_deletes(writer, e);
    }
    if (!more) {
        rc = ops->iter_error(iter, e);
    } else if (rc == ERR_OK) {
        buf_clear(from);
        rc = buf_append(from, key);
        if (rc == ERR_OK)
            rc = buf_append(from, bytes_from("", 1)); /* key + "\0" is the next key */
        if (rc != ERR_OK)
            err_set(e, rc, "no memory for a key");
    }
    ops->iter_close(iter);
    *end = !more;
    return rc == ERR_OK ? flush_deletes(writer, e) : rc;
}

/* Deletes the parts in reverse order, so that the store can still start after a crash in the middle. The reason: the
 * rows of the system namespace are valid only with the row that has the bounds of their history (layout.h). That row
 * sorts first, and must be deleted after them. */
err_t storage_delete_range(struct storage *store, const struct storage_range *range, struct err *e)
{
    struct range parts = { 0 };
    struct row_writer writer = row_writer_begin(store, range->region);
    struct buf from = { 0 };
    err_t rc = storage_health(store, e);
    if (rc == ERR_OK)
        rc = range_init(&parts, range, e);
    if (rc == ERR_OK)
        store_remove_holes(store, range);
    for (unsigned i = parts.count; i-- > 0 && rc == ERR_OK;) {
        bool end = false;
        buf_clear(&from);
        rc = buf_append(&from, parts.parts[i].start);
        if (rc != ERR_OK)
            err_set(e, rc, "no memory for a key");
        if (rc == ERR_OK)
            rc = store_erase_files(store, &parts.parts[i], e);
        while (rc == ERR_OK && !end)
            rc = delete_some(&writer, &parts.parts[i], &from, &end, e);
    }
    buf_free(&from);
    range_free(&parts);
    row_writer_end(&writer);
    return rc == ERR_OK || err_is_shortage(rc) ? rc : store_fail(store, rc, e);
}

err_t storage_trim_history(struct storage *store, uint32_t ns, uint64_t stamp, size_t bytes,
                           struct buf *from, struct err *e)
{
    const struct engine_ops *ops = store->ops;
    struct engine_iter *iter;
    struct bytes key = { 0 }, value;
    uint8_t start[LAYOUT_KEY_HEAD], end[LAYOUT_KEY_HEAD];
    store_u32_be(start, ns);
    store_u32_be(end, ns + 1);
    err_t rc = ops->scan_at(store->engine, /* snapshot */ NULL, ENGINE_HISTORY,
                            from->len > 0 ? buf_bytes(from) : bytes_from(start, sizeof start),
                            bytes_from(end, sizeof end), &iter, e);
    if (rc != ERR_OK)
        return rc;
    struct row_writer writer = row_writer_begin(store, /* region */ 0);
    bool more = true;
    for (size_t read = 0;
         rc == ERR_OK && (more = ops->iter_next(iter, &key, &value)) && read < bytes;
         read += key.len + value.len) {
        if (layout_history_stamp(key) > stamp)
            continue;
        ops->del(writer.batch, ENGINE_HISTORY, key);
        if (row_writer_added(&writer, key.len))
            rc = row_writer_flush(&writer, e);
    }
    buf_clear(from);
    if (more)
        must_append(from, key);
    else
        rc = ops->iter_error(iter, e);
    ops->iter_close(iter);
    if (rc == ERR_OK)
        rc = row_writer_flush(&writer, e);
    row_writer_end(&writer);
    return rc;
}

/* Checks the length of a key. In `default`, `cas`, `history` and tombstones, a user key of at least one byte follows
 * the namespace. A key in `sessions` is two or three numbers. All other keys have at least one byte. */
static bool has_complete_key(const struct row *row)
{
    size_t head = 0;
    if (row->family == ENGINE_DEFAULT || row->family == ENGINE_CAS)
        head = LAYOUT_KEY_HEAD;
    else if (row->family == ENGINE_META && row->key.len > 0 && row->key.data[0] == LAYOUT_TOMBSTONE)
        head = LAYOUT_TOMBSTONE_HEAD;
    else if (row->family == ENGINE_HISTORY)
        head = LAYOUT_KEY_HEAD + LAYOUT_HISTORY_TAIL;
    else if (row->family == ENGINE_SESSIONS)
        return row->key.len == SESSIONS_KEY || row->key.len == RESULTS_KEY;
    return row->key.len > head;
}

/* Returns true for a namespace's row that cannot be decoded. A store that has such a row does not open. */
static bool is_damaged_namespace(const struct row *row)
{
    struct layout_namespace ns;
    uint32_t id;
    return row->family == ENGINE_META && row->key.data[0] == LAYOUT_NAMESPACE &&
           layout_take_namespace(row->key, row->value, &id, &ns) != ERR_OK;
}

static err_t check_chunk(const struct range *range, struct bytes chunk, struct err *e)
{
    size_t len = chunk.len;
    while (chunk.len > 0) {
        struct row row;
        size_t at = len - chunk.len;
        if (!chunk_take_row(&chunk, &row) || !has_complete_key(&row) || is_damaged_namespace(&row))
            return err_set(e, ERR_CORRUPTION, "a chunk of rows is malformed at byte %zu of %zu", at,
                           len);
        if (!range_holds(range, row.family, row.key))
            return err_set(
                e, ERR_CORRUPTION,
                "a chunk has a row of family %s, at byte %zu, outside the region's range",
                engine_family_name(row.family), at);
    }
    return ERR_OK;
}

err_t storage_import_check(const struct storage_range *range, struct bytes chunk, struct err *e)
{
    struct range parts = { 0 };
    err_t rc = range_init(&parts, range, e);
    if (rc == ERR_OK)
        rc = check_chunk(&parts, chunk, e);
    range_free(&parts);
    return rc;
}

bool storage_chunk_is_history(struct bytes chunk)
{
    struct row first;
    return chunk_take_row(&chunk, &first) && first.family == ENGINE_HISTORY;
}

err_t storage_import(struct storage *store, const struct storage_range *range, struct bytes chunk,
                     struct err *e)
{
    struct row row;
    err_t rc = storage_import_check(range, chunk, e);
    if (rc != ERR_OK)
        return rc == ERR_CORRUPTION ? rc : store_fail(store, rc, e);
    struct row_writer writer = row_writer_begin(store, range->region);
    while (rc == ERR_OK && chunk_take_row(&chunk, &row)) {
        store->ops->put(writer.batch, row.family, row.key, row.value);
        if ((unsigned)row.family < STRETCHES_FAMILIES)
            stretches_put_key(&writer.keys[row.family], row.key);
        if (row_writer_added(&writer, row.key.len + row.value.len))
            rc = row_writer_flush(&writer, e);
    }
    if (rc == ERR_OK)
        rc = row_writer_flush(&writer, e);
    row_writer_end(&writer);
    return rc;
}

err_t storage_reload(struct storage *store, struct err *e)
{
    store_stage_enter(&store->applying);
    err_t rc = storage_health(store, e);
    if (rc == ERR_OK) {
        rc = apply_reload(store->apply, e);
        if (rc != ERR_OK && !err_is_shortage(rc))
            rc = store_fail(store, rc, e);
    }
    store_stage_leave(&store->applying);
    return rc;
}

err_t storage_find_results(struct storage *store, uint64_t region, uint32_t first, uint32_t last,
                           uint32_t *ret, struct err *e)
{
    uint8_t start[RESULTS_KEY], end[RESULTS_KEY];
    struct engine_iter *iter;
    struct bytes key, value;
    results_key(region, 0, start);
    results_key(region, UINT64_MAX, end);
    err_t rc = store->ops->scan(store->engine, ENGINE_SESSIONS, bytes_from(start, sizeof start),
                                bytes_from(end, sizeof end), &iter, e);
    if (rc != ERR_OK)
        return rc;
    for (*ret = 0; *ret == 0 && store->ops->iter_next(iter, &key, &value);) {
        uint32_t ns = results_namespace(value);
        *ret = ns >= first && ns <= last ? ns : 0;
    }
    rc = *ret == 0 ? store->ops->iter_error(iter, e) : ERR_OK;
    store->ops->iter_close(iter);
    return rc;
}
