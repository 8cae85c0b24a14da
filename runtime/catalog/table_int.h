/* Internals of the table, for engine.c, apply.c and table.c. */
#pragma once

#include <stdatomic.h>

#include "catalog/table.h"

struct catalog_table {
    struct catalog_identity identity;
    size_t count, bytes; /* number of routes; size of the whole block of memory */
    size_t shared;       /* length of the prefix that all start keys but the first one share */
    bool disjoint;       /* no ranges overlap; can be false after catalog_engine_update_route() */
    bool ephemeral;      /* some routes were never saved in a catalog (their id is 0) */
    /* three arrays with one element for each route */
    uint64_t *heads; /* for fast comparison: the start key's 8 bytes after the shared prefix */
    struct route *routes;
    _Atomic uint64_t *loads; /* number of accesses */
    _Atomic uint32_t refs;
    struct catalog_table *next_retired; /* in the list `retired` of the engine */
};

/* Makes a table with copies of `routes` and their loads. `routes` must be sorted by start. NULL: there is no memory. */
struct catalog_table *catalog_table_new(const struct route *routes, size_t count,
                                        const struct catalog_identity *identity);
void catalog_table_free(struct catalog_table *t); /* it must not be in use; NULL is allowed */
/* Counts an access to `r`, and returns the new number of accesses. */
uint64_t catalog_table_count_access(const struct catalog_table *t, const struct route *r);
void catalog_table_reset_load(const struct catalog_table *t, const struct route *r);
