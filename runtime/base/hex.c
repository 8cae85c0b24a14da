/* Bytes as hexadecimal digits. */
#include "base/hex.h"

#include <sodium.h>

err_t hex_encode(struct bytes in, struct buf *ret)
{
    uint8_t *out = buf_reserve(ret, 2 * in.len + 1);
    if (out == NULL)
        return ERR_NOMEM;
    hex_print(in, (char *)out);
    ret->len += 2 * in.len;
    return ERR_OK;
}

err_t hex_decode(struct bytes text, struct buf *ret)
{
    size_t len = text.len / 2;
    uint8_t *out = buf_reserve(ret, len);
    if (out == NULL)
        return ERR_NOMEM;
    if (text.len > 0 &&
        sodium_hex2bin(out, len, (const char *)text.data, text.len, NULL, NULL, NULL) != 0)
        return ERR_INVALID_ARGUMENT;
    ret->len += len;
    return ERR_OK;
}
