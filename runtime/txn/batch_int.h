/* The keys that a batch has in memory (batch.c), for the steps (apply.c). */
#pragma once

#include "txn/batch.h"

struct txn_slot {
    uint32_t ns;
    struct bytes key;
    /* The key's newest state. Until txn_slot_load_value(), the value may have only its length. */
    struct txn_row row;
    struct bytes pending, keys; /* of the side row, after txn_slot_load_side() */
    bool damaged;               /* a row is malformed: no step changes the key */
    bool is_hinted;             /* the key's first state is from a hint, and was not read */
    bool had_side;              /* in any earlier state, even one that was never stored */
    bool row_changed, side_changed;
    /* of `row`, when it was read or last marked as changed */
    int64_t counted_bytes, counted_live, counted_rows;
    struct txn_slot *next;
    uint64_t entry; /* the last one that has needed it, as the batch counts them */
    /* like the two `changed`, but since the last txn_batch_report() */
    bool row_unreported, side_unreported;
    struct txn_slot *next_unreported;
};

/* Reads the key's row when the batch first meets it, unless it is known to have none or there is a hint. */
struct txn_slot *txn_slot_of(struct txn_batch *b, uint32_t ns, struct bytes key, bool has_no_row);
/* If the value is known only from a hint, reads the row, compares it, and uses it in place of the hint. Call it before
 * a step that may need the value has looked at the key. */
void txn_slot_replace_hint(struct txn_batch *b, struct txn_slot *s);
void txn_slot_mark_changed(struct txn_batch *b, struct txn_slot *s); /* its `row` */
void txn_slot_load_value(struct txn_batch *b, struct txn_slot *s);
void txn_slot_load_side(struct txn_batch *b, struct txn_slot *s); /* of a locked key */
/* Adds the key's `row` to its history, before `next` replaces it. */
void txn_slot_keep(struct txn_batch *b, struct txn_slot *s, const struct txn_row *next);
static inline bool txn_slot_lacks_value(const struct txn_slot *s)
{
    return s->row.value.len > 0 && s->row.value.data == NULL;
}

struct bytes txn_batch_copy(struct txn_batch *b, struct bytes bytes); /* valid until the reset */
void txn_batch_add_change(struct txn_batch *b, const struct txn_change *change);
/* Like txn_batch_copy(), for the encoded op without its key and its check. */
struct bytes txn_batch_copy_write(struct txn_batch *b, const struct txn_op *op);
