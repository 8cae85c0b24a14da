/* A key, or a range of keys, that a call reads. */
#pragma once

#include "base/codec.h"

struct txn_span {
    struct bytes start, end; /* `end` is exclusive; data NULL: the range has none */
    bool is_key;             /* only `start` */
    bool is_whole;           /* with its timer */
    bool down;
    bool goes_on;     /* a page: the draft has the rows before it */
    uint32_t limit;   /* of rows with a value; 0: none */
    uint32_t bytes;   /* a scan ends with the row at which keys and values reach this; 0: never */
    uint64_t expires; /* of the key, if the call has asked for that; else 0 */
    uint64_t stamp;   /* of a read: the span was so at this stamp */
};

static inline bool txn_span_has(const struct txn_span *s, struct bytes key)
{
    if (s->is_key)
        return bytes_equal(key, s->start);
    return bytes_compare(key, s->start) >= 0 &&
           (s->end.data == NULL || bytes_compare(key, s->end) < 0);
}

/* True if the range `s` ends no later than the range `outer`. */
static inline bool txn_span_ends_within(const struct txn_span *s, const struct txn_span *outer)
{
    return outer->end.data == NULL ||
           (s->end.data != NULL && bytes_compare(s->end, outer->end) <= 0);
}

static inline bool txn_span_contains(const struct txn_span *outer, const struct txn_span *s)
{
    return txn_span_has(outer, s->start) &&
           (s->is_key || (!outer->is_key && txn_span_ends_within(s, outer)));
}

/* Returns a copy whose keys are in `room`, which has as many bytes as both. */
static inline struct txn_span txn_span_copy(const struct txn_span *s, uint8_t *room)
{
    struct txn_span copy = *s;
    copy.start.data = room;
    put_bytes(&room, s->start);
    copy.end.data = s->end.data != NULL ? room : NULL;
    put_bytes(&room, s->end);
    return copy;
}
