/* The split history of a region (split_history.h). */
#include "split_history.h"

#include "base/codec.h"
#include "region/lost_majority.h"

raft_index region_split_history_last(const struct region_split_history *h)
{
    return h->count > 0 ? h->splits[h->count - 1].index : 0;
}

void region_split_history_add(struct region_split_history *h, struct region_split_position split)
{
    if (split.index <= region_split_history_last(h))
        return;
    if (h->count > 0 && h->splits[h->count - 1].term == split.term)
        h->count--;
    else if (h->count == REGION_SPLIT_TERMS)
        memmove(h->splits, h->splits + 1, --h->count * sizeof h->splits[0]);
    h->splits[h->count++] = split;
}

struct bytes region_split_history_encode(const struct region_split_history *h, uint64_t version,
                                         uint8_t out[REGION_SPLIT_HISTORY_BYTES])
{
    uint8_t *at = out;
    if (h->count > 0)
        put_u64(&at, region_recoveries(version));
    for (unsigned i = 0; i < h->count; i++) {
        put_u64(&at, h->splits[i].index);
        put_u64(&at, h->splits[i].term);
    }
    return bytes_from(out, (size_t)(at - out));
}

struct region_split_history region_split_history_decode(struct bytes in, uint64_t version)
{
    const struct region_split_history empty = { 0 };
    struct region_split_history h = { 0 };
    struct region_split_position split;
    uint64_t recoveries;
    if (!take_u64(&in, &recoveries) || recoveries != region_recoveries(version))
        return empty;
    while (in.len > 0) {
        if (!take_u64(&in, &split.index) || !take_u64(&in, &split.term))
            return empty;
        region_split_history_add(&h, split);
    }
    return h;
}
