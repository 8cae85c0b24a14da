/* The applied and the durable index of every region. A crash may set the applied index back to the durable one.
 *
 *   region   applied          durable
 *   1        977 (term 4)     912        queued: the next progress_refresh() reads its durable index again
 *   12       41  (term 2)     41         everything is durable
 *
 * Only the apply thread changes applied indexes; any thread may read them. Durable indexes are read from the engine
 * only after a flush, and only for regions with entries that were not durable before. */
#pragma once

#include "base/map.h"
#include "layout.h"
#include "storage/engine.h"

struct progress;

struct progress_region {
    uint64_t id;
    struct layout_apply_state applied;
    raft_index durable;
    /* The last engine batch that has deleted the region's replica; 0: none. Until this batch is durable, the engine
     * still returns the durable index of the deleted replica. A new replica of the region must not get that index. */
    uint64_t deleted_batch;
    _Atomic uint64_t meta_batch; /* the last one that has changed its meta (saved_metas.c) */
    /* Only for the apply thread (apply.c): the last batch that has changed the region, and the region's position among
     * all regions that this batch has changed. */
    uint64_t batch_id;
    uint32_t batch_position;
    bool queued; /* the region is in the queue of progress_refresh() */
};

/* Reads every region's state from the engine. ERR_CORRUPTION. */
MUST_USE err_t progress_open(struct env *env, const struct engine_ops *ops, struct engine *engine,
                             uint64_t seed, struct progress **ret, struct err *e);
void progress_close(struct progress *progress); /* NULL is allowed */

/* Apply thread only. Returns the region and creates it if necessary. NULL: out of memory. */
struct progress_region *progress_get_or_create(struct progress *progress, uint64_t id);
/* Apply thread only. Call it after engine batch `number` was written: `regions[i]` has now applied `states[i]`.
 * ERR_NOMEM. */
MUST_USE err_t progress_advance(struct progress *progress, uint64_t number,
                                struct progress_region *const *regions,
                                const struct layout_apply_state *states, uint32_t n);

/* Any thread. */
void progress_applied(struct progress *progress, uint64_t id, struct layout_apply_state *ret);
raft_index progress_durable(struct progress *progress, uint64_t id);
/* Returns how many times a durable index has changed, counted over all regions. */
uint64_t progress_durable_changes(struct progress *progress);
/* Reads the durable indexes of at most `max` regions from the engine, but only those that may have changed. One thread
 * at a time. If a shortage prevents a read, the next call repeats it. */
MUST_USE err_t progress_refresh(struct progress *progress, uint32_t max, struct err *e);
/* Appends the ids of all regions as u64, in ascending order. ERR_NOMEM. */
MUST_USE err_t progress_ids(struct progress *progress, struct buf *ret);
