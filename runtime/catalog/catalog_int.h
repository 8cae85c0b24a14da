/* Functions of catalog.c for the other files of this folder. */
#pragma once

#include "catalog/catalog.h"

/* Returns ERR_CATALOG_STORE_REQUIRED if `c` is NULL or has no MVCC store. */
MUST_USE err_t catalog_check(const struct catalog *c, struct err *e);
/* Returns the version as of `ts`; 0: the catalog was not saved yet. */
MUST_USE err_t catalog_version_at(const struct catalog *c, uint64_t ts, uint64_t *ret,
                                  struct err *e);
/* Returns the stored id for the next new route as of `ts`; 0: there is none. */
MUST_USE err_t catalog_next_id_at(const struct catalog *c, uint64_t ts, uint64_t *ret,
                                  struct err *e);
/* Returns all routes as of `ts`, in the order of ids. The caller frees `ret`. */
MUST_USE err_t catalog_routes_at(const struct catalog *c, uint64_t ts, struct route_list *ret,
                                 struct err *e);
/* Returns the routes as of `ts` whose ids are in `ids` (ascending); ids without a route are left out. The caller frees
 * `ret`. */
MUST_USE err_t catalog_some_routes_at(const struct catalog *c, uint64_t ts, const uint64_t *ids,
                                      size_t count, struct route_list *ret, struct err *e);
