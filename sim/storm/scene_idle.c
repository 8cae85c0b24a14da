/* A scene in which a region changes while no client uses it. Under load the next write wakes all members and makes the
 * leader look at the region again, which hides a change that is stuck. */
#include "scene_parts.h"

/* Sets `ret` to the leader of the region. Returns false if it has none. */
static bool find_leader(struct storm *s, uint64_t region, struct storm_leader *ret)
{
    ret->machine = scene_leader_except(s, region, NULL);
    return ret->machine != NULL && scene_find_replica(ret->machine, region, &ret->info);
}

/* Takes one step that moves the region away from the store if it has a peer there, and otherwise to the store. */
static void move_once(struct storm *s, const struct storm_leader *l, const struct storm_machine *m)
{
    storm_change_move(s, l, storm_stores_of(&l->info) ^ 1u << m->id);
    storm_machine_wake(l->machine);
}

/* Makes the learner a voter, in place of another voter. At once transfers the leadership to a member, which may miss
 * the transfer. */
static void swap_and_transfer(struct storm *s, const struct storm_leader *l,
                              const struct storm_machine *learner)
{
    struct storm_machine *leaving = scene_member_except(s, &l->info, l->machine, learner);
    uint64_t target = l->info.peers[storm_random(s, 0, l->info.peer_count - 1)].store;
    if (leaving == NULL)
        return;
    storm_trace(s, "scene", "idle region %llu: a transfer begins during a change of its voters",
                (unsigned long long)l->info.id);
    move_once(s, l, leaving);
    (void)!region_transfer(l->machine->regions, l->info.id, target, NULL);
    if (storm_chance(s, 70 * PERCENT))
        s->muted = (struct storm_muted){ l->info.id, target };
}

/* Removes the learner, which gets no messages of its region meanwhile. */
static void remove_unnoticed(struct storm *s, const struct storm_leader *l,
                             const struct storm_machine *learner)
{
    storm_trace(s, "scene", "idle region %llu: s%u misses that it is removed",
                (unsigned long long)l->info.id, (unsigned)learner->id);
    s->muted = (struct storm_muted){ l->info.id, learner->id };
    move_once(s, l, learner);
}

void storm_scene_change_idle_region(struct storm *s, const struct storm_leader *l)
{
    const uint64_t region = l->info.id;
    struct storm_machine *m = &s->machines[storm_random(s, 0, s->draw.stores - 1)], *learner;
    struct storm_leader now;
    s->quiet = true;
    /* the first step of a move gives the region a learner */
    if (scene_learner_of(s, &l->info) == NULL && m != l->machine)
        move_once(s, l, m);
    scene_play_for(s, SECOND);
    for (uint64_t end = storm_now(s) + 6 * SECOND;
         storm_now(s) < end && find_leader(s, region, &now) && !now.info.asleep;)
        scene_run_with_clients(s, 50 * MS);
    scene_play_for(s, s->draw.wire.delay_max_ns); /* until the followers hibernate too */
    if (find_leader(s, region, &now) && (learner = scene_learner_of(s, &now.info)) != NULL) {
        (storm_chance(s, 50 * PERCENT) ? swap_and_transfer : remove_unnoticed)(s, &now, learner);
        scene_play_for(s, storm_random(s, 0, 2 * scene_election_ns(s)));
    }
    s->muted = (struct storm_muted){ 0 };
    s->quiet = false;
}
