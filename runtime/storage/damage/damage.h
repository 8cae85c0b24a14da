/* A store whose files are damaged keeps all rows that can be read, and knows which keys it has lost.
 *
 *   a read, a compaction or a start meets damage --> file DAMAGED --> the node restarts
 *   the start salvages the engine (salvage.c)    --> a new engine with all readable rows, and holes for the others
 *   a snapshot replaces a replica                --> its holes are gone (region/damage.h)
 *
 * 1. A read gives the right rows or an error: ERR_UNAVAILABLE until the restart, then ERR_DATA_LOSS in a hole.
 * 2. A command that reads a key in a hole is not applied, and all its keys become holes. So a replica with holes goes
 *    on with its log, and its other rows stay right.
 * 3. The old files stay until no hole is left. After an accepted loss they stay for good, and those that the new
 *    engine lacks always do (abandoned.h).
 * 4. Only wrong bytes in a data file prove damage. Any other error may pass, so it makes no hole without an order
 *    (doubt.c). Until then reads that fail give ERR_UNAVAILABLE, and so does a storage_open() that fails.
 *
 * Only a store with storage_config.has_other_replicas does this. Any other passes the engine's errors on.
 * docs/internals/decisions/0019-damage-becomes-a-hole.md has the reasons. */
#pragma once

#include "storage/state.h"

/* True if the store has met damage since its start. It should be closed, and opened again. Any thread. */
bool storage_has_met_damage(const struct storage *store);

/* True from a read error until the same read succeeds. `cause` (may be NULL) then gets the error. Any thread. */
bool storage_is_in_doubt(const struct storage *store, struct err *cause);
#define STORAGE_ORDER "SALVAGE_NOW" /* a file in the store's directory */
/* Lets the next start give up what it cannot read. `running`: the store if it is open; it has then met damage. */
MUST_USE err_t storage_order_salvage(struct env *env, const char *dir, struct storage *running,
                                     struct err *e);
/* For a store that is not open: reads its identity, and calls `each` with the saved meta of every replica and the index
 * after which its log begins. Needs no engine. ERR_NOT_FOUND: no metas are saved. */
MUST_USE err_t storage_each_saved_replica(
    struct env *env, const struct storage_config *config, struct storage_ident *ident,
    err_t (*each)(void *user, struct bytes meta, raft_index log_base), void *user, struct err *e);

/* A store that was salvaged so often within a day has a bad disk. At limits.salvages_max it no longer starts. */
enum { STORAGE_BAD_DISK_SALVAGES = 3 };
/* Returns how often the store was salvaged within the last day. `*cause`: the damage of the last time, borrowed. */
unsigned storage_salvages(const struct storage *store, const char **cause);

/* These are for any thread. */

enum storage_loss {
    STORAGE_WHOLE,
    STORAGE_LACKS_KEYS,   /* but the other keys of the range are right */
    STORAGE_LACKS_SYSTEM, /* namespaces, timestamps or rows of the system namespace, also in memory */
};
/* Returns what the range has lost. `e` (may be NULL) gets ERR_DATA_LOSS with one of its holes. */
enum storage_loss storage_loss(struct storage *store, const struct storage_range *range,
                               struct err *e);
/* Returns a rough measure of that loss, by which the replicas of a region can be compared. */
double storage_loss_width(struct storage *store, const struct storage_range *range);
bool storage_has_holes(const struct storage *store);
/* Returns ERR_DATA_LOSS if the command reads or writes in a hole. */
MUST_USE err_t storage_check_command(struct storage *store, uint64_t region,
                                     const struct command *command, struct err *e);
/* Marks the range, because its rows differ from those of other replicas. With the next batch all its keys become a
 * hole. A crash may undo that. */
void storage_distrust(struct storage *store, const struct storage_range *range);
/* Logs and removes the holes of the range, if storage_keep_old_files() succeeds. Until storage_save_holes() a crash
 * undoes that. */
void storage_accept_loss(struct storage *store, const struct storage_range *range);
/* Removes all holes. Call it only if none of them is in a replica. */
void storage_forget_holes(struct storage *store);

/* Makes the present holes durable. Blocks. */
MUST_USE err_t storage_save_holes(struct storage *store, struct err *e);
/* For an ascending scan that has met a hole: appends the key behind it to `next`. False: there is none. */
bool storage_skip_hole(struct storage *store, const struct storage_scan *scan, struct buf *next);
/* Leaves the old files to the operator, because they may have rows that were given up. Blocks. False: that has failed,
 * and was logged. */
bool storage_keep_old_files(struct storage *store);
/* True if the store has had such files since its start. */
bool storage_has_kept_files(const struct storage *store);
/* Between these two calls no old file is deleted. `has_missed_loss`: some store has given up keys that they may have,
 * so the second one keeps them as above. False: that has failed, and they are still held. */
void storage_hold_old_files(struct storage *store);
bool storage_release_old_files(struct storage *store, bool has_missed_loss);
/* Leaves a copy of the raw and versioned rows in these ranges, which must be ascending, to the operator. Blocks. */
MUST_USE err_t storage_keep_rows(struct storage *store, const struct storage_range *ranges,
                                 size_t count, struct err *e);

/* For simulations, which damage it. */
struct engine *storage_engine(struct storage *store);

/* For the entry that was added last: its region has no other voter. Then lost deduplication records count as absent. */
void storage_apply_alone(struct storage_apply *apply);
/* For the entry that was added last: no other store has it, and no earlier run has applied it. If it needs a row that
 * cannot be read, it then has no effect, durably, and its outcome is ERR_UNAVAILABLE. The store does not fail. */
void storage_apply_may_refuse(struct storage_apply *apply);
/* Returns the error for the writes of such an entry. */
err_t storage_refuse_unreadable(const struct storage *store, struct err *e);
/* While the store is in doubt, reads the command's rows from the disk, and returns that error if it cannot. */
MUST_USE err_t storage_check_readable(struct storage *store, uint64_t region,
                                      const struct command *command, struct err *e);
/* The same for all deduplication records of a region, even before any doubt: apply cannot refuse a split or merge. */
MUST_USE err_t storage_check_records(struct storage *store, uint64_t region, struct err *e);
/* After storage_apply_run(): true if a request of the entry was not applied. Its results mean nothing. */
bool storage_apply_has_skipped(const struct storage_apply *apply, uint32_t slot);
