/* The hash of a catalog's content. It is a sum over the routes, so a save only subtracts old routes and adds new ones.
 *
 *   hash(routes) = catalog_hash_empty() + sum over routes of BLAKE2b-256(the encoded route)
 *
 * Two hashes are added as four separate 64-bit words, each modulo 2^64.
 *
 * The hash does not depend on the order of routes. It detects mixed up, lost or damaged routes. It does not protect
 * against deliberate collisions: whoever can choose routes can change the catalog anyway. */
#pragma once

#include "base/digest.h"
#include "catalog/record.h"
#include "catalog/route.h"

/* Returns the hash of a catalog without routes. It is not all zero, which would mean "not known". */
struct digest catalog_hash_empty(void);
void catalog_hash_add(struct digest *hash, const struct route *r);
void catalog_hash_remove(struct digest *hash, const struct route *r);
struct digest catalog_hash_of(const struct route *routes, size_t count);

/* Return true if the hash or id is known, that is, if not all of its bytes are zero. */
bool catalog_hash_known(const struct digest *hash);
bool catalog_id_known(const struct catalog_id *id);

/* Checks that two identities can belong to one catalog. ERR_CATALOG_INTEGRITY: their incarnations differ, or their
 * versions are equal and their hashes differ. An incarnation or a hash is compared only if both identities have it. */
MUST_USE err_t catalog_identity_check(const struct catalog_identity *have,
                                      const struct catalog_identity *received, struct err *e);
