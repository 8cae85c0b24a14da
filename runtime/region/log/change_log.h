/* Decides how long the store keeps its changes for `flotilla backup follow` (storage/changes.h), and says which it has.
 *
 * A reader names keys and stamps, not regions and indexes. So splits and merges need no history: the store only knows
 * from which stamp on it has all changes of a key, and up to which stamp its replica has applied all (safe_time.h). */
#pragma once

#include "region/region.h"
#include "storage/changes.h"

/* Keeps changes for the next hour, and has the voters advance their safe times. */
void region_change_log_keep(struct region_store *rs);
/* Keeps the changes above this stamp for the registered repositories. 0: there is none. */
void region_change_log_keep_after(struct region_store *rs, uint64_t stamp);
uint64_t region_change_log_kept_after(const struct region_store *rs);
/* Keeps the changes above this stamp for a few seconds, because a store learns of a new chain only with a later
 * heartbeat. It replaces an earlier hold, so a follower that retries cannot make changes pile up. */
void region_change_log_hold(struct region_store *rs, uint64_t stamp);

/* What the store has of the changes of some keys between two stamps. The numbers are sent. */
enum region_changes_state {
    REGION_CHANGES_WHOLE = 1,
    REGION_CHANGES_LATE = 2, /* this replica cannot tell yet that it has applied all */
    REGION_CHANGES_LOST = 3, /* some were dropped, or never kept */
};
struct region_changes_span {
    uint64_t region, recoveries; /* region_recoveries(); both 0: the replica has left */
    struct storage_range keys;   /* valid only during the callback */
    uint64_t since, until;       /* the stamps that the state is about */
    enum region_changes_state state;
};
/* Calls `each` for the keys of all replicas in ascending order, with the stamps above `from`, up to `to`. Calls
 * `each_part` for keys of which the store has the changes of only some of these stamps. */
void region_change_log_survey(struct region_store *rs, uint64_t from, uint64_t to,
                              void (*each)(void *user, const struct region_changes_span *span),
                              void (*each_part)(void *user, const struct region_changes_span *span),
                              void *user);

/* ---- Private to region/ ---- */

struct region;

struct region_change_log {
    uint64_t until;       /* env_now() up to which changes are kept without a repository */
    uint64_t keep_after;  /* region_change_log_keep_after() */
    uint64_t room_bytes;  /* as in struct storage_changes_policy */
    uint64_t share_bytes; /* the default limit. Both are UINT64_MAX until the disk is measured */
    uint64_t dropped_bytes, next_warning; /* as of the last warning; env_now() */
    uint64_t held_after, held_until;      /* region_change_log_hold(); env_now() */
    struct env_job job;
    bool is_syncing;
};
void region_change_log_open(struct region_store *rs);
/* Starts a sync of the change log, if one is due. */
void region_change_log_sync(struct region_store *rs);
/* Every second. `room_bytes`: that the disk can spare for it. */
void region_change_log_tick(struct region_store *rs, uint64_t room_bytes);
/* Notes that the store keeps the changes that the replica has applied to these keys, although it gives them up. */
void region_change_log_leave(struct region *r, const struct storage_range *keys);
