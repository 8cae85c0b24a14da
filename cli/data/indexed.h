/* The keys of a namespace that belong to tables with indexes (docs/reference/tables.md, "Storage"). A plain write of
 * such a key would leave the table's rows and indexes in disagreement.
 *
 *      ('users', ...)            a row
 *      ('users.by_city', ...)    an index entry
 *      ('.tables', 'users')      the table's state */
#pragma once

#include "base/buf.h"
#include "cli.h"

/* Initialise it with {0}. */
struct indexed {
    bool is_read;
    struct buf *tables; /* their names */
    size_t count, cap;
};

/* Sets `*table` to the name of the table to which the key belongs; empty: none. The first key that could belong to one
 * reads the namespace's tables, so those that are loaded afterwards do not count. Returns a code of libflotilla. */
int indexed_find(struct indexed *x, struct cli *cli, struct bytes key, struct bytes *table,
                 struct flotilla_error *error);
/* Returns true if the key is that of a table's state. */
bool indexed_is_state(struct bytes key);
void indexed_free(struct indexed *x);
