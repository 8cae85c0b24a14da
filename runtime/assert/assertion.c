#include "assert/assertion.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/hex.h"
#include "base/utf8.h"

static_assert(sizeof ASSERTION_PREFIX - 1 == ASSERTION_PREFIX_SIZE, "the size of the prefix");

/* ---- Faults ------------------------------------------------------------------------------- */

static const struct {
    const char *name, *text;
    err_t code;
} faults[] = {
#define FAULT_ROW(number, name, code, text) [number] = { #name, text, ERR_##code },
    ASSERTION_FAULTS(FAULT_ROW)
#undef FAULT_ROW
};
enum { FAULTS = sizeof faults / sizeof *faults };

const char *assertion_fault_name(unsigned fault)
{
    return fault < FAULTS ? faults[fault].name : "UNKNOWN";
}

const char *assertion_fault_text(unsigned fault)
{
    return fault < FAULTS ? faults[fault].text : "the assertion is refused";
}

err_t assertion_fault_code(unsigned fault)
{
    return fault < FAULTS ? faults[fault].code : ERR_INVALID_ARGUMENT;
}

/* ---- Fields ------------------------------------------------------------------------------- */

static bool is_text(struct bytes in)
{
    return utf8_is_valid(in) && (in.len == 0 || memchr(in.data, 0, in.len) == NULL);
}

static enum assertion_fault check_supersedes(struct bytes ids)
{
    if (ids.len % ASSERTION_ID_SIZE != 0)
        return ASSERTION_UNKNOWN_ID;
    if (ids.len / ASSERTION_ID_SIZE > ASSERTION_SUPERSEDES_MAX)
        return ASSERTION_TOO_MANY_SUPERSEDED;
    for (size_t at = 0; at < ids.len; at += ASSERTION_ID_SIZE) {
        if (ids.data[at] != ASSERTION_ID_BLAKE2B)
            return ASSERTION_UNKNOWN_ID;
        if (at > 0 &&
            memcmp(ids.data + at - ASSERTION_ID_SIZE, ids.data + at, ASSERTION_ID_SIZE) >= 0)
            return ASSERTION_SUPERSEDED_ORDER;
    }
    return ASSERTION_NONE;
}

static enum assertion_fault check_fields(const struct assertion *a)
{
    if (a->subject.len == 0)
        return ASSERTION_SUBJECT_EMPTY;
    if (a->subject.len > ASSERTION_SUBJECT_MAX)
        return ASSERTION_SUBJECT_TOO_LONG;
    if (memchr(a->subject.data, 0, a->subject.len) != NULL)
        return ASSERTION_SUBJECT_HAS_NUL;
    if (!utf8_is_valid(a->subject))
        return ASSERTION_SUBJECT_NOT_TEXT;
    if (a->predicate.len == 0)
        return ASSERTION_PREDICATE_EMPTY;
    if (a->predicate.len > ASSERTION_PREDICATE_MAX)
        return ASSERTION_PREDICATE_TOO_LONG;
    if (!is_text(a->predicate))
        return ASSERTION_PREDICATE_NOT_TEXT;
    if (a->object.len > ASSERTION_OBJECT_MAX)
        return ASSERTION_OBJECT_TOO_LONG;
    if (!is_text(a->object))
        return ASSERTION_OBJECT_NOT_TEXT;
    if (a->payload.len > ASSERTION_PAYLOAD_MAX)
        return ASSERTION_PAYLOAD_TOO_LONG;
    if (a->valid_from_ms != ASSERTION_ANYTIME &&
        (a->valid_from_ms < -ASSERTION_TIME_MAX || a->valid_from_ms > ASSERTION_TIME_MAX))
        return ASSERTION_VALID_FROM_RANGE;
    return check_supersedes(a->supersedes);
}

/* ---- Bytes -------------------------------------------------------------------------------- */

static size_t content_size(const struct assertion *a)
{
    /* 8: valid from; 4 * 4: the lengths of subject, predicate, object and payload; 2: the number of superseded ids */
    return ASSERTION_PREFIX_SIZE + sizeof a->author + 8 + 4 * 4 + 2 + a->subject.len +
           a->predicate.len + a->object.len + a->supersedes.len + a->payload.len;
}

static void put_part(uint8_t **at, struct bytes part)
{
    put_u32(at, (uint32_t)part.len);
    put_bytes(at, part);
}

enum assertion_fault assertion_encode(const struct assertion *a, struct buf *ret)
{
    enum assertion_fault fault = check_fields(a);
    if (fault != ASSERTION_NONE)
        return fault;
    /* with room for the signature, which the caller may append */
    uint8_t *at = buf_reserve(ret, content_size(a) + SIGN_SIZE);
    if (at == NULL)
        return ASSERTION_NO_MEMORY;
    put_bytes(&at, bytes_from(ASSERTION_PREFIX, ASSERTION_PREFIX_SIZE));
    put_bytes(&at, bytes_from(a->author, sizeof a->author));
    put_u64(&at, (uint64_t)a->valid_from_ms);
    put_part(&at, a->subject);
    put_part(&at, a->predicate);
    put_part(&at, a->object);
    put_u16(&at, (uint16_t)(a->supersedes.len / ASSERTION_ID_SIZE));
    put_bytes(&at, a->supersedes);
    put_part(&at, a->payload);
    ret->len += content_size(a);
    return ASSERTION_NONE;
}

enum assertion_fault assertion_sign(const struct assertion *a, const struct sign_key *key,
                                    struct buf *ret)
{
    struct assertion copy = *a;
    uint8_t signature[SIGN_SIZE];
    size_t start = ret->len;
    memcpy(copy.author, key->public, sizeof copy.author);
    enum assertion_fault fault = assertion_encode(&copy, ret);
    if (fault != ASSERTION_NONE)
        return fault;
    sign_make(key, bytes_from(ret->data + start, ret->len - start), signature);
    if (buf_append(ret, bytes_from(signature, sizeof signature)) == ERR_OK)
        return ASSERTION_NONE;
    ret->len = start;
    return ASSERTION_NO_MEMORY;
}

/* Reads a length, and as many bytes. A length above `max` gives `too_long`, even if the bytes are missing. */
static enum assertion_fault take_part(struct bytes *in, size_t max, enum assertion_fault too_long,
                                      struct bytes *ret)
{
    uint32_t len;
    if (!take_u32(in, &len))
        return ASSERTION_TRUNCATED;
    if (len > max)
        return too_long;
    return take_bytes(in, len, ret) ? ASSERTION_NONE : ASSERTION_TRUNCATED;
}

static enum assertion_fault take_supersedes(struct bytes *in, struct bytes *ret)
{
    uint16_t count;
    if (!take_u16(in, &count))
        return ASSERTION_TRUNCATED;
    if (count > ASSERTION_SUPERSEDES_MAX)
        return ASSERTION_TOO_MANY_SUPERSEDED;
    return take_bytes(in, (size_t)count * ASSERTION_ID_SIZE, ret) ? ASSERTION_NONE
                                                                  : ASSERTION_TRUNCATED;
}

/* Reads the prefix, the author, and the time from which the statement is valid. */
static enum assertion_fault take_head(struct bytes *in, struct assertion *a)
{
    struct bytes prefix, author;
    uint64_t valid_from;
    /* Compares the prefix before checking the length, so that short input of another format gives UNKNOWN_FORMAT and
     * not TRUNCATED. */
    size_t have = in->len < ASSERTION_PREFIX_SIZE ? in->len : ASSERTION_PREFIX_SIZE;
    if (have > 0 && memcmp(in->data, ASSERTION_PREFIX, have) != 0)
        return ASSERTION_UNKNOWN_FORMAT;
    if (!take_bytes(in, ASSERTION_PREFIX_SIZE, &prefix) ||
        !take_bytes(in, sizeof a->author, &author) || !take_u64(in, &valid_from))
        return ASSERTION_TRUNCATED;
    memcpy(a->author, author.data, sizeof a->author);
    a->valid_from_ms = (int64_t)valid_from;
    return ASSERTION_NONE;
}

enum assertion_fault assertion_decode(struct bytes record, struct assertion *ret)
{
    struct assertion a = { 0 };
    struct bytes in = record;
    if (record.len > ASSERTION_RECORD_MAX)
        return ASSERTION_RECORD_TOO_LONG;
    enum assertion_fault fault = take_head(&in, &a);
    if (fault == ASSERTION_NONE)
        fault = take_part(&in, ASSERTION_SUBJECT_MAX, ASSERTION_SUBJECT_TOO_LONG, &a.subject);
    if (fault == ASSERTION_NONE)
        fault = take_part(&in, ASSERTION_PREDICATE_MAX, ASSERTION_PREDICATE_TOO_LONG, &a.predicate);
    if (fault == ASSERTION_NONE)
        fault = take_part(&in, ASSERTION_OBJECT_MAX, ASSERTION_OBJECT_TOO_LONG, &a.object);
    if (fault == ASSERTION_NONE)
        fault = take_supersedes(&in, &a.supersedes);
    if (fault == ASSERTION_NONE)
        fault = take_part(&in, ASSERTION_PAYLOAD_MAX, ASSERTION_PAYLOAD_TOO_LONG, &a.payload);
    a.content = bytes_from(record.data, record.len - in.len);
    if (fault == ASSERTION_NONE && !take_bytes(&in, SIGN_SIZE, &a.signature))
        fault = ASSERTION_TRUNCATED;
    if (fault == ASSERTION_NONE && in.len != 0)
        fault = ASSERTION_TRAILING_BYTES;
    if (fault == ASSERTION_NONE)
        fault = check_fields(&a);
    if (fault == ASSERTION_NONE)
        *ret = a;
    return fault;
}

enum assertion_fault assertion_verify(const struct assertion *a)
{
    if (sign_check(a->author, a->content, a->signature))
        return ASSERTION_NONE;
    return sign_public_is_valid(a->author) ? ASSERTION_WRONG_SIGNATURE : ASSERTION_WEAK_AUTHOR_KEY;
}

/* ---- Ids ---------------------------------------------------------------------------------- */

struct assertion_id assertion_id_of(struct bytes content)
{
    struct digest d = digest_of(content);
    struct assertion_id id = { { ASSERTION_ID_BLAKE2B } };
    memcpy(id.bytes + 1, d.bytes, sizeof d.bytes);
    return id;
}

bool assertion_id_read(struct bytes in, struct assertion_id *ret)
{
    if (in.len != ASSERTION_ID_SIZE || in.data[0] != ASSERTION_ID_BLAKE2B)
        return false;
    memcpy(ret->bytes, in.data, ASSERTION_ID_SIZE);
    return true;
}

void assertion_id_print(const struct assertion_id *id, char out[ASSERTION_ID_TEXT])
{
    hex_print(bytes_from(id->bytes, ASSERTION_ID_SIZE), out);
}

bool assertion_id_parse(struct bytes text, struct assertion_id *ret)
{
    struct buf raw = { 0 };
    bool well_formed = text.len == 2 * ASSERTION_ID_SIZE;
    /* an id has only one text, so upper-case digits are refused */
    for (size_t i = 0; well_formed && i < text.len; i++)
        well_formed = text.data[i] < 'A' || text.data[i] > 'F';
    bool good =
        well_formed && hex_decode(text, &raw) == ERR_OK && assertion_id_read(buf_bytes(&raw), ret);
    buf_free(&raw);
    return good;
}

static int compare_ids(const void *a, const void *b)
{
    return memcmp(a, b, ASSERTION_ID_SIZE);
}

size_t assertion_id_sort(struct assertion_id *ids, size_t count)
{
    size_t kept = 0;
    if (count > 0)
        qsort(ids, count, sizeof *ids, compare_ids);
    for (size_t i = 0; i < count; i++)
        if (kept == 0 || compare_ids(&ids[kept - 1], &ids[i]) != 0)
            ids[kept++] = ids[i];
    return kept;
}
