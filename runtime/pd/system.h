/* The system region (region 1) as the placement driver uses it: whether this store leads it, its rows, and writes.
 *
 *   pd_write: a batch --> region 1's log --> applied on every replica --> done
 *                                                  |
 *                                            rows: read from the local replica
 *
 * A new PD leader reads exactly what the former one has written: the leader of region 1 has applied everything that was
 * committed before, and only PD leaders write these rows. system.c implements this interface with the real region 1;
 * tests keep the rows in memory. */
#pragma once

#include "base/buf.h"
#include "mvcc/mvcc.h"
#include "raft/raft.h"

struct pd_write {
    struct bytes batch; /* mvcc_batch_encode(); borrowed until `done` */
    void (*done)(struct pd_write *w);
    /* ERR_OK: the batch was committed, and applied here. ERR_UNDETERMINED: it may still be applied. Any other error: it
     * is never applied. */
    err_t rc;
    struct err error;
};
struct storage_namespace;
struct pd_system {
    /* Returns true while this store leads region 1, has applied everything that was committed before, and trusts its
     * clock. Sets `term` to the term of its leadership. */
    bool (*leads)(void *self, raft_term *term);
    const struct mvcc *rows; /* for reading only */
    /* Calls w->done once: before it returns if the write is refused, else later. */
    void (*write)(void *self, struct pd_write *w);
    /* Returns a new stamp (hybrid logical clock). It is greater than all earlier ones, also those of former PD
     * leaders. */
    uint64_t (*stamp)(void *self);
    /* Moves the hybrid logical clock past a stamp of another store. ERR_HLC_REFUSED: that store's clock is too far
     * ahead. */
    err_t (*observe)(void *self, uint64_t stamp, struct err *e);
    /* Returns the version of the list of namespaces. `known`: the version that the receiver has. If the two differ,
     * appends every namespace (pd.Namespace) to `out` as field `number`. */
    uint64_t (*namespaces)(void *self, uint64_t known, uint32_t number, struct buf *out);
    /* Calls `each` for every namespace, by ascending id. This function pointer may be NULL: there are none. */
    void (*each_namespace)(void *self, void (*each)(void *user, const struct storage_namespace *ns),
                           void *user);
    /* Returns how many times region 1 was recovered after the loss of its majority (region/lost_majority.h). This
     * function pointer may be NULL, which counts as 0 recoveries. */
    uint64_t (*recoveries)(void *self);
    size_t batch_bytes_max; /* of one write; 0: no limit */
    void *self;
};

struct env;
struct region_store;
struct storage;

/* Returns the interface to region 1. It also works on a store without a replica of this region: `leads` then returns
 * false. The arguments must outlive the result. */
struct pd_system pd_system_new(struct env *env, struct region_store *regions,
                               struct storage *store);
/* Call after region_store_stop(). {0} is allowed. */
void pd_system_free(struct pd_system *system);
