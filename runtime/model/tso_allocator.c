/* The timestamp oracle (tso.h has the rules). */
#include "model/tso.h"

#include <assert.h>

#include "base/u64.h"

/* Returns an oracle whose first timestamp is `next` or a higher one. It has no saved window yet. */
static struct tso tso_at(uint32_t count_max, uint32_t ahead_ms, uint64_t next)
{
    assert(count_max > 0 && count_max <= TSO_COUNT_MAX && ahead_ms > 0);
    return (struct tso){ .next = next, .count_max = count_max, .ahead_ms = ahead_ms };
}

err_t tso_start(struct tso *t, uint32_t count_max, uint32_t ahead_ms, uint64_t now_ms,
                uint64_t saved_end_ms, bool first_start, uint32_t guard_ms, struct err *e)
{
    if (saved_end_ms == 0 && !first_start)
        return err_set(
            e, ERR_DATA_LOSS,
            "the saved window of the timestamp oracle is missing; starting without it "
            "could repeat timestamps: replace this store, or restore a backup into a new cluster");
    *t = tso_at(count_max, ahead_ms, tso_pack(u64_max(saved_end_ms, now_ms) + guard_ms, 0));
    return ERR_OK;
}

/* Returns the end of the next window to save: `ahead_ms` after the clock's time, or 1 ms after `needed_ms` if that is
 * later. `needed_ms` is the physical part of the next timestamp, which the window must include. */
static uint64_t next_window(const struct tso *t, uint64_t now_ms, uint64_t needed_ms)
{
    return u64_max(now_ms + t->ahead_ms, needed_ms + 1);
}

err_t tso_take(struct tso *t, uint64_t now_ms, uint32_t count, struct tso_answer *ret,
               struct err *e)
{
    if (count == 0 || count > t->count_max)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "%u timestamps requested; the count must be 1 to %u", count, t->count_max);
    uint64_t first = u64_max(t->next, tso_pack(now_ms, 0));
    /* all timestamps of a request must have the same millisecond */
    if (tso_logical(first) + count > TSO_COUNT_MAX)
        first = tso_pack(tso_physical(first) + 1, 0);
    /* If `first` is the start of the clock's next millisecond, the current one has too few timestamps left: the caller
     * waits for the next. If `first` is further ahead (the clock was set back), the caller does not wait, because that
     * could take hours. */
    if (tso_logical(first) == 0 && tso_physical(first) == now_ms + 1) {
        *ret = (struct tso_answer){ .kind = TSO_WAIT, .until_ms = now_ms + 1 };
        return ERR_OK;
    }
    if (tso_physical(first) >= t->window_end_ms) {
        *ret = (struct tso_answer){ .kind = TSO_WINDOW,
                                    .window_end_ms = next_window(t, now_ms, tso_physical(first)) };
        return ERR_OK;
    }
    /* if this request fills its millisecond, `next` is now in the following millisecond */
    t->next = first + count;
    *ret = (struct tso_answer){ .kind = TSO_STAMPS, .first = first };
    return ERR_OK;
}

uint64_t tso_window_wanted(const struct tso *t, uint64_t now_ms)
{
    /* a new window is due when the saved one is less than half of ahead_ms ahead of the clock */
    return t->window_end_ms >= now_ms + t->ahead_ms / 2
               ? 0
               : next_window(t, now_ms, tso_physical(t->next));
}

void tso_window_saved(struct tso *t, uint64_t window_end_ms)
{
    t->window_end_ms = u64_max(t->window_end_ms, window_end_ms);
}
