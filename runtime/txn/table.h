/* The keys of a draft, in their order.
 *
 *   [ a c f . . . . . k m ]     the free room stays where the last key was added, so a page of rows moves no others */
#pragma once

#include "base/arena.h"
#include "txn/step.h"

struct txn_entry {
    struct bytes key;
    struct txn_row row;
    bool is_known;    /* `row` has the key's value, or says that it has none */
    bool is_whole;    /* it also has its timer, and the version of its tombstone */
    bool covers;      /* no key between this one and the next entry has a value or a lock */
    uint32_t read_by; /* the number of the last call that has read the key alone */
    uint32_t edit;    /* position of the running call's change, from 1; 0: none */
};

struct txn_table {
    struct arena memory; /* of the entries and all that they point to */
    struct txn_entry **items;
    size_t count, cap, gap; /* the free room is before position `gap` */
};

void txn_table_init(struct txn_table *t);
void txn_table_free(struct txn_table *t);
static inline struct txn_entry *txn_table_at(const struct txn_table *t, size_t position)
{
    return t->items[position < t->gap ? position : position + t->cap - t->count];
}
/* Returns the position of the first entry whose key is not below `key`. */
size_t txn_table_find(const struct txn_table *t, struct bytes key);
/* Returns the position of the key's entry, which is added if there is none. That moves the entries behind it. */
size_t txn_table_place(struct txn_table *t, struct bytes key);
struct bytes txn_table_copy(struct txn_table *t, struct bytes bytes);
