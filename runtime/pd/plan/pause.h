/* A pause of the policies. Until it ends, the PD leader drops their proposals, whichever script has made them:
 *
 *   steps of a directive under way   go on
 *   repairs                          go on, unless `repairs` is set
 *   all others                       are dropped
 *
 * The state of the region decides what a repair is, not the proposal's reason. An administrator's proposals are not
 * affected. The pause is the row !pd|pause, and ends by the cluster's clock. */
#pragma once

#include "base/buf.h"

struct pd;

enum { PD_PAUSE_DAYS_MAX = 30 };

struct pd_pause {
    uint64_t until_ms; /* since 1970 */
    bool repairs;      /* they are paused too */
    char reason[201], by[80];
    bool unsaved;
};

/* Begins a pause of `ms`, which replaces any other; 0 ends it. The change is durable after pd_wait().
 * ERR_INVALID_ARGUMENT: it is too long, or the reason is no short, printable text. ERR_NOT_LEADER. */
MUST_USE err_t pd_pause_set(struct pd *pd, uint64_t ms, bool repairs, struct bytes reason,
                            struct bytes by, struct err *e);
/* Returns the time left; 0: there is no pause, or another store is the PD leader. */
uint64_t pd_pause_left_ms(const struct pd *pd);
/* Returns the last pause, which may have ended. */
const struct pd_pause *pd_pause_get(const struct pd *pd);
