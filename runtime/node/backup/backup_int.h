/* Shared by the source files for backups. */
#pragma once

#include "backup.h"
#include "serving/calls.h"
#include "node_int.h"
#include "region/confirm.h"
#include "restore.h"
#include "storage/backup.h"

/* backup.h says what a store does in each step. */
enum backup_step_kind {
    BACKUP_PREPARE = 1,
    BACKUP_HOLD = 2,
    BACKUP_PAUSE = 3,
    BACKUP_RESUME = 4,
    BACKUP_END = 5,
};

/* One step of a backup, which a store carries out. Owned by the caller. */
struct backup_step {
    uint64_t id; /* of the backup */
    enum backup_step_kind kind;
    uint64_t stamp; /* of the backup; only for RESUME */
    /* Called exactly once, possibly before the function that began the step returns. `answer` is a BackupStepResponse
     * with the status `rc`; the callback may take it. */
    void (*done)(struct backup_step *step, err_t rc, struct buf *answer);
};

/* A backup in which this store takes part, with the rows that the store keeps for it. */
struct backup_cut {
    struct list link;
    struct node_backups *owner;
    uint64_t id;
    enum {
        CUT_PREPARED,        /* no writes wait */
        CUT_EVENTUAL_PAUSED, /* writes to eventual namespaces wait */
        CUT_ALL_PAUSED,      /* all writes wait */
        CUT_RESUMED,         /* writes continue, and `snapshot` is from the pause */
    } state;
    /* env_now() when the store forgets the backup, and waiting writes continue */
    uint64_t deadline;
    struct backup_step *waiting;     /* the step in progress, not answered yet; NULL: none */
    struct storage_backup *snapshot; /* NULL: not taken yet */
    bool had_room; /* the disk has had room for writes at least once in the state CUT_RESUMED */
    /* The regions that this store leads. They are recorded at PREPARE, and again at PAUSE, when `snapshot` is set.
     * `last`: the last index of the region's log when it was recorded. */
    struct backup_region {
        uint64_t id, term, last;
        struct buf start, end;
        bool end_unbounded;
        bool is_small;                            /* one response will probably have all its rows */
        struct region_confirmation *confirmation; /* since PAUSE; NULL: there is none */
        struct storage_checksum sum;              /* the last one that the confirmation was given */
    } * regions;
    uint64_t secret; /* seals the cursors of BackupRead */
    uint32_t region_count;
    unsigned uses; /* reads and proofs of leadership that have not ended */
    bool ended;    /* the backup has ended; it is freed when `uses` is 0 */
    struct backup_ids {
        uint32_t *items, count, cap;
    } late, dropped; /* the namespaces with late slots; those that were dropped before PREPARE */
};
/* Fills cut->dropped. Call it before any store pauses: a namespace that is dropped later may belong to the backup. */
void backup_cut_note_dropped(struct backup_cut *cut);
/* Adds to cut->late what this store knows now. A namespace that is dropped during the backup loses its mode. */
void backup_cut_note_late(struct backup_cut *cut);

struct node_backups {
    struct node *node;
    struct node_eventual *eventual;
    struct node_drops *drops;
    const struct node_txn *txn;
    struct list cuts;                /* struct backup_cut */
    struct list begins;              /* requests that this node coordinates (begin.c) */
    struct list reads;               /* requests that wait for a confirmation (read.c) */
    struct list plans;               /* requests that wait for stores (changes_plan.c) */
    struct backup_cut *blocking_cut; /* the backup for which this store's writes wait; NULL: none */
    struct env_timer timer;
    struct env_lane *lane;         /* reads rows; NULL: not open */
    struct env_lane *changes_lane; /* reads changes; NULL: not open */
    bool stopped;
};

/* ---- backup.c ---- */

/* Forwards a read to the store that has the data, or refuses it. That store does not know the frame limit of this
 * node's client, so the request gets `bytes_max` as its field number `field`. */
void backup_forward_read(const struct node_call *call, uint64_t store, uint32_t field,
                         size_t bytes_max);

/* ---- cut.c ---- */

/* Does a step on this store. */
void backup_step_run(struct node_backups *b, struct backup_step *step);
/* Returns the backup with this id. NULL: there is none, or its rows may not be read yet. */
struct backup_cut *backup_cut_find(struct node_backups *b, uint64_t id);
/* Keeps the rows for another two minutes, because the backup is still in use. */
void backup_cut_touch(struct backup_cut *cut);
void backup_cut_release(struct backup_cut *cut); /* decrements cut->uses; may free `cut` */
void backup_cut_stop(struct node_backups *b); /* ends all backups on this store: the node stops */

/* ---- begin.c ---- */

void backup_handle_begin(void *user, const struct node_call *call);
void backup_handle_end(void *user, const struct node_call *call);
/* Ends all requests of backup_handle_begin() with an error, because the node stops. */
void backup_begin_stop(struct node_backups *b);

/* ---- read.c ---- */

void backup_handle_read(void *user, const struct node_call *call);
/* Answers the requests that need not wait for a confirmation any longer. `user` is the struct node_backups. */
void backup_read_continue(void *user);
