/* A descriptor has two offsets into the struct of its message: that of the field, and that of its *quantifier*, which
 * is the length of a list or the case of a oneof. No message contains itself, so the recursion ends. */
#include "decode/bridge.h"

#include <assert.h>
#include <inttypes.h>

#include "base/decimal.h"
#include "base/must.h"
#include "base/pb.h"

#define MEMBER(type, base, offset) ((type *)((uintptr_t)(base) + (offset)))
#define WHOLE_64                   "a whole number without a sign, in quotes if it is above 2^53"

static const struct {
    size_t size;
    const char *what;
} types[] = {
    [PROTOBUF_C_TYPE_BOOL] = { sizeof(protobuf_c_boolean), "true or false" },
    [PROTOBUF_C_TYPE_UINT32] = { sizeof(uint32_t), "a whole number from 0 to 2^32 - 1" },
    [PROTOBUF_C_TYPE_UINT64] = { sizeof(uint64_t), WHOLE_64 },
    [PROTOBUF_C_TYPE_FIXED64] = { sizeof(uint64_t), WHOLE_64 },
    [PROTOBUF_C_TYPE_SINT64] = { sizeof(int64_t), "a whole number of 64 bits, in quotes" },
    [PROTOBUF_C_TYPE_BYTES] = { sizeof(ProtobufCBinaryData), "a text" },
    [PROTOBUF_C_TYPE_MESSAGE] = { sizeof(void *), "a table with named fields" },
};

static void item_to_value(ProtobufCType type, const void *item, struct value *ret)
{
    if (type == PROTOBUF_C_TYPE_MESSAGE) {
        bridge_to_value(*(ProtobufCMessage *const *)item, ret);
    } else if (type == PROTOBUF_C_TYPE_BYTES) {
        value_put_bytes(ret, from_pb(*(const ProtobufCBinaryData *)item));
    } else if (type == PROTOBUF_C_TYPE_BOOL) {
        value_put_bool(ret, *(const protobuf_c_boolean *)item != 0);
    } else if (type == PROTOBUF_C_TYPE_UINT32) {
        value_put_number(ret, *(const uint32_t *)item);
    } else if (type == PROTOBUF_C_TYPE_SINT64) {
        value_put_text(ret, "");
        must_printf(&ret->bytes, "%" PRId64, *(const int64_t *)item);
    } else {
        value_put_u64(ret, *(const uint64_t *)item);
    }
}

void bridge_to_value(const ProtobufCMessage *m, struct value *ret)
{
    value_put_map(ret);
    for (unsigned k = 0; k < m->descriptor->n_fields; k++) {
        const ProtobufCFieldDescriptor *f = &m->descriptor->fields[k];
        const void *field = MEMBER(void, m, f->offset);
        assert(types[f->type].size != 0);
        if ((f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0 &&
            *MEMBER(uint32_t, m, f->quantifier_offset) != f->id)
            continue;
        if (f->label == PROTOBUF_C_LABEL_REPEATED) {
            struct value *list = value_set(ret, f->name);
            const char *items = *(void *const *)field;
            value_put_list(list);
            for (size_t i = 0; i < *MEMBER(size_t, m, f->quantifier_offset); i++)
                item_to_value(f->type, items + i * types[f->type].size, value_add(list));
        } else if (f->type != PROTOBUF_C_TYPE_MESSAGE || *(void *const *)field != NULL) {
            item_to_value(f->type, field, value_set(ret, f->name));
        }
    }
}

static bool read_whole(const struct value *v, uint64_t *ret)
{
    if (v->kind == VALUE_BYTES)
        return units_decimal(buf_bytes(&v->bytes), ret);
    bool is_exact = v->kind == VALUE_NUMBER && v->number >= 0 && v->number <= 0x1p53;
    *ret = v->kind == VALUE_U64 ? v->u64 : is_exact ? (uint64_t)v->number : 0;
    return v->kind == VALUE_U64 || (is_exact && (double)*ret == v->number);
}

/* Also writes a zero, which counts in a list or a oneof. False: `v` does not fit. */
static bool encode_scalar(const ProtobufCFieldDescriptor *f, const struct value *v, struct buf *out)
{
    uint64_t bits = 0;
    int64_t x = 0;
    bool fits;
    if (f->type == PROTOBUF_C_TYPE_BOOL) {
        fits = v->kind == VALUE_BOOL;
        bits = fits && v->boolean;
    } else if (f->type == PROTOBUF_C_TYPE_SINT64) {
        fits = v->kind == VALUE_BYTES && decimal_parse(buf_bytes(&v->bytes), &x);
        bits = x < 0 ? ~((uint64_t)x << 1) : (uint64_t)x << 1;
    } else {
        fits = read_whole(v, &bits) && (f->type != PROTOBUF_C_TYPE_UINT32 || bits <= UINT32_MAX);
    }
    bool is_fixed = f->type == PROTOBUF_C_TYPE_FIXED64;
    uint8_t *at = must_have(buf_reserve(out, VARINT_MAX + VARINT_MAX));
    put_varint(&at, f->id << 3 | (is_fixed ? PB_FIXED64 : PB_VARINT));
    (is_fixed ? put_u64 : put_varint)(&at, bits);
    out->len = (size_t)(at - out->data);
    return fits;
}

static err_t encode_item(const ProtobufCFieldDescriptor *f, const struct value *v, struct buf *out,
                         struct err *e)
{
    bool is_message = f->type == PROTOBUF_C_TYPE_MESSAGE,
         is_bytes = f->type == PROTOBUF_C_TYPE_BYTES;
    err_t rc = ERR_OK;
    if (is_message && (v->kind == VALUE_MAP || (v->kind == VALUE_LIST && v->count == 0))) {
        struct buf inner = { 0 };
        rc = bridge_encode(f->descriptor, v, &inner, e);
        pb_append_item(out, f->id, buf_bytes(&inner));
        buf_free(&inner);
    } else if (is_bytes && v->kind == VALUE_BYTES) {
        pb_append_item(out, f->id, buf_bytes(&v->bytes));
    } else if (is_message || is_bytes || !encode_scalar(f, v, out)) {
        rc = err_set(e, ERR_INVALID_ARGUMENT, "%s must be %s", f->name, types[f->type].what);
    }
    return rc;
}

err_t bridge_encode(const ProtobufCMessageDescriptor *type, const struct value *map,
                    struct buf *out, struct err *e)
{
    err_t rc = ERR_OK;
    for (unsigned k = 0; rc == ERR_OK && k < type->n_fields; k++) {
        const ProtobufCFieldDescriptor *f = &type->fields[k];
        const struct value *v = value_get(map, f->name);
        if (v == NULL)
            continue;
        if (f->label != PROTOBUF_C_LABEL_REPEATED)
            rc = encode_item(f, v, out, e);
        else if (v->kind != VALUE_LIST)
            rc = err_set(e, ERR_INVALID_ARGUMENT, "%s must be a list", f->name);
        else
            for (size_t i = 0; rc == ERR_OK && i < v->count; i++)
                rc = encode_item(f, &v->items[i], out, e);
    }
    return rc;
}
