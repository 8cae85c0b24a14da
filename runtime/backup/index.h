/* The index of a backup: where the file has the rows of each namespace, and what their checksum is.
 *
 *   index     digest of the HEAD and APP blocks | an entry for each namespace of the head
 *   entry     checksum | number of extents u8 | extents
 *   extent    offset u64 | end u64 | number of its first block u32
 *
 * 1. An extent is a run of ROWS blocks. These may have rows of other namespaces too.
 * 2. The checksum covers all rows that the namespace had in the cluster (row_sums.h), also in an incremental backup.
 *    So a wrong extent cannot hide a row. */
#pragma once

#include "backup/row_sums.h"
#include "base/digest.h"

enum { BACKUP_EXTENTS_MAX = 16 }; /* of a namespace; then its last one grows over the gaps */

struct backup_extent {
    uint64_t offset, end;
    uint32_t number;
};

struct backup_index_entry {
    struct backup_sum sum;
    uint8_t count;
    struct backup_extent extents[BACKUP_EXTENTS_MAX]; /* ascending */
};

/* Notes that a block has rows of the entry's namespace. It is the last one that was noted, or follows that. */
void backup_index_note(struct backup_index_entry *entry, struct backup_extent block);
/* Appends the encoded index. */
void backup_index_put(struct buf *ret, const struct digest *head,
                      const struct backup_index_entry *entries, size_t count);
/* Decodes an index of `count` entries, and returns entry `wanted`; it is empty if there is none. False: the index is
 * malformed, belongs to another head, or has an extent beyond the offset `end`. */
MUST_USE bool backup_index_find(struct bytes in, const struct digest *head, size_t count,
                                size_t wanted, uint64_t end, struct backup_index_entry *ret);
/* Returns true if `in` is the index of these entries. Without `with_sums`, their checksums are not compared. */
bool backup_index_equals(struct bytes in, const struct digest *head,
                         const struct backup_index_entry *entries, size_t count, bool with_sums);
