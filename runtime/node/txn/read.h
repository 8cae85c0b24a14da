/* Reads a key, or a page of a range, from a region of this store.
 *
 * A locked row may already have a new value, and an overdue one is about to be deleted. So neither is ever shown: the
 * page ends before it. If it is the first row, the read waits for the lock or has the row deleted, and begins again.
 * The exception is a stuck key (stuck.h), which is shown with its pending write done.
 *
 * A read of a snapshot waits only for locks that may commit at or before its stamp, and takes newer rows back through
 * their history. It shows a value until its expiry was logged. */
#pragma once

#include "send.h"

/* The caller owns it, and zeroes the fields that it does not set. */
struct txn_read {
    struct region_context context;
    struct storage_scan
        args;         /* `limit` counts only rows with a value; `cas` and `keys_only` are ignored */
    bool one_key;     /* only args.start is read */
    uint64_t attempt; /* if not 0, its locks do not count, and any other gives ERR_KEY_LOCKED */
    bool is_for_mark; /* stuck keys count as locked: a watcher does not get their pending writes */
    bool keeps_overdue; /* overdue values are shown, to a call that decides by its own time */
    bool needs_expiry;  /* a stuck key counts as locked if its pending write has a time to live */
    bool
        passes_locks; /* only side rows are read, which all locked keys have; they are shown as they are */
    /* A coordinator sends many reads together, so a refusal by `region.reads_max` would repeat with each attempt. Such
     * a read waits instead, as for a lock. */
    bool waits_for_room;
    /* If not NULL, the read fails with ERR_CONFLICT at a tombstone that is newer than this stamp. */
    const uint64_t *unchanged_since;
    uint64_t snapshot; /* if not 0, the rows are shown as they were at this stamp */
    uint64_t reach;    /* the region first logs a stamp that is not below this one */
    bool in_lane;      /* `row` may read the disk, also with `one_key` */
    uint64_t deadline;
    /* Called for every row, perhaps on a thread of the READ lane. An error ends the read. Only with `one_key` it also
     * gets tombstones. */
    err_t (*row)(struct txn_read *r, struct bytes key, const struct txn_row *row);
    /* The arguments are as in struct region_scan. May free `r`, or start it again. */
    void (*done)(struct txn_read *r, err_t rc, const struct err *e, const struct region_hint *hint);

    struct buf
        next; /* where the next page begins; empty: the range has ended. The caller frees it */
    uint64_t stamp; /* the read stamp */
    uint32_t retention_s;
    /* The history lacks a row, so the read fails with ERR_SNAPSHOT_EXPIRED. The callback `row` may set this too. */
    bool has_gap;

    /* the rest is private */
    struct node_txn *txn;
    uint64_t still_at;                      /* node_txn_still_at() */
    uint64_t began;                         /* a stamp: what is overdue then must not be shown */
    uint32_t passed, live, overdue, sweeps; /* numbers of rows, and of TXN_SWEEP steps */
    uint64_t now;                           /* the stamp at the last start */
    size_t bytes;                           /* of the keys and values that were shown */
    bool is_cut, has_ticked;
    bool scans; /* also for one key, if its side row or history may have to be read from the disk */
    struct buf value, side, overdue_keys, locked_key;
    struct txn_op *overdue_ops;
    struct txn_pause pause;
    struct storage_deleted deleted;
    struct storage_history *history; /* open while a scan runs, if it needs that */
    uint32_t backoff_ms;             /* of the last get or scan */
    union { /* stays last: node_txn_get() zeroes only the fields before it */
        struct region_read get;
        struct region_scan scan;
        struct txn_send sweep;
    };
};
void txn_read(struct node_txn *t, struct txn_read *r);
/* True if the read's stamp is old (txn_stamp_is_old()): read again after node_txn_tick(). */
bool txn_read_stamp_is_old(const struct txn_read *r);

/* Returns the pause that a client should make after this error. */
static inline uint32_t txn_backoff_ms(err_t rc)
{
    return rc == ERR_SERVER_IS_BUSY ? TXN_BACKOFF_MS : 0;
}

/* The same for a read, whose region may have asked for a longer one. */
static inline uint32_t txn_read_backoff_ms(const struct txn_read *r, err_t rc)
{
    return rc == ERR_SERVER_IS_BUSY && r->backoff_ms != 0 ? r->backoff_ms : txn_backoff_ms(rc);
}
