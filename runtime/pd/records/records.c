/* What the PD leader does with all records. metadata.c has the side of the nodes. */
#include "pd/records.h"

#include "pd_int.h"

#define ADDRESS(index, record) [index] = &(record),
const struct pd_record *const pd_records[PD_RECORD_COUNT] = { PD_RECORDS(ADDRESS) };

struct loading {
    struct pd *pd;
    const struct pd_record *record;
};

static err_t load_row(void *user, uint64_t id, struct bytes row, struct err *e)
{
    const struct loading *l = user;
    return l->record->load(l->pd, id, row, e);
}

err_t pd_records_load(struct pd *pd, struct err *e)
{
    err_t rc = ERR_OK;
    for (size_t i = 0; i < PD_RECORD_COUNT; i++)
        if (pd_records[i]->begin != NULL)
            pd_records[i]->begin(pd);
    for (size_t i = 0; rc == ERR_OK && i < PD_RECORD_COUNT; i++)
        if (pd_records[i]->load != NULL)
            rc = pd_rows_each(pd->system.rows, pd_records[i]->row, load_row,
                              &(struct loading){ pd, pd_records[i] }, e);
    for (size_t i = 0; rc == ERR_OK && i < PD_RECORD_COUNT; i++)
        if (pd_records[i]->loaded != NULL)
            pd_records[i]->loaded(pd);
    return rc;
}

bool pd_records_are_unsaved(const struct pd *pd)
{
    for (size_t i = 0; i < PD_RECORD_COUNT; i++)
        if (pd_records[i]->row != NULL && pd_records[i]->is_unsaved(pd))
            return true;
    return false;
}

void pd_records_save(struct pd *pd, struct pd_rows *rows)
{
    for (size_t i = 0; i < PD_RECORD_COUNT; i++)
        if (pd_records[i]->row != NULL && pd_records[i]->is_unsaved(pd))
            pd_records[i]->save(pd, rows);
}

void pd_records_saved(struct pd *pd)
{
    for (size_t i = 0; i < PD_RECORD_COUNT; i++)
        if (pd_records[i]->saved != NULL)
            pd_records[i]->saved(pd);
}

void pd_records_end(struct pd *pd)
{
    for (size_t i = 0; i < PD_RECORD_COUNT; i++)
        if (pd_records[i]->end != NULL)
            pd_records[i]->end(pd);
}

void pd_records_send(struct pd *pd, const struct pd_cursor *known, struct pd_cursor *sent,
                     struct buf *out)
{
    for (size_t i = 0; i < PD_RECORD_COUNT; i++) {
        const struct pd_record *r = pd_records[i];
        bool is_void = r->counts_per_session && known->session != pd->session;
        if (r->field != 0)
            sent->records[i] = r->send(pd, is_void ? 0 : known->records[i], out);
    }
}
