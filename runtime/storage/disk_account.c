#include "storage/disk_account.h"

#include <assert.h>

#include "base/u64.h"

enum {
    MARGIN_SHARE = 40, /* the margin is the disk divided by this */
    MARGIN_MAX = 64 << 20,
    MARGIN_STEPS = 8,  /* the floors are apart by such parts of it */
    WAIVED_SHARE = 16, /* deletes get the room of idle compactions divided by this */
    RESTING_LOOKS = 5, /* fewer idle ones may be a pause between two compactions */
};

static uint64_t less(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

uint64_t disk_account_full_below(const struct disk_account *a)
{
    return u64_max(a->reserve, a->at_rest + a->margin);
}

bool disk_account_is_small(const struct disk_account *a)
{
    return a->margin > 0 && a->total < UINT64_C(4) << 30;
}

/* Other threads change the figures, so each is read once. */
uint64_t disk_account_floor(const struct disk_account *a, enum disk_use use)
{
    uint64_t step = a->margin / MARGIN_STEPS, rows = a->rows, compactions = a->compactions;
    uint64_t file = rows + step, append = file + less(compactions, a->waived),
             write = rows + u64_max(compactions + 5 * step, a->reserve / 2);
    const uint64_t floors[] = {
        [DISK_FOR_ENGINE] = 0,
        [DISK_FOR_FILE] = file,
        [DISK_FOR_APPEND] = append,
        [DISK_FOR_DELETE] = append + step,
        [DISK_FOR_GROWTH] = file + compactions + step,
        [DISK_FOR_WRITE] = write,
        /* Changes give way only at a measurement. Until then the log may take two segments. */
        [DISK_FOR_CHANGES] =
            u64_max(write, 2 * rows + disk_account_full_below(a)) + 3 * MARGIN_STEPS * step,
    };
    assert(use == DISK_FOR_ENGINE || floors[use - 1] <= floors[use]);
    return floors[use];
}

uint64_t disk_account_room(const struct disk_account *a, enum disk_use use)
{
    return a->total != 0 ? less(a->available, a->written + a->files + disk_account_floor(a, use))
                         : UINT64_MAX;
}

void disk_account_measured(struct disk_account *a, const struct disk_measurement *m)
{
    a->available = m->available;
    a->total = m->total;
    a->written = 0;
    a->rows = m->unflushed;
    a->margin = m->has_compactions ? u64_min(m->total / MARGIN_SHARE, MARGIN_MAX) : 0;
    a->reserve = m->total / 100 * m->reserve_percent;
}

void disk_account_looked(struct disk_account *a, const struct disk_look *look)
{
    assert(look->claimed <= a->compactions);
    uint64_t both = look->bytes + look->second;
    a->compactions += both + look->unflushed - look->claimed;
    a->has_looked = true;
    a->at_rest = look->is_busy ? u64_min(a->at_rest, both) : both;
    a->idle_looks = look->is_busy ? 0 : (unsigned)u64_min(a->idle_looks + 1, RESTING_LOOKS);
    /* The waiver changes only here. Between two looks, a compaction that has just begun may take free space. */
    uint64_t spare = less(disk_account_room(a, DISK_FOR_FILE), a->margin / MARGIN_STEPS);
    a->waived = u64_max(look->second, a->idle_looks < RESTING_LOOKS
                                          ? 0
                                          : less(a->compactions, spare - spare / WAIVED_SHARE));
}

void disk_account_applied(struct disk_account *a, uint64_t bytes)
{
    if (a == NULL)
        return;
    a->rows += bytes;
    a->compactions += bytes;
}

bool disk_account_can_flush(const struct disk_account *a, uint64_t replaced)
{
    return a == NULL || a->total == 0 || a->available >= a->at_rest + 2 * less(a->rows, replaced);
}

void disk_account_written(struct disk_account *a, uint64_t bytes)
{
    if (a != NULL)
        a->written += bytes;
}

/* `bytes` include the claims of files. */
static uint64_t lacks(const struct disk_account *a, struct env *env, const char *path,
                      enum disk_use use, uint64_t bytes)
{
    uint64_t available, need = bytes + (a != NULL ? disk_account_floor(a, use) : 0);
    return env_disk_lacks(env, path, need, &available) ? need - available : 0;
}

uint64_t disk_account_lacks(const struct disk_account *a, struct env *env, const char *path,
                            enum disk_use use, uint64_t bytes)
{
    return lacks(a, env, path, use, bytes + (a != NULL ? a->files : 0));
}

err_t disk_account_claim(struct disk_account *a, struct env *env, const char *path,
                         enum disk_use use, uint64_t bytes, struct err *e)
{
    uint64_t others = a != NULL ? atomic_fetch_add(&a->files, bytes) : 0,
             missing = lacks(a, env, path, use, others + bytes);
    if (missing == 0)
        return ERR_OK;
    if (a != NULL)
        a->files -= bytes;
    return err_set(e, ERR_DISK_FULL, "the disk has no room for %ju bytes: it lacks %ju",
                   (uintmax_t)bytes, (uintmax_t)missing);
}

void disk_account_settle(struct disk_account *a, uint64_t bytes)
{
    if (a == NULL)
        return;
    a->written += bytes;
    uint64_t claimed = atomic_fetch_sub(&a->files, bytes);
    assert(claimed >= bytes);
}
