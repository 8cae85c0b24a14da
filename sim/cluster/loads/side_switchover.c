/* Runs `flotilla backup stop-writes` and `backup resume-writes`, while other loads write.
 *
 *   WRITING --> STOPPING: it asks the stores --> CONFIRMED: it waits for the repository --> RESUMING --> WRITING
 *
 * The barrier is the highest stamp in the stores' last answers. From CONFIRMED until the command to resume:
 * 1. No write was acknowledged with a stamp above the barrier. No transaction or call commits even above the stamps
 *    with which the stores have first confirmed the stop, because the barrier may follow these at once.
 * 2. No plain write that is sent then is acknowledged, and no store gets a pending eventual write.
 * 3. Every running store has the stop, also just after a start, unless it has lost its file STORES.
 * 4. If the command succeeds, its time is above the barrier, and the repository has reached that time.
 * 5. The request of an earlier `backup resume-writes` may arrive again, and changes nothing.
 *
 * After the faults a last stop must succeed, and a standby is promoted with its time. */
#include "side_int.h"

#include <inttypes.h>
#include <limits.h>

#include "base/hlc.h"
#include "base/must.h"
#include "base/pb.h"
#include "base/u64.h"
#include "fields/adminpb.h"
#include "pd/metadata.h"
#include "sim_invariants/invariants.h"
#include "site.h"
#include "storage/store.h"

enum { HOLD_MS = 1000 };

struct switchover {
    struct side_load load;
    enum { WRITING, STOPPING, CONFIRMED, RESUMING } state;
    struct sim_program *program; /* NULL: none runs */
    uint64_t until;              /* true time at which the state ends */
    uint64_t stop, barrier;
    uint64_t closed;    /* the highest stamp with which a store has first confirmed the stop */
    unsigned confirmed; /* a bit for each of these stores */
    bool waits_for_lock,
        is_held;      /* the command is to wait before its request to stop; it does so now */
    bool is_last;     /* the faults have ended */
    uint64_t version; /* the highest that a transaction or call has written */
    uint64_t locks;   /* how often a replica has applied a lock without a commit */
    uint64_t confirmed_at;
    struct buf late; /* JSON: the arguments of the last backup.resume_writes that has succeeded */
    uint64_t printed_ms; /* the last time that the command has printed, and its text */
    char printed[40];
    bool has_succeeded;                     /* with that time, and the stop is still in force */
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
                  1u << SIDE_ASSERTIONS | 1u << SIDE_TXN | 1u << SIDE_CALLS | 1u << SIDE_SWEEPS);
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
    struct switchover *s = switchover_of(load);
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

/* ---- The commands ---- */

static void enter(struct switchover *s, int state, uint64_t ns_max)
{
    s->state = state;
    s->until = sim_cluster_now(s->load.cluster) + prng_range(&s->load.prng, ns_max / 8, ns_max);
    sim_cluster_trace(s->load.cluster, "side", "switchover: state %d, barrier %" PRIu64, state,
                      s->barrier);
}

static void take_answer(struct switchover *s, const struct value *answer)
{
    unsigned i = (unsigned)value_get_u64(answer, "id", 0) - 1;
    struct node *n = sim_cluster_node(s->load.cluster, i);
    uint64_t stamp = value_get_u64(answer, "stamp", 0);
    bool has_stop = value_get_u64(answer, "stop", 0) == s->stop;
    if (has_stop && !(s->confirmed >> i & 1))
        s->closed = u64_max(s->closed, stamp);
    s->confirmed |= (unsigned)has_stop << i;
    s->barrier = u64_max(s->barrier, stamp);
    s->opened[i] = n != NULL && node_pending_writes(n) == 0 ? starts_of(n) : 0;
}

static void ignore(struct side_load *, size_t, err_t, struct bytes)
{
}

static void resume_late(struct switchover *s)
{
    struct buf body = { 0 };
    if (s->late.len == 0 || s->load.running > 0)
        return;
    pb_append_bytes(&body, PB_ADMIN_REQUEST_VERB, BYTES("backup.resume_writes"));
    pb_append_bytes(&body, PB_ADMIN_REQUEST_ARGUMENTS, buf_bytes(&s->late));
    side_send(&s->load, side_random_node(&s->load), NET_ADMIN, &body, /* item */ 0, ignore);
}

static void before(struct sim_program *p, struct sim_step step)
{
    struct switchover *s = p->user;
    if (s->waits_for_lock && sim_step_is(step, "backup.stop_writes")) {
        s->is_held = true;
        sim_program_suspend(p, HOLD_MS);
        s->is_held = false;
    }
    if (s->state == STOPPING && sim_step_is(step, "backup.read_last_good")) {
        if (s->confirmed != (1u << sim_cluster_config(s->load.cluster)->nodes) - 1)
            side_fail(&s->load, "stop-writes goes on before all stores have confirmed the stop");
        s->confirmed_at = sim_cluster_now(s->load.cluster);
        s->load.checked++;
        enter(s, CONFIRMED, s->load.all->is_short ? 3 * SECOND : 15 * SECOND);
        resume_late(s);
    }
}

static void after(struct sim_program *p, struct sim_step step, const struct value *result)
{
    struct switchover *s = p->user;
    const struct value *stores = value_get(result, "stores");
    if (sim_step_is(step, "backup.stop_writes")) {
        s->stop = value_get_u64(result, "stop", 0);
        s->closed = s->confirmed = 0;
    } else if (s->state == STOPPING && sim_step_is(step, "backup.read_barrier")) {
        s->barrier = 0;
        for (size_t i = 0; i < stores->count; i++)
            take_answer(s, &stores->items[i]);
    } else if (sim_step_is(step, "backup.resume_writes")) {
        buf_clear(&s->late);
        must(value_to_json(step.in, /* pretty */ false, &s->late));
    } else if (sim_step_is(step, "print_time")) {
        s->printed_ms = value_get_u64(step.in, "ms", 0);
        snprintf(s->printed, sizeof s->printed, "%.*s", (int)result->bytes.len,
                 (const char *)result->bytes.data);
    }
}

static void start(struct switchover *s, int state, const char *command)
{
    static const struct sim_watcher watcher = { .before = before, .after = after };
    sim_program_kill(s->program);
    enter(s, state, 20 * SECOND);
    s->has_succeeded = false;
    s->program = sim_program_start(side_changes_runner(s->load.all), &watcher, s, "%s", command);
}

/* Some stops begin while a store is down. It must not be passed over. */
static void stop_writes(struct switchover *s)
{
    if (!s->is_last && prng_chance(&s->load.prng, 1, 4))
        sim_cluster_crash(s->load.cluster, side_random_node(&s->load), SIM_CRASH_KILL, 8 * SECOND);
    start(s, STOPPING, "backup stop-writes --repository " SITE_REPOSITORY);
}

static void resume_writes(struct switchover *s)
{
    start(s, RESUMING, "backup resume-writes --not-promoted");
}

static void check_success(struct switchover *s)
{
    uint64_t stamp = hlc_pack(s->printed_ms, 0), reach = side_changes_reach(s->load.all);
    if (s->state == STOPPING || stamp <= s->barrier || reach < stamp)
        side_fail(&s->load,
                  "stop-writes succeeds with %" PRIu64 ", but the barrier is %" PRIu64
                  ", and the repository is at %" PRIu64,
                  stamp, s->barrier, reach);
    s->has_succeeded = true;
    s->load.checked++;
}

static void take_exit(struct switchover *s, int code)
{
    s->program = NULL;
    if (s->state == RESUMING && code == 0) {
        enter(s, WRITING, s->load.all->is_short ? 2 * SECOND : 20 * SECOND);
    } else if (code == 0) {
        check_success(s);
    } else if (s->state != CONFIRMED) {
        s->until = sim_cluster_now(s->load.cluster) + 500 * MS;
    }
}

static void step(struct switchover *s)
{
    if (s->state == CONFIRMED)
        check(s);
    if (s->program != NULL && !sim_program_runs(s->program))
        take_exit(s, s->program->code);
    bool is_patient = s->is_last || s->state == RESUMING;
    if (sim_cluster_now(s->load.cluster) < s->until || (s->program != NULL && is_patient))
        return;
    if (s->state == WRITING)
        stop_writes(s);
    else
        resume_writes(s);
}

/* Stops the writes just after a transaction has locked a key, and delays its other steps meanwhile. */
static void overtake_transaction(struct switchover *s)
{
    struct sim_cluster *c = s->load.cluster;
    uint64_t ns = prng_range(&s->load.prng, 20 * MS, 300 * MS);
    unsigned pd = UINT_MAX;
    s->waits_for_lock = true;
    stop_writes(s);
    for (unsigned i = 0; i < 100 && !s->is_held; i++)
        sim_cluster_run(c, MS);
    uint64_t locks = s->locks;
    for (unsigned i = 0; i < 4000 && s->locks == locks; i++) {
        if (i % 100 == 0)
            side_hurry(s->load.all->loads[i % 200 == 0 ? SIDE_TXN : SIDE_CALLS]);
        sim_cluster_run(c, MS / 20);
    }
    (void)side_find_pd(c, &pd);
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++)
        if (i != pd && sim_cluster_is_up(c, i))
            sim_world_stall_lane(sim_cluster_world(c, i), ENV_LANE_APPLY, ns);
    s->waits_for_lock = false;
    sim_program_wake(s->program);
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
    if (s->until == 0)
        enter(s, WRITING, 2 * SECOND);
    if (s->state == CONFIRMED && !s->is_last &&
        prng_chance(&load->prng, 1, load->all->is_short ? 64 : 1024))
        lose_stores_file(load);
    if (s->state == WRITING && sim_cluster_now(load->cluster) >= s->until &&
        prng_chance(&load->prng, 3, 4))
        overtake_transaction(s);
    step(s);
}

static bool goes_on(struct switchover *s, uint64_t until)
{
    if (sim_cluster_now(s->load.cluster) > until)
        side_fail(&s->load, "without faults, it stays in the state %d: %s", s->state,
                  s->program != NULL ? s->program->said : "");
    sim_cluster_run(s->load.cluster, 10 * MS);
    return side_loads_error(s->load.all) == NULL;
}

/* The last stop also outlasts late requests of earlier commands. */
void side_loads_resume_writes(struct side_loads *all)
{
    struct switchover *s = switchover_of(all->loads[SIDE_SWITCHOVER]);
    struct sim_cluster *c = s->load.cluster;
    if (all->absent >> SIDE_SWITCHOVER & 1)
        return;
    s->is_last = true;
    s->has_succeeded = false;
    for (uint64_t until = sim_cluster_now(c) + 300 * SECOND;
         !s->has_succeeded && goes_on(s, until);)
        act(&s->load);
    if (side_loads_error(all) == NULL)
        side_changes_switch_over(all, s->printed, hlc_pack(s->printed_ms, 0));
    for (uint64_t until = sim_cluster_now(c) + 60 * SECOND;
         s->state != WRITING && goes_on(s, until);)
        step(s);
    side_changes_rest(all);
    sim_cluster_run(c, 3 * SECOND); /* until all nodes know */
}

static void free_switchover(struct side_load *load)
{
    buf_free(&switchover_of(load)->late);
}

const struct side_ops side_switchover = { sizeof(struct switchover), .pause_ns = 10 * MS,
                                          .overlaps = true, .act = act, .free = free_switchover };
