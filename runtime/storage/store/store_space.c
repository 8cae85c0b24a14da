/* Frees the disk space of deleted rows: by itself, and completely when an administrator asks for it. */
#include "storage/rows.h"

#include "flush_room.h"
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
    store->ops->reclaim(store->engine, r);
    if (r->lacks_bytes > 0 && !lacked_room)
        logger_warn(store->log_to,
                    "the space of deleted keys cannot be freed, because the disk has no room for a "
                    "compaction: delete the ballast file, or free space in another way",
                    logger_u64("missing_bytes", r->lacks_bytes));
    atomic_store(&store->space.lacks_bytes, r->full_lacks_bytes);
    if (r->full == ENGINE_FULL_NONE)
        atomic_store(&store->space.ended, store->space.begun);
}

void storage_leave_room(struct storage *store, uint64_t bytes)
{
    wal_leave_room(store->wal, bytes);
}

uint64_t storage_preallocation_bytes(struct storage *store)
{
    return wal_missing_bytes(store->wal);
}

uint64_t storage_working_bytes(const struct storage *store)
{
    uint64_t memtables = store->config.engine_config.memtable_bytes;
    return 2 * (store_wal_config(&store->config, NULL, 0).segment_bytes +
                (memtables != 0 ? memtables : ENGINE_MEMTABLE_BYTES));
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
