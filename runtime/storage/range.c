/* Computes in which parts of the engine the rows of a region are (range.h has the picture). */
#include "range.h"

#include <assert.h>

#include "base/codec.h"
#include "base/must.h"
#include "layout.h"

enum { REGION_IDS = 16 }; /* bytes of two region ids */

static void add_part(struct range *range, enum engine_family family, struct bytes start,
                     struct bytes end)
{
    assert(range->count < RANGE_PARTS);
    range->parts[range->count++] = (struct range_part){ family, start, end };
}

err_t range_init(struct range *ret, const struct storage_range *from, struct err *e)
{
    static const struct bytes none = { 0 };
    assert(from->end_unbounded || bytes_compare(from->start, from->end) < 0);
    struct range range = { 0 };
    uint8_t *at = buf_reserve(&range.keys, 2 + from->start.len + from->end.len + REGION_IDS);
    if (at == NULL)
        return err_set(e, ERR_NOMEM, "no memory for a range of keys");
    /* `keys` gets:  't' start | 't' end | region id | region id + 1 */
    put_u8(&at, LAYOUT_TOMBSTONE);
    put_bytes(&at, from->start);
    put_u8(&at, LAYOUT_TOMBSTONE);
    if (!from->end_unbounded)
        put_bytes(&at, from->end);
    struct bytes region_id = bytes_from(at, sizeof from->region);
    put_u64_be(&at, from->region);
    put_u64_be(&at, from->region + 1);

    size_t start_len = 1 + from->start.len;
    struct bytes tombstone_start = bytes_from(range.keys.data, start_len);
    struct bytes tombstone_end = bytes_from(range.keys.data + start_len,
                                            (size_t)(region_id.data - range.keys.data) - start_len);
    struct bytes key_start = bytes_from(tombstone_start.data + 1, tombstone_start.len - 1);
    struct bytes key_end =
        from->end_unbounded ? none : bytes_from(tombstone_end.data + 1, tombstone_end.len - 1);
    /* the first range also has the rows of `meta` before and after the tombstones, and all of family `system` */
    bool has_system_rows = from->start.len == 0;
    add_part(&range, ENGINE_DEFAULT, key_start, key_end);
    add_part(&range, ENGINE_CAS, key_start, key_end);
    if (has_system_rows)
        add_part(&range, ENGINE_META, BYTES(""), tombstone_start);
    range.tombstones = range.count;
    add_part(&range, ENGINE_META, tombstone_start,
             from->end_unbounded ? BYTES(LAYOUT_TOMBSTONES_END) : tombstone_end);
    if (has_system_rows) {
        add_part(&range, ENGINE_META, BYTES(LAYOUT_TOMBSTONES_END), none);
        /* Family `system` has two parts: the row with the bounds of the history (key "\0"), and all other rows, which
         * are valid only with the bounds. storage_delete_range() begins with the last part, so it deletes the bounds
         * after the other rows. */
        struct bytes after_bounds = bytes_from("\0\0", 2);
        add_part(&range, ENGINE_SYSTEM, BYTES(""), after_bounds);
        add_part(&range, ENGINE_SYSTEM, after_bounds, none);
    }
    if (from->region != 0)
        add_part(&range, ENGINE_SESSIONS, region_id,
                 bytes_from(region_id.data + region_id.len, region_id.len));
    layout_history_bound(key_start, &range.history);
    size_t history_start = range.history.len;
    layout_history_bound(key_end, &range.history);
    add_part(&range, ENGINE_HISTORY, bytes_from(range.history.data, history_start),
             from->end_unbounded ? none
                                 : bytes_from(range.history.data + history_start,
                                              range.history.len - history_start));
    *ret = range;
    return ERR_OK;
}

void range_free(struct range *range)
{
    buf_free(&range->keys);
    buf_free(&range->history);
    *range = (struct range){ 0 };
}

bool range_holds(const struct range *range, enum engine_family family, struct bytes key)
{
    for (unsigned i = 0; i < range->count; i++) {
        const struct range_part *part = &range->parts[i];
        if (part->family == family && bytes_compare(key, part->start) >= 0 &&
            (part->end.data == NULL || bytes_compare(key, part->end) < 0))
            return true;
    }
    return false;
}

bool range_part_is_bulk(const struct range_part *part)
{
    if (part->family == ENGINE_META)
        return part->start.len > 0 && part->start.data[0] == LAYOUT_TOMBSTONE;
    return part->family == ENGINE_DEFAULT || part->family == ENGINE_CAS ||
           part->family == ENGINE_HISTORY;
}

void range_of_keys(struct range *ret, uint32_t ns, struct bytes start, struct bytes end)
{
    struct buf from = { 0 }, to = { 0 };
    assert(ns < UINT32_MAX);
    must(layout_key(ns, start, &from));
    must(layout_key(ns + (end.len == 0), end, &to));
    must(range_init(
        ret, &(struct storage_range){ .start = buf_bytes(&from), .end = buf_bytes(&to) }, NULL));
    buf_free(&from);
    buf_free(&to);
}

int storage_key_compare(uint32_t ns, struct bytes key, struct bytes encoded)
{
    uint32_t other;
    if (take_u32_be(&encoded, &other))
        return ns == other ? bytes_compare(key, encoded) : ns < other ? -1 : 1;
    uint8_t head[LAYOUT_KEY_HEAD]; /* `encoded` is shorter than a namespace id */
    store_u32_be(head, ns);
    return bytes_compare(bytes_from(head, sizeof head), encoded);
}

bool storage_range_has(const struct storage_range *range, uint32_t ns, struct bytes key)
{
    return (range->start.len == 0 || storage_key_compare(ns, key, range->start) >= 0) &&
           (range->end_unbounded || storage_key_compare(ns, key, range->end) < 0);
}

bool storage_range_covers(const struct storage_range *range, const struct command *clear)
{
    uint32_t end_ns = clear->namespace_id + (clear->value.len == 0);
    return storage_range_has(range, clear->namespace_id, clear->key) &&
           (range->end_unbounded || storage_key_compare(end_ns, clear->value, range->end) <= 0);
}
