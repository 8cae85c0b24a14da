/* Where the hard rules for rows change inside a namespace. Every node has these boundaries (records/admissions.h),
 * so that it keeps no copy of a value, such as the reply of a call, beside a key that lacks one of the value's rules.
 *
 *   shop    count ... | ('people', 'acme') ... | ('people', 'bob') ...
 *   rules   none      | acme                   | none
 *
 *   packed   for each boundary:   length varint | encoded key | length varint | rule u16, rule u16 ...
 *
 * Only rules with may_hold count. Keys of different namespaces cannot be compared. */
#pragma once

#include "base/buf.h"

struct pd_rules;

/* Beyond this size, the rules of the remaining keys count as unknown. */
enum { PD_BOUNDARIES_BYTES_MAX = 128 << 10 };

struct pd_boundaries { /* {0}: there are none */
    struct buf packed;
    struct pd_boundary {
        struct bytes from, rules;
    } * items;
    size_t count;
};

void pd_boundaries_make(const struct pd_rules *table,
                        struct pd_boundaries *ret); /* `table` may be NULL */
/* Copies `packed`. False: it is malformed. Free `ret` in either case. */
MUST_USE bool pd_boundaries_read(struct bytes packed, struct pd_boundaries *ret);
void pd_boundaries_free(struct pd_boundaries *b);

/* Returns the first key of the namespace, or of the last boundary in it up to `key`. It has the rules of `key`. */
struct bytes pd_boundaries_start(const struct pd_boundaries *b, uint32_t ns, struct bytes key);
/* Returns true if `place` is under all rules of `key`, so that its stores may have the value of that key. */
bool pd_boundaries_allow(const struct pd_boundaries *b, uint32_t ns, struct bytes place,
                         struct bytes key);
/* The same for all keys of [start, end). `end.data` NULL: the range has no end. */
bool pd_boundaries_allow_range(const struct pd_boundaries *b, uint32_t ns, struct bytes place,
                               struct bytes start, struct bytes end);
