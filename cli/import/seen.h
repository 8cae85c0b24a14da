/* Finds two rows that give one key different values, in a file of any size.
 *
 * It keeps a table of hashes. A large one is a mapped temporary file, whose pages the kernel may write out and drop. */
#pragma once

#include "base/buf.h"
#include "base/err.h"

/* `keys_in_memory` 0: about a million, which take 48 MiB. */
struct import_seen *import_seen_new(size_t keys_in_memory);
/* Sets `*earlier` to the number of the first row with this key, if that had another value; else to 0. Fails with ERR_IO
 * if the temporary file cannot be made. */
MUST_USE err_t import_seen_add(struct import_seen *s, uint64_t number, struct bytes key,
                               struct bytes value, uint64_t *earlier, struct err *e);
void import_seen_free(struct import_seen *s); /* NULL is allowed */
