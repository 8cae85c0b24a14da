/* How the namespaces of one region get along. Its leader measures this, and lua/passes/splits.lua decides. */
#pragma once

#include <stdint.h>

struct contention {
    /* The share of recent seconds in which a write has waited for large writes of another namespace. */
    double share;
    uint32_t cause, victim; /* the ids of these namespaces, the last time */
    struct id_range {
        uint32_t min, max; /* 0: it is empty */
    } batched; /* of the namespaces in batches that have written to several; in a view, of the whole cluster */
};

/* Returns true if the range has grown. The id 0 is ignored. */
static inline bool contention_widen(struct id_range *r, uint32_t id)
{
    if (id == 0 || (r->min <= id && id <= r->max))
        return false;
    *r = (struct id_range){ r->min == 0 || id < r->min ? id : r->min, id > r->max ? id : r->max };
    return true;
}
