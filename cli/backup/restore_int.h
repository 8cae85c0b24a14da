/* Shared by the files of `flotilla restore`: restore.c, which explains the steps, restore_rows.c,
 * restore_buckets.c, restore_fill.c, restore_pause.c, restore_rules.c and restore_standby.c. */
#pragma once

#include <string.h>

#include "backup_chain.h"
#include "base/mode.h"
#include "script/shard.h"
#include "progress.h"

enum {
    BATCHES_MAX = 8, /* how many batches run at the same time */
    BATCH_ROWS = 4000,
    /* time limit of a request. A batch with an unknown result is sent again until this time has passed */
    WRITE_MS = 60000,
    MARK_MAX = 200,
    LATE_SLOTS_CLUSTER_VERSION = 3,
};

/* A namespace that is being restored. */
struct target {
    uint32_t source_id, id;            /* its numbers in the backup and in the cluster */
    bool continued;                    /* an earlier attempt has created it */
    bool has_final_name;               /* and has renamed it */
    char name[65], temporary_name[65]; /* its final and its temporary name */
    /* number of its earlier temporary namespaces, which were abandoned because keys were deleted in them */
    unsigned generation;
    /* number of keys that have a value in the backup, but were deleted in this cluster, and stay deleted */
    uint64_t stay_deleted;
    const struct backup_namespace *source;
    /* The mode with which it is created, and the slots of the namespace that gets its rows. */
    struct mode mode;
    struct slots slots, source_slots;
    unsigned
        late_bits; /* not 0: its assertions go to late slots, so that regions can divide them */
    struct script_shard *function; /* owned; NULL until a row needs it */
    /* The existing namespace that has its final name, and gets the rows; 0: none. Then `id` has only the mark. */
    uint32_t fills;
    bool gets_no_rows; /* that namespace stays as it is */
    bool is_paused;    /* by this restore */
    bool has_timers;   /* and the user was warned of them */
};

struct restore;
struct batch {
    struct restore *restore;
    struct buf body;
    uint32_t rows;
    uint32_t ns; /* with `key`: its first row, whose leader gets the batch */
    struct buf key;
    struct {
        struct target *target;
        uint64_t version;  /* 0: the row is a raw or a deleted key */
    } sent[BATCH_ROWS];    /* one entry for each row in `body` */
    uint64_t first_number; /* sequence number of its first row */
    uint64_t answered;     /* all rows with lower sequence numbers have been answered */
    bool busy;             /* it was sent and has no result yet, or waits to be sent again */
    bool again;            /* wait_briefly() sends it again, because its result is unknown */
    uint64_t first_sent;   /* in ms, on the clock of progress_now() */
};

struct restore {
    struct cli *cli;
    struct backup_chain *chain;
    const volatile sig_atomic_t *interrupted; /* set by Ctrl-C */
    bool replaces;                            /* the rows are for a standby (restore_standby.c) */
    struct target *targets;
    size_t target_count;
    bool has_default; /* rows are written into the namespace "default" */
    /* the namespace that has the mark until the end; NULL: no namespace of this restore can have it */
    struct target *marked;
    /* The mark contains these three: the id of the backup, a random id of this process, and the client id of the
     * exactly-once writes. */
    char backup_id[17], restore_id[17];
    uint64_t client;
    /* when restore_stop_if_replaced() last read the mark, on the clock of progress_now() */
    uint64_t mark_checked;
    bool replaced; /* another restore has taken over */
    /* The request of call_and_wait() or get_mark(). After Ctrl-C it runs on until restore_end_requests(). */
    struct {
        bool running;
        struct flotilla_error error;
        char mark[MARK_MAX]; /* get_mark(): the value; "": there is no mark */
    } request;
    /* an earlier attempt has written all rows: only the final names of the namespaces are missing */
    bool all_written;
    /* `filling`: gets the next rows; NULL: none does */
    struct batch batches[BATCHES_MAX], *filling;
    struct buf block; /* the rows that a thread sends while the next ones are read */
    uint64_t bytes;   /* of the files, up to the end of `block` */
    struct buf row;   /* memory in which add_row() encodes a row */
    /* last sequence number; responses raise it to the cluster's clock if that is greater */
    uint64_t last_number;
    uint64_t cluster_version; /* 0: at most 2 */
    uint64_t rows;            /* number of rows that are stored */
    bool has_waited;          /* for a busy cluster, and has said so */
    int code;
    struct progress progress;
};

static inline bool is_default(const struct target *t)
{
    return strcmp(t->name, "default") == 0;
}

static inline bool is_eventual(const struct target *t)
{
    return t->mode.kind == MODE_EVENTUAL;
}

/* Returns false after an error or Ctrl-C. */
static inline bool may_continue(const struct restore *r)
{
    return r->code == CLI_OK && !*r->interrupted;
}

struct restore *restore_new(struct cli *cli);
int restore_free(struct restore *r); /* returns its exit code */
/* Waits a moment for the requests that still run, and then ends them by closing the handle. When the restore is run
 * again, it sends their rows again. */
void restore_end_requests(struct restore *r);

/* Ends this restore if another restore has changed or removed the mark (the raw key BACKUP_MARK, which names the
 * running restore). Without this check, a process that was paused for a while could write rows after the other restore
 * has ended, into namespaces that programs use already. */
void restore_stop_if_replaced(struct restore *r);

/* Reads the files to their ends. Writes their rows, unless an earlier attempt has written all of them, and waits until
 * they are stored. */
void restore_copy_rows(struct restore *r);

/* Writes a row if its namespace has a target. */
void restore_take_row(struct restore *r, const struct backup_row *row);
/* Sends the last batch, and waits until all rows are stored. */
void restore_finish_rows(struct restore *r);
/* Adds a row to a batch, and sends that if it is full. */
void restore_write_row(struct restore *r, struct target *t, const struct backup_row *row);

/* Sets the mode and the slots of a target, from its source and --buckets. */
void restore_choose_mode(struct restore *r, struct target *t);
/* Writes a row of the backup with restore_write_row(), in the slot that it has in the target. */
void restore_place_row(struct restore *r, struct target *t, const struct backup_row *row);

/* Returns true if the namespace has a raw key or, with `has_versioned`, a versioned one. Tombstones do not count. */
bool restore_has_rows(struct restore *r, uint32_t ns, bool has_versioned);
/* Fails the restore unless the target's rows may be written into the namespace `t->fills`. `continues`: an earlier
 * attempt has begun to do so; otherwise that namespace must be empty. */
void restore_check_fill(struct restore *r, struct target *t, bool continues);
/* Drops the temporary namespaces of the targets that have filled existing ones, or warns. */
void restore_end_fills(struct restore *r);

/* Waits until the regions of the new namespaces are on the stores that the placement rules allow. */
void restore_wait_for_rules(struct restore *r);

/* Fails the restore if it must pause a target, and the cluster cannot do that. Returns the exit code. */
int restore_check_pause(struct restore *r);
/* Pauses the targets if --paused is given, or if they were paused in the backup. */
void restore_pause(struct restore *r);
/* Warns at the first timer of a target that is not paused. */
void restore_note_timer(struct restore *r, struct target *t, const struct backup_row *row);
/* Says how the paused targets are started. */
void restore_mention_pauses(const struct restore *r);
