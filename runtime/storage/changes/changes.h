/* The change log: the rows that apply writes (backup/change.h), kept for `flotilla backup follow`.
 *
 *   apply --> | block | block | block | block | block |    all regions together, in the order of apply
 *             |<- files in changes/ ->|<-  memory   ->|
 *             ^ the oldest is dropped once it is saved, or at a limit
 *
 * 1. The files are synced before the engine gets the rows of their changes, and each engine batch records where the
 *    change log ends. A start cuts it off there, and applying the entries again restores the rest.
 * 2. No error of the change log fails a write. Without room on the disk, the blocks stay in memory.
 * 3. The change log has every change above its floor, except as its notes say. Dropping a block raises the floor.
 *
 * All functions are for any thread. */
#pragma once

#include "storage/state.h"

struct backup_change;

struct storage_changes_policy {
    bool is_on;            /* false: drops all changes, and keeps no new ones */
    uint64_t saved;        /* a stamp: no repository waits for the changes up to it */
    uint64_t buffer_bytes; /* those are kept while the change log is no larger than this */
    uint64_t bytes_max;    /* of all changes */
    uint64_t room_bytes;   /* that the disk can spare for the files, including the present ones */
};
/* A store that was keeping changes when it stopped opens with `is_on`, and without limits. */
void storage_changes_set_policy(struct storage *store, const struct storage_changes_policy *policy);

struct storage_changes_stats {
    bool is_on;
    bool is_durable;        /* false: a restart would lose the new changes */
    uint64_t waiting_bytes; /* of the changes that a repository waits for */
    uint64_t limit_bytes;   /* at which they are dropped */
    uint64_t dropped_bytes; /* of such changes, since the start */
    uint64_t memory_bytes, disk_bytes;
};
struct storage_changes_stats storage_changes_stats(struct storage *store);

/* Writes the blocks that are in memory, and deletes the files of dropped ones. Blocks. Each drain of the engine does
 * this too, but memory and disk space are freed late unless it is called whenever storage_changes_need_sync(). */
void storage_changes_sync(struct storage *store);
bool storage_changes_need_sync(const struct storage *store);

/* ---- What the change log has ---- */

/* A note about some keys, for a replica that has arrived or left. */
struct storage_changes_note {
    struct storage_range keys;
    /* With `until` 0, the present replicas of the keys may lack changes up to `since`. Otherwise the change log has
     * all changes above `since` and the floor, up to `until`, although no replica may have the keys any more. */
    uint64_t since, until;
};
/* The note becomes durable with the next engine batch. If there are too many, the oldest is dropped like a block. */
void storage_changes_add_note(struct storage *store, const struct storage_changes_note *note);
/* Returns the floor, and appends the notes that concern stamps above `from`. */
uint64_t storage_changes_notes(struct storage *store, uint64_t from, struct buf *ret);
/* Takes the next one from these notes; `ret` points into them. False: none is left. */
bool storage_changes_next_note(struct bytes *notes, struct storage_changes_note *ret);
/* Call it after storage_apply_snapshot() if a Raft snapshot has brought the rows. `keys` is borrowed until the run. */
void storage_apply_without_changes(struct storage_apply *apply, const struct storage_range *keys);

/* ---- Reading ---- */

/* A part of the change log, by the offsets of its bytes. */
struct storage_changes_cursor {
    uint64_t log; /* no other change log has this id, also after a restart */
    uint64_t position, end;
    uint64_t from, to; /* the wanted changes have a stamp above `from`, up to `to` */
};
struct storage_changes_cursor storage_changes_cursor(struct storage *store, uint64_t from,
                                                     uint64_t to);
/* Reads up to a block, calls `each` for its wanted changes until that returns false, and advances the cursor. Blocks.
 * ERR_NOT_FOUND: the changes were dropped, or the cursor is of another change log. A corrupt block is dropped.
 * ERR_UNAVAILABLE: a file cannot be read now. */
MUST_USE err_t storage_changes_read(struct storage *store, struct storage_changes_cursor *cursor,
                                    bool (*each)(void *user, const struct backup_change *change),
                                    void *user, struct err *e);
