/* The rows of the placement driver in the system namespace, beside those of the route catalog (catalog/record.h).
 * README.md lists them. A kind of rows is named by its key, which must not begin with the key of another kind:
 *
 *   "!pd|version"     one row with this key
 *   "!pd|store|"      the key ends with a bar: many rows, whose keys continue with an id as be64 */
#pragma once

#include "base/arena.h"
#include "mvcc/mvcc.h"

enum { PD_ROW_KEY_MAX = 24 + 8 }; /* the longest key of a kind, and an id */

/* Changes of rows that are written together; {0} is empty. `bytes`: length of all their keys and values. */
struct pd_rows {
    struct mvcc_mutation *items;
    size_t count, cap, bytes;
    struct arena memory; /* of the copied keys and values */
};
/* Adds a row with a copy of `value`. Aborts if memory runs out: a row needs little. */
void pd_rows_put(struct pd_rows *rows, const char *kind, uint64_t id, struct bytes value);
void pd_rows_remove(struct pd_rows *rows, const char *kind, uint64_t id);
/* Adds mutations without copying their keys and values, which must stay valid until pd_rows_free(). */
void pd_rows_add_borrowed(struct pd_rows *rows, const struct mvcc_mutation *items, size_t count);
void pd_rows_free(struct pd_rows *rows); /* resets to {0}; NULL and {0} are allowed */

/* Appends the value that a row has at the last commit. `id` is ignored for kinds with a single row. ERR_NOT_FOUND:
 * there is no such row. */
MUST_USE err_t pd_rows_get(const struct mvcc *store, const char *kind, uint64_t id, struct buf *ret,
                           struct err *e);
/* Calls `each` for every row of a kind, as of the last commit, by ascending id. Stops at the first error of `each`
 * and returns it. */
MUST_USE err_t pd_rows_each(const struct mvcc *store, const char *kind,
                            err_t (*each)(void *user, uint64_t id, struct bytes value,
                                          struct err *e),
                            void *user, struct err *e);
