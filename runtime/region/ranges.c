/* The table of key ranges (ranges.h). */
#include "ranges.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/must.h"

/* Returns true if all keys of the range are below `key`. The range's end key is not a part of it. */
static bool ends_before(const struct storage_range *range, struct bytes key)
{
    return !range->end_unbounded && bytes_compare(range->end, key) <= 0;
}

bool region_ranges_overlap(const struct storage_range *a, const struct storage_range *b)
{
    return !ends_before(a, b->start) && !ends_before(b, a->start);
}

size_t region_ranges_first(const struct region_ranges *t, struct bytes start)
{
    return array_search(i, t->count, ends_before(&t->items[i]->keys, start));
}

void region_ranges_free(struct region_ranges *t)
{
    assert(t->count == 0);
    free(t->items);
    *t = (struct region_ranges){ 0 };
}

struct region_range *region_ranges_add(struct region_ranges *t, enum region_range_state state,
                                       const struct storage_range *keys, uint64_t version,
                                       struct region *region)
{
    size_t at = region_ranges_first(t, keys->start);
    if (at < t->count && region_ranges_overlap(&t->items[at]->keys, keys))
        return NULL;
    must_grow(t->items, t->cap, t->count + 1);
    struct region_range *range = must_malloc(sizeof *range);
    *range = (struct region_range){ state, *keys, version, region };
    memmove(t->items + at + 1, t->items + at, (t->count - at) * sizeof(void *));
    t->items[at] = range;
    t->count++;
    return range;
}

void region_ranges_remove(struct region_ranges *t, struct region_range *range)
{
    if (range == NULL)
        return;
    size_t at = region_ranges_first(t, range->keys.start);
    assert(at < t->count && t->items[at] == range);
    t->count--;
    memmove(t->items + at, t->items + at + 1, (t->count - at) * sizeof(void *));
    free(range);
}

void region_ranges_resize(struct region_ranges *t, struct region_range *range,
                          const struct storage_range *keys, uint64_t version)
{
    size_t at = region_ranges_first(t, keys->start);
    assert(at < t->count && t->items[at] == range);
    assert(at + 1 == t->count || !region_ranges_overlap(&t->items[at + 1]->keys, keys));
    range->keys = *keys;
    range->version = version;
}

struct region_range *region_ranges_at(const struct region_ranges *t, uint32_t ns, struct bytes key)
{
    /* searches for the first range that ends after the key */
    size_t at = array_search(i, t->count,
                             !t->items[i]->keys.end_unbounded &&
                                 storage_key_compare(ns, key, t->items[i]->keys.end) >= 0);
    return at < t->count && storage_range_has(&t->items[at]->keys, ns, key) ? t->items[at] : NULL;
}

struct region_range *region_ranges_left(const struct region_ranges *t,
                                        const struct storage_range *keys)
{
    size_t at = region_ranges_first(t, keys->start);
    bool touches = at > 0 && bytes_equal(t->items[at - 1]->keys.end, keys->start);
    return touches ? t->items[at - 1] : NULL;
}

struct region_range *region_ranges_right(const struct region_ranges *t,
                                         const struct storage_range *keys)
{
    size_t at = keys->end_unbounded ? t->count : region_ranges_first(t, keys->end);
    bool touches = at < t->count && bytes_equal(t->items[at]->keys.start, keys->end);
    return touches ? t->items[at] : NULL;
}
