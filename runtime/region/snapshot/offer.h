/* A snapshot that was offered to this store: fetched by fetch.c, then installed by
 * install.c. */
#pragma once

#include "file.h"
#include "region/meta.h"

struct region_snapshot_offer {
    struct region_meta meta; /* as of the snapshot */
    struct buf encoded_meta; /* `meta`, encoded */
    raft_id peer;            /* peer id of the replica on this store */
    raft_index index;
    raft_term term;
    uint64_t hlc; /* newest stamp of an entry in the snapshot */
    uint64_t snapshot_id;
    struct region_snapshot_file file; /* its rows */

    /* The leader's store. 0: the installation was continued after a restart, and no leader waits for a response. */
    uint64_t leader_store;
    raft_id leader; /* its peer id */
    raft_term leader_term;

    bool of_first_release; /* restored from a record SNAPSHOT that the first release has written */
};

void region_snapshot_offer_free(struct region_snapshot_offer *o);

/* The field `files` of the log record SNAPSHOT, little-endian. The first release wrote only the first two numbers,
 * and the second one added bytes that are ignored.
 *
 *   | snapshot_id u64 | hlc u64 | size of the file u64 | */
enum { REGION_OFFER_RECORD_BYTES = 24 };
/* Encodes that field into `out`, and returns it. */
struct bytes region_offer_encode(const struct region_snapshot_offer *o,
                                 uint8_t out[REGION_OFFER_RECORD_BYTES]);
/* Fills an empty offer from the region's record SNAPSHOT. `dir`: the store's directory. Returns false if the record is
 * malformed. */
bool region_offer_restore(struct region_snapshot_offer *o, struct env *env, const char *dir,
                          const struct storage_region_state *group);
/* Returns a stamp that is not older than any merge in the snapshot. */
uint64_t region_offer_last_merge(const struct region_snapshot_offer *o);
/* Adds the state with which the new replica begins to an engine batch. ERR_NOMEM. */
MUST_USE err_t region_offer_apply(const struct region_snapshot_offer *o,
                                  struct storage_apply *apply);
