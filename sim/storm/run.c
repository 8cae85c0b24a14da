/* Runs one storm (storm.h has an overview). */
#include "storm_int.h"

#include <stdarg.h>
#include <stdlib.h>

#include "base/logger.h"
#include "base/must.h"
#include "region/change_log.h"
#include "sim_storm/safe_times.h"

/* A run with fewer acknowledged operations proves nothing. */
enum { ACKNOWLEDGED_MIN = 100, SHORT_COMMITS_MIN = 20 };

uint64_t storm_now(const struct storm *s)
{
    return sim_world_true_now(s->home);
}

void storm_run_for(struct storm *s, uint64_t ns)
{
    (void)!sim_world_run_for(s->home, ns);
}

void storm_trace(const struct storm *s, const char *who, const char *format, ...)
{
    va_list args;
    if (s->trace == NULL)
        return;
    fprintf(s->trace, "%11.6f %-6s ", (double)storm_now(s) / 1e9, who);
    va_start(args, format);
    vfprintf(s->trace, format, args);
    va_end(args);
    fputc('\n', s->trace);
}

void storm_fail(struct storm *s, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vsnprintf(s->result->why, sizeof s->result->why, format, args);
    va_end(args);
    storm_trace(s, "FAILED", "%s", s->result->why);
    storm_trace_regions(s);
    longjmp(s->failed, 1);
}

/* ---- Stages ---------------------------------------------------------------------------------- */

/* Draws the choices of the run, and starts the stores. */
static void begin(struct storm *s)
{
    list_init(&s->messages);
    list_init(&s->ops);
    s->invariants = invariants_new(STORM_TXN_NS, STORM_TXN_NS);
    s->history = history_new();
    s->writes = writes_new();
    promises_init(&s->promises);
    map_init(&s->copies.by_id, /* seed */ 1);
    s->last_region = REGION_SYSTEM;
    s->last_peer = 100; /* the first peers have the ids of their stores */
    for (unsigned i = 0; i < STORM_CLIENTS_MAX; i++)
        s->clients[i] = (struct storm_client){ .storm = s, .id = i };
    storm_draw(s);
    s->key_count = s->draw.keys;
    storm_exactly_once_begin(s);
    if (storm_chance(s, 25 * PERCENT))
        s->late_snapshot_ppm = (uint32_t)storm_random(s, 600000, 1000000);
    s->has_nodes = s->draw.txn.clients > 0;
    if (s->has_nodes)
        storm_txns_begin(s);
    for (unsigned i = 0; i < s->draw.stores; i++)
        storm_machine_create(s, i);
    storm_run_for(s, 2 * SECOND);
}

static void check_safe_times(struct storm *s)
{
    struct region_store *stores[sizeof s->machines / sizeof *s->machines];
    struct err e;
    for (unsigned i = 0; i < s->draw.stores; i++)
        stores[i] = s->machines[i].regions;
    if (safe_times_check(stores, s->draw.stores, &e) != ERR_OK)
        storm_fail(s, "%s", e.msg);
}

/* In one run of three, each store keeps its changes from some time on. sim/invariants reads them. */
static void keep_changes(struct storm *s)
{
    if (s->seed / 9 % 3 != 0 || !storm_chance(s, 5 * PERCENT))
        return;
    struct storm_machine *m = storm_machine_random(s);
    if (m != NULL)
        region_change_log_keep(m->regions);
}

/* The phase with faults: clients send requests while regions change. Checks every 5 ms that the ranges of regions do
 * not overlap, that memory is limited, and that replicas keep the promises of their messages (promise.h). */
static void run_storm(struct storm *s)
{
    static const uint64_t check_every_ns = 5 * MS;
    uint64_t end = storm_now(s) + s->draw.length_ns, next_check_ns = 0;
    sim_marks_begin(s->home, s->seed, 500 * MS, &s->result->counts.marks);
    while (storm_now(s) < end) {
        uint64_t step_ns = storm_random_scaled(s, 20000, 2 * MS);
        storm_run_for(s, step_ns);
        storm_machines_update(s);
        if (s->is_short)
            storm_aim_step(s);
        storm_fault_step(s, step_ns);
        storm_bad_blocks_step(s, step_ns);
        storm_service_step(s, step_ns);
        if (prng_below(&s->prng, s->draw.change_every_ns) < step_ns)
            storm_change_step(s);
        if (s->draw.other_keys_every_ns != 0 &&
            prng_below(&s->prng, s->draw.other_keys_every_ns) < step_ns)
            storm_clients_focus(s);
        storm_clients_step(s);
        storm_exactly_once_step(s, step_ns);
        storm_system_step(s, step_ns);
        if (storm_now(s) < next_check_ns)
            continue;
        keep_changes(s);
        storm_check_ranges(s);
        storm_check_memory(s);
        storm_bad_blocks_check(s);
        check_safe_times(s);
        storm_sizes_check(s);
        for (unsigned i = 0; i < s->draw.stores; i++)
            storm_check_promises(&s->machines[i]);
        next_check_ns = storm_now(s) + check_every_ns;
    }
    sim_marks_end(s->home);
}

/* Makes each store in turn lead all regions that have a replica on it, and waits until all requests have ended. Then
 * checks that no write of exactly_once.c or system.c is lost, that all keys can be read, and that replicas have the
 * same rows. `when` is part of a failure's text. */
static void check_everything(struct storm *s, const char *when)
{
    storm_check_settles(s, when);
    s->lacks_whole = false;
    for (uint64_t store = 1; store <= s->draw.stores; store++) {
        storm_change_leaders(s, store);
        storm_check_settles(s, when);
    }
    storm_clients_finish(s);
    storm_exactly_once_finish(s);
    storm_system_check(s);
    storm_clients_read_all(s);
    storm_check_settles(s, when);
    storm_check_replicas(s, when);
    storm_check_open_files(s, when);
}

/* Plays the scene in which a crash undoes a snapshot, and checks everything directly afterwards. During the storm this
 * scene can miss a bug: the store soon falls behind again, and its next snapshot repairs the wrong state. */
static void undo_last_snapshot(struct storm *s)
{
    s->calm = false;
    storm_scene_undo_snapshot(s);
    storm_fault_end_all(s);
    check_everything(s, "after a crash has undone a snapshot");
}

/* Crashes all stores, and starts them again. */
static void restart_all(struct storm *s)
{
    for (unsigned i = 0; i < s->draw.stores; i++)
        storm_machine_crash(&s->machines[i], storm_crash_kind(&s->machines[i]));
    storm_machines_update(s);
}

static void end_long(struct storm *s)
{
    if (s->draw.loses_a_store)
        storm_lose_store(s, /* any */ NULL);
    storm_fault_end_all(s);
    if (s->draw.loses_a_store) {
        storm_check_settles(s, "after the loss of a store");
        storm_lose_end(s);
    }
    if (s->draw.unfit_stores) {
        storm_unfit_begin(s);
        storm_unfit_check(s);
        storm_unfit_end(s);
    }
    if (s->txns != NULL) {
        storm_check_settles(s, "after the transactions");
        storm_txns_finish(s);
    }
    check_everything(s, "after the storm");
    if (s->txns == NULL) /* scenes have only plain requests */
        storm_scene_play_some(s);
    for (unsigned i = 0; i < 2 && s->draw.damaged_store != 0;
         i++) /* twice: the scene often gives up */
        undo_last_snapshot(s);
    if (s->draw.bad_block_every_ns != 0) {
        storm_scene_damage_two(s);
        check_everything(s, "after damage to two stores");
    }
    storm_scene_restart_one(s);
    storm_check_settles(s, "after a restart of one store");
    storm_scene_copy_wrong_row(s);
    restart_all(s);
    check_everything(s, "after a restart of all stores");
    if (s->draw.bad_block_every_ns != 0) {
        storm_scene_fail_shared_reads(s);
        check_everything(s, "after leaders could not read rows");
        storm_scene_lose_only_replica(s);
        check_everything(s, "after the files of an only replica have returned");
        storm_scene_fail_reads(s);
        check_everything(s, "after only replicas have refused writes");
    }
}

static void end_short(struct storm *s)
{
    storm_fault_end_all(s);
    storm_check_settles(s, "after the transactions");
    storm_txns_finish(s);
    if (storm_chance(s, 25 * PERCENT))
        restart_all(s);
    storm_check_settles(s, "after the storm");
    storm_clients_finish(s);
    storm_system_check(s);
    storm_check_settles(s, "after the storm");
    storm_check_replicas(s, "after the storm");
    if (s->draw.bad_block_every_ns != 0) { /* few long runs get to this scene */
        storm_scene_lose_only_replica(s);
        check_everything(s, "after the files of an only replica have returned");
    } else {
        storm_scene_answer_from_minority(s);
    }
}

/* Sets the result's virtual time, hash and number of events. */
static void collect_result(struct storm *s)
{
    s->result->virtual_ns = storm_now(s);
    s->result->hash = sim_world_hash(s->home);
    s->result->events = sim_world_events(s->home);
}

/* Stops the stores, and frees them and what the run has recorded. */
static void free_run(struct storm *s)
{
    for (unsigned i = 0; i < s->draw.stores; i++) {
        storm_machine_crash(&s->machines[i], SIM_CRASH_KILL);
        logger_free(s->machines[i].log);
        sim_disk_free(s->machines[i].disk);
    }
    if (s->txns != NULL)
        storm_txns_end(s);
    invariants_free(s->invariants);
    history_free(s->history);
    writes_free(s->writes);
    free(s->stamps);
    promises_free(&s->promises);
    storm_copies_free(s);
}

void storm_run(uint64_t seed, bool is_short, FILE *trace, struct storm_result *ret)
{
    struct storm *s = must_calloc(1, sizeof *s);
    memset(ret, 0, sizeof *ret);
    s->seed = seed;
    s->is_short = is_short;
    s->trace = trace;
    s->result = ret;
    s->home = sim_world_new(seed, /* disk */ NULL);
    prng_seed(&s->prng, seed);
    if (setjmp(s->failed) != 0) { /* storm_fail() was called: the memory of the run is not freed */
        ret->verdict = STORM_FAILED;
        collect_result(s);
        return;
    }
    begin(s);
    run_storm(s);
    (s->is_short ? end_short : end_long)(s);
    storm_history_check(s);
    uint64_t acknowledged =
        is_short ? ret->counts.transactions + ret->counts.calls : ret->counts.acknowledged;
    if (ret->verdict == STORM_PASSED &&
        acknowledged < (is_short ? SHORT_COMMITS_MIN : ACKNOWLEDGED_MIN)) {
        ret->verdict = STORM_VOID;
        snprintf(ret->why, sizeof ret->why, "only %llu operations were acknowledged",
                 (unsigned long long)acknowledged);
    }
    collect_result(s);
    free_run(s);
    sim_world_close(s->home);
    free(s);
}
