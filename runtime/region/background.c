/* Connects the governor to the store. */
#include "region/background.h"

#include "base/duration.h"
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
    const struct region_stats *s = &rs->stats;
    const struct governor_input now = {
        .requests = { [GOVERNOR_WRITES] = requests(s->write_us.count, s->write_us.sum),
                      [GOVERNOR_GETS] =
                          requests(rs->lanes.gets.ended, rs->lanes.gets.busy_ns / 1000),
                      [GOVERNOR_SYNCS] = requests(s->sync_us.count, s->sync_us.sum) },
        .own_writes = rs->maintenance.background_writes,
        .worked_ns = budget->worked_ns,
        .disk_full = s->disk_full,
    };
    budget->slowdown = governor_step(&rs->maintenance.governor, &now);
}

unsigned region_background_slowdown(struct region_store *rs, unsigned most)
{
    return env_budget_slowdown(storage_budget(rs->store), most);
}

static uint64_t count_step(struct region_store *rs, uint64_t took_ns, uint64_t pause_ns)
{
    storage_budget(rs->store)->worked_ns += took_ns;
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
    return count_step(rs, took, slowdown > 1 ? took : took / 3);
}
