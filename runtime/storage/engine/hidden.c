#include "hidden.h"

#include <assert.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/codec.h"
#include "base/must.h"

static struct hidden_range *range_new(enum engine_family family, struct bytes start,
                                      struct bytes end, uint64_t batch)
{
    struct hidden_range *range = must_malloc(sizeof *range + start.len + end.len);
    uint8_t *at = range->keys;
    *range = (struct hidden_range){ .users = 1,
                                    .family = family,
                                    .start = bytes_from(at, start.len),
                                    .end = bytes_from(at + start.len, end.len),
                                    .batch = batch };
    put_bytes(&at, start);
    put_bytes(&at, end);
    return range;
}

static void range_release(struct hidden_range *range)
{
    if (--range->users == 0)
        free(range);
}

struct hidden *hidden_copy(const struct hidden *set)
{
    struct hidden *copy = must_malloc(sizeof *copy);
    *copy = (struct hidden){ .users = 1, .count = set != NULL ? set->count : 0 };
    must_grow(copy->ranges, copy->cap, copy->count + 1);
    for (size_t i = 0; set != NULL && i < set->count; i++) {
        copy->ranges[i] = set->ranges[i];
        copy->ranges[i]->users++;
    }
    return copy;
}

struct hidden *hidden_share(struct hidden *set)
{
    if (set != NULL)
        set->users++;
    return set;
}

void hidden_release(struct hidden *set)
{
    if (set == NULL || --set->users > 0)
        return;
    for (size_t i = 0; i < set->count; i++)
        range_release(set->ranges[i]);
    free(set->ranges);
    free(set);
}

/* ---- Searches ---- */

static bool ends_after(const struct hidden_range *range, enum engine_family family,
                       struct bytes key)
{
    return range->family != family ? range->family > family : bytes_compare(range->end, key) > 0;
}

static size_t index_after(const struct hidden *set, enum engine_family family, struct bytes key)
{
    return array_search(i, set->count, !ends_after(set->ranges[i], family, key));
}

/* Returns range `i` if it exists and belongs to the family. */
static const struct hidden_range *range_of(const struct hidden *set, size_t i,
                                           enum engine_family family)
{
    return i < set->count && set->ranges[i]->family == family ? set->ranges[i] : NULL;
}

const struct hidden_range *hidden_after(const struct hidden *set, enum engine_family family,
                                        struct bytes key)
{
    return set != NULL ? range_of(set, index_after(set, family, key), family) : NULL;
}

const struct hidden_range *hidden_at(const struct hidden *set, enum engine_family family,
                                     struct bytes key)
{
    const struct hidden_range *range = hidden_after(set, family, key);
    return range != NULL && bytes_compare(range->start, key) <= 0 ? range : NULL;
}

void hidden_each_not_in(const struct hidden *set, const struct hidden *other,
                        void (*each)(void *user, const struct hidden_range *range), void *user)
{
    size_t k = 0, other_count = other != NULL ? other->count : 0;
    for (size_t i = 0; set != NULL && i < set->count; i++) {
        const struct hidden_range *range = set->ranges[i];
        while (k < other_count && other->ranges[k] != range &&
               !ends_after(other->ranges[k], range->family, range->end))
            k++;
        if (k < other_count && other->ranges[k] == range)
            k++;
        else
            each(user, range);
    }
}

/* ---- Changes ---- */

/* Replaces the ranges from index `first` up to `end` by `count` others. */
static void replace(struct hidden *set, size_t first, size_t end, struct hidden_range *const *by,
                    size_t count)
{
    assert(set->users == 1);
    for (size_t i = first; i < end; i++)
        range_release(set->ranges[i]);
    must_grow(set->ranges, set->cap, set->count + count);
    memmove(set->ranges + first + count, set->ranges + end,
            (set->count - end) * sizeof *set->ranges);
    memcpy(set->ranges + first, by, count * sizeof *set->ranges);
    set->count = set->count - (end - first) + count;
}

void hidden_add(struct hidden *set, enum engine_family family, struct bytes start, struct bytes end,
                uint64_t batch)
{
    size_t first = index_after(set, family, start);
    const struct hidden_range *r = first > 0 ? range_of(set, first - 1, family) : NULL;
    first -= r != NULL && bytes_equal(r->end, start);
    size_t i = first;
    for (; (r = range_of(set, i, family)) != NULL && bytes_compare(r->start, end) <= 0; i++) {
        start = bytes_compare(r->start, start) < 0 ? r->start : start;
        end = bytes_compare(r->end, end) > 0 ? r->end : end;
    }
    struct hidden_range *all = range_new(family, start, end, batch);
    replace(set, first, i, &all, 1);
}

void hidden_remove(struct hidden *set, enum engine_family family, struct bytes start,
                   struct bytes end)
{
    struct hidden_range *left[2] = { 0 };
    size_t first = index_after(set, family, start), i = first, count = 0;
    for (const struct hidden_range *r;
         (r = range_of(set, i, family)) != NULL && bytes_compare(r->start, end) < 0; i++) {
        if (i == first && bytes_compare(r->start, start) < 0)
            left[count++] = range_new(family, r->start, start, r->batch);
        if (bytes_compare(r->end, end) > 0) /* only the last one */
            left[count++] = range_new(family, end, r->end, r->batch);
    }
    replace(set, first, i, left, count);
}
