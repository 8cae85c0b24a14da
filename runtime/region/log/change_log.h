/* The rows that this store has applied lately, for `flotilla backup follow`. They are in memory only, and only while
 * somebody asks for them.
 *
 *   apply --changes (backup/change.h)--> | chunk | chunk | chunk |   all regions together, in the order of apply
 *                                        ^ the oldest is dropped at the limit
 *
 * A reader names keys and stamps, not regions and indexes. So splits, merges and moves need no history: a replica only
 * knows from which stamp on the log has all its rows, and up to which stamp it has applied all (safe_time.h). */
#pragma once

#include "region/region.h"

/* Keeps up to `bytes_max` of changes for the next hour, and has the voters advance their safe times. */
void region_change_log_keep(struct region_store *rs, uint64_t bytes_max);

/* What the log has of the changes of a region between two stamps. The numbers are sent. */
enum region_changes_state {
    REGION_CHANGES_WHOLE = 1,
    REGION_CHANGES_LATE = 2, /* this replica cannot tell yet that it has applied all */
    REGION_CHANGES_LOST = 3, /* some were dropped, or never kept */
};
struct region_changes_span {
    uint64_t region, recoveries; /* region_recoveries() */
    struct storage_range keys;
    enum region_changes_state state;
};
/* Calls `each` for all regions of this store, in the order of their keys. The changes that are meant have a stamp above
 * `from`, up to `to`. */
void region_change_log_survey(struct region_store *rs, uint64_t from, uint64_t to,
                              void (*each)(void *user, const struct region_changes_span *span),
                              void *user);

/* A part of the log, by the offsets of its bytes. */
struct region_changes_cursor {
    uint64_t log; /* no other log has this id, also after a restart */
    uint64_t position, end;
};
/* Returns the part that has all changes above `from`. It is whole for the regions for which a survey says so now. */
struct region_changes_cursor region_change_log_cursor(struct region_store *rs, uint64_t from);
/* Sets `ret` to some changes from cursor->position on, which the caller advances. They are valid until the next turn.
 * False: they were dropped, or the cursor is of another log. */
MUST_USE bool region_change_log_read(struct region_store *rs,
                                     const struct region_changes_cursor *cursor, struct bytes *ret);

/* ---- Private to region/ ---- */

struct region_change_log {
    uint64_t id;          /* 0: nothing is kept */
    uint64_t until;       /* env_now() when it ends */
    uint64_t dropped_hlc; /* no change that was dropped has a greater stamp */
    uint64_t end;         /* offset of the next change */
    uint64_t bytes, bytes_max;
    struct list chunks;
    struct buf batch; /* the changes of the engine batch that is being applied */
    bool has_batch;
};
/* Call them before and after a batch is applied. `newest`: the greatest stamp of its entries. */
void region_change_log_begin_batch(struct region_store *rs);
void region_change_log_end_batch(struct region_store *rs, uint64_t newest);
void region_change_log_tick(struct region_store *rs);
void region_change_log_close(struct region_store *rs);
