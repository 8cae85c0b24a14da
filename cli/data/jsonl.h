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
 * Files from other programs may have plain text in "key" and "value", and some text is valid base64 too: "city", or
 * any hexadecimal checksum. So they are read as base64 only if the first lines are all valid base64, and one of them
 * has padding or the file begins with an empty line. `kv dump` writes that line if its first lines have no padding.
 * For any other file the user has to choose (kv load --text or --base64).
 *
 * The first row of a dump ends with "dump":"begin", and the last one with "dump":"end". So a load notices a dump that
 * was cut short at the end of a line. A dump of one row needs neither, and one without rows is an empty line. */
#pragma once

#include "base/buf.h"

/* Maximum length of a line in bytes: enough for the largest key and value in base64. */
enum { JSONL_LINE_MAX = 4 << 20 };
/* The first lines end at one of these limits. */
enum { JSONL_FIRST_LINES = 500, JSONL_FIRST_BYTES = 512 << 10 };

enum jsonl_edge { JSONL_INSIDE, JSONL_BEGIN, JSONL_END };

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
/* Makes the last line of `out` the first or last row of its dump. */
MUST_USE err_t jsonl_add_edge(enum jsonl_edge edge, struct buf *out);
/* Looks only at the end of a line, which has no newline. */
enum jsonl_edge jsonl_edge_of(struct bytes line);
/* Reads a line, without its newline. `is_text`: the fields "key" and "value" are text, not base64.
 * ERR_INVALID_ARGUMENT: `e` says what is wrong with the line. The caller frees `*ret` with
 * jsonl_row_free(). */
MUST_USE err_t jsonl_read(struct bytes line, bool is_text, struct jsonl_row *ret, struct err *e);
void jsonl_row_free(struct jsonl_row *row); /* {0} is allowed */

/* What the first lines of a file show of "key" and "value". Initialise it with {0}. */
struct jsonl_sample {
    size_t lines;
    bool is_marked; /* the first line is empty, and no row begins otherwise than those of a dump */
    bool needs_coding;          /* a row has one of these fields */
    bool has_padding, has_text; /* in such a field. Text is what is not valid base64 */
};

/* Adds a line, without its newline. One that is no row shows nothing. */
void jsonl_sample_add(struct jsonl_sample *sample, struct bytes line);
bool jsonl_sample_is_base64(const struct jsonl_sample *sample);
/* Returns true if a dump needs an empty line before `head`, which is its beginning. */
bool jsonl_needs_mark(struct bytes head);
