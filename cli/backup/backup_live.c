#include "backup_live.h"

#include "model/mode.h"
#include "txn/row.h"

static bool is_txn(const struct backup_head *head, uint32_t id)
{
    for (size_t i = 0; i < head->namespace_count; i++)
        if (head->namespaces[i].id == id)
            return mode_parse(head->namespaces[i].mode).kind == MODE_TXN;
    return false;
}

uint64_t backup_live_rows(const struct backup_head *head, struct bytes rows)
{
    struct backup_row row;
    struct txn_row state;
    uint64_t count = 0;
    uint32_t ns = 0;
    bool has_states = false;
    while (backup_row_take(&rows, &row)) {
        if (row.ns != ns)
            has_states = is_txn(head, ns = row.ns);
        count += has_states ? row.kind == BACKUP_VERSIONED &&
                                  txn_row_decode(row.version, row.value, &state) && state.live
                            : row.kind != BACKUP_DELETED;
    }
    return count;
}
