/* Encodes and decodes the lines of a dump, and guesses whether a file has base64 or text. */
#include "jsonl.h"

#include <ctype.h>
#include <inttypes.h>

#include "base/base64.h"
#include "base/utf8.h"
#include "base/value.h"

err_t jsonl_write(struct bytes key, struct bytes value, bool versioned, uint64_t version,
                  struct buf *out)
{
    size_t before = out->len;
    err_t rc = buf_append(out, BYTES("{\"key\":\""));
    if (rc == ERR_OK)
        rc = base64_encode(key, out);
    if (rc == ERR_OK)
        rc = buf_append(out, BYTES("\",\"value\":\""));
    if (rc == ERR_OK)
        rc = base64_encode(value, out);
    if (rc == ERR_OK)
        rc = versioned ? buf_printf(out, "\",\"version\":%" PRIu64 "}\n", version)
                       : buf_append(out, BYTES("\"}\n"));
    if (rc != ERR_OK)
        out->len = before;
    return rc;
}

err_t jsonl_add_expiry(uint64_t expires_ms, struct buf *out)
{
    if (expires_ms == 0)
        return ERR_OK;
    out->len -= strlen("}\n");
    return buf_printf(out, ",\"expires_ms\":%" PRIu64 "}\n", expires_ms);
}

/* ---- Reading ---- */

/* Reads the key or the value of a line into `ret`. The line must have exactly one of two fields: `name` (such as "key")
 * or `text_name` ("key_text"). The field `name` is base64, unless `is_text` is set. The field `text_name` is always
 * text. Sets `*ret_is_text` to true if the line has `text_name`. */
static err_t read_field(const struct value *line, const char *name, const char *text_name,
                        bool is_text, struct buf *ret, bool *ret_is_text, struct err *e)
{
    const struct value *coded = value_get(line, name), *text = value_get(line, text_name);
    if ((coded == NULL) == (text == NULL))
        return err_set(e, ERR_INVALID_ARGUMENT, "it must have either \"%s\" or \"%s\"", name,
                       text_name);
    const struct value *v = coded != NULL ? coded : text;
    if (v->kind != VALUE_BYTES)
        return err_set(e, ERR_INVALID_ARGUMENT, "\"%s\" must be text",
                       coded != NULL ? name : text_name);
    *ret_is_text = text != NULL;
    if (text != NULL || is_text)
        return buf_append(ret, buf_bytes(&v->bytes));
    err_t rc = base64_decode(buf_bytes(&v->bytes), ret);
    if (rc == ERR_INVALID_ARGUMENT)
        return err_set(e, rc, "\"%s\" is not base64; plain text goes into \"%s\" (or give --text)",
                       name, text_name);
    return rc;
}

/* Refuses a line that has a field with an unknown name. */
static err_t check_names(const struct value *line, struct err *e)
{
    static const char *const known[] = { "key",        "key_text", "value",
                                         "value_text", "version",  "expires_ms" };
    for (size_t i = 0; i < line->count; i++) {
        bool found = false;
        for (size_t k = 0; k < sizeof known / sizeof known[0]; k++)
            found |= bytes_equal(buf_bytes(&line->keys[i]), BYTES(known[k]));
        if (!found)
            return err_set(
                e, ERR_INVALID_ARGUMENT,
                "the field \"%.*s\" is unknown; a row of a dump has key, value, version and "
                "expires_ms. For other JSON Lines give --key, and --value or --record",
                (int)line->keys[i].len, (const char *)line->keys[i].data);
    }
    return ERR_OK;
}

/* Sets `*ret` to 0 if the line lacks the field. */
static err_t read_number(const struct value *line, const char *name, uint64_t *ret, struct err *e)
{
    *ret = value_get_u64(line, name, 0);
    if (*ret == 0 && value_get(line, name) != NULL)
        return err_set(e, ERR_INVALID_ARGUMENT, "\"%s\" must be a whole number from 1", name);
    return ERR_OK;
}

err_t jsonl_read(struct bytes text, bool is_text, struct jsonl_row *ret, struct err *e)
{
    struct jsonl_row row = { 0 };
    struct value *line;
    size_t space = 0;
    while (space < text.len && isspace(text.data[space]))
        space++;
    if (space == text.len || text.data[space] != '{')
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "it is not a JSON object; write one per line: {...}");
    err_t rc = value_from_json(text, &line, e);
    if (rc != ERR_OK)
        return rc;
    /* Not every JSON object becomes a map: value_from_json() decodes {"base64":"..."} to a byte string. */
    if (line->kind != VALUE_MAP)
        rc = err_set(e, ERR_INVALID_ARGUMENT, "it has neither key nor value");
    if (rc == ERR_OK)
        rc = check_names(line, e);
    if (rc == ERR_OK)
        rc = read_field(line, "key", "key_text", is_text, &row.key, &row.key_is_text, e);
    if (rc == ERR_OK && row.key.len == 0)
        rc = err_set(e, ERR_INVALID_ARGUMENT, "the key is empty");
    if (rc == ERR_OK)
        rc = read_field(line, "value", "value_text", is_text, &row.value, &row.value_is_text, e);
    if (rc == ERR_OK)
        rc = read_number(line, "version", &row.version, e);
    if (rc == ERR_OK)
        rc = read_number(line, "expires_ms", &row.expires_ms, e);
    row.versioned = row.version != 0;
    value_free(line);
    if (rc != ERR_OK)
        jsonl_row_free(&row);
    else
        *ret = row;
    return rc;
}

void jsonl_row_free(struct jsonl_row *row)
{
    buf_free(&row->key);
    buf_free(&row->value);
}

/* ---- Guessing: base64, or text that is also valid base64? ---- */

/* The rating of one field (rate_base64()) is clamped to +-RATING_MAX, so that one long value does not outweigh all
 * other fields. */
enum { RATING_MAX = 20 };

/* So many characters of the base64 of random bytes are all digits once in 4 * 10^9 cases. */
enum { NUMBER_DIGITS = 12 };

/* Returns true if the text is UTF-8 and has only visible characters. */
static bool is_readable(struct bytes text)
{
    for (size_t i = 0, n; i < text.len; i += n)
        if ((n = utf8_next_visible(bytes_from(text.data + i, text.len - i))) == 0)
            return false;
    return true;
}

/* Returns true if the key's first part (lua/app/keys.lua) is readable text, such as the name of a table. */
static bool begins_with_name(struct bytes key)
{
    const uint8_t *end =
        key.len > 3 && key.data[0] == 0xB0 ? memchr(key.data, 0, key.len - 1) : NULL;
    return end != NULL && end[1] == 1 &&
           is_readable(bytes_from(key.data + 1, (size_t)(end - key.data) - 1));
}

/* Returns the class of a character in base64: 0 capital, 1 small letter, 2 digit, 3 other. */
static int class_of(uint8_t c)
{
    return isupper(c) ? 0 : islower(c) ? 1 : isdigit(c) ? 2 : 3;
}

/* Rates whether `coded` is base64 (positive) or plain text (negative). The rating is a rough log-likelihood ratio. In
 * base64, capitals, small letters and digits alternate at random; in text they come in runs. `decoded`: the result of
 * decoding `coded` as base64. */
static int rate_base64(struct bytes coded, struct bytes decoded)
{
    /* pairs[class of a character][class of the next one]: greater than 0 if this pair is typical of base64 */
    static const int pairs[4][4] = {
        { 0, 0, 1, 0 }, { 2, -1, 0, 0 }, { 2, 1, -2, 0 }, { 0, 0, 0, 0 }
    };
    size_t count[4] = { 0 }; /* characters of each class */
    int sum = 0;
    if (coded.len == 0)
        return 0;
    if (coded.data[coded.len - 1] == '=') /* the padding of base64 */
        return RATING_MAX;
    for (size_t i = 0; i < coded.len; i++) {
        uint8_t c = coded.data[i], before = i > 0 ? coded.data[i - 1] : 0;
        count[class_of(c)]++;
        if (before == c && (c == 'A' || c == '/'))
            sum += 2; /* "AA" and "//" are the base64 of runs of 0x00 and 0xff */
        else if (i > 0)
            sum += pairs[class_of(before)][class_of(c)];
    }
    /* No capitals, or no small letters: a sign of text. It weighs more the longer the field is. */
    if (count[0] == 0 || count[1] == 0)
        sum -= (int)(count[0] + count[1] + count[2]) / 2;
    /* A readable result of decoding is a strong sign of base64: plain text almost always decodes to garbage. */
    if (count[0] > 0 && is_readable(decoded))
        sum += (int)(coded.len < RATING_MAX ? coded.len / 4 * 6 : RATING_MAX * 2);
    return sum > RATING_MAX ? RATING_MAX : sum < -RATING_MAX ? -RATING_MAX : sum;
}

/* Returns true if the text looks like a hexadecimal checksum, such as MD5, SHA-1 or SHA-256. The base64 of random bytes
 * passes this test only once in 2^64 cases. The base64 of small numbers is mostly "A", which is a hex digit too. To
 * exclude it, the text must have many different digits, and no digit may fill more than half of it. */
static bool is_checksum(struct bytes text)
{
    size_t count[16] = { 0 }, different_digits = 0, highest_count = 0, letters = 0, capitals = 0;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        if (!isxdigit(c))
            return false;
        letters += isalpha(c) != 0;
        capitals += isupper(c) != 0;
        /* `c | 32` converts an ASCII letter to lower case */
        size_t n = ++count[isdigit(c) ? c - '0' : (c | 32) - 'a' + 10];
        different_digits += n == 1;
        highest_count = n > highest_count ? n : highest_count;
    }
    return text.len >= 32 && different_digits >= 8 && highest_count <= text.len / 2 &&
           (capitals == 0 || capitals == letters);
}

static bool is_number(struct bytes text)
{
    for (size_t i = 0; i < text.len; i++)
        if (!isdigit(text.data[i]))
            return false;
    return text.len > 0;
}

/* Sets `*ret` to true if kv dump would write this row exactly as `line`. */
static err_t is_dumped(const struct jsonl_row *row, struct bytes line, bool *ret)
{
    struct buf dumped = { 0 };
    err_t rc = jsonl_write(buf_bytes(&row->key), buf_bytes(&row->value), row->versioned,
                           row->version, &dumped);
    if (rc == ERR_OK)
        rc = jsonl_add_expiry(row->expires_ms, &dumped);
    if (rc == ERR_OK)
        *ret = bytes_equal(bytes_from(dumped.data, dumped.len - 1), line);
    buf_free(&dumped);
    return rc;
}

/* Returns how much a field adds to jsonl_guess.base64_rating. `is_text`: it is "key_text" or "value_text". `text`: the
 * field as it is written. `decoded` NULL: the line has a "key" or "value" that is not valid base64. */
static int rate_field(bool is_text, const struct buf *text, const struct buf *decoded)
{
    if (is_text)
        /* A sign of base64: an author who uses "key_text" or "value_text" knows the format of jsonl.h, and so would
         * not put plain text into "key" or "value". */
        return RATING_MAX;
    return decoded == NULL ? -RATING_MAX : rate_base64(buf_bytes(text), buf_bytes(decoded));
}

/* Adds 1 to guess->out_of_order if the row's key is not greater than the last key of the same kind, raw or versioned.
 * Then stores the row's key as the last one. */
static err_t compare_with_last(struct jsonl_guess *guess, const struct jsonl_row *row)
{
    struct buf *last = &guess->last[row->versioned];
    guess->out_of_order += bytes_compare(buf_bytes(&row->key), buf_bytes(last)) <= 0;
    buf_clear(last);
    return buf_append(last, buf_bytes(&row->key));
}

err_t jsonl_guess_add(struct jsonl_guess *guess, struct bytes line)
{
    /* the same line with "key" and "value" read as text, and as base64 */
    struct jsonl_row as_text = { 0 }, as_base64 = { 0 };
    struct err ignored = { 0 };
    bool dumped = false;
    guess->is_marked |= line.len == 0 && guess->rows == 0;
    err_t rc = jsonl_read(line, /* is_text */ true, &as_text, &ignored);
    if (rc != ERR_OK)
        return rc == ERR_NOMEM ? rc : ERR_OK;
    rc = jsonl_read(line, /* is_text */ false, &as_base64, &ignored);
    bool is_base64 = rc == ERR_OK;
    if (is_base64)
        rc = is_dumped(&as_base64, line, &dumped);
    if (rc == ERR_OK && is_base64)
        rc = compare_with_last(guess, &as_base64);
    /* a line that is not valid base64 is no error: it counts as a sign of text */
    if (rc != ERR_NOMEM) {
        rc = ERR_OK;
        guess->rows += !as_text.key_is_text || !as_text.value_is_text;
        guess->differs_from_dump |= !dumped;
        guess->keys += !as_text.key_is_text;
        guess->checksums += !as_text.key_is_text && is_checksum(buf_bytes(&as_text.key));
        guess->proven_keys +=
            !as_text.key_is_text && is_base64 &&
            (as_base64.key.len % 3 != 0 || is_readable(buf_bytes(&as_base64.key)) ||
             begins_with_name(buf_bytes(&as_base64.key)));
        guess->has_other_values |=
            as_text.versioned || as_text.expires_ms != 0 || !is_number(buf_bytes(&as_text.value));
        guess->value_bytes += as_text.value.len;
        guess->base64_rating +=
            rate_field(as_text.key_is_text, &as_text.key, is_base64 ? &as_base64.key : NULL) +
            rate_field(as_text.value_is_text, &as_text.value, is_base64 ? &as_base64.value : NULL);
    }
    jsonl_row_free(&as_text);
    jsonl_row_free(&as_base64);
    return rc;
}

/* Returns true while the lines may be a table of numbers, such as prices by article: every value is a number, and
 * nothing shows base64. */
static bool may_be_numbers(const struct jsonl_guess *guess)
{
    return !guess->has_other_values && guess->proven_keys == 0 && !guess->is_marked;
}

/* With fewer checksums, the order of text may be that of a dump by chance. */
enum { ORDERED_CHECKSUMS = 16 };

enum jsonl_coding jsonl_guess_coding(const struct jsonl_guess *guess)
{
    /* In a dump the keys ascend. Up to 1 in 8 keys may be out of order all the same, because the file may be several
     * dumps joined together. In unsorted text about every second key is out of order. */
    bool is_dump = !guess->differs_from_dump && guess->out_of_order <= guess->rows / 8;
    /* Real base64 practically never looks like hexadecimal checksums. But if checksums were once loaded as base64,
     * their dump shows them again. Only the order tells it from sorted text: it has letters before digits. */
    bool is_surely_dump = is_dump && guess->out_of_order == 0 && guess->keys >= ORDERED_CHECKSUMS;
    if (guess->keys > 0 && guess->checksums == guess->keys && !is_surely_dump)
        return is_dump ? JSONL_UNSURE : JSONL_TEXT;
    if (is_dump && may_be_numbers(guess) && guess->value_bytes >= NUMBER_DIGITS)
        return JSONL_UNSURE;
    return is_dump || guess->base64_rating >= 0 ? JSONL_BASE64 : JSONL_UNSURE;
}

err_t jsonl_mark(struct jsonl_guess *guess, struct buf *out, size_t line_at)
{
    if (!may_be_numbers(guess))
        return ERR_OK;
    err_t rc = jsonl_guess_add(guess, bytes_from(out->data + line_at, out->len - line_at - 1));
    if (rc != ERR_OK || !may_be_numbers(guess) || guess->value_bytes < NUMBER_DIGITS)
        return rc;
    guess->is_marked = true;
    if (buf_reserve(out, 1) == NULL)
        return ERR_NOMEM;
    memmove(out->data + 1, out->data, out->len++);
    out->data[0] = '\n';
    return ERR_OK;
}

bool jsonl_guess_is_proven(const struct jsonl_guess *guess)
{
    return guess->base64_rating >= 0 && (guess->keys == 0 || guess->proven_keys > guess->keys / 2);
}

void jsonl_guess_free(struct jsonl_guess *guess)
{
    buf_free(&guess->last[0]);
    buf_free(&guess->last[1]);
}
