/* Where the regions of a namespace with buckets may be split, and how one stays in place for a merge. */
#pragma once

#include "storage/store.h"

struct pd;

/* Moves a split key to the start of a bucket, if its namespace `ns` has buckets. A region that has only one bucket is
 * split inside it. The rows of an assertion, and keys for which a shard function returns the same text, must stay in
 * one region, and they lie anywhere in their slot. Other hash namespaces have no such rows, and are split at the key.
 * Without slots, assertions are split between late slots (model/late_slots.h). Keys with a shard function are split at
 * the key if a rule with `split_key` names their namespace.
 * `has_key` says whether a key is in the region that begins at `region_start`. */
void pd_align_split(struct pd *pd, const struct storage_namespace *ns, struct bytes region_start,
                    struct buf *key,
                    bool (*has_key)(void *user, struct bytes region_start, struct bytes key),
                    void *user);
/* Returns the slots of a namespace; none if it is not known. Looks at all namespaces. */
struct slots pd_namespace_slots(struct pd *pd, uint32_t id);
/* Gives a region the cooldown of an administrator's move, so that it stays while its neighbour is aligned with it. */
void pd_align_hold(struct pd *pd, uint64_t region_id);
