#include "pd/ids.h"

#include <assert.h>

void pd_ids_start(struct pd_ids *ids, uint64_t stored)
{
    ids->next = ids->end = stored > 0 ? stored : 1;
}

void pd_ids_mark_used(struct pd_ids *ids, uint64_t taken)
{
    if (taken < ids->next || taken >= PD_IDS_END)
        /* `next` is already above `taken`, or no id as large as `taken` is ever allocated */
        return;
    ids->next = taken + 1;
    if (ids->end < ids->next)
        ids->end = ids->next;
}

uint64_t pd_ids_next_bound(const struct pd_ids *ids)
{
    /* a new bound is due when less than half of PD_IDS_AHEAD ids are left */
    return ids->end - ids->next < PD_IDS_AHEAD / 2 ? ids->next + PD_IDS_AHEAD : 0;
}

void pd_ids_saved(struct pd_ids *ids, uint64_t end)
{
    if (end > ids->end)
        ids->end = end;
    assert(ids->next <= ids->end);
}

bool pd_ids_take(struct pd_ids *ids, unsigned n, uint64_t *first)
{
    if (n > ids->end - ids->next)
        return false;
    *first = ids->next;
    ids->next += n;
    return true;
}
