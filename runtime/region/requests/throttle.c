#include "region_int.h"

#include <math.h>

#define REPORT_NS   (3 * SECOND) /* for which the report of another store counts */
#define WAIT_MAX_NS (250 * MS)
/* A batch has a part in each of its regions, and is undetermined if only some are refused. So it waits for longer. */
#define BULK_WAIT_MAX_NS (5 * SECOND)
#define OVERDRAFT_NS     (10 * SECOND) /* of turns that the rests of batches may take in advance */
#define BURST_NS         (20 * MS) /* of unused throughput that later writes may use, at the least debt */
enum { HALVING_DEBT = 12, MINORITY_DEBT_MAX = 60 /* 8 MB/s */ };
static const double BYTES_PER_NS = 0.256; /* at the least debt */

static uint64_t debt_of(struct region *r, uint64_t now)
{
    struct region_store *rs = r->rs;
    uint64_t own = rs->stats.storage.engine.debt, most = 0;
    unsigned voters = 0, able = 0;
    for (unsigned i = 0; i < r->meta.conf.n; i++) {
        if ((r->meta.conf.voters >> i & 1) == 0)
            continue;
        struct region_debt debt = r->meta.store[i] == rs->store_id
                                      ? (struct region_debt){ own, now }
                                      : region_link_of(rs, r->meta.store[i])->debt;
        voters++;
        if (now - debt.received_ns > REPORT_NS)
            continue;
        able += debt.amount <= MINORITY_DEBT_MAX;
        most = debt.amount > most ? debt.amount : most;
    }
    if (able > voters / 2 && most > MINORITY_DEBT_MAX)
        most = MINORITY_DEBT_MAX;
    return own > most ? own : most;
}

err_t region_throttle_admit(struct region *r, struct region_write *w)
{
    struct region_store *rs = r->rs;
    if (!write_class_is_throttled(w->write_class))
        return ERR_OK;
    uint64_t now = w->began, debt = debt_of(r, now);
    /* the commands of a hold are separate calls, not a batch */
    bool is_bulk = w->cost > REGION_SMALL_WRITE_BYTES || (w->count > 1 && w->hold == NULL) ||
                   w->continues_batch;
    uint64_t *turn = &rs->maintenance.next_write_ns[is_bulk];
    if (debt == 0)
        return ERR_OK;
    uint64_t wait = *turn > now ? *turn - now : 0;
    if (wait > 0 && debt < ENGINE_DEBT_MAX && region_share_is_light(rs, w))
        return ERR_OK;
    bool passes = w->continues_batch && wait <= OVERDRAFT_NS;
    bool is_late = wait > (is_bulk ? BULK_WAIT_MAX_NS : WAIT_MAX_NS) ||
                   (wait > 0 && now + 2 * wait > w->deadline);
    if (debt >= ENGINE_DEBT_MAX || (is_late && !passes)) {
        w->backoff_ms = WAIT_MAX_NS / MS / 2;
        return err_set(
            &w->error, ERR_SERVER_IS_BUSY,
            "the stores of the region get more writes than they can compact: nothing was "
            "done; try again in %u ms",
            w->backoff_ms);
    }
    uint64_t burst = BURST_NS * (ENGINE_DEBT_MAX - debt) / ENGINE_DEBT_MAX;
    uint64_t start = *turn + burst > now ? *turn : now - burst;
    w->not_before = passes ? 0 : start - start % REGION_THROTTLE_SLOT_NS;
    *turn = start + (uint64_t)((double)w->cost / BYTES_PER_NS * exp2((double)debt / HALVING_DEBT));
    return ERR_OK;
}
