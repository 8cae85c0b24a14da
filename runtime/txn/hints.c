#include "txn/hints.h"

#include <assert.h>

#include "base/crc32c.h"
#include "model/txn_wire.h"
#include "sized.h"

enum { ROW_BYTES_MAX = 96, CHECKSUM_BYTES = 4, HINTS_PER_SAMPLE = 64 };

uint32_t txn_hints_name(uint64_t region, uint64_t term, uint64_t index)
{
    uint8_t name[24];
    store_u64(name, region);
    store_u64(name + 8, term);
    store_u64(name + 16, index);
    return crc32c(0, bytes_from(name, sizeof name));
}

static uint32_t checksum_of(const struct txn_hints *h, uint32_t position, struct bytes key,
                            struct bytes row)
{
    return crc32c(crc32c(h->name + position, key), row);
}

static void put_head(struct buf *out, struct txn_row row)
{
    row.value = BYTES("");
    txn_row_encode(&row, out);
}

static void put_row(struct buf *out, const struct txn_row *row)
{
    txn_put_number(out, row->version);
    if (row->version == 0)
        return;
    txn_put_number(out, row->value.len);
    put_head(out, *row);
}

static bool take_row(struct bytes in, struct txn_row *ret)
{
    uint64_t version, len;
    *ret = (struct txn_row){ 0 };
    if (!take_varint(&in, &version))
        return false;
    if (version == 0)
        return in.len == 0;
    if (!take_varint(&in, &len) || len > TXN_VALUE_MAX || !txn_row_decode(version, in, ret) ||
        ret->value.len > 0 || ret->lock.attempt != 0 || (len > 0 && !ret->live))
        return false;
    if (len > 0)
        ret->value = (struct bytes){ .len = len };
    return true;
}

/* A locked row was written a moment ago, so it is in memory. A change of a row with history needs its value. */
static bool is_worth_a_hint(const struct txn_row *row)
{
    return row != NULL && row->lock.attempt == 0 && row->committed == 0 &&
           row->value.len <= TXN_VALUE_MAX;
}

/* False: the hint is too large, and `out` ends with a part of it. */
static bool put_hint(const struct txn_hints *h, struct bytes key, const struct txn_row *row)
{
    struct buf *out = h->out;
    memset(must_have(buf_reserve(out, h->omitted + 1)), 0, h->omitted + 1);
    out->len += h->omitted + 1;
    size_t start = out->len;
    put_row(out, row);
    size_t len = out->len - start;
    if (len > ROW_BYTES_MAX || out->len + CHECKSUM_BYTES > h->out_max)
        return false;
    uint8_t checksum[CHECKSUM_BYTES];
    out->data[start - 1] = (uint8_t)len;
    store_u32(checksum, checksum_of(h, h->given, key, bytes_from(out->data + start, len)));
    must_append(out, bytes_from(checksum, sizeof checksum));
    return true;
}

void txn_hints_give(struct txn_hints *h, struct bytes key, const struct txn_row *row)
{
    if (h->out == NULL)
        return;
    size_t len = h->out->len;
    h->given++;
    if (is_worth_a_hint(row) && len + h->omitted < h->out_max && put_hint(h, key, row)) {
        h->omitted = 0;
        return;
    }
    h->out->len = len;
    h->omitted++;
}

bool txn_hints_take(struct txn_hints *h, struct bytes key, struct txn_row *ret)
{
    uint8_t len;
    uint32_t checksum;
    struct bytes row;
    h->taken++;
    if (!take_u8(&h->in, &len) || len == 0)
        return false;
    if (take_bytes(&h->in, len, &row) && take_u32(&h->in, &checksum) &&
        checksum == checksum_of(h, h->taken, key, row) && take_row(row, ret)) {
        h->is_sample = checksum % HINTS_PER_SAMPLE == 0;
        return true;
    }
    h->counts.refused++;
    h->in.len = 0;
    return false;
}

/* It compares the rows as they are stored, so it also notices a mistake in the encoding of hints. */
bool txn_hints_check(struct txn_hints *h, const struct txn_row *hint, const struct txn_row *own,
                     struct buf *scratch)
{
    assert(scratch->len == 0);
    put_head(scratch, *hint);
    size_t len = scratch->len;
    if (own != NULL)
        put_head(scratch, *own);
    bool agrees =
        own != NULL && hint->version == own->version && hint->value.len == own->value.len &&
        (own->version == 0 || bytes_equal(bytes_from(scratch->data, len),
                                          bytes_from(scratch->data + len, scratch->len - len)));
    buf_clear(scratch);
    if (!agrees) {
        h->counts.wrong++;
        h->in.len = 0;
    }
    return agrees;
}
