/* Faults: crashes, clean stops, machines that hang, lanes that stall, links that are cut, disks that are full or fail,
 * and wrong clocks. Some occur at random times. Others are planned when a change of a region begins, so that they often
 * interrupt it. */
#include "storm_int.h"

/* Returns how long a machine stays down. Sometimes this is so long that regions are split, merged and moved without
 * it. */
static uint64_t draw_absence(struct storm *s)
{
    if (storm_chance(s, s->draw.away_ppm))
        return storm_random(s, 2 * SECOND, 12 * SECOND);
    return storm_random_scaled(s, 5 * MS, s->draw.down_max_ns);
}

void storm_fault_crash(struct storm_machine *m, uint64_t down_ns)
{
    struct storm *s = m->storm;
    enum sim_crash how = storm_crash_kind(m);
    m->up_at_ns = storm_now(s) + (down_ns != 0 ? down_ns : draw_absence(s));
    storm_trace(s, "fault", "s%u crashes (%d) for %.3f s", (unsigned)m->id, (int)how,
                (double)(m->up_at_ns - storm_now(s)) / 1e9);
    s->result->counts.crashes++;
    storm_machine_crash(m, how);
}

/* Stops the store cleanly. Its machine starts again after a random time. */
static void stop(struct storm *s, struct storm_machine *m)
{
    m->up_at_ns = storm_now(s) + draw_absence(s);
    storm_trace(s, "fault", "s%u stops for %.3f s", (unsigned)m->id,
                (double)(m->up_at_ns - storm_now(s)) / 1e9);
    storm_machine_stop(m);
}

/* Plans a fault that begins in `after_ns`. `lasts_ns` 0: it lasts for a random time. `m` NULL: it hits a random
 * machine. Does nothing if STORM_PLANNED_MAX faults are planned already. */
static void plan_fault(struct storm *s, enum storm_fault fault, struct storm_machine *m,
                       uint64_t after_ns, uint64_t lasts_ns)
{
    for (unsigned i = 0; i < STORM_PLANNED_MAX; i++)
        if (s->planned_faults[i].at_ns == 0) {
            s->planned_faults[i].at_ns = storm_now(s) + after_ns;
            s->planned_faults[i].fault = fault;
            s->planned_faults[i].machine = m;
            s->planned_faults[i].lasts_ns = lasts_ns;
            return;
        }
}

/* Makes the next job of a random lane take `ns` longer. */
/* In a run without leases, the clocks may stand still too. The wall clock is right again when the machine resumes. */
static void freeze(struct storm *s, struct storm_machine *m, uint64_t ns)
{
    bool is_pause = s->draw.region.without_leases && !sim_world_frozen(m->world) &&
                    storm_chance(s, 50 * PERCENT);
    storm_trace(s, "fault", "s%u %s for %.3f s", (unsigned)m->id, is_pause ? "is paused" : "hangs",
                (double)ns / 1e9);
    s->result->counts.stalls++;
    if (is_pause) {
        sim_world_pause(m->world, ns);
        sim_world_step_wall(m->world, (int64_t)ns);
    } else {
        sim_world_freeze(m->world, ns);
    }
}

static void stall(struct storm *s, struct storm_machine *m, uint64_t ns)
{
    static const char *const names[STORM_LANES] = { "log", "apply", "read", "bulk" };
    unsigned lane = (unsigned)storm_random(s, 0, STORM_LANES - 1);
    storm_trace(s, "fault", "s%u: the %s lane stalls for %.3f s", (unsigned)m->id, names[lane],
                (double)ns / 1e9);
    s->result->counts.stalls++;
    sim_world_stall_lane(m->world, (enum env_lane_kind)lane, ns);
}

/* Cuts the connection to a random other store for `ns`, in both directions or in one. */
static void cut(struct storm *s, const struct storm_machine *m, uint64_t ns)
{
    uint64_t other = storm_random(s, 1, s->draw.stores);
    bool both = storm_chance(s, 50 * PERCENT);
    if (other == m->id)
        return;
    storm_trace(s, "fault", "s%u and s%u are cut for %.3f s%s", (unsigned)m->id, (unsigned)other,
                (double)ns / 1e9, both ? "" : ", one way");
    s->result->counts.cuts++;
    storm_wire_cut(s, m->id, other, ns);
    if (both)
        storm_wire_cut(s, other, m->id, ns);
}

/* Cuts the connections of a store to all others, for `ns`: in both directions or in one. */
static void isolate(struct storm *s, const struct storm_machine *m, uint64_t ns)
{
    bool cut_incoming = storm_chance(s, 70 * PERCENT),
         cut_outgoing = !cut_incoming || storm_chance(s, 70 * PERCENT);
    storm_trace(s, "fault", "s%u is isolated for %.3f s%s", (unsigned)m->id, (double)ns / 1e9,
                cut_incoming && cut_outgoing ? ""
                : cut_incoming               ? ", and can send"
                                             : ", and can receive");
    s->result->counts.cuts++;
    for (uint64_t i = 1; i <= s->draw.stores; i++) {
        if (cut_incoming)
            storm_wire_cut(s, i, m->id, ns);
        if (cut_outgoing)
            storm_wire_cut(s, m->id, i, ns);
    }
}

/* Takes away the free space, inodes or file descriptors of a store for `ns`. */
static void cause_shortage(struct storm *s, struct storm_machine *m, uint64_t ns)
{
    static const enum sim_fault kinds[] = { SIM_FAULT_FULL, SIM_FAULT_FULL, SIM_FAULT_INODE,
                                            SIM_FAULT_DESCRIPTOR };
    enum sim_fault kind = kinds[storm_random(s, 0, 3)];
    storm_trace(s, "fault", "s%u has no room (%s) for %.3f s", (unsigned)m->id,
                sim_fault_name(kind), (double)ns / 1e9);
    s->result->counts.shortages++;
    storm_disk_exhaust(m, kind, storm_random_scaled(s, 512, 1 << 20), ns);
    /* administrators may stop a store while its disk has no room */
    if (storm_chance(s, 30 * PERCENT))
        plan_fault(s, STORM_STOP, m, storm_random(s, 0, ns), /* lasts_ns */ 0);
}

/* Makes disk operations of a random kind fail with a random probability, for `ns`. */
static void add_disk_errors(struct storm *s, struct storm_machine *m, uint64_t ns)
{
    static const enum sim_fault kinds[] = { SIM_FAULT_WRITE, SIM_FAULT_SYNC, SIM_FAULT_NAME,
                                            SIM_FAULT_READ };
    enum sim_fault kind = kinds[storm_random(s, 0, 3)];
    storm_trace(s, "fault", "s%u has a disk that fails (%s) for %.3f s", (unsigned)m->id,
                sim_fault_name(kind), (double)ns / 1e9);
    s->result->counts.disk_errors++;
    storm_disk_add_errors(m, kind, (uint32_t)storm_random_scaled(s, 1000, 1000000), ns);
}

/* Makes the wall clock of a machine wrong for a random time. Half of the errors are smaller than the difference that a
 * cluster allows, and must have no effect. */
static void set_clock(struct storm *s, struct storm_machine *m)
{
    uint64_t ns = storm_random_scaled(s, 100 * MS, 20 * SECOND);
    static const uint64_t year_ns = 365 * 86400 * SECOND;
    bool slight = storm_chance(s, 50 * PERCENT);
    uint64_t slight_max_ns = s->draw.region.max_offset_ms * MS / 4;
    int64_t error_ns = (int64_t)storm_random_scaled(s, MS, slight ? slight_max_ns : year_ns);
    if (storm_chance(s, 50 * PERCENT))
        error_ns = -error_ns;
    storm_trace(s, "fault", "s%u has a clock that is %.3f s off, for %.3f s", (unsigned)m->id,
                (double)error_ns / 1e9, (double)ns / 1e9);
    storm_clock_set(m, error_ns, ns);
    /* sometimes the machine also reboots with the wrong clock, and has no network for the first seconds */
    if (!slight && storm_chance(s, 25 * PERCENT)) {
        isolate(s, m, storm_random(s, SECOND, 6 * SECOND));
        plan_fault(s, STORM_CRASH, m, /* after_ns */ MS, /* lasts_ns */ 5 * MS);
    }
}

/* Restarts the machine without network, and with a clock that is an hour ahead (clock.c). set_clock() does that too,
 * but only in one of thousands of runs to a store with the only voter of a region. */
static void start_alone_and_ahead(struct storm *s, struct storm_machine *m)
{
    static const uint64_t alone_ns = 6 * SECOND;
    storm_trace(s, "fault", "s%u starts alone, with a clock that is an hour ahead",
                (unsigned)m->id);
    storm_clock_set(m, (int64_t)(3600 * SECOND), alone_ns);
    isolate(s, m, alone_ns);
    storm_fault_crash(m, /* lasts_ns */ 5 * MS);
}

void storm_fault_inject(struct storm *s, enum storm_fault fault, struct storm_machine *m,
                        uint64_t lasts_ns)
{
    uint64_t ns = lasts_ns != 0 ? lasts_ns : storm_random_scaled(s, 5 * MS, s->draw.fault_max_ns);
    if (m == NULL || !storm_machine_is_up(m))
        return;
    if (s->draw.starts_ahead && !s->clock_was_wrong && storm_has_only_voter(m)) {
        start_alone_and_ahead(s, m);
        return;
    }
    if (fault != STORM_CRASH_AT_EFFECT) /* that one comes later */
        storm_txns_disturb(s);
    switch (fault) {
    case STORM_CRASH:
        storm_fault_crash(m, lasts_ns);
        return;
    case STORM_CRASH_AT_EFFECT:
        sim_disk_stop_at(m->disk, sim_disk_effects(m->disk) + storm_random_scaled(s, 1, 200));
        return;
    case STORM_STOP:
        stop(s, m);
        return;
    case STORM_FREEZE:
        freeze(s, m, ns);
        return;
    case STORM_STALL:
        stall(s, m, ns);
        return;
    case STORM_CUT:
        cut(s, m, ns);
        return;
    case STORM_ISOLATE:
        isolate(s, m, ns);
        return;
    case STORM_DISK_FULL:
        cause_shortage(s, m, ns);
        return;
    case STORM_DISK_ERROR:
        add_disk_errors(s, m, ns);
        return;
    case STORM_CLOCK:
        set_clock(s, m);
        return;
    case STORM_CRASH_ALL:
    case STORM_FAULTS:
        for (unsigned i = 0; i < s->draw.stores; i++)
            if (s->machines[i].world != NULL)
                storm_fault_crash(&s->machines[i], /* down_ns */ 0);
        return;
    }
}

/* Sometimes stops a store soon after it has noticed that its disk is full. At that time some log entries wait for
 * space, while smaller entries after them would still fit. This tests that the stop does not write these later entries
 * without the earlier ones. */
static void stop_full_stores(struct storm *s)
{
    for (unsigned i = 0; i < s->draw.stores; i++) {
        struct storm_machine *m = &s->machines[i];
        if (m->shortage_until == 0 || m->full_noticed || !storm_machine_is_up(m) ||
            !region_stats(m->regions)->disk_full)
            continue;
        m->full_noticed = true;
        if (storm_chance(s, 50 * PERCENT))
            plan_fault(s, STORM_STOP, m, storm_random_scaled(s, MS / 5, 300 * MS),
                       /* lasts_ns */ 0);
    }
}

/* A store that returns catches up from the logs of the others. So that is when one of them reads wrong bits. */
static void flip_catch_up(struct storm *s, uint64_t step_ns)
{
    for (const struct storm_machine *away = s->machines; away < s->machines + s->draw.stores;
         away++) {
        if (away->world != NULL || away->up_at_ns > storm_now(s) + 4 * step_ns)
            continue;
        struct storm_machine *m = storm_machine_random(s);
        if (m == NULL || m->io_errors_until > storm_now(s))
            continue;
        storm_trace(s, "fault", "s%u reads wrong bits from its log", (unsigned)m->id);
        s->result->counts.disk_errors++;
        storm_disk_flip_log(m, SECOND);
    }
}

void storm_fault_step(struct storm *s, uint64_t step_ns)
{
    stop_full_stores(s);
    if (s->seed % 8 == 6)
        flip_catch_up(s, step_ns);
    /* a chance of step_ns in fault_every_ns gives one fault per fault_every_ns on average */
    for (unsigned i = 0; i < STORM_FAULTS; i++)
        if (s->draw.fault_every_ns[i] != 0 &&
            prng_below(&s->prng, s->draw.fault_every_ns[i]) < step_ns)
            storm_fault_inject(s, (enum storm_fault)i, storm_machine_random(s), /* lasts_ns */ 0);
    for (unsigned i = 0; i < STORM_PLANNED_MAX; i++)
        if (s->planned_faults[i].at_ns != 0 && s->planned_faults[i].at_ns <= storm_now(s)) {
            struct storm_machine *m = s->planned_faults[i].machine;
            s->planned_faults[i].at_ns = 0;
            storm_fault_inject(s, s->planned_faults[i].fault,
                               m != NULL ? m : storm_machine_random(s),
                               s->planned_faults[i].lasts_ns);
        }
}

/* Chooses the machine that a fault hits: a random one with a replica of the region. Sometimes returns NULL: then the
 * fault may hit any machine. */
static struct storm_machine *draw_victim(struct storm *s, const struct region_info *region)
{
    bool any = storm_chance(s, 20 * PERCENT);
    if (any || region->peer_count == 0)
        return NULL;
    uint64_t store = region->peers[storm_random(s, 0, region->peer_count - 1)].store;
    return &s->machines[store - 1];
}

void storm_fault_after_change(struct storm *s, const struct region_info *region, uint64_t lasts_ns)
{
    enum { FAULTS_MAX = 4 }; /* for one change, at about the same time */
    bool early = storm_chance(s, 50 * PERCENT);
    uint64_t first_ns =
        early ? storm_random_scaled(s, MS / 5, lasts_ns) : storm_random(s, 0, lasts_ns);
    for (unsigned i = 0; i < FAULTS_MAX && storm_chance(s, s->draw.aim_ppm); i++) {
        uint64_t later_ns = i > 0 ? storm_random_scaled(s, MS / 5, SECOND) : 0;
        /* any kind up to STORM_DISK_FULL: no disk error, wrong clock or crash of all machines */
        enum storm_fault fault = (enum storm_fault)storm_random(s, 0, STORM_DISK_FULL);
        plan_fault(s, fault, draw_victim(s, region), first_ns + later_ns, /* lasts_ns */ 0);
    }
}

/* Plans this scenario:
 *   1. The leader `from` fails before the receiver `to` has installed the snapshot. Either the leader hangs, and sends
 *      the remaining parts later. Or it crashes, while the receiver is slow to write the parts that have arrived.
 *   2. The other members get no more messages from the leader, and restart. So they do not know that the last entries
 *      of the snapshot are committed.
 *   3. The next leader sends newer entries to the receiver.
 * The receiver must not lose these entries when it installs the snapshot. */
void storm_fault_after_offer(struct storm_machine *from, uint64_t to)
{
    struct storm *s = from->storm;
    if (s->machines[to - 1].world == NULL)
        return;
    bool hangs = storm_chance(s, 50 * PERCENT);
    uint64_t soon_ns = storm_random_scaled(s, hangs ? MS / 10 : 20 * MS, hangs ? 5 * MS : 300 * MS);
    /* long enough for an election, but too short for the receiver to give up the snapshot */
    uint64_t away_ns = storm_random(s, 25, 58) * s->draw.region.tick_ms * MS;
    if (!hangs)
        sim_world_stall_lane(s->machines[to - 1].world, ENV_LANE_BULK, away_ns);
    plan_fault(s, hangs ? STORM_FREEZE : STORM_CRASH, from, soon_ns, away_ns);
    for (uint64_t i = 1; i <= s->draw.stores; i++)
        if (i != from->id && i != to) {
            storm_wire_cut(s, from->id, i, away_ns);
            plan_fault(s, STORM_CRASH, &s->machines[i - 1], /* after_ns */ MS / 10,
                       /* lasts_ns */ 5 * MS);
        }
}

void storm_fault_end_all(struct storm *s)
{
    storm_trace(s, "fault", "all is healed");
    s->calm = true;
    s->heals_at_ns = 0;
    memset(s->cut_until, 0, sizeof s->cut_until);
    memset(s->stalled_until, 0, sizeof s->stalled_until);
    for (unsigned i = 0; i < s->draw.stores; i++) {
        sim_disk_stop_at(s->machines[i].disk, /* never */ 0);
        if (s->machines[i].world != NULL)
            storm_lanes_set(&s->machines[i]);
    }
    storm_machines_update(s);
}
