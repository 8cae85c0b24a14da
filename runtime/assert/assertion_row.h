/* The rows of an assertion in its namespace.
 *
 *   versioned   slot | 'a' | id                               ->  stamp u64 | record       the assertion
 *   raw         slot | 's' | subject | 0 | ~stamp u64 | id    ->  nothing                  newest first
 *   raw         slot | 'p' | predicate | 0 | ~stamp u64 | id  ->  nothing                  newest first
 *
 * Numbers are big-endian. The slot (model/slots.h) is a part of a bucket (in requests: a shard). It depends on the
 * subject or, if the namespace has a shard function, on the text that the function returns. All rows of an assertion
 * are in one slot, so one region has them, and one log entry writes them. A 0 byte ends the subject or predicate,
 * which cannot contain one. So a search for "a" does not find "a:b". The id distinguishes rows with equal stamps.
 * A `place` is the number of a slot, or the result of late_slots_place().
 *
 * An assertion exists if it has a versioned row, which is never replaced. The raw rows are indexes. An index row is
 * valid only if it has the same stamp as the versioned row: if an assertion is submitted twice at the same time, both
 * requests write index rows, but only one of the two stamps is in the versioned row. */
#pragma once

#include "assert/assertion.h"
#include "model/mode.h"

enum { ASSERTION_BUCKETS_MAX = MODE_ASSERTION_SLOTS_MAX };
enum assertion_index { ASSERTION_BY_SUBJECT, ASSERTION_BY_PREDICATE, ASSERTION_INDEXES };
/* bytes of the longest row key */
enum {
    ASSERTION_ROW_KEY_MAX =
        SLOTS_NUMBER_SIZE + 2 + ASSERTION_SUBJECT_MAX + 1 + 8 + ASSERTION_ID_SIZE
};

struct assertion_row_key {
    uint8_t data[ASSERTION_ROW_KEY_MAX];
    size_t len;
};
/* Makes the key of the assertion's versioned row. */
void assertion_row_key(uint32_t place, const struct assertion_id *id,
                       struct assertion_row_key *ret);
/* Reads the place and the id from the key of an assertion's versioned row. False: it is not such a key. */
bool assertion_row_take_key(struct bytes key, uint32_t *place, struct assertion_id *id);
/* Makes the key of an index row. `a` must be a valid assertion. */
void assertion_row_index(enum assertion_index index, uint32_t place, const struct assertion *a,
                         uint64_t stamp, const struct assertion_id *id,
                         struct assertion_row_key *ret);
/* Makes the prefix of all index rows of a subject or predicate. */
void assertion_row_prefix(enum assertion_index index, uint32_t place, struct bytes text,
                          struct assertion_row_key *ret);
/* Reads the stamp and the id from the end of an index row's key. False: it is not such a key. */
bool assertion_row_take_index_key(enum assertion_index index, struct bytes key, uint64_t *stamp,
                                  struct assertion_id *id);
/* Appends `stamp` to `prefix`, and so makes it the start key of a scan for rows with this stamp or a lower one. The
 * rows of a prefix are ordered from the highest stamp to the lowest. */
void assertion_row_append_stamp(uint64_t stamp, struct assertion_row_key *prefix);

/* Appends the value of an assertion's versioned row. ERR_NOMEM. */
MUST_USE err_t assertion_row_value(uint64_t stamp, struct bytes record, struct buf *ret);
/* Reads the value of an assertion's versioned row. False: it is too short for a stamp. */
bool assertion_row_take_value(struct bytes value, uint64_t *stamp, struct bytes *record);
