/* The keys of a draft, in their order: a skip list, so keys may come in any order.
 *
 *   head ------------> f ------------------> NULL
 *   head --> c ------> f ------> k --------> NULL
 *   head <-> c <-> d <-> f <-> g <-> k <-> m      keys often come in order, so a search first looks beside the last one
 *
 * A *passing* entry is there only until txn_table_drop_passing(). */
#pragma once

#include "base/arena.h"
#include "txn/step.h"

enum { TXN_TABLE_LEVELS = 12 };

/* What a draft needs of a row. A call may have millions, and few have a lease or a timer. */
struct txn_cell {
    uint64_t version, changed, expires;
    struct bytes value;
    const struct txn_lease *lease; /* these two are never NULL */
    const struct txn_timer *timer;
    bool live;
};
extern const struct txn_cell txn_no_cell;

struct txn_entry {
    struct bytes key;
    struct txn_cell row;
    uint64_t stamp; /* the oldest read stamp at which the row or the gap behind it was seen */
    bool is_known;  /* `row` has the key's value, or says that it has none */
    bool is_whole;  /* it also has its timer, and the version of its tombstone */
    bool covers;    /* no key between this one and the next entry has a value */
    bool is_passing;
    /* Positions from 1 in the arrays of the running call; 0: none. */
    uint32_t read, edit, ended;
    struct txn_entry *prev, *next[];
};

struct txn_table {
    struct arena memory, passing_memory; /* of the entries and all that they point to */
    struct txn_entry *head, *last;       /* the first has no key */
    struct txn_entry **passing;
    size_t passing_count, passing_cap;
    uint64_t count;
};

void txn_table_init(struct txn_table *t);
void txn_table_free(struct txn_table *t);
/* Returns the last entry whose key is not above `key`, or the head. Data NULL: the last of all. */
struct txn_entry *txn_table_floor(const struct txn_table *t, struct bytes key);
/* Returns the key's entry, which is added if there is none. */
struct txn_entry *txn_table_place(struct txn_table *t, struct bytes key, bool is_passing);
/* Returns a copy that lasts as long as the entry. */
struct bytes txn_table_copy(struct txn_table *t, const struct txn_entry *entry, struct bytes bytes);
/* Their bytes stay valid until `passing_memory` is reset. */
void txn_table_drop_passing(struct txn_table *t);
