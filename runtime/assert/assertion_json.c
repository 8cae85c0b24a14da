#include "assert/assertion_json.h"

#include <math.h>
#include <stdio.h>
#include <string.h>

#include "base/hex.h"
#include "base/utf8.h"
#include "base/value_json.h"

static enum assertion_fault fail(struct err *e, enum assertion_fault fault, const char *member)
{
    err_set(e, assertion_fault_code(fault), "%s: \"%s\"", assertion_fault_text(fault), member);
    return fault;
}

/* Reports an unknown member. The message truncates a long name, at the boundary of a UTF-8 character. */
static enum assertion_fault fail_unknown(struct err *e, struct bytes member)
{
    char name[41];
    size_t len = utf8_cut(member, sizeof name - 1).len;
    snprintf(name, sizeof name, "%.*s", (int)len, len > 0 ? (const char *)member.data : "");
    return fail(e, ASSERTION_JSON_UNKNOWN_MEMBER, name);
}

/* ---- Reading ------------------------------------------------------------------------------ */

static const struct member {
    const char *name;
    enum value_kind kind; /* VALUE_NIL: any kind */
    bool required;
} members[] = {
    { "subject", VALUE_BYTES, true },
    { "predicate", VALUE_BYTES, true },
    { "object", VALUE_BYTES, true },
    { "author", VALUE_BYTES, true },
    { "signature", VALUE_BYTES, true },
    { "valid_from_ms", VALUE_NUMBER, false },
    { "supersedes", VALUE_LIST, false },
    { "payload", VALUE_BYTES, false },
    { "id", VALUE_BYTES, false },
    /* The cluster adds these members to its responses. They are ignored here, so a response can be read as it is. */
    { "stamp", VALUE_NIL, false },
    { "shard", VALUE_NIL, false },
    { "duplicate", VALUE_NIL, false },
};
enum { MEMBERS = sizeof members / sizeof *members };

/* Checks that `object` is a map, that each of its members is in `members` and has the right kind, and that no required
 * one is missing. */
static enum assertion_fault check_members(const struct value *object, struct err *e)
{
    if (object->kind != VALUE_MAP) {
        err_set(e, ERR_INVALID_ARGUMENT, "an assertion must be a JSON object");
        return ASSERTION_JSON_WRONG_TYPE;
    }
    for (size_t i = 0; i < object->count; i++) {
        struct bytes key = buf_bytes(&object->keys[i]);
        const struct member *m = members;
        while (m < members + MEMBERS && !bytes_equal(key, BYTES(m->name)))
            m++;
        if (m == members + MEMBERS)
            return fail_unknown(e, key);
        /* The only number is valid_from_ms. An integer above 2^53 is parsed as VALUE_U64. */
        if (m->kind == VALUE_NUMBER && object->items[i].kind == VALUE_U64)
            return fail(e, ASSERTION_VALID_FROM_RANGE, m->name);
        bool is_absent = !m->required && object->items[i].kind == VALUE_NIL;
        if (m->kind != VALUE_NIL && object->items[i].kind != m->kind && !is_absent)
            return fail(e, ASSERTION_JSON_WRONG_TYPE, m->name);
    }
    for (const struct member *m = members; m < members + MEMBERS; m++)
        if (m->required && value_get(object, m->name) == NULL)
            return fail(e, ASSERTION_JSON_MISSING_MEMBER, m->name);
    return ASSERTION_NONE;
}

/* Reads a member of exactly `len` bytes, written as hexadecimal digits. */
static bool read_hex(const struct value *object, const char *name, size_t len, uint8_t *ret)
{
    struct buf raw = { 0 };
    struct bytes text = value_get_bytes(object, name, (struct bytes){ 0 });
    bool good = text.len == 2 * len && hex_decode(text, &raw) == ERR_OK;
    if (good)
        memcpy(ret, raw.data, len);
    buf_free(&raw);
    return good;
}

/* Reads the superseded ids. `ids` has room for ASSERTION_SUPERSEDES_MAX; `ret` points to those that were read. */
static enum assertion_fault read_supersedes(const struct value *object, struct assertion_id *ids,
                                            struct bytes *ret, struct err *e)
{
    const struct value *list = value_get(object, "supersedes");
    *ret = bytes_from("", 0);
    if (list == NULL || list->kind == VALUE_NIL)
        return ASSERTION_NONE;
    if (list->count > ASSERTION_SUPERSEDES_MAX)
        return fail(e, ASSERTION_TOO_MANY_SUPERSEDED, "supersedes");
    for (size_t i = 0; i < list->count; i++) {
        if (list->items[i].kind != VALUE_BYTES)
            return fail(e, ASSERTION_JSON_WRONG_TYPE, "supersedes");
        if (!assertion_id_parse(buf_bytes(&list->items[i].bytes), &ids[i]))
            return fail(e, ASSERTION_UNKNOWN_ID, "supersedes");
    }
    *ret = bytes_from(ids, list->count * sizeof *ids);
    return ASSERTION_NONE;
}

static enum assertion_fault read_valid_from(const struct value *object, int64_t *ret, struct err *e)
{
    const struct value *v = value_get(object, "valid_from_ms");
    *ret = ASSERTION_ANYTIME;
    if (v == NULL || v->kind == VALUE_NIL)
        return ASSERTION_NONE;
    if (fabs(v->number) > (double)ASSERTION_TIME_MAX)
        return fail(e, ASSERTION_VALID_FROM_RANGE, "valid_from_ms");
    if (v->number != floor(v->number))
        return fail(e, ASSERTION_JSON_WRONG_TYPE, "valid_from_ms");
    *ret = (int64_t)v->number;
    return ASSERTION_NONE;
}

/* Checks that the member `id`, if there is one, is the id of `content`. */
static enum assertion_fault check_id(const struct value *object, struct bytes content,
                                     struct err *e)
{
    struct bytes text = value_get_bytes(object, "id", (struct bytes){ 0 });
    struct assertion_id computed = assertion_id_of(content), given;
    const struct value *id = value_get(object, "id");
    if (id == NULL || id->kind == VALUE_NIL)
        return ASSERTION_NONE;
    if (!assertion_id_parse(text, &given) || memcmp(&computed, &given, sizeof computed) != 0)
        return fail(e, ASSERTION_WRONG_ID, "id");
    return ASSERTION_NONE;
}

enum assertion_fault assertion_json_read(const struct value *object, struct buf *ret, struct err *e)
{
    struct assertion a = { 0 };
    struct assertion_id ids[ASSERTION_SUPERSEDES_MAX];
    uint8_t signature[SIGN_SIZE];
    size_t start = ret->len;
    struct bytes none = bytes_from("", 0);
    enum assertion_fault fault = check_members(object, e);
    if (fault != ASSERTION_NONE)
        return fault;
    a.subject = value_get_bytes(object, "subject", none);
    a.predicate = value_get_bytes(object, "predicate", none);
    a.object = value_get_bytes(object, "object", none);
    a.payload = value_get_bytes(object, "payload", none);
    if (!read_hex(object, "author", sizeof a.author, a.author))
        return fail(e, ASSERTION_WEAK_AUTHOR_KEY, "author");
    if (!read_hex(object, "signature", sizeof signature, signature))
        return fail(e, ASSERTION_WRONG_SIGNATURE, "signature");
    fault = read_valid_from(object, &a.valid_from_ms, e);
    if (fault == ASSERTION_NONE)
        fault = read_supersedes(object, ids, &a.supersedes, e);
    if (fault != ASSERTION_NONE)
        return fault;
    fault = assertion_encode(&a, ret);
    if (fault == ASSERTION_NONE &&
        buf_append(ret, bytes_from(signature, sizeof signature)) != ERR_OK)
        fault = ASSERTION_NO_MEMORY;
    if (fault != ASSERTION_NONE)
        err_set(e, assertion_fault_code(fault), "%s", assertion_fault_text(fault));
    else
        fault = check_id(object, bytes_from(ret->data + start, ret->len - start - SIGN_SIZE), e);
    if (fault != ASSERTION_NONE)
        ret->len = start;
    return fault;
}

enum assertion_fault assertion_json_parse(struct bytes text, struct value **ret, struct err *e)
{
    enum { KEYS_MAX = 64 }; /* of one object; an assertion has far fewer */
    bool has_duplicate;
    err_t rc = value_json_read(text, KEYS_MAX, ret, &has_duplicate, e);
    if (rc == ERR_OK)
        return ASSERTION_NONE;
    if (rc == ERR_TOO_LARGE)
        return ASSERTION_RECORD_TOO_LONG;
    if (rc == ERR_NOMEM)
        return ASSERTION_NO_MEMORY;
    return has_duplicate ? ASSERTION_JSON_DUPLICATE_MEMBER : ASSERTION_JSON_MALFORMED;
}

/* ---- Writing ------------------------------------------------------------------------------ */

/* Sets `v` to the hexadecimal digits of `in`, which has at most SIGN_SIZE bytes. */
static void put_hex(struct value *v, struct bytes in)
{
    char text[2 * SIGN_SIZE + 1];
    value_put_text(v, hex_print(in, text));
}

static void put_supersedes(struct value *v, struct bytes ids)
{
    char text[ASSERTION_ID_TEXT];
    struct assertion_id id;
    value_put_list(v);
    for (size_t at = 0; at < ids.len; at += ASSERTION_ID_SIZE) {
        memcpy(id.bytes, ids.data + at, ASSERTION_ID_SIZE);
        assertion_id_print(&id, text);
        value_put_text(value_add(v), text);
    }
}

void assertion_json_write(const struct assertion *a, struct value *map)
{
    char id[ASSERTION_ID_TEXT];
    struct assertion_id computed = assertion_id_of(a->content);
    assertion_id_print(&computed, id);
    value_put_text(value_set(map, "id"), id);
    value_put_bytes(value_set(map, "subject"), a->subject);
    value_put_bytes(value_set(map, "predicate"), a->predicate);
    value_put_bytes(value_set(map, "object"), a->object);
    put_hex(value_set(map, "author"), bytes_from(a->author, sizeof a->author));
    if (a->valid_from_ms != ASSERTION_ANYTIME)
        value_put_number(value_set(map, "valid_from_ms"), (double)a->valid_from_ms);
    if (a->supersedes.len > 0)
        put_supersedes(value_set(map, "supersedes"), a->supersedes);
    if (a->payload.len > 0)
        value_put_bytes(value_set(map, "payload"), a->payload);
    put_hex(value_set(map, "signature"), a->signature);
}
