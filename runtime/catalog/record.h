/* The rows of a catalog in its store: their keys and their values. The first byte of a value is the version of its
 * encoding; be64 is a big-endian number of 8 bytes.
 *
 *   !dist|meta|identity        01 | incarnation, 16 bytes | version be64 | content hash, 32 bytes
 *   !dist|meta|next_route_id   01 | be64, never 0
 *   !dist|meta|version         01 | be64
 *   !dist|route| id be64       a route's record (route.h). These keys sort like the ids
 *
 * The identity row changes in the same atomic write as the version. It says which catalog this is and which content the
 * version has. So a reader can detect that two copies have the same version but different routes. */
#pragma once

#include "base/digest.h"

enum { RECORD_ROUTE_KEY_SIZE = 12 + 8, RECORD_NUMBER_SIZE = 9, RECORD_IDENTITY_SIZE = 57 };

/* Return the keys of the rows. The bytes are constants: do not free them. */
struct bytes record_version_key(void);
struct bytes record_next_route_id_key(void);
struct bytes record_identity_key(void);
struct bytes record_route_prefix(void);
/* Returns a key that is greater than the keys of all routes. */
struct bytes record_route_prefix_end(void);

void record_route_key(uint64_t id, uint8_t out[RECORD_ROUTE_KEY_SIZE]);
/* Returns true if the key begins with record_route_prefix(). The rest of the key is not checked. */
bool record_is_route_key(struct bytes key);
/* Sets `*ret` to the id in the key of a route. False: the key has another prefix or another length. */
MUST_USE bool record_route_id_from_key(struct bytes key, uint64_t *ret);

void record_version_encode(uint64_t version, uint8_t out[RECORD_NUMBER_SIZE]);
MUST_USE err_t record_version_decode(struct bytes in, uint64_t *ret, struct err *e);
void record_next_route_id_encode(uint64_t id, uint8_t out[RECORD_NUMBER_SIZE]);
MUST_USE err_t record_next_route_id_decode(struct bytes in, uint64_t *ret, struct err *e);

/* Identifies a catalog: a random number from its first save. All zero: not known. */
struct catalog_id {
    uint8_t bytes[16];
};
/* Identifies one version of a catalog. It is stored in the identity row, and sent with every snapshot and delta. */
struct catalog_identity {
    uint64_t version; /* 0: the catalog was never saved, and the other fields are zero */
    struct catalog_id incarnation;
    struct digest hash; /* of the content (catalog/hash.h); all zero: not known */
};

void record_identity_encode(const struct catalog_identity *identity,
                            uint8_t out[RECORD_IDENTITY_SIZE]);
/* Decodes the value of the identity row. ERR_CATALOG_INTEGRITY: it is malformed. */
MUST_USE err_t record_identity_decode(struct bytes in, struct catalog_identity *ret, struct err *e);
