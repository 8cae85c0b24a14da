#include "governor.h"

#include <math.h>

#include "env/env.h"

static const double SLOW = 1.5;     /* times the calm latency */
static const double NOISE_US = 100; /* a smaller difference is not worth a pause */
static const double LEARNING = 0.1; /* the weight of one step in a calm latency */
static const double RECOVERY = 0.25;
static const double FIRST_SLOWDOWN =
    ENV_SLOWDOWN_MAX / 2.0; /* of work that begins beside requests */

/* A calm latency is old after 100 steps with requests, or 10 without. */
enum { AGE_OLD = 100, AGE_OF_IDLE_STEP = 10 };

static struct governor_requests minus(struct governor_requests a, struct governor_requests b)
{
    return (struct governor_requests){ a.count - b.count, a.us - b.us };
}

/* Learns from the mean latency of one step. Returns true if it was slow. */
static bool is_slow(struct governor_calm *calm, double us, bool is_calm)
{
    if (calm->us == 0 || us < calm->us / (2 * SLOW)) /* another load */
        calm->us = us;
    double limit_us = calm->us * SLOW + NOISE_US;
    if (is_calm || us < calm->us)
        calm->us += (fmin(us, 2 * limit_us) - calm->us) * LEARNING; /* one stall counts little */
    calm->age = is_calm ? 0 : calm->age + 1;
    return us > limit_us;
}

unsigned governor_step(struct governor *g, const struct governor_input *now)
{
    bool has_worked = now->worked_ns != g->last.worked_ns || now->others_write;
    bool has_requests = false, suffers = false, is_old = false;
    struct governor_requests own = minus(now->own_writes, g->last.own_writes);
    bool syncs_for_work = own.count > 0 || now->others_write;
    for (unsigned i = 0; i < GOVERNOR_KINDS; i++) {
        struct governor_requests r = minus(now->requests[i], g->last.requests[i]);
        if (i == GOVERNOR_WRITES)
            r = minus(r, own);
        if (r.count <= 0 || r.us < 0 || (i == GOVERNOR_SYNCS && syncs_for_work)) {
            g->calm[i].age += AGE_OF_IDLE_STEP;
            continue;
        }
        double us = (double)r.us / (double)r.count;
        has_requests = true;
        suffers |= is_slow(&g->calm[i], us, !has_worked || g->slowdown == ENV_SLOWDOWN_MAX);
        is_old |= g->calm[i].age >= AGE_OLD;
    }
    double next = !has_requests ? g->slowdown / 2
                  : !has_worked ? FIRST_SLOWDOWN
                  : is_old      ? ENV_SLOWDOWN_MAX
                  : suffers     ? g->slowdown * 2
                                : g->slowdown - RECOVERY;
    g->slowdown = now->disk_full ? 1 : fmin(fmax(next, 1), ENV_SLOWDOWN_MAX);
    g->last = *now;
    return (unsigned)g->slowdown;
}
