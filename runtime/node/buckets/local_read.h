/* Reads the applied rows of a region that this store leads. The read is linearizable.
 *
 *   barrier: this store leads, and has applied all that was committed --> read(), on another thread --> done()
 *
 * If the region changes during the read, done() gets an error, because rows may be missing:
 *
 *   EPOCH_NOT_MATCH   the region was split or merged, and another region may have newer rows
 *   NOT_LEADER        this store has lost the leadership, and perhaps deleted its replica */
#pragma once

#include "cores.h"
#include "region/region.h"

struct local_read {
    struct region_store *regions;
    struct cores *cores;
    const bool *stopped; /* `*stopped`: the node is stopping, and nothing more is read */
    uint64_t region, deadline;
    /* Reads the rows, on a thread of `cores`. */
    err_t (*read)(struct local_read *l);
    /* Called once, on the loop thread, perhaps before local_read_begin() returns. After an error the rows must not be
     * used. */
    void (*done)(struct local_read *l, err_t rc);

    struct region_barrier barrier; /* this and the following fields are private */
    struct env_job job;
    uint64_t version; /* the region's version when the read began */
    err_t rc;
};
/* Begins to read. The caller must have set the fields up to `done`. */
void local_read_begin(struct local_read *l);
