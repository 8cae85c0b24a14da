/* Formats messages. A key may contain a line end, and so could add a line to the log of whoever prints a message. The
 * rule: a format puts users' text in double quotes, and whatever it has in double quotes is escaped.
 *
 *     err_set(e, rc, "the key \"%s\" is held", "a\nb")      the key "a\nb" is held, on one line
 *
 * Backslashes stay as they are, so text that is escaped already does not change. Nothing is allocated. */
#pragma once

#include "base/buf.h"
#include "base/err.h"

/* Like snprintf() and vsnprintf(), but they return the length of what is in `out`. `size` must not be 0. */
size_t quoted_format(char *out, size_t size, const char *fmt, ...) PRINTF_LIKE(3, 4);
size_t quoted_vformat(char *out, size_t size, const char *fmt, va_list args) PRINTF_LIKE(3, 0);

/* Replaces what is not visible (utf8_next_visible()) in the bytes [from, to) of the string `text` by \n, \r, \t or
 * \xNN. What no longer fits into `size` bytes is cut off. */
void quoted_escape(char *text, size_t size, size_t from, size_t to);

/* Writes binary data in double quotes, and returns `out`. Quotes, backslashes and all but printable ASCII become \xNN.
 * After `shown` bytes, or if `size` is less than QUOTED_ROOM(shown), the text may be cut: "abc"... */
#define QUOTED_ROOM(shown) (4 * (shown) + sizeof "\"\"...")
const char *quoted_bytes(struct bytes in, size_t shown, char *out, size_t size);
