/* The source of a batch's draft: the rows of its region, in the engine.
 *
 * Errors of the draft: ERR_CALL_ELSEWHERE, a key of another region; ERR_KEY_LOCKED, also for a reserved key;
 * ERR_DISK_FULL; ERR_RESOURCE_EXHAUSTED, too many leases; ERR_EPOCH_NOT_MATCH, many values have to expire first;
 * those of the engine. */
#pragma once

#include "call.h"

struct procedure_rows {
    struct storage *store;
    uint32_t ns;
    struct txn_span range; /* the keys of the namespace that the region has */
    uint64_t now, applied; /* stamps */
    uint64_t first_expiry; /* of the draft's rows; 0: none. From then on the draft is wrong */
    const struct txn_limits *limits;
    uint32_t page_rows;   /* of the last page */
    struct buf page_edge; /* where that has ended */
    bool is_disk_full, has_many_leases;
    struct list reservations; /* copies */
    struct arena memory;
    struct buf stored;

    const struct procedure_call *call; /* that is running */
    bool has_met_reservation;          /* and no lock: the cause of its ERR_KEY_LOCKED */
    struct buf overdue; /* keys whose values were not shown (txn_put_key()); the batch empties it */
};

/* On the loop, while the region is held. It may be opened again, for further calls on the same draft. */
void procedure_rows_open(struct procedure_rows *rows, struct node_txn *t, uint32_t ns,
                         const struct region_info *region, uint64_t now);
void procedure_rows_close(struct procedure_rows *rows); /* {0} is allowed */
static inline void procedure_rows_note_expiry(struct procedure_rows *rows, uint64_t expires)
{
    if (expires != 0 && (rows->first_expiry == 0 || expires < rows->first_expiry))
        rows->first_expiry = expires;
}
struct txn_source procedure_rows_source(struct procedure_rows *rows);
