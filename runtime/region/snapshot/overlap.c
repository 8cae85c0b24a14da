/* Decides whether a snapshot may be installed although other regions on this store, or their suspended snapshots,
 * have some of its keys. */
#include "region_int.h"

#include "region/lost_majority.h"

/* Returns true if a snapshot with meta `m` may replace the replica that has `range`. That is allowed for a replica of
 * the snapshot's own region, and for a replica of a region that was merged.
 *
 * A region was merged if it begins inside the snapshot's range, and has a lower version than the snapshot. The reason:
 * only a recovery changes a region's first key, and a region that takes a key over gets a greater version than the
 * key's old region.
 *
 * A merged region that begins exactly at the snapshot's first key may have to stay: its left neighbour on this store
 * may still need its rows to apply the merge (orphan.c).
 *
 * A replica of an older version must first apply a split that is in its log: the majority of the right half may need
 * the rows on this store (split_commit.h). */
static bool is_replaceable(const struct region_range *range, const struct region_meta *m)
{
    if (range->state != REGION_SERVING || region_admin_is_running(range->region))
        return false;
    if (range->version < m->version && region_split_commit_catch_up(range->region))
        return false;
    if (range->keys.region == m->id)
        return true;
    if (range->version >= m->version)
        return false;
    int order = bytes_compare(range->keys.start, buf_bytes(&m->start));
    return order > 0 || (order == 0 && !region_orphan_is_needed(range->region));
}

bool region_install_is_allowed(struct region_store *rs, const struct region_meta *m)
{
    struct storage_range keys = region_meta_keys(m);
    /* A suspended installation is not in the table of ranges, but still keeps older regions out. Recovery relies on
     * that: it takes a waiting snapshot of the first release as proof that an older region on this store has given up
     * the keys (startup.c). */
    bool allowed = region_install_suspended_version(rs, m) == 0;
    for (size_t k = region_ranges_first(&rs->ranges, keys.start); k < rs->ranges.count; k++) {
        const struct region_range *range = rs->ranges.items[k];
        if (!region_ranges_overlap(&range->keys, &keys))
            break;
        if (is_replaceable(range, m))
            continue;
        allowed = false;
        if (range->region != NULL)
            /* This replica may have been removed from its region while it hibernated. Once it is awake,
             * region_receive_tick() finds out from the other members whether that is so. */
            region_wake(range->region);
    }
    return allowed;
}

bool region_install_is_outdated(const struct region_store *rs, const struct region_meta *m)
{
    struct storage_range keys = region_meta_keys(m);
    for (size_t k = region_ranges_first(&rs->ranges, keys.start); k < rs->ranges.count; k++) {
        const struct region_range *range = rs->ranges.items[k];
        if (!region_ranges_overlap(&range->keys, &keys))
            break;
        /* An installation also reserves the keys of the replicas that it replaces. Its version says nothing about
         * those: they may belong to a region that was split off long before. */
        if (range->state != REGION_INSTALLING && range->keys.region != m->id &&
            region_version_is_later(range->version, m->version))
            return true;
    }
    return region_version_is_later(region_install_suspended_version(rs, m), m->version);
}
