#include "index.h"

#include "base/codec.h"
#include "base/must.h"

enum { EXTENT_BYTES = 20 };

void backup_index_note(struct backup_index_entry *entry, struct backup_extent block)
{
    uint8_t count = entry->count;
    if (count == BACKUP_EXTENTS_MAX || (count > 0 && entry->extents[count - 1].end >= block.offset))
        entry->extents[count - 1].end = block.end;
    else
        entry->extents[entry->count++] = block;
}

void backup_index_put(struct buf *ret, const struct digest *head,
                      const struct backup_index_entry *entries, size_t count)
{
    must_append(ret, bytes_from(head->bytes, sizeof head->bytes));
    for (const struct backup_index_entry *entry = entries; entry < entries + count; entry++) {
        uint8_t room[BACKUP_SUM_SIZE + 1 + BACKUP_EXTENTS_MAX * EXTENT_BYTES], *at = room;
        put_u64(&at, entry->sum.parts[0]);
        put_u64(&at, entry->sum.parts[1]);
        put_u8(&at, entry->count);
        for (size_t i = 0; i < entry->count; i++) {
            put_u64(&at, entry->extents[i].offset);
            put_u64(&at, entry->extents[i].end);
            put_u32(&at, entry->extents[i].number);
        }
        must_append(ret, bytes_from(room, (size_t)(at - room)));
    }
}

static bool take_entry(struct bytes *in, uint64_t end, struct backup_index_entry *ret)
{
    if (!take_u64(in, &ret->sum.parts[0]) || !take_u64(in, &ret->sum.parts[1]) ||
        !take_u8(in, &ret->count) || ret->count > BACKUP_EXTENTS_MAX)
        return false;
    uint64_t reached = 0;
    for (struct backup_extent *x = ret->extents; x < ret->extents + ret->count; x++) {
        if (!take_u64(in, &x->offset) || !take_u64(in, &x->end) || !take_u32(in, &x->number) ||
            x->offset <= reached || x->end <= x->offset || x->end > end)
            return false;
        reached = x->end;
    }
    return true;
}

static bool take_head(struct bytes *in, const struct digest *head)
{
    struct bytes digest;
    return take_bytes(in, sizeof head->bytes, &digest) &&
           memcmp(digest.data, head->bytes, sizeof head->bytes) == 0;
}

bool backup_index_find(struct bytes in, const struct digest *head, size_t count, size_t wanted,
                       uint64_t end, struct backup_index_entry *ret)
{
    struct backup_index_entry found = { 0 }, other;
    bool sound = take_head(&in, head);
    for (size_t i = 0; sound && i < count; i++)
        sound = take_entry(&in, end, i == wanted ? &found : &other);
    if (!sound || in.len > 0)
        return false;
    *ret = found;
    return true;
}

static bool has_same_extents(const struct backup_index_entry *a, const struct backup_index_entry *b)
{
    bool same = a->count == b->count;
    for (size_t i = 0; same && i < a->count; i++)
        same = a->extents[i].offset == b->extents[i].offset &&
               a->extents[i].end == b->extents[i].end &&
               a->extents[i].number == b->extents[i].number;
    return same;
}

bool backup_index_equals(struct bytes in, const struct digest *head,
                         const struct backup_index_entry *entries, size_t count, bool with_sums)
{
    struct backup_index_entry stored;
    bool same = take_head(&in, head);
    for (size_t i = 0; same && i < count; i++)
        same = take_entry(&in, UINT64_MAX, &stored) && has_same_extents(&stored, &entries[i]) &&
               (!with_sums || memcmp(&stored.sum, &entries[i].sum, sizeof stored.sum) == 0);
    return same && in.len == 0;
}
