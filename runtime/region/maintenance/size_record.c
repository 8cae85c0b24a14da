#include "region/size_record.h"

#include "base/codec.h"
#include "base/must.h"

enum { FORMAT_PLAIN = 1, FORMAT_LIVE = 2, NUMBERS = 15 };

void region_size_record_encode(const struct region_size_record *record, struct buf *out)
{
    uint8_t head[3 + NUMBERS * sizeof(uint64_t)], *at = head;
    put_u8(&at, record->has_live ? FORMAT_LIVE : FORMAT_PLAIN);
    put_u8(&at, record->measured);
    put_u64_be(&at, record->version);
    put_u64_be(&at, record->index);
    put_u64_be(&at, record->bytes);
    put_u64_be(&at, record->keys);
    put_u64_be(&at, record->new_permille);
    put_u64_be(&at, (uint64_t)record->since.bytes);
    put_u64_be(&at, (uint64_t)record->since.keys);
    put_u64_be(&at, record->since.shifted);
    put_u64_be(&at, record->since.other_bytes);
    put_u64_be(&at, record->since.other_commands);
    if (record->has_live) {
        put_u64_be(&at, record->live);
        put_u64_be(&at, record->tombstones);
        put_u64_be(&at, (uint64_t)record->since.live);
        put_u64_be(&at, (uint64_t)record->since.tombstones);
        put_u64_be(&at, record->since.other_deletes);
        put_u8(&at, record->has_unlisted);
    }
    must_append(out, bytes_from(head, (size_t)(at - head)));
    must_append(out, record->middle);
}

static bool take_amount(struct bytes *in, uint64_t *ret)
{
    return take_u64_be(in, ret) && *ret <= REGION_SIZE_MAX;
}

static bool take_difference(struct bytes *in, int64_t *ret)
{
    uint64_t bits;
    if (!take_u64_be(in, &bits))
        return false;
    *ret = (int64_t)bits;
    return *ret >= -REGION_SIZE_MAX && *ret <= REGION_SIZE_MAX;
}

bool region_size_record_decode(struct bytes in, struct region_size_record *ret)
{
    struct region_size_record r = { 0 };
    uint8_t format, measured, has_unlisted = 0;
    if (!take_u8(&in, &format) || format < FORMAT_PLAIN || format > FORMAT_LIVE ||
        !take_u8(&in, &measured) || measured > 1 || !take_u64_be(&in, &r.version) ||
        !take_u64_be(&in, &r.index) || !take_amount(&in, &r.bytes) || !take_amount(&in, &r.keys) ||
        !take_u64_be(&in, &r.new_permille) || r.new_permille > 1000 ||
        !take_difference(&in, &r.since.bytes) || !take_difference(&in, &r.since.keys) ||
        !take_amount(&in, &r.since.shifted) || !take_amount(&in, &r.since.other_bytes) ||
        !take_amount(&in, &r.since.other_commands))
        return false;
    r.has_live = format == FORMAT_LIVE;
    r.live = r.bytes;
    r.since.live = r.since.bytes;
    if (r.has_live &&
        (!take_amount(&in, &r.live) || !take_amount(&in, &r.tombstones) ||
         !take_difference(&in, &r.since.live) || !take_difference(&in, &r.since.tombstones) ||
         !take_amount(&in, &r.since.other_deletes) || !take_u8(&in, &has_unlisted) ||
         has_unlisted > 1))
        return false;
    r.measured = measured;
    r.has_unlisted = has_unlisted;
    r.middle = in;
    *ret = r;
    return true;
}
