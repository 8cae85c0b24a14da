/* Shared by the reads (draft_read.c), the writes (draft.c) and the checks (draft_attempt.c) of a draft. */
#pragma once

#include "table.h"
#include "txn/draft.h"

/* What the running call has done to a key. */
struct txn_edit {
    struct txn_entry *entry;
    struct txn_cell before;
    bool was_known; /* `before` */
    bool is_blind;  /* it was not, at the first write */
    bool sets_timer;
    bool is_counted; /* it has got a value or timer that is not exempt */
    bool was_put;    /* only with `leaves_tombstones` */
    enum txn_write_kind write;
};

struct txn_draft {
    struct txn_source source;
    struct txn_table table;
    struct arena written; /* by calls */
    bool has_kept, leaves_tombstones, is_exempt;
    bool is_passing; /* the page that is being loaded */
    struct txn_draft_call call;
    struct txn_edit *edits;
    struct txn_span *reads;
    struct txn_item *items;
    struct txn_op *ops;
    struct txn_op_list ended;
    struct txn_entry **marked; /* those whose `read` or `ended` is set */
    uint32_t edit_count, edit_cap, read_count, read_cap, marked_count, marked_cap, item_cap, op_cap;
    struct {
        size_t rows, read_bytes, write_bytes;
    } used; /* by the running call */
    const struct txn_entry *first, *primary;
};

static inline struct txn_edit *txn_draft_edit_of(const struct txn_draft *d,
                                                 const struct txn_entry *entry)
{
    return entry->edit != 0 ? &d->edits[entry->edit - 1] : NULL;
}
struct txn_op txn_draft_op_of(const struct txn_edit *edit);
/* ERR_BUDGET if `used` is above `room`, and that is not 0. */
MUST_USE err_t txn_draft_check_room(size_t used, size_t room, struct err *e);

/* Returns a copy that lasts until the next call begins, or to the draft's end if any call was kept. */
struct bytes txn_draft_copy(struct txn_draft *d, struct bytes bytes);
/* Returns the entry of a key that the call uses. */
struct txn_entry *txn_draft_entry(struct txn_draft *d, struct bytes key);
MUST_USE err_t txn_draft_check_key(struct bytes key, struct err *e);
/* Ends the entry's stored value if it is overdue. */
MUST_USE err_t txn_draft_settle(struct txn_draft *d, struct txn_entry *entry, struct err *e);
/* Counts bytes that the call has read. ERR_CALL_OVER_BUDGET. */
MUST_USE err_t txn_draft_charge_bytes(struct txn_draft *d, size_t bytes, struct err *e);
/* Finds the entry of a key, with its value or, if `whole`, with all of its row. Counts as a read, once in a call. */
MUST_USE err_t txn_draft_read(struct txn_draft *d, struct bytes key, bool whole,
                              struct txn_entry **ret, struct err *e);
