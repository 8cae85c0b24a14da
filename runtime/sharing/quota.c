#include "sharing/quota.h"

#include <math.h>

#include "base/duration.h"
#include "base/must.h"

static const double BURST_SECONDS = 0.25, OVERDRAFT_SECONDS = 1;
static const double BATCH_OPS = 100000;         /* more than one request has */
static const double FIRST_CALL_SECONDS = 0.001; /* until calls have shown their time */
static const double LEVEL_FALL = 0.8, LEVEL_RISE = 1.1;

struct quota *quota_of(struct quotas *all, uint32_t ns)
{
    struct quota *q = map_get_u64(&all->by_ns, ns);
    if (q == NULL) {
        q = must_calloc(1, sizeof *q);
        q->call_seconds = FIRST_CALL_SECONDS;
        must(map_put_u64(&all->by_ns, ns, q, NULL));
    }
    return q;
}

void quota_free_all(struct quotas *all)
{
    map_free_with_values(&all->by_ns);
}

/* ---- Credit ---- */

enum quota_rate quota_lacks(struct quota *q, unsigned flags, uint64_t now)
{
    enum quota_rate lacking = QUOTA_RATES;
    double passed = (double)(int64_t)(now - q->filled_at) / SECOND;
    double overdraft = (flags & QUOTA_GOES_FIRST) != 0 ? OVERDRAFT_SECONDS : 0;
    double spare = flags == QUOTA_GOES_FIRST                   ? INFINITY /* a delete */
                   : flags == (QUOTA_GOES_FIRST | QUOTA_GROWS) ? BATCH_OPS
                                                               : 0;
    q->filled_at = now;
    for (enum quota_rate rate = 0; rate < QUOTA_RATES; rate++) {
        struct quota_bucket *b = &q->rates[rate];
        b->credit =
            b->per_s > 0 ? fmin(b->credit + b->per_s * passed, b->per_s * BURST_SECONDS) : 0;
        if (lacking == QUOTA_RATES && b->credit + b->per_s * overdraft + spare < 0 &&
            (rate != QUOTA_CORES || (flags & QUOTA_RUNS) != 0))
            lacking = rate;
    }
    q->use.is_limited |= lacking < QUOTA_PACE;
    return lacking;
}

err_t quota_check(struct quota *q, unsigned flags, uint64_t now, uint32_t *backoff_ms,
                  struct err *e)
{
    if (q->is_full && (flags & QUOTA_GROWS) != 0) {
        q->use.full++;
        return err_set(e, ERR_DISK_FULL,
                       QUOTA_IS_FULL " (%s): nothing was done; delete keys, or raise the limit",
                       q->name);
    }
    enum quota_rate rate = quota_lacks(q, flags, now);
    if (rate == QUOTA_RATES)
        return ERR_OK;
    const struct quota_bucket *b = &q->rates[rate];
    double ahead = q->retry_at > now ? (double)(q->retry_at - now) / SECOND : 0;
    double turn = (rate == QUOTA_CORES ? q->call_seconds : 1) / b->per_s;
    uint64_t wait_ns = (uint64_t)(fmin(fmax(ahead + turn, -b->credit / b->per_s), 1) * SECOND);
    q->retry_at = now + wait_ns;
    *backoff_ms = (uint32_t)(wait_ns / MS) + 1;
    if (rate == QUOTA_PACE)
        return err_set(e, ERR_SERVER_IS_BUSY,
                       "the store is saturated, and namespaces with a greater weight go first: "
                       "nothing was done; send less, or see flotilla quota list");
    q->use.refused++;
    return err_set(e, ERR_SERVER_IS_BUSY,
                   "the namespace is at its limit of %g %s (%s): nothing was done; send less, or "
                   "see flotilla quota list",
                   b->limit, rate == QUOTA_OPS ? "ops_per_s" : "cores",
                   b->is_throttle ? "flotilla namespace limit" : q->name);
}

void quota_charge(struct quota *q, double ops, double seconds)
{
    for (enum quota_rate rate = 0; rate < QUOTA_RATES; rate++) {
        struct quota_bucket *b = &q->rates[rate];
        b->credit = b->per_s > 0 ? b->credit - (rate == QUOTA_CORES ? seconds : ops) : 0;
    }
    q->use.ops += ops;
    q->use.seconds += seconds;
    q->paced_ops += ops;
}

void quota_end_count(struct quotas *all, uint64_t now)
{
    double seconds = (double)(now - all->counted_at) / SECOND;
    const struct map_entry *entry;
    all->counted_at = now;
    for (size_t at = 0; (entry = map_next(&all->by_ns, &at)) != NULL;) {
        struct quota *q = entry->value;
        const struct quota_use *u = &q->use;
        q->used = (struct quota_use){ fmax(u->ops, 0) / seconds, fmax(u->seconds, 0) / seconds,
                                      u->refused / seconds, u->full / seconds, u->is_limited };
        q->use = (struct quota_use){ 0 };
        if (!q->is_listed && q->used.ops == 0) {
            free(map_remove_u64(&all->by_ns, entry->id));
            at--; /* a removal moves the following entries back */
        }
    }
}

/* ---- The pace ---- */

/* The level falls while the loop is saturated, but not below what the heaviest namespace gets for each unit of its
 * weight. Other work may saturate the loop too, so the lighter ones keep half of their part of the first throughput. */
void quota_pace(struct quotas *all, double seconds, bool is_saturated)
{
    double top = 0, weights = 0, total = 0, of_top = 0, of_others = 0;
    map_for_each(entry, &all->by_ns)
        if (((struct quota *)entry->value)->paced_ops > 0)
            top = fmax(top, quota_weight(all, (uint32_t)entry->id));
    map_for_each(entry, &all->by_ns) {
        double per_s = ((struct quota *)entry->value)->paced_ops / seconds;
        double weight = quota_weight(all, (uint32_t)entry->id);
        double *most = weight == top ? &of_top : &of_others;
        *most = fmax(*most, per_s / weight);
        weights += per_s > 0 ? weight : 0;
        total += per_s;
    }
    if (is_saturated && all->level == 0 && of_others > of_top) {
        all->level = of_others;
        all->least_level = total / weights / 2;
    }
    if (all->level > 0)
        all->level = fmax(all->level * (is_saturated ? LEVEL_FALL : LEVEL_RISE),
                          fmax(of_top, all->least_level));
    if (!is_saturated && all->level > 4 * fmax(of_others, all->least_level))
        all->level = 0;
    map_for_each(entry, &all->by_ns) {
        struct quota *q = entry->value;
        double weight = quota_weight(all, (uint32_t)entry->id);
        q->rates[QUOTA_PACE].per_s = weight < top ? weight * all->level : 0;
        q->paced_ops = 0;
    }
}
