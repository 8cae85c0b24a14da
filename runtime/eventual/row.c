#include "eventual/row.h"

#include "base/codec.h"
#include "base/digest.h"

/* The third field of an encoded row. The numbers must not change. MERGED_*: in a namespace with a merge function. */
enum kind { PUT = 0, DELETE = 1, MERGED_PUT = 2, MERGED_DELETE = 3 };

static enum kind kind_of(const struct eventual_row *row)
{
    if (row->merges)
        return row->deleted ? MERGED_DELETE : MERGED_PUT;
    return row->deleted ? DELETE : PUT;
}

size_t eventual_row_size(const struct eventual_row *row)
{
    if (row->deleted)
        return EVENTUAL_ROW_HEAD;
    /* 8 + 8 + 1: deleted_at, merged_to and the length of `recent` */
    return EVENTUAL_ROW_HEAD + (row->merges ? 8 + 8 + 1 + row->recent.len : 0) + row->value.len;
}

err_t eventual_row_encode(struct buf *ret, const struct eventual_row *row)
{
    size_t len = eventual_row_size(row);
    uint8_t *at = buf_reserve(ret, len);
    if (at == NULL)
        return ERR_NOMEM;
    put_u64_be(&at, row->stamp);
    put_u64_be(&at, row->node);
    put_u8(&at, (uint8_t)kind_of(row));
    if (kind_of(row) == MERGED_PUT) {
        put_u64_be(&at, row->deleted_at);
        put_u64_be(&at, row->merged_to);
        put_u8(&at, (uint8_t)row->recent.len);
        put_bytes(&at, row->recent);
    }
    if (!row->deleted)
        put_bytes(&at, row->value);
    ret->len += len;
    return ERR_OK;
}

bool eventual_recent_take(struct bytes *in, struct eventual_recent *ret)
{
    struct bytes rest = *in;
    uint8_t len;
    if (!take_u64_be(&rest, &ret->stamp) || !take_u64_be(&rest, &ret->node) ||
        !take_u8(&rest, &len) || !take_bytes(&rest, len, &ret->value))
        return false;
    *in = rest;
    return true;
}

/* Reads the fields between the kind and the value of a MERGED_PUT. False: malformed. */
static bool take_merged(struct bytes *in, struct eventual_row *row)
{
    uint8_t len;
    struct eventual_recent recent;
    if (!take_u64_be(in, &row->deleted_at) || !take_u64_be(in, &row->merged_to) ||
        !take_u8(in, &len) || len > EVENTUAL_RECENT_MAX || !take_bytes(in, len, &row->recent) ||
        row->deleted_at >= row->stamp || row->merged_to > row->stamp)
        return false;
    struct bytes rest = row->recent;
    while (eventual_recent_take(&rest, &recent))
        if (recent.stamp <= row->merged_to || recent.stamp > row->stamp)
            return false;
    return rest.len == 0;
}

bool eventual_row_decode_version(uint64_t version, struct bytes value, struct eventual_row *ret)
{
    struct eventual_row row = { .stamp = version };
    uint8_t kind;
    if (version == 0 || !take_u64_be(&value, &row.node) || !take_u8(&value, &kind) ||
        kind > MERGED_DELETE)
        return false;
    row.merges = kind >= MERGED_PUT;
    row.deleted = kind == DELETE || kind == MERGED_DELETE;
    if (kind == MERGED_PUT && !take_merged(&value, &row))
        return false;
    if (kind == MERGED_DELETE)
        row.deleted_at = row.stamp;
    if (row.deleted && value.len > 0)
        return false;
    row.value = value;
    *ret = row;
    return true;
}

bool eventual_row_decode(struct bytes in, struct eventual_row *ret)
{
    uint64_t stamp;
    return take_u64_be(&in, &stamp) && eventual_row_decode_version(stamp, in, ret);
}

/* Returns a hash of all fields but stamp and node. It orders rows that have the same stamp and node. */
static struct digest content_digest(const struct eventual_row *row)
{
    struct digest_state s;
    uint8_t kind = (uint8_t)kind_of(row), stamps[16];
    digest_begin(&s);
    digest_add(&s, bytes_from(&kind, 1));
    if (kind == MERGED_PUT) {
        store_u64_be(stamps, row->deleted_at);
        store_u64_be(stamps + 8, row->merged_to);
        digest_add(&s, bytes_from(stamps, sizeof stamps));
        digest_add(&s, row->recent);
    }
    digest_add(&s, row->value);
    return digest_end(&s);
}

int eventual_row_compare(const struct eventual_row *a, const struct eventual_row *b)
{
    if (a->stamp != b->stamp)
        return a->stamp < b->stamp ? -1 : 1;
    if (a->node != b->node)
        return a->node < b->node ? -1 : 1;
    if (kind_of(a) == kind_of(b) && a->deleted_at == b->deleted_at &&
        a->merged_to == b->merged_to && bytes_equal(a->recent, b->recent) &&
        bytes_equal(a->value, b->value))
        return 0;
    struct digest of_a = content_digest(a), of_b = content_digest(b);
    return memcmp(of_a.bytes, of_b.bytes, sizeof of_a.bytes);
}
