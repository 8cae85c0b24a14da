/* What a replica knows about the size of its region, as it is saved and sent (kept_sizes.c).
 *
 *   1 u8 | measured u8 | version | index | bytes | keys | new_permille | since | middle key
 *   2 u8 | measured u8 | version | index | bytes | keys | new_permille | since | parts | middle key
 *   since   bytes | keys | shifted | other_bytes | other_commands
 *   parts   live | tombstones | since.live | since.tombstones | since.other_deletes | has_unlisted u8
 *
 * Format 2 needs cluster version 8. Numbers are big-endian u64; those with a sign are in two's complement. */
#pragma once

#include "storage/size.h"

/* A record's amounts are at most this far from 0, so that sums of them do not overflow. */
#define REGION_SIZE_MAX (INT64_C(1) << 56)

/* size_and_load.h explains the fields. */
struct region_size_record {
    bool measured;
    bool has_live;   /* false: format 1, in which all bytes count as live */
    bool is_sampled; /* only for region_kept_size(): it is not encoded */
    bool has_unlisted;
    uint64_t version, index; /* of the region's range, and of its last applied entry */
    uint64_t bytes, live, tombstones, keys;
    uint64_t new_permille; /* 0 to 1000 */
    struct storage_growth since;
    struct bytes middle; /* borrowed */
};

void region_size_record_encode(const struct region_size_record *record, struct buf *out);
/* Returns false if `in` is malformed, or has a later format. */
MUST_USE bool region_size_record_decode(struct bytes in, struct region_size_record *ret);

struct region_store;
/* For simulations: what a replica knows now, and the env_now() at which it has measured or adopted that. False: the
 * store lacks it, or is applying entries or measuring. */
bool region_kept_size(struct region_store *rs, uint64_t id, struct region_size_record *ret,
                      uint64_t *set_ns);
