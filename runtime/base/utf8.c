/* UTF-8 (RFC 3629, section 4: the syntax of byte sequences). */
#include "base/utf8.h"

size_t utf8_next(struct bytes in)
{
    if (in.len == 0)
        return 0;
    const uint8_t *b = in.data;
    /* the first byte gives the length; 0: no character begins with this byte */
    size_t n = b[0] < 0x80   ? 1
               : b[0] < 0xc2 ? 0
               : b[0] < 0xe0 ? 2
               : b[0] < 0xf0 ? 3
               : b[0] < 0xf5 ? 4
                             : 0;
    if (n > in.len)
        return 0;
    for (size_t i = 1; i < n; i++)
        if ((b[i] & 0xc0) != 0x80) /* not a continuation byte, 10xxxxxx */
            return 0;
    /* refuse overlong forms (e0, f0), surrogates (ed), and code points above U+10FFFF (f4) */
    if ((b[0] == 0xe0 && b[1] < 0xa0) || (b[0] == 0xed && b[1] > 0x9f) ||
        (b[0] == 0xf0 && b[1] < 0x90) || (b[0] == 0xf4 && b[1] > 0x8f))
        return 0;
    return n;
}

bool utf8_is_valid(struct bytes in)
{
    while (in.len > 0) {
        uint64_t word = UINT64_MAX;
        if (in.len >= sizeof word)
            memcpy(&word, in.data, sizeof word);
        size_t n = (word & UINT64_C(0x8080808080808080)) == 0 ? sizeof word : utf8_next(in);
        if (n == 0)
            return false;
        in.data += n;
        in.len -= n;
    }
    return true;
}

uint32_t utf8_point(struct bytes in)
{
    const uint8_t *b = in.data;
    size_t n = utf8_next(in);
    /* the first byte of an n-byte character holds 7 - n bits of the code point, each further byte 6 */
    uint32_t point = n == 1 ? b[0] : b[0] & (0x7fu >> n);
    for (size_t i = 1; i < n; i++)
        point = point << 6 | (b[i] & 0x3f);
    return point;
}

size_t utf8_next_visible(struct bytes in)
{
    if (in.len > 0 && in.data[0] >= 0x20 && in.data[0] < 0x7f)
        return 1; /* fast path: printable ASCII */
    size_t n = utf8_next(in);
    if (n == 0)
        return 0;
    uint32_t c = utf8_point(in);
    /* the C0 and C1 control characters, DEL, and the line and paragraph separators */
    bool control = c < 0x20 || (c >= 0x7f && c < 0xa0) || c == 0x2028 || c == 0x2029;
    bool changes_direction = c == 0x061c || c == 0x200e || c == 0x200f ||
                             (c >= 0x202a && c <= 0x202e) || (c >= 0x2066 && c <= 0x2069);
    return control || changes_direction ? 0 : n;
}

struct bytes utf8_cut(struct bytes in, size_t max)
{
    if (in.len <= max)
        return in;
    while (max > 0 && (in.data[max] & 0xc0) == 0x80) /* not the first byte of a character */
        max--;
    return bytes_from(in.data, max);
}

err_t utf8_check_text(struct bytes *text, struct err *e)
{
    struct bytes in = *text;
    if (bytes_starts_with(in, BYTES("\xff\xfe")) || bytes_starts_with(in, BYTES("\xfe\xff")))
        return err_set(e, ERR_INVALID_ARGUMENT, "the text is UTF-16; save it as UTF-8");
    /* the magic numbers of gzip and zstd */
    if (bytes_starts_with(in, BYTES("\x1f\x8b")) ||
        bytes_starts_with(in, BYTES("\x28\xb5\x2f\xfd")))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "the file is compressed: decompress it first, with gunzip or unzstd");
    if (in.len > 0 && memchr(in.data, 0, in.len) != NULL)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "the text has NUL bytes: it is UTF-16 or binary; save it as UTF-8");
    if (bytes_starts_with(in, BYTES("\xef\xbb\xbf"))) /* the byte order mark of UTF-8 */
        *text = bytes_from(in.data + 3, in.len - 3);
    return ERR_OK;
}
