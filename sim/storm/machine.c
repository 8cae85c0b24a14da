/* Machines. Each runs one store with its regions, on a disk that keeps its data while the machine is down.
 *
 *   up ──crash, or clean stop──> down ──after a random time──> up
 *
 * A crash may also come between two effects of the disk (sim_world/disk.h). */
#include "storm_int.h"

#include <stdlib.h>
#include <string.h>

#include "base/logger.h"
#include "base/must.h"
#include "node/bare.h"
#include "region/confirm.h"
#include "region/meta.h"
#include "sim_world/disk.h"
#include "storage/damage.h"

/* ---- Callbacks of the store ----------------------------------------------------------------- */

/* Returns true if a shortage has made the engine fail; `why` is the text of the error. RocksDB does not survive a
 * shortage, and neither does the memory engine. All other parts of a store must wait until a shortage is over. Even the
 * engine must not take it for damage: the next start accepts no file PANIC. */
static bool engine_lacked_room(const struct storm_machine *m, const char *why)
{
    return m->shortage_until != 0 && strstr(why, "\"/store/db") != NULL;
}

/* Called when the store has failed. Fails the run, unless a disk fault or a crash explains the failure. */
static void store_failed(void *user, err_t rc, const char *why)
{
    struct storm_machine *m = user;
    /* If the disk has a fault, or has had one lately, the failure is expected: storm_machines_update() restarts the
     * store. */
    m->stopped = m->io_errors_until != 0 || engine_lacked_room(m, why) ||
                 storage_has_met_damage(m->storage) || m->may_fail_to_apply;
    m->may_have_panic_file = m->may_have_panic_file || m->io_errors_until != 0;
    if (!m->dead && !m->stopped && !sim_world_crashed(m->world))
        storm_fail(m->storm, "store %llu has failed: %s: %s", (unsigned long long)m->id,
                   err_name(rc), why);
}

static uint64_t log_time(void *user)
{
    return storm_now(((const struct storm_machine *)user)->storm);
}

/* Writes a line of the store's log to the trace, without its time and level. */
static void log_line(void *user, struct bytes line)
{
    const struct storm_machine *m = user;
    char who[8];
    const char *text = memmem(line.data, line.len, "msg=", 4);
    if (text == NULL || m->dead)
        return;
    size_t len = line.len - (size_t)(text - (const char *)line.data) - 1; /* without the newline */
    snprintf(who, sizeof who, "s%u", (unsigned)m->id);
    storm_trace(m->storm, who, "log %.*s", (int)len - 4, text + 4);
}

static void woken(struct env_timer *timer)
{
    (void)timer; /* the timer has no work of its own: it only causes a turn */
}

/* ---- Starting -------------------------------------------------------------------------------- */

void storm_lanes_set(struct storm_machine *m)
{
    const struct storm_draw *d = &m->storm->draw;
    bool calm = m->storm->calm;
    for (unsigned i = 0; i < STORM_LANES; i++) {
        enum env_lane_kind kind = (enum env_lane_kind)i;
        sim_world_set_lane_delay(m->world, kind, calm ? 0 : d->lanes[i].late_ppm,
                                 d->lanes[i].late_max_ns);
        if (calm) /* stalls wait for the next job, so an idle lane may have a minute of them */
            sim_world_cancel_stalls(m->world, kind);
        bool fast = calm && !d->lanes[i].lasting;
        sim_world_set_lane_time(m->world, kind, d->lanes[i].job_min_ns,
                                fast ? MS / 20 : d->lanes[i].job_max_ns);
    }
    sim_disk_set_fault_rate(m->disk, SIM_FAULT_STALL, calm ? 0 : d->disk_stall_ppm);
}

void storm_disk_exhaust(struct storm_machine *m, enum sim_fault kind, uint64_t room, uint64_t ns)
{
    uint64_t available = 0, total = 0;
    struct err e = { 0 };
    m->shortage_until = storm_now(m->storm) + ns;
    m->full_noticed = false;
    if (kind != SIM_FAULT_FULL)
        sim_disk_set_fault_rate(m->disk, kind, 1000000);
    else if (env_disk_free(m->env, "/", &available, &total, &e) == ERR_OK)
        sim_disk_set_capacity(m->disk, total - available + room);
    m->is_full |= kind == SIM_FAULT_FULL;
    storm_copies_lose_room(m);
}

void storm_disk_add_errors(struct storm_machine *m, enum sim_fault kind, uint32_t per_million,
                           uint64_t ns)
{
    sim_disk_set_fault_rate(m->disk, kind, per_million);
    m->io_errors_until = storm_now(m->storm) + ns;
}

void storm_disk_flip_log(struct storm_machine *m, uint64_t ns)
{
    enum { FLIPS = 16 };
    for (uint64_t nth = 1; nth <= FLIPS; nth++)
        sim_disk_plan_fault(m->disk, SIM_FAULT_FLIP, "/wal/", nth);
    m->has_flips = true;
    m->io_errors_until = storm_now(m->storm) + ns;
}

/* No start may meet a wrong bit: in the last batch, it looks like a write that a crash has torn. */
static void end_flips(struct storm_machine *m)
{
    if (m->has_flips)
        sim_disk_cancel_faults(m->disk);
    m->has_flips = false;
}

/* Starts the machine, without its store. */
static void boot(struct storm_machine *m)
{
    m->world = sim_world_add(m->storm->home, m->disk);
    m->env = sim_world_env(m->world);
    storm_clock_boot(m);
    m->dead = false;
    m->memory.bytes = 0;
    m->memory.excesses = 0; /* a store frees entries only after its first measurement */
    storm_lanes_set(m);
}

/* Tells the store which other stores there are, as a node does. */
static void set_others(struct storm_machine *m)
{
    uint64_t others[STORM_STORES_MAX];
    unsigned count = 0;
    for (uint64_t id = 1; id <= m->storm->draw.stores; id++)
        if (id != m->id && count < REGION_OTHERS_MAX)
            others[count++] = id;
    region_store_set_others(m->regions, others, count);
}

/* Claims that stores with odd and even ids are far apart, so that many snapshots come from followers. */
static uint64_t claimed_round_trip(void *user, uint64_t store)
{
    const struct storm_machine *m = user;
    return (m->id + store) % 2 == 0 ? MS : 100 * MS;
}

/* Opens the store with its regions. Returns false if a disk fault or a crash has prevented it. */
static bool open_store(struct storm_machine *m)
{
    struct storm *s = m->storm;
    m->storage = NULL;
    struct region_config config = s->draw.region;
    struct err e = { 0 };
    config.transport = (struct region_transport){ .send = storm_wire_send,
                                                  .round_trip_ns = claimed_round_trip,
                                                  .user = m };
    config.failed = store_failed;
    config.namespaces = storm_sizes_namespaces;
    config.user = m;
    config.behind_max = m->behind_max;
    bool has_errors = m->io_errors_until > storm_now(s),
         has_shortage = m->shortage_until > storm_now(s);
    m->start_was_hindered = m->files.faulty || (m->files.exist && (has_errors || has_shortage));
    m->may_lack_regions = m->may_lack_regions || m->files.damaged;
    m->missing_excused = 0;
    /* After a disk error a store starts only if an administrator accepts the damage. A shortage damages nothing. */
    m->config.accept_panic = m->io_errors_until != 0 || m->may_have_panic_file;
    err_t rc = storage_open(m->env, &m->config, &m->storage, &e);
    /* In place of a node's inquiry: the other stores are intact while one is damaged (bad_blocks.c). */
    if (rc == ERR_UNAVAILABLE && m->is_damaged &&
        (rc = storage_order_salvage(m->env, m->config.path, /* running */ NULL, &e)) == ERR_OK)
        rc = storage_open(m->env, &m->config, &m->storage, &e);
    if (rc == ERR_OK)
        rc = region_store_open(m->env, m->log, m->storage, &config, &m->regions, &e);
    /* A planned crash may have come while a snapshot was restored. The store takes it for a read error, and opens. */
    m->start_was_hindered = m->start_was_hindered || (m->files.exist && sim_disk_stopped(m->disk));
    if (rc == ERR_OK) {
        invariants_watch(s->invariants, m->world, m->regions);
        set_others(m);
        /* as in an upgrade, the stores of some runs do not all use rounds and give hints */
        region_store_allow_hints(m->regions, s->seed % 11 != 3 || m->id % 2 == 0);
        region_store_allow_rounds(m->regions, s->seed % 7 != 3 || storm_chance(s, 50 * PERCENT));
    }
    if (rc == ERR_OK && s->has_nodes)
        storm_node_open(m);
    /* A start may fail for a shortage, but must say so: after other errors a node is not started again. */
    bool reports_shortage =
        rc == ERR_DISK_FULL || rc == ERR_RESOURCE_EXHAUSTED || engine_lacked_room(m, e.msg);
    bool is_damaged = m->storage != NULL && storage_has_met_damage(m->storage);
    if (rc != ERR_OK && !has_errors && !is_damaged && !(has_shortage && reports_shortage) &&
        !sim_disk_stopped(m->disk))
        storm_fail(s, "store %llu does not start: %s: %s", (unsigned long long)m->id, err_name(rc),
                   e.msg);
    m->stopped = (m->stopped || m->io_errors_until != 0) && rc != ERR_OK; /* false once it opens */
    if (rc == ERR_OK && m->io_errors_until == 0)
        m->may_have_panic_file = false;
    return rc == ERR_OK;
}

/* Initializes the store of a new machine. Only the first three stores get a replica of the first region. */
static void init_store(struct storm_machine *m)
{
    static const uint64_t stores[STORM_FIRST_STORES] = { 1, 2, 3 };
    struct storage_ident ident = { .cluster_id = { 1 }, .store_id = m->id, .incarnation = m->id };
    struct region_meta meta;
    struct buf bytes = { 0 };
    struct err e = { 0 };
    region_meta_first(&meta, stores, STORM_FIRST_STORES);
    must(region_meta_encode(&meta, &bytes));
    struct storage_first first = { .region = REGION_SYSTEM, .meta = buf_bytes(&bytes) };
    if (storage_init(m->env, &m->config, &ident, m->id <= STORM_FIRST_STORES ? &first : NULL, &e) !=
        ERR_OK)
        storm_fail(m->storm, "a store could not be made: %s", e.msg);
    region_meta_free(&meta);
    buf_free(&bytes);
}

void storm_machine_create(struct storm *s, unsigned i)
{
    struct storm_machine *m = &s->machines[i];
    m->storm = s;
    m->id = i + 1;
    m->wake.fire = woken;
    if (s->draw.txn.readers > 0) /* snapshots must not rely on clocks that agree */
        m->clock_error_ns = m->skew_ns =
            -(int64_t)storm_random(s, 0, s->draw.region.max_offset_ms * MS / 4);
    storm_draw_storage(s, &m->config);
    if (s->txns != NULL)
        storm_txns_observe(m);
    /* The fragile store rarely flushes, so its starts need snapshot files. The others flush often, so that they can
     * shorten their logs and have to send snapshots. */
    if (s->draw.damaged_store != 0)
        m->config.engine_config.memtable_bytes =
            m->id == s->draw.damaged_store ? 1 << 20 : storm_random_scaled(s, 1 << 10, 4 << 10);
    m->behind_max = s->draw.region.behind_max;
    /* Some stores keep few log entries for slow members, and others many. So where one leader has to send a snapshot,
     * the next leader may still have the entries. */
    if (s->late_snapshot_ppm != 0)
        m->behind_max = storm_chance(s, 40 * PERCENT) ? storm_random_scaled(s, 2, 20) : 0;
    m->disk = sim_disk_new(s->seed * 10 + i);
    /* A store that takes a shortage for damage must leave a trace, although it has no inode or descriptor. */
    sim_disk_spare(m->disk, "PANIC");
    sim_disk_set_stall_ns(m->disk, s->draw.disk_stall_ns);
    struct logger_config config = {
        .level = LOGGER_INFO, .wall = log_time, .write = log_line, .user = m
    };
    m->log = s->trace != NULL ? logger_new(&config) : NULL;
    boot(m);
    init_store(m);
    (void)open_store(m);
}

/* ---- Stopping -------------------------------------------------------------------------------- */

/* A store that has lost a region with a damaged snapshot file keeps no right neighbour for it. If it then gets a
 * snapshot from before their merge, it needs a second one. No other merge may lack its right region. */
static void check_missing_regions(struct storm_machine *m)
{
    uint64_t missing = region_stats(m->regions)->missing_regions;
    if (missing > m->missing_excused && !m->may_lack_regions)
        storm_fail(m->storm, "store %u: a region had left before it was merged", (unsigned)m->id);
    m->missing_excused = missing;
}

void storm_machine_settled(struct storm_machine *m)
{
    if (m->regions == NULL) /* the lost store */
        return;
    check_missing_regions(m);
    m->start_was_hindered = m->may_lack_regions = false;
}

/* Adds the store's statistics to those of the run. Fails the run if they show an error. */
static void collect_stats(struct storm_machine *m)
{
    const struct region_stats *stats = region_stats(m->regions);
    if (stats->misplaced_keys > 0)
        storm_fail(m->storm, "store %u: log entries have changed keys of another region",
                   (unsigned)m->id);
    check_missing_regions(m);
    if (stats->differing > 0 && !m->has_met_wrong_rows)
        storm_fail(m->storm, "store %u: replicas of a region differed when they were compared",
                   (unsigned)m->id);
    m->has_met_wrong_rows = false;
    struct storm_counts *c = &m->storm->result->counts;
    c->splits += stats->splits;
    c->merges += stats->merges;
    c->snapshots += stats->snapshots_received;
    c->removals += stats->replicas_removed;
    c->comparisons += stats->compared;
    c->hints += stats->hints_used;
}

/* A store that stops completes the jobs in its lanes, and meanwhile no other machine runs. So their duration would pass
 * for the whole simulation, and could end the storm. Therefore these jobs do not stall, and after a crash they take no
 * time at all. */
static void hurry_lanes(struct storm_machine *m)
{
    for (unsigned i = 0; i < STORM_LANES; i++) {
        sim_world_cancel_stalls(m->world, (enum env_lane_kind)i);
        if (m->dead)
            sim_world_set_lane_time(m->world, (enum env_lane_kind)i, 0, 0);
    }
}

/* Called before a store is stopped: collects its statistics, and drops the requests that have not arrived yet. */
static void prepare_stop(struct storm_machine *m)
{
    hurry_lanes(m);
    collect_stats(m);
    end_flips(m);
    storm_restart_remember(m);
    storm_clock_remember(m);
    storm_clock_end_time_alone(m);
    env_timer_stop(m->env, &m->wake);
    storm_service_stop(m);
    storm_ops_lost(m);
    if (m->unfit == STORM_ENGINE_HANGS) /* the job that hangs ends with the process */
        m->unfit = STORM_FIT;
}

static void close_regions(struct storm_machine *m, bool clean)
{
    invariants_forget(m->storm->invariants, m->world);
    node_bare_stop(m->node);
    region_store_stop(m->regions, clean);
    node_bare_close(m->node);
    m->node = NULL;
    region_store_close(m->regions);
}

void storm_machine_crash(struct storm_machine *m, enum sim_crash how)
{
    m->dead = true;
    storm_txns_disturb(m->storm);
    prepare_stop(m);
    storm_wire_down(m, how == SIM_CRASH_KILL);
    sim_world_crash(m->world, how);
    close_regions(m, /* clean */ false);
    storage_abandon(m->storage);
    sim_world_close(m->world);
    m->regions = NULL;
    m->world = NULL;
}

void storm_machine_stop(struct storm_machine *m)
{
    prepare_stop(m);
    close_regions(m, /* clean */ true);
    storage_close(m->storage);
    m->dead = true;
    storm_wire_down(m, /* reset */ true);
    sim_world_crash(m->world, SIM_CRASH_KILL);
    sim_world_close(m->world);
    m->regions = NULL;
    m->world = NULL;
}

/* Returns a random kind of crash. SIM_CRASH_KILL ends only the process, so the page cache keeps data that
 * the disk lacks. This kind is chosen even after a disk error: an administrator may restart a node without a reboot. */
enum sim_crash storm_crash_kind(struct storm_machine *m)
{
    static const enum sim_crash kinds[] = { SIM_CRASH_KILL,   SIM_CRASH_KILL,    SIM_CRASH_LOSE,
                                            SIM_CRASH_PREFIX, SIM_CRASH_SECTORS, SIM_CRASH_KEEP };
    return kinds[storm_random(m->storm, 0, 5)];
}

/* Returns true if the fault that lasts until `*until_ns` is over. In the calm phase every fault is over. Sets
 * `*until_ns` to 0 only 30 s after the end. Until then store_failed() accepts the fault as the reason for a failure,
 * because a store with a stalled thread may notice the fault late. */
static bool is_over(const struct storm *s, uint64_t *until_ns)
{
    static const uint64_t late_ns = 30 * SECOND;
    uint64_t now = storm_now(s);
    if (*until_ns > now && s->calm)
        *until_ns = now;
    bool over = *until_ns <= now;
    if (*until_ns + late_ns <= now)
        *until_ns = 0;
    return over;
}

static void clear_fault_rates(struct sim_disk *disk, const enum sim_fault *kinds, unsigned n)
{
    for (unsigned i = 0; i < n; i++)
        sim_disk_set_fault_rate(disk, kinds[i], 0);
}

/* Ends each disk fault whose time is over, and corrects the wall clock when that is due. */
static void end_faults(struct storm_machine *m)
{
    static const enum sim_fault shortages[] = { SIM_FAULT_INODE, SIM_FAULT_DESCRIPTOR };
    static const enum sim_fault errors[] = { SIM_FAULT_WRITE, SIM_FAULT_SYNC, SIM_FAULT_NAME,
                                             SIM_FAULT_READ };
    const struct storm *s = m->storm;
    if (m->shortage_until != 0 && is_over(s, &m->shortage_until)) {
        sim_disk_set_capacity(m->disk, /* the default */ 0);
        m->is_full = false;
        clear_fault_rates(m->disk, shortages, 2);
    }
    if (m->io_errors_until != 0 && is_over(s, &m->io_errors_until)) {
        clear_fault_rates(m->disk, errors, 4);
        end_flips(m);
    }
    if (m->clock_until != 0 && (s->calm || m->clock_until <= storm_now(s)))
        storm_clock_set(m, /* error_ns */ 0, /* ns */ 0);
}

/* Starts the machine. If its store does not open, the machine crashes again. During the storm, half of the starts also
 * plan a crash before one of the next 200 effects of the disk. */
static void start_machine(struct storm_machine *m)
{
    static const uint32_t crash_ppm = 500000, effects_max = 200;
    struct storm *s = m->storm;
    if (!s->calm && storm_chance(s, crash_ppm))
        sim_disk_stop_at(m->disk,
                         sim_disk_effects(m->disk) + storm_random_scaled(s, 1, effects_max));
    /* the starts of other machines have taken virtual time, so a fault may be over now */
    end_faults(m);
    boot(m);
    storm_damage_snapshots(m);
    if (open_store(m)) {
        storm_check_promises(m);
        storm_restart_check(m);
        storm_clock_check(m);
        storm_wire_up(m);
        storm_trace(s, "fault", "s%u is up again", (unsigned)m->id);
        return;
    }
    enum sim_crash how = storm_crash_kind(m);
    storm_trace(s, "fault", "s%u crashes while it starts (%d)", (unsigned)m->id, (int)how);
    s->result->counts.crashes++;
    m->up_at_ns = storm_now(s) + storm_random_scaled(s, 5 * MS, s->draw.down_max_ns);
    m->dead = true;
    sim_world_crash(m->world, how);
    storage_abandon(m->storage);
    sim_world_close(m->world);
    m->world = NULL;
}

void storm_machines_update(struct storm *s)
{
    if (s->calm)
        storm_clock_skip_ahead(s);
    for (unsigned i = 0; i < s->draw.stores; i++) {
        struct storm_machine *m = &s->machines[i];
        end_faults(m);
        if (m->world != NULL && sim_world_crashed(m->world)) {
            enum sim_crash how = storm_crash_kind(m);
            m->up_at_ns = storm_now(s) + storm_random_scaled(s, 5 * MS, s->draw.down_max_ns);
            storm_trace(s, "fault", "s%u crashes between two effects of its disk (%d)", i + 1,
                        (int)how);
            s->result->counts.crashes++;
            storm_machine_crash(m, how);
        }
        storm_bad_blocks_update(m);
        if (m->world != NULL && m->stopped) {
            storm_trace(s, "fault", "s%u has stopped: its disk is full, or fails", i + 1);
            storm_machine_crash(m, SIM_CRASH_KILL);
        }
        if (m->world == NULL && m != s->lost && (s->calm || m->up_at_ns <= storm_now(s)))
            start_machine(m);
    }
}

bool storm_machine_is_up(const struct storm_machine *m)
{
    return m->world != NULL && !sim_world_crashed(m->world) && !sim_world_frozen(m->world);
}

struct storm_machine *storm_machine_random(struct storm *s)
{
    struct storm_machine *m = &s->machines[storm_random(s, 0, s->draw.stores - 1)];
    return storm_machine_is_up(m) ? m : NULL;
}

void storm_machine_wake(struct storm_machine *m)
{
    env_timer_start(m->env, &m->wake, 0);
}
