/* The sizes and times with which a node serves transactions and watches. Users cannot set them. Simulations choose
 * small ones, so that a few keys fill a page, a batch or a table. None is 0. */
#pragma once

#include <stdint.h>

enum { TXN_SWEEP_KEYS_MAX = 1024 };
enum { TXN_KEEP_S = 30, TXN_KEEP_BYTES = 64 << 20 }; /* the defaults of `reply` */

struct txn_limits {
    uint32_t lock_ms;  /* from the start of an attempt to the deadline of its locks */
    uint32_t step_ms;  /* after which a step gives up on the regions that have not applied it */
    uint32_t wait_ms;  /* of one request for locks; its client then sends it again */
    uint32_t stuck_ms; /* age of a committed lock from which reads no longer wait for it */
    uint32_t
        turn_ms; /* for which a transaction holds back its rivals on one node, or its checks wait */
    uint32_t tries_without_turn; /* of a transaction with checks */
    uint32_t starving_ms;        /* age from which a client's transaction reserves what it checks */
    uint32_t reservations;       /* keys and ranges that such transactions reserve on a store */
    uint32_t busy_attempts;      /* of a namespace, from which a store lets a FINISH wait */
    uint32_t ride_ms;            /* for which it waits */
    uint32_t resolving;          /* attempts that a store resolves at a time */
    uint32_t store_leases;       /* different leases of the keys of a store */
    struct {
        uint32_t ops, bytes;   /* of one step, when a call commits or an attempt is finished */
        uint32_t listed_bytes; /* of written keys; the primary of a call with more lists ranges */
        uint32_t ranges;       /* that an attempt checks at a time */
    } part;
    struct {
        uint32_t tombstones; /* that a page passes in addition to its limit */
        uint32_t overdue;    /* keys that a read sweeps at once; at most TXN_OVERDUE_KEYS_MAX */
        uint32_t range_rows, range_bytes; /* of a page in the check of a range */
    } read;
    struct {
        uint32_t agenda_bytes;
        uint32_t soon_ms;     /* keys that are due later are left to a scan */
        uint32_t span_rows;   /* side rows that a scan reads to find one such key */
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
        uint32_t part_bytes;  /* a larger reply is stored in parts; at most TXN_KEPT_RESULT_MAX */
        uint32_t whole_bytes; /* another node downloads a larger one, in such parts */
    } reply;
    struct {
        /* A batch takes no further call when it has reached one of these four. */
        uint32_t batch_calls, batch_instructions, batch_entry_bytes, batch_memory_bytes;
        /* A call that needs more than one of these is large. */
        uint32_t small_instructions, small_reads, small_writes;
        uint32_t kept_bytes; /* from this size on, a large call keeps no rows of long scans */
        uint32_t runners;    /* calls that run alone at a time, for each 512 MiB of memory_bytes */
        uint32_t replicas;   /* of this store, from which such a call guesses rows. May be 0 */
        uint32_t claimed_keys; /* that it reserves one by one; for more it reserves their regions */
        uint32_t page_rows;    /* of the first page that a call reads */
        uint32_t
            conflicts; /* after which a call reserves its keys; after twice as many, their regions */
        uint32_t reserving;  /* calls of a node, besides the large one, that reserve at a time */
        uint32_t reserve_ms; /* for which a reservation lasts without a further request */
        uint32_t polls; /* of calls that wait over regions; further ones look again after a pause */
        uint32_t timers;      /* that a store runs at a time */
        uint32_t retry_ms;    /* after the first failure of a timer */
        uint32_t worker_jobs; /* that a worker takes at a time */
        uint32_t lua_bytes;   /* replaces the limit of the account of procedures; 0: it does not */
        uint32_t
            assured_bytes;   /* of Lua, and of rows, for a small call while that account is full */
        uint32_t lean_bytes; /* a larger Lua state is the first to be closed */
        uint32_t idle_ms;    /* after which an unused one is closed */
        uint32_t gather_ms;  /* for which Redis commands wait to share a call; 0: one turn */
        uint32_t block_rows; /* as in struct txn_draft_call */
        uint32_t step_rows;  /* of a Redis command that works in steps; 0: by its budget */
    } call;
};
extern const struct txn_limits txn_limits_default;
