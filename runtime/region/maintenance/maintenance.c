/* The store's periodic work. Every second:
 *
 *   1. LOG lane      storage_maintain(); measures the free disk space; gets the statistics of log and engine
 *   2. loop thread   sets or lifts DISK_FULL, updates the statistics, and does the periodic work of all regions
 *   3. BULK lane     frees the space of deleted rows, and creates log segments in advance; the next second does not
 *                    wait for this step
 *
 * While writes wait for disk space, these steps also run in between, without the work of the regions. */
#include "region_int.h"

#include "base/container.h"
#include "base/duration.h"
#include "storage/disk_account.h"
#include "storage/rows.h"

#define HURRY_NS (200 * MS)

/* Runs in the LOG lane every second: maintains the store, and measures the free disk space. maintenance_done() uses the
 * results. */
static void maintenance_run(struct env_job *job)
{
    struct region_store *rs = container_of(job, struct region_store, maintenance.job);
    rs->maintenance.rc = storage_maintain(rs->store, &rs->maintenance.error);
    if (rs->maintenance.rc == ERR_OK)
        rs->maintenance.rc = storage_durable_batch(rs->store, &rs->maintenance.durable_batch,
                                                   &rs->maintenance.error);
    /* First, so that a file of changes that is deleted meanwhile counts in at least one figure. */
    rs->maintenance.changes_bytes = storage_changes_stats(rs->store).disk_bytes;
    storage_stats(rs->store, &rs->maintenance.storage);
    const struct engine_stats *engine = &rs->maintenance.storage.engine;
    struct disk_measurement disk = { .unflushed = engine->unflushed_bytes,
                                     .reserve_percent = rs->config.disk_reserve_percent,
                                     .has_compactions = engine->levels > 0 };
    if (env_disk_free(rs->env, rs->config.path, &disk.available, &disk.total, NULL) != ERR_OK)
        disk.total = 0; /* unknown */
    disk_account_measured(storage_account(rs->store), &disk);
}

static void preallocate_run(struct env_job *job)
{
    struct region_store *rs = container_of(job, struct region_store, preallocation.job);
    storage_reclaim(rs->store, rs->preallocation.disk_full);
    rs->preallocation.rc = storage_preallocate(rs->store, &rs->preallocation.error);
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
        region_disk_space_note_no_room(rs);
}

static void start_preallocation(struct region_store *rs, bool is_short)
{
    if (rs->preallocation.running)
        return;
    rs->preallocation.running = true;
    rs->preallocation.disk_full = is_short;
    env_work(rs->lanes.bulk, &rs->preallocation.job);
}

static void start_timer(struct region_store *rs, bool hurries)
{
    struct region_maintenance *m = &rs->maintenance;
    uint64_t now = env_now(rs->env), left = m->due_ns > now ? m->due_ns - now : 0;
    m->is_extra = hurries && left > HURRY_NS;
    env_timer_start(rs->env, &m->timer, m->is_extra ? HURRY_NS : left);
}

void region_maintenance_hurry(struct region_store *rs)
{
    struct region_maintenance *m = &rs->maintenance;
    m->has_waiters = true;
    if (!m->is_extra && env_timer_active(&m->timer))
        start_timer(rs, /* hurries */ true);
}

static void tick_regions(struct region_store *rs)
{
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
}

/* Called after maintenance_run(): updates the statistics, and does the periodic work of all regions. */
static void maintenance_done(struct env_job *job)
{
    struct region_store *rs = container_of(job, struct region_store, maintenance.job);
    struct region_maintenance *m = &rs->maintenance;
    if (m->rc != ERR_OK) {
        region_fail(rs, m->rc, &m->error);
        return;
    }
    if (m->durable_batch > rs->durable_batch)
        rs->durable_batch = m->durable_batch;
    region_disk_space_update(rs);
    if (!m->is_extra)
        region_stats_update(rs);
    if (rs->closing)
        return;
    region_change_log_tick(rs, region_disk_space_for_changes(rs));
    if (!m->is_extra) {
        tick_regions(rs);
        region_leftovers_tick(rs);
        m->disk.small_bytes = 0;
        m->due_ns = env_now(rs->env) + rs->config.limits.maintenance_ms * MS;
    }
    region_apply_drain(rs, ENGINE_BACKLOG_SOME);
    start_preallocation(rs, /* is_short */ rs->stats.disk_full || m->has_waiters);
    start_timer(rs, m->has_waiters ||
                        (rs->stats.disk_full && storage_account(rs->store)->idle_looks == 0));
    m->has_waiters = false;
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
