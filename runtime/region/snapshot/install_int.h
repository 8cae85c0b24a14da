/* The state of an installation: install.c takes it through its stages, and install_rows.c writes to the engine. */
#pragma once

#include "region_int.h"

enum stage {
    RETIRING,
    LOGGING,
    WAITING, /* until no other region has the snapshot's keys; only before the store serves */
    WRITING,
    SERVING,
    REMOVING_FILE, /* the snapshot's file is being deleted */
    /* The installation cannot continue: another region still has some of the snapshot's keys, or the snapshot's file is
     * damaged. It ends when another snapshot arrives, or continues when the keys are free. */
    SUSPENDED,
};
/* The steps of WRITING. DELETE_REPLACED: each job deletes one replaced replica. DELETE_OLD: deletes all rows that are
 * left in the snapshot's range. */
enum step { DELETE_REPLACED, DELETE_OLD, WRITE_ROWS, WRITE_META, DONE };

struct region_install {
    struct list node; /* rs->snapshots.installs */
    struct region_store *rs;
    enum stage stage;
    enum step step;
    struct region_snapshot_offer offer;
    struct region_meta *replaced; /* metas of the replaced replicas */
    /* number of replicas in `replaced`; how many of them are deleted; how many still have running jobs */
    unsigned replaced_count, cleared, retiring;
    /* id of a right neighbour that was merged into this region, if this store has lost its rows. The installation
     * writes its tombstone. 0: none. */
    uint64_t lost_right;
    struct region_range *range;     /* reserves the region's keys until SERVING */
    struct buf end;                 /* the end key of `range` */
    struct raft_hs old_hs;          /* hard state of the older replica */
    struct region_log_state logged; /* state of the region's log when the installation ends */
    uint64_t offset;                /* position of the next part in the file */
    /* the file is damaged: the rows written so far are deleted again */
    bool damaged;
    unsigned read_errors; /* in a row */
    bool in_shortage;     /* it waits for disk space or another resource that has run out */
    uint64_t progress_at; /* rs->ticks of its last progress */
    struct storage_records *records;
    struct storage_apply *apply;
    bool busy;
    struct env_job job;
    err_t rc;
    struct err error;
};

/* Does the current step of the stage WRITING, or a part of it: clears one replaced replica, or writes one part. */
void region_install_write(struct env_job *job);
/* True if the failed job is repeated. Only a lasting read error is damage, because a majority may need the file. */
bool region_install_may_retry(const struct region_install *install);
