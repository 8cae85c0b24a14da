/* The timestamp oracle (TSO): unique, growing numbers for the whole cluster.
 *
 *    63                              18 17           0
 *   | physical: milliseconds since 1970 | logical      |      physical_ms << 18 | logical
 *
 * Timestamps are given only below a durable bound, the window. The oracle itself does no I/O: the caller passes the
 * time, and saves a new window (in the log) when the oracle asks for one.
 *
 *     last timestamp                   window
 *   ------|-- may be handed out ----------|-- only after a greater window is durable ----------->
 *
 * 1. Timestamps always grow, even if the clock is set back. All timestamps of one request have the
 *    same millisecond.
 * 2. When a millisecond is full, callers wait for the next one; `logical` never overflows into `physical`. But if the
 *    clock was set back, waiting could take hours, so `physical` grows by one instead.
 * 3. A new run of the oracle, after a restart or a change of the PD leader, begins at the saved window. So its
 *    timestamps are greater than those of all earlier runs.
 * 4. If the saved window is missing, the start fails: beginning anew could repeat timestamps.
 * 5. A window ends `ahead_ms` after the clock's time, or 1 ms after the next timestamp if that is later. So even many
 *    short runs do not get far ahead of the clock. `flotilla recover` relies on this: it waits until the clock has
 *    passed all timestamps that lost stores may have given. */
#pragma once

#include <stdint.h>

#include "base/err.h"

enum {
    TSO_LOGICAL_BITS = 18,
    /* the greatest number of timestamps in one millisecond, and in one request */
    TSO_COUNT_MAX = 1 << TSO_LOGICAL_BITS,
};

static inline uint64_t tso_physical(uint64_t stamp)
{
    return stamp >> TSO_LOGICAL_BITS;
}
static inline uint32_t tso_logical(uint64_t stamp)
{
    return stamp & (TSO_COUNT_MAX - 1);
}
static inline uint64_t tso_pack(uint64_t physical_ms, uint32_t logical)
{
    return physical_ms << TSO_LOGICAL_BITS | logical;
}

struct tso {
    uint64_t next;          /* the lowest timestamp that may be handed out next */
    uint64_t window_end_ms; /* the saved window: timestamps before this time may be handed out */
    uint32_t count_max;     /* limit of timestamps for one request */
    uint32_t ahead_ms;      /* how far ahead of the clock a window reaches */
};

/* Initialises the oracle. Its timestamps begin at max(saved_end_ms, now_ms) + guard_ms. `saved_end_ms` is the end of
 * the last window that was saved; 0: none. `guard_ms` is a margin, in case the clock is slow. The caller must save a
 * window before it gets the first timestamp. ERR_DATA_LOSS: no window was saved, although this is not the first start
 * of the cluster. */
MUST_USE err_t tso_start(struct tso *t, uint32_t count_max, uint32_t ahead_ms, uint64_t now_ms,
                         uint64_t saved_end_ms, bool first_start, uint32_t guard_ms, struct err *e);

enum tso_kind {
    TSO_STAMPS, /* the caller gets `count` timestamps, from `first` on */
    TSO_WINDOW, /* save `window_end_ms`, call tso_window_saved(), then tso_take() again */
    TSO_WAIT,   /* this millisecond is full: call tso_take() again at `until_ms` */
};
struct tso_answer {
    enum tso_kind kind;
    uint64_t first, window_end_ms, until_ms; /* only the one that `kind` names above is set */
};
/* Requests `count` timestamps. ERR_INVALID_ARGUMENT: `count` is 0 or above count_max. Only the
 * answer TSO_STAMPS changes `t`. */
MUST_USE err_t tso_take(struct tso *t, uint64_t now_ms, uint32_t count, struct tso_answer *ret,
                        struct err *e);
/* Returns the window to save now, so that no caller has to wait for it later; 0: the saved one is sufficient. */
uint64_t tso_window_wanted(const struct tso *t, uint64_t now_ms);
/* Call this when `window_end_ms` is saved durably: timestamps below it may then be handed out. */
void tso_window_saved(struct tso *t, uint64_t window_end_ms);
