#include "decode/message.h"

#include "base/must.h"

static struct arena *with_cap(struct arena *arena)
{
    if (arena->cap == 0)
        arena->cap = PB_ARENA_BYTES_MAX;
    return arena;
}

/* Returns `size` bytes that begin with a copy of `content`. */
static uint8_t *allocate(struct arena *arena, size_t size, struct bytes content)
{
    uint8_t *data = must_have(arena_alloc(with_cap(arena), size));
    return content.len > 0 ? memcpy(data, content.data, content.len) : data;
}

ProtobufCBinaryData pb_copy(struct arena *arena, struct bytes b)
{
    return (ProtobufCBinaryData){ b.len, allocate(arena, b.len, b) };
}

/* The room of a list is the next power of two, so it needs no field. */
void *pb_grow(struct arena *arena, void *items, size_t count, size_t item_size)
{
    bool is_full = (count & (count - 1)) == 0;
    size_t room = count > 0 ? 2 * count : 1;
    return is_full ? allocate(arena, room * item_size, bytes_from(items, count * item_size))
                   : items;
}

void pb_encode(struct buf *out, const ProtobufCMessage *m)
{
    uint8_t *at = must_have(buf_reserve(out, protobuf_c_message_get_packed_size(m) + 1));
    out->len += protobuf_c_message_pack(m, at);
}

ProtobufCMessage *pb_decode(const ProtobufCMessageDescriptor *type, struct bytes in,
                            uint32_t unknown_max, uint32_t items_max, struct arena *arena,
                            struct err *e)
{
    struct decode_limits limits = { DECODE_DEPTH_MAX, unknown_max, items_max,
                                    .exact_uint32 = true };
    ProtobufCMessage *m;
    return decode_message(type, in, limits, with_cap(arena), &m, e) == ERR_OK ? m : NULL;
}

err_t pb_status(const PbStatus *status, struct err *e)
{
    if (status == NULL)
        return err_set(e, ERR_INTERNAL, "the response has no status");
    if (status->code == ERR_OK)
        return ERR_OK;
    struct bytes text = from_pb(status->message);
    return err_set(e, err_is_wire(status->code) ? (err_t)status->code : ERR_INTERNAL, "%.*s",
                   (int)text.len, (const char *)text.data);
}
