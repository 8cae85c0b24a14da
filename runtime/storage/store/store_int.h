/* The struct behind store.h, and the functions that store.c and the files store_*.c share (README.md lists them).
 *
 * Threads:   log side     one thread at a time, inside `log_stage`:   wal, wal_index, batch, watermark;
 *                         changes of wal_index also need its lock, so that other threads can read it
 *            apply side   inside stage `applying`, in log order:      apply, engine writes
 *            the rest     any thread
 * Lock order: wal_index_lock before the lock inside `progress`. */
#pragma once

#include <stdatomic.h>

#include "apply/apply.h"
#include "base/logger.h"
#include "apply/command_int.h"
#include "changes/changes_int.h"
#include "ident.h"
#include "wal/wal_index.h"
#include "apply/namespaces.h"
#include "apply/progress.h"
#include "storage/engine_fault.h"
#include "storage/state.h"
#include "stretches.h"
#include "unapplied.h"
#include "wal/wal.h"
#include "wal/watermark.h"

enum {
    STORE_REGION = 1,         /* the first region of a cluster: no split creates it */
    STORE_SEGMENT = 64 << 20, /* default of segment_bytes */
    STORE_SEGMENT_MIN = 64 << 10,
    STORE_SEGMENT_MAX = 1 << 30,
    STORE_SPARES = 2,        /* default of spare_segments */
    STORE_SEGMENTS_MAX = 16, /* default of limits.segments_max */
    STORE_READ_RECORDS_MAX = 128,
    STORE_CLEARED_MAX = 16, /* further namespaces lose only the files within their regions */
};
#define STORE_WATERMARK_NS 1000000000u /* the watermark is written at least this often */

/* A stage is a critical section: one thread at a time may be in it. A thread may stay in it for long (a sync), so the
 * others wait on a condition variable. */
struct store_stage {
    struct env_lock *lock;
    bool busy;
    uint32_t waiting;
};
/* Waits until no other thread is in the section, and enters it. */
void store_stage_enter(struct store_stage *stage);
/* The same, for long work in many small steps: lets all waiting threads enter first, so that they are not starved. */
void store_stage_enter_last(struct store_stage *stage);
void store_stage_leave(struct store_stage *stage);

struct storage {
    struct env *env;
    struct storage_config config;
    char *path, *db_path, *wal_path;
    const struct engine_ops *ops; /* those of `guard` */
    struct engine *engine;
    struct guard guard;
    struct env_file *lock_file;
    struct storage_ident ident;
    struct logger *log_to;

    struct store_stage log_stage;
    struct wal *wal;
    uint64_t segment_bytes; /* of new segments */
    struct watermark *watermark;
    uint64_t watermark_at; /* env_now() when the last write of the watermark was tried */
    struct env_lock *wal_index_lock;
    struct wal_index wal_index;
    /* unapplied entries that the start has found in the log, until storage_each_region() has passed them on */
    struct unapplied unapplied;
    /* The still needed entries of a stalled region (for example one without quorum) are copied to the end of the log
     * only if they have at most this many bytes (store_relocate.c). Tests make it small. */
    size_t relocate_bytes_max;
    /* for records that the store writes by itself: copies of live records from a segment that it frees, and the mark of
     * a clean stop */
    struct wal_batch batch;

    struct store_stage applying;
    struct apply *apply;
    struct progress *progress;
    struct namespaces *namespaces;
    struct system *system;
    struct stretches *stretches[STRETCHES_FAMILIES];
    struct store_stage syncing; /* the files of `changes` */
    struct changes changes;

    struct disk_account account;
    struct {
        struct engine_reclaim reclaim;
        uint64_t begun; /* `requested` when the last full compaction began */
        /* calls of storage_compact(), and how many of them were carried out */
        _Atomic uint64_t requested, ended;
        _Atomic uint64_t lacks_bytes;
    } space; /* store_space.c */
    struct {
        /* namespaces that have had a COMMAND_CLEAR, and whose files may be left; 0: a free place */
        _Atomic uint32_t cleared[STORE_CLEARED_MAX];
        _Atomic uint32_t
            unwritten;        /* a namespace; becomes 0 when a command may have written to it */
        unsigned waited;      /* calls of store_erase_cleared() since nothing was hidden */
    } erase;                  /* store_erase.c */
    struct env_budget budget; /* if the engine has none */

    struct env_lock *failure_lock;
    _Atomic bool failed;
    struct err failure; /* once set, never changes */
    struct {
        _Atomic bool is_met;
        /* ERR_CORRUPTION: the engine has reported damage. ERR_DATA_LOSS: a start has found that it lacks applied
         * entries */
        struct err cause;
        struct buf salvaged; /* the file SALVAGED, and a 0 */
        _Atomic bool may_have_old_files, has_kept_files, holds_old_files;
    } damage; /* store_damage.c */
    struct {
        _Atomic bool is_on;
        _Atomic uint64_t
            lasts_until;  /* env_now(), at least; 0: no read has failed since the start */
        struct err cause; /* needs `failure_lock` */
        bool has_order;   /* this start has found the file STORAGE_ORDER */
    } doubt;              /* doubt.c */
    struct {
        char *path;
        _Atomic bool exists;
        struct err cause; /* storage_watch_waiting(); ERR_OK: no region waits */
        /* checksums of its engine's files: after the start, and at the last look */
        uint32_t tried, seen;
        unsigned calls;           /* of store_look_at_waiting() */
    } waiting;                    /* waiting.c */
    struct env_lock *saving_lock; /* saved_metas.c */
    bool has_saved_metas;         /* the file REGIONS is there */

    struct buf locals[WAL_LOCAL_KINDS]; /* the newest local record of each kind at the open */
    uint64_t log_hlc;                   /* the newest stamp that the open has found in the log */
    _Atomic uint64_t batches, syncs, commands, wal_bytes, user_bytes, segments;
    uint64_t flush_at_wal_bytes; /* of storage_preallocate(): a long log is then flushed again */
    _Atomic uint64_t synced;     /* the last synced batch */
    struct storage_starts starts;
};

/* store.c */

/* Marks the store as failed: from now on, this function and storage_health() return the first error. Writes the file
 * PANIC, unless the error is a shortage. Do not call it for errors after which the operation can be repeated. */
err_t store_fail(struct storage *store, err_t rc, struct err *e);
/* Creates a mark: a file in the store's directory, with the reason as its text. If the disk has no room for the text,
 * the file is empty. */
void store_write_mark(struct storage *store, const char *name, err_t code, const char *reason);
/* Removes a file of the store's directory durably, if it is there. */
MUST_USE err_t store_remove_mark(struct storage *store, const char *name, struct err *e);
/* "path/name", from malloc; aborts if out of memory. */
char *store_path_join(const char *path, const char *name);
/* Locks a store's directory until `*ret` is closed. ERR_LOCKED: another process has locked it. */
MUST_USE err_t store_lock_directory(struct env *env, const char *path, struct env_file **ret,
                                    struct err *e);
MUST_USE err_t store_check_config(const struct storage_config *config, struct err *e);

/* store_init.c */

/* Removes a file, or a directory with all that it has. Succeeds if there is none. */
MUST_USE err_t store_remove_tree(struct env *env, const char *path, struct err *e);

/* store_damage.c */

#define STORE_KEPT_PREFIX     "damaged-" /* of the directories in db/ that have old engines */
#define STORE_FOR_GOOD_PREFIX "kept-"    /* of those that only an operator deletes */
void store_noticed_damage(struct guard *guard, const struct err *e);
/* Reads a file of the store as text. A missing one is empty. */
MUST_USE err_t store_read_text(struct storage *store, const char *name, struct buf *ret,
                               bool *exists, struct err *e);
/* Deletes the links in ENGINE_FOUND. The log must have all that the engine lacks. */
MUST_USE err_t store_remove_found(struct storage *store, struct err *e);
/* Before the engine is opened. `found`: the `damage.cause` of an attempt to open the store; {0}: there was none. */
MUST_USE err_t store_salvage_if_damaged(struct storage *store, const struct err *found,
                                        struct err *e);
/* BULK lane. Deletes an old engine if its rows are not needed. */
void store_remove_old_files(struct storage *store);
/* For a replica whose rows are about to be deleted. The log must already say so. */
void store_remove_holes(struct storage *store, const struct storage_range *range);

/* doubt.c */

void store_begin_doubt(struct storage *store, const char *error);
/* After the engine has opened. If the last run's error persists and a salvage is ordered, fails with `damage.cause`. */
MUST_USE err_t store_resume_doubt(struct storage *store, struct err *e);
/* Returns true if the directory has the record of a doubt. */
bool store_was_in_doubt(struct storage *store);
/* BULK lane, about once a second. */
void store_retry_read(struct storage *store);
/* True if there is an order that is empty, or names the data file of the engine's error. */
bool store_has_order_for(struct storage *store, const char *error);
bool store_has_order(struct storage *store);

/* True if the order is that of storage_order_waiting(). */
bool store_has_order_to_wait(struct storage *store);

/* waiting.c */

/* Makes the directory STORAGE_WAITING in `parent`, with all but the files of the old engine. */
MUST_USE err_t store_prepare_waiting(struct storage *store, const char *parent, struct err *e);
MUST_USE err_t store_find_waiting(struct storage *store, struct err *e);
/* BULK lane, about once a second. */
void store_look_at_waiting(struct storage *store);

/* salvage.c: for an engine that is not open */

/* `cause`: as in `damage`. `reads_all`: looks for damage in all other files, however long that takes. ERR_DATA_LOSS:
 * nothing was changed, because the store would have to be filled again, and cannot. ERR_UNAVAILABLE: nothing was
 * changed, because that needs an order. */
MUST_USE err_t store_salvage(struct storage *store, const struct err *cause, bool reads_all,
                             struct err *e);
/* Completes or undoes a salvage that was interrupted. */
MUST_USE err_t store_finish_salvage(struct storage *store, struct err *e);

/* saved_metas.c */

/* Saves the metas if they have changed. Any thread, outside of the stages. After a shortage call it again. */
MUST_USE err_t store_save_metas(struct storage *store, bool is_exact, struct err *e);
/* If the file is exact for the engine `old`, gives it the new holes of the salvaged one: the next salvage may take its
 * holes from there. Otherwise it is exact for no engine from now on. `old` may be NULL, here and below. */
MUST_USE err_t store_keep_metas_exact(struct storage *store, struct engine *old,
                                      struct engine *salvaged, struct err *e);
struct saved_metas {
    struct buf file;     /* the caller frees it, also after an error */
    struct bytes rows;   /* a chunk in `file` */
    uint64_t last_batch; /* before a clean stop; 0: there was none */
    bool is_exact;       /* `old` is known to have that batch */
};
/* ERR_NOT_FOUND; ERR_CORRUPTION. */
MUST_USE err_t store_read_metas(struct storage *store, struct engine *old, struct saved_metas *ret,
                                struct err *e);
/* Takes the next meta from `saved->rows`. False: there is none. */
bool store_next_meta(struct saved_metas *saved, uint64_t *region, struct bytes *meta);
/* In an engine that has only saved metas: lets the region continue where its log begins. */
MUST_USE err_t store_skip_lost_entries(struct storage *store,
                                       const struct storage_region_state *group, struct err *e);

/* store_recover.c */

/* Reads the log and compares it with watermark and engine. */
MUST_USE err_t store_recover(struct storage *store, struct err *e);

/* store_records.c: write only inside the critical section `store->log_stage` */

/* Writes a batch to the log, syncs it, and updates the statistics. Marks the store as failed if the log is broken. */
MUST_USE err_t store_write_batch(struct storage *store, struct wal_batch *batch, struct err *e);
/* Writes the records as one batch, like store_write_batch(), and adds them to the index of the log. */
MUST_USE err_t store_write_records(struct storage *store, struct storage_records *records,
                                   struct err *e);
/* Like storage_records_new(), for a batch whose first record may have up to WAL_BATCH_LARGEST bytes. */
struct storage_records *store_records_large(struct storage *store);

/* store_entries.c: call these functions only while nothing is written to the store */

struct store_region_view {
    /* the state; its pointers point to the fields below, and into the index of the log */
    struct storage_region_state state;
    struct storage_pending_snapshot snap;
    struct storage_removed_peer removed_peer;
};
/* Sets `ret` to the region's state in log and engine, without its metadata. */
void store_region_state(struct storage *store, uint64_t id, struct store_region_view *ret);
/* Calls `each` for every region that is in the log or the engine, in the order of ids; an error
 * ends the loop. */
MUST_USE err_t store_each_region(struct storage *store,
                                 err_t (*each)(void *user, struct storage *store, uint64_t id,
                                               struct err *e),
                                 void *user, struct err *e);

/* store_maintain.c: call these functions inside the critical section `store->log_stage` */

/* The work of storage_maintain(). */
MUST_USE err_t store_maintain_log(struct storage *store, struct err *e);
/* Enters the stage `applying` for a batch of background work. Drains first if the batch would: inside the stage, a
 * drain would hold up the entries of all regions. */
void store_begin_bulk_write(struct storage *store);
/* If stalled regions (for example without quorum) still need entries in the oldest segment, copies these entries to the
 * end of the log, so that the segment can be freed (store_relocate.c). `*moved`: some were copied. */
MUST_USE err_t store_relocate_stalled(struct storage *store, bool *moved, struct err *e);

/* store_apply.c: for recovery at a start. Like storage_apply_run(), but an error does not mark the store as failed. */
MUST_USE err_t store_apply_for_recovery(struct storage *store, struct storage_apply *apply,
                                        struct err *e);

/* rows.c */
void store_digest_row(struct digest_state *digest, enum engine_family family, struct bytes key,
                      struct bytes value);

/* store_skip.c */

/* Gets a row of the engine. If `*full` is set, before or by this function, the scan continues with that row later. */
typedef err_t store_take_fn(void *user, struct bytes key, struct bytes record, bool *full,
                            struct err *e);
/* For a scan with `deleted`, or of raw keys. `start` and `end` are keys of the engine. */
MUST_USE err_t store_scan_skipping(struct storage *store, const struct storage_scan *scan,
                                   struct bytes start, struct bytes end, store_take_fn *take,
                                   void *user, struct err *e);

/* ---- retention.c ---- */

/* Returns the memory that the index of a long log takes from the block cache; 0: the log is short. Any thread. */
uint64_t store_long_index_bytes(const struct storage *store);

/* ---- store_erase.c ---- */

struct range_part;
/* Drops the files within a part, if it can. Then the part has arbitrary rows, which the caller must delete. */
MUST_USE err_t store_erase_files(struct storage *store, const struct range_part *part,
                                 struct err *e);
/* Empties the hidden ranges among these keys, so that a copy can enter. Errors as for storage_delete_range(). */
MUST_USE err_t store_erase_hidden_in(struct storage *store, const struct storage_range *keys,
                                     struct err *e);
/* Called for each applied command, inside the critical section `store->applying`. */
void store_erase_note(struct storage *store, const struct command *command);
/* Frees some rows of cleared namespaces. Call it about once a second, on the thread that imports rows. */
void store_erase_cleared(struct storage *store);

/* ---- store_space.c ---- */

/* Lets the open engine use the account of disk space. */
void store_open_account(struct storage *store);
/* On a small disk the segments are smaller than the config says. */
struct wal_config store_wal_config(struct env *env, const struct storage_config *config,
                                   const char *dir, uint64_t incarnation);

/* Begin and end a piece of background work in the calling thread. The end counts the last slice of env_pace() and
 * pauses for it: many pieces are shorter than one slice. */
struct env_pace store_pace(struct storage *store);
void store_pace_end(struct env_pace *pace, unsigned most);
