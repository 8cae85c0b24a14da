/* Shared by the files that serve requests of txn namespaces. */
#pragma once

#include <stdatomic.h>

#include "sharing/forecast.h"
#include "base/map.h"
#include "sharing/pool.h"
#include "node_int.h"
#include "region/changes.h"
#include "txn.h"

struct agenda;
struct txn_turn;

struct node_txn {
    struct node *node;
    struct kv *kv;
    kv_refuse_fn *refuse;
    const struct txn_limits *limits;
    struct list pauses;               /* struct txn_pause */
    struct list fan_outs;             /* struct fan_out */
    struct list resolving;            /* of finish.c */
    struct list finishing;            /* of finish.c: this node's own attempts */
    void (*finished)(struct node *n); /* of node_txn_is_finishing() */
    struct map waiters, turns;        /* of queues.c */
    struct list spares;               /* of plain.c: the memory of reads that have ended */
    unsigned spare_count;
    struct map riders; /* of finish.c, by region */
    struct map onsets; /* of snapshot.c */
    struct region_observer observer;
    const struct agenda *agenda; /* set by the sweeper */
    /* Set by procedure/: runs the key's timer if that is due, which may fail silently. Copies `key`. False: too many
     * timers are running. */
    bool (*run_timer)(void *procedures, uint32_t ns, struct bytes key);
    void *procedures;
    /* Set by procedure/: script_app_files_check_plain() for the app of a namespace. */
    err_t (*check_plain)(void *apps, uint32_t ns, struct bytes key, struct err *e);
    void *apps;
    struct list reservations; /* of reserve.c */
    struct pool reserved;     /* their number, by namespace */
    struct pool admitted;     /* of commit.c: transactions that make attempts, by namespace */
    struct forecast forecast;
    uint64_t contended_until; /* of attempt.c; env_now() */
    bool stopped;
    struct node_txn_stats stats;
    _Atomic uint64_t last_client_write;
};

/* For node_txn_last_client_write(). Any thread. */
static inline void txn_note_client_write(struct node_txn *t, uint64_t since)
{
    if (since > atomic_load_explicit(&t->last_client_write, memory_order_relaxed))
        atomic_store_explicit(&t->last_client_write, since, memory_order_relaxed);
}

/* Returns the region of this store that serves the key; 0: none. */
uint64_t txn_region_of(const struct node_txn *t, uint32_t ns, struct bytes key);

/* Refuses the writes of clients to a namespace of the mode redis: ERR_FAILED_PRECONDITION. */
MUST_USE err_t txn_check_writable(const struct node_txn *t, uint32_t ns, struct err *e);
/* Like node_txn_check_namespace(), but accepts the key with which a restore marks its namespace. */
MUST_USE err_t txn_check_key(const struct node_txn *t, uint32_t ns, struct bytes key,
                             uint32_t *retention_s, struct err *e);

/* ERR_RESOURCE_EXHAUSTED: the command's step attaches a key to one more lease than the sweeper should have to read. */
MUST_USE err_t txn_check_leases(const struct node_txn *t, const struct command *command,
                                struct err *e);

/* A check fails once its stamp is older than the retention, so a read should leave it nine tenths of that time. True if
 * this read stamp does not. */
bool txn_stamp_is_old(const struct node_txn *t, uint64_t stamp, uint32_t retention_s);

/* Returns the time that is added to a time to live: stamps follow the fastest clock of the cluster, but they lag behind
 * it until the next message of its store. */
uint32_t txn_ahead_ms(const struct node_txn *t);

/* The pauses of a request that has met a lock. They grow, and are random, so that rivals do not meet again. */
struct txn_pause {
    void (*resume)(
        struct txn_pause *p); /* and the next one; the other fields are private, and 0 at first */
    bool awaits_release;      /* it ends when a reservation does (reserve.h) */
    struct node_txn *txn;     /* NULL between two pauses */
    struct txn_place *places;
    struct list link;
    struct env_timer timer;
    unsigned count;
    uint64_t first; /* env_now() at the first pause */
};
enum { TXN_BACKOFF_MS = 20 }; /* suggested with ERR_SERVER_IS_BUSY */
/* ERR_OK: `resume` is called later. ERR_SERVER_IS_BUSY: the request has waited long enough, or its `deadline` is near.
 * ERR_UNAVAILABLE: the node stops. */
MUST_USE err_t txn_pause(struct node_txn *t, struct txn_pause *p, uint64_t deadline, struct err *e);
/* Like txn_pause(), but longer: for a request that will be woken (queues.h). */
MUST_USE err_t txn_pause_long(struct node_txn *t, struct txn_pause *p, uint64_t deadline,
                              struct err *e);

/* Returns the oldest stamp at which the namespace can be read; UINT64_MAX: it has no history. */
uint64_t txn_history_floor(const struct node_txn *t, uint32_t ns);
/* ERR_STAMP_IN_FUTURE: no store's clock can have reached this stamp. */
MUST_USE err_t txn_check_reached(const struct node_txn *t, uint64_t stamp, struct err *e);

/* False: no store can have read a snapshot of the namespace yet. */
bool txn_may_have_snapshots(const struct node_txn *t, uint32_t ns);
/* Notes the namespaces that have got their first history. Call it at least once a second. */
void txn_onsets_tick(struct node_txn *t);
/* False: txn_may_have_snapshots() may still be false on some store, so this one must not read a snapshot. */
bool txn_onset_is_over(const struct node_txn *t, uint32_t ns);

void txn_handle_snapshot(void *self, const struct node_call *call);
void txn_handle_stamp(void *self, const struct node_call *call);
void txn_handle_history(void *self, const struct node_call *call);
void txn_handle_commit(void *self, const struct node_call *call);
void txn_handle_page(void *self, const struct node_call *call);
void txn_handle_step(void *self, const struct node_call *call);
void txn_handle_fetch(void *self, const struct node_call *call);
void txn_handle_range(void *self, const struct node_call *call);
