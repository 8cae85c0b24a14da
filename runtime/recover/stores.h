/* The stores of `flotilla recover`: the lost ones, and those that are left. */
#pragma once

#include "base/value.h"

enum { RECOVER_LOST_MAX = 4096 };

struct recover_store {
    uint64_t id;
    char address[128];
    double starts; /* how many times the store has started */
};
struct recover_stores {
    uint64_t lost[RECOVER_LOST_MAX];
    bool lost_known[RECOVER_LOST_MAX]; /* [i]: some node has lost[i] in its list of stores */
    size_t lost_count;
    /* the stores that are left; adding one does not move the others */
    struct recover_store **survivors;
    size_t count; /* number of stores in `survivors` */
};

bool recover_stores_is_lost(const struct recover_stores *s, uint64_t id);
/* Returns the store with this id from `s->survivors`; NULL: it is not there. */
struct recover_store *recover_stores_find(const struct recover_stores *s, uint64_t id);
/* Returns the lowest id of the stores that are left. At least one must be left. */
uint64_t recover_stores_lowest(const struct recover_stores *s);
/* Adds the stores in a node's list to `s->survivors`, except those that are lost, removed or already there. Sets
 * `lost_known` for the lost ones in the list. Call it with the lists of all nodes, because one node's list may lack the
 * newest stores. Returns the id of the first store that the user has named as lost, but that the list shows as
 * connected; 0: there is none. */
uint64_t recover_stores_add(struct recover_stores *s, const struct value *list);
void recover_stores_free(struct recover_stores *s);
