#include "backup/row.h"

#include "base/codec.h"

err_t backup_row_put(struct buf *ret, const struct backup_row *row)
{
    uint8_t *at = buf_reserve(ret, 1 + 4 * VARINT_MAX + row->key.len + row->value.len);
    if (at == NULL)
        return ERR_NOMEM;
    put_u8(&at, (uint8_t)row->kind);
    put_varint(&at, row->ns);
    put_varint(&at, row->key.len);
    put_varint(&at, row->value.len);
    put_varint(&at, row->version);
    put_bytes(&at, row->key);
    put_bytes(&at, row->value);
    ret->len = (size_t)(at - ret->data);
    return ERR_OK;
}

/* Checks the fields that come before a row's key and value. Of `row`, only `kind` and `version` are used. */
static bool header_is_valid(const struct backup_row *row, uint64_t ns, uint64_t key_len,
                            uint64_t value_len)
{
    if (ns > UINT32_MAX || key_len > BACKUP_KEY_MAX || value_len > BACKUP_VALUE_MAX)
        return false;
    if (row->kind == BACKUP_NAMESPACE || row->kind == BACKUP_SYSTEM)
        return true;
    if (ns == 0 || key_len == 0)
        return false;
    if (backup_row_is_absent(row))
        return row->version == 0 && value_len == 0;
    if (row->kind == BACKUP_RAW)
        return row->version == 0;
    return row->version != 0 &&
           (row->kind == BACKUP_VERSIONED || (row->kind == BACKUP_DELETED && value_len == 0));
}

bool backup_row_take(struct bytes *in, struct backup_row *ret)
{
    return in->len > 0 && in->data[0] <= BACKUP_DELETED && backup_row_take_any(in, ret);
}

bool backup_row_take_any(struct bytes *in, struct backup_row *ret)
{
    struct bytes rest = *in;
    struct backup_row row;
    uint8_t kind;
    uint64_t ns, key_len, value_len;
    if (!take_u8(&rest, &kind) || !take_varint(&rest, &ns) || !take_varint(&rest, &key_len) ||
        !take_varint(&rest, &value_len) || !take_varint(&rest, &row.version))
        return false;
    row.kind = (enum backup_row_kind)kind;
    row.ns = (uint32_t)ns;
    if (!header_is_valid(&row, ns, key_len, value_len) ||
        !take_bytes(&rest, (size_t)key_len, &row.key) ||
        !take_bytes(&rest, (size_t)value_len, &row.value))
        return false;
    *ret = row;
    *in = rest;
    return true;
}
