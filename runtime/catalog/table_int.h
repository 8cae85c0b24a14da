/* Internals of the table, for engine.c, apply.c and table.c. */
#pragma once

#include <stdatomic.h>

#include "catalog/table.h"

enum { CATALOG_PAGE_ROUTES = 256 }; /* at most */

struct catalog_entry {
    struct route route;
    _Atomic uint64_t load; /* number of accesses */
};

struct catalog_page {
    size_t count, bytes;      /* number of routes, at least 1; size of the whole block of memory */
    size_t shared;            /* length of the prefix that all start keys but the first one share */
    bool disjoint, ephemeral; /* as in a table */
    _Atomic uint32_t tables;  /* that have this page */
    uint64_t *heads; /* for fast comparison: the start key's 8 bytes after the shared prefix */
    struct catalog_entry entries[];
};

struct catalog_table {
    struct catalog_identity identity;
    size_t count, bytes; /* number of routes; its size with all pages */
    bool disjoint;       /* no ranges overlap; can be false after catalog_engine_update_route() */
    bool ephemeral;      /* some routes were never saved in a catalog (their id is 0) */
    struct catalog_slot {
        struct catalog_page *page;
        size_t first;       /* the index of its first route in the table */
        struct bytes start; /* of that route */
    } * slots;
    size_t page_count, page_cap;
    size_t shared;   /* as in a page, for the start keys of the pages */
    uint64_t *heads; /* likewise; NULL if there are fewer than two pages */
    _Atomic uint32_t refs;
    struct catalog_table *next_retired; /* in the list `retired` of the engine */
};

/* Makes a table with copies of `routes` and their loads. `routes` must be sorted by start. */
struct catalog_table *catalog_table_new(const struct route *routes, size_t count,
                                        const struct catalog_identity *identity);
/* For a table that no reader has yet: append copies of sorted routes, or a page of another table. */
void catalog_table_append(struct catalog_table *t, const struct route *routes, size_t count);
void catalog_table_append_page(struct catalog_table *t, struct catalog_page *page);
/* Call it after the last append, before any search. */
void catalog_table_finish(struct catalog_table *t);
void catalog_table_free(struct catalog_table *t); /* it must not be in use; NULL is allowed */
/* Returns the index of the last page that starts at or before `key`; 0 if there is none. */
size_t catalog_table_page_of(const struct catalog_table *t, struct bytes key);
/* Returns the index of the last route that starts at or before `key`; the number of routes if there is none. */
size_t catalog_table_floor(const struct catalog_table *t, struct bytes key);
/* Returns the last route; NULL: there is none. */
const struct route *catalog_table_last(const struct catalog_table *t);
/* Counts an access to `r`, a route of a table, and returns the new number of accesses. */
uint64_t catalog_table_count_access(const struct route *r);
void catalog_table_reset_load(const struct route *r);
