/* The wall clocks of the machines.
 *
 * One fault has an effect that outlasts it (docs/reference/troubleshooting.md, "Clocks"). A store starts with a clock
 * that is far ahead, and reaches no other store. After 3 s it trusts its clock. If it has the only voter of a region,
 * it then commits entries with stamps of the future. Other stores may refuse its messages until that time has come.
 *
 * A run cannot wait so long. So in this case, and in no other, it sets all clocks ahead to that time when the faults
 * have ended. From then on the stores must pass all checks. */
#include "storm_int.h"

#include "base/hlc.h"

#define TRUSTS_ITS_CLOCK_NS (3 * SECOND) /* COMPARE_NS of runtime/region/time/clock.c */

void storm_clock_set(struct storm_machine *m, int64_t error_ns, uint64_t ns)
{
    m->storm->clock_was_wrong = m->storm->clock_was_wrong || error_ns != 0;
    error_ns = error_ns != 0 ? error_ns : m->skew_ns;
    if (m->world != NULL)
        sim_world_step_wall(m->world, error_ns - m->clock_error_ns);
    m->clock_error_ns = error_ns;
    if (error_ns > m->storm->clock_error_max_ns)
        m->storm->clock_error_max_ns = error_ns;
    m->clock_until = ns != 0 ? storm_now(m->storm) + ns : 0;
}

void storm_clock_boot(struct storm_machine *m)
{
    sim_world_step_wall(m->world, (int64_t)m->storm->skipped_ns + m->clock_error_ns);
    m->booted_ns = storm_now(m->storm);
    m->is_alone = true;
}

/* Stamps spread, so the wrong clock may have been that of another store. But no clock explains a stamp that is further
 * ahead than any clock was. */
void storm_clock_remember(struct storm_machine *m)
{
    uint64_t error_ns = (uint64_t)(m->storm->clock_error_max_ns - m->clock_error_ns);
    uint64_t stamp_ms = hlc_physical(region_hlc(m->regions)),
             clock_max_ms = (env_wall(m->env) + error_ns) / MS;
    m->reached_ms = stamp_ms < clock_max_ms ? stamp_ms : clock_max_ms;
}

/* A start begins above the bound that the last run has saved, which was `hlc_window_ms` ahead of the clock. More
 * restarts must not add to that, or the other stores would refuse the stamps. A clock that is behind counts as the true
 * time, because a start may finish a snapshot with the stamps of other stores. */
void storm_clock_check(struct storm_machine *m)
{
    enum { ROUNDING_MS = 20 }; /* each start may add two milliseconds */
    uint64_t behind_ns = m->clock_error_ns < 0 ? (uint64_t)-m->clock_error_ns : 0;
    uint64_t stamp_ms = hlc_physical(region_hlc(m->regions));
    uint64_t now_ms = (env_wall(m->env) + behind_ns) / MS;
    uint64_t clock_ms = now_ms > m->reached_ms ? now_ms : m->reached_ms;
    if (stamp_ms > clock_ms + m->storm->draw.region.hlc_window_ms + ROUNDING_MS)
        storm_fail(m->storm, "store %u starts with stamps that are %llu ms ahead of all clocks",
                   (unsigned)m->id, (unsigned long long)(stamp_ms - clock_ms));
}

/* For region_each(): sets the bool at `user` if this store has the only voter of the region. */
static void find_only_voter(void *user, const struct region_info *info)
{
    bool *found = user, only = true;
    for (unsigned i = 0; i < info->peer_count; i++) {
        const struct region_peer_info *p = &info->peers[i];
        /* our own peer must vote, and every other peer must not */
        only = only && (p->voter || p->outgoing) == (p->id == info->peer_id);
    }
    *found = *found || (only && info->peer_count > 0);
}

bool storm_has_only_voter(const struct storm_machine *m)
{
    bool found = false;
    region_each(m->regions, find_only_voter, &found);
    return found;
}

void storm_clock_end_time_alone(struct storm_machine *m)
{
    struct storm *s = m->storm;
    /* a store counts this time in checks of its clock, so it may end one check earlier */
    uint64_t check_ns = (s->draw.region.max_offset_ms / 4 + 1) * MS;
    bool trusts_its_clock =
        m->is_alone && storm_now(s) - m->booted_ns + check_ns >= TRUSTS_ITS_CLOCK_NS;
    m->is_alone = false;
    if (!trusts_its_clock || !storm_has_only_voter(m))
        return;
    uint64_t stamp_ns = hlc_physical(region_hlc_certain(m->regions)) * MS,
             now_ns = env_wall(sim_world_env(s->home));
    if (stamp_ns > now_ns + s->draw.region.max_offset_ms * MS + s->stamps_ahead_ns)
        s->stamps_ahead_ns = stamp_ns - now_ns;
}

void storm_clock_skip_ahead(struct storm *s)
{
    if (s->stamps_ahead_ns <= s->skipped_ns)
        return;
    uint64_t ns = s->stamps_ahead_ns - s->skipped_ns;
    storm_trace(s, "fault", "all clocks are set ahead by %.3f s, to the time of the newest stamps",
                (double)ns / 1e9);
    for (unsigned i = 0; i < s->draw.stores; i++)
        if (s->machines[i].world != NULL)
            sim_world_step_wall(s->machines[i].world, (int64_t)ns);
    s->skipped_ns += ns;
    s->result->counts.time_skips++;
}
