#include "storage/size.h"

#include "base/codec.h"
#include "base/must.h"

enum { OFF_CENTRE_DIVISOR = 16 }; /* a middle may be off by this part of the size */

void storage_size_add_cut(struct storage_size *size, struct storage_cut cut)
{
    uint8_t head[5 * sizeof(uint64_t)], *at = head;
    put_u64(&at, cut.bytes);
    put_u64(&at, cut.live);
    put_u64(&at, cut.tombstones);
    put_u64(&at, cut.keys);
    put_u64(&at, cut.key.len);
    must_append(&size->cuts, bytes_from(head, sizeof head));
    must_append(&size->cuts, cut.key);
}

struct storage_cut storage_size_end(const struct storage_size *size)
{
    return (struct storage_cut){
        .bytes = size->bytes, .live = size->live, .tombstones = size->tombstones, .keys = size->keys
    };
}

static bool take_cut(struct bytes *in, struct storage_cut *ret)
{
    uint64_t len;
    return take_u64(in, &ret->bytes) && take_u64(in, &ret->live) &&
           take_u64(in, &ret->tombstones) && take_u64(in, &ret->keys) && take_u64(in, &len) &&
           take_bytes(in, len, &ret->key);
}

static bool find_cut(const struct storage_size *size, struct bytes key, struct storage_cut *ret)
{
    for (struct bytes in = buf_bytes(&size->cuts); take_cut(&in, ret);)
        if (bytes_equal(ret->key, key))
            return true;
    return false;
}

static struct storage_size part_between(const struct storage_size *whole, struct storage_cut from,
                                        struct storage_cut to)
{
    struct storage_size part = { .bytes = to.bytes - from.bytes,
                                 .live = to.live - from.live,
                                 .tombstones = to.tombstones - from.tombstones,
                                 .keys = to.keys - from.keys,
                                 .is_sampled = whole->is_sampled,
                                 .has_unlisted = whole->has_unlisted,
                                 .unknown_ns = whole->unknown_ns };
    uint64_t half = part.bytes / 2, least_off = part.bytes / OFF_CENTRE_DIVISOR;
    struct storage_cut cut;
    for (struct bytes in = buf_bytes(&whole->cuts); take_cut(&in, &cut) && cut.bytes < to.bytes;) {
        if (cut.bytes <= from.bytes)
            continue;
        cut.bytes -= from.bytes;
        cut.live -= from.live;
        cut.tombstones -= from.tombstones;
        cut.keys -= from.keys;
        storage_size_add_cut(&part, cut);
        uint64_t off = cut.bytes > half ? cut.bytes - half : half - cut.bytes;
        if (off < least_off) {
            least_off = off;
            buf_clear(&part.middle);
            must_append(&part.middle, cut.key);
        }
    }
    return part;
}

bool storage_size_split(struct storage_size *size, struct bytes key, struct storage_size *right)
{
    struct storage_cut start = { 0 }, cut, end = storage_size_end(size);
    if (!find_cut(size, key, &cut))
        return false;
    struct storage_size lower = part_between(size, start, cut),
                        upper = part_between(size, cut, end);
    if (lower.middle.len == 0 || upper.middle.len == 0) {
        storage_size_free(&lower);
        storage_size_free(&upper);
        return false;
    }
    storage_size_free(size);
    *size = lower;
    *right = upper;
    return true;
}

void storage_size_free(struct storage_size *size)
{
    buf_free(&size->middle);
    buf_free(&size->cuts);
}
