/* A set of hidden ranges: their rows are deleted, but the engine may still have them (engine_front.h).
 *
 *   family `default`    [ a .. f )      [ k .. p )        sorted by family and key; no two ranges touch
 *   family `cas`        [ a .. f )
 *
 * Readers on any thread share a set, so it never changes: the writer changes a copy. NULL is the empty set. */
#pragma once

#include <stdatomic.h>

#include "storage/engine.h"

struct hidden_range {
    _Atomic unsigned users; /* sets */
    enum engine_family family;
    struct bytes start, end;
    uint64_t batch; /* the last one that has hidden a part of it */
    uint8_t keys[];
};

struct hidden {
    _Atomic unsigned users;
    struct hidden_range **ranges;
    size_t count, cap;
};

/* Both return a set that the caller releases. A copy is never NULL. */
struct hidden *hidden_copy(const struct hidden *set);
struct hidden *hidden_share(struct hidden *set);
void hidden_release(struct hidden *set);

/* Add and remove the keys in [start, end), which must not be empty. */
void hidden_add(struct hidden *set, enum engine_family family, struct bytes start, struct bytes end,
                uint64_t batch);
void hidden_remove(struct hidden *set, enum engine_family family, struct bytes start,
                   struct bytes end);

/* Returns the first range of the family that ends after `key`. NULL: there is none. */
const struct hidden_range *hidden_after(const struct hidden *set, enum engine_family family,
                                        struct bytes key);
/* Returns the range that has `key`. NULL: the key is not hidden. */
const struct hidden_range *hidden_at(const struct hidden *set, enum engine_family family,
                                     struct bytes key);
/* Calls `each` for the ranges of `set` that `other` does not have. One of the two began as a copy of the other. */
void hidden_each_not_in(const struct hidden *set, const struct hidden *other,
                        void (*each)(void *user, const struct hidden_range *range), void *user);
