/* Faults for a simulated cluster, chosen by the seed and counted.
 *
 *   storm .......... calm ... storm ................ calm ...        storm: an attack begins every few seconds
 *   kill  cut-----|         stall---|  power  slow----|              calm: no faults
 *
 * Each seed has a swarm: the set of attack kinds that it uses. The random choices of attack number k depend only on the
 * seed and on k, so a failed run can be repeated without some attacks while the others stay the same. */
#pragma once

#include "sim_cluster/admin.h"
#include "sim_cluster/side.h"
#include "sim_cluster/workload.h"

enum { NEMESIS_DEFAULT_KINDS = 38, NEMESIS_KINDS = 41, NEMESIS_ATTACKS_MAX = 1024 };
/* The kinds 0 to NEMESIS_DEFAULT_KINDS - 1, from which a seed draws its swarm; the last of them only with
 * nemesis_targets.pd. The later kinds run only on demand, that is, if nemesis_plan.allowed has them. An example is a
 * disk that lies about syncs. No store can avoid data loss on such a disk, so this kind serves to show that the checks
 * detect a loss. */
#define NEMESIS_DEFAULT_MASK ((UINT64_C(1) << NEMESIS_DEFAULT_KINDS) - 1)
/* The name of a kind for --faults, and its description in one line. */
const char *nemesis_name(unsigned kind);
const char *nemesis_doc(unsigned kind);

struct nemesis_plan {
    /* Bit set of the kinds that may begin. The seed draws its swarm without regard to this set. An attack whose kind is
     * not in the set is skipped, and the remaining attacks stay the same. On-demand kinds in this set are added to the
     * swarm. */
    uint64_t allowed;
    uint64_t skipped[NEMESIS_ATTACKS_MAX / 64]; /* bit set of attack numbers to skip */
};

/* Returns true if disks may lie about syncs. */
bool nemesis_may_lie(const struct nemesis_plan *plan);

/* What the attacks act on. All of it must outlive the nemesis. */
struct nemesis_targets {
    struct sim_cluster *cluster;
    struct workload *load;
    struct side_loads *side;
    struct admin *admin;
    bool damages;     /* engines often get bad blocks. Regions must keep three voters */
    bool pauses;      /* machines are paused with their clocks, which breaks leases */
    bool obeys_rules; /* no attack moves or merges regions behind the back of the PD leader */
    bool pd;          /* the swarm also has attacks on the PD leader */
    bool
        is_short; /* attacks are brief, follow each other closely, and are aimed at steps of the side loads */
};

struct nemesis;
struct nemesis *nemesis_new(const struct nemesis_targets *targets, uint64_t seed,
                            const struct nemesis_plan *plan);
void nemesis_free(struct nemesis *n);
/* Starts and ends the attacks that are due. Call it every few milliseconds of virtual time. */
void nemesis_step(struct nemesis *n);
/* Ends all attacks and starts no more. */
void nemesis_heal(struct nemesis *n);
/* Returns the number of attacks so far, skipped ones included. */
unsigned nemesis_attacks(const struct nemesis *n);
/* Returns how many times each kind took effect. For kinds that cause faults of a disk, this is the number of these
 * faults. */
void nemesis_counts(const struct nemesis *n, uint64_t ret[NEMESIS_KINDS]);
/* Returns the swarm as a bit set: all kinds that the seed has drawn, even if plan->allowed lacks them, and the
 * on-demand kinds in plan->allowed. */
uint64_t nemesis_swarm(const struct nemesis *n);
