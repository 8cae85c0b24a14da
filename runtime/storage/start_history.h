/* The start history of a store. With it, other stores detect that its directory was restored from
 * an older copy.
 *
 *   batches of the log    1 ...... 40 | 41 ........... 97 | 98 ... 120 | 121 ...
 *   starts                1: id a       2: id b             3: id c      4: id d      the last 8 are kept
 *
 * When a store connects, it sends its start history. Its messages have the number of its last synced log batch. For
 * example, a receiver has seen "start 3, id c, batch 120". It accepts the store again only if start 3 in the history
 * has id c, and start 4 (if there is one) began at batch 120 or later. Otherwise the directory was restored from an
 * older copy: the store has lost votes and entries that it had acknowledged, and must not take part any more. The check
 * also works after further restarts of the restored store, as long as start 3 is among the 8 starts that are kept.
 *
 * A store makes its start durable before it sends a message, and its messages name only synced batches. So a crash
 * alone never looks like a restored copy, as long as the disk keeps synced data. */
#pragma once

#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"

enum {
    STORAGE_STARTS = 8,                           /* how many starts are kept */
    STORAGE_STARTS_MAX = 8 + 16 * STORAGE_STARTS, /* bytes of the longest encoded history */
};

struct storage_starts {
    /* how many times the store was started; 0: not known, because the sender runs an older program */
    uint64_t count;
    struct storage_start {
        uint64_t id;        /* random, not 0 */
        uint64_t began;     /* the last log batch that existed when this start began */
    } last[STORAGE_STARTS]; /* newest first; unused elements are zero */
};
/* What a receiver has seen last from a store. */
struct storage_last_report {
    uint64_t starts, start_id; /* number and id of the last start; 0: nothing was seen yet */
    uint64_t synced;           /* number of the last synced log batch */
};

void storage_starts_add(struct storage_starts *starts, uint64_t id, uint64_t began);
/* Compares the history that a store has sent with `seen`, the last report from that store. ERR_DATA_LOSS: the store was
 * restored from an older copy; the error text says why, and what to do. */
MUST_USE err_t storage_starts_check(uint64_t store, const struct storage_starts *starts,
                                    const struct storage_last_report *seen, struct err *e);

/* Writes `count`, then `id` and `began` of each kept start, little-endian. Returns the number of bytes. */
size_t storage_starts_encode(const struct storage_starts *starts, uint8_t out[STORAGE_STARTS_MAX]);
/* Returns the size of the encoded history of a store that has started `count` times. */
size_t storage_starts_size(uint64_t count);
/* Decodes a history. If `in` is empty, no history was sent: then `ret->count` is 0. ERR_CORRUPTION. */
MUST_USE err_t storage_starts_decode(struct bytes in, struct storage_starts *ret);
