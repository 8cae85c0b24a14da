/* A wrong safe time shows only if a stale read happens to meet it. So both simulators compare it with the truth: no
 * replica lacks an entry that another one has applied, and whose stamp is within its safe time. */
#pragma once

#include "region/region.h"

/* `stores` has NULL for those that are down. ERR_INTERNAL names the replica. */
MUST_USE err_t safe_times_check(struct region_store *const *stores, unsigned count, struct err *e);
