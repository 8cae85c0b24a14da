/* Periodic maintenance of a store:
 *
 * - writes the watermark, the number of the last synced batch of the log (watermark.h);
 * - reads from the engine up to which index the rows of each region are durable (progress.h);
 * - frees the oldest segments of the log, once no entry in them is needed.
 *
 *   oldest segment   region 7: entries 41..43   region 12: hard state    TSO window
 *      |
 *   rewritten        COMPACT(7, 43)             APPEND(12, hard state)   LOCAL(TSO)     at the end of the log
 *      |
 *   freed            the file is kept for reuse
 *
 * After a crash before the segment is freed, the log has the rewritten records twice, which is harmless. */
#include "store_int.h"

#include <assert.h>

/* 100 ms: how long free_unused_segments() may rewrite entries of stalled regions (store_relocate.c) */
#define RELOCATE_NS UINT64_C(100000000)
enum { FREE_BYTES = 1 << 30 }; /* about so much is freed in one call, because writers wait */

static err_t write_watermark(struct storage *store, struct err *e)
{
    err_t rc = watermark_write(store->watermark, wal_last_batch(store->wal), e);
    /* a shortage of disk space or memory is ignored, because the old watermark stays valid */
    if (rc != ERR_OK && !err_is_shortage(rc))
        return store_fail(store, rc, e);
    store->watermark_at = env_now(store->env);
    return ERR_OK;
}

/* True if the oldest segment has a record that a start would need. */
static bool oldest_is_needed(const struct wal_index *wal_index)
{
    const struct wal_index_segment *oldest = &wal_index->segments[0];
    uint64_t number = oldest->segment;
    for (size_t i = 0; i < oldest->count; i++) {
        const struct wal_index_region *r = oldest->regions[i];
        if (r->hs_segment == number || r->base_segment == number ||
            (r->place_count > 0 && r->places[0].segment == number) ||
            (r->snap != NULL && r->snap->segment == number) ||
            (r->removed_peer != NULL && r->removed_peer->segment == number))
            return true;
    }
    for (unsigned kind = 0; kind < WAL_LOCAL_KINDS; kind++)
        if (kind != STORAGE_LOCAL_CLEAN && wal_index->locals[kind].segment == number)
            return true;
    return false;
}

/* Writes the live records of the oldest segment again (wal_index.h), then frees the segment. */
static err_t free_oldest(struct storage *store, struct err *e)
{
    struct wal_batch *batch = &store->batch;
    size_t max = wal_capacity(store->wal), next = 0;
    for (;;) {
        size_t from = next;
        wal_batch_reset(batch);
        env_lock_enter(store->wal_index_lock);
        bool has_records = wal_index_rewrite(&store->wal_index, &next, batch, max);
        env_lock_leave(store->wal_index_lock);
        if (!has_records)
            break;
        err_t rc = store_write_batch(store, batch, e);
        if (rc != ERR_OK)
            return rc;
        env_lock_enter(store->wal_index_lock);
        rc = wal_index_rewritten(&store->wal_index, from, next);
        env_lock_leave(store->wal_index_lock);
        if (rc != ERR_OK)
            return store_fail(store, err_set(e, rc, "no memory for the index of the log"), e);
    }
    assert(wal_oldest(store->wal) == store->wal_index.segments[0].segment);
    assert(!oldest_is_needed(&store->wal_index));
    err_t rc = wal_free_oldest(store->wal, e);
    if (rc != ERR_OK)
        return wal_broken(store->wal) ? store_fail(store, rc, e) : rc;
    env_lock_enter(store->wal_index_lock);
    wal_index_drop_oldest(&store->wal_index);
    env_lock_leave(store->wal_index_lock);
    atomic_fetch_sub(&store->segments, 1);
    return ERR_OK;
}

/* True if all entries in the oldest segment are released, so that free_oldest() may free it. */
static bool oldest_is_unused(struct storage *store)
{
    env_lock_enter(store->wal_index_lock);
    bool unused = wal_index_oldest_is_unused(&store->wal_index);
    env_lock_leave(store->wal_index_lock);
    return unused;
}

/* Frees unused segments, the oldest first. Their live records are copied to the end of the log, which can create new
 * segments. To be sure to end, the loop stops at the segment that was the newest when it began. If the log is too long,
 * the entries of stalled regions are copied too, but only for about RELOCATE_NS, because writers wait meanwhile. */
static err_t free_unused_segments(struct storage *store, struct err *e)
{
    uint64_t newest = wal_segment(store->wal), began = env_now(store->env);
    uint64_t last = wal_oldest(store->wal) + FREE_BYTES / store->segment_bytes;
    err_t rc = ERR_OK;
    bool goes_on = true;
    while (rc == ERR_OK && goes_on && wal_oldest(store->wal) < newest &&
           wal_oldest(store->wal) <= last) {
        if (oldest_is_unused(store))
            rc = free_oldest(store, e);
        else if (newest - wal_oldest(store->wal) < store->config.limits.segments_max ||
                 env_now(store->env) - began > RELOCATE_NS)
            goes_on = false;
        else
            rc = store_relocate_stalled(store, &goes_on, e);
    }
    return rc == ERR_OK || err_is_shortage(rc) ? rc : store_fail(store, rc, e);
}

err_t store_maintain_log(struct storage *store, struct err *e)
{
    err_t rc = storage_health(store, e);
    if (rc == ERR_OK)
        rc = write_watermark(store, e);
    if (rc != ERR_OK)
        return rc;
    rc = progress_refresh(store->progress, store->config.limits.refresh_regions, e);
    if (rc != ERR_OK)
        return store_fail(store, rc, e);
    /* to free a segment, its live records must be written first, even on a full disk */
    wal_allow_last_spare(store->wal, true);
    rc = free_unused_segments(store, e);
    wal_allow_last_spare(store->wal, false);
    return err_is_shortage(rc) ? ERR_OK : rc; /* after a shortage the next call tries again */
}

err_t storage_maintain(struct storage *store, struct err *e)
{
    store_stage_enter(&store->log_stage);
    err_t rc = store_maintain_log(store, e);
    store_stage_leave(&store->log_stage);
    return rc;
}

/* ---- A log that is too long ---- */

/* True if the oldest segment has entries that are applied but not durable, so that a flush of the
 * engine helps. */
static bool oldest_segment_needs_flush(struct storage *store)
{
    bool unflushed = false;
    raft_index last_in_oldest;
    const struct wal_index_region *holder;
    env_lock_enter(store->wal_index_lock);
    for (size_t next = store->wal_index.checked;
         !unflushed &&
         (holder = wal_index_next_holder(&store->wal_index, &next, &last_in_oldest)) != NULL;
         next++) {
        struct layout_apply_state applied;
        progress_applied(store->progress, holder->id, &applied);
        unflushed = progress_durable(store->progress, holder->id) < last_in_oldest &&
                    applied.index >= last_in_oldest;
    }
    env_lock_leave(store->wal_index_lock);
    return unflushed;
}

/* Flushes the engine if the log is too long because of rows that are only in the engine's memory.
 * Then the next maintenance can free the segments with their entries. A log that stays long for a replica that is
 * behind causes a flush every `segments_max` segments, so that a start has few entries to apply. On a full disk even
 * a second segment is too much: the replies of a queue that is being drained pass through the log. */
static err_t flush_if_log_is_long(struct storage *store, struct err *e)
{
    uint64_t usual = store->config.limits.segments_max, written = atomic_load(&store->wal_bytes);
    bool is_long = atomic_load(&store->segments) > (store->space.reclaim.disk_full ? 1 : usual);
    if (is_long && written <= store->flush_at_wal_bytes && !oldest_segment_needs_flush(store))
        return ERR_OK;
    store->flush_at_wal_bytes = written + usual * store->segment_bytes;
    return is_long ? storage_flush(store, e) : ERR_OK;
}

/* A change of a meta does not count as durable before this. */
static err_t save_metas(struct storage *store, struct err *e)
{
    err_t rc = store_save_metas(store, /* is_exact */ false, e);
    return rc == ERR_OK || err_is_shortage(rc) ? ERR_OK : store_fail(store, rc, e);
}

enum engine_backlog storage_backlog(struct storage *store)
{
    return store->ops->backlog(store->engine);
}

err_t storage_drain(struct storage *store, struct err *e)
{
    err_t rc = storage_health(store, e);
    if (rc != ERR_OK)
        return rc;
    rc = store->ops->drain(store->engine, e);
    return rc == ERR_OK ? ERR_OK : store_fail(store, rc, e);
}

void store_begin_bulk_write(struct storage *store)
{
    if (storage_backlog(store) == ENGINE_BACKLOG_FULL)
        (void)!storage_drain(store, &(struct err){ 0 }); /* after an error the store has failed */
    store_stage_enter_last(&store->applying);
}

err_t storage_flush(struct storage *store, struct err *e)
{
    err_t rc = save_metas(store, e);
    if (rc != ERR_OK)
        return rc;
    rc = store->ops->flush(store->engine, e);
    /* This is no failure: the log has all entries, and a later flush makes their rows durable. Not every shortage is
     * harmless: ERR_RESOURCE_EXHAUSTED means that the engine has stopped. */
    if (rc == ERR_DISK_FULL || rc == ERR_NOMEM || rc == ERR_DEADLINE_EXCEEDED)
        return ERR_OK;
    return rc == ERR_OK ? ERR_OK : store_fail(store, rc, e);
}

err_t storage_make_durable(struct storage *store, struct err *e)
{
    uint64_t durable = 0, written = storage_batch(store);
    err_t rc = storage_flush(store, e);
    if (rc == ERR_OK)
        rc = storage_durable_batch(store, &durable, e);
    if (rc == ERR_OK && durable < written)
        return err_set(
            e, ERR_DISK_FULL,
            "could not flush the engine: the disk is full or too slow, or memory is short");
    return rc;
}

err_t storage_preallocate(struct storage *store, struct err *e)
{
    err_t rc = storage_health(store, e);
    if (rc == ERR_OK)
        rc = save_metas(store, e);
    for (bool more = true; more && rc == ERR_OK;)
        rc = wal_preallocate(store->wal, &more, e);
    if (rc != ERR_OK && wal_broken(store->wal))
        return store_fail(store, rc, e);
    if (rc != ERR_OK && rc != ERR_DISK_FULL)
        return rc;
    /* also without room for a segment: after the flush, an old one can take its place */
    struct err failure = { 0 };
    err_t flushed = flush_if_log_is_long(store, &failure);
    return flushed == ERR_OK ? rc : err_set(e, flushed, "%s", failure.msg);
}
