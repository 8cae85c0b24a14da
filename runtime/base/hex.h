/* Bytes as hexadecimal digits. */
#pragma once

#include "base/buf.h"

/* Writes two lower-case digits for each byte, and a NUL. Returns `out`. It is here, and not a call of libsodium,
 * because libflotilla needs only libc. */
static inline char *hex_print(struct bytes in, char *out)
{
    for (size_t i = 0; i < 2 * in.len; i++)
        out[i] = "0123456789abcdef"[i % 2 == 0 ? in.data[i / 2] >> 4 : in.data[i / 2] & 15];
    out[2 * in.len] = '\0';
    return out;
}

/* Appends two lower-case digits for each byte. On ERR_NOMEM nothing has changed. */
MUST_USE err_t hex_encode(struct bytes in, struct buf *ret);
/* Appends the decoded bytes. `text` must have an even number of hexadecimal digits, upper or lower
 * case; otherwise ERR_INVALID_ARGUMENT. On an error nothing has changed. */
MUST_USE err_t hex_decode(struct bytes text, struct buf *ret);
