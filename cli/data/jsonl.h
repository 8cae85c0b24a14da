/* The lines of a dump. Each line has one key with its value.
 *
 *     {"key":"azE=","value":"djE="}                 a raw key: both are base64 (RFC 4648, padded)
 *     {"key":"azE=","value":"djE=","version":3}     a versioned key
 *     {"key":"azE=","value":"djE=","expires_ms":1767322800000}     either kind, until this time since 1970
 *     {"key_text":"k1","value_text":"v1"}           for rows written by hand: both are UTF-8 text
 *
 * `kv dump` writes the first three forms, because keys and values can have any bytes. A line may also mix "key" with
 * "value_text", or "key_text" with "value", and it may have a version and an expiry.
 *
 * Files from other programs may have plain text in "key" and "value". Some text is valid base64 too: "abcd", or any
 * hexadecimal checksum. So struct jsonl_guess guesses whether a file has base64 or text. A dump always has base64. A
 * dump has no header, so it is recognised by two signs: its lines are formatted exactly as above, and its keys ascend.
 * Such a file is base64, although text can have both signs too. The exceptions are a few checksums, and a table
 * of numbers, such as {"key":"A100","value":"1990"}. A dump that looks like such a table begins with an empty line
 * (jsonl_mark()).
 * If the guess is unsure, the user has to choose (kv load --text or --base64). */
#pragma once

#include "base/buf.h"

/* Maximum length of a line in bytes: enough for the largest key and value in base64. */
enum { JSONL_LINE_MAX = 4 << 20 };

struct jsonl_row {
    struct buf key, value;           /* owned */
    bool key_is_text, value_is_text; /* the line has "key_text", "value_text" */
    bool versioned;
    uint64_t version, expires_ms; /* `expires_ms` 0: never */
};

/* Appends a line, with its newline, to `out`. */
MUST_USE err_t jsonl_write(struct bytes key, struct bytes value, bool versioned, uint64_t version,
                           struct buf *out);
/* Adds an expiry, unless it is 0, to the line that jsonl_write() has just appended. */
MUST_USE err_t jsonl_add_expiry(uint64_t expires_ms, struct buf *out);
/* Reads a line, without its newline. `is_text`: the fields "key" and "value" are text, not base64.
 * ERR_INVALID_ARGUMENT: `e` says what is wrong with the line. The caller frees `*ret` with
 * jsonl_row_free(). */
MUST_USE err_t jsonl_read(struct bytes line, bool is_text, struct jsonl_row *ret, struct err *e);
void jsonl_row_free(struct jsonl_row *row); /* {0} is allowed */

/* What the first lines of a file show: are "key" and "value" base64 or text? Initialise it with {0}. */
struct jsonl_guess {
    struct buf last[2];  /* the last raw key, the last versioned key */
    size_t rows;         /* lines with "key" or "value" */
    size_t out_of_order; /* keys that were not greater than the previous key in `last` */
    /* number of lines with "key", and how many of these keys are hexadecimal checksums */
    size_t keys, checksums;
    size_t
        proven_keys; /* keys that end with the padding of base64, or decode to readable text or a table's key */
    size_t value_bytes;     /* of all values, as they are written */
    bool has_other_values;  /* some value is no number, or has a version or an expiry */
    bool is_marked;         /* an empty line comes before the first row */
    bool differs_from_dump; /* some line differs from what kv dump writes */
    int base64_rating;      /* greater than 0: base64 is more likely; less than 0: text is */
};

enum jsonl_coding { JSONL_BASE64, JSONL_TEXT, JSONL_UNSURE };

/* Adds a line. A line that is not a row is ignored. Returns ERR_OK or ERR_NOMEM. */
MUST_USE err_t jsonl_guess_add(struct jsonl_guess *guess, struct bytes line);
/* Returns how "key" and "value" are written. JSONL_TEXT: they are certainly text, because the file is no dump and all
 * its keys are hexadecimal checksums. JSONL_UNSURE: they may be text or base64, so the user has to say which. */
enum jsonl_coding jsonl_guess_coding(const struct jsonl_guess *guess);
/* For JSONL_BASE64. False: it is only the more likely coding, so the user must be told of it. */
bool jsonl_guess_is_proven(const struct jsonl_guess *guess);
/* For kv dump, after each jsonl_write(), whose line begins at `line_at` in `out`. If the rows so far would be refused
 * as a table of numbers, puts an empty line before them, which all releases skip. That happens only within the first
 * three rows, of which the earlier ones are short: `out` must still have them. Returns ERR_OK or ERR_NOMEM. */
MUST_USE err_t jsonl_mark(struct jsonl_guess *guess, struct buf *out, size_t line_at);
void jsonl_guess_free(struct jsonl_guess *guess);
