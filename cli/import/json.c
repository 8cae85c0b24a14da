/* Arrays of objects. A file may be larger than memory, so it is cut into items, which json_object.c parses.
 *
 *      {"header":{...},"kvs":[  {"key":...}  ,  {"key":...}  ],"count":2}
 *      '------ envelope -----'  '-- item --'    '-- item --' '- envelope -'
 *
 * That is etcd's export. The envelope of other files is []. JSON Lines have none: each line is an item. */
#include "import_int.h"

#include <ctype.h>
#include <inttypes.h>

#include "base/base64.h"
#include "base/must.h"
#include "base/value.h"

/* A position in JSON text. */
struct nesting {
    int depth;
    bool in_string, escaped;
};

struct import_json {
    struct import *im;
    struct nesting nesting;
    enum { BEFORE_ARRAY, IN_ARRAY, AFTER_ARRAY } place;
    int array_depth;
    struct buf envelope, item;
    bool after_cr;   /* the last line has ended with CR, so an LF ends no further one */
    bool is_refused; /* the further bytes of the item are left out */
    struct buf held; /* etcd's first items, while none has a value; a NUL ends each */
    bool delivers;   /* no more items are held */
    enum { UNDECIDED, PLAIN, ETCD, CONSUL } source; /* decided by the first object */
};

/* Moves past `byte`. Returns it, or 0 if it belongs to a string. */
static uint8_t step(struct nesting *n, uint8_t byte)
{
    if (n->in_string) {
        n->in_string = n->escaped || byte != '"';
        n->escaped = !n->escaped && byte == '\\';
        return 0;
    }
    n->in_string = byte == '"';
    n->depth += (byte == '[' || byte == '{') - (byte == ']' || byte == '}');
    return byte;
}

/* ---- An item ---- */

static bool has_base64(const struct import_object *item, const char *name)
{
    struct buf text = { 0 }, decoded = { 0 };
    bool ok = import_json_string(import_object_get(item, name), &text) &&
              base64_decode(buf_bytes(&text), &decoded) == ERR_OK;
    buf_free(&text);
    buf_free(&decoded);
    return ok;
}

static bool has_member(const struct import_object *item, const char *name)
{
    return import_object_get(item, name).len > 0;
}

/* True for a number above 0, also in quotes. */
static bool is_positive(const struct import_object *item, const char *name)
{
    struct bytes json = import_object_get(item, name);
    size_t at = bytes_starts_with(json, BYTES("\""));
    return at < json.len && json.data[at] >= '1' && json.data[at] <= '9';
}

static bool is_of_etcd(const struct import_json *j, const struct import_object *item)
{
    return j->array_depth > 1 || has_member(item, "mod_revision");
}

static void decide_source(struct import_json *j, const struct import_object *item)
{
    const struct import_options *o = &j->im->options;
    bool is_open = !o->text && !o->base64;
    int flags = import_find(item->names, item->count, "flags");
    bool has_numeric_flags = flags >= 0 && isdigit(item->values[flags].data[0]);
    j->source = PLAIN;
    if (is_of_etcd(j, item)) {
        j->source = ETCD;
    } else if (!o->text && (has_member(item, "ModifyIndex") ||
                            (has_numeric_flags && has_base64(item, "value")))) {
        j->source = CONSUL;
        import_note(
            j->im, NOTE_CONSUL,
            "this is an export of Consul, with values in base64; if it is not, give --text");
    } else if (is_open && !o->record && strcmp(o->key, "key") == 0 && has_base64(item, o->key) &&
               has_base64(item, o->value)) {
        import_fail(j->im, BAD_FILE,
                    "the first key and value could be text or base64: give --text or --base64");
    }
}

/* The result points into the item, or into `room`. */
static struct import_field read_field(struct import_json *j, const struct import_object *item,
                                      bool is_key, struct buf *room)
{
    const struct import_options *o = &j->im->options;
    const char *name = is_key ? o->key : o->value;
    int at = import_find(item->names, item->count, name);
    struct bytes json = at >= 0 ? item->values[at] : BYTES("null");
    bool is_base64 = j->source == PLAIN ? o->base64 : !o->text && (j->source == ETCD || !is_key);
    if (import_json_string(json, room))
        return (struct import_field){ buf_bytes(room), is_base64 };
    if (json.data[0] == '"')
        import_fail(j->im, BAD_ROW, "\"%s\" has half a surrogate pair, which is no character",
                    name);
    else if (!bytes_equal(json, BYTES("null")))
        return (struct import_field){ json, false };
    else if (at == IMPORT_AMBIGUOUS)
        import_fail(j->im, BAD_ROW, "several fields are named like \"%s\": spell one exactly",
                    name);
    else if (at >= 0 && j->source != CONSUL) /* which has null for an empty value */
        import_fail(j->im, BAD_ROW, "\"%s\" is null; an empty value is \"\"", name);
    else if (at < 0 && (j->source != ETCD || strcmp(name, "value") != 0)) /* etcd leaves it out */
        import_fail(j->im, BAD_ROW, "it has no field \"%s\": name the field with --%s", name,
                    is_key ? "key" : "value, or store all fields with --record");
    return (struct import_field){ 0 };
}

static void read_object(struct import_json *j, const struct import_object *item)
{
    struct import *im = j->im;
    struct buf key_room = { 0 }, value_room = { 0 };
    if (j->source == UNDECIDED)
        decide_source(j, item);
    bool expires = j->source == ETCD ? is_positive(item, "lease")
                                     : !im->options.record && is_positive(item, "expires_ms");
    if (expires && !im->options.no_expiry)
        import_fail(im, BAD_ROW,
                    "it has %s, but its key would never expire: --no-expiry accepts that",
                    j->source == ETCD ? "a lease" : "\"expires_ms\", which counts only in a dump");
    for (size_t i = 0; i < item->count && j->source == PLAIN; i++)
        import_totals_cell(&im->totals, item->values[i]);
    if (j->source == CONSUL && !im->options.no_flags &&
        (is_positive(item, "flags") || is_positive(item, "Flags")))
        import_fail(im, BAD_ROW, "it has flags, which are not stored: --no-flags accepts that");
    struct import_field key = read_field(j, item, /* is_key */ true, &key_room);
    import_row(im, key,
               im->options.record ? (struct import_field){ import_trim(buf_bytes(&j->item)), false }
                                  : read_field(j, item, /* is_key */ false, &value_room));
    buf_free(&key_room);
    buf_free(&value_room);
}

static void read_item(struct import_json *j)
{
    struct import_object item = { 0 };
    struct err e = { 0 };
    if (import_object_read(j->item.len > 0 ? buf_bytes(&j->item) : BYTES(""), &item, &e) == ERR_OK)
        read_object(j, &item);
    else if (j->im->options.format == IMPORT_LINES &&
             bytes_equal(import_trim(buf_bytes(&j->item)), BYTES("{")))
        import_fail(j->im, BAD_SYNTAX,
                    "its object goes on in the next line: put each on one line, as jq -c . does");
    else
        import_fail(j->im, BAD_ROW, "%s", e.msg);
    import_object_free(&item);
    buf_clear(&j->item);
    j->im->number++;
}

/* ---- An export without values, which would empty existing keys ---- */

static bool is_only_a_key_of_etcd(const struct import_json *j)
{
    const struct import_options *o = &j->im->options;
    struct import_object item = { 0 };
    bool is_key = o->format != IMPORT_LINES && !o->record && !o->base64 &&
                  strcmp(o->value, "value") == 0 && j->item.len > 0 &&
                  import_object_read(buf_bytes(&j->item), &item, NULL) == ERR_OK &&
                  is_of_etcd(j, &item) && !has_member(&item, "value");
    import_object_free(&item);
    return is_key;
}

static void refuse_held(struct import_json *j)
{
    import_fail(
        j->im, BAD_FILE,
        "etcd's keys have no values: export again without --keys-only, or give --base64 to load empty values");
}

static void read_held(struct import_json *j)
{
    struct buf current = buf_take(&j->item);
    for (size_t i = 0; i < j->held.len && !import_failed(j->im); i++) {
        if (j->held.data[i] != 0)
            must_append(&j->item, bytes_from(j->held.data + i, 1));
        else
            read_item(j);
    }
    buf_free(&j->held);
    buf_free(&j->item);
    j->item = current;
}

void import_json_refuse(struct import_json *j, const char *why)
{
    j->is_refused = j->delivers = true;
    read_held(j);
    import_fail(j->im, j->place == IN_ARRAY ? BAD_ROW : BAD_SYNTAX, "%s", why);
}

static void end_item(struct import_json *j)
{
    if (j->is_refused) {
        j->is_refused = false;
        buf_clear(&j->item);
        j->im->number++;
        return;
    }
    j->delivers = j->delivers || !is_only_a_key_of_etcd(j);
    if (j->delivers) {
        read_held(j);
        if (!import_failed(j->im))
            read_item(j);
        return;
    }
    must_append(&j->held, buf_bytes(&j->item));
    must_append(&j->held, bytes_from("", 1));
    buf_clear(&j->item);
    if (j->held.len > IMPORT_ROW_BYTES_MAX)
        refuse_held(j);
}

/* ---- A file ---- */

/* True if the "[" at the end of the envelope begins the array of rows. */
static bool begins_rows(const struct import_json *j)
{
    const struct bytes kvs = BYTES("\"kvs\":[");
    const struct buf *b = &j->envelope;
    return b->len == 1 || (j->nesting.depth == 2 && b->len > kvs.len &&
                           memcmp(b->data + b->len - kvs.len, kvs.data, kvs.len) == 0);
}

static void read_byte(struct import_json *j, uint8_t byte)
{
    uint8_t outside = step(&j->nesting, byte);
    if (j->place == IN_ARRAY && j->nesting.depth < j->array_depth) {
        if (j->item.len > 0 || j->is_refused)
            end_item(j);
        j->place = AFTER_ARRAY;
    }
    if (j->place == IN_ARRAY && outside == ',' && j->nesting.depth == j->array_depth)
        end_item(j);
    else if (!j->is_refused && (!isspace(outside) || j->item.len > 0))
        must_append(j->place == IN_ARRAY ? &j->item : &j->envelope, bytes_from(&byte, 1));
    if (j->place == BEFORE_ARRAY && outside == '[' && begins_rows(j)) {
        j->place = IN_ARRAY;
        j->array_depth = j->nesting.depth;
    }
    if (!j->is_refused &&
        (j->item.len > IMPORT_ROW_BYTES_MAX || j->envelope.len > IMPORT_ROW_BYTES_MAX))
        import_json_refuse(j, j->place == IN_ARRAY ? "it has more than 4 MiB"
                                                   : "it has more than 4 MiB, and is in no array");
}

/* A line ends its item even inside a string, so a damaged one can be skipped. */
static void read_byte_of_line(struct import_json *j, uint8_t byte)
{
    bool ends_line = byte == '\r' || (byte == '\n' && !j->after_cr);
    j->after_cr = byte == '\r';
    if (ends_line && (j->item.len > 0 || j->is_refused))
        end_item(j);
    else if (ends_line)
        j->im->number++;
    else if (j->item.len == IMPORT_ROW_BYTES_MAX && !j->is_refused)
        import_json_refuse(j, "it has more than 4 MiB");
    else if (!j->is_refused && (!isspace(byte) || j->item.len > 0))
        must_append(&j->item, bytes_from(&byte, 1));
    /* the byte order mark of a file that was appended to another */
    if (bytes_equal(buf_bytes(&j->item), BYTES("\xef\xbb\xbf")))
        buf_clear(&j->item);
}

struct import_json *import_json_new(struct import *im)
{
    struct import_json *j = must_calloc(1, sizeof *j);
    j->im = im;
    j->place = im->options.format == IMPORT_LINES ? IN_ARRAY : BEFORE_ARRAY;
    return j;
}

void import_json_feed(struct import_json *j, struct bytes text)
{
    for (size_t i = 0; i < text.len && !import_failed(j->im); i++)
        (j->im->options.format == IMPORT_LINES ? read_byte_of_line : read_byte)(j, text.data[i]);
}

void import_json_end(struct import_json *j)
{
    struct value *envelope = NULL;
    struct err e = { 0 };
    if (j->im->options.format == IMPORT_LINES) {
        read_byte_of_line(j, '\r');
        return;
    }
    bool is_valid =
        j->envelope.len > 0 && value_from_json(buf_bytes(&j->envelope), &envelope, &e) == ERR_OK;
    if (j->place == IN_ARRAY)
        import_fail(j->im, BAD_SYNTAX, "the file ends inside the array: was it cut off?");
    else if (j->place == BEFORE_ARRAY &&
             value_get(value_get(envelope, "header"), "revision") == NULL)
        import_fail(
            j->im, BAD_FILE,
            "the file is neither a JSON array nor an export of etcd: remove any text before the array, such as a comment");
    else if (j->held.len > 0)
        refuse_held(j);
    else if (!is_valid)
        import_fail(j->im, BAD_FILE,
                    "the text around the array is not valid JSON: a file may have only one array");
    else if (value_get_bool(envelope, "more", false))
        import_fail(j->im, BAD_FILE,
                    "etcd has more keys than this export: export again without --limit");
    value_free(envelope);
}

void import_json_free(struct import_json *j)
{
    buf_free(&j->held);
    buf_free(&j->envelope);
    buf_free(&j->item);
    free(j);
}
