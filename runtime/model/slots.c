#include "model/slots.h"

#include <assert.h>

#include "base/codec.h"
#include "base/digest.h"
#include "base/jump_hash.h"

enum { MARK = 0x80 }; /* in the byte of a shown key that names a slot */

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

struct bytes slots_encode_key(uint32_t ns, uint32_t slot, struct bytes rest, uint8_t *to)
{
    uint8_t *at = to;
    put_u32_be(&at, ns);
    put_u16_be(&at, (uint16_t)slot);
    put_bytes(&at, rest);
    return bytes_from(to, (size_t)(at - to));
}

/* Takes the bucket or slot from the front of a key. The key "\1" is the same boundary as "\1\0", and must move with it.
 * False: the key is before all rows. */
static bool take_number(struct bytes *key, uint16_t *ret)
{
    if (key->len != 1 || key->data[0] == 0)
        return take_u16_be(key, ret);
    *ret = (uint16_t)(key->data[0] << 8);
    key->len = 0;
    return true;
}

err_t slots_shown_key(struct slots s, struct bytes stored, struct buf *ret)
{
    uint8_t head[3], *at = head;
    uint16_t slot;
    if (s.bits > 0 && take_number(&stored, &slot)) {
        unsigned in_bucket = slot % (1u << s.bits);
        put_u16_be(&at, (uint16_t)(slot >> s.bits));
        if (in_bucket > 0 || stored.len > 0)
            put_u8(&at, (uint8_t)(MARK + in_bucket));
    }
    err_t rc = buf_append(ret, bytes_from(head, (size_t)(at - head)));
    return rc == ERR_OK ? buf_append(ret, stored) : rc;
}

err_t slots_stored_key(struct slots s, struct bytes shown, struct buf *ret)
{
    uint8_t head[SLOTS_NUMBER_SIZE], *at = head, named = MARK;
    uint16_t bucket;
    if (s.bits > 0 && take_number(&shown, &bucket)) {
        if (shown.len > 0 && shown.data[0] >> s.bits == MARK >> s.bits)
            (void)!take_u8(&shown, &named);
        uint32_t slot = ((uint32_t)bucket << s.bits) + named - MARK;
        put_u16_be(&at, slot < UINT16_MAX ? (uint16_t)slot : UINT16_MAX);
    }
    err_t rc = buf_append(ret, bytes_from(head, (size_t)(at - head)));
    return rc == ERR_OK ? buf_append(ret, shown) : rc;
}
