/* The routing engine: finds the Raft group that serves a key. Readers never wait.
 *
 *   writers (one at a time)             engine                         readers (one for each thread)
 *   build a new table        -- swap --> [current table] <-- enter --  find, find, find ... leave
 *                                        [retired][retired]  freed when no reader and no reference uses them
 *
 * A reader publishes the address of the table that it uses (its hazard pointer), then checks that this table is still
 * the current one. After a swap the writer frees an old table only if no reader has published it and there is no
 * reference to it (catalog_table_ref()). So entering takes one atomic store and two atomic loads, and no lock. Each
 * reader and each reference keeps at most one old table in memory. A reader sees one whole version, never a mixture.
 *
 * The table may be stale. The region itself decides, by its range and epoch, whether it has a key. */
#pragma once

#include "catalog/delta.h"
#include "catalog/snapshot.h"
#include "catalog/table.h"
#include "env/env.h"

struct catalog_engine;
struct catalog_reader;

struct catalog_engine_config {
    /* true: the engine begins with one route, which maps all keys to group 1; false: it begins without routes */
    bool default_route;
    /* The number of accesses at which a route is hot. 0: accesses are counted, but no route becomes hot. Flotilla's
     * nodes do not use this feature. */
    uint64_t threshold;
    /* Called when a route is hot, on the thread whose access has reached the threshold. r->load is the number of
     * accesses; the engine counts from 0 again. NULL: the engine splits the route in its own table. The catalog does
     * not know of such a split, and the next snapshot removes it. */
    void (*hot)(void *user, const struct route *r);
    void *user;
    /* true: catalog_engine_update_route() replaces a route with the same range; false: it only adds routes */
    bool replace_equal;
};

MUST_USE err_t catalog_engine_new(struct env *env, const struct catalog_engine_config *config,
                                  struct catalog_engine **ret, struct err *e);
/* All readers must be closed and all references released. NULL is allowed. */
void catalog_engine_free(struct catalog_engine *en);

/* ---- Readers ---- */

MUST_USE err_t catalog_reader_open(struct catalog_engine *en, struct catalog_reader **ret,
                                   struct err *e);
void catalog_reader_close(struct catalog_reader *r); /* NULL is allowed */
/* Returns the current table, valid until the matching catalog_reader_leave(). Nested calls return the same table. One
 * thread at a time may use a reader. */
struct catalog_table *catalog_reader_enter(struct catalog_reader *r);
void catalog_reader_leave(struct catalog_reader *r);

/* Sets `ret` to a deep copy of the key's route, with its load (the number of accesses). The caller frees it with
 * route_free(). ERR_NOT_FOUND: no route has the key. catalog_table_find() between enter and leave is faster, because it
 * copies nothing. */
MUST_USE err_t catalog_engine_get_route(struct catalog_reader *r, struct bytes key,
                                        struct route *ret, struct err *e);
/* Sets `ret` to deep copies of all routes that overlap [start, end), with their loads, sorted by start key. `end`
 * NULL: to the end of all keys. The caller frees `ret`. */
MUST_USE err_t catalog_engine_get_intersecting(struct catalog_reader *r, struct bytes start,
                                               const struct bytes *end, struct route_list *ret,
                                               struct err *e);
/* Counts an access to the route of `key`. When the count reaches the threshold, the route is hot: see `hot` in
 * catalog_engine_config. Does nothing if no route has the key. */
void catalog_engine_record_access(struct catalog_reader *r, struct bytes key);

/* ---- Functions for any thread, without a reader ---- */

/* Sets `ret` to deep copies of all routes with their loads. */
MUST_USE err_t catalog_engine_copy_routes(struct catalog_engine *en, struct route_list *ret,
                                          struct err *e);
/* Return the version, or the whole identity, of the catalog that was applied last. */
uint64_t catalog_engine_version(struct catalog_engine *en);
void catalog_engine_identity(struct catalog_engine *en, struct catalog_identity *ret);
/* Returns the next value of a counter in memory: 1, 2, 3 ... Each new engine begins again at 1, so these numbers must
 * not be stored or sent. Used only by tests. */
uint64_t catalog_engine_next_timestamp_volatile(struct catalog_engine *en);

/* Applies a snapshot if it is newer than the table; all loads become 0. The snapshot's routes may be in any order.
 * ERR_ENGINE_SNAPSHOT_VERSION_STALE: the snapshot is older than the table. ERR_CATALOG_INTEGRITY: both have the same
 * version but different contents, or are from different catalogs. Invalid routes have error codes of their own. On an
 * error nothing changes. */
MUST_USE err_t catalog_engine_apply(struct catalog_engine *en,
                                    const struct catalog_snapshot *snapshot, struct err *e);

/* A snapshot that is arriving in parts. {0}: none is. */
struct catalog_parts {
    struct catalog_table
        *table;         /* of the routes so far; NULL: the head of the snapshot is not complete */
    struct digest hash; /* of these routes */
    uint32_t count;     /* of all routes */
    struct buf rest;    /* bytes that are not decoded yet */
};
/* Takes the next bytes of an encoded snapshot (snapshot.h), in a time that is proportional to their number. After the
 * last ones, applies it. Errors: as for catalog_snapshot_decode() and catalog_engine_apply(), but the ids are not
 * checked for duplicates. After an error and after the last part, `parts` is {0}. */
MUST_USE err_t catalog_engine_apply_part(struct catalog_engine *en, struct catalog_parts *parts,
                                         struct bytes part, bool is_last, struct err *e);
void catalog_parts_free(struct catalog_parts *parts);

/* Applies a delta; loads of unchanged routes are kept. If the table already has the version of the delta, nothing
 * changes. Routes that were never saved are dropped if the engine has no catalog yet.
 * ERR_CATALOG_VERSION_MISMATCH: deltas are missing before this one, or the table has a saved version and also routes
 * that were never saved. A newer snapshot helps in both cases.
 * ERR_ENGINE_SNAPSHOT_VERSION_STALE: the delta is older than the current version.
 * ERR_CATALOG_INTEGRITY: the result does not have the delta's hash, or the delta is from another catalog. */
MUST_USE err_t catalog_engine_apply_delta(struct catalog_engine *en,
                                          const struct catalog_delta *delta, struct err *e);
/* Adds an active route that is in no catalog, so its id is 0. `end` NULL: unbounded. If `replace_equal` is set, the
 * new route replaces one with the same range. If routes overlap, a lookup checks only the last route that starts at or
 * before the key; of routes with the same start, this is the one added last.
 * ERR_CATALOG_INVALID_ROUTE_RANGE: the end is not greater than the start. */
MUST_USE err_t catalog_engine_update_route(struct catalog_engine *en, struct bytes start,
                                           const struct bytes *end, uint64_t group_id,
                                           struct err *e);
/* Frees the old tables that are not in use any more. Every swap does so too. */
void catalog_engine_reclaim(struct catalog_engine *en);

struct catalog_engine_memory {
    size_t tables;  /* tables in memory, including the current one */
    size_t bytes;   /* size of the current table */
    size_t readers; /* open readers */
};
void catalog_engine_memory(struct catalog_engine *en, struct catalog_engine_memory *ret);
