/* In a short storm most faults and changes of regions are aimed at the moment between two steps.
 *
 *   a moment, with the probability of its kind --> perhaps the time of a message --> a strike
 *
 * A strike changes the region of the step's key, or is a fault, mostly of the store that has taken the step. Most
 * faults are hiccups, which change the order of steps or lose responses. Longer ones would leave the run few commits.
 * For the same reason, the next strike waits until a store has taken a step again. */
#include "storm_int.h"

void storm_aim_moment(struct storm_machine *m, enum storm_moment moment, unsigned key)
{
    struct storm *s = m->storm;
    s->aim.has_resumed |= moment != STORM_ASKED && moment != STORM_UNANSWERED;
    if (!s->is_short || s->calm || s->aim.machine != NULL || !s->aim.has_resumed ||
        !storm_chance(s, s->draw.aim.moment_ppm[moment] / (s->is_race ? 16 : 1)))
        return;
    s->aim = (struct storm_aim){ .moment = moment, .machine = m, .at_ns = storm_now(s) };
    s->aim.key = key < TRACKER_KEYS ? key : (unsigned)storm_random(s, 0, TRACKER_KEYS - 1);
    if (storm_chance(s, 50 * PERCENT))
        s->aim.at_ns += storm_random(s, 0, 2 * s->draw.wire.delay_max_ns);
    else
        env_stop(sim_world_env(s->home)); /* after this turn, so before the next step */
}

static void notice_splits_and_merges(struct storm *s)
{
    for (struct storm_machine *m = s->machines; m < s->machines + s->draw.stores; m++) {
        const struct region_stats *stats = m->regions != NULL ? region_stats(m->regions) : NULL;
        uint64_t count = stats != NULL ? stats->splits + stats->merges : 0;
        if (count > m->reshapes)
            storm_aim_moment(m, STORM_RESHAPED, /* any key */ TRACKER_KEYS);
        m->reshapes = count;
    }
}

/* Another store may be the coordinator, lead the next key, or be a follower that has yet to learn of the step. */
static struct storm_machine *draw_victim(struct storm *s)
{
    return storm_chance(s, 60 * PERCENT) ? s->aim.machine : storm_machine_random(s);
}

static void cause_fault(struct storm *s)
{
    enum storm_fault fault;
    do
        fault = (enum storm_fault)storm_random(s, 0, STORM_FAULTS - 1);
    while (!(s->draw.aim.faults >> fault & 1));
    storm_fault_inject(s, fault, draw_victim(s), /* lasts_ns */ 0);
}

static void cause_hiccup(struct storm *s)
{
    struct storm_machine *m = draw_victim(s);
    uint64_t percent = storm_random(s, 0, 99), ns = storm_random_scaled(s, MS, 30 * MS);
    if (percent < 70) {
        storm_fault_inject(s, percent < 40 ? STORM_FREEZE : STORM_STALL, m, ns);
    } else if (m != NULL && storm_machine_is_up(m) && sim_world_reset_streams(m->world) > 0) {
        storm_trace(s, "fault", "the connections of the node on s%u are reset", (unsigned)m->id);
        storm_txns_disturb(s);
    }
}

void storm_aim_step(struct storm *s)
{
    static const char *const names[STORM_MOMENTS] = { "a lock",          "a commit",
                                                      "a write",         "a request",
                                                      "a lost response", "a split or merge" };
    notice_splits_and_merges(s);
    if (s->aim.machine == NULL || storm_now(s) < s->aim.at_ns)
        return;
    storm_trace(s, "aim", "after %s on s%u, key %u", names[s->aim.moment],
                (unsigned)s->aim.machine->id, s->aim.key);
    if (storm_chance(s, s->draw.aim.fault_ppm * (s->aim.moment == STORM_RESHAPED ? 4 : 1)))
        cause_fault(s);
    else if (!storm_chance(s, s->draw.aim.change_ppm) || !storm_change_at(s, s->aim.key))
        cause_hiccup(s);
    s->aim = (struct storm_aim){ 0 };
}
