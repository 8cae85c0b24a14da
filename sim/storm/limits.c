#include "sim_storm/limits.h"

#include "config/config.h"

uint64_t limits_random(struct prng *prng, uint64_t lo, uint64_t hi)
{
    uint64_t top = lo;
    unsigned doublings = 0;
    while (top < hi) {
        top *= 2;
        doublings++;
    }
    uint64_t from = lo << prng_range(prng, 0, doublings > 0 ? doublings - 1 : 0);
    return prng_range(prng, from, from * 2 < hi ? from * 2 : hi);
}

/* Leaves the default in one case of four. */
static void draw(struct prng *prng, uint32_t *limit, uint32_t lo, uint32_t hi)
{
    if (prng_chance(prng, 3, 4))
        *limit = (uint32_t)limits_random(prng, lo, hi);
}

void limits_draw(struct prng *prng, struct region_limits *ret)
{
    ret->ready_max = (uint32_t)limits_random(prng, 1, 16);
    ret->keep_max = (uint32_t)limits_random(prng, 1, 256);
    ret->keep_bytes = limits_random(prng, 16, 1 << 20);
    ret->window_max = (uint32_t)limits_random(prng, 1, 4096);
    ret->window_bytes = limits_random(prng, 64, 4 << 20);
    ret->window_ticks = (uint32_t)limits_random(prng, 1, 1000);
    ret->snapshots_out = (uint32_t)prng_range(prng, 1, 4);
    ret->snapshots_in = (uint32_t)prng_range(prng, 1, LIMITS_SNAPSHOTS_IN_MAX);
    ret->part_bytes = limits_random(prng, 64, 1 << 20);
    ret->apply_turn_bytes = limits_random(prng, 16, 4 << 20);
    ret->apply_bytes = limits_random(prng, 64, 16 << 20);
    ret->append_bytes = (uint32_t)limits_random(prng, 64, 1 << 20);
    ret->appends_max = (uint32_t)limits_random(prng, 1, 256);
    ret->quiet_ticks = (uint32_t)limits_random(prng, 5, 50);
    /* a generator of its own, so that all later choices of a seed stay the same when a limit is added */
    struct prng p = prng_fork(prng, /* stream */ 0);
    ret->asleep_ticks = (uint32_t)prng_range(&p, 10, 30) * ret->quiet_ticks;
    ret->busy_entries = (uint32_t)limits_random(&p, 1, 32);
    ret->announce_bytes = (uint32_t)limits_random(&p, 64, 1 << 20);
    draw(&p, &ret->first_inflight_bytes, 64, 64 << 10);
    draw(&p, &ret->batch_bytes, 256, 64 << 10);
    draw(&p, &ret->caught_up_entries, 1, 256);
    draw(&p, &ret->beside_sync_bytes, 16, 4096);
    draw(&p, &ret->growth_bytes, 256, 256 << 10);
    draw(&p, &ret->campaigns, 1, 4);
    draw(&p, &ret->link_bytes, 1024, 64 << 10);
    draw(&p, &ret->previous_ticks, 1, 16);
}

void limits_draw_storage(struct prng *prng, struct storage_limits *ret)
{
    draw(prng, &ret->segments_max, 2, 16);
    draw(prng, &ret->refresh_regions, 1, 8);
    draw(prng, &ret->relocate_regions, 1, 4);
    draw(prng, &ret->unapplied_bytes, 64, 256 << 10);
    draw(prng, &ret->read_records, 1, 128);
    draw(prng, &ret->read_ahead_bytes, 4 << 10, 256 << 10);
    draw(prng, &ret->batch_rows, 1, 32);
    draw(prng, &ret->probes, 1, 8);
    draw(prng, &ret->sessions_in_memory, 1, 64);
    draw(prng, &ret->stretch_rows, 1, 8);
    draw(prng, &ret->stretch_bytes, 256, 32 << 10);
    struct prng later = *prng; /* so that the other draws of a seed stay as they are */
    draw(&later, &ret->erase_bytes, 1, 4096);
}

void limits_draw_txn(struct prng *prng, struct txn_limits *ret)
{
    *ret = txn_limits_default;
    draw(prng, &ret->lock_ms, 4, 5000);
    draw(prng, &ret->wait_ms, 20, 4000);
    draw(prng, &ret->stuck_ms, 1, 100);
    draw(prng, &ret->turn_ms, 1, 1000);
    draw(prng, &ret->tries_without_turn, 1, 4);
    draw(prng, &ret->resolving, 1, 4);
    draw(prng, &ret->store_leases, 1, 64);
    draw(prng, &ret->read.tombstones, 1, 4);
    draw(prng, &ret->read.overdue, 1, 4);
    draw(prng, &ret->read.range_rows, 1, 8);
    draw(prng, &ret->read.range_bytes, 16, 1024);
    draw(prng, &ret->sweep.agenda_bytes, 128, 4096);
    draw(prng, &ret->sweep.soon_ms, 10, 30000);
    draw(prng, &ret->sweep.batch_keys, 1, 8);
    draw(prng, &ret->sweep.batch_bytes, 16, 256);
    draw(prng, &ret->sweep.page_bytes, 16, 1024);
    draw(prng, &ret->sweep.busy, 1, 4);
    draw(prng, &ret->sweep.lease_reads, 1, 4);
    draw(prng, &ret->watch.woken_bytes, 16, 1024);
    draw(prng, &ret->watch.extra_rounds, 1, 4);
    struct prng p = prng_fork(prng, /* stream */ 0);
    draw(&p, &ret->call.batch_calls, 1, 64);
    /* Nothing in between: allocations count as instructions, and LuaJIT's differ a little from run to run. */
    ret->call.batch_instructions = prng_chance(&p, 1, 8) ? 1 : UINT32_MAX;
    draw(&p, &ret->call.batch_entry_bytes, 64, 64 << 10);
    draw(&p, &ret->call.batch_memory_bytes, 1 << 10, 1 << 20);
    draw(&p, &ret->call.page_rows, 1, 4);
    draw(&p, &ret->call.conflicts, 1, 4);
    draw(&p, &ret->call.reserve_ms, 4, 1000);
    draw(&p, &ret->call.polls, 1, 16);
    draw(&p, &ret->call.timers, 1, 4);
    draw(&p, &ret->call.retry_ms, 4, 1000);
    draw(&p, &ret->call.worker_jobs, 1, 2);
    draw(&p, &ret->call.gather_ms, 1, 200);
    ret->call.small_instructions = prng_chance(&p, 1, 16) ? 1 : UINT32_MAX;
    if (prng_chance(&p, 1, 2)) { /* else few calls would stay in batches */
        draw(&p, &ret->call.small_reads, 2, 32);
        draw(&p, &ret->call.small_writes, 1, 8);
    }
    draw(&p, &ret->call.kept_bytes, 1, 4096);
    draw(&p, &ret->call.runners, 1, 8);
    ret->call.reserving = 1 + ret->call.runners % 3;
    ret->call.replicas =
        prng_chance(&p, 1, 2) ? (uint32_t)prng_range(&p, 0, 2) : ret->call.replicas;
    draw(&p, &ret->call.claimed_keys, 1, 8);
    draw(&p, &ret->part.ops, 1, 4);
    draw(&p, &ret->part.bytes, 64, 1024);
    draw(&p, &ret->part.listed_bytes, 1, 8);
    draw(&p, &ret->part.ranges, 1, 4);
    draw(&p, &ret->reply.keep_s, 15, 30); /* sim/txn/callers.c relies on the lowest */
    draw(&p, &ret->reply.part_bytes, 128, 4096);
    if (prng_chance(&p, 1, 4))
        draw(&p, &ret->reply.room_kib, 4, 256);
    if (prng_chance(&p, 7, 8)) /* most sorted sets of the load have fewer than ten members */
        ret->call.block_rows = (uint32_t)prng_range(&p, 2, 5);
    if (prng_chance(&p, 3, 4))
        ret->call.worker_jobs = txn_limits_default.call.worker_jobs;
    /* No decision may depend on the size of a Lua state either. So the account is always full, or never. */
    bool is_full = prng_chance(&p, 1, 8);
    ret->call.lua_bytes = is_full ? 1 : UINT32_MAX;
    ret->call.assured_bytes = UINT32_MAX;
    ret->call.lean_bytes = !is_full && prng_chance(&p, 1, 4) ? 1 : UINT32_MAX;
    draw(&p, &ret->call.idle_ms, 2000, 60000);
    draw(&p, &ret->reply.whole_bytes, 16, 1024);
    draw(&p, &ret->sweep.span_rows, 1, 4);
    draw(&p, &ret->starving_ms, 1, 500);
    draw(&p, &ret->reservations, 1, 16);
    draw(&p, &ret->busy_attempts, 1, 2);
    draw(&p, &ret->ride_ms, 1, 100);
}

void limits_draw_procedures(struct prng *prng, struct config *config)
{
    config->procedures.instructions = (uint32_t)limits_random(prng, 150000, 300000);
    config->procedures.memory_bytes = limits_random(prng, 1 << 20, 8 << 20);
    config->procedures.rows = (uint32_t)limits_random(prng, 64, 512);
    config->procedures.waiters = (uint32_t)limits_random(prng, 1, 256);
    config->procedures.threads = (uint32_t)prng_range(prng, 1, 3);
}

void limits_give_time(struct txn_limits *limits)
{
    limits->lock_ms = txn_limits_default.lock_ms;
    limits->step_ms = txn_limits_default.step_ms;
    limits->wait_ms = txn_limits_default.wait_ms;
    limits->call.reserve_ms = txn_limits_default.call.reserve_ms;
    limits->reply.room_kib = txn_limits_default.reply.room_kib;
}
