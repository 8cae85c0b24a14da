/* Shared by the files that write the rows of a restore or a standby: restore_write.c, restore_rows.c and
 * restore_buckets.c. */
#pragma once

#include <string.h>

#include "backup_chain.h"
#include "model/mode.h"
#include "script/shard.h"
#include "progress.h"

enum {
    BATCHES_MAX = 8, /* how many batches run at the same time */
    BATCH_ROWS = 4000,
    /* time limit of a request. A batch with an unknown result is sent again until this time has passed */
    WRITE_MS = 60000,
};

/* A namespace that is being restored. */
struct target {
    uint32_t id; /* in the cluster */
    /* number of keys that have a value in the backup, but were deleted in this cluster, and stay deleted */
    uint64_t stay_deleted;
    const struct backup_namespace *source; /* as in the backup, but with its final name */
    /* The mode with which it is created, and the slots of the namespace that gets its rows. */
    struct mode mode;
    struct slots slots, source_slots;
    unsigned
        late_bits; /* not 0: its assertions go to late slots, so that regions can divide them */
    struct script_shard *function; /* owned; NULL until a row needs it */
    bool fills;                    /* the namespace is in use, so a row must replace no value */
    bool gets_no_rows;
    bool has_records;     /* of Idempotency-Keys, which lose their results (node/record.h) */
    bool warns_of_timers; /* it is not paused, and the user was not warned yet */
    struct {
        struct buf key;
        uint64_t expires; /* 0: there is none */
    } last_record;        /* of those that are left out, the one that expires last */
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
    uint64_t first_sent;   /* in ms, on the clock of cli_now_ms() */
};

struct restore {
    struct cli *cli;
    struct backup_chain *chain;
    const volatile sig_atomic_t *interrupted; /* set by Ctrl-C */
    bool replaces;                            /* the rows are for a standby */
    struct backup_namespace *sources;
    struct target *targets;
    size_t target_count;
    uint64_t client; /* the id for exactly-once writes */
    /* The raw key BACKUP_MARK, which names the running restore (lua/restore/mark.lua in the folder above). */
    struct {
        uint32_t ns;             /* 0: there is no mark */
        struct bytes restore_id; /* of this process */
        uint64_t checked;        /* when it was last read, on the clock of cli_now_ms() */
        bool is_reading;         /* after Ctrl-C the read goes on until the handle is closed */
        struct flotilla_error error;
        bool is_replaced; /* another restore has changed or removed it */
    } mark;
    /* `filling`: gets the next rows; NULL: none does */
    struct batch batches[BATCHES_MAX], *filling;
    struct buf block; /* the rows that a thread sends while the next ones are read */
    uint64_t bytes;   /* of the files, up to the end of `block` */
    struct buf row;   /* memory in which add_row() encodes a row */
    /* last sequence number; responses raise it to the cluster's clock if that is greater */
    uint64_t last_number;
    uint64_t rows;   /* number of rows that are stored */
    bool has_waited; /* for a busy cluster, and has said so */
    int code;
    struct progress progress;
};

static inline bool is_eventual(const struct target *t)
{
    return t->mode.kind == MODE_EVENTUAL;
}

/* Returns false after an error, Ctrl-C, or when another restore has taken over. */
static inline bool may_continue(const struct restore *r)
{
    return r->code == CLI_OK && !*r->interrupted && !r->mark.is_replaced;
}

/* Ends this restore if another restore has changed or removed the mark. Without this check, a process that was
 * paused for a while could write rows after the other restore has ended, into namespaces that programs use already. */
void restore_stop_if_replaced(struct restore *r);

/* Reads the files to their ends. Writes their rows, and waits until they are stored. */
void restore_copy_rows(struct restore *r);

/* Writes a row if its namespace has a target. */
void restore_take_row(struct restore *r, const struct backup_row *row);
/* Sends the last batch, and waits until all rows are stored. */
void restore_finish_rows(struct restore *r);
/* Adds a row to a batch, and sends that if it is full. */
void restore_write_row(struct restore *r, struct target *t, const struct backup_row *row);

/* Writes a row of the backup with restore_write_row(), in the slot that it has in the target. */
void restore_place_row(struct restore *r, struct target *t, const struct backup_row *row);
