#include "pd/ids.h"

#include <assert.h>

#include "codec.h"
#include "pd_int.h"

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

/* ---- The record ----------------------------------------------------------------------------- */

static void begin_ids(struct pd *pd)
{
    pd_ids_start(&pd->ids, 0);
    pd->save.ids_end = 0;
}

static err_t load_id_bound(struct pd *pd, uint64_t id, struct bytes row, struct err *e)
{
    struct arena arena = PD_ARENA;
    const PbNumberBound *m = PB_DECODE(NumberBound, row, &arena, NULL);
    uint64_t end = m != NULL ? m->end : 0;
    (void)id;
    arena_free(&arena);
    if (end == 0)
        return err_set(e, ERR_CORRUPTION, "the bound of allocated ids is malformed");
    pd_ids_start(&pd->ids, end);
    return ERR_OK;
}

static bool needs_id_bound(const struct pd *pd)
{
    return pd_ids_next_bound(&pd->ids) != 0;
}

static void save_id_bound(struct pd *pd, struct pd_rows *rows)
{
    pd->save.ids_end = pd_ids_next_bound(&pd->ids);
    pd_codec_put_row(rows, pd_ids_record.row, /* id */ 0,
                     &PB(NumberBound, .end = pd->save.ids_end)->base);
}

static void id_bound_saved(struct pd *pd)
{
    pd_ids_saved(&pd->ids, pd->save.ids_end);
}

const struct pd_record pd_ids_record = {
    .row = "!pd|numbers",
    .begin = begin_ids,
    .load = load_id_bound,
    .is_unsaved = needs_id_bound,
    .save = save_id_bound,
    .saved = id_bound_saved,
};
