/* Late slots let an assertion namespace that was created without slots (slots.h) grow, although no row moves. They lie
 * in the unused keys at the end of each bucket:
 *
 *   bucket u16 | row key                 the base: all rows that were written while the bucket was in one region
 *   bucket u16 | 0x80 + n | row key      late slot n, from 1 to 2^bits - 1
 *
 * In memory and between stores they are numbered like slots, bucket << bits | n, where n = 0 is the base. The keys and
 * the choice of a slot are on disk, and never change. node/assertions/place.c says which place is written. */
#pragma once

#include "model/mode.h"

enum { LATE_SLOTS_MARK = 0x80, LATE_SLOTS_KEY_SIZE = 4 + SLOTS_NUMBER_SIZE + 1 };

/* Returns the bits of a namespace's late slots; 0: it has none. */
unsigned late_slots_bits(const struct mode *mode);
/* Returns the late slot of a shard key. It is never a base. */
uint16_t late_slots_find(struct slots late, struct bytes shard_key);

static inline uint32_t late_slots_base(unsigned bits, uint32_t slot)
{
    return slot >> bits << bits;
}
/* Returns what the keys of a slot's rows begin with: the u16 in the low half, and n above it. With 0 bits, `slot`. */
static inline uint32_t late_slots_place(unsigned bits, uint32_t slot)
{
    return (slot - late_slots_base(bits, slot)) << 16 | slot >> bits;
}
/* Returns the key, with its namespace, at which a slot begins. */
struct bytes late_slots_start(uint32_t ns, unsigned bits, uint32_t slot,
                              uint8_t to[LATE_SLOTS_KEY_SIZE]);
