#include "entries.h"

#include "base/must.h"

/* Returns the first part of a key, ('TABLE.INDEX'), if it is an entry; else nothing. */
static struct bytes index_of(struct bytes key)
{
    const uint8_t *end = key.len > 2 && key.data[0] == 0xb0 ? memchr(key.data, 0, key.len) : NULL;
    size_t len = end != NULL ? (size_t)(end - key.data) + 2 : 0;
    bool is_entry = len > 4 && len < key.len && end[1] == 1 && key.data[1] != '.' &&
                    memchr(key.data, '.', len) != NULL &&
                    bytes_compare(bytes_from(end + 2, key.len - len), BYTES("\xff")) <= 0;
    return bytes_from(key.data, is_entry ? len : 0);
}

bool txn_is_entry(struct bytes key)
{
    return index_of(key).len > 0;
}

bool txn_make_stand_in(struct bytes home, struct bytes region_start, uint64_t number,
                       struct buf *ret)
{
    uint8_t tail[2 + sizeof number] = { 0 }; /* before the end of a part of a key, which is 00 01 */
    if (!txn_is_entry(home))
        return false;
    store_u64(tail + 2, number);
    must_append(ret, txn_first_listed(home, region_start));
    must_append(ret, bytes_from(tail, sizeof tail));
    return ret->len <= KEYS_LEN_MAX && bytes_compare(buf_bytes(ret), home) < 0;
}

struct bytes txn_first_listed(struct bytes key, struct bytes start)
{
    struct bytes index = index_of(key);
    if (index.len == 0)
        return key;
    return bytes_starts_with(start, index) && bytes_compare(start, key) <= 0 ? start : index;
}

struct bytes txn_last_listed(struct bytes key, struct bytes end, uint8_t room[KEYS_LEN_MAX])
{
    struct bytes index = index_of(key);
    if (index.len == 0)
        return key;
    if (!bytes_starts_with(end, index) || bytes_compare(end, key) <= 0) {
        memcpy(room, index.data, index.len);
        room[index.len] = UINT8_MAX;
        return bytes_from(room, index.len + 1);
    }
    /* if possible below the next region, which may be out of reach */
    struct bytes below = keys_before(end, room);
    below.len = below.len < end.len ? below.len : end.len;
    return bytes_compare(below, key) >= 0 ? below : end;
}
