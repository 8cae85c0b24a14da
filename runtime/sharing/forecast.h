/* Early refusal for work that has no queue, because all of it runs at once: writes in the log, transactions.
 *
 * By Little's law, its latency grows with the amount that is under way. So the piece that has ended last predicts the
 * latency of the next one. A forecast follows the slowest namespace. Times are in nanoseconds; {0} predicts nothing. */
#pragma once

#include "base/duration.h"

enum { FORECAST_FEW = 32 }; /* so many pieces may always be under way */

struct forecast {
    uint64_t ahead, took, ended;
    uint32_t ns;
};

/* Call it when a piece has succeeded. `ahead`: how many were under way when it began. */
static inline void forecast_note(struct forecast *f, uint32_t ns, uint64_t ahead, uint64_t began,
                                 uint64_t now)
{
    if (ahead >= FORECAST_FEW / 2 &&
        (ns == f->ns || now - began > f->took || now - f->ended >= f->took))
        *f = (struct forecast){ ahead, now - began, now, ns };
}

/* True if work is slow now, and a piece behind `ahead` others would need more than half of its time. The
 * forecast outlasts a few rounds without a success, or it would end when the overload is worst. */
static inline bool forecast_is_late(const struct forecast *f, uint32_t ns, uint64_t ahead,
                                    uint64_t deadline, uint64_t now)
{
    return ns == f->ns && ahead >= FORECAST_FEW && deadline > now &&
           f->took > (deadline - now) / 8 && now - f->ended < 4 * f->took &&
           f->took / f->ahead * ahead > (deadline - now) / 2;
}
