/* Checksums of all rows that the cluster had at a backup. With them the next backup finds out what has changed.
 *
 * Rows are divided into groups by a hash of their namespace and key. The checksum of a group is the sum of the keyed
 * hashes of its rows.
 *
 * 1. Neither the order of the rows nor their regions matter.
 * 2. If the checksum of a group is unchanged, so are its rows, and the next backup leaves them out.
 * 3. If the checksum has changed, the next backup has all rows of the group. A row of the earlier backup that is not
 *    among them was deleted.
 * 4. The number of groups is limited, and so is the memory. */
#pragma once

#include "backup/row.h"

enum {
    BACKUP_GROUPS_MIN = 8, /* so that the bits of backup_sums_compare() fill whole bytes */
    BACKUP_GROUPS_MAX = 1 << 20,
    BACKUP_SUM_SIZE = 16,
    BACKUP_SUMS_KEY_BYTES = 16, /* bytes of the key for the hashes */
};

/* The sum of 128-bit hashes. The two halves are added separately. */
struct backup_sum {
    uint64_t parts[2];
};

struct backup_sums;
/* Returns empty sums: no row has been added yet. Aborts if out of memory (16 MiB). `key` is the key for the hashes:
 * BACKUP_SUMS_KEY_BYTES random bytes, the same in all backups that are compared. */
struct backup_sums *backup_sums_new(struct bytes key);
void backup_sums_free(struct backup_sums *s); /* NULL is allowed */
/* Adds encoded rows. Several threads may do that at the same time. */
void backup_sums_add(struct backup_sums *s, struct bytes rows);
/* Returns the sum of all rows of a namespace. It is kept for 2,048 namespaces, more than a backup has. */
struct backup_sum backup_sums_of_namespace(const struct backup_sums *s, uint32_t ns);
/* Appends the sums in the form that a backup stores. To save space, the BACKUP_GROUPS_MAX groups of `s` are merged
 * until each has about 4 to 8 rows, or BACKUP_GROUPS_MIN groups are left. With more than about 4 million rows, no
 * groups are merged. */
void backup_sums_put(const struct backup_sums *s, struct buf *ret);
/* Returns true if stored sums have a valid size. */
bool backup_sums_are_sound(struct bytes stored);
/* Compares `s` with `stored`, the sums of another backup. Appends to `changed` a bit for each group of `stored`;
 * 1: its rows differ. */
void backup_sums_compare(const struct backup_sums *s, struct bytes stored, struct buf *changed);
/* Returns true if the group of this row has changed. `changed` comes from backup_sums_compare(). */
bool backup_sums_changed(struct bytes changed, const struct backup_row *row);
