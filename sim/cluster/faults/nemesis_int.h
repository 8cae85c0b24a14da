/* Shared by nemesis.c, which decides when attacks begin and end, and nemesis_kinds.c, which carries them out. */
#pragma once

#include "base/duration.h"
#include "sim_cluster/nemesis.h"
#include "sim_cluster/replicas.h"
#include "sim_txn/tracker.h"

/* The kinds of attacks. The table `nemesis_kinds` describes them. */
enum kind_number {
    KILL,
    POWER,
    BLACKOUT,
    EFFECT,
    RESTART,
    WRITE,
    SYNC,
    NAME,
    FULL,
    READ,
    STALL,
    SPACE,
    LANE,
    FREEZE,
    CUT,
    ONEWAY,
    ISOLATE,
    MESH,
    DEAF,
    RESET,
    FLAKY,
    SLOW,
    CHOP,
    CLOCK,
    RATE,
    ABSENT,
    SPLIT,
    MOVE,
    TRANSFER,
    MERGE,
    LATE,
    AHEAD, /* from here on: attacks on the PD leader (nemesis_targets.pd) */
    LAG,
    BOUNCE,
    DRAIN,
    DEPOSE, /* in half of the swarms of clusters with more than three nodes */
    PAUSE,  /* only with nemesis_targets.pauses */
    DAMAGE, /* only with nemesis_targets.damages, and then instead of MOVE */
    JUMP,   /* from here on: on-demand kinds, which no seed draws (NEMESIS_DEFAULT_MASK) */
    LIE,
    BACKUP,
};

struct attack {
    struct prng prng;
    unsigned number; /* of the attack, from 0, skipped ones included */
    unsigned node;
    unsigned pace;           /* divides its times */
    struct bytes key;        /* at which it is aimed; empty: none. Valid only while it begins */
    unsigned learner, steps; /* of DEPOSE and PAUSE */
    uint64_t ends_at;        /* true time at which it ends */
    uint64_t next_step_at;   /* true time of the next step, for attacks with several steps */
};

struct nemesis {
    struct sim_cluster *c;
    struct workload *load;
    struct side_loads *side;
    struct admin *admin;
    struct nemesis_plan plan;
    struct prng prng; /* forked for each attack and each phase; never used directly */
    uint64_t swarm;   /* bit set of kinds (nemesis.h) */
    unsigned next_attack, phases;
    /* true times of the next attack and of the next change between storm and calm */
    uint64_t next_attack_at, phase_ends_at;
    bool is_short, storm, healed;
    struct attack active[NEMESIS_KINDS];
    uint64_t active_set; /* bit set of the kinds whose attack in `active` still lasts */
    uint64_t counts[NEMESIS_KINDS];
    unsigned damaged; /* the last node that DAMAGE has hit */
    /* bit set of the nodes that were the last to run without a doubt during this DAMAGE */
    uint64_t last_intact;
};

/* Returns a random number from [min, max]. Call it at most once in an argument list: compilers differ in the order in
 * which they evaluate arguments. */
static inline uint64_t random_between(struct attack *a, uint64_t min, uint64_t max)
{
    return prng_range(&a->prng, min, max);
}

/* Like random_between(), for a time that is less in a short run. */
static inline uint64_t random_time(struct attack *a, uint64_t min_ns, uint64_t max_ns)
{
    return random_between(a, min_ns, max_ns) / a->pace;
}

static inline unsigned node_count(const struct nemesis *n)
{
    return sim_cluster_config(n->c)->nodes;
}

struct kind {
    const char *name;
    /* Returns true if the caller must count the attack for nemesis_counts(). Returns false if the attack had no effect,
     * or is counted elsewhere. */
    bool (*begin)(struct nemesis *n, struct attack *a);
    void (*end)(struct nemesis *n, struct attack *a); /* NULL: the attack ends at once */
    /* the disk fault that it causes, for nemesis_counts(); -1: none */
    int fault;
    const char *doc;
};
extern const struct kind nemesis_kinds[NEMESIS_KINDS];

/* Takes the next step of the active attacks that have several steps. */
void nemesis_kinds_step(struct nemesis *n);
