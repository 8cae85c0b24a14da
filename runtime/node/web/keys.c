#include <stdio.h>

#include "base/codec.h"
#include "base/hex.h"
#include "base/key_parts.h"
#include "model/mode.h"
#include "base/must.h"
#include "base/units.h"
#include "base/utf8.h"
#include "storage/command.h"
#include "web_int.h"

enum {
    NAMESPACE_SIZE = 4,
    BUCKET_SIZE = 2,
    TEXT_MAX = 120, /* after this many bytes of text a key is cut off */
    KEY_MAX = COMMAND_KEY_MAX - BUCKET_SIZE,
};

static struct mode mode_of(const struct value *ns)
{
    return mode_parse(value_get_bytes(ns, "mode", BYTES("")));
}

/* {0}: the namespace has no buckets or shards. */
static struct slots slots_of(const struct value *ns)
{
    struct slots slots = mode_of(ns).slots;
    while (slots.bits < SLOTS_BITS_MAX && 1u << slots.bits < value_get_u64(ns, "slots", 1) &&
           slots_count(slots) <= UINT16_MAX / 2)
        slots.bits++;
    return slots;
}

/* ---- Keys as text ------------------------------------------------------------------------- */

static const struct value *find_namespace_by_id(const struct value *namespaces, uint32_t id)
{
    for (size_t i = 0; namespaces != NULL && i < namespaces->count; i++)
        if (value_get_number(&namespaces->items[i], "id", -1) == id)
            return &namespaces->items[i];
    return NULL;
}

/* Appends the key for a text such as ('users', 42). False: it is no such text. */
static bool parse_parts(struct bytes text, struct buf *ret)
{
    return bytes_starts_with(text, BYTES("(")) && key_parts_parse(text, ret, NULL) == ERR_OK;
}

/* Appends bytes as text: the parts of a key in parentheses, and \xNN for a backslash and for what is not visible. A
 * long text is cut off and ends with "...". */
static void append_visible(struct buf *ret, struct bytes key)
{
    size_t end = ret->len + TEXT_MAX;
    if (key.len > 0) {
        struct bytes first = bytes_from(key.data, key.len < TEXT_MAX ? key.len : TEXT_MAX);
        struct buf unused = { 0 };
        bool is_lookalike =
            parse_parts(first, &unused); /* text that a search would take for parts */
        size_t len = is_lookalike ? 1 : key_parts_show(first, 0, ret);
        must_append(ret, BYTES(is_lookalike ? "\\x28" : ""));
        key = bytes_from(key.data + len, key.len - len);
        buf_free(&unused);
    }
    while (key.len > 0 && ret->len < end) {
        size_t len = utf8_next_visible(key);
        if (len > 0 && key.data[0] != '\\') {
            must_append(ret, bytes_from(key.data, len));
        } else {
            len = 1;
            must_printf(ret, "\\x%02x", key.data[0]);
        }
        key = bytes_from(key.data + len, key.len - len);
    }
    if (key.len > 0)
        must_append(ret, BYTES("..."));
}

/* Removes the id of the namespace from `key`, and appends "NAME:". Returns the namespace; NULL: it is not known, or the
 * key is too short to have one. */
static const struct value *append_namespace(const struct value *namespaces, struct bytes *key,
                                            struct buf *ret)
{
    char text[32];
    if (key->len < NAMESPACE_SIZE)
        return NULL;
    uint32_t id = load_u32_be(key->data);
    const struct value *ns = find_namespace_by_id(namespaces, id);
    snprintf(text, sizeof text, "%u", (unsigned)id);
    must_append(ret, id == 0 ? BYTES("system") : value_get_bytes(ns, "name", BYTES(text)));
    must_append(ret, BYTES(":"));
    *key = bytes_from(key->data + NAMESPACE_SIZE, key->len - NAMESPACE_SIZE);
    return ns;
}

void web_request_key_text(const struct value *namespaces, struct bytes key, struct buf *ret)
{
    append_namespace(namespaces, &key, ret);
    append_visible(ret, key);
}

/* Appends a key without its namespace `ns`, given in the form that commands show. */
static void append_shown(const struct value *ns, struct bytes key, struct buf *ret)
{
    char text[32];
    if (key.len >= BUCKET_SIZE && slots_of(ns).buckets != 0) {
        snprintf(text, sizeof text, "#%u%s", (unsigned)load_u16_be(key.data),
                 key.len > BUCKET_SIZE ? ":" : "");
        must_append(ret, BYTES(text));
        key = bytes_from(key.data + BUCKET_SIZE, key.len - BUCKET_SIZE);
    }
    append_visible(ret, key);
}

void web_shown_key_text(const struct value *namespaces, struct bytes key, struct buf *ret)
{
    const struct value *ns = append_namespace(namespaces, &key, ret);
    append_shown(ns, key, ret);
}

void web_key_text(const struct value *namespaces, struct bytes key, struct buf *ret)
{
    struct buf shown = { 0 };
    const struct value *ns = append_namespace(namespaces, &key, ret);
    must(slots_shown_key(slots_of(ns), key, &shown));
    append_shown(ns, buf_bytes(&shown), ret);
    buf_free(&shown);
}

/* ---- What a person has typed -------------------------------------------------------------- */

static const struct value *find_namespace_by_name(const struct value *namespaces, struct bytes name)
{
    for (size_t i = 0; namespaces != NULL && i < namespaces->count; i++)
        if (bytes_equal(value_get_bytes(&namespaces->items[i], "name", BYTES("")), name))
            return &namespaces->items[i];
    return NULL;
}

/* Removes "NAMESPACE:" from `typed`, and returns that namespace. If no namespace has this name, the colon belongs to
 * the key, and the namespace is "default". */
static const struct value *take_namespace(const struct value *namespaces, struct bytes *typed)
{
    const uint8_t *colon = typed->len > 0 ? memchr(typed->data, ':', typed->len) : NULL;
    size_t head = colon != NULL ? (size_t)(colon - typed->data) : 0;
    const struct value *ns =
        colon != NULL ? find_namespace_by_name(namespaces, bytes_from(typed->data, head)) : NULL;
    if (ns == NULL)
        return find_namespace_by_name(namespaces, BYTES("default"));
    *typed = bytes_from(colon + 1, typed->len - head - 1);
    return ns;
}

/* Reverses append_visible(): \xNN becomes a byte, and "..." at the end is removed. */
static struct buf unescape(struct bytes text)
{
    struct buf key = { 0 };
    if (text.len >= 3 && memcmp(text.data + text.len - 3, "...", 3) == 0)
        text.len -= 3;
    if (parse_parts(text, &key)) {
        key.len = key.len < KEY_MAX ? key.len : KEY_MAX;
        return key;
    }
    while (text.len > 0 && key.len < KEY_MAX) {
        size_t taken = 4; /* the length of \xNN */
        if (text.len < 4 || memcmp(text.data, "\\x", 2) != 0 ||
            hex_decode(bytes_from(text.data + 2, 2), &key) != ERR_OK) {
            must_append(&key, bytes_from(text.data, 1));
            taken = 1;
        }
        text = bytes_from(text.data + taken, text.len - taken);
    }
    return key;
}

/* Removes "#12" or "#12:" from the beginning of `key`, and returns the bucket in `ret`. False: `key` does not begin
 * with a bucket. */
static bool take_bucket(struct bytes *key, uint16_t *ret)
{
    const uint8_t *colon = key->len > 0 ? memchr(key->data, ':', key->len) : NULL;
    size_t len = colon != NULL ? (size_t)(colon - key->data) : key->len;
    uint64_t bucket;
    if (len < 2 || key->data[0] != '#' ||
        !units_decimal(bytes_from(key->data + 1, len - 1), &bucket) || bucket > UINT16_MAX)
        return false;
    *ret = (uint16_t)bucket;
    len += colon != NULL;
    *key = bytes_from(key->data + len, key->len - len);
    return true;
}

/* Appends the stored key to `ret`, and sets `exact` and `further_slots` of `range`. `key`: as typed, with its bucket
 * ("#12:k") or without; in that case the slot is computed from the key. */
static void append_bucketed(const struct value *ns, struct bytes key, struct buf *ret,
                            struct web_key_range *range)
{
    struct slots slots = slots_of(ns);
    struct buf shown = { 0 };
    uint8_t number[BUCKET_SIZE];
    uint16_t bucket;
    if (!take_bucket(&key, &bucket)) {
        store_u16_be(number, slots_find(slots, key));
        must_append(ret, bytes_from(number, sizeof number));
        /* else `key` is the subject of an assertion, and the range is its whole slot */
        range->exact = mode_of(ns).kind == MODE_HASH;
        if (range->exact)
            must_append(ret, key);
        return;
    }
    store_u16_be(number, bucket);
    must_append(&shown, bytes_from(number, sizeof number));
    must_append(&shown, key);
    must(slots_stored_key(slots, buf_bytes(&shown), ret));
    if (key.len == 0)
        range->further_slots = (1u << slots.bits) - 1;
    buf_free(&shown);
}

void web_key_parse(const struct value *namespaces, struct bytes typed, struct web_key_range *ret)
{
    const struct value *ns = take_namespace(namespaces, &typed);
    struct buf key = unescape(typed), stored = { 0 };
    *ret = (struct web_key_range){ .len = NAMESPACE_SIZE };
    /* 1: the id of "default", for a node that knows no namespaces yet */
    store_u32_be(ret->start, ns != NULL ? (uint32_t)value_get_number(ns, "id", 0) : 1);
    if (key.len > 0 && slots_of(ns).buckets != 0)
        append_bucketed(ns, buf_bytes(&key), &stored, ret);
    else
        must_append(&stored, buf_bytes(&key));
    if (stored.len > 0)
        memcpy(ret->start + ret->len, stored.data, stored.len);
    ret->len += stored.len;
    buf_free(&stored);
    buf_free(&key);
}
