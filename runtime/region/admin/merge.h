/* The bodies of COMMAND_FENCE and COMMAND_MERGE, little-endian. Each begins with the number of its format, 1. The names
 * are those of the fields below.
 *
 *   FENCE   | 1 u8 | kind u8 | 0 u16 | conf_ver u64 | version u64 | other u64 |
 *   MERGE   | 1 u8 | end_unbounded u8 | 0 u16 | conf_ver u64 | version u64 | right u64 | right_version u64 |
 *           | index u64 | term u64 | length of start u32 | start | end | */
#pragma once

#include "region/meta.h"

enum region_fence_command_kind {
    /* for the right region: it accepts no writes. `other`: id of the left region, which will take it over */
    REGION_FENCE_UP = 1,
    REGION_FENCE_DOWN = 2, /* for the right region: it serves again */
    /* for the left region: it refuses to merge with a right region of version `other` or below */
    REGION_FENCE_REFUSE = 3,
};

struct region_fence_command {
    enum region_fence_command_kind kind;
    uint64_t conf_ver, version; /* the region's epoch when the command was proposed */
    uint64_t other;             /* its meaning depends on `kind`, see above */
};
/* appends */
MUST_USE err_t region_fence_command_encode(const struct region_fence_command *f, struct buf *ret);
/* ERR_CORRUPTION */
MUST_USE err_t region_fence_command_decode(struct bytes in, struct region_fence_command *ret);
/* Returns NULL, or a static text that says why the command is refused. All replicas get the same result. */
const char *region_fence_command_refused(const struct region_meta *meta,
                                         const struct region_fence_command *f);
/* Applies the command to the meta. `index` and `term` are those of its log entry. */
void region_fence_command_apply(struct region_meta *meta, const struct region_fence_command *f,
                                raft_index index, raft_term term);

struct region_merge {
    uint64_t conf_ver, version;    /* the left region's epoch when the merge was proposed */
    uint64_t right, right_version; /* the right region's id, and its version since it was fenced */
    /* index and term of the right region's fence; later entries of that region have no effect */
    raft_index index;
    raft_term term;
    struct bytes start, end; /* the right region's range; borrowed */
    bool end_unbounded;
};
MUST_USE err_t region_merge_encode(const struct region_merge *m, struct buf *ret); /* appends */
MUST_USE err_t region_merge_decode(struct bytes in, struct region_merge *ret); /* ERR_CORRUPTION */
/* Returns NULL, or a static text that says why the merge is refused. All replicas get the same result. */
const char *region_merge_refused(const struct region_meta *meta, const struct region_merge *m);
/* Adds the right region's range to the left region. After ERR_NOMEM nothing has changed. */
MUST_USE err_t region_merge_apply(struct region_meta *meta, const struct region_merge *m);

struct region_store;
/* To be called before region_transfer() for an operator. A merge takes one step a second, on the store that leads both
 * regions. If a policy could move the leaders apart between two steps, the merge would neither be done nor given up,
 * and the right region would stay fenced. ERR_FAILED_PRECONDITION: a transfer of region `id` to `store` would do so. */
MUST_USE err_t region_merge_check_transfer(struct region_store *rs, uint64_t id, uint64_t store,
                                           struct err *e);
