#include "base/quoted.h"

#include <assert.h>
#include <stdio.h>

#include "base/utf8.h"

enum { FORMAT_MAX = 1024 }; /* bytes of a format up to its last quote */

/* Returns the offset of the first byte in [at, to) that needs an escape; at least `to`: there is none. */
static size_t find_invisible(const char *text, size_t at, size_t to)
{
    for (size_t n; at < to && (n = utf8_next_visible(bytes_from(text + at, to - at))) > 0;)
        at += n;
    return at;
}

void quoted_escape(char *text, size_t size, size_t from, size_t to)
{
    size_t len = strlen(text);
    while ((from = find_invisible(text, from, to < len ? to : len)) < to && from < len) {
        uint8_t c = (uint8_t)text[from];
        char escape[sizeof "\\xff"];
        if (c == '\n' || c == '\r' || c == '\t')
            snprintf(escape, sizeof escape, "\\%c", c == '\n' ? 'n' : c == '\r' ? 'r' : 't');
        else
            snprintf(escape, sizeof escape, "\\x%02x", c);
        size_t n = strlen(escape);
        if (from + n >= size) {
            text[from] = '\0';
            return;
        }
        len = len + n - 1 < size ? len + n - 1 : size - 1;
        memmove(text + from + n, text + from + 1, len - from - n);
        memcpy(text + from, escape, n);
        text[len] = '\0';
        from += n;
        to += n - 1;
    }
}

/* Returns how many bytes the part of the format before `end` produces. */
static size_t length_before(const char *fmt, const char *end, va_list args)
{
    char part[FORMAT_MAX];
    va_list copy;
    snprintf(part, sizeof part, "%.*s", (int)(end - fmt), fmt);
    va_copy(copy, args);
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored                                                                     \
    "-Wformat-nonliteral" /* the caller's compiler has checked the whole format */
    int len = vsnprintf(NULL, 0, part, copy);
#pragma GCC diagnostic pop
    va_end(copy);
    return len > 0 ? (size_t)len : 0;
}

size_t quoted_vformat(char *out, size_t size, const char *fmt, va_list args)
{
    va_list copy;
    va_copy(copy, args);
    vsnprintf(out, size, fmt, copy);
    va_end(copy);
    size_t len = strlen(out);
    if (strchr(fmt, '"') == NULL || find_invisible(out, 0, len) == len)
        return len;
    /* from the last pair of quotes to the first, so that an escape moves no text that is still to be found */
    const char *open = fmt + strnlen(fmt, FORMAT_MAX - 1), *close;
    while ((close = memrchr(fmt, '"', (size_t)(open - fmt))) != NULL &&
           (open = memrchr(fmt, '"', (size_t)(close - fmt))) != NULL)
        quoted_escape(out, size, length_before(fmt, open, args), length_before(fmt, close, args));
    return strlen(out);
}

size_t quoted_format(char *out, size_t size, const char *fmt, ...)
{
    va_list args;
    va_start(args, fmt);
    size_t len = quoted_vformat(out, size, fmt, args);
    va_end(args);
    return len;
}

const char *quoted_bytes(struct bytes in, size_t shown, char *out, size_t size)
{
    assert(size >= QUOTED_ROOM(0));
    size_t used = 1, i = 0;
    out[0] = '"';
    for (; i < in.len && i < shown && used + sizeof "\\xff\"..." <= size; i++) {
        uint8_t c = in.data[i];
        bool is_plain = c >= ' ' && c <= '~' && c != '"' && c != '\\';
        used += (size_t)snprintf(out + used, size - used, is_plain ? "%c" : "\\x%02x", c);
    }
    snprintf(out + used, size - used, i < in.len ? "\"..." : "\"");
    return out;
}
