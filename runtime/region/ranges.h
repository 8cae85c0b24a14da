/* The table of all key ranges on this store, in the order of keys and without overlaps. It also has the ranges of
 * regions that are being installed or removed.
 *
 *   [a .. f)   SERVING      region 7
 *   [f .. k)   INSTALLING   the rows of region 12 are being written from a snapshot
 *   [p .. t)   REMOVING     region 9 was removed from this store, and its rows are being deleted
 *
 * So this table alone tells whether keys are free, and which region is to the left of another one. A region that was
 * merged into its neighbour has no range any more. */
#pragma once

#include "storage/state.h"

struct region;

enum region_range_state { REGION_SERVING, REGION_INSTALLING, REGION_REMOVING };

struct region_range {
    enum region_range_state state;
    /* borrowed from the region, installation or removal that owns the range */
    struct storage_range keys;
    uint64_t version;      /* the region's version */
    struct region *region; /* with REGION_SERVING; else NULL */
};

struct region_ranges {
    struct region_range **items; /* in the order of start keys */
    size_t count, cap;
};

void region_ranges_free(struct region_ranges *t); /* all ranges must be removed before */
/* Adds a range. Returns NULL, and changes nothing, if it overlaps another one. */
struct region_range *region_ranges_add(struct region_ranges *t, enum region_range_state state,
                                       const struct storage_range *keys, uint64_t version,
                                       struct region *region);
/* removes the range; NULL is allowed */
void region_ranges_remove(struct region_ranges *t, struct region_range *range);
/* Changes the end and the version of a range after a split or a merge. `keys`: the new range, with the same start. It
 * must not overlap the next one. */
void region_ranges_resize(struct region_ranges *t, struct region_range *range,
                          const struct storage_range *keys, uint64_t version);

/* Returns the index of the first range that ends after `start`. To find all ranges that overlap a range with this
 * start, begin at this index and stop at the first range that does not overlap. */
size_t region_ranges_first(const struct region_ranges *t, struct bytes start);
bool region_ranges_overlap(const struct storage_range *a, const struct storage_range *b);
/* Returns the range that contains the key, or NULL. */
struct region_range *region_ranges_at(const struct region_ranges *t, uint32_t ns, struct bytes key);
/* Return a neighbour of the range `keys`: the one that ends exactly where `keys` begins, or the one that begins exactly
 * where `keys` ends. NULL: there is none. */
struct region_range *region_ranges_left(const struct region_ranges *t,
                                        const struct storage_range *keys);
struct region_range *region_ranges_right(const struct region_ranges *t,
                                         const struct storage_range *keys);
