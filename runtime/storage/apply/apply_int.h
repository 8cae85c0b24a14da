/* What apply.c, apply_*.c and apps.c share. */
#pragma once

#include "apply.h"
#include "backup/change.h"
#include "base/arena.h"
#include "base/map.h"
#include "txn/step.h"

enum {
    ROWS_FIRST = 64 << 10, /* bytes of `rows_first`: enough for the overlay of most batches */
    OVERLAY_MAX = 4096,    /* an overlay with more slots than this is freed, not reused */
    /* A failed compare-and-swap may return the key's value. This limits the total size of such values in one batch. */
    CONFLICT_BYTES_MAX = 16 << 20,
    HISTORY_BYTES_MAX = 4 << 20, /* of replaced rows in one engine batch */
};

/* The regions of the current batch, and their apply states after it. */
struct next_states {
    struct progress_region **regions;
    struct layout_apply_state *states;
    uint32_t count, cap;
};

/* The rows that the current batch adds to the history. */
struct replaced_rows {
    struct replaced_row {
        struct bytes key, value;
    } * items;
    uint32_t count, cap;
    size_t bytes;
    struct arena memory;
};

/* The revisions of apps that the current batch gives to regions, in the order of the log. */
struct app_writes {
    struct app_write {
        uint64_t region, since;
        uint32_t ns, kind; /* enum storage_app_kind */
    } * items;
    uint32_t count, cap;
};

/* A key that the current batch has written. */
struct overlay_row {
    uint64_t version;
    bool live;          /* the key has a value; false: a tombstone */
    struct bytes value; /* borrowed from the command */
    struct bytes key;   /* namespace and user key; in memory right after this struct */
};

/* The commands COMMAND_CLEAR of the current batch. */
struct clears {
    const struct command **items;
    uint32_t count, cap;
};

struct apply {
    struct guard *guard;
    const struct engine_ops *ops;
    struct engine *engine;
    struct engine_batch *batch;
    struct namespaces *namespaces;
    struct system *system;
    struct progress *progress;
    struct sessions *sessions;
    struct stretches *const *stretches;
    /* of the current batch, for stretches_begin_write() */
    struct buf written_keys[STRETCHES_FAMILIES];
    _Atomic uint64_t number; /* number of the last engine batch */
    uint64_t batch_id;       /* identifies the current batch, see struct progress_region */
    uint64_t meta_batch;     /* apply_last_meta_batch() */
    struct next_states next;
    struct app_writes apps;
    struct clears clears;
    _Atomic uint64_t tso; /* the end of the TSO window, for readers on any thread */
    uint64_t tso_staged;  /* the end of the TSO window after the current batch */

    struct map overlay; /* versioned keys that this batch has written: namespace and key -> row */
    struct map raw_overlay;  /* the same for raw keys; used only if `reads_raw` */
    bool reads_raw;          /* the batch has a step, or a command with a `fill` */
    struct txn_batch *steps; /* the keys of its steps, above the overlays; NULL: it has none */
    struct arena rows;       /* memory of the overlay's rows */
    void *rows_first;        /* first block of `rows`, kept for all batches */
    bool single_versioned;   /* the batch has at most one versioned command: no overlay is needed */
    bool begun;              /* between apply_begin() and apply_commit() */
    size_t conflict_bytes;   /* size of the current values that this batch's conflicts return */
    struct replaced_rows replaced;
    struct engine_batch *history; /* writes them ahead when they exceed HISTORY_BYTES_MAX */
    struct buf key, value, read;  /* reused: an encoded key, an encoded value, and what was read */
    struct buf *changes;          /* changes_begin_batch(); NULL: none are noted */
    uint64_t stamp;               /* of the entry that is being applied */
    uint32_t leap;                /* the same */
};

static inline void apply_note_change(struct apply *apply, enum backup_row_kind kind, uint32_t ns,
                                     uint64_t version, struct bytes key, struct bytes value)
{
    if (apply->changes != NULL)
        backup_change_put(apply->changes, &(struct backup_change){
                                              apply->stamp, { kind, ns, version, key, value } });
}

/* The newest state of a versioned key. */
struct current {
    bool live;          /* the key has a value */
    uint64_t version;   /* of the value or tombstone; 0: the key was never written */
    struct bytes value; /* valid until the next read */
};

/* apply.c, apply_once.c */
err_t apply_recall(struct apply *apply, uint64_t region, struct command_with_result *c,
                   struct err *e);
err_t apply_read_current(struct apply *apply, const struct command *command, struct current *ret,
                         struct err *e);
err_t apply_read_raw(struct apply *apply, const struct command *command, struct current *ret,
                     struct err *e);
err_t apply_write_version(struct apply *apply, const struct command *command, bool live,
                          uint64_t version, struct err *e);
void apply_set_conflict(struct apply *apply, const struct command *command,
                        const struct current *current, struct storage_result *result);
err_t apply_raw(struct apply *apply, const struct command *command, struct err *e);
err_t apply_purge(struct apply *apply, const struct command *command, struct err *e);

/* apply_clear.c */
void apply_clear(struct apply *apply, const struct command *command);
/* Returns true if the current batch has cleared the command's key, so that its row in the engine does not count. */
bool apply_is_cleared(const struct apply *apply, const struct command *command);

/* apply_holes.c */
enum { APPLY_REGION_IDS = 16 };
/* Returns the keys of a family that begin with the region's id. They point into `room`. */
struct range_part apply_part_of_region(enum engine_family family, uint64_t region,
                                       uint8_t room[APPLY_REGION_IDS]);
/* This is storage_check_command(). */
err_t apply_check_holes(struct guard *guard, uint64_t region, const struct command *command,
                        struct err *e);
/* Makes all keys of the range a hole at the end of the next batch. */
void apply_plan_holes(struct guard *guard, const struct storage_range *range);
/* Sets `is_lost` of the commands of a request that cannot be applied, and returns true if there are any. `range`: of
 * the region; NULL: not known. */
bool apply_skip_lost(struct apply *apply, uint64_t region, const struct storage_range *range,
                     bool is_alone, struct command_with_result *commands, uint32_t count);
/* For the right half of a split. A hole may reach over ids that no region had yet, where nothing was lost. */
void apply_forget_holes_at(struct apply *apply, uint64_t region);
/* For a split or merge. The deduplication records and apps are copied even out of a hole, because they count again
 * after an accepted loss. */
void apply_share_holes(struct apply *apply, uint64_t region, uint64_t right);

/* refusal.c */
/* Ends a batch that is not committed. The caller unloads the deduplication records of its regions, and reloads the
 * system's rows if a command has changed them. */
void apply_undo(struct apply *apply);

/* apps.c, which also has apply_split() and apply_merge(). In one batch these must not follow a COMMAND_APP of
 * their regions. */
err_t apply_app(struct apply *apply, uint64_t region, const struct command *command, struct err *e);

/* apply_steps.c */
/* Notes the rows that steps have changed since the last call. They are written only at the commit. */
void apply_note_steps(struct apply *apply);
void apply_put_history(struct apply *apply, struct engine_batch *batch); /* empties `replaced` */
struct txn_step apply_step_of(const struct command *command); /* {0} for any other command */
err_t apply_step(struct apply *apply, const struct command *command, const struct txn_step *step,
                 uint64_t hlc, struct storage_result *result, struct err *e);
/* Completes the recorded result of a repeated step. */
err_t apply_step_recall(struct apply *apply, uint64_t region, struct command_with_result *c,
                        struct err *e);
/* Applies a step that is a new exactly-once write, and records its result. */
err_t apply_step_once(struct apply *apply, uint64_t region, struct command_with_result *c,
                      uint64_t hlc, struct err *e);
/* apply_request() for a request that begins with a TXN_CALL. */
err_t apply_calls(struct apply *apply, uint64_t region, struct command_with_result *commands,
                  uint32_t count, uint64_t hlc, struct err *e);
