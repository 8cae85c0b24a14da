/* Decides when attacks begin and end, and what they hit. nemesis.h has an overview. */
#include "nemesis_int.h"

#include "base/must.h"

#include <stdlib.h>

enum { FIRST_PD_KIND = AHEAD };
enum { SHORT_PACE = 16 }; /* by how much a short run divides the times of attacks */

static const unsigned brief_kinds[] = { SPLIT, MERGE,  TRANSFER, TRANSFER,
                                        RESET, FREEZE, FREEZE,   LANE };

static void trace_attack(const struct nemesis *n, const struct attack *a, const char *what)
{
    sim_cluster_trace(n->c, "nemesis", "#%u %s n%u for %llu ms", a->number, what, a->node + 1,
                      (unsigned long long)(a->ends_at > sim_cluster_now(n->c)
                                               ? (a->ends_at - sim_cluster_now(n->c)) / MS
                                               : 0));
}

static void end_attack(struct nemesis *n, unsigned kind)
{
    n->active_set &= ~(UINT64_C(1) << kind);
    if (nemesis_kinds[kind].end != NULL)
        nemesis_kinds[kind].end(n, &n->active[kind]);
}

static void end_expired_attacks(struct nemesis *n)
{
    for (unsigned i = 0; i < NEMESIS_KINDS; i++)
        if ((n->active_set >> i & 1) && sim_cluster_now(n->c) >= n->active[i].ends_at)
            end_attack(n, i);
}

static void end_all_attacks(struct nemesis *n)
{
    for (unsigned i = 0; i < NEMESIS_KINDS; i++)
        if (n->active_set >> i & 1)
            end_attack(n, i);
}

/* Returns the node to attack: with a chance of 1/2 the one that the first client believes to lead, else a random
 * one. */
static unsigned choose_node(struct nemesis *n, struct attack *a)
{
    unsigned leader = sim_client_leader(sim_cluster_client(n->c, 0)),
             any = (unsigned)random_between(a, 0, 255);
    return (random_between(a, 0, 1) == 0 ? leader : any) % node_count(n);
}

/* Most attacks of a short run change the key's region, or delay a node for some milliseconds. That changes the order of
 * steps, or loses their responses. More attacks from the swarm would leave the run few commits. */
static void aim(struct nemesis *n, struct attack *a, unsigned *kind)
{
    if (!prng_chance(&a->prng, 1, 16)) {
        *kind = brief_kinds[prng_below(&a->prng, sizeof brief_kinds / sizeof *brief_kinds)];
        a->pace *= SHORT_PACE;
    }
    if (prng_chance(&a->prng, 2, 3) && a->key.len > 0)
        (void)replicas_find_leader(n->c, a->key, &a->node);
    n->next_attack_at = sim_cluster_now(n->c) + random_between(a, 0, 40 * MS);
}

/* Chooses the kind, the node and the length of the next attack. Begins it, unless the plan excludes it or another
 * attack of this kind still lasts. */
static void begin_attack(struct nemesis *n, struct bytes key)
{
    unsigned number = n->next_attack++;
    struct attack a = { .prng = prng_fork(&n->prng, number),
                        .number = number,
                        .pace = n->is_short ? SHORT_PACE : 1,
                        .key = key };
    unsigned choice = (unsigned)random_between(&a, 0, (uint64_t)__builtin_popcountll(n->swarm) - 1),
             kind = 0;
    for (unsigned left = choice;; kind++) /* finds the kind of the chosen bit in `swarm` */
        if ((n->swarm >> kind & 1) && left-- == 0)
            break;
    n->next_attack_at = sim_cluster_now(n->c) +
                        random_between(&a, 100 * MS, random_between(&a, 200 * MS, 10 * SECOND));
    a.node = choose_node(n, &a);
    if (n->is_short)
        aim(n, &a, &kind);
    if ((n->swarm >> DAMAGE & 1) && number % (n->is_short ? 24 : 4) == 1)
        kind = DAMAGE;
    if ((n->swarm >> PAUSE & 1) && number % (n->is_short ? 96 : 12) == (n->is_short ? 70 : 2))
        kind = PAUSE;
    if (kind == AHEAD || kind == LAG || kind == BOUNCE)
        (void)replicas_find_system_leader(n->c,
                                          &a.node); /* without a leader, the chosen node stays */
    if (sim_cluster_config(n->c)->gateway && number % 4 == 0 &&
        (kind == KILL || kind == POWER || kind == RESTART || kind == FREEZE || kind == ISOLATE ||
         kind == RESET))
        a.node = sim_cluster_gateway(n->c);
    a.ends_at =
        sim_cluster_now(n->c) + random_time(&a, 50 * MS, random_between(&a, 100 * MS, 20 * SECOND));
    bool skipped =
        number < NEMESIS_ATTACKS_MAX && (n->plan.skipped[number / 64] >> number % 64 & 1);
    bool allowed = (n->plan.allowed >> kind & 1) && !skipped;
    if (!allowed || (n->active_set >> kind & 1))
        return;
    if (nemesis_kinds[kind].end != NULL) /* the attack lasts */
        n->active_set |= UINT64_C(1) << kind;
    n->active[kind] = a;
    trace_attack(n, &a, nemesis_kinds[kind].name);
    bool counts = nemesis_kinds[kind].begin(n, &n->active[kind]);
    n->counts[kind] += counts;
    if (counts || nemesis_kinds[kind].fault >= 0)
        tracker_disturb(side_loads_tracker(n->side));
}

/* Begins a storm, or ends it and begins a calm phase. */
static void toggle_storm(struct nemesis *n)
{
    /* each phase has its own generator; the fork numbers below NEMESIS_ATTACKS_MAX are for attacks */
    struct prng p = prng_fork(&n->prng, NEMESIS_ATTACKS_MAX + n->phases++);
    n->storm = !n->storm;
    n->phase_ends_at =
        n->is_short ? UINT64_MAX
                    : sim_cluster_now(n->c) + (n->storm ? prng_range(&p, 10 * SECOND, 60 * SECOND)
                                                        : prng_range(&p, 5 * SECOND, 20 * SECOND));
    if (!n->storm)
        end_all_attacks(n);
    n->next_attack_at = sim_cluster_now(n->c);
    sim_cluster_trace(n->c, "nemesis", n->storm ? "storm" : "calm");
}

void nemesis_step(struct nemesis *n)
{
    if (n->healed)
        return;
    end_expired_attacks(n);
    nemesis_kinds_step(n);
    if (sim_cluster_now(n->c) >= n->phase_ends_at)
        toggle_storm(n);
    if (n->storm && sim_cluster_now(n->c) >= n->next_attack_at) {
        begin_attack(n, side_loads_before_fault(n->side));
    }
}

void nemesis_heal(struct nemesis *n)
{
    end_all_attacks(n);
    sim_cluster_restore_links(n->c);
    sim_cluster_restart_soon(n->c);
    n->healed = true;
    sim_cluster_trace(n->c, "nemesis", "all faults have ended");
}

unsigned nemesis_attacks(const struct nemesis *n)
{
    return n->next_attack;
}

uint64_t nemesis_swarm(const struct nemesis *n)
{
    return n->swarm;
}

void nemesis_counts(const struct nemesis *n, uint64_t ret[NEMESIS_KINDS])
{
    for (unsigned i = 0; i < NEMESIS_KINDS; i++) {
        ret[i] = n->counts[i];
        for (unsigned k = 0; nemesis_kinds[i].fault >= 0 && k < node_count(n); k++)
            ret[i] += sim_disk_fault_count(sim_cluster_disk(n->c, k),
                                           (enum sim_fault)nemesis_kinds[i].fault);
    }
    ret[DRAIN] = admin_requests(n->admin);
}

struct nemesis *nemesis_new(const struct nemesis_targets *targets, uint64_t seed,
                            const struct nemesis_plan *plan)
{
    struct nemesis *n = must_calloc(1, sizeof *n);
    n->c = targets->cluster;
    n->load = targets->load;
    n->side = targets->side;
    n->admin = targets->admin;
    n->plan = *plan;
    prng_seed(&n->prng, seed);
    struct prng p = prng_fork(&n->prng, UINT64_MAX); /* a number that no attack or phase uses */
    /* the swarm: at least four random kinds, and each of the others with a chance of 1/3 */
    while (__builtin_popcountll(n->swarm) < 4)
        n->swarm |= UINT64_C(1) << prng_below(&p, FIRST_PD_KIND);
    for (unsigned i = 0; i < FIRST_PD_KIND; i++)
        if (prng_chance(&p, 1, 3))
            n->swarm |= UINT64_C(1) << i;
    for (unsigned i = FIRST_PD_KIND; targets->pd && i < DEPOSE; i++)
        if (prng_chance(&p, 3, 4))
            n->swarm |= UINT64_C(1) << i;
    if (node_count(n) > 3 && prng_chance(&p, 1, 2))
        n->swarm |= UINT64_C(1) << DEPOSE;
    if (targets->pauses)
        n->swarm |= UINT64_C(1) << PAUSE;
    if (targets->damages)
        n->swarm = (n->swarm | UINT64_C(1) << DAMAGE) & ~(UINT64_C(1) << MOVE);
    n->is_short = targets->is_short;
    for (size_t i = 0; n->is_short && i < sizeof brief_kinds / sizeof *brief_kinds; i++)
        n->swarm |= UINT64_C(1) << brief_kinds[i];
    if (n->is_short) /* an absent node would miss the whole run */
        n->swarm &= ~(UINT64_C(1) << ABSENT);
    if (targets->obeys_rules)
        n->plan.allowed &= ~(UINT64_C(1) << MOVE | UINT64_C(1) << MERGE | UINT64_C(1) << DEPOSE);
    n->swarm |= plan->allowed & ~NEMESIS_DEFAULT_MASK; /* the on-demand kinds */
    n->phase_ends_at =
        sim_cluster_now(n->c) + (n->is_short ? SECOND : 5 * SECOND); /* a run begins with a calm */
    return n;
}

void nemesis_free(struct nemesis *n)
{
    free(n);
}
