#include "assert/assertion_row.h"

#include <assert.h>

#include "base/codec.h"
#include "base/jump_hash.h"
#include "base/units.h"

/* the byte after the bucket in the keys of each index */
static const uint8_t kinds[ASSERTION_INDEXES] = { 's', 'p' };

bool assertion_row_mode(const char *mode, uint32_t *buckets)
{
    static const char head[] = "assertion:";
    uint64_t n;
    if (strncmp(mode, head, sizeof head - 1) != 0 ||
        !units_decimal(BYTES(mode + sizeof head - 1), &n) || n < 1 || n > ASSERTION_BUCKETS_MAX)
        return false;
    *buckets = (uint32_t)n;
    return true;
}

uint16_t assertion_row_bucket(struct bytes subject, uint32_t buckets)
{
    struct digest d = digest_of(subject);
    uint32_t bucket = 0;
    err_t rc = jump_hash_digest(d.bytes, buckets, &bucket);
    assert(rc == ERR_OK && bucket < ASSERTION_BUCKETS_MAX);
    return (uint16_t)bucket;
}

/* Writes the bucket and the kind, with which every row key begins. Returns a pointer to the byte after them. */
static uint8_t *begin_key(struct assertion_row_key *ret, uint16_t bucket, uint8_t kind)
{
    uint8_t *at = ret->data;
    put_u16_be(&at, bucket);
    put_u8(&at, kind);
    return at;
}

static void end_key(struct assertion_row_key *ret, const uint8_t *at)
{
    ret->len = (size_t)(at - ret->data);
    assert(ret->len <= sizeof ret->data);
}

void assertion_row_key(uint16_t bucket, const struct assertion_id *id,
                       struct assertion_row_key *ret)
{
    uint8_t *at = begin_key(ret, bucket, 'a');
    put_bytes(&at, bytes_from(id->bytes, sizeof id->bytes));
    end_key(ret, at);
}

bool assertion_row_take_key(struct bytes key, uint16_t *bucket, struct assertion_id *id)
{
    uint8_t kind;
    return take_u16_be(&key, bucket) && take_u8(&key, &kind) && kind == 'a' &&
           assertion_id_read(key, id);
}

void assertion_row_prefix(enum assertion_index index, uint16_t bucket, struct bytes text,
                          struct assertion_row_key *ret)
{
    assert(text.len <= ASSERTION_SUBJECT_MAX);
    uint8_t *at = begin_key(ret, bucket, kinds[index]);
    put_bytes(&at, text);
    put_u8(&at, 0);
    end_key(ret, at);
}

void assertion_row_append_stamp(uint64_t stamp, struct assertion_row_key *prefix)
{
    uint8_t *at = prefix->data + prefix->len;
    /* inverted, so that higher stamps sort first */
    put_u64_be(&at, ~stamp);
    end_key(prefix, at);
}

void assertion_row_index(enum assertion_index index, uint16_t bucket, const struct assertion *a,
                         uint64_t stamp, const struct assertion_id *id,
                         struct assertion_row_key *ret)
{
    struct bytes text = index == ASSERTION_BY_PREDICATE ? a->predicate : a->subject;
    assertion_row_prefix(index, bucket, text, ret);
    assertion_row_append_stamp(stamp, ret);
    uint8_t *at = ret->data + ret->len;
    put_bytes(&at, bytes_from(id->bytes, sizeof id->bytes));
    end_key(ret, at);
}

bool assertion_row_take_index_key(enum assertion_index index, struct bytes key, uint64_t *stamp,
                                  struct assertion_id *id)
{
    enum { TAIL = 1 + 8 + ASSERTION_ID_SIZE }; /* bytes of the 0, the stamp and the id */
    /* the key begins with two bytes for the bucket, and one for the kind */
    if (key.len < 3 + TAIL || key.data[2] != kinds[index])
        return false;
    struct bytes tail = bytes_from(key.data + key.len - TAIL, TAIL);
    if (tail.data[0] != 0 || !assertion_id_read(bytes_from(tail.data + 9, ASSERTION_ID_SIZE), id))
        return false;
    *stamp = ~load_u64_be(tail.data + 1);
    return true;
}

err_t assertion_row_value(uint64_t stamp, struct bytes record, struct buf *ret)
{
    uint8_t *at = buf_reserve(ret, 8 + record.len);
    if (at == NULL)
        return ERR_NOMEM;
    put_u64_be(&at, stamp);
    put_bytes(&at, record);
    ret->len += 8 + record.len;
    return ERR_OK;
}

bool assertion_row_take_value(struct bytes value, uint64_t *stamp, struct bytes *record)
{
    if (!take_u64_be(&value, stamp))
        return false;
    *record = value;
    return true;
}
