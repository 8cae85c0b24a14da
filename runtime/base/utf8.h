/* UTF-8 (RFC 3629). */
#pragma once

#include "base/buf.h"
#include "base/err.h"

/* Returns the number of bytes of the first character of `in`. 0: `in` is empty, or does not begin with a valid
 * character. */
size_t utf8_next(struct bytes in);
/* True if all of `in` is valid. */
bool utf8_is_valid(struct bytes in);
/* Returns the code point of the first character of `in`, which must be valid. */
uint32_t utf8_point(struct bytes in);
/* Like utf8_next(), but also returns 0 for characters that change how a terminal shows other text:
 * control characters, line separators, and those that reverse the writing direction. */
size_t utf8_next_visible(struct bytes in);
/* Returns the first `max` bytes of `in`, or fewer if those would end inside a character. */
struct bytes utf8_cut(struct bytes in, size_t max);

/* Checks whether a file looks like UTF-8 text, and skips a byte order mark at the beginning. ERR_INVALID_ARGUMENT: the
 * file is UTF-16, compressed, or has NUL bytes; the error text says what to do. Other invalid bytes are not found:
 * utf8_is_valid() checks every byte. */
MUST_USE err_t utf8_check_text(struct bytes *text, struct err *e);
