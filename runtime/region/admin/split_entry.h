/* The body of COMMAND_SPLIT, the log entry that splits a region.
 *
 *   | 1 u8 | n u8 | 0 u16 | key length u32 | conf_ver u64 | version u64 | right u64 | n peers' ids u64 | key |
 *
 * The first byte is the format version. `right` is the new region's id. Its peer i is on the same store as peer i of
 * the old region. The key begins with its namespace (storage/layout.h). A replica applies the split from these bytes
 * and the region's meta alone, because anything else could differ between replicas. */
#pragma once

#include "region/meta.h"

struct region_split {
    uint64_t conf_ver, version; /* the region's epoch when the split was proposed */
    uint64_t right;
    unsigned n;
    raft_id peers[RAFT_MAX_PEERS]; /* ascending */
    struct bytes key;              /* borrowed */
};

/* Appends the encoded split. ERR_NOMEM. */
MUST_USE err_t region_split_encode(const struct region_split *s, struct buf *ret);
/* Decodes a split. ERR_CORRUPTION. */
MUST_USE err_t region_split_decode(struct bytes in, struct region_split *ret);
/* Returns NULL, or a static text that says why the split is refused. The result depends only on the arguments, so all
 * replicas decide alike. */
const char *region_split_refused(const struct region_meta *meta, const struct region_split *s);
/* Splits `meta`, which becomes the left half. `right` receives the right half. After ERR_NOMEM nothing has changed. */
MUST_USE err_t region_split_cut(struct region_meta *meta, const struct region_split *s,
                                struct region_meta *right);
