/* Attacks: for each kind, the functions that begin and end it. nemesis.h has an overview. */
#include "nemesis_int.h"

#include "sim_storm/limits.h"
#include "storage/damage.h"
#include "lost_changes.h"

#include <assert.h>

enum { SPLITS_MAX = 12 }; /* aimed ones, beyond those that merges have undone */

static unsigned machine_count(const struct nemesis *n)
{
    return sim_cluster_config(n->c)->nodes + sim_cluster_config(n->c)->clients;
}

/* ---- Crashes and restarts ------------------------------------------------------------------------------------ */

/* Like all begin_...() functions, returns true if the caller must count the attack for nemesis_counts(). */
static bool begin_kill(struct nemesis *n, struct attack *a)
{
    bool up = sim_cluster_is_up(n->c, a->node);
    sim_cluster_crash(n->c, a->node, SIM_CRASH_KILL, random_time(a, 10 * MS, 10 * SECOND));
    return up;
}

/* Returns a power cut with a random effect on unsynced writes. */
static enum sim_crash random_power_cut(struct attack *a)
{
    static const enum sim_crash kinds[] = { SIM_CRASH_RANDOM, SIM_CRASH_KEEP, SIM_CRASH_LOSE,
                                            SIM_CRASH_PREFIX, SIM_CRASH_SECTORS };
    return kinds[random_between(a, 0, 4)];
}

static bool begin_power(struct nemesis *n, struct attack *a)
{
    bool up = sim_cluster_is_up(n->c, a->node);
    enum sim_crash how = random_power_cut(a);
    sim_cluster_crash(n->c, a->node, how, random_time(a, 10 * MS, 20 * SECOND));
    return up;
}

/* The node stays down for minutes. Meanwhile the others may truncate the log entries that it needs. */
static bool begin_absent(struct nemesis *n, struct attack *a)
{
    bool up = sim_cluster_is_up(n->c, a->node);
    enum sim_crash how = random_power_cut(a);
    uint64_t max_down_ns = random_between(a, 60 * SECOND, 300 * SECOND);
    sim_cluster_crash(n->c, a->node, how, max_down_ns);
    /* No other attack of this kind begins before this time: if two of three nodes were absent, there would be no
     * quorum. */
    a->ends_at = sim_cluster_now(n->c) + max_down_ns;
    return up;
}

/* Does nothing. It exists because an attack stays active until `ends_at` only if its kind has an `end` function. */
static void end_absent(struct nemesis *n, struct attack *a)
{
    (void)n, (void)a;
}

/* All nodes crash at the same moment. */
static bool begin_blackout(struct nemesis *n, struct attack *a)
{
    uint64_t max_down_ns = random_time(a, 10 * MS, 10 * SECOND);
    for (unsigned i = 0; i < node_count(n); i++)
        sim_cluster_crash(n->c, i, random_power_cut(a), max_down_ns);
    return true;
}

/* Makes the machine stop just before one of its next 100 disk effects (such as a write, sync or rename). The stop may
 * come between two steps of an operation. */
static bool begin_effect(struct nemesis *n, struct attack *a)
{
    struct sim_disk *disk = sim_cluster_disk(n->c, a->node);
    bool up = sim_cluster_is_up(n->c, a->node);
    if (up)
        sim_disk_stop_at(disk, sim_disk_effects(disk) + random_between(a, 1, 100));
    return up;
}

/* Cancels the stop that begin_effect() has planned, unless the machine has stopped already. */
static void end_effect(struct nemesis *n, struct attack *a)
{
    struct sim_disk *disk = sim_cluster_disk(n->c, a->node);
    if (!sim_disk_stopped(disk))
        sim_disk_stop_at(disk, 0); /* 0: never */
}

static bool begin_restart(struct nemesis *n, struct attack *a)
{
    bool up = sim_cluster_is_up(n->c, a->node);
    sim_cluster_stop_gracefully(n->c, a->node);
    return up;
}

/* ---- Disks -------------------------------------------------------------------------------------------------- */

/* From now on this fault occurs at 0.2 to 10 % of the disk operations that it can affect. */
static bool begin_disk(struct nemesis *n, struct attack *a, enum sim_fault fault)
{
    sim_disk_set_fault_rate(sim_cluster_disk(n->c, a->node), fault,
                            (uint32_t)random_between(a, 2000, 100000));
    return false; /* nemesis_counts() asks the disk for the number of faults */
}

static void end_disk(struct nemesis *n, const struct attack *a, enum sim_fault fault)
{
    sim_disk_set_fault_rate(sim_cluster_disk(n->c, a->node), fault, 0);
}

#define DISK_ATTACK(name, FAULT)                                                                   \
    static bool begin_##name(struct nemesis *n, struct attack *a)                                  \
    {                                                                                              \
        return begin_disk(n, a, FAULT);                                                            \
    }                                                                                              \
    static void end_##name(struct nemesis *n, struct attack *a)                                    \
    {                                                                                              \
        end_disk(n, a, FAULT);                                                                     \
    }
DISK_ATTACK(write, SIM_FAULT_WRITE)
DISK_ATTACK(sync, SIM_FAULT_SYNC)
DISK_ATTACK(name, SIM_FAULT_NAME)
DISK_ATTACK(full, SIM_FAULT_FULL)
DISK_ATTACK(read, SIM_FAULT_READ)

bool nemesis_may_lie(const struct nemesis_plan *plan)
{
    return (plan->allowed >> LIE & 1) != 0;
}

/* Every sync reports success and saves nothing. The data is lost at the next power cut. */
static bool begin_lie(struct nemesis *n, struct attack *a)
{
    sim_disk_set_fault_rate(sim_cluster_disk(n->c, a->node), SIM_FAULT_LIE,
                            /* per_million */ 1000000);
    return false; /* nemesis_counts() asks the disk for the number of faults */
}

static void end_lie(struct nemesis *n, struct attack *a)
{
    end_disk(n, a, SIM_FAULT_LIE);
}

/* Copies the disk of a running node. At the end of the attack the copy replaces the disk. */
static bool begin_backup(struct nemesis *n, struct attack *a)
{
    sim_cluster_save_disk(n->c, a->node);
    /* gives the node time for votes and acknowledged writes that the copy lacks */
    a->ends_at += 5 * SECOND;
    return false; /* end_backup() counts the attack */
}

/* Restarts the node on the copy of its disk. */
static void end_backup(struct nemesis *n, struct attack *a)
{
    n->counts[BACKUP] += sim_cluster_restore_disk(n->c, a->node);
}

static bool begin_stall(struct nemesis *n, struct attack *a)
{
    sim_disk_set_stall_ns(sim_cluster_disk(n->c, a->node), random_time(a, 1 * MS, 4000 * MS));
    return begin_disk(n, a, SIM_FAULT_STALL);
}

static void end_stall(struct nemesis *n, struct attack *a)
{
    end_disk(n, a, SIM_FAULT_STALL);
}

/* Makes the disk nearly full. The store must then refuse writes before a disk operation fails. */
static bool begin_space(struct nemesis *n, struct attack *a)
{
    struct sim_world *w = sim_cluster_world(n->c, a->node);
    uint64_t available, total;
    struct err e = { 0 };
    if (!sim_cluster_is_up(n->c, a->node) ||
        env_disk_free(sim_world_env(w), "/", &available, &total, &e) != ERR_OK)
        return false;
    uint64_t used = total - available;
    /* leaves 2 % of the used space and 1 MiB free */
    sim_disk_set_capacity(sim_cluster_disk(n->c, a->node), used + used / 50 + (1 << 20));
    return true;
}

static void end_space(struct nemesis *n, struct attack *a)
{
    sim_disk_set_capacity(sim_cluster_disk(n->c, a->node), /* the default */ 0);
}

/* Such a run changes no byte, so it must lose no row, however many stores it strikes. */
static bool has_passing_damage(const struct nemesis *n)
{
    return sim_cluster_config(n->c)->seed / 23 % 2 == 1;
}

/* A store asks the others a second after its error at the earliest. So the last one to meet the error must keep its
 * files. With more than three nodes it may have no replica, and then needs no confirmation. */
static void check_salvage_orders(struct nemesis *n)
{
    uint64_t intact = 0, ordered = 0; /* bit sets of nodes */
    for (unsigned i = 0; i < node_count(n); i++) {
        struct buf order = { 0 };
        if (sim_disk_read_file(sim_cluster_disk(n->c, i), "/store/" STORAGE_ORDER, &order) ==
            ERR_OK)
            ordered |= UINT64_C(1) << i;
        buf_free(&order);
        if (sim_cluster_is_up(n->c, i) &&
            !storage_is_in_doubt(node_storage(sim_cluster_node(n->c, i)), NULL))
            intact |= UINT64_C(1) << i;
    }
    if (intact != 0)
        n->last_intact = intact & ~ordered;
    assert(node_count(n) > 3 || (n->last_intact & ordered) == 0);
}

/* The engine's file vanishes or cannot be read: on one node, on all others, or on all. */
static bool begin_passing_damage(struct nemesis *n, struct attack *a)
{
    enum { ONE, OTHERS, ALL };
    uint64_t victims = random_between(a, ONE, ALL);
    err_t rc = prng_chance(&a->prng, 2, 3) ? ERR_NOT_FOUND : ERR_IO;
    unsigned families = (unsigned)prng_below(&a->prng, 1u << ENGINE_FAMILIES);
    if (prng_chance(&a->prng, 1, 2)) /* few writes read this one, so the nodes keep running */
        families = 1u << ENGINE_DEFAULT;
    a->ends_at += random_time(a, 0, 20 * SECOND);
    n->last_intact = 0;
    check_salvage_orders(n);
    for (unsigned i = 0; i < node_count(n); i++) {
        if (victims == (i == a->node ? OTHERS : ONE))
            continue;
        replicas_withhold(n->c, i, rc, families);
        if (prng_chance(&a->prng, 1, 4))
            sim_cluster_crash(n->c, i, SIM_CRASH_KILL, SECOND);
    }
    return true;
}

/* Gives the engine a bad block. A region needs a whole voter, so the last victim must have healed. */
static bool begin_damage(struct nemesis *n, struct attack *a)
{
    if (has_passing_damage(n))
        return begin_passing_damage(n, a);
    if (n->counts[DAMAGE] > 0 && !replicas_are_whole(n->c, n->damaged))
        a->node = n->damaged;
    if (!sim_cluster_is_up(n->c, a->node))
        return false;
    n->damaged = a->node;
    (void)!sim_cluster_remove_file(n->c, a->node, "/store/SALVAGED", NULL); /* it is no bad disk */
    sim_cluster_lost_changes(n->c, a->node)->forgets_salvages = true;
    replicas_damage(n->c, a->node, &a->prng);
    return true;
}

static void end_damage(struct nemesis *n, struct attack *a)
{
    for (unsigned i = 0; i < node_count(n); i++)
        replicas_withhold(n->c, i, ERR_OK, /* families */ 0);
    (void)replicas_are_whole(n->c, a->node);
}

/* ---- Slowness ----------------------------------------------------------------------------------------------- */

/* Makes the next job in a LOG, APPLY or READ lane take up to 5 s longer. */
static bool begin_lane(struct nemesis *n, struct attack *a)
{
    enum env_lane_kind kind = (enum env_lane_kind)random_between(a, ENV_LANE_LOG, ENV_LANE_READ);
    uint64_t ns = random_time(a, 1 * MS, 5 * SECOND);
    if (!sim_cluster_is_up(n->c, a->node))
        return false;
    sim_world_stall_lane(sim_cluster_world(n->c, a->node), kind, ns);
    return true;
}

/* Makes some jobs in the node's lanes start late. Such a job reads data that may have changed since it was
 * submitted. */
static void set_lane_delay(const struct nemesis *n, const struct attack *a, uint32_t per_million,
                           uint64_t max_ns)
{
    struct sim_world *world = sim_cluster_world(n->c, a->node);
    for (unsigned kind = ENV_LANE_LOG; world != NULL && kind <= ENV_LANE_DRAIN; kind++)
        sim_world_set_lane_delay(world, (enum env_lane_kind)kind, per_million, max_ns);
}

static bool begin_late(struct nemesis *n, struct attack *a)
{
    uint32_t per_million = (uint32_t)random_between(a, 1000, 300000);
    set_lane_delay(n, a, per_million, random_time(a, 1 * MS, 2 * SECOND));
    return sim_cluster_is_up(n->c, a->node);
}

static void end_late(struct nemesis *n, struct attack *a)
{
    set_lane_delay(n, a, /* per_million */ 0, /* max_ns */ 0);
}

static bool begin_freeze(struct nemesis *n, struct attack *a)
{
    if (!sim_cluster_is_up(n->c, a->node))
        return false;
    sim_world_freeze(sim_cluster_world(n->c, a->node), random_time(a, 10 * MS, 10 * SECOND));
    return true;
}

/* ---- The network -------------------------------------------------------------------------------------------- */

static void cut_both(struct nemesis *n, unsigned a, unsigned b)
{
    sim_cluster_cut_link(n->c, a, b);
    sim_cluster_cut_link(n->c, b, a);
}

/* Divides nodes and clients into two sides that cannot reach each other. a->node is always on the `false` side, so that
 * side is never empty. Other nodes are on the `true` side with a chance of 1/2, clients with 1/3. */
static bool begin_cut(struct nemesis *n, struct attack *a)
{
    bool side[SIM_CLUSTER_NODES_MAX + SIM_CLUSTER_CLIENTS_MAX];
    for (unsigned i = 0; i < machine_count(n); i++)
        side[i] = i != a->node && (i < node_count(n) || random_between(a, 0, 2) > 0) &&
                  random_between(a, 0, 1) == 1;
    for (unsigned i = 0; i < machine_count(n); i++)
        for (unsigned k = 0; k < i; k++)
            if (side[i] != side[k])
                cut_both(n, i, k);
    return true;
}

/* Blocks each direction of each link between nodes with a chance of 1/3. */
static bool begin_oneway(struct nemesis *n, struct attack *a)
{
    for (unsigned i = 0; i < node_count(n); i++)
        for (unsigned k = 0; k < node_count(n); k++)
            if (random_between(a, 0, 2) == 0)
                sim_cluster_cut_link(n->c, i, k);
    return node_count(n) > 1;
}

/* One node receives nothing from the others, or sends nothing to them, or both. Clients still reach it. */
static bool begin_isolate(struct nemesis *n, struct attack *a)
{
    /* 1: the node sends nothing; 2: it receives nothing; 0 and 3: both */
    uint64_t how = random_between(a, 0, 3);
    for (unsigned i = 0; i < node_count(n); i++) {
        if (how != 1)
            sim_cluster_cut_link(n->c, i, a->node);
        if (how != 2)
            sim_cluster_cut_link(n->c, a->node, i);
    }
    return node_count(n) > 1;
}

/* Blocks half of the links between nodes, so that nodes disagree about who is reachable. */
static bool begin_mesh(struct nemesis *n, struct attack *a)
{
    for (unsigned i = 0; i < node_count(n); i++)
        for (unsigned k = 0; k < i; k++)
            if (random_between(a, 0, 1) == 0)
                cut_both(n, i, k);
    return node_count(n) > 2;
}

/* Blocks the links between a node and some clients. */
static bool begin_deaf(struct nemesis *n, struct attack *a)
{
    for (unsigned i = node_count(n); i < machine_count(n); i++)
        if (random_between(a, 0, 1) == 0)
            cut_both(n, i, a->node);
    return true;
}

/* Restores all links, also those that another attack has blocked. */
static void end_cuts(struct nemesis *n, struct attack *a)
{
    (void)a;
    sim_cluster_restore_links(n->c);
}

static bool begin_reset(struct nemesis *n, struct attack *a)
{
    return sim_cluster_is_up(n->c, a->node) &&
           sim_world_reset_streams(sim_cluster_world(n->c, a->node)) > 0;
}

/* Applies the network settings of all active attacks together. The random values of an attack come from a copy of its
 * generator, so they are the same in each call. */
static void apply_net(struct nemesis *n)
{
    struct sim_net net = sim_world_net_default();
    if (n->active_set >> FLAKY & 1) {
        struct attack a = n->active[FLAKY];
        net.reset_per_million = (uint32_t)random_between(&a, 500, 20000);
    }
    if (n->active_set >> SLOW & 1) {
        struct attack a = n->active[SLOW];
        net.latency_max_ns = random_between(&a, 1 * MS, 300 * MS);
        net.latency_min_ns = random_between(&a, 0, net.latency_max_ns);
    }
    if (n->active_set >> CHOP & 1) {
        struct attack a = n->active[CHOP];
        net.segment_min = 1;
        net.segment_max = (size_t)random_between(&a, 20, 200);
        net.window = (size_t)random_between(&a, 4096, 65536);
    }
    sim_world_set_net(sim_cluster_base_world(n->c), &net);
}

/* Begins FLAKY, SLOW or CHOP. apply_net() finds the attack in n->active_set. */
static bool begin_net(struct nemesis *n, struct attack *a)
{
    (void)a;
    apply_net(n);
    return true;
}

static void end_net(struct nemesis *n, struct attack *a)
{
    (void)a;
    apply_net(n);
}

/* ---- Clocks ------------------------------------------------------------------------------------------------- */

/* Sets a wall clock back by up to an hour, or ahead by so little that other stores still accept its stamps. */
static bool begin_wall(struct nemesis *n, struct attack *a)
{
    static const uint64_t max_back_choices[] = { 50 * MS, 400 * MS, 10 * SECOND, 3600 * SECOND };
    uint64_t max_back_ns = max_back_choices[random_between(a, 0, 3)];
    int64_t ahead = (int64_t)random_between(a, 1, 400 * MS),
            behind = -(int64_t)random_between(a, 1, max_back_ns);
    sim_cluster_set_wall_offset(n->c, a->node, random_between(a, 0, 1) == 0 ? ahead : behind);
    return true;
}

static bool begin_jump(struct nemesis *n, struct attack *a)
{
    sim_cluster_set_wall_offset(n->c, a->node,
                                (int64_t)random_between(a, 1 * SECOND, 3600 * SECOND));
    return true;
}

static void end_wall(struct nemesis *n, struct attack *a)
{
    sim_cluster_set_wall_offset(n->c, a->node, 0);
}

/* Makes clocks run up to 4 % too fast or slow. Leases allow a difference of 10 % between two clocks: a lease lasts 0.9
 * of the shortest election timeout. */
static bool begin_rate(struct nemesis *n, struct attack *a)
{
    for (unsigned i = 0; i < node_count(n); i++)
        sim_cluster_set_clock_rate(n->c, i, (uint32_t)random_between(a, 960000, 1040000));
    return true;
}

static void end_rate(struct nemesis *n, struct attack *a)
{
    (void)a;
    for (unsigned i = 0; i < node_count(n); i++) {
        sim_cluster_set_clock_rate(n->c, i, /* the right speed */ 1000000);
        bool has_clock_attack = (n->active_set >> CLOCK & 1) && n->active[CLOCK].node == i;
        /* removes the drift, as NTP would in the end, unless an attack of the kind CLOCK has set this clock */
        if (!has_clock_attack)
            sim_cluster_set_wall_offset(n->c, i, 0);
    }
}

/* ---- Regions: random splits, merges and moves ---------------------------------------------------------------- */

static bool begin_split(struct nemesis *n, struct attack *a)
{
    uint8_t room[16];
    if (a->key.len > 0)
        return n->counts[SPLIT] < n->counts[MERGE] + SPLITS_MAX && replicas_split_at(n->c, a->key);
    if (prng_chance(&a->prng, 1, 2))
        return replicas_split_at(n->c, side_split_key(n->side, &a->prng, room));
    return replicas_split(n->c, a->node, &a->prng);
}

static bool begin_move(struct nemesis *n, struct attack *a)
{
    a->ends_at += 10 * SECOND / a->pace; /* a move has several steps */
    return replicas_step_move(n->c, a->node, &a->prng);
}

/* Takes another step of a move, on a random node. */
static void step_move(struct nemesis *n, struct attack *a)
{
    unsigned node = (unsigned)random_between(a, 0, node_count(n) - 1);
    n->counts[MOVE] += replicas_step_move(n->c, node, &a->prng);
}

/* The `end` function of MOVE, MERGE and BOUNCE. There is nothing to undo, but only a kind with an `end` function stays
 * active and takes further steps. */
static void end_steps(struct nemesis *n, struct attack *a)
{
    (void)n, (void)a;
}

static bool begin_transfer(struct nemesis *n, struct attack *a)
{
    return a->key.len > 0 ? replicas_transfer_leader_at(n->c, a->key, &a->prng)
                          : replicas_transfer_leader(n->c, a->node, &a->prng);
}

static bool begin_merge(struct nemesis *n, struct attack *a)
{
    a->ends_at += 5 * SECOND / a->pace; /* a leader transfer may come before the merge */
    return a->key.len > 0 ? replicas_merge_at(n->c, a->key)
                          : replicas_merge(n->c, a->node, &a->prng);
}

/* Tries another merge, on a random node. */
static void step_merge(struct nemesis *n, struct attack *a)
{
    unsigned node = (unsigned)random_between(a, 0, node_count(n) - 1);
    n->counts[MERGE] += replicas_merge(n->c, node, &a->prng);
}

/* ---- A deposed leader ---------------------------------------------------------------------------------------- */

#define FIRST_KEY bytes_from("\0\0\0\1k00", 7) /* of the workload, in the namespace "default" */

/* Gives the region of the first key a learner. Later step_depose() separates leader and learner from the others. */
static bool begin_depose(struct nemesis *n, struct attack *a)
{
    bool ok = replicas_find_leader(n->c, FIRST_KEY, &a->node) &&
              replicas_add_learner(n->c, FIRST_KEY, a->node, &a->learner);
    a->next_step_at = sim_cluster_now(n->c) + 500 * MS; /* the learner gets its snapshot */
    a->ends_at = sim_cluster_now(n->c) + (ok ? 3500 * MS : 0);
    return ok;
}

/* As soon as the others have a new leader, writes there, and reads at the new stamp from all replicas. The old leader
 * may not know yet that it is deposed, and must not tell its learner that it is up to date. */
static void step_depose(struct nemesis *n, struct attack *a)
{
    unsigned leader;
    for (unsigned i = 0; a->steps == 0 && i < node_count(n); i++)
        if (i != a->node && i != a->learner) {
            cut_both(n, i, a->node);
            cut_both(n, i, a->learner);
        }
    a->steps += a->steps == 0;
    if (a->steps > 30 || !replicas_find_leader(n->c, FIRST_KEY, &leader) || leader == a->node)
        return;
    if (a->steps++ % 10 == 1)
        workload_request_put(n->load, leader);
    workload_request_newest(n->load);
    workload_request_newest(n->load);
}

/* Pauses a machine with its clocks, mostly the leader of the first key. Clients reach it half a second before the other
 * nodes do, and before its wall clock is corrected. */
static bool begin_pause(struct nemesis *n, struct attack *a)
{
    uint64_t ns = random_between(a, 500 * MS, n->is_short ? 3 * SECOND : 15 * SECOND);
    if (prng_chance(&a->prng, 2, 3))
        (void)replicas_find_leader(n->c, FIRST_KEY, &a->node);
    a->ends_at = sim_cluster_now(n->c);
    if (!sim_cluster_is_up(n->c, a->node))
        return false;
    sim_world_pause(sim_cluster_world(n->c, a->node), ns);
    workload_note_pause(n->load, ns);
    for (unsigned i = 0; i < node_count(n); i++)
        cut_both(n, i, a->node);
    a->next_step_at = a->ends_at + ns - 500 * MS;
    a->ends_at += ns + 500 * MS;
    return true;
}

/* Writes through another node just before the pause ends, and then reads from the paused one. */
static void step_pause(struct nemesis *n, struct attack *a)
{
    if (a->steps++ == 0)
        workload_request_put(n->load, (a->node + 1) % node_count(n));
    else if (sim_cluster_is_up(n->c, a->node) &&
             !sim_world_frozen(sim_cluster_world(n->c, a->node)))
        workload_request_get(n->load, a->node);
}

static void end_pause(struct nemesis *n, struct attack *a)
{
    if (sim_cluster_is_up(n->c, a->node)) /* a calm may end the attack early */
        sim_world_pause(sim_cluster_world(n->c, a->node), 0);
    end_cuts(n, a);
    end_wall(n, a);
}

/* ---- The PD leader ------------------------------------------------------------------------------------------- */

/* Sets the wall clock ahead by a second to a year. The other stores' clocks show that it is wrong. */
static bool begin_ahead(struct nemesis *n, struct attack *a)
{
    uint64_t seconds = limits_random(&a->prng, 1, 365 * 24 * 3600);
    sim_cluster_set_wall_offset(n->c, a->node, (int64_t)(seconds * SECOND));
    return true;
}

/* Makes the next job in the APPLY lane take up to 12 s longer. That may exceed the time limits of the PD leader's
 * writes, and the time after which a store takes its engine for hanging. */
static bool begin_lag(struct nemesis *n, struct attack *a)
{
    if (!sim_cluster_is_up(n->c, a->node))
        return false;
    sim_world_stall_lane(sim_cluster_world(n->c, a->node), ENV_LANE_APPLY,
                         random_time(a, 1 * SECOND, 12 * SECOND));
    return true;
}

static bool begin_bounce(struct nemesis *n, struct attack *a)
{
    (void)n, (void)a;
    return false; /* step_bounce() counts the transfers */
}

/* Requests a timestamp. Sometimes delays the APPLY lane of the leader of region 1, or transfers this leadership. So a
 * store may lead again while requests and log entries of its earlier term still wait. */
static void step_bounce(struct nemesis *n, struct attack *a)
{
    unsigned leader;
    workload_request_timestamp(n->load);
    if (!replicas_find_system_leader(n->c, &leader))
        return;
    if (prng_chance(&a->prng, 1, 8))
        sim_world_stall_lane(sim_cluster_world(n->c, leader), ENV_LANE_APPLY,
                             random_between(a, 1 * MS, 500 * MS));
    else if (prng_chance(&a->prng, 1, 4))
        n->counts[BOUNCE] += replicas_transfer_system_leader(n->c, leader, &a->prng);
}

static bool begin_drain(struct nemesis *n, struct attack *a)
{
    admin_set_draining(n->admin, a->node, true);
    return false; /* nemesis_counts() asks the administrator for the number of requests */
}

static void end_drain(struct nemesis *n, struct attack *a)
{
    admin_set_draining(n->admin, a->node, false);
}

/* ---- The table ---------------------------------------------------------------------------------------------- */

/* Do not change the order: seeds refer to kinds by number. */
const struct kind nemesis_kinds[NEMESIS_KINDS] = {
    [KILL] = { "kill", begin_kill, NULL, -1, "kill -9 of a node" },
    [POWER] = { "power", begin_power, NULL, -1,
                "power cut of a node: unsynced writes are lost, torn, reordered" },
    [BLACKOUT] = { "blackout", begin_blackout, NULL, -1, "power cut of all nodes at once" },
    [EFFECT] = { "effect", begin_effect, end_effect, -1,
                 "a machine stops before a random write, sync or rename" },
    [RESTART] = { "restart", begin_restart, NULL, -1,
                  "a node is stopped as by SIGTERM, and restarts" },
    [WRITE] = { "write", begin_write, end_write, SIM_FAULT_WRITE, "writes fail" },
    [SYNC] = { "sync", begin_sync, end_sync, SIM_FAULT_SYNC,
               "syncs fail, and the unsynced data is lost" },
    [NAME] = { "name", begin_name, end_name, SIM_FAULT_NAME,
               "create, rename, remove and directory sync fail" },
    [FULL] = { "full", begin_full, end_full, SIM_FAULT_FULL,
               "writes fail because the disk is full" },
    [READ] = { "read", begin_read, end_read, SIM_FAULT_READ, "reads fail" },
    [STALL] = { "stall", begin_stall, end_stall, SIM_FAULT_STALL,
                "reads, writes and syncs take up to 4 s longer" },
    [SPACE] = { "space", begin_space, end_space, -1, "the disk is nearly full" },
    [LANE] = { "lane", begin_lane, NULL, -1, "a log, apply or read thread stops for up to 5 s" },
    [FREEZE] = { "freeze", begin_freeze, NULL, -1,
                 "a machine stops for up to 10 s; its clocks go on" },
    [CUT] = { "cut", begin_cut, end_cuts, -1, "a partition in two parts, clients on either side" },
    [ONEWAY] = { "oneway", begin_oneway, end_cuts, -1, "some links are blocked in one direction" },
    [ISOLATE] = { "isolate", begin_isolate, end_cuts, -1,
                  "a node receives nothing from the others, or sends nothing to them, or both" },
    [MESH] = { "mesh", begin_mesh, end_cuts, -1, "half of the links between nodes are blocked" },
    [DEAF] = { "deaf", begin_deaf, end_cuts, -1, "a node is cut off from half of the clients" },
    [RESET] = { "reset", begin_reset, NULL, -1, "every connection of a node is reset" },
    [FLAKY] = { "flaky", begin_net, end_net, -1, "connections are reset at random" },
    [SLOW] = { "slow", begin_net, end_net, -1, "latency of up to 300 ms, with jitter" },
    [CHOP] = { "chop", begin_net, end_net, -1,
               "data arrives in small segments, and windows are small" },
    [CLOCK] = { "clock", begin_wall, end_wall, -1,
                "a wall clock is set: ahead by up to 400 ms, or back by up to an hour" },
    [RATE] = { "rate", begin_rate, end_rate, -1, "clocks run up to 4 % too fast or slow" },
    [ABSENT] = { "absent", begin_absent, end_absent, -1,
                 "power cut of a node that stays down for minutes" },
    [SPLIT] = { "split", begin_split, NULL, -1, "a region is split at a random key" },
    [MOVE] = { "move", begin_move, end_steps, -1,
               "replicas are added, promoted, demoted and removed at random" },
    [TRANSFER] = { "hand", begin_transfer, NULL, -1, "a region's leadership is transferred" },
    [MERGE] = { "merge", begin_merge, end_steps, -1,
                "a region is merged with its right neighbour" },
    [LATE] = { "late", begin_late, end_late, -1,
               "a node's threads start their jobs up to 2 s late" },
    [AHEAD] = { "ahead", begin_ahead, end_wall, -1,
                "the PD leader's wall clock is set ahead by up to a year" },
    [LAG] = { "lag", begin_lag, NULL, -1, "the PD leader's apply thread stops for up to 12 s" },
    [BOUNCE] = { "bounce", begin_bounce, end_steps, -1,
                 "the PD leader changes several times a second, while clients request timestamps" },
    [DRAIN] = { "drain", begin_drain, end_drain, -1,
                "an administrator drains a store, and undrains it" },
    [DEPOSE] = { "depose", begin_depose, end_cuts, -1,
                 "a leader and a learner are cut off, and clients read from the learner what a new leader has "
                 "written; needs four nodes" },
    [PAUSE] = { "pause", begin_pause, end_pause, -1,
                "a machine and its clocks stop for up to 15 s; not in seeds with region.lease_reads" },
    [DAMAGE] = { "damage", begin_damage, end_damage, -1,
                 "an engine has a bad block; or files of some or all engines vanish or fail for a while" },
    [JUMP] = { "jump", begin_jump, end_wall, -1,
               "a wall clock is set ahead by up to an hour; on demand only" },
    [LIE] = { "lie", begin_lie, end_lie, SIM_FAULT_LIE,
              "syncs do nothing and report success; on demand only: acknowledged writes are lost" },
    [BACKUP] = { "backup", begin_backup, end_backup, -1,
                 "a node's disk is replaced by a copy from seconds ago, with which it must not serve; on demand only: the "
                 "other nodes must remember the node, so they may not all restart meanwhile" },
};

const char *nemesis_name(unsigned kind)
{
    return nemesis_kinds[kind].name;
}

const char *nemesis_doc(unsigned kind)
{
    return nemesis_kinds[kind].doc;
}

void nemesis_kinds_step(struct nemesis *n)
{
    static const struct {
        unsigned kind;
        void (*step)(struct nemesis *n, struct attack *a);
        uint64_t pause_max_ns; /* between two steps */
    } stepped_kinds[] = { { MOVE, step_move, 2 * SECOND },
                          { MERGE, step_merge, 2 * SECOND },
                          { BOUNCE, step_bounce, 20 * MS },
                          { PAUSE, step_pause, 100 * MS },
                          { DEPOSE, step_depose, 20 * MS } };
    if ((n->active_set >> DAMAGE & 1) && has_passing_damage(n))
        check_salvage_orders(n);
    for (unsigned i = 0; i < sizeof stepped_kinds / sizeof *stepped_kinds; i++) {
        struct attack *a = &n->active[stepped_kinds[i].kind];
        if (!(n->active_set >> stepped_kinds[i].kind & 1) ||
            sim_cluster_now(n->c) < a->next_step_at)
            continue;
        uint64_t count = n->counts[stepped_kinds[i].kind];
        stepped_kinds[i].step(n, a);
        if (n->counts[stepped_kinds[i].kind] > count)
            tracker_disturb(side_loads_tracker(n->side));
        a->next_step_at =
            sim_cluster_now(n->c) + random_time(a, 20 * MS, stepped_kinds[i].pause_max_ns);
    }
}
