/* An administrator stops all writes as cli/lua/switchover.lua does, and resumes them, while other loads write.
 *
 *   WRITING --writes.stop--> ASKING: two rounds of store.barrier --> CONFIRMED --> RESUMING --writes.resume--> WRITING
 *
 * From a confirmed barrier until the request to resume:
 * 1. No write was acknowledged with a stamp above the barrier. No transaction or call commits even above the stamps
 *    with which the stores have first confirmed the stop, because the barrier may follow these at once.
 * 2. No plain write that is sent then is acknowledged, and no store gets a pending eventual write.
 * 3. Every running store has the stop, also just after a start, unless it has lost its file STORES. */
#include "side_int.h"

#include <inttypes.h>
#include <limits.h>

#include "command.h"
#include "pd/metadata.h"
#include "sim_invariants/invariants.h"
#include "storage/store.h"

struct switchover {
    struct side_load load;
    enum { WRITING, STOPPING, ASKING, CONFIRMED, RESUMING } state;
    struct sim_command *command; /* NULL: none runs */
    uint64_t until;              /* true time at which the state ends */
    uint64_t stop, barrier;
    uint64_t closed;    /* the highest stamp with which a store has first confirmed the stop */
    unsigned confirmed; /* a bit for each of these stores */
    unsigned asked;     /* the node whose answer is next */
    unsigned rounds;    /* that have ended without an obstacle */
    bool has_obstacle;  /* in this round */
    bool is_last;       /* the faults have ended */
    uint64_t version;   /* the highest that a transaction or call has written */
    uint64_t locks;     /* how often a replica has applied a lock without a commit */
    uint64_t confirmed_at;
    uint64_t opened[SIM_CLUSTER_NODES_MAX]; /* how often each node had started at its last answer */
};

static struct switchover *switchover_of(struct side_load *load)
{
    return container_of(load, struct switchover, load);
}

void side_loads_add_switchover(struct side_loads *s)
{
    /* The other loads expect that time does its work, or that no write gets FAILED_PRECONDITION. */
    s->absent = ~(1u << SIDE_SWITCHOVER | 1u << SIDE_BATCHES | 1u << SIDE_EVENTUAL |
                  1u << SIDE_ASSERTIONS | 1u << SIDE_TXN | 1u << SIDE_CALLS | 1u << SIDE_SWEEPS |
                  1u << SIDE_BACKUPS | 1u << SIDE_CHANGES);
    s->tracker.time_stops = true;
    s->subjects = s->is_short ? 1u << SIDE_TXN | 1u << SIDE_EVENTUAL : 0;
}

/* ---- Checks ---- */

/* FINISH may follow the barrier, but not the lock that has chosen its version. A DECIDE is not among these changes. */
void side_switchover_apply(struct side_load *load, const struct txn_change *change)
{
    struct switchover *s = switchover_of(load);
    bool is_write = change->kind == TXN_CHANGE_PUT || change->kind == TXN_CHANGE_DELETE;
    s->locks += change->lock.attempt != 0 && change->lock.commit == 0;
    if (is_write && change->version > s->version)
        s->version = change->version;
}

void side_switchover_note_ok(struct side_load *load, uint16_t method, uint64_t sent_at)
{
    const struct switchover *s = switchover_of(load);
    bool writes = method == NET_RAW_PUT || method == NET_RAW_DELETE || method == NET_CAS ||
                  method == NET_CAS_DELETE || method == NET_BATCH;
    if (writes && s->state == CONFIRMED && sent_at > s->confirmed_at)
        side_fail(load, "method 0x%04x is acknowledged while writes are stopped", method);
}

static uint64_t starts_of(struct node *n)
{
    return storage_starts(node_storage(n))->count;
}

static void check(struct switchover *s)
{
    struct side_load *load = &s->load;
    uint64_t acknowledged = workload_newest_write(load->all->workload);
    if (acknowledged > s->barrier)
        side_fail(load, "the barrier is %" PRIu64 ", but a write is acknowledged at %" PRIu64,
                  s->barrier, acknowledged);
    uint64_t decided = invariants_last_decision(sim_cluster_config(load->cluster)->invariants);
    uint64_t committed = decided > s->version ? decided : s->version;
    if (committed > s->closed)
        side_fail(load, "all stores had the stop at %" PRIu64 ", but a commit follows at %" PRIu64,
                  s->closed, committed);
    for (unsigned i = 0; i < sim_cluster_config(load->cluster)->nodes; i++) {
        struct node *n = sim_cluster_node(load->cluster, i);
        if (n == NULL || node_metadata(n)->version == 0)
            continue;
        if (pd_paused_find(&node_metadata(n)->paused, PD_PAUSED_WRITES).still_at != s->stop)
            side_fail(load, "n%u has forgotten the stop that it has confirmed", i + 1);
        /* a restart makes writes of the journal pending again */
        if (starts_of(n) == s->opened[i] && node_pending_writes(n) > 0)
            side_fail(load, "n%u has pending writes after the barrier", i + 1);
    }
}

/* ---- Commands ---- */

static void start(struct switchover *s, const char *name, const char *argument, uint64_t value)
{
    struct value *arguments = value_new(VALUE_MAP);
    if (argument != NULL)
        value_set_u64(arguments, argument, value);
    s->command = sim_command_start(s->load.cluster, side_random_node(&s->load), name, arguments);
}

static void enter(struct switchover *s, int state, uint64_t ns_max)
{
    s->state = state;
    s->until = sim_cluster_now(s->load.cluster) + prng_range(&s->load.prng, ns_max / 8, ns_max);
    sim_cluster_trace(s->load.cluster, "side", "switchover: state %d, barrier %" PRIu64, state,
                      s->barrier);
}

static void take_answer(struct switchover *s, const struct value *answer)
{
    unsigned i = s->asked;
    struct node *n = sim_cluster_node(s->load.cluster, i);
    uint64_t stamp = value_get_u64(answer, "stamp", 0);
    bool has_stop = value_get_u64(answer, "stop", 0) == s->stop;
    if (has_stop && !(s->confirmed >> i & 1) && stamp > s->closed)
        s->closed = stamp;
    s->confirmed |= (unsigned)has_stop << i;
    s->has_obstacle |= !has_stop || value_get_number(answer, "pending", 1) > 0;
    s->barrier = i == 0 || stamp > s->barrier ? stamp : s->barrier;
    s->opened[i] = n != NULL && node_pending_writes(n) == 0 ? starts_of(n) : 0;
    if (++s->asked < sim_cluster_config(s->load.cluster)->nodes)
        return;
    s->rounds += !s->has_obstacle;
    s->asked = s->has_obstacle = 0;
    if (s->rounds < 2)
        return;
    s->confirmed_at = sim_cluster_now(s->load.cluster);
    s->load.checked++;
    enter(s, CONFIRMED, s->load.all->is_short ? 2 * SECOND : 15 * SECOND);
}

static void take_result(struct switchover *s, err_t rc, const struct value *result)
{
    if (s->state == STOPPING && rc == ERR_OK) {
        s->stop = value_get_u64(result, "stop", 0);
        s->closed = s->confirmed = s->asked = s->rounds = s->has_obstacle = 0;
        enter(s, ASKING, 20 * SECOND);
    } else if (s->state == ASKING && rc == ERR_OK) {
        take_answer(s, result);
    } else if (s->state == RESUMING && rc == ERR_OK) {
        enter(s, WRITING, s->load.all->is_short ? 2 * SECOND : 20 * SECOND);
    } else if (s->state == RESUMING && rc == ERR_FAILED_PRECONDITION) {
        s->state = STOPPING; /* a late request has stopped the writes again */
    }
}

static void step(struct side_load *load)
{
    struct switchover *s = switchover_of(load);
    if (s->state == CONFIRMED)
        check(s);
    if (s->command != NULL && !sim_command_has_ended(s->command))
        return;
    if (s->command != NULL)
        take_result(s, s->command->rc, s->command->result);
    sim_command_free(s->command);
    s->command = NULL;
    if (s->until == 0)
        enter(s, WRITING, 2 * SECOND);
    if (s->state == CONFIRMED)
        check(s);
    if (sim_cluster_now(load->cluster) >= s->until)
        s->state = s->state == WRITING || s->state == STOPPING ? STOPPING : RESUMING;
    if (s->state == STOPPING)
        start(s, "writes.stop", /* argument */ NULL, 0);
    else if (s->state == ASKING)
        start(s, "store.barrier", "id", s->asked + 1);
    else if (s->state == RESUMING)
        start(s, "writes.resume", "stop", s->stop);
}

/* Stops the writes just after a transaction has locked a key, and delays its other steps meanwhile. */
static void overtake_transaction(struct switchover *s)
{
    struct sim_cluster *c = s->load.cluster;
    uint64_t locks = s->locks, ns = prng_range(&s->load.prng, 20 * MS, 300 * MS);
    unsigned pd = UINT_MAX;
    for (unsigned i = 0; i < 4000 && s->locks == locks; i++) {
        if (i % 100 == 0)
            side_hurry(s->load.all->loads[i % 200 == 0 ? SIDE_TXN : SIDE_CALLS]);
        sim_cluster_run(c, MS / 20);
    }
    (void)side_find_pd(c, &pd);
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++)
        if (i != pd && sim_cluster_is_up(c, i))
            sim_world_stall_lane(sim_cluster_world(c, i), ENV_LANE_APPLY, ns);
    for (unsigned i = 0; i < ns / MS && s->state != CONFIRMED; i++) {
        step(&s->load);
        sim_cluster_run(c, MS);
    }
}

/* The store must take no write until it knows of the stop again. */
static void lose_stores_file(struct side_load *load)
{
    unsigned node = side_random_node(load);
    if (!sim_cluster_is_up(load->cluster, node))
        return;
    sim_cluster_trace(load->cluster, "side", "switchover: n%u loses its file STORES", node + 1);
    sim_cluster_crash(load->cluster, node, SIM_CRASH_KILL, 200 * MS);
    (void)!sim_disk_remove_name(sim_cluster_disk(load->cluster, node), "/store/STORES");
}

static void act(struct side_load *load)
{
    struct switchover *s = switchover_of(load);
    if (s->state == CONFIRMED && !s->is_last &&
        prng_chance(&load->prng, 1, load->all->is_short ? 64 : 1024))
        lose_stores_file(load);
    if (s->state == WRITING && sim_cluster_now(load->cluster) >= s->until && s->until != 0 &&
        prng_chance(&load->prng, 3, 4))
        overtake_transaction(s);
    step(load);
}

/* Without faults a barrier must be confirmed. This last stop also outlasts late requests of earlier ones. */
void side_loads_resume_writes(struct side_loads *all)
{
    struct switchover *s = switchover_of(all->loads[SIDE_SWITCHOVER]);
    struct sim_cluster *c = s->load.cluster;
    uint64_t checked = s->load.checked, until = sim_cluster_now(c) + 180 * SECOND;
    if (all->absent >> SIDE_SWITCHOVER & 1)
        return;
    s->is_last = true;
    while ((s->load.checked == checked || s->state != WRITING) && side_loads_error(all) == NULL) {
        if (sim_cluster_now(c) > until)
            side_fail(&s->load, "without faults, it stays in the state %d", s->state);
        act(&s->load);
        sim_cluster_run(c, 10 * MS);
    }
    sim_cluster_run(c, 3 * SECOND); /* until all nodes know */
}

static void free_switchover(struct side_load *load)
{
    sim_command_free(switchover_of(load)->command);
}

const struct side_ops side_switchover = { sizeof(struct switchover), .pause_ns = 10 * MS,
                                          .act = act, .free = free_switchover };
