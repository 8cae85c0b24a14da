/* Keys of several parts as text for people, and back. lua/app/keys.lua defines their encoding.
 *
 *     B0 u s e r s 00 01   A1 2A 00   FF        ('users', 42)\xff
 */
#pragma once

#include "base/buf.h"
#include "base/err.h"

/* For functions that escape bytes. If parts begin at offset `at` of `text`, appends them to `out` in parentheses, as
 * visible UTF-8, and returns how many bytes they have. Else returns 0.
 *
 * Other binary data must not pass for parts. So parts count only at the start or after one of ` :/"`, and only if one
 * of them is a string, or if one is a number and they reach the end of the text. */
size_t key_parts_show(struct bytes text, size_t at, struct buf *out);

/* Like key_parts_show(), for a list in which different keys must look different. Also escapes a final space, and
 * the parenthesis of a text that looks like parts. No parts begin after a space, so "Alien (1979)" stays. */
size_t key_parts_show_distinct(struct bytes key, size_t at, struct buf *out);

/* Appends the key for a text such as ('users', 42). Escaped bytes may follow the parentheses, which are optional
 * otherwise. ERR_INVALID_ARGUMENT: it is no such text, and `out` is unchanged. */
MUST_USE err_t key_parts_parse(struct bytes text, struct buf *out, struct err *e);
