/* How the namespaces of one region get along. Its leader measures this, and lua/passes/splits.lua decides. */
#pragma once

#include <stdint.h>

struct contention {
    /* The share of recent seconds in which a write has waited for long calls or large writes of another namespace. */
    double share;
    uint32_t cause, victim; /* the ids of these namespaces, the last time */
    /* The lowest and highest id in all batches that have written to several namespaces; 0: there was no such batch. */
    uint32_t batched_min, batched_max;
};
