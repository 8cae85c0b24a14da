/* One version of the routing table. It is immutable (except for the access counters) and sorted. Its routes are in
 * pages, which it shares with other versions: a change copies only the list of pages, and the pages that it affects.
 *
 *   version 6   | A | B | C |       a page is one block of memory:
 *   version 7   | A | D | C |       entries   id, group, range, state, number of accesses; read after the search
 *                                   heads     8 bytes of each start key, after a common prefix; for the search
 *                                   keys      start and end keys; an end that equals the next start is stored once
 *
 * A table is valid between catalog_reader_enter() and catalog_reader_leave() (engine.h), and as long as there is a
 * reference to it. */
#pragma once

#include "catalog/record.h"
#include "catalog/route.h"

struct catalog_table;

/* Returns the route of `key`; NULL if no route has it. Valid as long as the table. The route's `load` is 0: see
 * catalog_table_accesses(). */
const struct route *catalog_table_find(const struct catalog_table *t, struct bytes key);
/* Returns the index of the first route whose end is greater than `start`; the number of routes if there is none. */
size_t catalog_table_seek(const struct catalog_table *t, struct bytes start);
size_t catalog_table_count(const struct catalog_table *t);
const struct route *catalog_table_at(const struct catalog_table *t, size_t index);
/* Returns the identity of the catalog version in this table. Version 0: the table is not from a catalog. */
const struct catalog_identity *catalog_table_identity(const struct catalog_table *t);
/* Returns the number of accesses to a route of a table. */
uint64_t catalog_table_accesses(const struct route *r);

/* Adds a reference, so that the table stays valid after catalog_reader_leave(). This is for requests that need the same
 * version over several iterations of the event loop. The caller must already have the table from a reader, or have
 * another reference. */
void catalog_table_ref(struct catalog_table *t);
/* Removes a reference. Any thread may call this. If the table was replaced, the engine frees it later
 * (catalog_engine_reclaim()). NULL is allowed. */
void catalog_table_unref(struct catalog_table *t);
