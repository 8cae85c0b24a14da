/* Arrays on the heap: growth that may fail (must_grow() aborts instead), binary search, and the order of numbers. */
#pragma once

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

/* Makes room for `more` elements after the first `count` of the array `items`, which has room for `cap`, a uint32_t.
 * Changes both if that is too little. False: there is no memory, and nothing has changed. */
#define array_reserve(items, cap, count, more)                                                     \
    array_grow((void **)&(items), &(cap), count, more, sizeof *(items))

static inline bool array_grow(void **array, uint32_t *cap, uint32_t count, uint32_t more,
                              size_t size)
{
    if (more <= *cap - count)
        return true;
    if (more > UINT32_MAX / 2 - count)
        return false;
    uint32_t want =
        *cap == 0 ? 2 : *cap * 2; /* small at first: some arrays exist for each region */
    if (want < count + more)
        want = count + more;
    void *grown = realloc(*array, want * size);
    if (grown == NULL)
        return false;
    *array = grown;
    *cap = want;
    return true;
}

/* Binary search: returns the first index `i` below `count` for which the expression `is_before` is false, or `count`.
 * It must be false for all later ones too: array_search(i, t->count, t->items[i].id < id). */
#define array_search(i, count, is_before)                                                          \
    __extension__({                                                                                \
        size_t low_ = 0, high_ = (count);                                                          \
        while (low_ < high_) {                                                                     \
            const size_t i = low_ + (high_ - low_) / 2;                                            \
            if (is_before)                                                                         \
                low_ = (i) + 1;                                                                    \
            else                                                                                   \
                high_ = (i);                                                                       \
        }                                                                                          \
        low_;                                                                                      \
    })

/* For qsort() and bsearch(): uint64_t in ascending order. They need not be aligned. */
static inline int array_compare_u64(const void *a, const void *b)
{
    uint64_t x, y;
    memcpy(&x, a, sizeof x);
    memcpy(&y, b, sizeof y);
    return (x > y) - (x < y);
}
