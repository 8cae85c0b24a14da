/* Checks an encoded message with its generated descriptor. check_message() calls itself for nested messages, up to the
 * depth limit. */
#include "decode/decode.h"

#include <assert.h>
#include <stdio.h>

#include "base/codec.h"
#include "base/utf8.h"

struct check {
    struct decode_limits left; /* how much of each limit is still unused */
    struct err *e;
};

/* PREFIX_BYTES_MAX: maximum bytes of an encoded tag or length; NUMBER_MAX: greatest field number */
enum { PREFIX_BYTES_MAX = 5, NUMBER_MAX = (1 << 29) - 1 };
enum { VARINT = 0, FIXED64 = 1, LENGTH = 2, FIXED32 = 5 }; /* wire types */

static const char *name_of(const ProtobufCFieldDescriptor *field)
{
    return field != NULL ? field->name : "unknown field";
}

#define MALFORMED(c, type, field, ...)                                                             \
    field_error(c, ERR_INVALID_ARGUMENT, (type)->name, name_of(field), __VA_ARGS__)
#define OVER_LIMIT(c, type, field, ...)                                                            \
    field_error(c, ERR_TOO_LARGE, (type)->name, name_of(field), __VA_ARGS__)

PRINTF_LIKE(5, 6)
static err_t field_error(struct check *c, err_t rc, const char *type, const char *field,
                         const char *fmt, ...)
{
    char why[160];
    va_list args;
    va_start(args, fmt);
    vsnprintf(why, sizeof why, fmt, args);
    va_end(args);
    return err_set(c->e, rc, "malformed message %s.%s: %s", type, field, why);
}

static unsigned wire_type_of(ProtobufCType type)
{
    switch (type) {
    case PROTOBUF_C_TYPE_FIXED32:
    case PROTOBUF_C_TYPE_SFIXED32:
    case PROTOBUF_C_TYPE_FLOAT:
        return FIXED32;
    case PROTOBUF_C_TYPE_FIXED64:
    case PROTOBUF_C_TYPE_SFIXED64:
    case PROTOBUF_C_TYPE_DOUBLE:
        return FIXED64;
    case PROTOBUF_C_TYPE_STRING:
    case PROTOBUF_C_TYPE_BYTES:
    case PROTOBUF_C_TYPE_MESSAGE:
        return LENGTH;
    default:
        return VARINT;
    }
}

/* Skips a number with the given wire type. `field` is NULL if it is unknown. False: the number is cut off, or too
 * large. */
static bool skip_scalar(const struct check *c, struct bytes *in,
                        const ProtobufCFieldDescriptor *field, unsigned wire)
{
    bool is_narrow = c->left.exact_uint32 && field != NULL && field->type == PROTOBUF_C_TYPE_UINT32;
    uint64_t wide, max = is_narrow ? UINT32_MAX : UINT64_MAX;
    uint32_t small;
    return wire == VARINT    ? take_varint(in, &wide) && wide <= max
           : wire == FIXED64 ? take_u64(in, &wide)
                             : take_u32(in, &small);
}

/* Counts an item of a list. Refuses it if the message has too many. */
static err_t count_item(struct check *c, const ProtobufCMessageDescriptor *type,
                        const ProtobufCFieldDescriptor *field)
{
    if (c->left.items == 0)
        return OVER_LIMIT(c, type, field, "too many elements in lists");
    c->left.items--;
    return ERR_OK;
}

static err_t check_packed_list(struct check *c, const ProtobufCMessageDescriptor *type,
                               const ProtobufCFieldDescriptor *field, struct bytes in)
{
    while (in.len > 0) {
        if (!skip_scalar(c, &in, field, wire_type_of(field->type)))
            return MALFORMED(c, type, field,
                             "an element of the packed list is cut off, or too large");
        err_t rc = count_item(c, type, field);
        if (rc != ERR_OK)
            return rc;
    }
    return ERR_OK;
}

static err_t check_message(struct check *c, const ProtobufCMessageDescriptor *type,
                           struct bytes in);

/* Checks the contents of a length-delimited field. A `bytes` field may contain anything. */
static err_t check_content(struct check *c, const ProtobufCMessageDescriptor *type,
                           const ProtobufCFieldDescriptor *field, struct bytes content)
{
    if (field->type == PROTOBUF_C_TYPE_MESSAGE)
        return check_message(c, field->descriptor, content);
    if (field->type == PROTOBUF_C_TYPE_STRING &&
        (!utf8_is_valid(content) || memchr(content.data, '\0', content.len) != NULL))
        return MALFORMED(c, type, field, "text is not UTF-8, or contains a NUL");
    return ERR_OK;
}

/* Takes the length of a field and its contents from `in`. Sets `ret` to the contents. */
static err_t take_content(struct check *c, const ProtobufCMessageDescriptor *type,
                          const ProtobufCFieldDescriptor *field, struct bytes *in,
                          struct bytes *ret)
{
    uint64_t len;
    size_t before = in->len;
    if (!take_varint(in, &len) || before - in->len > PREFIX_BYTES_MAX)
        return MALFORMED(c, type, field, "its length is no varint of at most 5 bytes");
    if (len > in->len)
        return MALFORMED(c, type, field, "length %llu is beyond the end, %zu bytes are left",
                         (unsigned long long)len, in->len);
    bool taken = take_bytes(in, (size_t)len, ret);
    assert(taken);
    (void)taken;
    return ERR_OK;
}

/* Skips the value of a field that the type does not have. */
static err_t check_unknown_field(struct check *c, const ProtobufCMessageDescriptor *type,
                                 unsigned wire, struct bytes *in)
{
    struct bytes content;
    if (c->left.unknown == 0)
        return OVER_LIMIT(c, type, NULL, "too many of them");
    c->left.unknown--;
    if (wire == LENGTH)
        return take_content(c, type, NULL, in, &content);
    if (!skip_scalar(c, in, NULL, wire))
        return MALFORMED(c, type, NULL, "its value is cut off");
    return ERR_OK;
}

/* Checks the value of a field that the type has, and removes it from `in`. A submessage that is not `repeated` may
 * appear only once: the bitmap `seen` records which of them have appeared. */
static err_t check_known_field(struct check *c, const ProtobufCMessageDescriptor *type,
                               const ProtobufCFieldDescriptor *field, unsigned wire,
                               struct bytes *in, uint64_t *seen)
{
    bool list = field->label == PROTOBUF_C_LABEL_REPEATED;
    if (field->type == PROTOBUF_C_TYPE_MESSAGE && !list) {
        uint64_t bit = 1ull << (field - type->fields);
        if (*seen & bit)
            return MALFORMED(c, type, field, "given twice");
        *seen |= bit;
    }
    unsigned expected = wire_type_of(field->type);
    /* a list of numbers may come packed: as one field with a length */
    bool packed = list && expected != LENGTH && wire == LENGTH;
    if (wire != expected && !packed)
        return MALFORMED(c, type, field, "wire type %u, not %u", wire, expected);
    if (wire != LENGTH) {
        if (!skip_scalar(c, in, field, wire))
            return MALFORMED(c, type, field, "its value is cut off, or too large");
        return list ? count_item(c, type, field) : ERR_OK;
    }
    struct bytes content;
    err_t rc = take_content(c, type, field, in, &content);
    if (rc != ERR_OK)
        return rc;
    if (packed)
        return check_packed_list(c, type, field, content);
    if (list)
        rc = count_item(c, type, field);
    return rc != ERR_OK ? rc : check_content(c, type, field, content);
}

static err_t check_message(struct check *c, const ProtobufCMessageDescriptor *type, struct bytes in)
{
    uint64_t seen = 0; /* bit i: the message field with index i in the descriptor was seen */
    assert(type->n_fields <= 64);
    if (c->left.depth == 0)
        return err_set(c->e, ERR_TOO_LARGE, "malformed message %s: nested too deeply", type->name);
    c->left.depth--;
    while (in.len > 0) {
        uint64_t tag; /* field number << 3 | wire type */
        size_t before = in.len;
        if (!take_varint(&in, &tag) || before - in.len > PREFIX_BYTES_MAX || tag >> 3 == 0 ||
            tag >> 3 > NUMBER_MAX)
            return err_set(c->e, ERR_INVALID_ARGUMENT,
                           "malformed message %s: no tag of a field, %zu bytes before its end",
                           type->name, before);
        unsigned wire = tag & 7;
        const ProtobufCFieldDescriptor *field =
            protobuf_c_message_descriptor_get_field(type, (unsigned)(tag >> 3));
        if (wire != VARINT && wire != FIXED64 && wire != LENGTH && wire != FIXED32)
            return MALFORMED(c, type, field, "wire type %u is not supported", wire);
        err_t rc = field == NULL ? check_unknown_field(c, type, wire, &in)
                                 : check_known_field(c, type, field, wire, &in, &seen);
        if (rc != ERR_OK)
            return rc;
    }
    c->left.depth++;
    return ERR_OK;
}

err_t decode_check(const ProtobufCMessageDescriptor *type, struct bytes in,
                   struct decode_limits limits, struct err *e)
{
    struct check c = { .left = limits, .e = e };
    return check_message(&c, type, in);
}

err_t decode_message(const ProtobufCMessageDescriptor *type, struct bytes in,
                     struct decode_limits limits, struct arena *arena, ProtobufCMessage **ret,
                     struct err *e)
{
    err_t rc = decode_check(type, in, limits, e);
    if (rc != ERR_OK)
        return rc;
    ProtobufCAllocator allocator = { arena_allocator_alloc, arena_allocator_free, arena };
    /* arena->refused stays set after any failed allocation. Clear it for this call, to learn whether this message runs
     * out of memory. An earlier refusal is restored below. */
    bool refused_before = arena->refused;
    arena->refused = false;
    ProtobufCMessage *m = protobuf_c_message_unpack(type, &allocator, in.len, in.data);
    bool refused = arena->refused;
    arena->refused |= refused_before;
    if (m == NULL && refused)
        return err_set(e, ERR_RESOURCE_EXHAUSTED, "message %s needs more than %zu bytes of memory",
                       type->name, arena->cap);
    if (m == NULL)
        return err_set(e, ERR_INVALID_ARGUMENT, "malformed message %s", type->name);
    *ret = m;
    return ERR_OK;
}
