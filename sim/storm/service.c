/* Calls that concern a whole store while it runs. In a node they have these causes: a backup pauses all writes, a clean
 * stop transfers all leaderships, and a change of the config sets other limits. */
#include "storm_int.h"

#include "base/container.h"

static void resume(struct env_timer *timer)
{
    struct storm_machine *m = container_of(timer, struct storm_machine, resume);
    region_store_pause(m->regions, /* pause */ false);
}

/* Pauses the writes of a store for some time, as each store does when a backup begins. */
static void pause(struct storm_machine *m)
{
    uint64_t ns = storm_random_scaled(m->storm, MS, 100 * MS);
    storm_trace(m->storm, "service", "s%u pauses its writes for %.3f s", (unsigned)m->id,
                (double)ns / 1e9);
    m->storm->result->counts.pauses++;
    region_store_pause(m->regions, /* pause */ true);
    m->resume.fire = resume;
    env_timer_start(m->env, &m->resume, ns);
}

static void transfer_all(struct storm_machine *m)
{
    storm_trace(m->storm, "service", "s%u transfers all its leaderships", (unsigned)m->id);
    m->storm->result->counts.transfers_of_all++;
    region_store_transfer_leaders(m->regions);
}

void storm_service_set_limits(struct storm_machine *m, struct region_config limits)
{
    /* region_store_open() replaces 0 by the default, but region_store_change_limits() does not */
    if (limits.copy_bytes_per_s == 0)
        limits.copy_bytes_per_s = 64 << 20;
    region_store_change_limits(m->regions, &limits);
}

/* Gives a store other limits until it restarts. `uncommitted_bytes_max` and `copy_bytes_per_s` stay, because lower ones
 * could be too low for the values of this run. */
static void change_limits(struct storm_machine *m)
{
    struct storm *s = m->storm;
    struct region_config c = s->draw.region;
    c.uncommitted_max = (uint32_t)storm_random_scaled(s, 10, 10000);
    c.reads_max = (uint32_t)storm_random_scaled(s, 2, 1000);
    c.apply_inline_bytes = (uint32_t)storm_random_scaled(s, 64, 64 << 10);
    c.behind_max = storm_random_scaled(s, 2, 1000);
    storm_trace(s, "service",
                "s%u has other limits: %u commands, %u reads, %u bytes inline, %llu entries behind",
                (unsigned)m->id, c.uncommitted_max, c.reads_max, c.apply_inline_bytes,
                (unsigned long long)c.behind_max);
    s->result->counts.changes_of_limits++;
    storm_service_set_limits(m, c);
}

void storm_service_step(struct storm *s, uint64_t step_ns)
{
    static void (*const calls[STORM_SERVICES])(struct storm_machine *) = {
        [STORM_PAUSE] = pause,
        [STORM_TRANSFER_ALL] = transfer_all,
        [STORM_CHANGE_LIMITS] = change_limits,
    };
    for (unsigned i = 0; i < STORM_SERVICES; i++) {
        if (s->draw.service_every_ns[i] == 0 ||
            prng_below(&s->prng, s->draw.service_every_ns[i]) >= step_ns)
            continue;
        struct storm_machine *m = storm_machine_random(s);
        if (m == NULL)
            continue;
        calls[i](m);
        storm_machine_wake(m);
    }
}

void storm_service_stop(struct storm_machine *m)
{
    env_timer_stop(m->env, &m->resume);
}
