#include "base/slots.h"

#include <assert.h>

#include "base/codec.h"
#include "base/digest.h"
#include "base/jump_hash.h"
#include "base/units.h"

struct slots slots_of_mode(const char *mode)
{
    const char *colon = strchr(mode, ':');
    uint64_t buckets, bits = 0;
    if (colon == NULL)
        return (struct slots){ 0 };
    const char *end = colon + strcspn(colon, "+");
    if (!units_decimal(bytes_from(colon + 1, (size_t)(end - colon - 1)), &buckets) ||
        (*end == '+' && !units_decimal(BYTES(end + 1), &bits)) || bits > SLOTS_BITS_MAX ||
        buckets < 1 || buckets > (uint64_t)UINT16_MAX >> bits)
        return (struct slots){ 0 };
    return (struct slots){ (uint32_t)buckets, (unsigned)bits };
}

struct bytes slots_plain_mode(const char *mode)
{
    return bytes_from(mode, slots_of_mode(mode).buckets != 0 ? strcspn(mode, "+") : strlen(mode));
}

unsigned slots_default_bits(uint32_t buckets)
{
    unsigned bits = SLOTS_BITS_MAX;
    while (bits > 0 && buckets << bits > SLOTS_DEFAULT)
        bits--;
    return bits;
}

uint16_t slots_find(struct slots s, struct bytes shard_key)
{
    struct digest d = digest_of(shard_key);
    uint32_t bucket = 0;
    err_t rc = jump_hash_digest(d.bytes, s.buckets, &bucket); /* uses the first 8 bytes */
    assert(rc == ERR_OK && slots_count(s) <= UINT16_MAX);
    return (uint16_t)(bucket << s.bits | (uint32_t)d.bytes[8] >> (8 - s.bits));
}

slots_head slots_head_of(struct slots s, uint32_t slot)
{
    uint32_t bucket = slot >> s.bits;
    return s.bits == 0 ? bucket : bucket | (SLOTS_MARK + slot - (bucket << s.bits)) << 16;
}

void slots_put_head(uint8_t **at, slots_head head)
{
    put_u16_be(at, slots_head_bucket(head));
    if (head >> 16 != 0)
        put_u8(at, (uint8_t)(head >> 16));
}
