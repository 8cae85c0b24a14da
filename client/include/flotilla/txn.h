/* Transactions, expiry, leases, locks and elections (docs/reference/transactions.md). They need a namespace of the mode
 * "txn"; others answer MODE_MISMATCH. The rules of client.h for threads, results and memory apply. All writes of this
 * header are exactly-once, and all reads go to leaders, whatever the settings of the handle are.
 *
 *     if (flotilla_txn_begin(db, ns, &tx, &error) != FLOTILLA_OK)
 *         return error.code;
 *     do {
 *         if (transfer(tx, &error) == FLOTILLA_OK)       your function: gets, scans, puts
 *             flotilla_txn_commit(tx, NULL, &error);
 *     } while (flotilla_txn_retry(tx, &error));
 *     flotilla_txn_close(tx);
 *     return error.code; */
#pragma once

#include "flotilla/client.h"

#ifdef __cplusplus
extern "C" {
#endif

/* When a key is deleted: set either `ttl_ms` or the lease. */
struct flotilla_expiry {
    uint64_t ttl_ms;             /* this long after the write */
    struct flotilla_bytes lease; /* when this key no longer has the version `lease_version` */
    uint64_t lease_version;
};

/* A key as a transaction sees it. */
struct flotilla_item {
    bool found;
    struct flotilla_bytes key, value; /* each is followed by a NUL */
    uint64_t version;                 /* 0: not found, or changed by this transaction */
    uint64_t expires;                 /* a stamp; 0: never, or put by this transaction */
    struct flotilla_bytes lease;      /* key of its lease; empty: none */
};

/* ---- Transactions ---- */

/* A transaction remembers what it has read, and keeps its writes until the commit. Before that it holds nothing in the
 * cluster. Close it before its handle. */
struct flotilla_txn;

FLOTILLA_API int flotilla_txn_begin(struct flotilla *db, uint32_t ns, struct flotilla_txn **ret,
                                    struct flotilla_error *error);
/* Drops the writes that were not committed. NULL is allowed. */
FLOTILLA_API void flotilla_txn_close(struct flotilla_txn *tx);

/* Reads see the transaction's own writes. Two reads may see different moments; then the commit fails. So commit also a
 * transaction that only reads. Results are valid until flotilla_txn_retry() or flotilla_txn_close(). TOO_LARGE: an
 * attempt needs more than 64 MiB of memory. */

/* Returns OK also if there is no such key: check ret->found. */
FLOTILLA_API int flotilla_txn_get(struct flotilla_txn *tx, struct flotilla_bytes key,
                                  struct flotilla_item *ret, struct flotilla_error *error);
/* Like `count` gets, but their requests are under way together. `ret` has room for `count` items. */
FLOTILLA_API int flotilla_txn_get_many(struct flotilla_txn *tx, const struct flotilla_bytes *keys,
                                       size_t count, struct flotilla_item *ret,
                                       struct flotilla_error *error);
/* Sets `*ttl_ms` to the time that the key, or its lease, had left when it was read; 0: the key is absent. Unlike after
 * a get, the commit also fails if a touch has extended that time. */
#define FLOTILLA_TTL_NEVER UINT64_MAX /* the key does not expire */
FLOTILLA_API int flotilla_txn_ttl(struct flotilla_txn *tx, struct flotilla_bytes key,
                                  uint64_t *ttl_ms, struct flotilla_error *error);
/* Sets `*ret` to the keys of `range` (NULL: all), at most range->limit. The commit fails if a key has been written,
 * added or deleted in the part of the range that was read. */
FLOTILLA_API int flotilla_txn_scan(struct flotilla_txn *tx, const struct flotilla_range *range,
                                   bool reverse, const struct flotilla_item **ret, size_t *count,
                                   struct flotilla_error *error);

/* Writes and checks send nothing. If one of them fails, the commit fails with the same error, so it is enough to test
 * that. */

/* `expiry` NULL: the key stays, also if it had an expiry or a lease before. */
FLOTILLA_API int flotilla_txn_put(struct flotilla_txn *tx, struct flotilla_bytes key,
                                  struct flotilla_bytes value, const struct flotilla_expiry *expiry,
                                  struct flotilla_error *error);
/* A key that has a value keeps its expiry or lease, or stays without one. A new key gets `if_new` (NULL: none). */
FLOTILLA_API int flotilla_txn_put_keeping(struct flotilla_txn *tx, struct flotilla_bytes key,
                                          struct flotilla_bytes value,
                                          const struct flotilla_expiry *if_new,
                                          struct flotilla_error *error);
FLOTILLA_API int flotilla_txn_delete(struct flotilla_txn *tx, struct flotilla_bytes key,
                                     struct flotilla_error *error);
/* Adds `delta` to a value that is a decimal number with 64 bits and a sign. An absent key counts as 0. This is no
 * read, so concurrent additions do not conflict. The key keeps its expiry or lease. */
FLOTILLA_API int flotilla_txn_add(struct flotilla_txn *tx, struct flotilla_bytes key, int64_t delta,
                                  struct flotilla_error *error);
/* Also gives the key `expiry` (NULL: as flotilla_txn_add()); with `only_if_new`, only if it had no value. */
FLOTILLA_API int flotilla_txn_add_expiring(struct flotilla_txn *tx, struct flotilla_bytes key,
                                           int64_t delta, const struct flotilla_expiry *expiry,
                                           bool only_if_new, struct flotilla_error *error);
/* Sets, shortens or (NULL) removes a key's expiry or lease. It is a put of the present value, so the key gets a new
 * version, but it is no read. The commit fails with NOT_FOUND if the key is absent, and the transaction gives it no
 * value. */
FLOTILLA_API int flotilla_txn_expire(struct flotilla_txn *tx, struct flotilla_bytes key,
                                     const struct flotilla_expiry *expiry,
                                     struct flotilla_error *error);
/* Extends the life of a key to `ttl_ms` after the commit. Value and version stay. It cannot be combined with other
 * writes to this key. */
FLOTILLA_API int flotilla_txn_touch(struct flotilla_txn *tx, struct flotilla_bytes key,
                                    uint64_t ttl_ms, struct flotilla_error *error);

enum flotilla_check {
    FLOTILLA_CHECK_VERSION, /* the key has `version`; 0: it is absent */
    FLOTILLA_CHECK_ABSENT,
    FLOTILLA_CHECK_EXISTS,
    FLOTILLA_CHECK_VALUE, /* the key has `value` */
};
/* Adds a condition for the commit. It concerns the key as it is before the transaction's writes. */
FLOTILLA_API int flotilla_txn_check(struct flotilla_txn *tx, struct flotilla_bytes key,
                                    enum flotilla_check check, uint64_t version,
                                    struct flotilla_bytes value, struct flotilla_error *error);

struct flotilla_committed {
    uint64_t stamp;
    uint64_t version;    /* without an add: the new version of the written keys */
    int64_t sum;         /* with one add: the key's new value */
    size_t failed_check; /* CONFLICT: which flotilla_txn_check() of the attempt, counted from 0 */
};
/* Does all writes or none, and ends the attempt. `ret` may be NULL.
 *
 *     ABORTED         something that the transaction has read has changed: flotilla_txn_retry()
 *     CONFLICT        a condition of flotilla_txn_check() is false
 *     UNDETERMINED    no response came before the deadline: all writes may have been done */
FLOTILLA_API int flotilla_txn_commit(struct flotilla_txn *tx, struct flotilla_committed *ret,
                                     struct flotilla_error *error);
/* Commits like flotilla_submit(), without waiting. The result has `code`, `hlc` and `version`. The transaction may be
 * closed at once. */
FLOTILLA_API int flotilla_txn_submit(struct flotilla_txn *tx, flotilla_done *done, void *user,
                                     struct flotilla_error *error);
/* Call this after each attempt, also after one that your code has given up: its reason may come from reads that were
 * never true together, so this function validates them.
 *
 * True: the reads were outdated. The transaction is empty again, and a random pause has passed: run your code again.
 * False, and `error` is unchanged: the result of the attempt is final. False, and `error` is set: the reads could not
 * be validated, or (ABORTED) all attempts within the handle's timeout had conflicts. Nothing was written then. */
FLOTILLA_API bool flotilla_txn_retry(struct flotilla_txn *tx, struct flotilla_error *error);

/* ---- Transactions on one key, like the functions above. `version` and `sum` may be NULL ---- */

FLOTILLA_API int flotilla_ttl(struct flotilla *db, uint32_t ns, struct flotilla_bytes key,
                              uint64_t *ttl_ms, struct flotilla_error *error);
FLOTILLA_API int flotilla_expire(struct flotilla *db, uint32_t ns, struct flotilla_bytes key,
                                 const struct flotilla_expiry *expiry, uint64_t *version,
                                 struct flotilla_error *error);
FLOTILLA_API int flotilla_put_expiring(struct flotilla *db, uint32_t ns, struct flotilla_bytes key,
                                       struct flotilla_bytes value,
                                       const struct flotilla_expiry *expiry, uint64_t *version,
                                       struct flotilla_error *error);
FLOTILLA_API int flotilla_put_keeping(struct flotilla *db, uint32_t ns, struct flotilla_bytes key,
                                      struct flotilla_bytes value,
                                      const struct flotilla_expiry *if_new, uint64_t *version,
                                      struct flotilla_error *error);
/* flotilla_cas_put() with `expiry` (NULL: none). With `keep`, as flotilla_put_keeping(). After CONFLICT, `*current` is
 * what a read finds just afterwards. */
FLOTILLA_API int flotilla_cas_put_expiring(struct flotilla *db, uint32_t ns,
                                           struct flotilla_bytes key, uint64_t expected,
                                           struct flotilla_bytes value,
                                           const struct flotilla_expiry *expiry, bool keep,
                                           uint64_t *version, struct flotilla_value *current,
                                           struct flotilla_error *error);
FLOTILLA_API int flotilla_increment(struct flotilla *db, uint32_t ns, struct flotilla_bytes key,
                                    int64_t delta, int64_t *sum, struct flotilla_error *error);
FLOTILLA_API int flotilla_increment_expiring(struct flotilla *db, uint32_t ns,
                                             struct flotilla_bytes key, int64_t delta,
                                             const struct flotilla_expiry *expiry, bool only_if_new,
                                             int64_t *sum, struct flotilla_error *error);

/* ---- Leases, locks, elections ---- */

/* A lease is a key with a time to live, which the library renews until the lease is closed. For that, the first lease
 * of a handle starts a thread with its own connections, so the program may block or compute meanwhile. The thread
 * receives no signals. A child of fork() does not hold its parent's leases. Close leases before their handle. */
struct flotilla_lease;

enum { FLOTILLA_LEASE_TTL_MIN_MS = 500 };

/* Creates a lease. `key` empty: "lease/" and random digits. CONFLICT: the key exists. */
FLOTILLA_API int flotilla_lease_grant(struct flotilla *db, uint32_t ns, struct flotilla_bytes key,
                                      uint32_t ttl_ms, struct flotilla_lease **ret,
                                      struct flotilla_error *error);
/* Takes a lock: waits until `key` is absent, and creates it as a lease with `value`. CONFLICT: it is still held after
 * `wait_ms` (0: does not wait; -1: no limit). Signals do not end the wait, and neither does an outage: its error is
 * returned only when `wait_ms` is over. Waiters have no order. UNDETERMINED: the key may exist without a holder,
 * until it expires.
 *
 * This is also an election: the holder leads, and `value` names it. Others read or watch the key. */
FLOTILLA_API int flotilla_lock(struct flotilla *db, uint32_t ns, struct flotilla_bytes key,
                               struct flotilla_bytes value, uint32_t ttl_ms, int wait_ms,
                               struct flotilla_lease **ret, struct flotilla_error *error);
/* Returns the fencing token, which is the version of the lease's key. Later holders of the key have greater ones. A
 * transaction with FLOTILLA_CHECK_VERSION for it commits only while the lease is held. */
FLOTILLA_API uint64_t flotilla_lease_token(const struct flotilla_lease *lease);
/* Returns the key and version of the lease, for puts that attach keys to it. Valid until the lease is closed. */
FLOTILLA_API const struct flotilla_expiry *flotilla_lease_expiry(
    const struct flotilla_lease *lease);
/* Returns how many milliseconds the lease lasts without another renewal, by this machine's clock. 0: it is lost for
 * good, because it was not renewed in time, or a renewal has found its key deleted or replaced. Sends nothing. */
FLOTILLA_API uint32_t flotilla_lease_left(struct flotilla_lease *lease);
/* Ends the renewals and deletes the lease's key: releases the lock, or resigns. The attached keys are deleted soon
 * after. CONFLICT: the lease had ended before. The caller still closes the lease. */
FLOTILLA_API int flotilla_lease_revoke(struct flotilla_lease *lease, struct flotilla_error *error);
/* Frees the lease. Sends nothing: unless it was revoked, it expires after its time to live. NULL is allowed. */
FLOTILLA_API void flotilla_lease_close(struct flotilla_lease *lease);

#ifdef __cplusplus
}
#endif
