/* The sizes and times with which a node serves transactions and watches. Users cannot set them. Simulations choose
 * small ones, so that a few keys fill a page, a batch or a table. None is 0. */
#pragma once

#include <stdint.h>

enum { TXN_SWEEP_KEYS_MAX = 1024 };
enum { TXN_KEEP_S = 30, TXN_KEEP_BYTES = 64 << 20 }; /* the defaults of `reply` */

struct txn_limits {
    uint32_t lock_ms;  /* from the start of an attempt to the deadline of its locks */
    uint32_t wait_ms;  /* of one request for locks; its client then sends it again */
    uint32_t stuck_ms; /* age of a committed lock from which reads no longer wait for it */
    uint32_t turn_ms;  /* for which a transaction holds back its rivals on one node */
    uint32_t tries_without_turn; /* of a transaction with checks */
    uint32_t resolving;          /* attempts that a store resolves at a time */
    uint32_t store_leases;       /* different leases of the keys of a store */
    struct {
        uint32_t tombstones; /* that a page passes in addition to its limit */
        uint32_t overdue;    /* keys that a read sweeps at once; at most TXN_OLD_OPS_MAX */
        uint32_t range_rows, range_bytes; /* of a page in the check of a range */
    } read;
    struct {
        uint32_t agenda_bytes;
        uint32_t soon_ms;     /* keys that are due later are left to a scan */
        uint32_t batch_keys;  /* of one TXN_SWEEP; at most TXN_SWEEP_KEYS_MAX */
        uint32_t batch_bytes; /* must fit into the smallest log entry */
        uint32_t page_bytes;  /* of side rows */
        uint32_t busy;        /* ranges that read or write at a time */
        uint32_t lease_reads; /* at a time, and in a tick */
        /* Between two scans of a range, and two reads of a lease. A tick is a tenth of it; at least 10. */
        uint32_t pause_ms;
    } sweep;
    struct {
        uint32_t page_bytes;
        /* No memory is reserved for the response to a waiting poll. If it would be larger, the watcher asks again. */
        uint32_t woken_bytes;
        uint32_t extra_rounds; /* of a catch-up over several regions */
    } watch;
    struct {
        uint32_t keep_s, room_kib; /* as in struct txn_keep */
        uint32_t part_bytes; /* a larger reply is stored in parts; at most TXN_KEPT_RESULT_MAX */
    } reply;
    struct {
        /* A batch takes no further call when it has reached one of these four. */
        uint32_t batch_calls, batch_instructions, batch_entry_bytes, batch_memory_bytes;
        uint32_t page_rows;  /* of the first page that a batch reads from the engine */
        uint32_t conflicts;  /* after which a call over regions reserves what it reads */
        uint32_t reserve_ms; /* for which a reservation lasts without a further request */
        uint32_t polls; /* of calls that wait over regions; further ones look again after a pause */
        uint32_t timers;      /* that a store runs at a time */
        uint32_t retry_ms;    /* after the first failure of a timer */
        uint32_t worker_apps; /* that a worker keeps loaded */
        uint32_t gather_ms;   /* for which Redis commands wait to share a call; 0: one turn */
    } call;
};
extern const struct txn_limits txn_limits_default;
