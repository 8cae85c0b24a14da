#include "region_int.h"

#include "base/duration.h"
#include "base/u64.h"
#include "storage/disk_account.h"

#define UNUSABLE_NS (600 * SECOND)
#define BATCH_NS    (10 * SECOND) /* for which the rests of batches may follow when the disk is full */
enum {
    CHANGES_FILE_BYTES = 64 << 20, /* dropping so many changes deletes a file */
    SMALL_BYTES = 16 << 10,        /* a second */
    COPIES = 3,                    /* of a write: in the log, flushed, and compacted */
    BACKOFF_MS = 100,
    PAUSED_BYTES = 8 << 20,
};

/* ---- A full disk ---- */

static void set_disk_full(struct region_store *rs, bool full)
{
    if (full && !rs->stats.disk_full)
        logger_warn(rs->log,
                    "the disk is nearly full: writes are refused, deletes and reads served",
                    logger_u64("available_bytes", rs->stats.disk_available),
                    logger_u64("needed_bytes", disk_account_full_below(storage_account(rs->store))),
                    logger_u64("total_bytes", rs->stats.disk_total));
    if (!full && rs->stats.disk_full)
        logger_info(rs->log, "the disk has room again: writes are served",
                    logger_u64("available_bytes", rs->stats.disk_available));
    if (!rs->stats.disk_full)
        rs->maintenance.disk.had_room_at = env_now(rs->env);
    rs->stats.disk_full = full;
}

/* The change log then gives up a file, whatever free space the disk reports. */
void region_disk_space_note_no_room(struct region_store *rs)
{
    struct region_disk_space *d = &rs->maintenance.disk;
    rs->preallocation.no_room = true;
    d->failed_at = env_now(rs->env);
    d->unusable_bytes = rs->stats.disk_available + u64_min(d->changes_bytes, CHANGES_FILE_BYTES);
}

void region_disk_space_exhausted(struct region_store *rs)
{
    region_disk_space_note_no_room(rs);
    if (rs->maintenance.disk.changes_bytes == 0 && storage_changes_stats(rs->store).disk_bytes == 0)
        set_disk_full(rs, true);
}

void region_disk_space_update(struct region_store *rs)
{
    struct region_maintenance *m = &rs->maintenance;
    struct disk_account *a = storage_account(rs->store);
    /* A segment may have failed for the space of changes, even if they are gone by now. */
    bool had_changes = m->disk.changes_bytes != 0 || m->changes_bytes != 0;
    m->disk.changes_bytes = m->changes_bytes;
    rs->stats.disk_available = a->available;
    rs->stats.disk_total = a->total;
    /* The change log gives up its files before writes are refused, and a compaction gives back its inputs. */
    uint64_t spare =
        m->disk.changes_bytes +
        (m->storage.engine.running_compactions > 0 && !rs->stats.disk_full ? a->compactions : 0);
    const struct err *paused_by = m->storage.engine.paused_by;
    if (paused_by != NULL && rs->stats.storage.engine.paused_by == NULL)
        logger_error(rs->log,
                     "a flush has failed: the store serves reads, and resumes when there is room",
                     logger_err(paused_by));
    set_disk_full(rs, paused_by != NULL ||
                          (a->total != 0 && a->available + spare < disk_account_full_below(a)) ||
                          (rs->preallocation.no_room && !had_changes));
}

/* Free space that could not be allocated does not count for a while. */
uint64_t region_disk_space_for_changes(const struct region_store *rs)
{
    const struct region_disk_space *d = &rs->maintenance.disk;
    const struct disk_account *a = storage_account(rs->store);
    if (a->total == 0)
        return rs->preallocation.no_room ? 0 : UINT64_MAX;
    uint64_t needed = disk_account_floor(a, DISK_FOR_CHANGES),
             has = a->available + d->changes_bytes;
    if (env_now(rs->env) - d->failed_at < UNUSABLE_NS)
        needed += d->unusable_bytes;
    return has > needed ? has - needed : 0;
}

/* ---- Writes ---- */

/* `before`: bytes of the entries that have been let in, and may not be in the account yet. One write may go below the
 * floor of its use, or a large one would never pass. But it must leave the room for its flush. */
static bool has_room(const struct region_store *rs, enum disk_use use, uint64_t before,
                     uint64_t bytes)
{
    const struct disk_account *a = storage_account(rs->store);
    uint64_t room = disk_account_room(a, use);
    return room > COPIES * (before + bytes) ||
           (room > COPIES * before &&
            disk_account_room(a, DISK_FOR_FILE) >= COPIES * before + 2 * bytes);
}

static bool passes(struct region_store *rs, enum disk_use use, uint64_t before, uint64_t bytes)
{
    uint64_t *small = &rs->maintenance.disk.small_bytes;
    if (has_room(rs, use, before, bytes))
        return true;
    if (*small + bytes <= SMALL_BYTES) {
        *small += bytes;
        return true;
    }
    region_maintenance_hurry(rs);
    return false;
}

static bool may_use_reserve(const struct region_store *rs)
{
    const struct disk_account *a = storage_account(rs->store);
    return rs->gate.opens_reserve != NULL && rs->gate.opens_reserve(rs->gate.user) &&
           !rs->preallocation.no_room &&
           a->available + rs->maintenance.disk.changes_bytes >=
               disk_account_floor(a, DISK_FOR_WRITE);
}

static bool passes_pause(struct region_store *rs, bool grows, uint64_t bytes)
{
    uint64_t *taken = &rs->maintenance.disk.paused_bytes;
    if (storage_backlog(rs->store) != ENGINE_BACKLOG_PAUSED)
        return true;
    *taken += grows ? 0 : bytes;
    return !grows && *taken <= PAUSED_BYTES;
}

/* A batch whose rest has waited for room would otherwise end as partly done. */
static bool finishes_batch(const struct region_store *rs, const struct region_write *w)
{
    return w->continues_batch && w->began - rs->maintenance.disk.had_room_at < BATCH_NS;
}

err_t region_disk_space_admit(struct region_store *rs, struct region_write *w, bool grows)
{
    if ((grows || !w->is_urgent) && !passes_pause(rs, grows, w->cost)) {
        rs->stats.refused_disk++;
        return err_set(
            &w->error, ERR_DISK_FULL,
            "the store could not flush, and takes writes again when it has room: free space, "
            "for example by removing the file BALLAST (reads are served)");
    }
    if (grows && rs->stats.disk_full && !may_use_reserve(rs) && !finishes_batch(rs, w)) {
        uint64_t hundredth = u64_max(rs->stats.disk_total / 100, 1),
                 needed = disk_account_full_below(storage_account(rs->store));
        rs->stats.refused_disk++;
        return err_set(&w->error, ERR_DISK_FULL,
                       "less than %ju %% of the disk is free: delete keys, or free space in "
                       "another way (deletes and reads are served)",
                       (uintmax_t)((needed + hundredth - 1) / hundredth));
    }
    if (w->is_urgent || passes(rs, grows ? DISK_FOR_WRITE : DISK_FOR_DELETE,
                               rs->stats.uncommitted_bytes - w->cost, w->cost))
        return ERR_OK;
    w->backoff_ms = BACKOFF_MS;
    return err_set(&w->error, ERR_SERVER_IS_BUSY,
                   "the disk is nearly full, and writes wait for compactions: nothing was done; if "
                   "this lasts, write less at a time, drop a namespace, or free other space");
}

bool region_disk_space_may_append(struct region_store *rs, uint64_t bytes)
{
    return bytes == 0 || (passes(rs, DISK_FOR_APPEND,
                                 rs->log_writer.unwritten + rs->log_writer.received, bytes) &&
                          passes_pause(rs, /* grows */ false, bytes));
}
