/* The hints of one log entry: what the leader has found in the rows that the entry needs, so that followers need not
 * read them (docs/internals/decisions/0025-followers-apply-with-hints.md).
 *
 *   hints   hint hint ...       one for each key, in the order in which the entry needs them; may end early
 *   hint    0                   none for this key
 *           length u8 | row | checksum u32
 *   row     version | length of the value | head (row.h)      only the version 0 if the key has no row
 *
 * A hint is an input of the steps, and no result. Its checksum also covers the entry's name, the key and the position
 * of the hint, so it is refused anywhere else. */
#pragma once

#include "txn/row.h"

struct txn_hint_counts {
    uint32_t used;    /* in place of a read */
    uint32_t refused; /* malformed, or for another entry or key */
    uint32_t wrong;   /* this replica has another row */
};

/* {0}: none are given or taken. No hint is taken after one that is refused or wrong. */
struct txn_hints {
    uint32_t name;   /* of the entry: txn_hints_name() */
    struct bytes in; /* those that are still to be taken; borrowed */
    struct buf *out; /* gets those that are given; NULL: none are */
    size_t out_max;  /* for the length of `out` */
    struct txn_hint_counts counts;
    /* The hint that was taken last is one of the few to be compared with a read. All followers choose the same. */
    bool is_sample;
    uint32_t taken, given, omitted; /* private: numbers of keys */
};

uint32_t txn_hints_name(uint64_t region, uint64_t term, uint64_t index);
/* Gives the hint for the entry's next key. `key`: with its namespace. `row` NULL: it could not be read. */
void txn_hints_give(struct txn_hints *h, struct bytes key, const struct txn_row *row);
/* Takes the hint for the entry's next key. `ret` points into the hints, and its value has only a length. False:
 * there is none. */
MUST_USE bool txn_hints_take(struct txn_hints *h, struct bytes key, struct txn_row *ret);
/* Compares a hint with this replica's own row, and returns true if they agree. `own` NULL: it could not be read.
 * `scratch` is and stays empty. */
bool txn_hints_check(struct txn_hints *h, const struct txn_row *hint, const struct txn_row *own,
                     struct buf *scratch);
