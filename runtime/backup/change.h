/* A change: a row that a log entry has written, with the stamp of that entry. The changes of one key are in the order
 * in which they were applied. Those of different keys are in no order.
 *
 *   stamp u64 | a row (row.h)
 *
 * The rows of a moment are those of a backup, and of each key its last change between the backup's stamp and that
 * moment (docs/internals/changes.md). */
#pragma once

#include "backup/row.h"

struct backup_change {
    uint64_t stamp;
    struct backup_row row;
};

/* The flags in the version of a BACKUP_NAMESPACE. */
enum { BACKUP_IS_RESTORING = 1, BACKUP_IS_NEW = 2 };

void backup_change_put(struct buf *ret, const struct backup_change *change); /* appends */
/* Takes the next change from `in`; `ret` points into the same memory. False: `in` is empty, or malformed. */
MUST_USE bool backup_change_take(struct bytes *in, struct backup_change *ret);

/* Returns true for the changes of region 1 that describe the cluster, and are not of a key. */
static inline bool backup_is_setting(const struct backup_row *row)
{
    return row->kind >= BACKUP_NAMESPACE;
}

/* A set of keys, in which a raw key differs from the versioned one with its bytes. It keeps only digests: 21 to 43
 * bytes for each key. {0} is empty. */
struct backup_keys {
    struct backup_key_digest {
        uint64_t words[2];
    } * slots;
    size_t count, cap;
};
bool backup_keys_has(const struct backup_keys *keys, const struct backup_row *row);
void backup_keys_free(struct backup_keys *keys);

/* Finds the last change of each key with a stamp above `from`, up to `to`. If the key is not in `seen`, adds it there,
 * and appends the change to `ret`. So pass later changes first. Settings are left out.
 *
 * The results are sorted by namespace, by raw before versioned, and by key. Then each region gets consecutive sequence
 * numbers, which its deduplication record needs (storage/session.h). False: `changes` is malformed. */
MUST_USE bool backup_changes_latest(struct backup_keys *seen, struct bytes changes, uint64_t from,
                                    uint64_t to, struct buf *ret);
