/* Builds, encodes and decodes messages with protobuf-c. Include this header and that of the .proto file, in which the
 * message `Name` is the struct `PbName`. README.md has examples.
 *
 * Decoded messages and the items of lists live in an arena. It begins as {0}, and arena_free() ends all of them. */
#pragma once

#include "decode/decode.h"
#include "proto/kvrpc.h"

/* ---- Fields of the type bytes. Neither function copies ---- */

static inline ProtobufCBinaryData to_pb(struct bytes b)
{
    return (ProtobufCBinaryData){ b.len, (uint8_t *)(uintptr_t)b.data };
}
/* The result's `data` is never NULL, so it may go to memcpy() and "%.*s". */
static inline struct bytes from_pb(ProtobufCBinaryData b)
{
    return b.len > 0 ? bytes_from(b.data, b.len) : BYTES("");
}
#define PB_TEXT(text) to_pb(BYTES(text))

/* ---- Building and encoding. These abort if out of memory, so they are not for the client library ---- */

/* A pointer to a message with the given fields; the others are 0. It lives until the end of the enclosing block. */
#define PB(Name, ...)                                                                              \
    (&(Pb##Name){ .base = PROTOBUF_C_MESSAGE_INIT(&Pb##Name##_descriptor), __VA_ARGS__ })
/* The same, but it lives in the arena. */
#define PB_NEW(arena, Name, ...)                                                                   \
    ((Pb##Name *)pb_copy(arena, bytes_from(PB(Name, __VA_ARGS__), sizeof(Pb##Name))).data)
/* A Status with the code for `rc`, and the struct bytes `text`. */
#define PB_STATUS(rc, text) PB(Status, .code = err_to_wire(rc), .message = to_pb(text))
/* Adds `item` to the list `field` of the message `m`, which is evaluated several times. All items of the list must be
 * added in this way. */
#define PB_ADD(arena, m, field, item)                                                              \
    do {                                                                                           \
        (m)->field = pb_grow(arena, (m)->field, (m)->n_##field, sizeof *(m)->field);               \
        (m)->field[(m)->n_##field] = (item);                                                       \
        (m)->n_##field++;                                                                          \
    } while (0)
/* Copies bytes into the arena: for a field whose source ends before the message is encoded. */
ProtobufCBinaryData pb_copy(struct arena *arena, struct bytes b);

/* Appends the encoded message to the struct buf `out`. */
#define PB_ENCODE(out, m) pb_encode(out, &(m)->base)

/* ---- Decoding ---- */

/* Returns the message in `in`, which it does not refer to. NULL: decode_message() has refused it, and `e` (may be NULL)
 * has the code and the reason. For the requests of clients: the limits are those of decode.h. */
#define PB_DECODE_REQUEST(Name, in, arena, e)                                                      \
    ((Pb##Name *)pb_decode(&Pb##Name##_descriptor, in, DECODE_UNKNOWN_MAX, DECODE_ITEMS_MAX,       \
                           arena, e))
/* The same for what a store has written: its messages, responses, rows and files. Their lists grow with the cluster,
 * and a later version may add a field to each item. So the limit of items and of unknown fields is PB_ITEMS_MAX. */
#define PB_DECODE(Name, in, arena, e)                                                              \
    ((Pb##Name *)pb_decode(&Pb##Name##_descriptor, in, PB_ITEMS_MAX, PB_ITEMS_MAX, arena, e))
enum {
    PB_ITEMS_MAX = 1 << 22,
    PB_ARENA_BYTES_MAX = 512 << 20 /* the cap of an arena that is {0} */
};

/* Returns the code of a response's Status, and sets `e` (may be NULL) to it and the message unless it is ERR_OK.
 * ERR_INTERNAL: the status is NULL, or this version does not know its code. */
err_t pb_status(const PbStatus *status, struct err *e);

/* ---- For the macros ---- */

void *pb_grow(struct arena *arena, void *items, size_t count, size_t item_size);
void pb_encode(struct buf *out, const ProtobufCMessage *m);
ProtobufCMessage *pb_decode(const ProtobufCMessageDescriptor *type, struct bytes in,
                            uint32_t unknown_max, uint32_t items_max, struct arena *arena,
                            struct err *e);
