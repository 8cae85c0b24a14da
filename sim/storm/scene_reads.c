/* Scenes for rounds between stores (runtime/region/requests/read_rounds.h). */
#include "scene_parts.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"

/* A barrier, which proves the leadership as a read does. It frees itself. */
struct proof {
    struct region_barrier barrier;
    struct storm_machine *machine;
    raft_term
        outdated; /* before it began, a leader of a later term than this one was serving; 0: none */
    uint64_t cut_until; /* until this true time, the store reaches no majority */
};

static void proof_ended(struct region_barrier *b)
{
    struct proof *p = container_of(b, struct proof, barrier);
    if (b->rc == ERR_OK && b->term <= p->outdated)
        storm_fail(p->machine->storm,
                   "store %u confirms a read of region %llu, but was replaced before",
                   (unsigned)p->machine->id, (unsigned long long)b->region_id);
    if (b->rc == ERR_OK && storm_now(p->machine->storm) < p->cut_until)
        storm_fail(p->machine->storm, "store %u confirms a read of region %llu without a majority",
                   (unsigned)p->machine->id, (unsigned long long)b->region_id);
    free(p);
}

static void prove(struct storm_machine *m, uint64_t region, raft_term outdated, uint64_t cut_until)
{
    struct proof *p = must_malloc(sizeof *p);
    *p = (struct proof){ .barrier = { .region_id = region,
                                      .deadline = env_now(m->env) + 5 * SECOND,
                                      .done = proof_ended },
                         .machine = m,
                         .outdated = outdated,
                         .cut_until = cut_until };
    region_barrier(m->regions, &p->barrier);
    storm_machine_wake(m);
}

/* Returns the latest term in which a store serves the region as its leader; 0: none does. */
static raft_term latest_led_term(struct storm *s, uint64_t region)
{
    raft_term latest = 0, term;
    for (struct storm_machine *m = s->machines; m < s->machines + s->draw.stores; m++)
        if (storm_machine_is_up(m) && region_leads(m->regions, region, &term) && term > latest)
            latest = term;
    return latest;
}

void storm_scene_answer_late(struct storm *s, const struct storm_leader *l)
{
    const uint64_t region = l->info.id, election_ns = scene_election_ns(s);
    struct storm_machine *old = l->machine;
    if (scene_count_voters(&l->info) < 3)
        return;
    storm_trace(s, "scene", "region %llu: s%u stops between a question and its answer",
                (unsigned long long)region, (unsigned)old->id);
    s->quiet = true;
    scene_play_for(s, election_ns); /* the region may hibernate now */
    if (storm_machine_is_up(old)) {
        uint64_t away_ns = storm_random(s, 3 * election_ns, 5 * election_ns);
        s->muted = (struct storm_muted){ region, old->id }; /* only questions and answers arrive */
        s->congested_until[old->id] = storm_now(s) + away_ns + storm_random(s, MS, 50 * MS);
        prove(old, region, /* outdated */ 0, /* cut_until */ 0);
        storm_run_for(s, MS);
        /* A store that only hangs finds the answer waiting. After a pause of its clocks it arrives later. */
        storm_fault_inject(s, STORM_FREEZE, old, away_ns);
        scene_play_for(s, away_ns / 2);
        for (uint64_t end = storm_now(s) + away_ns;
             storm_now(s) < end && !storm_machine_is_up(old);)
            storm_run_for(s, MS);
    }
    for (unsigned i = 0; i < 5 && storm_machine_is_up(old); i++) {
        raft_term term = latest_led_term(s, region);
        prove(old, region, term > 0 ? term - 1 : 0, /* cut_until */ 0);
        scene_play_for(s, election_ns / 4);
    }
    s->muted = (struct storm_muted){ 0 };
    s->quiet = false;
}

/* Returns the region's leader once it has a voter on every store; NULL: it has not after 3 s. */
static struct storm_machine *spread_over_all(struct storm *s, uint64_t region)
{
    for (uint64_t end = storm_now(s) + 3 * SECOND; storm_now(s) < end; storm_run_for(s, 50 * MS)) {
        struct storm_leader l = { .machine = scene_leader_except(s, region, NULL) };
        if (l.machine == NULL || !scene_find_replica(l.machine, region, &l.info))
            continue;
        if (scene_count_voters(&l.info) == s->draw.stores && l.info.applied == l.info.last)
            return l.machine;
        storm_change_move(s, &l, (2u << s->draw.stores) - 2);
        storm_machine_wake(l.machine);
    }
    return NULL;
}

void storm_scene_answer_from_minority(struct storm *s)
{
    if (s->draw.stores < 4 || !s->draw.region.without_leases)
        return;
    storm_leaders_find(s);
    uint64_t region = s->leaders[storm_random(s, 0, s->leader_count - 1)].info.id;
    struct storm_machine *m = spread_over_all(s, region);
    if (m == NULL)
        return;
    uint64_t other = 1 + (m->id + storm_random(s, 0, s->draw.stores - 2)) % s->draw.stores,
             election_ns = scene_election_ns(s), cut_until = storm_now(s) + election_ns;
    storm_trace(s, "scene", "region %llu: s%u reaches only s%u", (unsigned long long)region,
                (unsigned)m->id, (unsigned)other);
    for (uint64_t i = 1; i <= s->draw.stores; i++)
        if (i != other)
            storm_wire_cut(s, m->id, i, CUT_NS);
    while (storm_now(s) < cut_until && storm_machine_is_up(m)) {
        prove(m, region, /* outdated */ 0, cut_until);
        storm_run_for(s, election_ns / 4);
    }
    scene_connect(s, m);
}
