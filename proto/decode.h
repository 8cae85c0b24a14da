/* Decodes messages from the network. First one pass over the bytes checks them, then protobuf-c decodes them into an
 * arena, whose size is limited.
 *
 *   bytes -> decode_check(): well-formed, within limits? -> protobuf_c_message_unpack() into the arena
 *
 * protobuf-c accepts some invalid messages, and a list of empty messages takes forty times as much memory as its
 * encoded form. So decode_check(), which allocates nothing, refuses
 *   - overlong tags, field numbers 0 or above 2^29 - 1, groups, unknown wire types
 *   - lengths beyond the end; varints that are incomplete or above 64 bits
 *   - a known field with the wrong wire type
 *   - a submessage that appears twice but is not `repeated`: the specification merges the two, but protobuf-c
 *     loses some values of the first one
 *   - a `string` that is not UTF-8 or contains a NUL. No message of Flotilla has a `string`: texts are `bytes`
 *   - more list items, more unknown fields, or deeper nesting than the limits allow
 *
 * The decoded message does not refer to its input, because bytes are copied into the arena. */
#pragma once

#include <protobuf-c/protobuf-c.h>

#include "base/arena.h"
#include "base/buf.h"

enum {
    DECODE_DEPTH_MAX = 8, /* depth of nested messages */
    /* number of unknown fields: enough for messages of newer versions */
    DECODE_UNKNOWN_MAX = 64,
    /* items of all lists in a message together: a batch has many commands */
    DECODE_ITEMS_MAX = 65536,
};

struct decode_limits {
    uint32_t depth, unknown, items;
    /* refuses a uint32 above 32 bits, of which protobuf-c would keep the low bits */
    bool exact_uint32;
};
#define DECODE_LIMITS                                                                              \
    (struct decode_limits)                                                                         \
    {                                                                                              \
        DECODE_DEPTH_MAX, DECODE_UNKNOWN_MAX, DECODE_ITEMS_MAX, false                              \
    }

/* Checks a message without decoding it. ERR_INVALID_ARGUMENT: it is malformed, and `e` names the
 * field ("flotilla.kv.CasRequest.key: ..."). ERR_TOO_LARGE: it exceeds a limit. */
MUST_USE err_t decode_check(const ProtobufCMessageDescriptor *type, struct bytes in,
                            struct decode_limits limits, struct err *e);
/* Checks a message and decodes it into `arena`. `*ret` is valid until the arena is reset; do not free it.
 * Errors are those of decode_check(), and ERR_RESOURCE_EXHAUSTED: the message needs more memory than the arena may
 * use. */
MUST_USE err_t decode_message(const ProtobufCMessageDescriptor *type, struct bytes in,
                              struct decode_limits limits, struct arena *arena,
                              ProtobufCMessage **ret, struct err *e);
