/* Where the rows of a hash or assertion namespace are. The hash of a shard key (a key, a subject, or the result of a
 * shard function) chooses a bucket, and a slot in this bucket. The key of a row begins with them, its head:
 *
 *   mode "hash:64"      bucket u16 | ...                    one slot for each bucket
 *   mode "hash:64+4"    bucket u16 | 0x80 + slot u8 | ...   2^4 slots for each bucket
 *
 * All rows of a shard key are in one slot, so a region may end between any two slots. Slots are numbered through all
 * buckets, in the order of their keys. All this is on disk, and never changes. */
#pragma once

#include "base/buf.h"

enum {
    SLOTS_BITS_MAX = 7,
    SLOTS_HEAD_MAX = 3, /* bytes */
    SLOTS_MARK = 0x80,  /* in the byte of a slot */
    /* A new namespace gets up to this many slots. A read without a shard key looks into each of them. */
    SLOTS_DEFAULT = 1024,
};

struct slots {
    uint32_t buckets;
    unsigned bits; /* each bucket has 2^bits slots */
};
/* The head of a row's key: the bucket in the low 16 bits, and above them the byte of the slot, if there is one. */
typedef uint32_t slots_head;

/* Reads what follows the colon of a mode. {0}: it is malformed, or has no or more than 65,535 slots. */
struct slots slots_of_mode(const char *mode);
/* Returns a mode as programs know it: "hash:64" for "hash:64+4". Other modes stay as they are. */
struct bytes slots_plain_mode(const char *mode);
/* Returns the bits with which `buckets`, at least 1, have as many slots as possible up to SLOTS_DEFAULT. */
unsigned slots_default_bits(uint32_t buckets);

static inline uint32_t slots_count(struct slots s)
{
    return s.buckets << s.bits;
}
/* Returns the slot of a shard key. */
uint16_t slots_find(struct slots s, struct bytes shard_key);

/* `slot` may be slots_count(): that head is above all rows. */
slots_head slots_head_of(struct slots s, uint32_t slot);
static inline size_t slots_head_size(struct slots s)
{
    return s.bits > 0 ? 3 : 2;
}
static inline uint16_t slots_head_bucket(slots_head head)
{
    return (uint16_t)head;
}
/* Writes a head, and advances `*at`. */
void slots_put_head(uint8_t **at, slots_head head);
