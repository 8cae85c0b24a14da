/* Stands between a store and its engine, so that no part of the store can overlook damage or a hole (damage.h).
 *
 *   guard.ops --> the engine reports damage       `noticed` is called, and the caller gets ERR_UNAVAILABLE
 *             --> the keys are in a hole          the caller gets ERR_DATA_LOSS
 *             --> the last durable batch          is never one whose metas are only in the engine (saved_metas.c)
 *
 * Any thread may call these functions, unless their comment says otherwise. */
#pragma once

#include <stdatomic.h>

#include "holes.h"

struct guard {
    struct engine_ops ops; /* for the store to use */
    const struct engine_ops *inner;
    /* Set before guard_open(). NULL: the engine's ERR_CORRUPTION is passed on. */
    void (*noticed)(struct guard *guard, const struct err *e);

    struct env_lock *lock;     /* for `holes`, `planned` and `has_changed` */
    struct env_lock *flushing; /* lets the APPLY lane flush beside the BULK lane */
    struct buf holes, planned;
    _Atomic bool has_holes;
    bool has_changed; /* since guard_put_holes() */

    /* The first batch that has changed a meta since they were saved; 0: none. It counts only if `saves_metas`. */
    _Atomic uint64_t unsaved;
    _Atomic bool saves_metas;
};

/* Fills `ops`, and reads the holes. Call guard_close() also after an error. */
MUST_USE err_t guard_open(struct guard *guard, struct env *env, const struct engine_ops *inner,
                          struct engine *engine, struct err *e);
void guard_close(struct guard *guard); /* {0} is allowed */

/* ERR_DATA_LOSS: the part overlaps a hole. */
err_t guard_check(struct guard *guard, const struct range_part *part, struct err *e);
/* These change the holes at once. The change is durable with the batch of the next guard_put_holes(). */
void guard_add_hole(struct guard *guard, const struct range_part *part);
void guard_remove_holes(struct guard *guard, const struct range_part *part);
/* Adds a hole at the end of the next batch: a running one has checked its commands already. */
void guard_plan_hole(struct guard *guard, const struct range_part *part);
void guard_copy_holes(struct guard *guard, struct buf *ret);
/* Returns the size of the encoded holes. */
size_t guard_holes_bytes(struct guard *guard);
/* For the thread that writes batches: adds the holes to the batch, if they have changed. */
void guard_put_holes(struct guard *guard, struct engine_batch *batch);
