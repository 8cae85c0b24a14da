/* Reads keys and values from the files of other programs, piece by piece. It holds one row in memory, and
 * hashes of the keys before it (seen.h).
 *
 *      bytes --iconv--> UTF-8 --+-- csv.c:  CSV and TSV -----------------------------+--> import_options.row()
 *                               '-- json.c: arrays, JSON Lines, etcd and Consul ------'
 *
 * Rows are numbered from 1: in a table as a spreadsheet shows them, in an array by their place, else by lines. */
#pragma once

#include "base/buf.h"

enum import_format { IMPORT_UNKNOWN, IMPORT_DUMP, IMPORT_CSV, IMPORT_JSON, IMPORT_LINES };

/* Tells the format from the first bytes of a file. IMPORT_UNKNOWN: it needs more bytes; never if `is_all`. */
enum import_format import_detect(struct bytes head, bool is_all);
/* Like import_detect(), for a file whose fields the user has named: lines of objects are then no dump. */
enum import_format import_detect_named(struct bytes head, bool is_all);

/* Returns what messages call a row of this format: "row", "item" or "line". */
const char *import_unit(enum import_format format);

/* The texts are borrowed until import_free(). */
struct import_options {
    enum import_format format; /* neither IMPORT_UNKNOWN nor IMPORT_DUMP */
    const char *key, *value;   /* names of columns or fields; NULL: "key", "value" */
    const char *encoding;      /* for a file without a byte order mark; NULL: UTF-8 */
    char separator;            /* 0: found from the header */
    bool no_header;            /* `key` and `value` are numbers of columns; NULL: 1, 2 */
    bool record; /* the value is the whole row or item, as a JSON object; `value` is not used */
    bool text, base64;     /* how keys and values are written; neither: as the format has it */
    bool all_rows;         /* a repeated header and a row of totals are data, and no error */
    bool last_wins;        /* a key may have several values */
    bool no_expiry;        /* an item with an expiry or a lease is no error */
    bool no_flags;         /* nor is one of Consul with flags */
    size_t keys_in_memory; /* see seen.h; 0: the default */
    uint64_t skip;         /* rows up to this number are left out, even invalid ones */
    /* Gets a row, whose bytes are borrowed. The key is not empty. */
    void (*row)(void *user, uint64_t number, struct bytes key, struct bytes value);
    /* Gets a remark for the user; each kind comes once. */
    void (*note)(void *user, const char *text);
    void *user;
};

struct import_error {
    struct err err;
    uint64_t number; /* of the row; 0: the error is about the whole file */
    bool can_skip;   /* the rows after it can be read with `skip` */
};

struct import *import_new(const struct import_options *options);
/* Reads the next bytes. `is_last`: the file ends after them. Returns NULL, or the first error, which the import owns.
 * All rows before an error have been delivered, and none is afterwards. */
const struct import_error *import_feed(struct import *im, struct bytes bytes, bool is_last);
void import_free(struct import *im);
