/* A snapshot that was offered to this store: fetched by fetch.c, then installed by
 * install.c. */
#pragma once

#include "admin.h"
#include "region/meta.h"
#include "file.h"

struct region_snapshot_offer {
    struct region_meta meta; /* as of the snapshot */
    struct buf encoded_meta; /* `meta`, encoded */
    raft_id peer;            /* peer id of the replica on this store */
    raft_index index;
    raft_term term;
    uint64_t hlc;                            /* newest stamp of an entry in the snapshot */
    struct region_split_position last_split; /* a committed split of the region */
    uint64_t snapshot_id;
    struct region_snapshot_file file; /* its rows */

    /* The leader's store. 0: the installation was continued after a restart, and no leader waits for a response. */
    uint64_t leader_store;
    raft_id leader; /* its peer id */
    raft_term leader_term;
};

static inline void region_snapshot_offer_free(struct region_snapshot_offer *o)
{
    region_snapshot_file_free(&o->file);
    region_meta_free(&o->meta);
    buf_free(&o->encoded_meta);
    *o = (struct region_snapshot_offer){ 0 };
}
