/* Scans and snapshots of RocksDB.
 *
 * An iterator of RocksDB 7.8 that heeds range tombstones can lose a read error, and go on without the damaged file. It
 * does so even in a database without any. So all iterators ignore range tombstones, and this version writes none.
 *
 * Release 0.5 wrote them. While the files of a family have some, a scan confirms each row with a get, which heeds them
 * and loses no error. engine_rocks_space.c compacts them away meanwhile.
 *
 *   iterator   a  b  c  d  e      ignores the tombstone [b, d)
 *   get        a  -  -  d  e      at the same snapshot */
#include <assert.h>
#include <rocksdb/c.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/must.h"
#include "engine_rocks.h"

struct engine_iter {
    struct engine_front_iter front;
    struct engine *engine;
    enum engine_family family;
    rocksdb_iterator_t *rows;
    rocksdb_readoptions_t *reading;
    struct buf start, end; /* `reading` points to them, as its bounds */
    bool down;             /* from the last row to the first */
    bool empty;            /* the end key is "": no key is before it */
    bool is_bulk;
    uint64_t bytes;                     /* of the rows so far, for engine.read_bytes */
    rocksdb_readoptions_t *confirming;  /* for the gets; NULL: the family has no range tombstones */
    const rocksdb_snapshot_t *snapshot; /* for the gets, if the scan has none */
    char *error;                        /* of a get, from RocksDB */
    enum { AT_BOUND, AT_SKIP, AT_ROW, AT_END } at;
    struct buf skip; /* the key of engine_rocks_iter_skip() */
};

struct engine_snapshot {
    struct engine_front_snapshot front;
    const rocksdb_snapshot_t *rows;
};

/* ---- Range tombstones of release 0.5 ---- */

char *engine_rocks_level_properties(struct engine *engine, enum engine_family family, int level)
{
    char name[64];
    snprintf(name, sizeof name, "rocksdb.aggregated-table-properties-at-level%d", level);
    return rocksdb_property_value_cf(engine->db, engine->handles[family], name);
}

/* Also returns true if a file of the level cannot be read. */
static bool level_has_tombstones(struct engine *engine, enum engine_family family, int level)
{
    char *text = engine_rocks_level_properties(engine, family, level);
    bool has_none = text != NULL && strstr(text, "# range deletions=0;") != NULL;
    rocksdb_free(text);
    return !has_none;
}

/* Compactions only move tombstones down, so a search in the same direction misses none. */
void engine_rocks_find_tombstones(struct engine *engine, enum engine_family family)
{
    unsigned levels = 0;
    for (int level = 0; level < ROCKS_LEVELS; level++)
        levels |= (unsigned)level_has_tombstones(engine, family, level) << level;
    engine->tombstone_levels[family] = levels;
}

/* Returns false if a range tombstone hides the key, or if `error` is set. */
static bool is_confirmed(struct engine_iter *iter, struct bytes key)
{
    struct engine *engine = iter->engine;
    rocksdb_pinnableslice_t *value =
        rocksdb_get_pinned_cf(engine->db, iter->confirming, engine->handles[iter->family],
                              (const char *)key.data, key.len, &iter->error);
    if (value == NULL)
        return false;
    rocksdb_pinnableslice_destroy(value);
    return true;
}

bool engine_rocks_iter_has_snapshot(const struct engine_iter *iter)
{
    return iter->snapshot != NULL;
}

/* ---- Scans ---- */

/* RocksDB's iterator points to the bounds in `reading`, and reads them anew at each seek. */
static void set_bounds(struct engine_iter *iter)
{
    if (iter->end.len > 0)
        rocksdb_readoptions_set_iterate_upper_bound(iter->reading, (const char *)iter->end.data,
                                                    iter->end.len);
    if (iter->down && iter->start.len > 0)
        rocksdb_readoptions_set_iterate_lower_bound(iter->reading, (const char *)iter->start.data,
                                                    iter->start.len);
}

err_t engine_rocks_scan(struct engine *engine, const struct engine_scan *scan,
                        struct engine_iter **ret, struct err *e)
{
    assert((unsigned)scan->family < ENGINE_FAMILIES);
    const rocksdb_snapshot_t *snapshot = scan->snapshot != NULL ? scan->snapshot->rows : NULL;
    struct engine_iter *iter = must_malloc(sizeof *iter);
    *iter = (struct engine_iter){ .engine = engine,
                                  .family = scan->family,
                                  .down = scan->down,
                                  .empty = scan->end.data != NULL && scan->end.len == 0,
                                  .is_bulk = scan->is_bulk };
    if (buf_append(&iter->start, scan->start) != ERR_OK ||
        buf_append(&iter->end, scan->end) != ERR_OK) {
        buf_free(&iter->start);
        free(iter);
        return err_set(e, ERR_NOMEM, "no memory for a scan");
    }
    if (engine->tombstone_levels[scan->family] != 0) {
        if (snapshot == NULL)
            snapshot = iter->snapshot = rocksdb_create_snapshot(engine->db);
        iter->confirming = must_have(rocksdb_readoptions_create());
        rocksdb_readoptions_set_snapshot(iter->confirming, snapshot);
    }
    iter->reading = must_have(rocksdb_readoptions_create());
    rocksdb_readoptions_set_ignore_range_deletions(iter->reading, 1);
    rocksdb_readoptions_set_background_purge_on_iterator_cleanup(iter->reading, 1);
    rocksdb_readoptions_set_snapshot(iter->reading, snapshot);
    rocksdb_readoptions_set_fill_cache(iter->reading, !scan->is_bulk);
    set_bounds(iter);
    iter->rows =
        rocksdb_create_iterator_cf(engine->db, iter->reading, engine->handles[scan->family]);
    *ret = iter;
    return ERR_OK;
}

static struct bytes key_of(const struct engine_iter *iter)
{
    size_t len;
    const char *data = rocksdb_iter_key(iter->rows, &len);
    return bytes_from(data, len);
}

/* Moves to the first row of the scan, or to the first one after a skip. */
static void seek(struct engine_iter *iter)
{
    const struct buf *key = iter->at == AT_SKIP ? &iter->skip : &iter->start;
    /* The setting is per thread, and another thread may have opened the scan. */
    engine_rocks_disable_perf_counters();
    if (iter->at == AT_BOUND && !iter->is_bulk)
        atomic_fetch_add_explicit(&iter->engine->scans[iter->family], 1, memory_order_relaxed);
    if (!iter->down) {
        rocksdb_iter_seek(iter->rows, (const char *)key->data, key->len);
    } else if (iter->at == AT_BOUND) {
        rocksdb_iter_seek_to_last(iter->rows); /* the last row before the upper bound */
    } else {
        rocksdb_iter_seek_for_prev(iter->rows, (const char *)key->data, key->len);
        if (rocksdb_iter_valid(iter->rows) && bytes_equal(key_of(iter), buf_bytes(key)))
            rocksdb_iter_prev(iter->rows);
    }
}

/* Moves to the next row that RocksDB's iterator has. Returns false at the end. */
static bool step(struct engine_iter *iter)
{
    if (iter->at == AT_ROW)
        (iter->down ? rocksdb_iter_prev : rocksdb_iter_next)(iter->rows);
    else
        seek(iter);
    iter->at = AT_ROW;
    return rocksdb_iter_valid(iter->rows);
}

bool engine_rocks_iter_next(struct engine_iter *iter, struct bytes *key, struct bytes *value)
{
    while (iter->at != AT_END && !iter->empty && iter->error == NULL && step(iter)) {
        size_t len;
        *key = key_of(iter);
        if (iter->confirming != NULL && !is_confirmed(iter, *key))
            continue;
        const char *data = rocksdb_iter_value(iter->rows, &len);
        *value = bytes_from(data, len);
        iter->bytes += key->len + len;
        return true;
    }
    iter->at = AT_END;
    return false;
}

void engine_rocks_iter_skip(struct engine_iter *iter, struct bytes key)
{
    bool is_beyond = iter->down
                         ? bytes_compare(key, buf_bytes(&iter->start)) <= 0
                         : iter->end.len > 0 && bytes_compare(key, buf_bytes(&iter->end)) >= 0;
    buf_clear(&iter->skip);
    must_append(&iter->skip, key);
    iter->at = is_beyond ? AT_END : AT_SKIP;
}

err_t engine_rocks_iter_error(struct engine_iter *iter, struct err *e)
{
    char *text = iter->error != NULL ? must_strdup(iter->error) : NULL;
    if (text == NULL)
        rocksdb_iter_get_error(iter->rows, &text);
    return text == NULL ? ERR_OK : engine_rocks_error(e, text, "a scan ended early");
}

void engine_rocks_iter_move(struct engine_iter *iter, struct bytes start, struct bytes end)
{
    assert(iter->start.len > 0 && iter->end.len > 0 && start.len > 0 && end.len > 0);
    buf_clear(&iter->start);
    buf_clear(&iter->end);
    must_append(&iter->start, start);
    must_append(&iter->end, end);
    set_bounds(iter);
    rocksdb_free(iter->error);
    iter->error = NULL;
    iter->at = AT_BOUND;
}

void engine_rocks_iter_close(struct engine_iter *iter)
{
    struct engine *engine = iter->engine;
    if (!iter->is_bulk)
        atomic_fetch_add_explicit(&engine->read_bytes[iter->family], iter->bytes,
                                  memory_order_relaxed);
    rocksdb_iter_destroy(iter->rows);
    rocksdb_readoptions_destroy(iter->reading);
    rocksdb_readoptions_destroy(iter->confirming);
    if (iter->snapshot != NULL)
        rocksdb_release_snapshot(engine->db, iter->snapshot);
    rocksdb_free(iter->error);
    buf_free(&iter->start);
    buf_free(&iter->end);
    buf_free(&iter->skip);
    free(iter);
}

/* ---- Snapshots ---- */

struct engine_snapshot *engine_rocks_snapshot(struct engine *engine)
{
    struct engine_snapshot *snapshot = must_calloc(1, sizeof *snapshot);
    snapshot->rows = rocksdb_create_snapshot(engine->db);
    return snapshot;
}

void engine_rocks_snapshot_free(struct engine *engine, struct engine_snapshot *snapshot)
{
    rocksdb_release_snapshot(engine->db, snapshot->rows);
    free(snapshot);
}
