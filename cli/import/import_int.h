/* Shared by import.c and the readers of the formats. */
#pragma once

#include <iconv.h>

#include "import.h"
#include "seen.h"
#include "totals.h"

enum { IMPORT_ROW_BYTES_MAX = 4 << 20 }; /* of a cell, or of an item's JSON */
enum import_note { NOTE_TITLE, NOTE_SPACES, NOTE_CONSUL };

struct import {
    struct import_options options; /* `key` and `value` are never NULL */
    uint64_t number;               /* of the row that is being read */
    struct import_error error;
    unsigned noted;       /* a bit for each enum import_note */
    const char *encoding; /* NULL: not known yet, and `converter` is not open */
    iconv_t converter;
    struct buf raw;           /* bytes that are not converted yet */
    struct import_seen *seen; /* NULL with `last_wins` */
    struct import_totals totals;
    struct {
        uint64_t number; /* 0: there is none */
        struct buf key, value;
    } held; /* a row that looks like totals, until another row shows that it is not the last */
    struct import_csv *csv;
    struct import_json *json;
};

static inline bool import_failed(const struct import *im)
{
    return im->error.err.code != ERR_OK;
}

/* What is wrong: the file as a whole, the syntax from this row on, or only this row. */
enum import_fault { BAD_FILE, BAD_SYNTAX, BAD_ROW };
/* Sets the error, unless there is one already, or it is about a row that is skipped. */
void import_fail(struct import *im, enum import_fault fault, const char *fmt, ...)
    PRINTF_LIKE(3, 4);
void import_note(struct import *im, enum import_note kind, const char *fmt, ...) PRINTF_LIKE(3, 4);

struct import_field {
    struct bytes bytes;
    bool is_base64;
};
/* Decodes, checks and delivers the current row, whose cells `totals` has got. */
void import_row(struct import *im, struct import_field key, struct import_field value);

struct bytes import_trim(struct bytes text);
enum { IMPORT_MISSING = -1, IMPORT_AMBIGUOUS = -2 };
/* Returns the index of `name` among `names`. Letter case and surrounding spaces matter only to break a tie. */
int import_find(const struct buf *names, size_t count, const char *name);

struct import_csv *import_csv_new(struct import *im);
void import_csv_feed(struct import_csv *c, struct bytes text);
void import_csv_end(struct import_csv *c);
void import_csv_free(struct import_csv *c);

/* The members of a JSON object, in their order. */
struct import_object {
    struct buf *names;
    struct bytes *values; /* as they are written, so that 1.10 does not become 1.1; borrowed */
    size_t count, names_cap, values_cap;
};
/* ERR_INVALID_ARGUMENT: `json` is not valid, or no object. It must be UTF-8, and not begin with a space. */
MUST_USE err_t import_object_read(struct bytes json, struct import_object *ret, struct err *e);
/* Returns the value of the first member with exactly this name; empty: there is none. */
struct bytes import_object_get(const struct import_object *o, const char *name);
void import_object_free(struct import_object *o); /* {0} is allowed */
/* Appends the bytes of a member's value if it is a string or {"base64": "..."}. False: it is neither, or it has half a
 * surrogate pair. */
bool import_json_string(struct bytes json, struct buf *out);

struct import_json *import_json_new(struct import *im);
void import_json_feed(struct import_json *j, struct bytes text);
/* Gives up the current item before its end is known. If it is skipped, the next one is read as usual. */
void import_json_refuse(struct import_json *j, const char *why);
void import_json_end(struct import_json *j);
void import_json_free(struct import_json *j);
