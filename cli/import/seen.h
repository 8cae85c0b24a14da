/* Finds two rows that give one key different values, in a file of any size.
 *
 *      rows --> a table of hashes in memory --when it is full--> sorted runs in a temporary file
 *
 * A conflict within the table is found at once. One between runs is found at the end, when the same slice of the hashes
 * is read from all runs into the table, one slice after the other. */
#pragma once

#include "base/buf.h"
#include "base/err.h"

/* Numbers of rows; 0: there is no conflict. */
struct import_conflict {
    uint64_t earlier, later;
};

/* `keys_in_memory` 0: about a million, which take 48 MiB. Conflicts whose later row is at most `skip` do not count. */
struct import_seen *import_seen_new(size_t keys_in_memory, uint64_t skip);
/* Both functions fail with ERR_IO if the temporary file cannot be made, written or read. */
MUST_USE err_t import_seen_add(struct import_seen *s, uint64_t number, struct bytes key,
                               struct bytes value, struct import_conflict *ret, struct err *e);
MUST_USE err_t import_seen_end(struct import_seen *s, struct import_conflict *ret, struct err *e);
void import_seen_free(struct import_seen *s); /* NULL is allowed */
