/* The store's periodic work. Every second:
 *
 *   1. LOG lane      storage_maintain(); measures the free disk space; gets the statistics of log and engine
 *   2. loop thread   sets or lifts DISK_FULL, updates the statistics, and does the periodic work of all regions
 *   3. BULK lane     frees the space of deleted rows, and creates log segments in advance; the next second does not
 *                    wait for this step */
#include "region_int.h"

#include "base/container.h"
#include "base/duration.h"
#include "disk_space.h"
#include "storage/flush_room.h"
#include "storage/rows.h"

#define UNUSABLE_NS (600 * SECOND)
enum { CHANGES_FILE_BYTES = 64 << 20 }; /* dropping so many changes deletes a file */
/* Bytes that stay free beside the memtables, for the deletes that follow: each memtable grows by a MiB at a time. */
enum { FLUSH_MARGIN = 8 << 20 };

/* Runs in the LOG lane every second: maintains the store, and measures the free disk space. maintenance_done() uses the
 * results. */
static void maintenance_run(struct env_job *job)
{
    struct region_store *rs = container_of(job, struct region_store, maintenance.job);
    struct err ignored = { 0 };
    rs->maintenance.rc = storage_maintain(rs->store, &rs->maintenance.error);
    if (rs->maintenance.rc == ERR_OK)
        rs->maintenance.rc = storage_durable_batch(rs->store, &rs->maintenance.durable_batch,
                                                   &rs->maintenance.error);
    /* First, so that a file of changes that is deleted meanwhile counts in at least one figure. */
    rs->maintenance.measured_changes_bytes = storage_changes_stats(rs->store).disk_bytes;
    if (env_disk_free(rs->env, rs->config.path, &rs->maintenance.disk_available,
                      &rs->maintenance.disk_total, &ignored) != ERR_OK)
        rs->maintenance.disk_total = 0; /* unknown */
    storage_stats(rs->store, &rs->maintenance.storage);
}

static void preallocate_run(struct env_job *job)
{
    struct region_store *rs = container_of(job, struct region_store, preallocation.job);
    storage_reclaim(rs->store, rs->preallocation.disk_full);
    rs->preallocation.rc = storage_preallocate(rs->store, &rs->preallocation.error);
}

/* Records that the log found no room, so that the change log gives up a file, whatever free space the disk reports. */
static void note_no_room(struct region_store *rs)
{
    uint64_t changes = rs->maintenance.changes_bytes;
    rs->preallocation.no_room = true;
    rs->preallocation.failed_at = env_now(rs->env);
    rs->preallocation.unusable_bytes =
        rs->stats.disk_available + (changes < CHANGES_FILE_BYTES ? changes : CHANGES_FILE_BYTES);
}

/* Called when log segments were prepared, or there was no room for one. */
static void preallocate_done(struct env_job *job)
{
    struct region_store *rs = container_of(job, struct region_store, preallocation.job);
    rs->preallocation.running = false;
    if (rs->preallocation.rc != ERR_OK && rs->preallocation.rc != ERR_DISK_FULL)
        region_fail(rs, rs->preallocation.rc, &rs->preallocation.error);
    rs->preallocation.no_room = false;
    if (rs->preallocation.rc == ERR_DISK_FULL)
        note_no_room(rs);
}

static void start_preallocation(struct region_store *rs)
{
    if (rs->preallocation.running)
        return;
    rs->preallocation.running = true;
    rs->preallocation.disk_full = rs->stats.disk_full;
    env_work(rs->lanes.bulk, &rs->preallocation.job);
}

static void set_disk_full(struct region_store *rs, bool full)
{
    if (full && !rs->stats.disk_full)
        logger_warn(rs->log,
                    "the disk is nearly full: writes are refused, deletes and reads served",
                    logger_u64("available_bytes", rs->stats.disk_available),
                    logger_u64("total_bytes", rs->stats.disk_total));
    if (!full && rs->stats.disk_full)
        logger_info(rs->log, "the disk has room again: writes are served",
                    logger_u64("available_bytes", rs->stats.disk_available));
    rs->stats.disk_full = full;
}

static uint64_t reserve_bytes(const struct region_store *rs)
{
    return rs->stats.disk_total / 100 * rs->config.disk_reserve_percent;
}

/* The change log gives up its files before writes are refused. */
static uint64_t bytes_for_writes(const struct region_store *rs)
{
    uint64_t bytes = rs->stats.disk_available + rs->maintenance.changes_bytes;
    return bytes > rs->maintenance.taken_bytes ? bytes - rs->maintenance.taken_bytes : 0;
}

/* Returns the space that the change log may use. It leaves twice the reserve, and room for what writes may take before
 * the next measurement. Free space that could not be allocated does not count for a while. */
static uint64_t room_for_changes(const struct region_store *rs)
{
    uint64_t needed = 2 * reserve_bytes(rs) + storage_working_bytes(rs->store);
    if (env_now(rs->env) - rs->preallocation.failed_at < UNUSABLE_NS)
        needed += rs->preallocation.unusable_bytes;
    if (rs->stats.disk_total == 0)
        return rs->preallocation.no_room ? 0 : UINT64_MAX;
    return bytes_for_writes(rs) > needed ? bytes_for_writes(rs) - needed : 0;
}

/* Returns true if a flush may leave less than half of the reserve, or its margin. One without space stops the node.
 * Memtables count twice, because the log takes whole segments in advance, and frees none before their flush.
 * The memory engine has no levels, and reports all its rows as memtables. */
static bool lacks_room_to_flush(const struct region_store *rs, const struct engine_stats *engine)
{
    uint64_t half = reserve_bytes(rs) / 2, left = half > FLUSH_MARGIN ? half : FLUSH_MARGIN;
    return engine->levels > 0 && reserve_bytes(rs) > 0 &&
           bytes_for_writes(rs) < 2 * engine->memtable_bytes + left;
}

void region_disk_space_logged(struct region_store *rs, size_t bytes)
{
    rs->maintenance.taken_bytes += 3 * bytes; /* once in the log, and twice as memtables */
    if (lacks_room_to_flush(rs, &rs->stats.storage.engine))
        set_disk_full(rs, true);
}

void region_disk_space_exhausted(struct region_store *rs)
{
    note_no_room(rs);
    if (rs->maintenance.changes_bytes == 0 && storage_changes_stats(rs->store).disk_bytes == 0)
        set_disk_full(rs, true);
}

bool region_disk_space_has_half_reserve(const struct region_store *rs)
{
    return !rs->preallocation.no_room && bytes_for_writes(rs) >= reserve_bytes(rs) / 2 &&
           !lacks_room_to_flush(rs, &rs->stats.storage.engine);
}

/* Updates the free disk space, and whether writes are refused because of it. */
static void update_disk(struct region_store *rs)
{
    const struct engine_stats *engine = &rs->maintenance.storage.engine;
    /* A segment may have failed for the space of changes, even if they are gone by now. */
    bool had_changes =
        rs->maintenance.changes_bytes != 0 || rs->maintenance.measured_changes_bytes != 0;
    rs->stats.disk_available = rs->maintenance.disk_available;
    rs->stats.disk_total = rs->maintenance.disk_total;
    rs->maintenance.changes_bytes = rs->maintenance.measured_changes_bytes;
    rs->maintenance.taken_bytes = 0;
    if (engine->levels > 0) {
        rs->maintenance.taken_bytes = storage_preallocation_bytes(rs->store);
        storage_leave_room(rs->store, engine->memtable_bytes + FLUSH_MARGIN);
    }
    set_disk_full(rs, bytes_for_writes(rs) < reserve_bytes(rs) ||
                          (rs->preallocation.no_room && !had_changes) ||
                          lacks_room_to_flush(rs, engine));
}

/* Called every second, after maintenance_run(): updates the statistics, and does the periodic work of all regions. */
static void maintenance_done(struct env_job *job)
{
    struct region_store *rs = container_of(job, struct region_store, maintenance.job);
    if (rs->maintenance.rc != ERR_OK) {
        region_fail(rs, rs->maintenance.rc, &rs->maintenance.error);
        return;
    }
    if (rs->maintenance.durable_batch > rs->durable_batch)
        rs->durable_batch = rs->maintenance.durable_batch;
    update_disk(rs);
    region_stats_update(rs);
    if (rs->closing)
        return;
    region_change_log_tick(rs, room_for_changes(rs));
    region_log_trim_tick(rs);
    region_heartbeat_find_stores(rs);
    region_offset_check(rs);
    region_merge_tick(rs);
    region_retire_tick(rs);
    region_receive_tick(rs);
    region_snapshot_tick(rs);
    region_fetch_tick(rs);
    region_install_tick(rs);
    region_remove_tick(rs);
    region_confirm_tick(rs);
    region_compare_tick(rs);
    region_load_tick(rs);
    region_kept_sizes_tick(rs);
    region_idle_tick(rs);
    region_apply_drain(rs, ENGINE_BACKLOG_SOME);
    start_preallocation(rs);
    env_timer_start(rs->env, &rs->maintenance.timer, rs->config.limits.maintenance_ms * MS);
}

static void tick_fire(struct env_timer *timer)
{
    struct region_store *rs = container_of(timer, struct region_store, maintenance.timer);
    env_work(rs->lanes.log, &rs->maintenance.job);
}

void region_maintenance_start(struct region_store *rs)
{
    rs->maintenance.job = (struct env_job){ .run = maintenance_run, .done = maintenance_done };
    rs->preallocation.job = (struct env_job){ .run = preallocate_run, .done = preallocate_done };
    rs->maintenance.timer.fire = tick_fire;
    env_timer_start(rs->env, &rs->maintenance.timer, 0);
}

void region_maintenance_stop(struct region_store *rs)
{
    env_timer_stop(rs->env, &rs->maintenance.timer);
}
