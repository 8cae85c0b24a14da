#include "chunk.h"

#include "base/codec.h"

size_t chunk_row_size(const struct row *row)
{
    return 1 + varint_size(row->key.len) + varint_size(row->value.len) + row->key.len +
           row->value.len;
}

err_t chunk_put_row(struct buf *out, const struct row *row)
{
    uint8_t *at = buf_reserve(out, chunk_row_size(row));
    if (at == NULL)
        return ERR_NOMEM;
    put_u8(&at, (uint8_t)row->family);
    put_varint(&at, row->key.len);
    put_varint(&at, row->value.len);
    put_bytes(&at, row->key);
    put_bytes(&at, row->value);
    out->len = (size_t)(at - out->data);
    return ERR_OK;
}

bool chunk_take_row(struct bytes *in, struct row *ret)
{
    uint8_t family;
    uint64_t key_len, value_len;
    if (!take_u8(in, &family) || family >= ENGINE_FAMILIES || !take_varint(in, &key_len) ||
        !take_varint(in, &value_len) || key_len > in->len || value_len > in->len)
        return false;
    ret->family = (enum engine_family)family;
    return take_bytes(in, (size_t)key_len, &ret->key) &&
           take_bytes(in, (size_t)value_len, &ret->value);
}
