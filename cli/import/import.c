/* What all formats share: telling them apart, encodings, names of columns, errors. */
#include "import_int.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <strings.h>

#include "base/base64.h"
#include "base/must.h"
#include "base/quoted.h"
#include "base/utf8.h"

enum { DETECT_BYTES_MAX = 64 << 10, MAGIC_BYTES = 4, SHOWN_BYTES = 80 };

enum import_format import_detect(struct bytes head, bool is_all)
{
    /* The first characters other than spaces. Without NUL and byte order marks they are the same in all encodings. */
    char first[sizeof "{\"header\""] = "";
    size_t len = 0;
    for (size_t i = 0; i < head.len && len < sizeof first - 1; i++)
        if (strchr(" \t\r\n\xef\xbb\xbf\xfe\xff", head.data[i]) == NULL)
            first[len++] = (char)head.data[i];
    if (len < sizeof first - 1 && !is_all && head.len < DETECT_BYTES_MAX)
        return IMPORT_UNKNOWN;
    static const char *const json[] = { "[{",          "[[",       "[]",        "[\"",
                                        "{\"header\"", "{\"kvs\"", "{\"count\"" };
    for (size_t i = 0; i < sizeof json / sizeof *json; i++)
        if (bytes_starts_with(BYTES(first), BYTES(json[i])))
            return IMPORT_JSON;
    return len == 0 || first[0] == '{' ? IMPORT_DUMP : IMPORT_CSV;
}

enum import_format import_detect_named(struct bytes head, bool is_all)
{
    enum import_format format = import_detect(head, is_all);
    if (format != IMPORT_JSON)
        return format == IMPORT_DUMP ? IMPORT_LINES : format;
    /* A record may begin with "header" or "count", like an export of etcd. */
    const uint8_t *object = memchr(head.data, '{', head.len),
                  *array = memchr(head.data, '[', head.len);
    bool is_object = object != NULL && (array == NULL || object < array);
    if (!is_object || memmem(head.data, head.len, "\"kvs\"", strlen("\"kvs\"")) != NULL)
        return IMPORT_JSON;
    return is_all || head.len >= DETECT_BYTES_MAX ? IMPORT_LINES : IMPORT_UNKNOWN;
}

/* ---- For the readers ---- */

void import_fail(struct import *im, enum import_fault fault, const char *fmt, ...)
{
    if (import_failed(im) || (fault == BAD_ROW && im->number <= im->options.skip))
        return;
    im->error = (struct import_error){ .err.code = ERR_INVALID_ARGUMENT,
                                       .number = fault == BAD_FILE ? 0 : im->number,
                                       .can_skip = fault == BAD_ROW };
    va_list args;
    va_start(args, fmt);
    quoted_vformat(im->error.err.msg, sizeof im->error.err.msg, fmt, args);
    va_end(args);
}

void import_note(struct import *im, enum import_note kind, const char *fmt, ...)
{
    if (import_failed(im) || (im->noted & 1u << kind) != 0)
        return;
    im->noted |= 1u << kind;
    char text[200];
    va_list args;
    va_start(args, fmt);
    quoted_vformat(text, sizeof text, fmt, args);
    va_end(args);
    im->options.note(im->options.user, text);
}

static struct bytes decode(struct import *im, const char *what, struct import_field field,
                           struct buf *room)
{
    if (!field.is_base64)
        return field.bytes;
    if (base64_decode(field.bytes, room) != ERR_OK)
        import_fail(im, BAD_ROW, "the %s is not base64; if the file has plain text, give --text",
                    what);
    return buf_bytes(room);
}

static void check_unique(struct import *im, struct bytes key, struct bytes value)
{
    uint64_t earlier = 0;
    struct err e = { 0 };
    struct bytes shown = utf8_cut(key, SHOWN_BYTES);
    if (import_seen_add(im->seen, im->number, key, value, &earlier, &e) != ERR_OK)
        import_fail(im, BAD_SYNTAX, "%s; set TMPDIR, or give --last-wins", e.msg);
    else if (earlier != 0)
        import_fail(im, BAD_ROW,
                    "its key \"%.*s\" has another value in %s %" PRIu64
                    ": choose a --key that is unique, or give --last-wins",
                    (int)shown.len, (const char *)shown.data, import_unit(im->options.format),
                    earlier);
}

const char *import_unit(enum import_format format)
{
    return format == IMPORT_CSV ? "row" : format == IMPORT_JSON ? "item" : "line";
}

static void deliver_held(struct import *im)
{
    if (im->held.number != 0)
        im->options.row(im->options.user, im->held.number, buf_bytes(&im->held.key),
                        buf_bytes(&im->held.value));
    im->held.number = 0;
    buf_clear(&im->held.key);
    buf_clear(&im->held.value);
}

static void deliver(struct import *im, struct bytes key, struct bytes value, bool has_totals)
{
    deliver_held(im);
    if (has_totals) {
        im->held.number = im->number;
        must_append(&im->held.key, key);
        must_append(&im->held.value, value);
    } else {
        im->options.row(im->options.user, im->number, key, value);
    }
}

/* The held row is the last of its table, if only the end or an error follows it, such as a footer. */
static void refuse_held(struct import *im)
{
    im->error.err.code = ERR_OK;
    im->number = im->held.number;
    import_fail(im, BAD_ROW, "it has the totals of the others; if it is data, give --all-rows");
}

void import_row(struct import *im, struct import_field key, struct import_field value)
{
    struct buf key_room = { 0 }, value_room = { 0 };
    key.bytes = decode(im, "key", key, &key_room);
    value.bytes = decode(im, "value", value, &value_room);
    bool has_totals = import_totals_row(&im->totals, key.bytes) && !im->options.all_rows;
    if (key.bytes.len == 0)
        import_fail(im, BAD_ROW, "the key is empty");
    if (im->seen != NULL && !import_failed(im))
        check_unique(im, key.bytes, value.bytes);
    if (!import_failed(im) && im->number > im->options.skip)
        deliver(im, key.bytes, value.bytes, has_totals);
    buf_free(&key_room);
    buf_free(&value_room);
}

struct bytes import_trim(struct bytes text)
{
    while (text.len > 0 && isspace(text.data[0]))
        text = bytes_from(text.data + 1, text.len - 1);
    while (text.len > 0 && isspace(text.data[text.len - 1]))
        text.len--;
    return text;
}

int import_find(const struct buf *names, size_t count, const char *name)
{
    int exact = IMPORT_MISSING, similar = IMPORT_MISSING;
    for (size_t i = 0; i < count; i++) {
        struct bytes bare = import_trim(buf_bytes(&names[i]));
        if (bytes_equal(buf_bytes(&names[i]), BYTES(name)))
            exact = exact == IMPORT_MISSING ? (int)i : IMPORT_AMBIGUOUS;
        else if (bare.len > 0 && bare.len == strlen(name) &&
                 strncasecmp((const char *)bare.data, name, bare.len) == 0)
            similar = similar == IMPORT_MISSING ? (int)i : IMPORT_AMBIGUOUS;
    }
    return exact != IMPORT_MISSING ? exact : similar;
}

/* ---- Encodings ---- */

static void drop_raw(struct import *im, size_t len)
{
    im->raw.len -= len;
    if (len > 0)
        memmove(im->raw.data, im->raw.data + len, im->raw.len);
}

/* Returns the encoding of the file, and removes its byte order mark. */
static const char *take_encoding(struct import *im)
{
    static const struct {
        const char *mark;
        size_t len;
        const char *encoding;
    } marks[] = { { "\xef\xbb\xbf", 3, "UTF-8" },
                  { "\xff\xfe\0\0", 4, "UTF-32LE" },
                  { "\0\0\xfe\xff", 4, "UTF-32BE" },
                  { "\xff\xfe", 2, "UTF-16LE" },
                  { "\xfe\xff", 2, "UTF-16BE" } };
    struct bytes head = buf_bytes(&im->raw);
    for (size_t i = 0; i < sizeof marks / sizeof *marks; i++)
        if (bytes_starts_with(head, bytes_from(marks[i].mark, marks[i].len))) {
            drop_raw(im, marks[i].len);
            return marks[i].encoding;
        }
    if (im->options.encoding != NULL)
        return im->options.encoding;
    struct err e = { 0 };
    head = utf8_cut(head, MAGIC_BYTES);
    if (bytes_starts_with(head, BYTES("PK\3\4")) || bytes_starts_with(head, BYTES("\xd0\xcf\x11")))
        import_fail(im, BAD_FILE, "the file is a workbook or a ZIP archive: save the sheet as CSV");
    else if (utf8_check_text(&head, &e) != ERR_OK)
        import_fail(im, BAD_FILE, "%s", e.msg);
    return "UTF-8";
}

static void open_converter(struct import *im)
{
    const char *encoding = take_encoding(im);
    im->converter = iconv_open("UTF-8", encoding);
    if ((intptr_t)im->converter == -1)
        import_fail(im, BAD_FILE, "the encoding \"%s\" is unknown: iconv --list shows the names",
                    encoding);
    else
        im->encoding = encoding;
}

/* Reports bytes that are no character of the encoding. Returns how many to leave out if their item is skipped. */
static size_t refuse_character(struct import *im)
{
    char *why = must_format(
        "the text is not %s: save the file as UTF-8, or name its encoding, such as --encoding windows-1252",
        im->encoding);
    if (im->json != NULL)
        import_json_refuse(im->json, why);
    else
        import_fail(im, BAD_SYNTAX, "%s", why);
    free(why);
    return strcasestr(im->encoding, "UTF-32") ? 4 : strcasestr(im->encoding, "UTF-16") ? 2 : 1;
}

/* Passes im->raw to the reader, except for an incomplete character at its end. */
static void convert(struct import *im, bool is_last)
{
    char *from = (char *)im->raw.data, text[16 << 10];
    size_t left = im->raw.len;
    int why = E2BIG;
    while (why == E2BIG && !import_failed(im) && (left > 0 || is_last)) {
        char *to = text;
        size_t room = sizeof text;
        why = left > 0 && iconv(im->converter, &from, &left, &to, &room) == (size_t)-1 ? errno : 0;
        /* some converters hold back a letter, in case an accent follows */
        if (why == 0 && is_last && iconv(im->converter, NULL, NULL, &to, &room) == (size_t)-1)
            why = errno;
        if (im->csv != NULL)
            import_csv_feed(im->csv, bytes_from(text, sizeof text - room));
        else
            import_json_feed(im->json, bytes_from(text, sizeof text - room));
        if (why == EILSEQ || (why == EINVAL && is_last)) {
            size_t len = refuse_character(im);
            len = len < left ? len : left;
            from += len;
            left -= len;
            why = len > 0 ? E2BIG : 0;
        }
    }
    drop_raw(im, im->raw.len - left);
}

/* ---- A file ---- */

struct import *import_new(const struct import_options *options)
{
    struct import *im = must_calloc(1, sizeof *im);
    im->options = *options;
    im->number = 1;
    if (options->key == NULL)
        im->options.key = options->no_header ? "1" : "key";
    if (options->value == NULL)
        im->options.value = options->no_header ? "2" : "value";
    if (!options->last_wins)
        im->seen = import_seen_new(options->keys_in_memory);
    if (options->format == IMPORT_CSV)
        im->csv = import_csv_new(im);
    else
        im->json = import_json_new(im);
    return im;
}

const struct import_error *import_feed(struct import *im, struct bytes bytes, bool is_last)
{
    if (import_failed(im))
        return &im->error;
    must_append(&im->raw, bytes);
    if (im->encoding == NULL && (im->raw.len > MAGIC_BYTES || is_last))
        open_converter(im);
    if (im->encoding != NULL)
        convert(im, is_last);
    if (is_last && !import_failed(im)) {
        if (im->csv != NULL)
            import_csv_end(im->csv);
        else
            import_json_end(im->json);
    }
    if (im->held.number != 0 && (is_last || import_failed(im)))
        refuse_held(im);
    return import_failed(im) ? &im->error : NULL;
}

void import_free(struct import *im)
{
    if (im->csv != NULL)
        import_csv_free(im->csv);
    else
        import_json_free(im->json);
    if (im->encoding != NULL)
        iconv_close(im->converter);
    import_seen_free(im->seen);
    import_totals_free(&im->totals);
    buf_free(&im->held.key);
    buf_free(&im->held.value);
    buf_free(&im->raw);
    free(im);
}
