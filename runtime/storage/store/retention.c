#include "storage/retention.h"

#include "store_int.h"

uint32_t storage_log_bytes_after(const struct storage *store, uint64_t id, raft_index index)
{
    uint32_t at, bytes = 0;
    env_lock_enter(store->wal_index_lock);
    const struct wal_index_region *region = wal_index_region(&store->wal_index, id);
    if (region != NULL &&
        wal_index_find(region, (index > region->base ? index : region->base) + 1, &at))
        bytes = region->appended_bytes - region->places[at].bytes_before;
    env_lock_leave(store->wal_index_lock);
    return bytes;
}

uint64_t store_long_index_bytes(const struct storage *store)
{
    uint64_t places = 0;
    if (atomic_load(&store->segments) <= store->config.limits.segments_max)
        return 0;
    env_lock_enter(store->wal_index_lock);
    map_for_each(entry, &store->wal_index.regions)
        places += ((const struct wal_index_region *)entry->value)->place_cap;
    env_lock_leave(store->wal_index_lock);
    return places * sizeof(struct wal_index_place);
}

const char *storage_log_exceeds(const struct storage *store, uint64_t data_bytes,
                                uint64_t free_bytes)
{
    /* A start reads all segments: up to LONGEST times segments_max, or this fraction of a large store. */
    enum { LONGEST = 8, FRACTION = 20 };
    uint64_t segments = atomic_load(&store->segments), usual = store->config.limits.segments_max,
             segment_bytes = store->segment_bytes,
             cache_bytes = store->config.engine_config.block_cache_bytes;
    if (segments > LONGEST * usual && segments * segment_bytes > data_bytes / FRACTION)
        return "number of segments";
    if (segments * segment_bytes > free_bytes / 2)
        return "free disk space";
    if (segments > usual + 1 + 2 * data_bytes / segment_bytes)
        return "size of the store";
    bool fits = cache_bytes == 0 || store_long_index_bytes(store) <= cache_bytes / ENGINE_LENDS;
    return fits ? NULL : "memory";
}
