/* The file REGIONS: a copy of the family `raft_state`, for a start that cannot read that family or open the engine.
 *
 *   file   | crc32c of the rest u32 | last batch before a clean stop, or 0: varint | the rows, as a chunk (chunk.h) |
 *
 * With the metas of the copy and with the log, every replica is still a member of its group, although it has no rows.
 *
 * 1. The file is written at each start, and within a second after a meta has changed. Until then that change does not
 *    count as durable (guard.h), so the log keeps its entry. The applied indexes of the file may be much older than
 *    the log; all entries between them are ordinary ones.
 * 2. After a clean stop the copy is exact, so the rows of the engine are still of use. But the engine must show that
 *    it has the last batch: with a manifest that is cut off, its rows are older than these applied indexes. */
#include <assert.h>

#include "base/codec.h"
#include "base/crc32c.h"
#include "base/must.h"
#include "chunk.h"
#include "storage/damage.h"
#include "store/store_int.h"

enum { CRC_BYTES = 4, FILE_BYTES_MAX = 1 << 30 };

err_t store_read_metas(struct storage *store, struct engine *old, struct saved_metas *ret,
                       struct err *e)
{
    char *path = store_path_join(store->path, "REGIONS");
    uint32_t crc;
    uint64_t last = 0;
    *ret = (struct saved_metas){ 0 };
    err_t rc = env_read_file(store->env, path, FILE_BYTES_MAX, &ret->file, e);
    free(path);
    if (rc != ERR_OK)
        return rc;
    ret->rows = buf_bytes(&ret->file);
    if (!take_u32(&ret->rows, &crc) || crc != crc32c(0, ret->rows) ||
        !take_varint(&ret->rows, &ret->last_batch))
        return err_set(e, ERR_CORRUPTION, "the file REGIONS is damaged");
    if (old != NULL)
        rc = store->config.engine->last(old, &last, e);
    ret->is_exact = ret->last_batch != 0 && last >= ret->last_batch;
    return rc;
}

bool store_next_meta(struct saved_metas *saved, uint64_t *region, struct bytes *meta)
{
    enum layout_state kind;
    for (struct row row; chunk_take_row(&saved->rows, &row);)
        if (layout_take_raft_state_key(row.key, region, &kind) == ERR_OK && kind == LAYOUT_META) {
            *meta = row.value;
            return true;
        }
    return false;
}

/* Appends the rows of `iter` as a chunk, and closes it. */
static err_t take_rows(const struct engine_ops *ops, struct engine_iter *iter, struct buf *ret,
                       struct err *e)
{
    for (struct row row = { .family = ENGINE_RAFT_STATE };
         ops->iter_next(iter, &row.key, &row.value);)
        must(chunk_put_row(ret, &row));
    err_t rc = ops->iter_error(iter, e);
    ops->iter_close(iter);
    return rc;
}

static err_t write_file(struct storage *store, uint64_t last_batch, struct bytes rows,
                        struct err *e)
{
    char *path = store_path_join(store->path, "REGIONS");
    struct buf file = { 0 };
    uint8_t head[CRC_BYTES + VARINT_MAX] = { 0 }, *at = head + CRC_BYTES;
    put_varint(&at, last_batch);
    must_append(&file, bytes_from(head, (size_t)(at - head)));
    must_append(&file, rows);
    store_u32(file.data, crc32c(0, bytes_from(file.data + CRC_BYTES, file.len - CRC_BYTES)));
    err_t rc = env_write_file(store->env, path, buf_bytes(&file), e);
    buf_free(&file);
    free(path);
    return rc;
}

/* Writes the file. If a shortage prevents that, removes it: a full disk needs a log that can be shortened. Then
 * tries once more, in the room that the old file has had. */
static err_t write_or_remove(struct storage *store, struct engine_iter *iter, uint64_t last_batch,
                             struct err *e)
{
    struct buf rows = { 0 };
    err_t rc = take_rows(store->ops, iter, &rows, e);
    bool has_rows = rc == ERR_OK;
    if (has_rows)
        rc = write_file(store, last_batch, buf_bytes(&rows), e);
    store->has_saved_metas = rc == ERR_OK;
    if (err_is_shortage(rc)) {
        rc = store_remove_mark(store, "REGIONS", e);
        store->has_saved_metas =
            rc == ERR_OK && has_rows &&
            write_file(store, last_batch, buf_bytes(&rows), &(struct err){ 0 }) == ERR_OK;
    }
    buf_free(&rows);
    return rc;
}

err_t store_keep_metas_exact(struct storage *store, struct engine *old, struct engine *salvaged,
                             struct err *e)
{
    const struct engine_ops *ops = store->config.engine;
    struct saved_metas saved;
    struct buf rows = { 0 };
    struct engine_iter *iter;
    err_t rc = store_read_metas(store, old, &saved, e);
    if (rc == ERR_OK && saved.is_exact) {
        rc = ops->scan(salvaged, ENGINE_RAFT_STATE, BYTES(""), (struct bytes){ 0 }, &iter, e);
        if (rc == ERR_OK && (rc = take_rows(ops, iter, &rows, e)) == ERR_OK)
            rc = write_file(store, saved.last_batch, buf_bytes(&rows), e);
    } else if (rc == ERR_OK && saved.last_batch != 0) {
        rc = write_file(store, /* last_batch */ 0, saved.rows, e);
    } else if (rc == ERR_NOT_FOUND || rc == ERR_CORRUPTION) {
        rc = ERR_OK;
    }
    buf_free(&saved.file);
    buf_free(&rows);
    return rc;
}

static err_t save_metas(struct storage *store, bool is_exact, struct err *e)
{
    struct guard *guard = &store->guard;
    struct engine_iter *iter;
    if (store->config.has_other_replicas == NULL ||
        (store->has_saved_metas && guard->unsaved == 0 && !is_exact))
        return ERR_OK;
    store_stage_enter_last(&store->applying);
    uint64_t saved = apply_number(store->apply);
    guard->saves_metas = true;
    err_t rc = store->ops->scan_at(store->engine, /* snapshot */ NULL, ENGINE_RAFT_STATE, BYTES(""),
                                   (struct bytes){ 0 }, &iter, e);
    store_stage_leave(&store->applying);
    if (rc == ERR_OK)
        rc = write_or_remove(store, iter, is_exact ? saved : 0, e);
    if (rc != ERR_OK)
        return rc;
    store_stage_enter_last(&store->applying);
    guard->unsaved = apply_last_meta_batch(store->apply) > saved ? saved + 1 : 0;
    store_stage_leave(&store->applying);
    return ERR_OK;
}

err_t store_save_metas(struct storage *store, bool is_exact, struct err *e)
{
    env_lock_enter(store->saving_lock);
    err_t rc = save_metas(store, is_exact, e);
    env_lock_leave(store->saving_lock);
    return rc;
}

err_t store_skip_lost_entries(struct storage *store, const struct storage_region_state *group,
                              struct err *e)
{
    struct storage_apply *apply = storage_apply_new(store);
    assert(group->applied < group->base && group->snap == NULL && storage_has_holes(store));
    err_t rc = storage_apply_snapshot(apply, group->region, group->base, group->base_term,
                                      group->applied_hlc);
    if (rc == ERR_OK)
        rc = store_apply_for_recovery(store, apply, e);
    storage_apply_free(apply);
    return rc;
}

/* ---- A store that is not open ---- */

/* Notes in the map `bases` after which index the log of each region begins. */
static err_t note_base(void *bases, const struct wal_place *place, const struct wal_record *record,
                       struct err *e)
{
    (void)place, (void)e;
    if (record->kind != WAL_COMPACT && record->kind != WAL_SNAPSHOT &&
        record->kind != WAL_SNAPSHOT_KEEP_LOG)
        return ERR_OK;
    raft_index index = record->kind == WAL_COMPACT ? record->compact.index : record->snap.index,
               *base = map_get_u64(bases, record->region);
    if (base == NULL) {
        base = must_calloc(1, sizeof *base);
        must(map_put_u64(bases, record->region, base, NULL));
    }
    *base = index > *base ? index : *base;
    return ERR_OK;
}

err_t storage_each_saved_replica(struct env *env, const struct storage_config *config,
                                 struct storage_ident *ident,
                                 err_t (*each)(void *user, struct bytes meta, raft_index log_base),
                                 void *user, struct err *e)
{
    struct storage closed = { .env = env, .path = must_strdup(config->path) };
    char *ident_path = store_path_join(config->path, "IDENT"),
         *wal_path = store_path_join(config->path, "wal");
    struct saved_metas saved = { 0 };
    struct map bases;
    struct bytes meta;
    map_init(&bases, env_random_u64(env));
    err_t rc = ident_read(env, ident_path, ident, e);
    if (rc == ERR_OK)
        rc = store_lock_directory(env, config->path, &closed.lock_file, e);
    if (rc == ERR_OK)
        rc = store_read_metas(&closed, /* old */ NULL, &saved, e);
    if (rc == ERR_OK) {
        struct wal_config log = store_wal_config(env, config, wal_path, ident->incarnation);
        rc = wal_open(env, &log, note_base, &bases, &closed.wal, e);
    }
    for (uint64_t region; rc == ERR_OK && store_next_meta(&saved, &region, &meta);) {
        const raft_index *base = map_get_u64(&bases, region);
        rc = each(user, meta, base != NULL ? *base : 0);
    }
    map_free_with_values(&bases);
    wal_close(closed.wal);
    env_file_close(closed.lock_file);
    buf_free(&saved.file);
    free(closed.path);
    free(ident_path);
    free(wal_path);
    return rc;
}
