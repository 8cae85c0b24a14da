/* Merges two rows of one key into one, in a namespace with a merge function. A merged row has:
 *
 *   value     the merge of all puts that are newer than the last delete
 *   recent    the newest of these puts one by one, as many as fit into 200 bytes
 *
 * A delete may arrive late, when puts from before and after it are already merged. If `recent` has all puts that are
 * newer than the delete, the value becomes the merge of these. Otherwise the value stays as it is, because a single put
 * cannot be taken out of a merged value. So no newer put is lost, but older puts may stay in the value.
 *
 * Apart from this last case, rows can be merged in any order and more than once with the same result, if the merge
 * function is commutative, associative and idempotent. */
#pragma once

#include "eventual/row.h"

struct eventual_merge {
    /* Appends the merged value to `ret`. */
    err_t (*merge)(void *user, struct bytes a, struct bytes b, struct buf *ret, struct err *e);
    void *user;
};

/* Sets `ret` to the merged row, which is a view of `bytes`. Replaces the old content of `bytes`, so `a` and `b` must
 * not be views of it. Returns the error of the merge function. */
MUST_USE err_t eventual_merge_rows(const struct eventual_row *a, const struct eventual_row *b,
                                   const struct eventual_merge *merge, struct buf *bytes,
                                   struct eventual_row *ret, struct err *e);
