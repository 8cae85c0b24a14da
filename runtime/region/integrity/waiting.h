/* A waiting region has lost all its rows, and has no other voter. Its rows are in the store that the salvage has set
 * aside (storage/waiting.h), which each start tries to open:
 *
 *   old store   replays its log to the end  --rows-->  this store, which has replayed the same entries into holes
 *
 * The rows are the right ones if the region has applied no entry with a later stamp. So a waiting region refuses all
 * that needs a stamp: writes, splits and merges. It gives no snapshot, and neither adds nor removes a member. But a
 * whole learner becomes a voter, and heals it. */
#pragma once

#include "region/region.h"
#include "storage/waiting.h"

struct region;

bool region_waits(const struct region *r);
/* Returns the error for a request to such a region. */
err_t region_waiting_refuse(const struct region *r, struct err *e);
/* During the recovery of either store: commits the logs of the regions whose only voter is here. Returns true if one of
 * them has to apply more now. */
bool region_waiting_commit_logs(struct region_store *rs);
/* After the recovery: gives the waiting regions their rows, if possible. An error is a failure of this store. */
MUST_USE err_t region_waiting_return(struct region_store *rs, struct err *e);
void region_waiting_tick(struct region_store *rs);

/* In store.c. Like region_store_open(), but the regions only apply their logs: none of them campaigns. Stop the result
 * before the loop runs. */
MUST_USE err_t region_store_replay(struct env *env, struct storage *store,
                                   const struct region_config *config, struct region_store **ret,
                                   struct err *e);
