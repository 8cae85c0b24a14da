/* A store whose engine is lost has the only voter of some regions. It heals the others, and these wait for their files.
 *
 *   the salvage      db/waiting gets the old engine, and a copy of the log: it is the whole store of that moment
 *   each start       tries to open that store, and takes the rows of the waiting regions (region/waiting.h)
 *   its files change the running store restarts for that
 *   no region waits  it becomes db/abandoned-ID, or db/kept-ID after an accepted loss
 *
 * The copy has the logs of all regions, because a waiting one may come from a split that the old engine lacks. So the
 * running store keeps no entry for it. Nothing in db/waiting is deleted, except by the engine that opens there. */
#pragma once

#include "storage/state.h"

#define STORAGE_WAITING "waiting" /* in db/ */

/* Like storage_order_salvage() for a store that is not open, but counts only if its engine does not open at all. */
MUST_USE err_t storage_order_waiting(struct env *env, const char *dir, struct err *e);

/* Returns the path of that directory, borrowed; NULL: there is none. Loop thread. */
const char *storage_waiting_path(const struct storage *store);
/* True if there is one, and the range has lost all its keys. */
bool storage_range_waits(struct storage *store, const struct storage_range *range);
/* Opens the store in it, which salvages nothing. End it with storage_abandon(). */
MUST_USE err_t storage_open_waiting(struct storage *store, struct storage **ret, struct err *e);
/* Replaces the holes of the range by the rows of `old`, durably. `hlc`: their applied stamp. Nothing else may write
 * meanwhile. After an error the holes are still there, unless storage_health() fails. */
MUST_USE err_t storage_take_back(struct storage *store, struct storage *old,
                                 const struct storage_range *range, uint64_t hlc, struct err *e);
/* Call it once `old` is closed, if a region still waits. A later change of the files counts as
 * storage_has_met_damage(). */
void storage_watch_waiting(struct storage *store, const struct err *cause);
/* True if the store is in doubt, or a region waits. `cause` (may be NULL) then gets the reason. Loop thread. */
bool storage_lacks_file(const struct storage *store, struct err *cause);
/* Leaves the directory to the operator. Blocks. A failure changes nothing. */
void storage_end_waiting(struct storage *store);
