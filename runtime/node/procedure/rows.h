/* The rows of a region in the engine: the source of a batch's draft, and the guesses of a call that runs alone.
 *
 * Errors of the draft: ERR_CALL_ELSEWHERE, a key of another region; ERR_KEY_LOCKED; ERR_WRITE_FENCED, a key that an
 * older call has reserved; ERR_RESOURCE_EXHAUSTED, too many leases; ERR_EPOCH_NOT_MATCH, many values
 * have to expire first; those of the engine. */
#pragma once

#include "call.h"

struct procedure_rows {
    struct storage *store;
    uint32_t ns;
    struct txn_span range; /* the keys of the namespace that the region has */
    uint64_t now, applied; /* stamps */
    uint64_t newest;       /* the latest change of the rows and tombstones that were loaded */
    const struct txn_limits *limits;
    uint32_t page_rows; /* of the last page */
    uint32_t count;     /* of the rows that were loaded; the owner may reset it, like their bytes */
    size_t bytes;
    bool has_many_leases;
    struct list reservations; /* copies */
    struct arena memory;
    struct buf stored;

    struct buf
        locked_key; /* these two are set with ERR_KEY_LOCKED; the first also with a reservation */
    struct txn_lock lock; /* without its primary */

    const struct procedure_call *call; /* that is running */
    size_t ended_bytes;                /* of the keys whose values it has ended */
};

/* Returns the user key of a region's boundary; data NULL: that is not in the namespace. */
struct bytes procedure_boundary_in(struct bytes boundary, uint32_t ns);
/* Returns the keys of the namespace that the region has, in `memory`. */
struct txn_span procedure_range_of(const struct region_info *region, uint32_t ns,
                                   struct arena *memory);

void procedure_rows_init(struct procedure_rows *rows, struct node_txn *t, uint32_t ns);
void procedure_rows_close(struct procedure_rows *rows); /* {0} is allowed */
/* Adds the key or a page to the draft. Of `rows` it needs `range` and `applied`. A page ends before a locked row. */
MUST_USE err_t procedure_rows_load(struct procedure_rows *rows, struct txn_draft *d,
                                   const struct txn_span *span, struct err *e);
/* Returns the number of rows to read for a range. Pages grow while each goes on from the last, as in a queue. */
uint32_t procedure_rows_size_page(struct procedure_rows *rows, const struct txn_draft *d,
                                  const struct txn_span *span);

/* For a batch: on the loop, while the region is held. It may be opened again, for further calls on the same draft. */
void procedure_rows_open(struct procedure_rows *rows, struct node_txn *t, uint32_t ns,
                         const struct region_info *region, uint64_t now);
struct txn_source procedure_rows_source(struct procedure_rows *rows);
