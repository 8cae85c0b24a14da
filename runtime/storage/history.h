/* Reads the history of a key in a txn namespace: the rows that later ones have replaced.
 *
 *   family history                                        family cas
 *   (20, 1): [10] a      (20, 2): [20] b     (35, 1): [20] c      the present row: [35] d
 *
 * A replaced row is stored under the `committed` and `ordinal` of the row that has replaced it, and has its own stamp,
 * here in brackets. So each row says for which stamps it holds, and names the one before it. A row that is missing,
 * because it was trimmed or its successor kept no history, gives ERR_SNAPSHOT_EXPIRED and never a wrong answer. That is
 * why each store may trim by itself (rows.h).
 *
 * These functions read the disk, and leave the text of an error to the caller. `present` must have been read before
 * the first call with this reader. Rows are valid until the next call. */
#pragma once

#include "storage/store.h"
#include "txn/change.h"

struct storage_history;
struct storage_history *storage_history_open(struct storage *store); /* for one thread at a time */
void storage_history_close(struct storage_history *h);               /* NULL is allowed */

/* Replaces the key's present row by the one that it had at `stamp`; {0}: none. */
MUST_USE err_t storage_history_at(struct storage_history *h, uint32_t ns, struct bytes key,
                                  uint64_t stamp, struct txn_row *present);
/* Replaces a row by the one before it; {0}: none. Looks only at its `committed` and `ordinal`. */
MUST_USE err_t storage_history_before(struct storage_history *h, uint32_t ns, struct bytes key,
                                      struct txn_row *row);
/* Calls `each` for the key's changes whose `changed` is above `mark`, the oldest first, as watchers get them. An error
 * of `each` ends it. */
MUST_USE err_t storage_history_changes(struct storage_history *h, uint32_t ns, struct bytes key,
                                       const struct txn_row *present, uint64_t mark,
                                       err_t (*each)(void *user, const struct txn_change *change),
                                       void *user);
