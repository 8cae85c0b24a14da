#include "base/key_parts.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/hex.h"
#include "base/keys.h"
#include "base/must.h"
#include "base/units.h"
#include "base/utf8.h"

enum { TAG_FALSE = 0x90, TAG_TRUE = 0x91, TAG_ZERO = 0xA0, TAG_HUGE = 0xA9, TAG_STRING = 0xB0 };
enum { MIRROR = 2 * TAG_ZERO - 1, NUMBER_BYTES_MAX = 17, NUMBER_TEXT_MAX = 40 };
#define SIGN_BIT (UINT64_C(1) << 63)

/* ---- Numbers ---- */

/* The magnitude is whole + rest. `rest` is below 1, or all of a magnitude from 2^64 on. */
struct number {
    bool is_negative;
    uint64_t whole;
    double rest;
};

static struct number number_of(double x)
{
    uint64_t whole = fabs(x) < 0x1p64 ? (uint64_t)fabs(x) : 0;
    return (struct number){ x < 0, whole, fabs(x) - (double)whole };
}

static double double_of(struct number n)
{
    return ((double)n.whole + n.rest) * (n.is_negative ? -1 : 1);
}

/* A number that is no integer of 64 bits is a double. */
static struct number rounded(struct number n)
{
    bool is_integer = n.rest == 0 && (!n.is_negative || (n.whole > 0 && n.whole <= SIGN_BIT));
    return is_integer ? n : number_of(double_of(n));
}

static struct bytes encode_number(struct number n, uint8_t room[NUMBER_BYTES_MAX])
{
    uint64_t bits;
    size_t len = 1;
    for (int shift = 56; shift >= 0; shift -= 8)
        if (n.whole >> shift != 0)
            room[len++] = (uint8_t)(n.whole >> shift);
    room[0] = (uint8_t)(n.rest >= 1 ? TAG_HUGE : TAG_ZERO + len - 1);
    memcpy(&bits, &n.rest, sizeof bits);
    store_u64_be(room + len, n.rest == 0 ? 0 : bits | SIGN_BIT);
    len += n.rest == 0 ? 1 : sizeof bits;
    for (size_t i = 0; n.is_negative && i < len; i++)
        room[i] = (uint8_t)((i == 0 ? MIRROR : 0xFF) - room[i]);
    return bytes_from(room, len);
}

/* ---- From a key to text ---- */

/* Each show_*() takes a part from `in`, which is not empty. False: there is none, and `out` may have a piece of it. */

static bool show_number(struct bytes *in, struct buf *out)
{
    struct number n = { .is_negative = in->data[0] < TAG_ZERO };
    uint8_t plain[NUMBER_BYTES_MAX] = { 0 }, room[NUMBER_BYTES_MAX];
    for (size_t i = 0; i < in->len && i < sizeof plain; i++)
        plain[i] = n.is_negative ? (uint8_t)((i == 0 ? MIRROR : 0xFF) - in->data[i]) : in->data[i];
    if (plain[0] < TAG_ZERO || plain[0] > TAG_HUGE)
        return false;
    size_t count = plain[0] == TAG_HUGE ? 0 : (size_t)plain[0] - TAG_ZERO;
    for (size_t i = 1; i <= count; i++)
        n.whole = n.whole << 8 | plain[i];
    uint64_t bits = plain[count + 1] == 0 ? 0 : load_u64_be(plain + count + 1) & ~SIGN_BIT;
    memcpy(&n.rest, &bits, sizeof bits);
    if (isnan(n.rest))
        return false;
    struct bytes part = encode_number(rounded(n), room); /* each number has only one encoding */
    if (!bytes_starts_with(*in, part) || !take_bytes(in, part.len, &part))
        return false;
    char text[NUMBER_TEXT_MAX];
    snprintf(text, sizeof text, "%s%" PRIu64, n.is_negative ? "-" : "", n.whole);
    for (int digits = 15; n.rest != 0 && digits <= 17; digits++) {
        snprintf(text, sizeof text, "%.*g", digits, double_of(n));
        if (strtod(text, NULL) == double_of(n))
            break;
    }
    must_append(out, BYTES(text));
    return true;
}

static bool show_string(struct bytes *in, struct buf *out)
{
    if (memchr(in->data, 0, in->len) == NULL) /* a long text in Latin-1 has the tag often */
        return false;
    must_append(out, BYTES("'"));
    for (size_t at = 1, len; at + 1 < in->len; at += len) {
        uint8_t c = in->data[at], next = in->data[at + 1];
        if (c == 0 && next != 0xFF) {
            must_append(out, BYTES("'"));
            return next == 1 && take_bytes(in, at + 2, &(struct bytes){ 0 });
        }
        len = utf8_next_visible(bytes_from(in->data + at, in->len - at));
        if (len > 0) {
            must_append(out, BYTES(c == '\'' || c == '\\' ? "\\" : ""));
            must_append(out, bytes_from(in->data + at, len));
        } else {
            must_printf(out, "\\x%02x", c);
            len = c == 0 ? 2 : 1;
        }
    }
    return false;
}

static bool show_part(struct bytes *in, struct buf *out)
{
    uint8_t tag = in->data[0];
    if (tag != TAG_FALSE && tag != TAG_TRUE)
        return tag == TAG_STRING ? show_string(in, out) : show_number(in, out);
    must_append(out, BYTES(tag == TAG_TRUE ? "true" : "false"));
    return take_u8(in, &tag);
}

size_t key_parts_show(struct bytes text, size_t at, struct buf *out)
{
    if (text.data[at] < TAG_FALSE || text.data[at] > TAG_STRING ||
        (at > 0 && memchr(" :/\"", text.data[at - 1], 4) == NULL))
        return 0;
    size_t left = text.len - at, begin = out->len, end = begin;
    struct bytes in = bytes_from(text.data + at, left < KEYS_LEN_MAX ? left : KEYS_LEN_MAX);
    bool has_string = false, has_number = false;
    while (in.len > 0) {
        uint8_t tag = in.data[0];
        must_append(out, BYTES(end == begin ? "(" : ", "));
        if (!show_part(&in, out))
            break;
        end = out->len;
        has_string = has_string || tag == TAG_STRING;
        has_number = has_number || tag > TAG_TRUE;
    }
    size_t taken = (size_t)(in.data - text.data) - at;
    bool is_shown = has_string || (has_number && taken == left);
    out->len = is_shown ? end : begin;
    must_append(out, BYTES(is_shown ? ")" : ""));
    return is_shown ? taken : 0;
}

/* ---- From text to a key ---- */

/* Skips spaces, and then `word` if it is there. */
static bool take_word(struct bytes *in, const char *word)
{
    while (in->len > 0 && in->data[0] == ' ')
        *in = bytes_from(in->data + 1, in->len - 1);
    return bytes_starts_with(*in, BYTES(word)) &&
           take_bytes(in, strlen(word), &(struct bytes){ 0 });
}

/* Appends the byte that a character or an escape stands for. */
static bool parse_byte(struct bytes *in, struct buf *out)
{
    static const char letters[] = "nrt\\'\"", meanings[] = "\n\r\t\\'\"";
    struct bytes one;
    if (!take_bytes(in, 1, &one))
        return false;
    if (one.data[0] == '\\') {
        if (!take_bytes(in, 1, &one))
            return false;
        if (one.data[0] == 'x')
            return take_bytes(in, 2, &one) && hex_decode(one, out) == ERR_OK;
        const char *letter = memchr(letters, one.data[0], sizeof letters - 1);
        if (letter == NULL)
            return false;
        one = bytes_from(meanings + (letter - letters), 1);
    }
    must_append(out, one);
    return true;
}

/* `in` begins after the opening quote. */
static bool parse_string(struct bytes *in, const char *quote, struct buf *out)
{
    must_append(out, BYTES("\xb0"));
    while (!bytes_starts_with(*in, BYTES(quote))) {
        if (!parse_byte(in, out))
            return false;
        must_append(out, BYTES(out->data[out->len - 1] == 0 ? "\xff" : ""));
    }
    must_append(out, bytes_from("\0\1", 2));
    return take_word(in, quote);
}

static bool parse_number(struct bytes *in, struct buf *out)
{
    char text[NUMBER_TEXT_MAX], *end;
    uint8_t room[NUMBER_BYTES_MAX];
    size_t len = 0;
    for (; len < in->len && len + 1 < sizeof text && strchr(" ,)", in->data[len]) == NULL; len++)
        text[len] = (char)in->data[len];
    text[len] = '\0';
    double x = strtod(text, &end);
    if (len == 0 || *end != '\0' || isnan(x))
        return false;
    struct number n = number_of(x);
    const char *digits = text + (text[0] == '-' || text[0] == '+');
    if (digits[strspn(digits, "0123456789")] == '\0' &&
        (!units_decimal(BYTES(digits), &n.whole) ||
         rounded((struct number){ x < 0, n.whole, 0 }).whole != n.whole))
        return false;
    n.rest = n.whole > 0 && n.rest >= 1 ? 0 : n.rest; /* a double rounds 2^64 - 1 up */
    must_append(out, encode_number(n, room));
    return take_bytes(in, len, &(struct bytes){ 0 });
}

static bool parse_part(struct bytes *in, struct buf *out)
{
    if (take_word(in, "'"))
        return parse_string(in, "'", out);
    if (take_word(in, "\""))
        return parse_string(in, "\"", out);
    if (take_word(in, "false"))
        must_append(out, BYTES("\x90"));
    else if (take_word(in, "true"))
        must_append(out, BYTES("\x91"));
    else
        return parse_number(in, out);
    return true;
}

static bool parse_bytes(struct bytes *in, struct buf *out)
{
    while (in->len > 0)
        if (!parse_byte(in, out))
            return false;
    return true;
}

/* A key that begins with an escaped byte has no parts: that is how text with a parenthesis is shown. */
static bool parse_key(struct bytes *in, struct buf *out)
{
    if (bytes_starts_with(*in, BYTES("\\x")))
        return parse_bytes(in, out);
    bool is_enclosed = take_word(in, "(");
    do {
        if (!parse_part(in, out))
            return false;
    } while (take_word(in, ",") && !bytes_starts_with(*in, BYTES(")")));
    if (!is_enclosed || !take_word(in, ")"))
        return !is_enclosed && in->len == 0;
    return parse_bytes(in, out);
}

err_t key_parts_parse(struct bytes text, struct buf *out, struct err *e)
{
    size_t begin = out->len;
    struct bytes in = text;
    if (parse_key(&in, out))
        return ERR_OK;
    out->len = begin;
    return err_set(e, ERR_INVALID_ARGUMENT,
                   "byte %zu is wrong or missing: write strings in quotes, numbers of up to 64 "
                   "bits, true and false, as in \"('users', 42)\"",
                   text.len - in.len + 1);
}

/* ---- Keys that look alike ---- */

/* Returns true if key_parts_show() may print the beginning of `text`: parts up to a string, or up to the end. */
static bool looks_like_parts(struct bytes text)
{
    struct buf unused = { 0 };
    bool has_string = false, is_valid = text.data[0] == '(' && take_word(&text, "(");
    for (bool more = is_valid; more; more = is_valid && take_word(&text, ",")) {
        has_string = take_word(&text, "'");
        is_valid = !has_string && parse_part(&text, &unused);
    }
    buf_free(&unused);
    return has_string || (is_valid && bytes_equal(text, BYTES(")")));
}

size_t key_parts_show_distinct(struct bytes key, size_t at, struct buf *out)
{
    struct bytes rest = bytes_from(key.data + at, key.len - at);
    bool may_have_parts = at == 0 || memchr(":/\"", key.data[at - 1], 3) != NULL;
    if (bytes_equal(rest, BYTES(" ")) || (may_have_parts && looks_like_parts(rest))) {
        must_printf(out, "\\x%02x", rest.data[0]);
        return 1;
    }
    return may_have_parts ? key_parts_show(key, at, out) : 0;
}
