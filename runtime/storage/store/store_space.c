/* Frees the disk space of deleted rows: by itself, and completely when an administrator asks for it. */
#include "storage/rows.h"

#include "base/u64.h"
#include "engine/engine_front.h"
#include "store_int.h"

void storage_reclaim(struct storage *store, bool disk_full)
{
    struct engine_reclaim *r = &store->space.reclaim;
    uint64_t requested = atomic_load(&store->space.requested);
    bool lacked_room = r->lacks_bytes > 0;
    if (storage_health(store, NULL) != ERR_OK)
        return;
    /* a request during a full compaction gets the next one */
    if (r->full == ENGINE_FULL_NONE && requested > store->space.begun) {
        store->space.begun = requested;
        r->full = ENGINE_FULL_BEGIN;
    }
    store_erase_cleared(store);
    store_remove_old_files(store);
    store_retry_read(store);
    wal_set_disk_full(store->wal, disk_full);
    r->disk_full = disk_full;
    r->lent_bytes = store_long_index_bytes(store) + storage_changes_stats(store).memory_bytes;
    r->holds = r->holds && store->doubt.is_on;
    uint64_t claimed = store->account.compactions;
    store->ops->reclaim(store->engine, r);
    /* The log grows by whole segments, also during a compaction. */
    uint64_t bytes = r->compaction_bytes + (r->compaction_bytes > 0 ? store->segment_bytes : 0);
    disk_account_looked(&store->account, &(struct disk_look){ claimed, bytes, r->second_bytes,
                                                              r->unflushed_bytes, r->is_busy });
    if (r->lacks_bytes > 0 && !lacked_room)
        logger_warn(store->log_to,
                    "the space of deleted keys cannot be freed, because the disk has no room for a "
                    "compaction: remove the file BALLAST, drop a namespace, or free other space",
                    logger_u64("missing_bytes", r->lacks_bytes));
    atomic_store(&store->space.lacks_bytes, r->full_lacks_bytes);
    if (r->full == ENGINE_FULL_NONE)
        atomic_store(&store->space.ended, store->space.begun);
}

void store_open_account(struct storage *store)
{
    struct disk_measurement disk = { 0 };
    ((struct engine_front *)store->engine)->tables.account = &store->account;
    /* The log is applied again before the first maintenance, and its history must fit then too. */
    if (env_disk_free(store->env, store->path, &disk.available, &disk.total, NULL) == ERR_OK)
        disk_account_measured(&store->account, &disk);
}

struct disk_account *storage_account(struct storage *store)
{
    return &store->account;
}

/* A power of two, so that the size stays the same if that of the file system varies. */
struct wal_config store_wal_config(struct env *env, const struct storage_config *config,
                                   const char *dir, uint64_t incarnation)
{
    enum { DISK_SHARE = 64, FITTED_MIN = 2 << 20 };
    uint64_t chosen = config->segment_bytes != 0 ? config->segment_bytes / WAL_BLOCK * WAL_BLOCK
                                                 : STORE_SEGMENT,
             most = STORE_SEGMENT_MAX, available, total;
    if (env_disk_free(env, config->path, &available, &total, NULL) == ERR_OK && total > 0)
        while (most > FITTED_MIN && most > total / DISK_SHARE)
            most /= 2;
    return (struct wal_config){
        .dir = dir,
        .segment_bytes = u64_min(chosen, most),
        .capacity_bytes = chosen,
        .spares = config->spare_segments != 0 ? config->spare_segments : STORE_SPARES,
        .incarnation = incarnation,
    };
}

struct env_budget *storage_budget(struct storage *store)
{
    return store->ops->budget != NULL ? store->ops->budget(store->engine) : &store->budget;
}

struct env_pace store_pace(struct storage *store)
{
    struct env_pace pace = env_pace_begin(store->env, storage_budget(store));
    env_pace(&pace, /* row_bytes */ 0, /* most */ 1); /* so that reading the first row counts */
    return pace;
}

void store_pace_end(struct env_pace *pace, unsigned most)
{
    env_pace(pace, /* more than a slice */ UINT32_MAX, most);
}

void storage_release_history(struct storage *store, uint32_t ns, uint64_t stamp)
{
    if (store->ops->release_history != NULL)
        store->ops->release_history(store->engine, ns, stamp);
}

bool storage_keeps_old_rows(const struct storage *store)
{
    return ((struct engine_front *)store->engine)->snapshots > 0 || storage_has_hidden_rows(store);
}

void storage_compact(struct storage *store)
{
    atomic_fetch_add(&store->space.requested, 1);
}

struct storage_compaction storage_compaction(struct storage *store)
{
    uint64_t requested = atomic_load(&store->space.requested);
    bool running = atomic_load(&store->space.ended) < requested;
    return (struct storage_compaction){ .was_requested = requested > 0,
                                        .running = running,
                                        .lacks_bytes = atomic_load(&store->space.lacks_bytes) };
}
