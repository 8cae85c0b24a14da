/* Compares replicas (compare.h). */
#include "compare.h"

#include "base/duration.h"
#include "base/prng.h"
#include "region_int.h"

enum {
    RANGES_PER_TICK = 256, /* number of ranges that one tick considers */
    PAUSE_FACTOR = 100,    /* pause after a comparison, as a multiple of the time that it took */
    HURRIED_FACTOR = 4,    /* the least, on a store whose regions would not all get their turn */
    /* The pause has a limit, because a comparison may have waited for a replica instead of reading. */
    PAUSE_MAX_S = 300,
    AGAIN_S = 60, /* after a difference: the replica may have healed, or a third one may be back */
};

void region_outvoted(struct region *r, raft_index index)
{
    struct storage_range keys = region_meta_keys(&r->meta);
    logger_error(r->rs->log, "this replica is damaged: a majority of the replicas has other rows",
                 logger_u64("region", r->meta.id), logger_u64("index", index));
    r->rs->stats.outvoted++;
    r->rs->config.accept_loss = false; /* nobody has accepted this one */
    storage_distrust(r->rs->store, &keys);
    region_damage_check(r);
}

void region_compare_note(struct region *r, unsigned differing)
{
    r->compare.differing = differing;
    region_mark_changed(r);
}

/* The pauses after all regions that the store leads should take at most half of the period. */
static uint64_t pause_after(const struct region_store *rs, uint64_t took_ns)
{
    uint64_t period_s = rs->config.limits.compare_s;
    uint64_t max_ns = (period_s < PAUSE_MAX_S ? period_s : PAUSE_MAX_S) * SECOND;
    uint64_t ns = period_s * SECOND / (2 * rs->stats.leaders + 1);
    ns = ns < PAUSE_FACTOR * took_ns ? ns : PAUSE_FACTOR * took_ns;
    ns = ns > HURRIED_FACTOR * took_ns ? ns : HURRIED_FACTOR * took_ns;
    return ns < max_ns ? ns : max_ns;
}

static void comparison_ended(void *user)
{
    struct region_store *rs = user;
    struct region_comparison *c = &rs->comparison;
    struct region *r = region_find(rs, c->region);
    uint64_t now = env_now(rs->env);
    unsigned differing;
    unsigned sums = region_confirm_count(c->running, &differing);
    bool has_compared = sums >= 2;
    rs->stats.compared += has_compared;
    if (has_compared && r != NULL) {
        r->compare.last_ns = now;
        region_compare_note(r, differing);
        if (differing == 0 && sums >= r->meta.conf.n)
            r->hints.equal_at = c->index;
    }
    region_confirm_end(c->running);
    c->running = NULL;
    c->due_ns = now + pause_after(rs, now - c->began_ns);
}

static void begin_comparison(struct region *r, uint64_t now)
{
    struct region_store *rs = r->rs;
    struct region_confirm_order order = { .id = env_random_u64(rs->env),
                                          .index = raft_last(r->raft),
                                          .asks_all = true,
                                          .decided = comparison_ended,
                                          .user = rs };
    rs->comparison.region = r->meta.id;
    rs->comparison.index = order.index;
    rs->comparison.began_ns = now;
    rs->comparison.running = region_confirm_begin(r, &order);
}

/* ---- Choosing ----------------------------------------------------------------------------- */

/* The time of a region's last comparison is not saved, so after a start it is assumed to be a random second within the
 * last `compare_s`. This spreads the first comparisons over that period. The choice differs from start to start, so all
 * regions get their turn even on a store that never runs for a whole period. */
static void assume_last_comparison(struct region *r, uint64_t now)
{
    uint32_t period_s = r->rs->config.limits.compare_s;
    struct prng prng;
    prng_seed(&prng, env_wall(r->rs->env) + r->meta.id);
    uint64_t age_s = period_s == 0 ? 0 : 1 + prng_below(&prng, period_s);
    /* This wraps around if the machine has booted since then. The difference to a later time is still right. */
    r->compare.last_ns = now - age_s * SECOND;
}

/* Returns the time since the region's last comparison. 0: this store does not compare it. */
static uint64_t age_of_comparison(struct region *r, uint64_t now)
{
    if (r == NULL || r->role != RAFT_LEADER || r->led_term == 0 || region_is_alone(r))
        return 0;
    if (r->compare.last_ns == 0)
        assume_last_comparison(r, now);
    return now - r->compare.last_ns;
}

static bool comparison_is_due(struct region *r, uint64_t now)
{
    uint64_t age = age_of_comparison(r, now);
    bool may_differ = r != NULL && (r->compare.differing > 0 || region_hints_in_doubt(&r->hints));
    return age != 0 && r->meta.fence.by == 0 &&
           (age >= r->rs->config.limits.compare_s * SECOND ||
            (may_differ && age >= AGAIN_S * SECOND));
}

/* Looks at some regions, and updates the statistics after the last one. */
static void find_oldest_comparison(struct region_store *rs, uint64_t now)
{
    struct region_comparison *c = &rs->comparison;
    for (unsigned i = 0; i < RANGES_PER_TICK && c->aged < rs->ranges.count; i++) {
        uint64_t age = age_of_comparison(rs->ranges.items[c->aged++]->region, now);
        c->oldest_ns = age > c->oldest_ns ? age : c->oldest_ns;
    }
    if (c->aged < rs->ranges.count)
        return;
    rs->stats.oldest_comparison_s = c->oldest_ns / SECOND;
    c->aged = c->oldest_ns = 0;
}

void region_compare_tick(struct region_store *rs)
{
    struct region_comparison *c = &rs->comparison;
    uint64_t now = env_now(rs->env);
    find_oldest_comparison(rs, now);
    if (c->running != NULL || now < c->due_ns)
        return;
    for (unsigned i = 0; i < RANGES_PER_TICK && i < rs->ranges.count; i++) {
        c->place = c->place + 1 < rs->ranges.count ? c->place + 1 : 0;
        struct region *r = rs->ranges.items[c->place]->region;
        if (comparison_is_due(r, now)) {
            begin_comparison(r, now);
            return;
        }
    }
}

void region_compare_close(struct region_store *rs)
{
    region_confirm_end(rs->comparison.running);
}
