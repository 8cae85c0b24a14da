#include "model/late_slots.h"

#include "base/codec.h"
#include "base/digest.h"

enum { BITS_MIN = 2 }; /* also with many buckets, as far as the numbers suffice */

unsigned late_slots_bits(const struct mode *mode)
{
    if (mode->kind != MODE_ASSERTION || mode->slots.bits > 0)
        return 0;
    unsigned bits = SLOTS_BITS_MAX;
    /* not SLOTS_DEFAULT, which may change */
    while (mode->slots.buckets << bits > (bits > BITS_MIN ? 1024 : MODE_ASSERTION_SLOTS_MAX))
        bits--;
    return bits;
}

uint16_t late_slots_find(struct slots late, struct bytes shard_key)
{
    struct digest d = digest_of(shard_key);
    uint32_t n = 1 + load_u32_be(d.bytes + 8) % ((1u << late.bits) - 1);
    return (uint16_t)(late_slots_base(late.bits, slots_find(late, shard_key)) + n);
}

struct bytes late_slots_start(uint32_t ns, unsigned bits, uint32_t slot,
                              uint8_t to[LATE_SLOTS_KEY_SIZE])
{
    uint8_t mark = (uint8_t)(LATE_SLOTS_MARK + slot - late_slots_base(bits, slot));
    return slots_encode_key(ns, slot >> bits, bytes_from(&mark, mark != LATE_SLOTS_MARK), to);
}
