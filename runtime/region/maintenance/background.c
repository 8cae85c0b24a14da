/* Connects the governor to the store. */
#include "region/background.h"

#include "base/duration.h"
#include "base/u64.h"
#include "region_int.h"
#include "storage/rows.h"

#define PAUSE_MAX_NS (100 * MS)

static struct governor_requests requests(uint64_t count, uint64_t us)
{
    return (struct governor_requests){ (int64_t)count, (int64_t)us };
}

void region_background_tick(struct region_store *rs)
{
    struct env_budget *budget = storage_budget(rs->store);
    struct region_maintenance *m = &rs->maintenance;
    const struct region_stats *s = &rs->stats;
    const struct governor_input now = {
        .requests = { [GOVERNOR_WRITES] = requests(s->write_us.count, s->write_us.sum),
                      [GOVERNOR_GETS] =
                          requests(rs->lanes.gets.ended, rs->lanes.gets.busy_ns / 1000),
                      [GOVERNOR_SYNCS] = requests(s->sync_us.count, s->sync_us.sum) },
        .own_writes = m->background_writes,
        .others_write = m->activity.others_write,
        .worked_ns = budget->worked_ns,
        .disk_full = s->disk_full,
    };
    budget->slowdown = governor_step(&m->governor, &now);
    m->last_activity = m->activity;
    m->activity = (struct region_background_activity){ 0 };
}

void region_background_report(struct region_store *rs, struct region_store_status *status)
{
    status->slowdown = storage_budget(rs->store)->slowdown;
    status->debt = rs->stats.storage.engine.debt;
    status->background_writes =
        rs->maintenance.activity.writes || rs->maintenance.last_activity.writes;
}

void region_background_received(struct region_store *rs, const struct region_store_status *status)
{
    struct region_background_activity *activity = &rs->maintenance.activity;
    activity->others_slowdown = u64_max(activity->others_slowdown, status->slowdown);
    activity->others_write |= status->background_writes;
}

unsigned region_background_slowdown(struct region_store *rs, unsigned most)
{
    const struct region_maintenance *m = &rs->maintenance;
    uint64_t others = /* a full disk needs the space that this work frees */
        rs->stats.disk_full
            ? 1
            : u64_max(m->activity.others_slowdown, m->last_activity.others_slowdown);
    return (unsigned)u64_max(env_budget_slowdown(storage_budget(rs->store), most),
                             others < most ? others : most);
}

static uint64_t count_step(struct region_store *rs, uint64_t took_ns, uint64_t pause_ns)
{
    storage_budget(rs->store)->worked_ns += took_ns;
    rs->maintenance.activity.writes = true;
    return pause_ns < PAUSE_MAX_NS ? pause_ns : PAUSE_MAX_NS;
}

uint64_t region_background_worked(struct region_store *rs, uint64_t took_ns)
{
    return count_step(rs, took_ns,
                      took_ns * (region_background_slowdown(rs, ENV_SLOWDOWN_URGENT) - 1));
}

/* Even without a slowdown there is a pause: a leader does not wait until followers have applied a write, so the slowest
 * store would fall ever further behind, and with it the regions that it leads. */
uint64_t region_background_written(struct region_store *rs, const struct region_write *w,
                                   unsigned slowdown)
{
    uint64_t took = env_now(rs->env) - w->began;
    rs->maintenance.background_writes.count++;
    rs->maintenance.background_writes.us += (int64_t)(took / 1000);
    return count_step(rs, took, slowdown > 1 ? took * (slowdown - 1) : took / 3);
}
