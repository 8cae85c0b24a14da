/* Allocates the ids of stores, regions and peers from one counter. No id is allocated twice.
 *
 *   allocated ........ next ............. end      `end` is durable before an id below it is allocated. After a crash
 *                                                  the next PD leader continues from `end` */
#pragma once

#include <stdint.h>

enum {
    /* Ids are reserved in batches: the new `end` to save is `next` plus this number. A new PD leader begins at the
     * saved `end`, so the unused ids below it are lost. */
    PD_IDS_AHEAD = 1000
};

#define PD_IDS_END (UINT64_C(1) << 62) /* this id and all greater ones are never allocated */

struct pd_ids {
    uint64_t next, end; /* the next id, and the bound: only ids below it may be allocated */
};

/* Begins a PD session. `stored`: the last saved bound, below which ids may have been allocated; 0: there is none. No id
 * can be allocated until the next bound is saved. */
void pd_ids_start(struct pd_ids *ids, uint64_t stored);
/* Ensures that the id `taken` is not allocated from now on. An id can be in use without coming from this allocator,
 * such as the id of a store in a config file. */
void pd_ids_mark_used(struct pd_ids *ids, uint64_t taken);
/* Returns the bound to save now; 0: enough ids are left. */
uint64_t pd_ids_next_bound(const struct pd_ids *ids);
/* Call when the bound `end` is durable. */
void pd_ids_saved(struct pd_ids *ids, uint64_t end);
/* Allocates `n` consecutive ids, and sets `*first` to the lowest. False: too few are left below the saved bound. */
bool pd_ids_take(struct pd_ids *ids, unsigned n, uint64_t *first);
