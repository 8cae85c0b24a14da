/* Varints: each byte has seven bits of the number, the lowest first. The top bit means that another
 * byte follows. */
#include "base/codec.h"

/* Returns the 56 bits that eight bytes of a varint have. */
static uint64_t join_bits(uint64_t bytes)
{
    bytes = (bytes & 0x007f007f007f007f) | (bytes & 0x7f007f007f007f00) >> 1;
    bytes = (bytes & 0x00003fff00003fff) | (bytes & 0x3fff00003fff0000) >> 2;
    return (bytes & 0x000000000fffffff) | (bytes & 0x0fffffff00000000) >> 4;
}

bool take_long_varint(struct bytes *in, uint64_t *ret)
{
    const uint64_t continued = 0x8080808080808080;
    /* Stamps and versions have nine bytes, of which the first eight are taken at once. */
    size_t i = in->len > 8 && (load_u64(in->data) & continued) == continued ? 8 : 0;
    uint64_t v = i > 0 ? join_bits(load_u64(in->data)) : 0;
    size_t max_len = in->len < VARINT_MAX ? in->len : VARINT_MAX;
    for (; i < max_len; i++) {
        uint8_t byte = in->data[i];
        if (i == VARINT_MAX - 1 && byte > 1) /* has bits above the 64th */
            return false;
        v |= (uint64_t)(byte & 0x7f) << (7 * i);
        if (byte < 0x80) {
            in->data += i + 1;
            in->len -= i + 1;
            *ret = v;
            return true;
        }
    }
    return false;
}
