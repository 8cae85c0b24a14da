/* Records and checks the start history of a store (storage/start_history.h has the picture). */
#include "storage/start_history.h"

#include <stdio.h>
#include <string.h>

#include "base/codec.h"

/* Returns how many starts are in the history of a store that has started `count` times. */
static unsigned kept_starts(uint64_t count)
{
    return count < STORAGE_STARTS ? (unsigned)count : STORAGE_STARTS;
}

void storage_starts_add(struct storage_starts *starts, uint64_t id, uint64_t began)
{
    memmove(starts->last + 1, starts->last, sizeof starts->last - sizeof starts->last[0]);
    starts->last[0] = (struct storage_start){ id, began };
    starts->count++;
}

/* Returns ERR_DATA_LOSS, and describes in `e` the reason and what to do. `why`: the reason, as a format string for
 * `first` and `second`. */
static err_t refuse_older_copy(uint64_t store, const char *why, uint64_t first, uint64_t second,
                               struct err *e)
{
    char reason[160];
    snprintf(reason, sizeof reason, why, (unsigned long long)first, (unsigned long long)second);
    return err_set(
        e, ERR_DATA_LOSS,
        "store %llu runs on an older copy of its data directory (%s): later votes and "
        "acknowledged writes are missing. Move the directory away, remove store %llu from the "
        "cluster, and add this machine as a new store with flotilla init --join",
        (unsigned long long)store, reason, (unsigned long long)store);
}

err_t storage_starts_check(uint64_t store, const struct storage_starts *starts,
                           const struct storage_last_report *seen, struct err *e)
{
    if (seen->starts == 0)
        return ERR_OK;
    if (starts->count < seen->starts)
        return refuse_older_copy(
            store, "it has started %llu times, but other stores have seen %llu starts",
            starts->count, seen->starts, e);
    uint64_t starts_since = starts->count - seen->starts;
    unsigned kept = kept_starts(starts->count);
    /* last[starts_since] is the start that the report names, if the history still has it */
    if (starts_since < kept && starts->last[starts_since].id != seen->start_id)
        return refuse_older_copy(store,
                                 "other stores have seen start %llu with a different id, %llx",
                                 seen->starts, seen->start_id, e);
    if (starts_since == 0) /* the store has not been started again since the report */
        return ERR_OK;
    /* At the first start after the report, the log must still have had the batch that was reported as synced. If the
     * history no longer has that start, its oldest start is checked instead. */
    uint64_t next_began = starts->last[starts_since < kept ? starts_since - 1 : kept - 1].began;
    if (next_began < seen->synced)
        return refuse_older_copy(
            store, "its log went on from batch %llu, but had already written batch %llu",
            next_began, seen->synced, e);
    return ERR_OK;
}

size_t storage_starts_size(uint64_t count)
{
    return 8 + 16 * (size_t)kept_starts(count);
}

size_t storage_starts_encode(const struct storage_starts *starts, uint8_t out[STORAGE_STARTS_MAX])
{
    uint8_t *at = out;
    put_u64(&at, starts->count);
    for (unsigned i = 0; i < kept_starts(starts->count); i++) {
        put_u64(&at, starts->last[i].id);
        put_u64(&at, starts->last[i].began);
    }
    return (size_t)(at - out);
}

err_t storage_starts_decode(struct bytes in, struct storage_starts *ret)
{
    struct storage_starts starts = { 0 };
    if (in.len > 0 && !take_u64(&in, &starts.count))
        return ERR_CORRUPTION;
    for (unsigned i = 0; i < kept_starts(starts.count); i++) {
        struct storage_start *start = &starts.last[i];
        /* the newest start comes first, so `began` must not grow */
        if (!take_u64(&in, &start->id) || !take_u64(&in, &start->began) || start->id == 0 ||
            (i > 0 && start->began > start[-1].began))
            return ERR_CORRUPTION;
    }
    if (in.len != 0)
        return ERR_CORRUPTION;
    *ret = starts;
    return ERR_OK;
}
