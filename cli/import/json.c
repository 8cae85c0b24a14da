/* Arrays of objects. A file may be larger than memory, so it is cut into items, which value_from_json() parses.
 *
 *      {"header":{...},"kvs":[  {"key":...}  ,  {"key":...}  ],"count":2}
 *      '------ envelope -----'  '-- item --'    '-- item --' '- envelope -'
 *
 * That is etcd's export. The envelope of other files is []. */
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

/* Returns the value of member `index` of a valid object as it is written, so that 1.10 does not become 1.1. */
static struct bytes text_of_member(struct bytes object, int index)
{
    struct nesting n = { 0 };
    size_t from = 0, at = 0;
    for (; at < object.len; at++) {
        uint8_t byte = step(&n, object.data[at]);
        if (n.depth == 1 && byte == ':' && index-- == 0)
            from = at + 1;
        else if (from != 0 && (n.depth == 0 || (n.depth == 1 && byte == ',')))
            break;
    }
    return import_trim(bytes_from(object.data + from, at - from));
}

static bool has_base64(const struct value *item, const char *name)
{
    struct buf decoded = { 0 };
    bool ok = base64_decode(value_get_bytes(item, name, BYTES("?")), &decoded) == ERR_OK;
    buf_free(&decoded);
    return ok;
}

static bool is_of_etcd(const struct import_json *j, const struct value *item)
{
    return j->array_depth > 1 || value_get(item, "mod_revision") != NULL;
}

static void decide_source(struct import_json *j, const struct value *item)
{
    const struct import_options *o = &j->im->options;
    bool is_open = !o->text && !o->base64;
    int flags = import_find(item->keys, item->count, "flags");
    bool has_numeric_flags =
        flags >= 0 && isdigit(text_of_member(buf_bytes(&j->item), flags).data[0]);
    j->source = PLAIN;
    if (is_of_etcd(j, item)) {
        j->source = ETCD;
    } else if (!o->text && (value_get(item, "ModifyIndex") != NULL ||
                            (has_numeric_flags && has_base64(item, "value")))) {
        j->source = CONSUL;
        import_note(
            j->im, NOTE_CONSUL,
            "this is an export of Consul, with values in base64; if it is not, give --text");
    } else if (is_open && strcmp(o->key, "key") == 0 && has_base64(item, o->key) &&
               has_base64(item, o->value)) {
        import_fail(j->im, BAD_FILE,
                    "the first key and value could be text or base64: give --text or --base64");
    }
}

static struct import_field read_field(struct import_json *j, const struct value *item, bool is_key)
{
    const struct import_options *o = &j->im->options;
    const char *name = is_key ? o->key : o->value;
    int at = import_find(item->keys, item->count, name);
    enum value_kind kind = at >= 0 ? item->items[at].kind : VALUE_NIL;
    bool is_base64 = j->source == PLAIN ? o->base64 : !o->text && (j->source == ETCD || !is_key);
    if (kind == VALUE_BYTES)
        return (struct import_field){ buf_bytes(&item->items[at].bytes), is_base64 };
    if (kind != VALUE_NIL)
        return (struct import_field){ text_of_member(buf_bytes(&j->item), at), false };
    if (at == IMPORT_AMBIGUOUS)
        import_fail(j->im, BAD_ROW, "several fields are named like \"%s\": spell one exactly",
                    name);
    else if (at >= 0 && j->source != CONSUL) /* which has null for an empty value */
        import_fail(j->im, BAD_ROW, "\"%s\" is null; an empty value is \"\"", name);
    else if (at < 0 && (j->source != ETCD || strcmp(name, "value") != 0)) /* etcd leaves it out */
        import_fail(j->im, BAD_ROW, "it has no field \"%s\": name the field with --%s", name,
                    is_key ? "key" : "value");
    return (struct import_field){ 0 };
}

static void read_object(struct import_json *j, const struct value *item)
{
    struct import *im = j->im;
    if (j->source == UNDECIDED)
        decide_source(j, item);
    if (j->source == ETCD && value_get_u64(item, "lease", 0) != 0)
        import_note(im, NOTE_LEASE, "item %" PRIu64 " has a lease; loaded keys do not expire",
                    im->number);
    if (j->source == CONSUL && value_get_u64(item, "flags", value_get_u64(item, "Flags", 0)) != 0)
        import_note(im, NOTE_FLAGS, "item %" PRIu64 " has flags; flags are not stored", im->number);
    struct import_field key = read_field(j, item, /* is_key */ true);
    import_row(im, key, read_field(j, item, /* is_key */ false));
}

static void read_item(struct import_json *j)
{
    struct value *item = NULL;
    struct err e = { 0 };
    if (value_from_json(j->item.len > 0 ? buf_bytes(&j->item) : BYTES(""), &item, &e) != ERR_OK)
        import_fail(j->im, BAD_SYNTAX, "%s", e.msg);
    else if (item->kind != VALUE_MAP)
        import_fail(j->im, BAD_ROW,
                    "it is not an object, such as {\"key\": \"k\", \"value\": \"v\"}");
    else
        read_object(j, item);
    value_free(item);
    buf_clear(&j->item);
    j->im->number++;
}

/* ---- An export without values, which would empty existing keys ---- */

static bool is_only_a_key_of_etcd(const struct import_json *j)
{
    const struct import_options *o = &j->im->options;
    struct value *item = NULL;
    struct err e = { 0 };
    bool is_key = !o->base64 && strcmp(o->value, "value") == 0 && j->item.len > 0 &&
                  value_from_json(buf_bytes(&j->item), &item, &e) == ERR_OK &&
                  is_of_etcd(j, item) && value_get(item, "value") == NULL;
    value_free(item);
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

static void end_item(struct import_json *j)
{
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
        if (j->item.len > 0)
            end_item(j);
        j->place = AFTER_ARRAY;
    }
    if (j->place == IN_ARRAY && outside == ',' && j->nesting.depth == j->array_depth)
        end_item(j);
    else if (!isspace(outside) || j->item.len > 0)
        must_append(j->place == IN_ARRAY ? &j->item : &j->envelope, bytes_from(&byte, 1));
    if (j->place == BEFORE_ARRAY && outside == '[' && begins_rows(j)) {
        j->place = IN_ARRAY;
        j->array_depth = j->nesting.depth;
    }
    if (j->item.len > IMPORT_ROW_BYTES_MAX || j->envelope.len > IMPORT_ROW_BYTES_MAX)
        import_fail(j->im, BAD_SYNTAX, "it has more than %d bytes, or is not in an array",
                    IMPORT_ROW_BYTES_MAX);
}

struct import_json *import_json_new(struct import *im)
{
    struct import_json *j = must_calloc(1, sizeof *j);
    j->im = im;
    return j;
}

void import_json_feed(struct import_json *j, struct bytes text)
{
    for (size_t i = 0; i < text.len && !import_failed(j->im); i++)
        read_byte(j, text.data[i]);
}

void import_json_end(struct import_json *j)
{
    struct value *envelope = NULL;
    struct err e = { 0 };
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
