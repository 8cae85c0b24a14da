/* libflotilla in a libuv loop.
 *
 *     struct flotilla_uv *uv;
 *     flotilla_uv_start(loop, db, &uv);
 *     flotilla_uv_submit(uv, &op, done, user, &error);      (done runs in the loop)
 *     ...
 *     flotilla_uv_stop(uv, stopped, NULL);                  (the loop runs until `stopped`; then flotilla_close(db))
 *
 * Only the thread of the loop may call these functions. Pending operations keep the loop alive; an
 * idle handle does not. */
#pragma once

#include <uv.h>

#include "flotilla/client.h"

#ifdef __cplusplus
extern "C" {
#endif

struct flotilla_uv;

/* Lets `loop` do the work of the handle: callers need not call flotilla_process(). Open the handle
 * with `lazy`, because otherwise flotilla_open() blocks the loop. Returns 0, or a libuv error after
 * which nothing has changed. */
FLOTILLA_API int flotilla_uv_start(uv_loop_t *loop, struct flotilla *db, struct flotilla_uv **ret);
/* Like flotilla_submit(). The request is sent in the next iteration of the loop. `done` may submit further
 * operations. */
FLOTILLA_API int flotilla_uv_submit(struct flotilla_uv *uv, const struct flotilla_op *op,
                                    flotilla_done *done, void *user, struct flotilla_error *error);
/* Makes the loop process the handle in its next iteration. Call it after flotilla_submit() or
 * flotilla_queue_submit(). */
FLOTILLA_API void flotilla_uv_wake(struct flotilla_uv *uv);
/* Removes the handle from the loop and frees `uv`; then the loop calls `stopped` (may be NULL). The handle stays open,
 * and its operations stay pending: their `done` callbacks, which flotilla_close() calls, must not use `uv`. Must not be
 * called in a `done` callback. */
FLOTILLA_API void flotilla_uv_stop(struct flotilla_uv *uv, void (*stopped)(void *user), void *user);

#ifdef __cplusplus
}
#endif
