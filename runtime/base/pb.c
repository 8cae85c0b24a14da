/* Reads and writes Protobuf's wire format, which pb.h explains. Reading allocates nothing, and never goes beyond the
 * end of the message. */
#include "base/pb.h"

#include <stdlib.h>

/* NUMBER_MAX: the highest field number. HEAD_MAX: the most bytes of a tag and the varint after it. VARINT32_MAX: the
 * most bytes of a varint that holds 32 bits. */
enum { NUMBER_MAX = (1 << 29) - 1, HEAD_MAX = 2 * VARINT_MAX, VARINT32_MAX = 5 };

/* Reads a tag or a length: a varint of at most five bytes. A longer one is refused, because decoders disagree about its
 * value. */
static bool take_short_varint(struct bytes *in, uint64_t *ret)
{
    size_t before = in->len;
    return take_varint(in, ret) && before - in->len <= VARINT32_MAX;
}

/* Reads the content of a field after its tag. */
static bool take_content(struct bytes *in, struct pb_field *f)
{
    uint64_t len;
    uint32_t fixed32;
    switch (f->type) {
    case PB_VARINT:
        return take_varint(in, &f->value);
    case PB_FIXED64:
        return take_u64(in, &f->value);
    case PB_BYTES:
        return take_short_varint(in, &len) && len <= in->len &&
               take_bytes(in, (size_t)len, &f->bytes);
    case PB_FIXED32:
        if (!take_u32(in, &fixed32))
            return false;
        f->value = fixed32;
        return true;
    }
    return false; /* an unknown wire type, or a group, which only proto2 has */
}

static bool take_field(struct bytes *in, struct pb_field *ret)
{
    struct bytes rest = *in;
    uint64_t tag;
    if (rest.len == 0 || !take_short_varint(&rest, &tag) || tag >> 3 == 0 || tag >> 3 > NUMBER_MAX)
        return false;
    struct pb_field f = { .number = (uint32_t)(tag >> 3), .type = (enum pb_type)(tag & 7) };
    if (!take_content(&rest, &f))
        return false;
    *in = rest;
    *ret = f;
    return true;
}

/* Most fields have a tag of one byte, and a number or length of one or two. These are read here, in registers. */
bool pb_next(struct bytes *in, struct pb_field *ret)
{
    const uint8_t *at = in->data;
    size_t left = in->len;
    if (left < 3 || at[0] < 1 << 3 || at[0] >= 0x80 || (at[1] & at[2]) >= 0x80)
        return take_field(in, ret);
    size_t used = at[1] < 0x80 ? 2 : 3;
    size_t n = at[1] < 0x80 ? at[1] : (at[1] & 0x7fu) | (size_t)at[2] << 7;
    uint32_t number = at[0] >> 3, type = at[0] & 7;
    if (type == PB_VARINT) {
        *ret = (struct pb_field){ number, PB_VARINT, .value = n };
    } else if (type == PB_BYTES && n <= left - used) {
        *ret = (struct pb_field){ number, PB_BYTES, .bytes = { at + used, n } };
        used += n;
    } else {
        return take_field(in, ret);
    }
    *in = bytes_from(at + used, left - used);
    return true;
}

struct pb_field pb_last(struct bytes message, uint32_t number)
{
    struct pb_field f, found = { 0 };
    while (pb_next(&message, &f))
        if (f.number == number)
            found = f;
    return found;
}

/* ---- Writing at a cursor ---- */

static void put_tag(uint8_t **at, uint32_t number, enum pb_type type)
{
    put_varint(at, (uint64_t)number << 3 | type);
}

void pb_put_fixed64(uint8_t **at, uint32_t number, uint64_t v)
{
    if (v == 0)
        return;
    put_tag(at, number, PB_FIXED64);
    put_u64(at, v);
}

void pb_put_head(uint8_t **at, uint32_t number, size_t len)
{
    uint8_t *to = *at; /* a copy stays in a register */
    put_tag(&to, number, PB_BYTES);
    put_varint(&to, len);
    *at = to;
}

void pb_put_item(uint8_t **at, uint32_t number, struct bytes v)
{
    pb_put_head(at, number, v.len);
    put_bytes(at, v);
}

void pb_put_bytes(uint8_t **at, uint32_t number, struct bytes v)
{
    if (v.len > 0)
        pb_put_item(at, number, v);
}

/* ---- Appending to a buffer ---- */

static uint8_t *reserve_or_abort(struct buf *b, size_t more)
{
    uint8_t *at = buf_reserve(b, more);
    if (at == NULL)
        abort();
    return at;
}

static void set_end(struct buf *b, const uint8_t *end)
{
    b->len = (size_t)(end - b->data);
}

void pb_append_u64(struct buf *b, uint32_t number, uint64_t v)
{
    uint8_t *at = reserve_or_abort(b, HEAD_MAX);
    pb_put_u64(&at, number, v);
    set_end(b, at);
}

void pb_append_fixed64(struct buf *b, uint32_t number, uint64_t v)
{
    uint8_t *at = reserve_or_abort(b, VARINT_MAX + 8);
    pb_put_fixed64(&at, number, v);
    set_end(b, at);
}

void pb_append_head(struct buf *b, uint32_t number, size_t len)
{
    uint8_t *at = reserve_or_abort(b, HEAD_MAX);
    pb_put_head(&at, number, len);
    set_end(b, at);
}

void pb_append_item(struct buf *b, uint32_t number, struct bytes v)
{
    uint8_t *at = reserve_or_abort(b, HEAD_MAX + v.len);
    pb_put_item(&at, number, v);
    set_end(b, at);
}

void pb_append_bytes(struct buf *b, uint32_t number, struct bytes v)
{
    if (v.len > 0)
        pb_append_item(b, number, v);
}
