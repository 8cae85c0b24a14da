/* Base64: three bytes give four characters of six bits each. */
#include "base/base64.h"

static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

err_t base64_encode(struct bytes in, struct buf *ret)
{
    size_t len = (in.len + 2) / 3 * 4;
    uint8_t *out = buf_reserve(ret, len);
    if (out == NULL)
        return ERR_NOMEM;
    for (size_t i = 0; i < in.len; i += 3) {
        size_t bytes_left = in.len - i;
        uint32_t v = (uint32_t)in.data[i] << 16;
        v |= bytes_left > 1 ? (uint32_t)in.data[i + 1] << 8 : 0;
        v |= bytes_left > 2 ? in.data[i + 2] : 0;
        *out++ = (uint8_t)digits[v >> 18];
        *out++ = (uint8_t)digits[v >> 12 & 63];
        *out++ = bytes_left > 1 ? (uint8_t)digits[v >> 6 & 63] : '=';
        *out++ = bytes_left > 2 ? (uint8_t)digits[v & 63] : '=';
    }
    ret->len += len;
    return ERR_OK;
}

/* Returns the six bits that a character stands for; 64: it is not a digit of Base64. */
static uint32_t value_of(uint8_t c)
{
    if (c >= 'A' && c <= 'Z')
        return c - 'A';
    if (c >= 'a' && c <= 'z')
        return c - 'a' + 26;
    if (c >= '0' && c <= '9')
        return c - '0' + 52;
    return c == '+' ? 62 : c == '/' ? 63 : 64;
}

err_t base64_decode(struct bytes text, struct buf *ret)
{
    if (text.len % 4 != 0)
        return ERR_INVALID_ARGUMENT;
    size_t pad = 0;
    while (pad < 2 && pad < text.len && text.data[text.len - 1 - pad] == '=')
        pad++;
    size_t len = text.len / 4 * 3 - pad;
    /* two more bytes, because the loop below writes three bytes for each group, even for a padded one */
    uint8_t *out = buf_reserve(ret, len + 2);
    if (out == NULL)
        return ERR_NOMEM;
    for (size_t i = 0; i < text.len; i += 4) {
        size_t digit_count = i + 4 == text.len ? 4 - pad : 4;
        uint32_t v = 0;
        for (size_t k = 0; k < 4; k++) {
            uint32_t bits = k < digit_count ? value_of(text.data[i + k]) : 0;
            if (bits == 64)
                return ERR_INVALID_ARGUMENT;
            v = v << 6 | bits;
        }
        /* in a padded group, the bits after its last byte must be 0 */
        if (digit_count < 4 && (v & (digit_count == 3 ? 0xff : 0xffff)) != 0)
            return ERR_INVALID_ARGUMENT;
        *out++ = (uint8_t)(v >> 16);
        *out++ = (uint8_t)(v >> 8);
        *out++ = (uint8_t)v;
    }
    ret->len += len;
    return ERR_OK;
}
