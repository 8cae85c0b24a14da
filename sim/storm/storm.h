/* A storm: stores whose regions change while clients write, messages are lost and machines crash. One seed decides
 * everything in a run.
 *
 *   start ── load, changes, faults at a high rate ──> calm ── settle ── crash all ── settle ──> verdict
 *
 * A storm uses runtime/region directly, without whole nodes: it has no placement driver and no scripts. So a
 * run takes about a second, and most of what happens in it overlaps with a split, a merge or a move of a region.
 *
 *   draw.c      chooses random limits, delays and rates for the run; limits are often small
 *   machine.c   stores that start, stop, crash and start again
 *   wire.c      messages between stores: slow, lost, or cut off
 *   hints.c     hints for followers that are lost, late, corrupt, or for another entry
 *   client.c    requests; op.c sends them, history.c records them
 *   exactly_once.c  exactly-once writes, several at a time, some of them sent more than once
 *   system.c    writes to region 1: system rows, timestamps, namespaces
 *   txn.c       in some runs transactions, leases and watches; node.c gives the stores the code that serves them
 *   copies.c    which keys may have lost their history, because a disk was full while a region was copied to it
 *   change.c    splits, merges, moves and transfers
 *   scene.c     sequences of events that random steps rarely cause
 *   fault.c     crashes, stalls and cuts, often right after a change
 *   aim.c       in short storms: faults and changes between two steps of a commit, a repeat or a split
 *   damage.c    files of received snapshots that a start finds damaged, or cannot open
 *   bad_blocks.c  engines with bad blocks, or that do not open
 *   service.c   calls that concern a whole store: pauses, transfers of all leaderships, other limits
 *   lose.c      a store that is lost; others replace it
 *   unfit.c     stores whose clock is wrong or whose engine hangs for long; others serve the regions
 *   promise.c   checks that replicas keep what their messages have promised
 *   check.c     checks during the run and at the end
 *   seeds.c     runs many storms */
#pragma once

#include <stdint.h>
#include <stdio.h>

#include "sim_world/marks.h"
#include "sim_check/unchecked.h"

enum storm_verdict {
    STORM_PASSED = 0,
    STORM_FAILED = 1, /* `why` says what is wrong */
    /* the run proves nothing: too few operations were acknowledged, or the checker gave up */
    STORM_VOID = 3,
};

struct storm_counts { /* only uint64_t fields, because seeds.c adds them up as an array */
    struct sim_mark_counts marks;
    /* ended requests, by their result; `repeated`: how many times an exactly-once write had no result and was sent
     * again */
    uint64_t acknowledged, refused, undetermined, repeated;
    /* sums over all stores: a split of a region with three replicas counts three times */
    uint64_t splits, merges, snapshots, removals;
    uint64_t crashes, stalls, cuts, shortages, disk_errors; /* faults */
    /* `comparisons`: how many times the replicas of a region were compared; the other fields: calls of service.c */
    uint64_t comparisons, pauses, transfers_of_all, changes_of_limits;
    uint64_t exactly_once;  /* writes of exactly_once.c that have a result */
    uint64_t system_writes; /* acknowledged writes of system.c */
    /* txn.c: commits; responses to polls and their events; values that have expired, or lost their lease */
    uint64_t transactions, watched, snapshot_reads, expiries, ended_leases;
    uint64_t calls, timers;     /* txn.c: results of procedures; timers that have run */
    uint64_t disturbed_commits; /* as in sim_txn/tracker.h */
    struct unchecked unchecked;
    uint64_t cut_histories; /* how many times a full disk may have cost a key its past (copies.c) */
    uint64_t losses;        /* stores that were lost and replaced (lose.c) */
    uint64_t unfit_stores;  /* stores that were unfit to lead for long (unfit.c) */
    uint64_t wrong_rows;    /* copies while a replica had a wrong row (scene_confirm.c) */
    uint64_t hints, hint_faults;       /* used by followers; messages that hints.c has hit */
    uint64_t bad_blocks, lost_engines; /* bad_blocks.c */
    uint64_t time_skips;               /* how many times all clocks were set ahead (clock.c) */
    /* damage.c: snapshot files that were damaged; starts after which such files could not be opened for a while */
    uint64_t damaged_snapshots, delayed_snapshots;
};

struct storm_result { /* no pointers, because it is sent from one process to another */
    enum storm_verdict verdict;
    char why[1000];
    uint64_t virtual_ns, events;
    uint64_t hash; /* equal for equal seeds */
    struct storm_counts counts;
};

/* Runs the storm of a seed. Writes faults, changes of regions and the stores' logs to `trace`; NULL: no trace. After a
 * failure the memory of the run is not freed, so the process should end.
 *
 * A short storm always has transactions, with a random subset of their features, for a few seconds full of aimed
 * faults. It has no scenes, and loses no store. */
void storm_run(uint64_t seed, bool is_short, FILE *trace, struct storm_result *ret);

struct storm_plan {
    uint64_t seed, count; /* the first seed, and how many */
    bool is_short;
    unsigned jobs; /* how many runs at the same time */
    FILE *trace;   /* NULL: none */
};
/* Runs each seed in its own process. Prints each failure with the command that repeats it, and the sums of the counts.
 * Returns the exit code: STORM_FAILED if a run has failed, otherwise STORM_VOID if one is void. */
int storm_seeds(const struct storm_plan *plan, FILE *out);
