/* Borrowed byte ranges (struct bytes) and owned buffers (struct buf). */
#pragma once

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/err.h"

/* Borrowed bytes: valid until their owner changes or frees them. */
struct bytes {
    const uint8_t *data;
    size_t len;
};

/* A buffer that grows on demand. Its owner calls buf_free(). {0} is empty. */
struct buf {
    uint8_t *data;
    size_t len, cap;
};

/* The bytes of a text, without its final NUL. */
#define BYTES(text) bytes_from_text(text)

static inline struct bytes bytes_from_text(const char *text)
{
    return (struct bytes){ (const uint8_t *)text, strlen(text) };
}

static inline struct bytes bytes_from(const void *data, size_t len)
{
    return (struct bytes){ (const uint8_t *)data, len };
}

/* The order of keys everywhere: lexicographic, like memcmp. A prefix comes before the longer key. Returns a negative
 * number if `a` comes first, 0 if both are equal, else a positive number. */
int bytes_compare(struct bytes a, struct bytes b);
bool bytes_equal(struct bytes a, struct bytes b);
bool bytes_starts_with(struct bytes whole, struct bytes prefix);
bool bytes_ends_with(struct bytes whole, struct bytes suffix);
/* Returns the length of the prefix that two keys share. All keys between them have it too. */
size_t bytes_shared_prefix_len(struct bytes a, struct bytes b);
/* Returns true if `b` is equal to one of the `count` texts. */
bool bytes_is_one_of(struct bytes b, const char *const *texts, size_t count);
/* Writes a range of keys as readable text: ["a\x00", "m"), or ["m", end of keys) if `end` is NULL.
 * Long keys are shortened. Returns `out`. */
enum { BYTES_RANGE_MAX = 256 };
const char *bytes_range_text(struct bytes start, const struct bytes *end,
                             char out[BYTES_RANGE_MAX]);

/* Appends a copy of `src`. On ERR_NOMEM nothing has changed. `src` may lie within `b`. */
MUST_USE err_t buf_append(struct buf *b, struct bytes src);
/* Appends formatted text, without a NUL. On ERR_NOMEM nothing has changed. */
MUST_USE err_t buf_printf(struct buf *b, const char *fmt, ...) PRINTF_LIKE(2, 3);
/* Makes room for `more` bytes after the used ones, and returns the address of that room; NULL if out of memory. The
 * caller writes there, and adds the number of written bytes to b->len. */
uint8_t *buf_reserve(struct buf *b, size_t more);
/* Returns the used bytes, valid until `b` changes. */
static inline struct bytes buf_bytes(const struct buf *b)
{
    return (struct bytes){ b->data, b->len };
}
/* Sets the length to 0 and keeps the memory. */
static inline void buf_clear(struct buf *b)
{
    b->len = 0;
}
/* Moves the content to a new buffer, which the caller frees. `b` becomes empty. */
struct buf buf_take(struct buf *b);
/* Frees the memory and resets to {0}. NULL and {0} are allowed, so every exit path may call it. */
void buf_free(struct buf *b);
