/* Simulates one Raft group in one thread, from one seed: millions of events a second.
 *
 *   seed ── swarm: size, flags, limits, fault rates
 *     │
 *     └─> event, event, event ...        tick, Ready, a storage write ends, a message arrives (or is lost, late, twice)
 *            │                           propose, change the configuration, read, transfer, compact, crash, restart,
 *            │                           block links, restore links
 *            └─> after each event: every invariant (check.c). At the end: all faults stop, and the group must recover.
 *
 *   group.c     a run: swarm, events, network
 *   recovery.c  its end: without faults the group must make progress, cheaply and without new elections
 *   member.c    one member: the application around a struct raft, its disk with unsynced writes, its state machine
 *   check.c     the global history (leaders, votes, committed and applied entries) and the invariants over it */
#pragma once

#include <stdio.h>

#include "base/prng.h"
#include "raft/raft.h"

enum {
    GROUP_MEMBERS_MAX = 9,
    GROUP_INDEX_MAX = 1 << 16,
    GROUP_TERM_MAX = 1 << 16,
    GROUP_IN_FLIGHT_MAX = 4096, /* messages in flight; further ones are lost */
};

/* A log entry in the simulation. `value` is the number of the proposal; configuration changes are in `cc`. */
struct group_ent {
    raft_term term;
    uint64_t value;
    uint8_t type;
    struct raft_cc cc; /* only if `type` is RAFT_ENT_CONF */
};

struct group_msg {
    struct raft_msg m; /* use the fields below instead of its pointers `ents` and `snap` */
    struct group_ent *ents;
    struct raft_snap snap;
    uint64_t snap_state_hash; /* SNAP: hash of the state machine at the snapshot */
    uint64_t sent;            /* number of the event that sent the message */
    uint64_t not_before;      /* the message is not delivered before this event */
    /* the message may be delivered before `not_before` if a member has got a lease since it was sent */
    bool until_lease;
};

/* The random parameters of a run. Rates are chances in 1,000. Those of `lose`, `duplicate`, `reorder` and `hold` apply
 * to each message. All others apply to each call of inject_faults(), which is about every tenth event. */
struct group_swarm {
    /* members have the ids 1 to `members`; the first `voters` are the initial voters */
    unsigned members;
    unsigned voters;
    unsigned flags; /* enum raft_flags */
    uint16_t election_tick, heartbeat_tick;
    uint32_t max_inflight;
    uint64_t max_msg_bytes, max_inflight_bytes, max_apply_bytes, max_unapplied;
    /* fault rates; `reorder`: a random message is delivered before older ones */
    unsigned lose, duplicate, reorder;
    unsigned redeliver; /* an old message is delivered again */
    /* a message is delayed for a long time; if this rate is not 0, a third of the election messages are delayed too */
    unsigned hold;
    unsigned isolate; /* a leader is cut off from one or all members, and still accepts proposals */
    unsigned crash;   /* a crash loses none, some or all of the unsynced writes, the newest first */
    unsigned cut, heal; /* block links, restore all links */
    /* weights of the ordinary events; the delivery of a message has DELIVER_WEIGHT (group.c) */
    unsigned ready, write, apply, tick, propose;
    /* Rates of rare events. `change`: a configuration change is proposed; `forget`: a member forgets its leader;
     * `stall`: a member does nothing for a while. */
    unsigned change, transfer, read, compact, forget, stall;
    unsigned sleep; /* an idle member goes to sleep */
    /* in runs with leases: by how many percent one clock may be faster than another */
    unsigned clock_skew;
    /* in runs with leases: how far a tick event may advance true time, in hundredths of a tick */
    unsigned time_step_max;
    /* In runs without leases: speed of each member's clock, from 1 (a tick event is always one tick) to 4 (a tick event
     * is mostly two ticks). */
    unsigned clock_rate[GROUP_MEMBERS_MAX];
};

/* `torn`: crashes that lost unsynced writes; `redelivered`: old messages that were delivered again; `lost_leaders`:
 * sleeping members that were woken because their leader was lost; `leases`: how many times a member had a valid lease
 * when it was checked */
struct group_counts {
    uint64_t events, ticks, delivered, lost, duplicated, late, crashes, torn, restarts, cuts,
        one_way_cuts, heals, isolations, redelivered, held_back;
    uint64_t proposals, changes, transfers, reads, reads_served, leases, compactions, snapshots,
        elections;
    uint64_t committed, stalls, sleeps, lost_leaders;
    uint64_t stability_checks; /* runs that ended with the stability check (recovery.c) */
};

struct group_result {
    bool failed;
    char why[400];
    uint64_t event; /* event number of the failure */
    uint64_t hash;  /* hash over all events */
    struct group_counts counts;
};

/* Names of the faults that group_plan.without can switch off. The rest of the swarm stays the same. */
extern const char *const group_switches[];
enum { GROUP_SWITCHES = 16 };

struct group_plan {
    uint64_t seed, events;
    unsigned without; /* bit set of group_switches to turn off */
};
/* Executes a run. `trace` may be NULL. The same plan gives the same result on every machine. */
void group_run(const struct group_plan *plan, FILE *trace, struct group_result *ret);
/* Reduces a failing plan, first its faults, then its events, as long as it still fails. Updates `plan` and `ret`. */
void group_shrink(struct group_plan *plan, struct group_result *ret);
