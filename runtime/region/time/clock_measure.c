/* Measures how far the clocks of other stores are from ours.
 *
 *   their clock   ------ t1 ------------- t4 -----
 *                          \             /
 *   our clock     --------- t2 -------- t3 -------
 *
 * A batch has the time of its sender's clock, t1. So t1 - t2 is how far their clock is ahead of ours, minus the one-way
 * network delay. The other store measures t3 - t4 with our batches, and reports it to us. Half of the difference
 * between these two values is the offset of the clocks. Half of their sum is the one-way delay, negated.
 *
 * The greatest t1 - t2 of the last one or two seconds counts: that batch was the fastest. Times of other stores are
 * kept relative to our steady clock, so that a jump of our own wall clock does not change them.
 *
 * Both wall clocks and stamps are measured. The wall clocks show whose time is right. The stamps decide which stores
 * accept each other's messages. Stamps never go back, so after many wall clocks were set back, the stamps are ahead of
 * them. */
#include "region_int.h"

#include <stdlib.h>

#include "base/duration.h"

#define WINDOW_NS SECOND
#define RECENT_NS (10 * WINDOW_NS) /* older values of another clock are ignored */
/* A warning is logged when two clocks have differed for WARN_AFTER_NS, and again after WARN_AGAIN_NS. */
#define WARN_AFTER_NS (10 * WINDOW_NS)
#define WARN_AGAIN_NS (600 * WINDOW_NS)
/* greater values from other stores are ignored, so that sums do not overflow */
#define US_MAX (INT64_C(1) << 58)
enum {
    NEAR_ONE_WAY_US = 5000, /* if messages take less time, both stores are in one data centre */
    NEAR_OFF_US = 10000, /* a larger difference between clocks in one data centre causes an alarm */
    FAR_OFF_US = 100000, /* a larger difference between other clocks causes an alarm */
};

static int64_t steady_us(const struct region_store *rs)
{
    return (int64_t)(env_now(rs->env) / 1000);
}

/* Returns the wall clock of this store minus its steady clock. */
static int64_t own_offset_us(const struct region_store *rs)
{
    return (int64_t)(env_wall(rs->env) / 1000) - steady_us(rs);
}

/* Records a value for recent_max(), which returns the greatest one of the last one or two seconds. */
static void recent_max_add(struct region_recent_max *p, int64_t us, uint64_t now)
{
    if (p->since != 0 && now - p->since < WINDOW_NS) {
        p->current = us > p->current ? us : p->current;
        return;
    }
    p->previous = p->since == 0 ? us : p->current;
    p->current = us;
    p->since = now;
}

static int64_t recent_max(const struct region_recent_max *p)
{
    return p->current > p->previous ? p->current : p->previous;
}

/* Returns true if the other store has reported its clock lately. */
static bool has_recent_clock(const struct region_store *rs, const struct region_link *link)
{
    return link->clock.since != 0 && env_now(rs->env) - link->clock.since < RECENT_NS;
}

void region_offset_received(struct region_store *rs, uint64_t store,
                            const struct region_batch_reader *batch)
{
    struct region_link *link = region_link_of(rs, store);
    uint64_t now = env_now(rs->env), certain = batch->status.certain_hlc;
    if (certain == 0 || certain > batch->hlc)
        certain = batch->hlc; /* not reported, or impossible */
    if (batch->status.clock_us == 0 || batch->status.clock_us > (uint64_t)US_MAX ||
        hlc_physical(batch->hlc) > (uint64_t)US_MAX / 1000)
        /* the values are missing or impossible */
        return;
    int64_t now_us = (int64_t)(now / 1000);
    recent_max_add(&link->clock, (int64_t)batch->status.clock_us - now_us, now);
    recent_max_add(&link->stamp, (int64_t)hlc_physical(batch->hlc) * 1000 - now_us, now);
    recent_max_add(&link->certain, (int64_t)hlc_physical(certain) * 1000 - now_us, now);
    if (batch->status.ahead_us > -US_MAX && batch->status.ahead_us < US_MAX)
        link->reported_ahead_us = batch->status.ahead_us;
}

struct region_store_status region_offset_status(const struct region_store *rs,
                                                const struct region_link *link)
{
    struct region_store_status status = { .clock_us = env_wall(rs->env) / 1000,
                                          .certain_hlc = region_hlc_certain(rs) };
    /* A store that shares regions with this one reports its time in its heartbeats. But it sends none if it has removed
     * our replicas without our knowledge. */
    bool is_recent = has_recent_clock(rs, link);
    status.asks_time = link->asks_time || (link->shared && !is_recent);
    if (is_recent)
        status.ahead_us = recent_max(&link->clock) - own_offset_us(rs);
    if (is_recent && status.ahead_us == 0)
        status.ahead_us = 1; /* 0 would mean that nothing was received */
    return status;
}

/* Returns true if this store compares its clock with the other store's, and the other store has reported it lately. */
static bool is_compared(const struct region_store *rs, const struct region_link *link)
{
    return (link->shared || link->asks_time) && has_recent_clock(rs, link);
}

/* Returns true if the other store is part of the total from which a majority of clocks is computed. A store that shares
 * regions with this one always is. A store that is only asked for its time is included while its time is known, and
 * just after this store's start. */
static bool is_counted(const struct region_store *rs, const struct region_link *link)
{
    return link->shared || is_compared(rs, link) || (link->asks_time && region_awaits_clocks(rs));
}

struct region_clock_survey region_offset_survey(const struct region_store *rs, uint64_t ms)
{
    struct region_clock_survey c = { .stores = 1, .wall_near = 1 };
    int64_t our_us = (int64_t)ms * 1000 - steady_us(rs),
            max_offset_us = (int64_t)rs->config.max_offset_ms * 1000;
    for (size_t i = 0; i < rs->links.count; i++) {
        const struct region_link *link = rs->links.items[i];
        c.stores += is_counted(rs, link);
        if (!is_compared(rs, link))
            continue;
        int64_t clock_ahead_us = recent_max(&link->clock) - our_us,
                stamp_ahead_us = recent_max(&link->stamp) - our_us;
        c.wall_near += llabs(clock_ahead_us) <= max_offset_us / 2;
        c.behind += stamp_ahead_us < -max_offset_us;
        c.ahead += stamp_ahead_us > max_offset_us;
        c.near += llabs(stamp_ahead_us) <= max_offset_us;
    }
    return c;
}

unsigned region_offset_count_behind(const struct region_store *rs, uint64_t ms)
{
    int64_t limit_us = ((int64_t)ms - rs->config.max_offset_ms) * 1000 - steady_us(rs);
    unsigned n = 0;
    for (size_t i = 0; i < rs->links.count; i++) {
        const struct region_link *link = rs->links.items[i];
        n += has_recent_clock(rs, link) && recent_max(&link->stamp) < limit_us;
    }
    return n;
}

bool region_offset_is_far(const struct region_store *rs, uint64_t store)
{
    int64_t max_offset_us = (int64_t)rs->config.max_offset_ms * 1000,
            our_stamps_us = (int64_t)region_clock_ms(rs) * 1000 - steady_us(rs);
    for (size_t i = 0; i < rs->links.count && max_offset_us != 0; i++) {
        const struct region_link *link = rs->links.items[i];
        if (link->store == store && has_recent_clock(rs, link))
            /* the other wall clock must be far both from our wall clock and from the time of our stamps */
            return llabs(recent_max(&link->clock) - own_offset_us(rs)) > max_offset_us &&
                   llabs(recent_max(&link->clock) - our_stamps_us) > max_offset_us;
    }
    return false;
}

/* Returns how many stores, this one included, have a current stamp (region_hlc_certain()) of at most `us`. `own_us` is
 * this store's stamp. All times are in microseconds, relative to the steady clock. */
static unsigned count_up_to(const struct region_store *rs, int64_t own_us, int64_t us)
{
    unsigned n = own_us <= us;
    for (size_t i = 0; i < rs->links.count; i++) {
        const struct region_link *link = rs->links.items[i];
        n += is_compared(rs, link) && recent_max(&link->certain) <= us;
    }
    return n;
}

uint64_t region_offset_common_ms(const struct region_store *rs, uint64_t ms)
{
    int64_t limit_us = (int64_t)(ms + rs->config.max_offset_ms) * 1000 - steady_us(rs);
    int64_t own_us = (int64_t)hlc_physical(region_hlc_certain(rs)) * 1000 - steady_us(rs);
    unsigned stores = 1, ahead = own_us > limit_us;
    for (size_t i = 0; i < rs->links.count; i++) {
        const struct region_link *link = rs->links.items[i];
        stores += is_counted(rs, link);
        ahead += is_compared(rs, link) && recent_max(&link->certain) > limit_us;
    }
    /* half of the stores are enough: stamps cannot go back, so the other stores must follow */
    if (2 * ahead < stores)
        return 0;
    /* finds the median: the lowest stamp such that more than half of the stores are at or below it */
    int64_t best_us = 2 * count_up_to(rs, own_us, own_us) > stores ? own_us : INT64_MAX;
    for (size_t i = 0; i < rs->links.count; i++) {
        int64_t us = recent_max(&rs->links.items[i]->certain);
        if (is_compared(rs, rs->links.items[i]) && us < best_us &&
            2 * count_up_to(rs, own_us, us) > stores)
            best_us = us;
    }
    return best_us == INT64_MAX ? 0 : (uint64_t)(best_us + steady_us(rs)) / 1000;
}

/* ---- Reports ------------------------------------------------------------------------------ */

/* Computes how far another store's clock is ahead of ours, and the one-way network delay (`one_way_us`), as NTP does.
 * We measure offset - delay, and the other store reports -offset - delay. So half of the difference is the offset, and
 * half of the negated sum is the delay. */
static struct region_offset offset_of(const struct region_store *rs, const struct region_link *link)
{
    int64_t measured_ahead_us = recent_max(&link->clock) - own_offset_us(rs);
    struct region_offset o = { .store = link->store,
                               .ahead_us = measured_ahead_us,
                               .alarm = link->off_logged_ns != 0 };
    if (link->reported_ahead_us == 0)
        return o; /* the other store has received nothing from us: the network delay is unknown */
    o.ahead_us = (measured_ahead_us - link->reported_ahead_us) / 2;
    o.one_way_us = measured_ahead_us + link->reported_ahead_us < 0
                       ? -(measured_ahead_us + link->reported_ahead_us) / 2
                       : 0;
    return o;
}

void region_offsets(const struct region_store *rs,
                    void (*each)(void *user, const struct region_offset *offset), void *user)
{
    for (size_t i = 0; i < rs->links.count; i++) {
        struct region_offset o = offset_of(rs, rs->links.items[i]);
        if (has_recent_clock(rs, rs->links.items[i]))
            each(user, &o);
    }
}

/* Logs a warning when another clock has been off for some time, and a message when the clocks agree again. */
static void warn_if_off(struct region_store *rs, struct region_link *link)
{
    uint64_t now = env_now(rs->env);
    struct region_offset o = offset_of(rs, link);
    if (llabs(o.ahead_us) <= (o.one_way_us < NEAR_ONE_WAY_US ? NEAR_OFF_US : FAR_OFF_US)) {
        if (link->off_logged_ns != 0)
            logger_info(rs->log, "the clocks agree again",
                        logger_per_value(logger_u64("store", link->store)));
        link->off_since = link->off_logged_ns = 0;
        return;
    }
    if (link->off_since == 0)
        link->off_since = now;
    if (now - link->off_since < WARN_AFTER_NS ||
        (link->off_logged_ns != 0 && now - link->off_logged_ns < WARN_AGAIN_NS))
        return;
    logger_warn(rs->log,
                "another store's clock differs from ours: check the time service of both machines",
                logger_u64("store", link->store), logger_i64("ahead_us", o.ahead_us),
                logger_u64("way_us", (uint64_t)o.one_way_us));
    link->off_logged_ns = now;
}

void region_offset_check(struct region_store *rs)
{
    for (size_t i = 0; i < rs->links.count; i++)
        if (has_recent_clock(rs, rs->links.items[i]))
            warn_if_off(rs, rs->links.items[i]);
}
