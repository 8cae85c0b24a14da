/* Where the rows of a hash or assertion namespace are. The hash of a shard key (a key, a subject, or the result of a
 * shard function) chooses a bucket, and a slot in this bucket. The key of a row begins with the slot's number, a
 * big-endian u16 that counts through all buckets:
 *
 *   mode "hash:64"      bucket                          one slot for each bucket
 *   mode "hash:64+4"    bucket << 4 | slot in bucket    2^4 slots for each bucket
 *
 * All rows of a shard key are in one slot, so a region may end between any two slots. All this is on disk, and never
 * changes. */
#pragma once

#include "base/buf.h"

enum {
    SLOTS_BITS_MAX = 7,
    SLOTS_NUMBER_SIZE = 2, /* bytes */
    /* A new namespace gets up to this many slots. A read without a shard key looks into each of them. */
    SLOTS_DEFAULT = 1024,
};

struct slots {
    uint32_t buckets;
    unsigned bits; /* each bucket has 2^bits slots */
};

/* Returns the bits with which `buckets`, at least 1, have as many slots as possible up to SLOTS_DEFAULT. */
unsigned slots_default_bits(uint32_t buckets);

static inline uint32_t slots_count(struct slots s)
{
    return s.buckets << s.bits;
}
/* Returns the slot of a shard key. */
uint16_t slots_find(struct slots s, struct bytes shard_key);
/* Encodes a key as regions have it: namespace u32 | slot u16 | rest. `to` must have room for that. */
struct bytes slots_encode_key(uint32_t ns, uint32_t slot, struct bytes rest, uint8_t *to);

/* Commands and policies get and give keys that begin with the bucket, whether it has slots or not:
 *
 *   stored    slot u16 | rest
 *   shown     bucket u16 | 0x80 + slot in bucket u8 | rest      only the bucket, if the key is where that begins
 *
 * These two append the other form of a key. Both forms sort alike, and without slots they are equal. */
MUST_USE err_t slots_shown_key(struct slots s, struct bytes stored, struct buf *ret);
/* A key whose third byte names no slot is in the first one of its bucket. */
MUST_USE err_t slots_stored_key(struct slots s, struct bytes shown, struct buf *ret);
