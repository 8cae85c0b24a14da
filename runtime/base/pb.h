/* Reads and writes Protobuf's wire format field by field, without generated code. Frequent messages and the client
 * library use these functions, everything else uses protobuf-c with a limited arena (proto/decode.h). Tests compare
 * the results of the two.
 *
 *   tag = field number << 3 | type      types: 0 varint, 1 eight bytes, 2 length and bytes, 5 four bytes
 *
 *   pb_next      reads the next field of a message; its bytes are not copied
 *   pb_*_size    returns the size of a field
 *   pb_put_*     writes a field at `*at`; the caller has reserved the room
 *   pb_append_*  appends a field to a buffer
 *
 * There are two kinds of byte fields. `bytes` fields are left out if they are empty, like numbers
 * and flags that are 0; that is the standard encoding of proto3. `item` fields are written even if they are empty:
 * submessages, elements of a list, members of a oneof. */
#pragma once

#include "base/buf.h"
#include "base/codec.h"

enum pb_type { PB_VARINT = 0, PB_FIXED64 = 1, PB_BYTES = 2, PB_FIXED32 = 5 };

struct pb_field {
    uint32_t number;
    enum pb_type type;
    uint64_t value;     /* varint and fixed fields */
    struct bytes bytes; /* length-delimited fields; points into the message */
};
/* Reads the next field of `in` and advances `in`. False: `in` is empty, or the field is malformed; then `in` and `ret`
 * are unchanged. Malformed means: cut off, a field number of 0 or above 2^29 - 1, a group, an unknown type, a tag or
 * length of more than five bytes, or a varint that does not fit into 64 bits. So after
 *
 *     while (pb_next(&in, &f)) ...
 *
 * in.len == 0 means that the whole message was valid. Unknown fields are returned like known
 * ones. */
MUST_USE bool pb_next(struct bytes *in, struct pb_field *ret);
/* Returns the last field with this number, which is the one that counts; {0}: there is none. */
struct pb_field pb_last(struct bytes message, uint32_t number);

/* ---- Sizes ---- */

static inline size_t pb_tag_size(uint32_t number)
{
    return varint_size((uint64_t)number << 3);
}
static inline size_t pb_u64_size(uint32_t number, uint64_t v)
{
    return v == 0 ? 0 : pb_tag_size(number) + varint_size(v);
}
static inline size_t pb_fixed64_size(uint32_t number, uint64_t v)
{
    return v == 0 ? 0 : pb_tag_size(number) + 8;
}
/* The size of tag and length of an item with `len` bytes. */
static inline size_t pb_head_size(uint32_t number, size_t len)
{
    return pb_tag_size(number) + varint_size(len);
}
static inline size_t pb_item_size(uint32_t number, size_t len)
{
    return pb_head_size(number, len) + len;
}
static inline size_t pb_bytes_size(uint32_t number, size_t len)
{
    return len == 0 ? 0 : pb_item_size(number, len);
}

/* ---- Writing at a cursor: each writes as many bytes as its size function returns ---- */

static inline void pb_put_u64(uint8_t **at, uint32_t number, uint64_t v)
{
    if (v == 0)
        return;
    put_varint(at, (uint64_t)number << 3 | PB_VARINT);
    put_varint(at, v);
}
void pb_put_fixed64(uint8_t **at, uint32_t number, uint64_t v);
void pb_put_bytes(uint8_t **at, uint32_t number, struct bytes v);
void pb_put_item(uint8_t **at, uint32_t number, struct bytes v);
/* Writes tag and length of an item. The caller writes its `len` bytes after that. */
void pb_put_head(uint8_t **at, uint32_t number, size_t len);

/* ---- Appending to a buffer ---- */

/* These functions abort if out of memory, so they are not for the client library. A node may use them, because it
 * limits the memory for responses before it builds them. */
void pb_append_u64(struct buf *b, uint32_t number, uint64_t v);
void pb_append_fixed64(struct buf *b, uint32_t number, uint64_t v);
void pb_append_bytes(struct buf *b, uint32_t number, struct bytes v);
void pb_append_item(struct buf *b, uint32_t number, struct bytes v);
void pb_append_head(struct buf *b, uint32_t number, size_t len);
