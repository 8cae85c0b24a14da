/* The rows of eventual namespaces, and the order that decides which of two writes of a key wins.
 *
 *   stamp u64 | node u64 | 0 u8 | value        a put                                     big-endian
 *   stamp u64 | node u64 | 1 u8                a delete: a tombstone, which stays as a row
 *
 *   in a namespace with a merge function (merge_rows.h):
 *   stamp u64 | node u64 | 2 u8 | deleted_at u64 | merged_to u64 | length u8 | recent | value
 *   stamp u64 | node u64 | 3 u8                a delete
 *
 * `stamp` is the time when a store accepted the write, and `node` is the id of that store. Without a merge function,
 * the greater of two rows wins. Rows are compared by stamp, then by node, then by the BLAKE2b-256 of their other
 * fields. This order is total, so replicas that have received the same writes have the same row, even if the writes
 * arrived in different orders or several times. */
#pragma once

#include "base/buf.h"
#include "base/err.h"

enum {
    EVENTUAL_ROW_HEAD = 8 + 8 + 1, /* bytes before the value */
    EVENTUAL_RECENT_MAX = 200,     /* bytes of `recent` */
    EVENTUAL_ROW_HEAD_MAX = EVENTUAL_ROW_HEAD + 8 + 8 + 1 + EVENTUAL_RECENT_MAX, /* if `merges` */
};

struct eventual_row {
    uint64_t stamp; /* above 0 */
    uint64_t node;
    bool deleted;
    struct bytes value; /* borrowed; empty if `deleted` */

    bool merges; /* the namespace has a merge function; the next fields are used only then */
    uint64_t deleted_at; /* stamp of the last delete of the key; 0: there was none */
    /* `value` may be the merge of several puts. `recent` also keeps the newest of them one by one, so that the value
     * can be merged again after a late delete (merge_rows.h). It has the puts with a stamp above `merged_to`, each
     * encoded as a struct eventual_recent, the oldest first. For a single put, `merged_to` is 0 and `recent` is
     * empty. */
    uint64_t merged_to;
    struct bytes recent;
};

/* One put of `recent`. Encoded: stamp u64 | node u64 | length u8 | value */
struct eventual_recent {
    uint64_t stamp, node;
    struct bytes value;
};
/* Takes the next put of a row's `recent` from `in`. False: `in` is empty, or the rest of it is malformed. */
MUST_USE bool eventual_recent_take(struct bytes *in, struct eventual_recent *ret);

/* Returns the size of the encoded row. */
size_t eventual_row_size(const struct eventual_row *row);
/* Appends the encoded row. ERR_NOMEM. */
MUST_USE err_t eventual_row_encode(struct buf *ret, const struct eventual_row *row);
/* Reads an encoded row. `ret` becomes a view of `in`. False: `in` is malformed, and `ret` is unchanged. */
MUST_USE bool eventual_row_decode(struct bytes in, struct eventual_row *ret);
/* Returns an encoded row without its stamp. In a namespace without a merge function, the storage keeps this as the
 * value of the key, and the stamp as its version. */
static inline struct bytes eventual_row_after_stamp(struct bytes row)
{
    return bytes_from(row.data + 8, row.len - 8);
}
/* Reads a row that is stored as a version (its stamp) and a value. False: it is malformed, and `ret` is unchanged. */
MUST_USE bool eventual_row_decode_version(uint64_t version, struct bytes value,
                                          struct eventual_row *ret);
/* The same for any stored row. With a merge function the value is the whole row, and the version counts the writes. */
MUST_USE static inline bool eventual_row_decode_stored(bool merges, uint64_t version,
                                                       struct bytes value, struct eventual_row *ret)
{
    return merges ? eventual_row_decode(value, ret)
                  : eventual_row_decode_version(version, value, ret);
}
/* Returns a positive number if `a` wins, a negative one if `b` wins, and 0 if the rows are equal. */
int eventual_row_compare(const struct eventual_row *a, const struct eventual_row *b);
