/* The revision of each app that a region has. With it its leader can run procedures while it does not reach the
 * PD leader (node/procedure/apps.h). Only COMMAND_APP, splits and merges change it, so replicas agree.
 *
 *   sessions   region u64 | 2^64 - 2 u64 | ns u32 | 0 u32   ->   since u64: all that a call reads
 *              region u64 | 2^64 - 2 u64 | ns u32 | 1 u32   ->   since u64 | revision u64 | files
 *
 * The libraries of a Redis database are a second kind of app, with 2 and 3 at the end of the keys. In a namespace of
 * the mode txn that kind has a copy of the states of its tables.
 * The rows are beside the region's deduplication records, so snapshots carry them, and backups do not.
 *
 * 1. The revision of a key's region never gets older: a command and a merge keep the newer one, and a split copies it.
 * 2. A split leaves each half only the apps of the namespaces of which it has keys. */
#pragma once

#include "base/buf.h"
#include "base/err.h"

struct storage;

enum storage_app_kind { STORAGE_APP_PROCEDURES, STORAGE_APP_LIBRARIES, STORAGE_APP_KINDS };
#define STORAGE_LIBRARIES_REVISION UINT64_MAX /* marks that kind, whose `files` only Lua can read */

struct storage_app {
    uint64_t since; /* orders the revisions (pd/revisions.h); never 0 */
    uint64_t revision;
    struct bytes
        files; /* packed (base/value.h); empty: the revision leaves the namespace without an app */
};
void storage_app_encode(const struct storage_app *app, struct buf *out); /* appends */
/* `ret->files` points into `in`. False: it is malformed. */
MUST_USE bool storage_app_decode(struct bytes in, struct storage_app *ret);
/* True if a key of the family `sessions` is that of such a row. */
bool storage_app_is_row(struct bytes key);

/* Any thread may call the functions below, which read the disk. */

/* Sets `ret` to the `since` of the region's revision; 0: it has none. */
MUST_USE err_t storage_app_since(struct storage *store, uint64_t region, uint32_t ns,
                                 enum storage_app_kind kind, uint64_t *ret, struct err *e);
/* Appends the encoded revision, if the region has one. */
MUST_USE err_t storage_app_read(struct storage *store, uint64_t region, uint32_t ns,
                                enum storage_app_kind kind, struct buf *ret, struct err *e);
/* Sets `*ns` to the next higher namespace of which the region has an app of any kind; 0: there is none. */
MUST_USE err_t storage_app_next(struct storage *store, uint64_t region, uint32_t *ns,
                                struct err *e);
