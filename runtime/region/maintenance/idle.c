/* Periodic work skips idle regions.
 *
 *   region_schedule() ---> busy -------------------------------------------> idle
 *                          every second: its log is shortened, its fence      little memory,
 *                          is lifted, ...                                     no periodic work
 *
 * So the cost of an idle store does not grow with its regions. There is one exception: after a flush of the engine, all
 * regions are checked, because the log may release entries of idle ones. */
#include "region_int.h"

void region_mark_busy(struct region *r)
{
    if (!list_linked(&r->busy) && r->retired == NULL)
        list_push_back(&r->rs->busy, &r->busy);
}

void region_idle_shrink(struct region *r)
{
    region_entries_drop(&r->log.entries, r->applied);
    if (r->log.entries.count == 0)
        region_entries_free(&r->log.entries);
    raft_trim(r->raft);
}

/* Returns true if entries that were read back from the log (log_window.c) are still in memory. */
static bool has_windows(const struct region *r)
{
    for (unsigned i = 0; i < REGION_WINDOWS; i++)
        if (r->log.windows[i] != NULL)
            return true;
    return false;
}

/* Returns true if the log can release no more entries of the region before the next flush of the engine. */
static bool has_released_all(const struct region *r)
{
    return r->log.released == r->applied ||
           r->log.released >= storage_durable_index(r->rs->store, r->meta.id);
}

/* Returns true if periodic work would find nothing to do in this region. */
static bool may_idle(const struct region *r)
{
    return !list_linked(&r->awake) && r->meta.fence.by == 0 && list_empty(&r->apply.blocked) &&
           !has_windows(r) && has_released_all(r) && !region_kept_size_is_outdated(r) &&
           !region_is_being_written(r); /* it may be measured when that has ended */
}

/* Returns true if a restart needs the region's commit index, and the log was not given that index yet. */
static bool has_unsaved_commit(const struct region *r)
{
    return r->log.saved.commit < r->hs.commit && !region_is_alone(r) && !r->has_stopped;
}

/* Makes the commit index durable after a second without new commits. Without this it would be written only with the
 * region's next entry (log.c). If the store then lost its power, and started without the others, it would not know that
 * the last entry is committed, and eventual namespaces would show older rows. Returns true if the commit index
 * was saved before this call, or need not be saved. */
static bool save_commit_index(struct region *r)
{
    bool has_new_commits = r->hs.commit != r->log.previous_commit;
    r->log.previous_commit = r->hs.commit;
    if (!has_unsaved_commit(r))
        return true;
    if (!has_new_commits)
        region_log_save_commit(r);
    return false;
}

uint64_t region_store_save_commits(struct region_store *rs)
{
    list_for_each(node, &rs->busy) { /* idle regions have saved theirs */
        struct region *r = container_of(node, struct region, busy);
        if (has_unsaved_commit(r))
            region_log_save_commit(r);
    }
    return rs->log_writer.appends_queued;
}

bool region_store_has_saved(const struct region_store *rs, uint64_t number)
{
    return rs->log_writer.appends_durable >= number;
}

/* Takes regions without work off the busy list. After a flush of the engine, the log may release more entries, so the
 * regions that have such entries are put on the list again. */
void region_idle_tick(struct region_store *rs)
{
    list_for_each_safe(node, &rs->busy) {
        struct region *r = container_of(node, struct region, busy);
        if (save_commit_index(r) && may_idle(r))
            list_remove(node);
    }
    if (rs->maintenance.flushed_seen == rs->maintenance.storage.durable_changes)
        return;
    rs->maintenance.flushed_seen = rs->maintenance.storage.durable_changes;
    list_for_each(node, &rs->regions) {
        struct region *r = container_of(node, struct region, node);
        if (r->log.released < r->applied)
            region_mark_busy(r);
    }
}
