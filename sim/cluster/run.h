/* One simulated run. Its plan has a seed, nodes, a duration and faults; its result is a verdict.
 *
 *   start ── load, storms, calms ──> heal ── all nodes start ── every endpoint serves ── all keys are read ──> check
 *   in some seeds then: stores are lost ── flotilla recover ── check (disaster.h)
 *
 * passed   no acknowledged write was lost, no read was stale, timestamps grew; after the faults all nodes serve again,
 *          and their replicas are equal; the states of stores changed only on request
 * failed   one of these is not true; `why` says which
 * void     the run proves nothing: few operations were acknowledged, no fault had an effect, or the checker gave up */
#pragma once

#include "sim_cluster/disaster.h"
#include "sim_cluster/nemesis.h"
#include "sim_cluster/workload.h"
#include "sim_world/marks.h"
#include "sim_check/unchecked.h"

enum {
    RUN_NODES_DEFAULT = 3,
    RUN_SECONDS_DEFAULT = 600,
    RUN_SECONDS_SHORT = 10,
    RUN_ACKNOWLEDGED_PER_MINUTE = 100
};

struct run_plan {
    uint64_t seed;
    unsigned nodes, joiners; /* the last `joiners` nodes join the others (cluster.h) */
    /* virtual time under load and faults; the final checks come after it */
    uint64_t seconds;
    bool is_short; /* it has only some side loads, and many brief attacks that are aimed at them */
    const char *load;  /* the name of its only side load; NULL: the seed chooses them */
    bool keeps_leases; /* although machines are paused: shows that the checks notice old values */
    /* Runs commands of `flotilla`. NULL: the run has neither the load `changes` nor `switchover`. */
    program_main *program;
    struct nemesis_plan faults;
};

enum run_verdict { RUN_PASSED = 0, RUN_FAILED = 1, RUN_VOID = 3 };

/* The result of a run. It has no pointers, because the process of the run sends it to another process. */
struct run_result {
    enum run_verdict verdict;
    char why[4000];
    uint64_t ended_s;             /* virtual time at which the run failed or ended */
    uint64_t virtual_ns, wall_ns; /* duration of the whole run; seeds.c sets wall_ns */
    uint64_t hash, events;        /* hash over all events, and their number */
    struct workload_counts ops;
    uint64_t side[SIDE_KINDS];  /* checked results of each side load */
    uint64_t disturbed_commits; /* as in sim_txn/tracker.h */
    struct side_changes_counts changes;
    struct sim_mark_counts marks;
    struct unchecked unchecked;
    struct disaster_counts disaster;
    struct sim_cluster_counts nodes;
    uint64_t faults[NEMESIS_KINDS]; /* how many times each kind of attack took effect */
    unsigned attacks;               /* number of attacks, skipped ones included */
    uint64_t swarm;                 /* bit set of the kinds of attack (nemesis_swarm) */
};

struct run_output {
    FILE *trace; /* actions of nodes, clients and nemesis; NULL: none */
    enum logger_level log;
    FILE *events;  /* every event of the simulation; NULL: none */
    FILE *history; /* client history as JSON lines for history_check; NULL: none */
};

/* Executes a run. The same plan gives the same result on every machine. */
void run_one(const struct run_plan *plan, const struct run_output *output, struct run_result *ret);
