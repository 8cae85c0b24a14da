/* Scenes in which a region changes while no client uses it. Under load the next write wakes all members and makes the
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

/* Ends the requests of clients, gives the region a learner, and waits until it hibernates. Sets `ret` to its leader.
 * Returns the store of the learner; NULL: the region has no learner, or no leader. */
static struct storm_machine *hibernate_with_learner(struct storm *s, const struct storm_leader *l,
                                                    struct storm_leader *ret)
{
    const uint64_t region = l->info.id;
    uint64_t i = storm_random(s, 0, s->draw.stores - 1);
    if (&s->machines[i] == l->machine)
        i = (i + 1) % s->draw.stores;
    s->quiet = true;
    /* the first step of a move gives the region a learner */
    if (scene_learner_of(s, &l->info) == NULL)
        move_once(s, l, &s->machines[i]);
    scene_play_for(s, SECOND);
    for (uint64_t end = storm_now(s) + 6 * SECOND;
         storm_now(s) < end && find_leader(s, region, ret) && !ret->info.asleep;)
        scene_run_with_clients(s, 50 * MS);
    scene_play_for(s, s->draw.wire.delay_max_ns); /* until the followers hibernate too */
    return find_leader(s, region, ret) ? scene_learner_of(s, &ret->info) : NULL;
}

/* Drops the messages that tell the target of a transfer to campaign, so that the transfer fails. */
static bool is_no_transfer(struct storm_filter *filter, uint64_t store,
                           const struct region_message *m)
{
    (void)filter;
    (void)store;
    return m->raft.type != RAFT_MSG_TIMEOUT_NOW;
}

void storm_scene_swap_idle_voter(struct storm *s, const struct storm_leader *l)
{
    struct storm_filter no_transfers = { is_no_transfer };
    struct storm_leader now;
    struct storm_machine *learner = hibernate_with_learner(s, l, &now), *leaving, *target;
    if (learner != NULL &&
        (leaving = scene_member_except(s, &now.info, now.machine, learner)) != NULL) {
        storm_trace(s, "scene", "idle region %llu: a transfer begins during a change of its voters",
                    (unsigned long long)now.info.id);
        target = storm_chance(s, 80 * PERCENT) ? leaving : learner;
        if (storm_chance(s, 80 * PERCENT))
            s->filter = &no_transfers;
        move_once(s, &now, leaving);
        (void)!region_transfer(now.machine->regions, now.info.id, target->id, NULL);
        scene_play_for(s, 2 * scene_election_ns(s));
    }
    s->filter = NULL;
    s->quiet = false;
}

void storm_scene_remove_idle_learner(struct storm *s, const struct storm_leader *l)
{
    struct storm_leader now;
    struct storm_machine *learner = hibernate_with_learner(s, l, &now);
    if (learner != NULL) {
        storm_trace(s, "scene", "idle region %llu: s%u misses that it is removed",
                    (unsigned long long)now.info.id, (unsigned)learner->id);
        s->muted = (struct storm_muted){ now.info.id, learner->id };
        move_once(s, &now, learner);
        scene_play_for(s, storm_random(s, 0, 2 * scene_election_ns(s)));
    }
    s->muted = (struct storm_muted){ 0 };
    s->quiet = false;
}
