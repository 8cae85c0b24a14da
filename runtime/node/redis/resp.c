#include "resp.h"

#include <ctype.h>

#include "base/codec.h"
#include "base/decimal.h"
#include "base/must.h"

enum { LIST_32 = 0xdd, STR_32 = 0xdb }; /* of MessagePack */

static struct bytes take(struct bytes *in, size_t len)
{
    struct bytes taken = bytes_from(in->data, len);
    *in = bytes_from(in->data + len, in->len - len);
    return taken;
}

/* ---- Parsed commands ---- */

static void put_head(struct buf *out, uint8_t tag, uint32_t number)
{
    uint8_t *at = must_have(buf_reserve(out, RESP_HEAD));
    at[0] = tag;
    store_u32_be(at + 1, number);
    out->len += RESP_HEAD;
}

void resp_begin_command(struct buf *out, uint32_t count)
{
    put_head(out, LIST_32, count);
}

void resp_add_argument(struct buf *out, struct bytes argument)
{
    put_head(out, STR_32, (uint32_t)argument.len);
    must_append(out, argument);
}

struct bytes resp_take_argument(struct bytes *arguments)
{
    if (arguments->len == 0)
        return BYTES("");
    return take(arguments, load_u32_be(take(arguments, RESP_HEAD).data + 1));
}

struct resp_command resp_take_command(struct bytes *parsed)
{
    const uint8_t *start = take(parsed, RESP_HEAD).data;
    uint32_t count = load_u32_be(start + 1);
    for (uint32_t i = 0; i < count; i++)
        resp_take_argument(parsed);
    return (struct resp_command){ bytes_from(start, (size_t)(parsed->data - start)), count };
}

struct bytes resp_arguments(struct resp_command command, uint32_t first)
{
    take(&command.encoded, RESP_HEAD);
    while (first-- > 0)
        resp_take_argument(&command.encoded);
    return command.encoded;
}

bool resp_is(struct bytes argument, const char *word)
{
    return argument.len == strlen(word) &&
           strncasecmp((const char *)argument.data, word, argument.len) == 0;
}

/* ---- Inline commands ---- */

static bool take_if(struct bytes *in, uint8_t byte)
{
    return in->len > 0 && in->data[0] == byte && take(in, 1).len > 0;
}

/* Returns the byte for which a backslash in double quotes and the beginning of `line` stand. */
static uint8_t take_escape(struct bytes *line)
{
    static const char letters[] = "nrtba", meanings[] = "\n\r\t\b\a";
    uint8_t first = take(line, 1).data[0];
    if (first == 'x' && line->len >= 2 && isxdigit(line->data[0]) && isxdigit(line->data[1])) {
        const uint8_t *digits = take(line, 2).data;
        return (uint8_t)strtoul((char[]){ (char)digits[0], (char)digits[1], 0 }, NULL, 16);
    }
    const char *letter = memchr(letters, first, sizeof letters - 1);
    return letter != NULL ? (uint8_t)meanings[letter - letters] : first;
}

/* Appends the bytes of the next word. False: a quote is not closed, or not at the word's end. */
static bool take_word(struct bytes *line, struct buf *out)
{
    uint8_t quote = 0, byte;
    while (take_u8(line, &byte) && (quote != 0 || !isspace(byte))) {
        if (quote != 0 && byte == quote)
            return line->len == 0 || isspace(line->data[0]);
        if (quote == 0 && (byte == '"' || byte == '\'')) {
            quote = byte;
            continue;
        }
        if (byte == '\\' && quote == '"' && line->len > 0)
            byte = take_escape(line);
        else if (byte == '\\' && quote == '\'' && take_if(line, '\''))
            byte = '\'';
        must_append(out, bytes_from(&byte, 1));
    }
    return quote == 0;
}

static err_t parse_inline(struct bytes line, struct buf *out, struct err *e)
{
    size_t start = out->len;
    uint32_t count = 0;
    resp_begin_command(out, 0);
    for (;; count++) {
        while (line.len > 0 && isspace(line.data[0]))
            take(&line, 1);
        if (line.len == 0)
            break;
        put_head(out, STR_32, 0);
        size_t word = out->len;
        if (!take_word(&line, out)) {
            out->len = start;
            return err_set(e, ERR_INVALID_ARGUMENT, "unbalanced quotes in request");
        }
        store_u32_be(out->data + word - 4, (uint32_t)(out->len - word));
    }
    store_u32_be(out->data + start + 1, count);
    if (count == 0)
        out->len = start;
    return ERR_OK;
}

/* ---- Arrays of bulk strings ---- */

/* Parses a line such as "$12\r". */
static bool number_of(struct bytes line, int64_t *ret)
{
    return line.len > 2 && line.data[line.len - 1] == '\r' &&
           decimal_parse(bytes_from(line.data + 1, line.len - 2), ret);
}

static err_t parse_line(struct resp_parser *p, struct bytes line, struct buf *out, struct err *e)
{
    uint8_t type = line.len > 0 ? line.data[0] : ' ';
    int64_t number;
    if (p->arguments_left == 0) {
        if (type != '*')
            return parse_inline(line, out, e);
        if (!number_of(line, &number) || number > INT32_MAX)
            return err_set(e, ERR_INVALID_ARGUMENT, "invalid multibulk length");
        if (number > 0) {
            p->arguments_left = (uint32_t)number;
            resp_begin_command(out, p->arguments_left);
            p->partial = RESP_HEAD;
        }
        return ERR_OK;
    }
    if (type != '$')
        return err_set(e, ERR_INVALID_ARGUMENT, "expected '$', got '%c'",
                       isprint(type) ? type : ' ');
    if (!number_of(line, &number) || number < 0 || number > RESP_BULK_MAX)
        return err_set(e, ERR_INVALID_ARGUMENT, "invalid bulk length");
    p->bulk_left = (uint32_t)number + 2;
    if (!p->is_too_large && p->partial + RESP_HEAD + (size_t)number > p->command_max) {
        p->is_too_large = true;
        out->len -= p->partial;
        resp_begin_command(out, 0);
        p->partial = RESP_HEAD;
    }
    if (!p->is_too_large) {
        put_head(out, STR_32, (uint32_t)number);
        p->partial += RESP_HEAD;
    }
    return ERR_OK;
}

static err_t take_line(struct resp_parser *p, struct bytes *in, struct buf *out, struct err *e)
{
    const uint8_t *end = memchr(in->data, '\n', in->len);
    struct bytes line = take(in, end != NULL ? (size_t)(end - in->data) : in->len);
    if (p->line.len + line.len > RESP_LINE_MAX)
        return err_set(e, ERR_INVALID_ARGUMENT, "too big %s",
                       p->arguments_left > 0 ? "bulk count string" : "inline request");
    if (end == NULL || p->line.len > 0) {
        must_append(&p->line, line);
        line = buf_bytes(&p->line);
    }
    if (end == NULL)
        return ERR_OK;
    take(in, 1);
    buf_clear(&p->line);
    return parse_line(p, line, out, e);
}

static err_t take_bulk(struct resp_parser *p, struct bytes *in, struct buf *out, struct err *e)
{
    if (p->bulk_left > 2) {
        struct bytes part = take(in, p->bulk_left - 2 < in->len ? p->bulk_left - 2 : in->len);
        p->bulk_left -= (uint32_t)part.len;
        if (!p->is_too_large) {
            must_append(out, part);
            p->partial += part.len;
        }
    }
    for (; p->bulk_left > 0 && in->len > 0; p->bulk_left--)
        if (!take_if(in, p->bulk_left == 2 ? '\r' : '\n'))
            return err_set(e, ERR_INVALID_ARGUMENT, "a bulk string is longer than its length");
    if (p->bulk_left == 0 && --p->arguments_left == 0) {
        p->partial = 0;
        p->is_too_large = false;
    }
    return ERR_OK;
}

err_t resp_parse(struct resp_parser *p, struct bytes in, struct buf *out, struct err *e)
{
    err_t rc = ERR_OK;
    while (rc == ERR_OK && in.len > 0)
        rc = p->bulk_left > 0 ? take_bulk(p, &in, out, e) : take_line(p, &in, out, e);
    return rc;
}

/* ---- Patterns ---- */

/* Takes one item but * from the pattern, and returns whether it matches the byte. */
static bool take_item(struct bytes *pattern, uint8_t byte)
{
    uint8_t low = take(pattern, 1).data[0], high;
    if (low == '\\' && take_u8(pattern, &low))
        return low == byte;
    if (low != '[')
        return low == '?' || low == byte;
    bool is_negated = take_if(pattern, '^'), has_byte = false;
    while (take_u8(pattern, &low) && low != ']') {
        bool is_escaped = low == '\\' && take_u8(pattern, &low);
        high = !is_escaped && pattern->len >= 2 && take_if(pattern, '-') ? take(pattern, 1).data[0]
                                                                         : low;
        has_byte = has_byte || (low <= byte && byte <= high) || (high <= byte && byte <= low);
    }
    return has_byte != is_negated;
}

bool resp_matches(struct bytes pattern, struct bytes text, int64_t *steps)
{
    /* After a mismatch only the last * takes another byte, so the time is at most the product of the lengths. */
    struct bytes after_star = { 0 }, star_end = { 0 };
    while (text.len > 0) {
        size_t before = pattern.len;
        bool is_star = take_if(&pattern, '*');
        bool is_same = !is_star && pattern.len > 0 && take_item(&pattern, text.data[0]);
        *steps -= before > 0 ? (int64_t)(before - pattern.len) : 1;
        if (*steps < 0)
            return false;
        if (is_star && pattern.len == 0)
            return true;
        if (is_star) {
            after_star = pattern;
            star_end = text;
        } else if (is_same) {
            take(&text, 1);
        } else if (star_end.len > 0) {
            take(&star_end, 1);
            pattern = after_star;
            text = star_end;
        } else {
            return false;
        }
    }
    while (take_if(&pattern, '*') && --*steps >= 0)
        continue;
    return pattern.len == 0 && *steps >= 0;
}

/* ---- Replies ---- */

void resp_put_number(struct buf *out, char type, int64_t number)
{
    char line[sizeof ":-9223372036854775808\r\n"], *end = line + sizeof line, *at = end - 2;
    uint64_t rest = number < 0 ? 0 - (uint64_t)number : (uint64_t)number;
    at[0] = '\r';
    at[1] = '\n';
    do /* printf() would be a tenth of the loop's work for a pipeline */
        *--at = (char)('0' + rest % 10);
    while ((rest /= 10) > 0);
    if (number < 0)
        *--at = '-';
    *--at = type;
    must_append(out, bytes_from(at, (size_t)(end - at)));
}

void resp_put_bulk(struct buf *out, struct bytes text)
{
    resp_put_number(out, '$', (int64_t)text.len);
    must_append(out, text);
    must_append(out, BYTES("\r\n"));
}

void resp_put_error(struct buf *out, const char *fmt, ...)
{
    char message[1024];
    va_list args;
    va_start(args, fmt);
    vsnprintf(message, sizeof message, fmt, args);
    va_end(args);
    for (char *at = message; (at = strpbrk(at, "\r\n")) != NULL;)
        *at = ' ';
    must_printf(out, "-%s\r\n", message);
}

struct bytes resp_take_reply(struct bytes *replies)
{
    struct bytes in = *replies;
    for (uint64_t left = 1; left > 0; left--) {
        const uint8_t *end = in.len > 0 ? memchr(in.data, '\n', in.len) : NULL;
        if (end == NULL)
            return BYTES("");
        struct bytes line = take(&in, (size_t)(end - in.data) + 1), bulk;
        uint8_t type = line.data[0];
        int64_t number;
        if (!number_of(bytes_from(line.data, line.len - 1), &number) || number < 0 ||
            number > INT32_MAX)
            continue;
        if ((type == '$' || type == '=') && !take_bytes(&in, (size_t)number + 2, &bulk))
            return BYTES("");
        left += (uint64_t)number * (type == '%' ? 2 : type == '*' || type == '~');
    }
    return take(replies, replies->len - in.len);
}
