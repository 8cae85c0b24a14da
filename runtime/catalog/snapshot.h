/* One whole version of a catalog: its identity and its routes. */
#pragma once

#include "catalog/record.h"
#include "catalog/route.h"

struct catalog_snapshot {
    struct catalog_identity identity;
    uint64_t read_ts;         /* timestamp of the read; 0 in the result of a save */
    struct route_list routes; /* sorted by route_compare() */
};

/* Frees and resets to {0}. NULL and {0} are allowed. */
void catalog_snapshot_free(struct catalog_snapshot *s);

/* Appends the encoded snapshot. Numbers are little-endian, but those in the records of routes are big-endian (route.h):
 *
 *   u8 format = 1 | u64 version | incarnation, 16 bytes | hash, 32 bytes
 *   | u64 read ts | u32 count | count times: u32 len | record */
MUST_USE err_t catalog_snapshot_encode(const struct catalog_snapshot *s, struct buf *out,
                                       struct err *e);
/* Decodes a snapshot. The caller frees `ret`. ERR_CORRUPTION: the bytes are malformed; ERR_CATALOG_INTEGRITY: the
 * routes do not have the hash of the identity. Invalid routes have error codes of their own. Memory is bounded by the
 * length of `in`. */
MUST_USE err_t catalog_snapshot_decode(struct bytes in, struct catalog_snapshot *ret,
                                       struct err *e);

enum {
    CATALOG_SNAPSHOT_HEAD_SIZE = 1 + 8 + 16 + DIGEST_SIZE + 8 + 4
}; /* bytes before the routes */
/* Reads the head of a snapshot from the start of `in`. `count`: of its routes. False: it is malformed. */
MUST_USE bool catalog_snapshot_take_head(struct bytes *in, struct catalog_snapshot *s,
                                         uint32_t *count);
