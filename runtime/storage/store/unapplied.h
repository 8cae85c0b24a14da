/* Log entries that are not applied yet. A store keeps them in memory while it starts. In the picture, "7: 41" is entry
 * 41 of region 7.
 *
 *   batch  | 7: 41 | 12: 9 | 31: 5 | ... thousands of regions |     read once, by the start
 *              |
 *   kept   7: 41, 42 ...                                            passed to the region layer by storage_each_region()
 *
 * To read one entry, a region reads and checks the whole batch that has it. If each of thousands of regions read its
 * own entries from the log, the same batches would be read thousands of times. */
#pragma once

#include "base/map.h"
#include "raft/raft.h"

struct unapplied {
    struct map regions; /* region id -> struct buf with the region's records (unapplied.c) */
    /* Bytes of all records, and their limit. If a region's entries do not fit, the region reads them from the log. */
    size_t bytes, max;
};

void unapplied_init(struct unapplied *unapplied, uint64_t seed, size_t max);
/* `unapplied` may be initialised again afterwards */
void unapplied_free(struct unapplied *unapplied);
/* Adds the entries of the region's next APPEND record (wal_format.h). `first`: index of the first entry. Entries
 * that the new ones replace are not removed: storage_unapplied_next() returns them too, before the new ones. If there
 * is no room for the new entries, all entries of the region are dropped. */
void unapplied_add(struct unapplied *unapplied, uint64_t region, raft_index first,
                   struct bytes entries);
/* Drops all entries of the region. */
void unapplied_drop(struct unapplied *unapplied, uint64_t region);
/* Returns the region's records for storage_unapplied_next(), borrowed until the next change. */
struct bytes unapplied_of(const struct unapplied *unapplied, uint64_t region);
