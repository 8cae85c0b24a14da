#include "governor.h"

#include <math.h>

#include "env/env.h"

static const double SLOW = 1.5;     /* times the calm latency */
static const double NOISE_US = 100; /* a smaller difference is not worth a pause */
static const double LEARNING = 0.1; /* the weight of one step in a calm latency */
static const double RECOVERY = 0.25;
static const double FIRST_SLOWDOWN =
    ENV_SLOWDOWN_MAX / 2.0; /* of work that begins beside requests */

static struct governor_requests minus(struct governor_requests a, struct governor_requests b)
{
    return (struct governor_requests){ a.count - b.count, a.us - b.us };
}

/* Learns from the mean latency of one step. Returns true if it was slow. */
static bool is_slow(double *calm_us, double us, bool is_calm)
{
    if (*calm_us == 0)
        *calm_us = us;
    double limit_us = *calm_us * SLOW + NOISE_US;
    if (is_calm || us < *calm_us)
        *calm_us += (fmin(us, 2 * limit_us) - *calm_us) * LEARNING; /* one stall counts little */
    return us > limit_us;
}

unsigned governor_step(struct governor *g, const struct governor_input *now)
{
    bool has_worked = now->worked_ns != g->last.worked_ns, has_requests = false, suffers = false;
    struct governor_requests own = minus(now->own_writes, g->last.own_writes);
    for (unsigned i = 0; i < GOVERNOR_KINDS; i++) {
        struct governor_requests r = minus(now->requests[i], g->last.requests[i]);
        if (i == GOVERNOR_WRITES)
            r = minus(r, own);
        if (r.count <= 0 || r.us < 0 || (i == GOVERNOR_SYNCS && own.count > 0))
            continue;
        double us = (double)r.us / (double)r.count;
        has_requests = true;
        suffers |= is_slow(&g->calm_us[i], us, !has_worked || g->slowdown == ENV_SLOWDOWN_MAX);
    }
    double next = !has_requests ? g->slowdown / 2
                  : !has_worked ? FIRST_SLOWDOWN
                  : suffers     ? g->slowdown * 2
                                : g->slowdown - RECOVERY;
    g->slowdown = now->disk_full ? 1 : fmin(fmax(next, 1), ENV_SLOWDOWN_MAX);
    g->last = *now;
    return (unsigned)g->slowdown;
}
