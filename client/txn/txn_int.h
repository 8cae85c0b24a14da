/* A transaction in the client.
 *
 *   txn_read.c    get, scan ----------> reads ------.
 *   txn.c         check --------------> conditions --+--> txn_commit.c: one TxnRequest, with the checks in this order
 *                 put, delete, add ---> writes -----'
 *
 * All keys, values and results of an attempt are in its arena. */
#pragma once

#include "base/arena.h"
#include "base/map.h"
#include "model/txn_wire.h"
#include "client_int.h"
#include "flotilla/txn.h"

struct client_txn_check {
    enum txn_check_kind kind;
    struct bytes key, value, end;
    uint64_t version, read_stamp;
};
struct client_txn_checks {
    struct client_txn_check *items;
    uint32_t count, cap;
};
struct client_txn_write {
    enum txn_write_kind kind;
    struct bytes key, value, lease;
    uint64_t ttl_ms, lease_version;
    int64_t delta;
    bool keeps_expiry; /* as on the wire, but also true for an add without an expiry */
};

struct flotilla_txn {
    struct flotilla *f;
    uint32_t ns;
    struct arena arena;
    bool is_full; /* the last copy has exceeded the limit of the arena */
    struct client_txn_checks reads, conditions;
    struct map rows;                 /* by key: what gets have read (txn_read.c) */
    struct client_txn_write *writes; /* sorted, one for each key */
    uint32_t write_count, write_cap;
    struct flotilla_error failure; /* of the first write or check that was not kept */
    bool has_ended;                /* the attempt was committed, with the result `code` */
    int code;
    uint64_t max_offset_ms; /* from the last response to a read */
    unsigned retries;
    uint64_t retry_until; /* set by the first retry */
    uint64_t place;       /* these two are those of the last TxnResponse */
    bool has_turn;
};

static inline struct flotilla_bytes client_public_bytes(struct bytes b)
{
    return flotilla_bytes(b.len > 0 ? (const void *)b.data : "", b.len);
}

static inline bool client_txn_has_expiry(const struct client_txn_write *w)
{
    return w->ttl_ms != 0 || w->lease.len > 0;
}

/* Empties the transaction for another attempt. */
void client_txn_reset(struct flotilla_txn *tx);
/* Clears `error`. Fails if the attempt has ended, or `key` (may be NULL) is no valid key. */
int client_txn_enter(const struct flotilla_txn *tx, const struct flotilla_bytes *key,
                     struct flotilla_error *error);
/* Replaces `*b` by a copy in the arena, followed by a NUL. False: report client_txn_no_memory(). */
bool client_txn_keep(struct flotilla_txn *tx, struct bytes *b);
int client_txn_no_memory(const struct flotilla_txn *tx, struct flotilla_error *error);
/* Adds a copy of `check` to `reads` or `conditions`. */
int client_txn_add_check(struct flotilla_txn *tx, struct client_txn_checks *to,
                         struct client_txn_check check, struct flotilla_error *error);
/* Returns the number of writes with keys before `key`. */
uint32_t client_txn_writes_before(const struct flotilla_txn *tx, struct bytes key);
/* Returns the write to `key`; NULL: there is none. */
struct client_txn_write *client_txn_write_to(const struct flotilla_txn *tx, struct bytes key);
/* Replaces the decimal number `*value` by its sum with `delta`, as a node would. */
int client_txn_sum(struct flotilla_txn *tx, struct bytes *value, int64_t delta,
                   struct flotilla_error *error);
