/* The durable, versioned catalog of routes. Here "the store" is the MVCC store (mvcc.h) that has the catalog's rows and
 * their history.
 *
 * A save is a compare-and-swap on the version. It checks all routes, then writes the changed ones in one batch,
 * together with the new version, the next free route id and the identity row (record.h). If two savers expect the same
 * version, one succeeds; the other gets ERR_CATALOG_VERSION_MISMATCH and changes nothing.
 *
 * A snapshot has the version and the routes as of one timestamp. This timestamp may be in the past, as long as the
 * store keeps that history.
 *
 * Gaps between routes are allowed. Overlaps are refused before anything is written, because the routing engine would
 * not accept them. Only catalog_plan_part() leaves this to its caller. catalog_next_route_id() never returns an id that
 * a route has had, even if the route was removed.
 *
 * The catalog may be stale, so it only helps to find a region. The region itself decides whether it has a key.
 *
 * There are two ways to save. catalog_save() plans and writes in one step, for a store without a Raft log. If writes
 * go through a Raft log, the caller gets the batch from catalog_plan(), encodes it with mvcc_batch_encode() and
 * proposes it. Every replica applies it with mvcc_mem_apply(), and catalog_write_error() translates the result. */
#pragma once

#include "catalog/delta.h"
#include "mvcc/mvcc.h"
#include "catalog/snapshot.h"

struct catalog {
    const struct mvcc *store;
    /* A random number (env_random()). The first save stores it as the catalog's incarnation, by which two catalogs can
     * be told apart. */
    struct catalog_id first_incarnation;
};

/* All functions with a parameter `c` return ERR_CATALOG_STORE_REQUIRED if it or its store is NULL. They also return the
 * errors of the store. Each kind of damaged record has its own error code. */

/* Returns the newest version, and reads only its row. 0: the catalog was never saved. */
MUST_USE err_t catalog_version(const struct catalog *c, uint64_t *ret, struct err *e);
/* Returns version, incarnation and hash as of timestamp `ts`. ERR_CATALOG_INTEGRITY: the identity row (record.h) is
 * missing or damaged, or has another version than the version row. */
MUST_USE err_t catalog_identity_at(const struct catalog *c, uint64_t ts,
                                   struct catalog_identity *ret, struct err *e);
/* Returns the newest catalog. The caller frees `ret`. ERR_CATALOG_INTEGRITY if the routes do not have the hash of the
 * identity. */
MUST_USE err_t catalog_snapshot(const struct catalog *c, struct catalog_snapshot *ret,
                                struct err *e);
/* Like catalog_snapshot(), as of the timestamp `ts`. */
MUST_USE err_t catalog_snapshot_at(const struct catalog *c, uint64_t ts,
                                   struct catalog_snapshot *ret, struct err *e);
/* Returns the first timestamp at which the catalog had `version`, or where the kept history begins if that is later.
 * ERR_NOT_FOUND: there is no such version yet; ERR_CATALOG_HISTORY_TRIMMED: the history of this version was deleted. */
MUST_USE err_t catalog_ts_of(const struct catalog *c, uint64_t version, uint64_t *ret,
                             struct err *e);
/* Returns the id for the next new route, which is the value of a stored counter. If no counter is stored, returns the
 * highest id of the stored routes plus 1, or 1 for an empty catalog. */
MUST_USE err_t catalog_next_route_id(const struct catalog *c, uint64_t *ret, struct err *e);
/* Like catalog_next_route_id(), as of the timestamp `ts`. */
MUST_USE err_t catalog_next_route_id_at(const struct catalog *c, uint64_t ts, uint64_t *ret,
                                        struct err *e);

/* A save that is ready to be written. Its memory is valid until catalog_plan_free(). */
struct catalog_plan {
    struct mvcc_batch batch;
    struct catalog_identity identity; /* of the new version */
    struct catalog_delta delta;       /* to be sent to readers after the batch was written */
    struct route_list routes;         /* copies of the routes that the caller gave, sorted */
    struct arena memory;
};
/* Plans a save, but does not write it. `routes` is the whole new catalog, in any order. Checks, in this order: the
 * store; each route, and that no id is repeated; overlaps; that the newest version is `expected`; overflows of version
 * and timestamps. The batch has no rows for unchanged routes. */
MUST_USE err_t catalog_plan(const struct catalog *c, uint64_t expected, const struct route *routes,
                            size_t count, struct catalog_plan *ret, struct err *e);
/* Like catalog_plan(), for some routes of a large catalog: removes the routes whose ids are in `removed`, adds or
 * replaces those in `routes`, and keeps all others without reading them. The caller must ensure that no routes overlap
 * afterwards. The first save must be made with catalog_plan(): ERR_CATALOG_VERSION_MISMATCH if `expected` is 0. */
MUST_USE err_t catalog_plan_part(const struct catalog *c, uint64_t expected,
                                 const uint64_t *removed, size_t removed_count,
                                 const struct route *routes, size_t count, struct catalog_plan *ret,
                                 struct err *e);
void catalog_plan_free(struct catalog_plan *plan); /* NULL and {0} are allowed */
/* Translates `rc`, the result of writing a plan: ERR_CONFLICT becomes ERR_CATALOG_VERSION_MISMATCH, and ERR_OVERFLOW
 * becomes ERR_CATALOG_VERSION_OVERFLOW. Other codes are returned unchanged. */
err_t catalog_write_error(const struct catalog_plan *plan, err_t rc, struct err *e);

/* Plans a save and writes it. `ret` may be NULL; else it becomes the new catalog, with `read_ts` 0. The caller frees
 * it. */
MUST_USE err_t catalog_save(const struct catalog *c, uint64_t expected, const struct route *routes,
                            size_t count, struct catalog_snapshot *ret, struct err *e);
