/* Chooses all random properties of a run: limits, delays and rates. Each random number is drawn in a statement of its
 * own, because compilers evaluate the parts of an initializer in different orders. */
#include "storm_int.h"

#include "region/meta.h"
#include "sim_storm/limits.h"
#include "sim_txn/load.h"
#include "txn/step.h"

uint64_t storm_random(struct storm *s, uint64_t lo, uint64_t hi)
{
    return prng_range(&s->prng, lo, hi);
}

uint64_t storm_random_scaled(struct storm *s, uint64_t lo, uint64_t hi)
{
    return limits_random(&s->prng, lo, hi);
}

bool storm_chance(struct storm *s, uint32_t per_million)
{
    return prng_below(&s->prng, 1000000) < per_million;
}

/* Returns a random number from [lo, hi] with the probability `per_million`, else 0. In most fields 0 switches a feature
 * off, or stands for its default. */
static uint64_t random_or_zero(struct storm *s, uint32_t per_million, uint64_t lo, uint64_t hi)
{
    return storm_chance(s, per_million) ? storm_random_scaled(s, lo, hi) : 0;
}

void storm_draw_storage(struct storm *s, struct storage_config *ret)
{
    ret->path = "/store";
    ret->engine = invariants_engine(s->invariants);
    ret->sessions_max = s->draw.sessions_max;
    ret->engine_config.memtable_bytes = storm_random_scaled(s, 1 << 10, 1 << 20);
    /* most segments are small, because filling large ones takes the simulator much time */
    bool large = storm_chance(s, 10 * PERCENT);
    ret->segment_bytes = storm_random_scaled(s, 64 << 10, large ? 1 << 20 : 128 << 10);
    if (ret->segment_bytes <
        TXN_RESULT_MAX + (8 << 10)) /* as any real one, it has room for a result */
        ret->segment_bytes = TXN_RESULT_MAX + (8 << 10);
    /* a generator of its own, so that all other choices of the seed stay the same */
    struct prng p = prng_fork(&s->prng, /* stream */ 0);
    ret->engine_config.block_cache_bytes = limits_random(&p, 256, 256 << 10);
    ret->step_value_bytes = (uint32_t)limits_random(&p, 1, 4096);
    ret->has_other_replicas = region_meta_has_other_replicas;
    ret->spare_segments = prng_chance(&p, 3, 4) ? 1 : 2;
    if (s->draw.region.limits.ready_max != 0) /* the run has small limits */
        limits_draw_storage(&p, &ret->limits);
    ret->limits.salvages_max = UINT32_MAX;
}

/* Draws the options of the region layer. */
static void draw_region(struct storm *s, struct region_config *ret)
{
    /* false: the limits are the defaults of the product */
    bool small = storm_chance(s, 70 * PERCENT);
    ret->path = "/store";
    struct prng p = prng_fork(&s->prng, /* stream */ 0);
    ret->without_leases = s->seed % 5 != 0;
    ret->busy_backoff_ms = 20;
    ret->samples = (uint32_t)limits_random(&p, 1, 16);
    ret->max_offset_ms = 500;
    ret->disk_reserve_percent = (uint32_t)storm_random(s, 0, 5);
    ret->hlc_window_ms = (uint32_t)limits_random(&p, 125, 500);
    ret->changes_buffer_bytes = limits_random(&p, 1 << 10, 256 << 10);
    ret->changes_disk_bytes = limits_random(&p, 1 << 10, 16 << 20);
    ret->uncommitted_bytes_max = small ? storm_random_scaled(s, 64 << 10, 16 << 20) : 16 << 20;
    ret->uncommitted_max = small ? (uint32_t)storm_random_scaled(s, 10, 10000) : 10000;
    ret->reads_max = small ? (uint32_t)storm_random_scaled(s, 2, 1000) : 1000;
    ret->apply_inline_bytes = (uint32_t)random_or_zero(s, 60 * PERCENT, 64, 64 << 10);
    ret->tick_ms = (uint32_t)storm_random_scaled(s, 20, 100);
    ret->election_ticks = (uint32_t)storm_random(s, 5, 15);
    /* At least 2, if the election timeout allows it: a leader that sends heartbeats in every tick never hibernates. */
    ret->heartbeat_ticks =
        (uint32_t)storm_random(s, ret->election_ticks < 6 ? 1 : 2, ret->election_ticks / 3);
    ret->cache_bytes = small ? random_or_zero(s, 50 * PERCENT, 1, 64 << 10) : 0;
    ret->behind_max = random_or_zero(s, 75 * PERCENT, 2, 100);
    ret->copy_bytes_per_s = random_or_zero(s, 50 * PERCENT, 4 << 10, 64 << 20);
    if (small)
        limits_draw(&s->prng, &ret->limits);
    /* A comparison of replicas wakes them. So some runs have no comparisons, and regions hibernate for longer. */
    ret->limits.compare_s = storm_chance(s, 75 * PERCENT) ? 1 : 0;
    ret->limits.compare_timeout_s = 2;
    /* Large values need high limits. Otherwise a write might exceed the limit for uncommitted bytes, and
     * snapshots would take too long. */
    if (s->draw.value_max > 4 << 10) {
        ret->uncommitted_bytes_max = 16 << 20;
        ret->copy_bytes_per_s = 0;
    }
}

/* Draws how slow messages, lanes and disks are. */
static void draw_delays(struct storm *s)
{
    struct storm_draw *d = &s->draw;
    d->wire.delay_max_ns = storm_random_scaled(s, MS / 5, 50 * MS);
    d->wire.tail_ppm = (uint32_t)random_or_zero(s, 50 * PERCENT, 100, 30000);
    d->wire.tail_max_ns = storm_random_scaled(s, 20 * MS, 3 * SECOND);
    d->wire.loss_ppm = (uint32_t)random_or_zero(s, 50 * PERCENT, 100, 100000);
    d->wire.held_ppm = (uint32_t)random_or_zero(s, 50 * PERCENT, 1000, 300000);
    d->wire.in_order = storm_chance(s, 75 * PERCENT);
    for (unsigned i = 0; i < STORM_LANES; i++) {
        bool log = i == ENV_LANE_LOG; /* elections need the log, so its delays are shorter */
        d->lanes[i].late_ppm = (uint32_t)random_or_zero(s, 50 * PERCENT, 1000, 300000);
        d->lanes[i].late_max_ns = storm_random_scaled(s, MS, log ? 300 * MS : 4 * SECOND);
        d->lanes[i].job_min_ns = 1000;
        d->lanes[i].job_max_ns = MS / 20;
        if (storm_chance(s, 50 * PERCENT))
            d->lanes[i].job_max_ns = storm_random_scaled(s, MS / 10, log ? 10 * MS : 100 * MS);
        d->lanes[i].lasting = storm_chance(s, 20 * PERCENT);
    }
    d->disk_stall_ppm = (uint32_t)random_or_zero(s, 25 * PERCENT, 10, 3000);
    d->disk_stall_ns = storm_random_scaled(s, 10 * MS, 3 * SECOND);
}

/* Makes the receiver of a snapshot work on each part for a little longer than five election timeouts. A sender that
 * gets no request in that time gives up the snapshot. So the receiver must send extra requests to keep the snapshot
 * alive. Parts are large, so that a snapshot has few of them and still arrives in time. */
static void draw_slow_snapshots(struct storm *s)
{
    struct storm_draw *d = &s->draw;
    uint64_t bytes = 2 * d->keys * (d->value_max / 2 + 50); /* roughly the size of all rows */
    d->region.tick_ms = 20;
    d->region.election_ticks = 5;
    d->region.heartbeat_ticks = 1;
    d->region.copy_bytes_per_s = 0;
    d->region.limits.part_bytes = bytes / storm_random(s, 8, 24);
    d->regions_max = 3;
    /* Writes to region 1 must be rare. It keeps old versions of its rows for hours, so after many writes its snapshot
     * would take minutes. */
    if (d->system_write_every_ns != 0)
        d->system_write_every_ns = 2 * SECOND;
    d->wire.delay_max_ns = 5 * MS; /* must be well below the short election timeout */
    d->lanes[ENV_LANE_LOG].job_max_ns = MS;
    d->lanes[ENV_LANE_BULK].job_min_ns = 520 * MS;
    d->lanes[ENV_LANE_BULK].job_max_ns = 600 * MS;
    d->lanes[ENV_LANE_BULK].lasting = true;
}

/* Chooses how often scenes are played: sequences of events that random steps rarely cause (scene.c). Most runs have no
 * scenes. In the others nine of ten scenes are of one kind: a member that is late, or a leader that is replaced. */
static void draw_scenes(struct storm *s)
{
    struct region_config *region = &s->draw.region;
    s->draw.scene_every_ns = random_or_zero(s, 35 * PERCENT, SECOND, 20 * SECOND);
    if (s->draw.scene_every_ns == 0)
        return;
    s->draw.late_ppm = storm_chance(s, 50 * PERCENT) ? 900000 : 100000;
    region->behind_max = storm_random_scaled(s, 2, 100);
    /* sometimes log entries that were read back from the disk stay in memory for long */
    if (storm_chance(s, 50 * PERCENT)) {
        region->limits.window_ticks = 1000;
        region->limits.window_max = 4096;
        region->limits.window_bytes = 4 << 20;
    }
}

/* Draws how often each kind of fault occurs, and how long faults last. */
static void draw_faults(struct storm *s)
{
    static const uint64_t every_min_ms[STORM_FAULTS] = {
        [STORM_CRASH] = 300,   [STORM_CRASH_AT_EFFECT] = 300, [STORM_STOP] = 2000,
        [STORM_FREEZE] = 300,  [STORM_STALL] = 100,           [STORM_CUT] = 300,
        [STORM_ISOLATE] = 500, [STORM_DISK_FULL] = 1000,      [STORM_DISK_ERROR] = 2000,
        [STORM_CLOCK] = 1000,  [STORM_CRASH_ALL] = 5000,
    };
    /* In some runs faults occur only soon after a change of a region has begun, not at any other time. Then there are
     * fewer faults, so more changes succeed: above all merges, for which all members must be up. */
    bool only_aimed = storm_chance(s, 40 * PERCENT);
    for (unsigned i = 0; i < STORM_FAULTS; i++) {
        uint64_t every =
            random_or_zero(s, 60 * PERCENT, every_min_ms[i] * MS, every_min_ms[i] * 30 * MS);
        s->draw.fault_every_ns[i] = only_aimed ? 0 : every;
    }
    s->draw.aim_ppm = (uint32_t)storm_random(s, only_aimed ? 500000 : 0, 900000);
    s->draw.fault_max_ns = storm_random_scaled(s, 100 * MS, 10 * SECOND);
    s->draw.down_max_ns = storm_random_scaled(s, 20 * MS, 8 * SECOND);
    s->draw.away_ppm = (uint32_t)random_or_zero(s, 50 * PERCENT, 10000, 300000);
}

/* Draws how often a store is paused, transfers all its leaderships, or gets other limits. */
static void draw_services(struct storm *s)
{
    static const uint64_t every_min_ms[STORM_SERVICES] = {
        [STORM_PAUSE] = 50, [STORM_TRANSFER_ALL] = 500, [STORM_CHANGE_LIMITS] = 200
    };
    for (unsigned i = 0; i < STORM_SERVICES; i++)
        s->draw.service_every_ns[i] =
            random_or_zero(s, 60 * PERCENT, every_min_ms[i] * MS, every_min_ms[i] * 30 * MS);
}

/* Makes the run damage snapshot files (damage.c). Its members often need snapshots, and it has scenes about them. */
static void draw_damage(struct storm *s)
{
    struct storm_draw *d = &s->draw;
    d->damaged_store = storm_random(s, 1, d->stores);
    d->damage_ppm = (uint32_t)storm_random(s, 500000, 1000000);
    d->region.behind_max = storm_random_scaled(s, 2, 10);
    d->scene_every_ns = storm_random(s, 6 * SECOND, 18 * SECOND);
    storm_trace(s, "draw", "snapshot files of s%u are damaged", (unsigned)d->damaged_store);
}

/* Makes the appends with which a member catches up too large for one write of its log. For that, values are large, and
 * the limits for appends have their defaults (0). The scenes of the run let members fall behind and catch up. */
static void draw_backlogs(struct storm *s)
{
    struct storm_draw *d = &s->draw;
    struct region_limits *limits = &d->region.limits;
    d->backlogs = true;
    d->value_max = 4 << 10;
    d->length_ns /= 2; /* large values take the simulator more time */
    d->scene_every_ns = storm_random(s, 3 * SECOND, 9 * SECOND);
    d->region.cache_bytes = 0;
    limits->append_bytes = limits->appends_max = limits->window_max = 0;
    limits->window_bytes = 0;
    limits->window_ticks = 1000;
}

static void limit(uint64_t *ns, uint64_t max_ns)
{
    *ns = *ns < max_ns ? *ns : max_ns;
}

/* Makes faults short and stores fast. A transaction needs several regions at once, so otherwise few would commit. */
static void draw_short_faults(struct storm *s)
{
    struct storm_draw *d = &s->draw;
    d->region.tick_ms = 20;
    limit(&d->wire.delay_max_ns, 2 * MS);
    limit(&d->wire.tail_max_ns, 200 * MS);
    d->wire.loss_ppm /= 20;
    d->wire.tail_ppm /= 4;
    for (unsigned i = 0; i < STORM_LANES; i++) {
        d->lanes[i].late_ppm /= 10;
        limit(&d->lanes[i].late_max_ns, 100 * MS);
        limit(&d->lanes[i].job_max_ns, 2 * MS);
    }
    limit(&d->disk_stall_ns, 200 * MS);
    for (unsigned i = 0; i < STORM_FAULTS; i++)
        d->fault_every_ns[i] *= 4;
    for (unsigned i = 0; i < STORM_SERVICES; i++)
        d->service_every_ns[i] *= 4;
    d->aim_ppm /= 4;
    d->away_ppm = 0;
    limit(&d->fault_max_ns, 500 * MS);
    limit(&d->down_max_ns, 500 * MS);
    d->scene_every_ns = 0;
    d->region.copy_bytes_per_s = 0;
    d->txn.timeout_max_ns = SECOND;
}

/* Gives the run transactions and watches. They replace most other requests, so that the run takes no longer. */
static void draw_transactions(struct storm *s)
{
    struct storm_draw *d = &s->draw;
    d->txn.clients = (unsigned)storm_random(s, 3, SIM_TXN_CLIENTS_MAX);
    d->txn.watchers = (unsigned)storm_random(s, 1, SIM_TXN_WATCHERS_MAX);
    d->txn.values = (unsigned)storm_random(s, 0, 3);
    d->txn.retention_s = (uint32_t)storm_random_scaled(s, 1, 8);
    if (s->seed / 7 % 3 != 2) {
        d->txn.history_s =
            (uint32_t)storm_random(s, 1 + d->txn.retention_s / 2, d->txn.retention_s);
        d->txn.readers = (unsigned)storm_random(s, 1, SIM_TXN_READERS_MAX);
        d->txn.switches_history = s->seed / 21 % 3 == 1;
    }
    if ((d->txn.history_s == 0 || d->txn.switches_history) && s->seed % 4 != 0) /* more hints */
        d->region.limits.busy_entries = d->region.limits.previous_ticks = 1;
    d->txn.think_max_ns = storm_random_scaled(s, 2 * MS, 30 * MS);
    d->txn.watch_page_bytes = (uint32_t)storm_random_scaled(s, 16, 4096);
    d->txn.timeout_max_ns = 5 * SECOND;
    d->txn.sweep_max_ms = s->is_short ? (uint32_t)storm_random_scaled(s, 12, 400) : 1000;
    if (s->seed / 7 % 4 != 3) { /* they take the places of some of the clients */
        d->txn.callers = (unsigned)storm_random(s, 3, SIM_TXN_CLIENTS_MAX);
        d->txn.clients = (unsigned)storm_random(s, 1, 1 + d->txn.clients / 2);
    }
    if (storm_chance(s, 85 * PERCENT) || s->is_short)
        draw_short_faults(s);
    d->clients = 3;
    d->think_max_ns = SECOND;
    d->exactly_once_every_ns = 0; /* it does not expect that a region forgets a client */
    d->sessions_max = (uint32_t)random_or_zero(s, 75 * PERCENT, 2, 128);
    d->system_write_every_ns *= 10;
}

static void draw_long(struct storm *s)
{
    if (s->seed % 10 == 1) /* derived from the seed, like `single_replicas` */
        draw_backlogs(s);
    if (storm_chance(s, 6 * PERCENT))
        draw_slow_snapshots(s);
    else if (s->seed % 7 < 2) /* with their records of clients, slow snapshots take too long */
        draw_transactions(s);
    if (s->seed % 5 ==
        2) /* derived from the seed, like `single_replicas`, and never together with it */
        draw_damage(s);
}

/* Chooses the load of a short run. Each feature is in only some of them. More clients would mostly wait for locks. */
static void draw_short_load(struct storm *s)
{
    struct storm_draw *d = &s->draw;
    d->txn.callers = storm_chance(s, 50 * PERCENT) ? (unsigned)storm_random(s, 3, 6) : 0;
    d->txn.clients = (unsigned)(d->txn.callers > 0 ? storm_random(s, 1, 2) : storm_random(s, 3, 6));
    d->txn.think_max_ns = storm_random_scaled(s, 4 * MS, 16 * MS);
    d->txn.watchers =
        storm_chance(s, 55 * PERCENT) ? (unsigned)storm_random(s, 2, SIM_TXN_WATCHERS_MAX) : 0;
    if (d->txn.readers > 0)
        d->txn.readers = storm_chance(s, 75 * PERCENT) ? SIM_TXN_READERS_MAX : 0;
    if (storm_chance(s, 75 * PERCENT))
        d->system_write_every_ns = 0;
    d->value_max = 64;
}

/* Most faults and changes of a short run are aimed (aim.c). The others are rare, and outages end soon. */
static void draw_short(struct storm *s)
{
    struct storm_draw *d = &s->draw;
    draw_transactions(s);
    draw_short_load(s);
    d->length_ns = storm_random(s, 3 * SECOND, 8 * SECOND);
    d->loses_a_store = d->unfit_stores = d->starts_ahead = false;
    for (unsigned i = 0; i < STORM_MOMENTS; i++)
        d->aim.moment_ppm[i] = (uint32_t)random_or_zero(s, 85 * PERCENT, 250000, 1000000);
    d->aim.faults = (unsigned)storm_random(s, 1, (2u << STORM_DISK_ERROR) - 1);
    d->aim.fault_ppm = (uint32_t)storm_random_scaled(s, 2000, 60000);
    d->aim.change_ppm = (uint32_t)storm_random_scaled(s, 100000, 800000);
    d->aim.unanswered_ppm = (uint32_t)random_or_zero(s, 75 * PERCENT, 10000, 100000);
    /* The whole namespace is split and merged in turn, so no other region makes up for a mistake in these two. */
    if (storm_chance(s, d->txn.readers > 0 ? 50 * PERCENT : 10 * PERCENT))
        d->regions_max = 2;
    d->aim_ppm = 0;
    d->change_every_ns = SECOND;
    d->wire.tail_ppm /= 10;
    d->wire.loss_ppm /= 10;
    d->disk_stall_ppm /= 10;
    for (unsigned i = 0; i < STORM_LANES; i++)
        d->lanes[i].late_ppm /= 10;
    if (d->txn.readers > 0) { /* members soon need a copy, whose history has several parts */
        d->region.behind_max = storm_random_scaled(s, 2, 30);
        d->region.limits.part_bytes = storm_random_scaled(s, 128, 1024);
    }
    /* With a step every second, most merges would time out, and keep their regions fenced for half of the run. */
    d->region.limits.maintenance_ms = (uint32_t)storm_random_scaled(s, 40, 400);
    d->region.election_ticks = (uint32_t)storm_random(s, 5, 7);
    d->region.heartbeat_ticks = d->region.election_ticks / 3;
    limit(&d->fault_max_ns, 300 * MS);
    limit(&d->down_max_ns, 100 * MS);
}

/* Two long runs in eleven have two distant zones. A round trip takes up to a fifth of the election timeout. */
static void draw_distance(struct storm *s)
{
    struct storm_draw *d = &s->draw;
    if (s->is_short || s->seed % 11 < 9)
        return;
    d->wire.far_ns = storm_random(s, MS, d->region.tick_ms * d->region.election_ticks * MS / 10);
    d->wire.bytes_per_s = random_or_zero(s, 50 * PERCENT, 1000000, 100000000);
    storm_trace(s, "draw", "two zones, %.1f ms one way, %llu bytes/s", (double)d->wire.far_ns / 1e6,
                (unsigned long long)d->wire.bytes_per_s);
}

/* One run in five damages engines, unless it loses a store. It has no other fault that costs a replica its rows. */
static void draw_bad_blocks(struct storm *s)
{
    if (s->seed % 5 == 3 && !s->draw.loses_a_store)
        s->draw.bad_block_every_ns = storm_random_scaled(s, 30 * MS, SECOND);
}

void storm_draw(struct storm *s)
{
    struct storm_draw *d = &s->draw;
    d->stores = (unsigned)storm_random(s, STORM_FIRST_STORES, STORM_STORES_MAX);
    if (s->is_short && storm_chance(s, 60 * PERCENT))
        d->stores = STORM_FIRST_STORES;
    d->moves = d->stores > STORM_FIRST_STORES;
    d->loses_a_store = d->moves && storm_chance(s, 40 * PERCENT);
    /* derived from the seed, not drawn: another random number would change all later choices of every seed */
    d->single_replicas = !d->loses_a_store && s->seed % 5 == 4;
    d->starts_ahead = d->single_replicas && s->seed % 100 == 4;
    d->unfit_stores = !d->loses_a_store && s->seed % 4 == 3;
    d->keys = (unsigned)storm_random(s, 12, STORM_KEYS_MAX);
    d->clients = (unsigned)storm_random(s, 3, STORM_CLIENTS_MAX);
    d->regions_max = (unsigned)storm_random(s, 3, 9);
    /* some values are larger than the smallest log segments */
    bool large = storm_chance(s, 5 * PERCENT);
    d->value_max = (uint32_t)storm_random_scaled(s, 16, large ? 256 << 10 : 4 << 10);
    d->think_max_ns = storm_random_scaled(s, 2 * MS, 60 * MS);
    d->exactly_once_every_ns = random_or_zero(s, 70 * PERCENT, MS, 100 * MS);
    d->system_write_every_ns = random_or_zero(s, 70 * PERCENT, 2 * MS, 200 * MS);
    d->other_keys_every_ns = random_or_zero(s, 60 * PERCENT, SECOND, 20 * SECOND);
    d->change_every_ns = storm_random_scaled(s, 8 * MS, 300 * MS);
    d->towards_goal_ppm = (uint32_t)storm_random(s, 200000, 700000);
    d->length_ns = storm_random(s, 15, 60) * SECOND;
    draw_region(s, &d->region);
    /* With the default limits a removed replica may hibernate for an hour, which is longer than a run. */
    d->unaided = d->region.limits.asleep_ticks != 0 && s->seed % 3 != 0;
    /* Two hanging stores can use three slots for snapshots (region/snapshot/send.c), and a fit store needs another one.
     * The product always has four. */
    if (d->unfit_stores)
        d->region.limits.snapshots_out = 0; /* the default */
    draw_delays(s);
    draw_faults(s);
    draw_services(s);
    draw_scenes(s);
    (s->is_short ? draw_short : draw_long)(s);
    draw_distance(s);
    draw_bad_blocks(s);
    storm_trace(s, "draw",
                "%u stores, %u clients, %u keys; tick %u ms, election %u, heartbeat %u; "
                "message delay up to %.1f ms, lost %u ppm%s; %s limits",
                d->stores, d->clients, d->keys, d->region.tick_ms, d->region.election_ticks,
                d->region.heartbeat_ticks, (double)d->wire.delay_max_ns / 1e6, d->wire.loss_ppm,
                d->wire.in_order ? "" : ", out of order",
                d->region.limits.ready_max != 0 ? "small" : "default");
}
