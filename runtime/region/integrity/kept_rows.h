/* Rows that a replica keeps as of one log index, because a store wants them confirmed (confirm.h).
 *
 *   waiting --index applied--> kept --ASK--> being read --> summed, or unreadable
 *
 * Later entries of the region are not applied in the same engine batch as that index (apply.c). The rows stay until
 * RELEASE, or until the asker has been silent for a while. They outlive a split, a merge and the replica itself. */
#pragma once

#include "base/map.h"
#include "region/confirm.h"
#include "region/message.h"
#include "storage/rows.h"

/* Which rows are summed: raft.hint of KEEP and ASK. The numbers are sent. */
enum region_rows_kind {
    REGION_ROWS_ALL = 0,    /* those of a snapshot, without the history */
    REGION_ROWS_BACKUP = 1, /* those of a backup */
};

/* raft.hint of SUM. The numbers are sent. */
enum region_sum_state {
    REGION_SUM_WORKING = 0, /* the message has the rows read so far, and the applied index */
    REGION_SUM_DONE = 1,
    REGION_SUM_MISSED = 2, /* the replica has applied later entries */
    REGION_SUM_NONE = 3,   /* there is no replica, or its rows cannot be read */
};

/* Until its verdict an asker repeats KEEP with this period. Rows are dropped after four periods without a message. */
enum { REGION_KEEP_AGAIN_S = 10 };

/* A replica as it was at an index. A verdict concerns no later replica, and no other range. */
struct region_replica_at {
    uint64_t region, serial, version;
    raft_index index;
};

/* All confirmations that a store takes part in. */
struct region_confirmations {
    struct map asking;   /* id -> struct region_confirmation */
    struct map kept;     /* id -> struct region_kept_rows */
    struct list all;     /* the same rows */
    struct list waiting; /* those whose index is not applied yet */
};

/* ---- kept_rows.c -------------------------------------------------------------------------- */

/* Handles KEEP, ASK, OUTVOTED or RELEASE. */
void region_kept_rows_receive(struct region_store *rs, uint64_t store,
                              const struct region_message *m);
/* Called when the region has applied its compare.index, and the engine has no later entry of it. */
void region_kept_rows_reached(struct region *r);
/* Hands out an export of the rows that `r` keeps under this id, once, and their newest stamp. NULL: there is none,
 * or the region's epoch has changed since. */
struct storage_export *region_kept_rows_take(struct region *r, uint64_t id, raft_index index,
                                             uint64_t *hlc);
void region_kept_rows_tick(struct region_store *rs); /* every second */
void region_kept_rows_close(struct region_store *rs);

/* ---- confirm.c ---------------------------------------------------------------------------- */

struct region_confirm_order {
    uint64_t id; /* random */
    enum region_rows_kind kind;
    raft_index index;
    raft_id without; /* a member that is not asked, because the rows are for it; else RAFT_NONE */
    bool asks_all;   /* all members are asked at once, also this store: nobody calls set_own */
    /* Another store has made the replicas keep their rows under this id, and will release them. */
    bool has_other_owner;
    void (*decided)(void *user);
    void *user;
};
struct region_confirmation *region_confirm_begin(struct region *r,
                                                 const struct region_confirm_order *order);
/* Returns true if a member other than this replica and `without` is on a store that answers. */
bool region_confirm_is_possible(struct region *r, raft_id without);
/* Returns how many replicas have sent a checksum, and how many of these differ from the largest group. */
unsigned region_confirm_count(const struct region_confirmation *c, unsigned *differing);
/* Sends one of the messages of confirm.h. `store` may be this one. */
void region_confirm_send(struct region_store *rs, uint64_t store, const struct region_message *m);
/* Handles one of them. */
void region_confirm_receive(struct region_store *rs, uint64_t store,
                            const struct region_message *m);
/* Calls region_outvoted() if the replica is still the same. */
void region_confirm_outvote(struct region_store *rs, struct region_replica_at replica);
void region_confirm_tick(struct region_store *rs); /* every second */
/* Called when the store has stopped: no confirmation gets a verdict any more. */
void region_confirm_stop(struct region_store *rs);
void region_confirm_close(struct region_store *rs);
