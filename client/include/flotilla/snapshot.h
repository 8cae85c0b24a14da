/* Snapshots: reads of many keys as they were at one moment, and the history of a key (docs/reference/snapshots.md).
 * They need a namespace of the mode "txn" that keeps a history. The rules of client.h for threads, results and memory
 * apply.
 *
 *     if (flotilla_snapshot(db, ns, 0, 0, &stamp, &error) != FLOTILLA_OK ||
 *         flotilla_snapshot_scan(db, ns, stamp, &accounts, false, &scan, &error) != FLOTILLA_OK)
 *         return error.code;
 *     while (flotilla_scan_next(scan, &row, &error))
 *         ...
 *     flotilla_scan_close(scan);
 *
 * A snapshot is only a stamp. It holds nothing in the cluster, need not be closed, and other handles and programs may
 * read at it too. A read always gives the same result, until the stamp is older than the namespace's history: then it
 * fails with SNAPSHOT_EXPIRED. flotilla_set_staleness() and flotilla_set_at_least() have no effect here. */
#pragma once

#include "flotilla/watch.h"

#ifdef __cplusplus
extern "C" {
#endif

/* Takes a snapshot, and sets `*stamp`. If `at` and `ago_ms` are 0, it has every write that was acknowledged before this
 * call. Otherwise it shows the past: the stamp `at`, such as that of a write or milliseconds since 1970 << 16; or
 * `ago_ms` before now, by a node's clock. Without waiting: FLOTILLA_OP_SNAPSHOT.
 *
 *     NO_HISTORY         the namespace keeps none: flotilla namespace alter NAME --history DURATION
 *     STAMP_TOO_OLD      the history does not reach back so far
 *     STAMP_IN_FUTURE */
FLOTILLA_API int flotilla_snapshot(struct flotilla *db, uint32_t ns, uint64_t at, uint32_t ago_ms,
                                   uint64_t *stamp, struct flotilla_error *error);
/* Like flotilla_cas_get(), but an absent key has the version 0. Without waiting: FLOTILLA_OP_SNAPSHOT_GET. */
FLOTILLA_API int flotilla_snapshot_get(struct flotilla *db, uint32_t ns, uint64_t stamp,
                                       struct flotilla_bytes key, struct flotilla_value *ret,
                                       struct flotilla_error *error);
/* Like a flotilla_snapshot_get() of each key, but the requests are under way together. `ret` has room for `count`
 * values, each for flotilla_value_free(). After an error they are all {0}. */
FLOTILLA_API int flotilla_snapshot_get_many(struct flotilla *db, uint32_t ns, uint64_t stamp,
                                            const struct flotilla_bytes *keys, size_t count,
                                            struct flotilla_value *ret,
                                            struct flotilla_error *error);
/* Like flotilla_cas_scan() and flotilla_cas_scan_reverse(), but all pages show the same moment. */
FLOTILLA_API int flotilla_snapshot_scan(struct flotilla *db, uint32_t ns, uint64_t stamp,
                                        const struct flotilla_range *range, bool reverse,
                                        struct flotilla_scan **ret, struct flotilla_error *error);

/* Begins to list the changes of a key, the newest first; at most `limit`, 0: all. The list has every change within the
 * history, and the last one before it if that left a value. It is a scan whose rows are read with
 * flotilla_history_next(); the other functions for scans apply. */
FLOTILLA_API int flotilla_history(struct flotilla *db, uint32_t ns, struct flotilla_bytes key,
                                  uint64_t limit, struct flotilla_scan **ret,
                                  struct flotilla_error *error);
/* Like flotilla_scan_next(). Sets `kind`, `key`, `value`, `version` and `stamp`: snapshots from this stamp on have the
 * change. */
FLOTILLA_API bool flotilla_history_next(struct flotilla_scan *scan, struct flotilla_event *change,
                                        struct flotilla_error *error);

#ifdef __cplusplus
}
#endif
