/* Opens the write-ahead log, appends batches, begins new segments (wal.h has the picture). */
#include "wal_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/must.h"
#include "base/u64.h"

static struct wal *wal_new(struct env *env, const struct wal_config *config)
{
    assert(config->segment_bytes % WAL_BLOCK == 0 && config->segment_bytes >= 2 * WAL_BLOCK);
    struct wal *wal = must_calloc(1, sizeof *wal);
    char *dir = must_strdup(config->dir);
    wal->env = env;
    wal->config = *config;
    if (wal->config.spares > WAL_SPARES_MAX)
        wal->config.spares = WAL_SPARES_MAX;
    wal->config.dir = wal->dir = dir;
    wal->next_segment = 1;
    return wal;
}

void wal_close(struct wal *wal)
{
    if (wal == NULL)
        return;
    for (size_t i = 0; i < wal->live_count; i++)
        env_file_close(wal->live[i].file);
    for (size_t i = 0; i < wal->spare_count; i++)
        env_file_close(wal->spares[i].file);
    env_lock_free(wal->lock);
    free(wal->live);
    free(wal->freed);
    free(wal->dir);
    free(wal);
}

err_t wal_create(struct env *env, const struct wal_config *config, struct err *e)
{
    struct wal *wal = wal_new(env, config);
    struct wal_segment first = { 0 };
    err_t rc = env_mkdir(env, config->dir, e);
    if (rc == ERR_ALREADY_EXISTS)
        rc = ERR_OK;
    if (rc == ERR_OK)
        rc = wal_segment_make(wal, /* number */ 1, /* from */ 0, config->segment_bytes, &first, e);
    env_file_close(first.file);
    wal_close(wal);
    return rc;
}

err_t wal_fail(struct wal *wal, err_t rc)
{
    atomic_store(&wal->broken, true);
    return rc;
}

/* Returns true if the segments are smaller than the user has chosen, because the disk is small. */
static bool is_fitted(const struct wal *wal)
{
    return wal->config.segment_bytes < wal->config.capacity_bytes;
}

/* ---- Spare segments ---- */

/* Creates a spare segment. Call it with the lock held and `preparing` false. It releases the lock while it works. */
static err_t make_spare(struct wal *wal, struct err *e)
{
    assert(!wal->preparing && wal->spare_count < WAL_SPARES_MAX);
    wal->preparing = true;
    /* number of a freed file to reuse; 0: none */
    uint64_t recycled = wal->freed_count > 0 ? wal->freed[--wal->freed_count] : 0;
    env_lock_leave(wal->lock);
    struct wal_segment made;
    err_t rc =
        wal_segment_make(wal, wal->next_segment, recycled, wal->config.segment_bytes, &made, e);
    if (rc != ERR_OK && rc != ERR_DISK_FULL)
        wal_fail(wal, rc);
    env_lock_enter(wal->lock);
    wal->preparing = false;
    if (rc == ERR_OK) {
        wal->spares[wal->spare_count++] = made;
        wal->next_segment++;
    } else if (recycled != 0) {
        wal_segment_push_freed(wal, recycled); /* the next attempt uses this file */
    }
    env_lock_wake(wal->lock);
    return rc;
}

err_t wal_preallocate(struct wal *wal, bool *more, struct err *e)
{
    err_t rc = ERR_OK;
    env_lock_enter(wal->lock);
    if (!wal->preparing && wal->spare_count < wal->config.spares && !wal_broken(wal))
        rc = make_spare(wal, e);
    *more = rc == ERR_OK && wal->spare_count < wal->config.spares && !wal_broken(wal);
    bool has_surplus = rc == ERR_OK && wal->freed_count > 0 && !wal_broken(wal) &&
                       !wal_segment_keeps_freed(wal, wal->freed_count);
    uint64_t surplus = has_surplus ? wal->freed[--wal->freed_count] : 0;
    env_lock_leave(wal->lock);
    if (!has_surplus)
        return rc;
    *more = true;
    rc = wal_segment_remove_freed(wal, surplus, e);
    return rc == ERR_OK ? ERR_OK : wal_fail(wal, rc);
}

size_t wal_spares(struct wal *wal)
{
    env_lock_enter(wal->lock);
    size_t count = wal->spare_count;
    env_lock_leave(wal->lock);
    return count;
}

/* Frees all spare segments if one of them does not have the configured size. It begins with the newest one, so that the
 * numbers of the segments have no gap if an error or a crash ends the loop. */
static err_t free_spares_if_size_differs(struct wal *wal, struct err *e)
{
    bool size_differs = false;
    for (size_t i = 0; i < wal->spare_count; i++)
        size_differs = size_differs || wal->spares[i].bytes != wal->config.segment_bytes;
    err_t rc = ERR_OK;
    while (size_differs && wal->spare_count > 0 && rc == ERR_OK) {
        struct wal_segment *last = &wal->spares[wal->spare_count - 1];
        rc = wal_segment_free(wal, last, e);
        if (rc == ERR_OK) {
            wal_segment_push_freed(wal, last->number);
            wal->next_segment = last->number;
            wal->spare_count--;
        }
    }
    /* Freed files may be too large for reuse, and a start on a full disk needs their space for its first flush. */
    while (is_fitted(wal) && wal->freed_count > 0 && rc == ERR_OK)
        rc = wal_segment_remove_freed(wal, wal->freed[--wal->freed_count], e);
    return rc;
}

/* Opens an empty segment. If it has no room for a batch of `bytes`, replaces it by a larger one. No other thread may
 * use the segment. */
static err_t ensure_room(struct wal *wal, struct wal_segment *segment, uint64_t bytes,
                         struct err *e)
{
    struct wal_segment made;
    /* `file` is NULL only if an earlier call has failed to replace the segment. That call may have renamed the new file
     * without syncing the directory. So the directory is synced now; otherwise a power cut could bring back the old,
     * empty file after batches were written to the new one. */
    err_t rc = segment->file == NULL ? env_dir_sync(wal->env, wal->dir, e) : ERR_OK;
    if (rc == ERR_OK)
        rc = wal_segment_open(wal, segment, e);
    if (rc == ERR_OK && segment->bytes < WAL_BLOCK + bytes) {
        rc = wal_segment_make(wal, segment->number, /* from */ 0, WAL_BLOCK + bytes, &made, e);
        /* closes the old file even after an error, because the new one may already have replaced it */
        env_file_close(segment->file);
        segment->file = NULL;
        if (rc == ERR_OK)
            *segment = made;
    }
    if (err_is_shortage(rc))
        return ERR_DISK_FULL;
    return rc == ERR_OK ? ERR_OK : wal_fail(wal, rc);
}

/* Returns true if there is only one spare segment, and the next write may not use it. On a full disk, the last spare
 * segment is reserved for writes that help to free segments: without them, a disk that the log has filled would stay
 * full. */
static bool is_reserved_spare(const struct wal *wal)
{
    return !wal->last_spare_allowed && wal->spare_count == 1 && wal->freed_count == 0 &&
           wal_segment_lacks_room(wal, 1);
}

/* Continues the log in the next spare segment. Creates one if there is none, and replaces it by a larger one if it has
 * no room for a batch of `bytes`. */
static err_t rotate(struct wal *wal, uint64_t bytes, struct err *e)
{
    struct wal_segment *full = &wal->live[wal->live_count - 1];
    err_t rc = ERR_OK;
    env_lock_enter(wal->lock);
    while (rc == ERR_OK && wal->spare_count == 0) {
        if (wal->preparing)
            env_lock_wait(wal->lock, UINT64_MAX);
        else
            rc = wal_broken(wal) ? err_set(e, ERR_IO, "the log is broken") : make_spare(wal, e);
    }
    if (rc == ERR_OK && is_reserved_spare(wal))
        rc = err_set(e, ERR_DISK_FULL, "no room for another log segment");
    env_lock_leave(wal->lock);
    if (rc == ERR_OK)
        rc = ensure_room(wal, &wal->spares[0], bytes, e);
    if (rc != ERR_OK)
        return rc;
    env_lock_enter(wal->lock);
    struct wal_segment next = wal->spares[0];
    wal->spare_count--;
    memmove(wal->spares, wal->spares + 1, wal->spare_count * sizeof wal->spares[0]);
    assert(next.number == full->number + 1 && next.file != NULL);
    full->is_full = true;
    /* a cursor that needs the file later opens it again */
    if (full->readers == 0) {
        env_file_close(full->file);
        full->file = NULL;
    }
    wal_segment_push(wal, next);
    wal->end = WAL_BLOCK;
    wal->rotated_at = env_now(wal->env);
    env_lock_leave(wal->lock);
    return ERR_OK;
}

err_t wal_open(struct env *env, const struct wal_config *config, wal_visit *visit, void *user,
               struct wal **ret, struct err *e)
{
    struct wal *wal = wal_new(env, config);
    err_t rc = env_lock_new(env, &wal->lock, e);
    if (rc == ERR_OK)
        rc = wal_segment_list(wal, e);
    if (rc == ERR_OK)
        rc = wal_replay(wal, visit, user, e);
    if (rc == ERR_OK)
        rc = free_spares_if_size_differs(wal, e);
    if (rc != ERR_OK) {
        wal_close(wal);
        return rc;
    }
    *ret = wal;
    return ERR_OK;
}

/* ---- Writing ---- */

size_t wal_capacity(const struct wal *wal)
{
    uint64_t room = u64_max(wal->config.segment_bytes, wal->config.capacity_bytes) - WAL_BLOCK;
    return room < WAL_BATCH_MAX ? (size_t)room : WAL_BATCH_MAX;
}

/* Called if the disk was full while a batch was written: checks how much of the batch is in the segment. Segments are
 * preallocated, so this happens only on copy-on-write file systems (btrfs, ZFS). ERR_DISK_FULL: the batch is
 * incomplete, and a start will ignore it. ERR_OK: the batch is complete, only padding is missing. */
static err_t check_partial_write(struct wal *wal, const struct wal_segment *segment, struct err *e)
{
    struct wal_cursor cursor = { .wal = wal };
    struct wal_batch_header header;
    struct bytes batch;
    wal_cursor_point(&cursor, segment);
    err_t rc = wal_cursor_take(&cursor, wal->end, &header, &batch, e);
    buf_free(&cursor.window);
    return rc == ERR_CORRUPTION ? err_wrap(e, ERR_DISK_FULL, "no room for a log batch") : rc;
}

/* A segment from before the log was fitted to a small disk ends early, so that its space is freed soon. */
static uint64_t usable_bytes(const struct wal *wal, const struct wal_segment *segment)
{
    return is_fitted(wal) ? u64_min(segment->bytes, wal->config.segment_bytes) : segment->bytes;
}

err_t wal_write(struct wal *wal, struct wal_batch *batch, uint64_t *number, struct err *e)
{
    if (wal_broken(wal))
        return err_set(e, ERR_IO, "the log is broken: an earlier write or sync has failed");
    size_t bytes = wal_batch_bytes(batch);
    struct wal_segment *segment = &wal->live[wal->live_count - 1];
    err_t rc = ERR_OK;
    /* a batch with an error needs no room: wal_batch_seal() below returns the error */
    if (batch->rc == ERR_OK && wal->end == WAL_BLOCK)
        /* The segment is still empty. If it is too small, it is replaced. Going on to the next segment would be wrong:
         * reading the log stops at an empty one. */
        rc = ensure_room(wal, segment, bytes, e);
    else if (batch->rc == ERR_OK && wal->end + bytes > usable_bytes(wal, segment))
        rc = rotate(wal, bytes, e);
    if (rc != ERR_OK)
        return rc;
    segment = &wal->live[wal->live_count - 1];
    unsigned iov_count;
    rc = wal_batch_seal(batch, wal->last_batch + 1, segment->seed, &iov_count);
    if (rc != ERR_OK)
        return err_set(e, rc,
                       rc == ERR_NOMEM ? "no memory for a log batch" : "a log batch is too large");
    assert(wal->end >= WAL_BLOCK && wal->end % WAL_BLOCK == 0 &&
           wal->end + bytes <= segment->bytes);
    rc = env_file_write(segment->file, wal->end, batch->iov, iov_count, e);
    if (err_is_shortage(rc) && (rc = check_partial_write(wal, segment, e)) == ERR_DISK_FULL)
        return rc;
    if (rc == ERR_OK)
        rc = env_file_sync(segment->file, e);
    if (rc != ERR_OK)
        return wal_fail(wal, rc);
    wal->offset = wal->end;
    wal->end += bytes;
    disk_account_written(wal->config.account, bytes);
    *number = ++wal->last_batch;
    return ERR_OK;
}

void wal_allow_last_spare(struct wal *wal, bool allowed)
{
    wal->last_spare_allowed = allowed;
}

bool wal_broken(const struct wal *wal)
{
    return atomic_load(&wal->broken);
}

uint64_t wal_last_batch(const struct wal *wal)
{
    return wal->last_batch;
}

uint64_t wal_segment(const struct wal *wal)
{
    return wal->live[wal->live_count - 1].number;
}

uint64_t wal_last_batch_offset(const struct wal *wal)
{
    return wal->offset;
}

uint64_t wal_oldest(const struct wal *wal)
{
    return wal->live[0].number;
}
