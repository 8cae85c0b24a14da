/* The periodic work of the store (maintenance.c), and which regions need it (idle.c). */
#pragma once

#include "disk_space.h"
#include "env/env.h"
#include "governor.h"
#include "leftovers.h"
#include "region/region.h"

struct region;
struct region_store_status;

/* The job that maintains the storage every second, in the LOG lane. */
struct region_maintenance {
    struct env_timer timer;
    struct env_job job;
    uint64_t due_ns;  /* env_now() of the next run that is not extra */
    bool is_extra;    /* this run, or the next one, is only for disk space */
    bool has_waiters; /* for disk space, since the last run */
    /* Results of the job. */
    err_t rc;
    struct err error;
    struct storage_stats storage;
    uint64_t durable_batch; /* the last engine batch that is durable */
    uint64_t changes_bytes; /* of the files of the change log */

    struct region_disk_space disk;
    struct region_leftovers leftovers;
    uint64_t flushed_seen;           /* storage.flushed when idle.c last read it */
    uint64_t next_length_warning_ns; /* env_now() from which a long log is reported again */
    /* env_now() from which the next throttled write may go: a small one, a large one (throttle.h) */
    uint64_t next_write_ns[2];

    struct governor governor;
    struct governor_requests background_writes; /* region_background_written() */
    /* What has happened in this tick, and in the one before. */
    struct region_background_activity {
        uint64_t others_slowdown;  /* the greatest that another store has reported */
        bool others_write, writes; /* background writes of another store, and of this one */
    } activity, last_activity;
};

/* The job that creates log segments in advance, in the BULK lane. */
struct region_preallocation {
    struct env_job job;
    /* The job is queued or runs. It could block an apply on the loop thread, so may_apply_inline() avoids that. */
    bool running;
    bool disk_full; /* or writes waited for room, when the job was queued */
    bool no_room;   /* the last job found no room for a segment */
    err_t rc;
    struct err error;
};

void region_maintenance_start(struct region_store *rs);
void region_maintenance_stop(struct region_store *rs);
/* Called when a write must wait for disk space. */
void region_maintenance_hurry(struct region_store *rs);
/* Called at each tick: sets the slowdown of background work (background.c). */
void region_background_tick(struct region_store *rs);
/* Stores tell each other about their background work in the status of each batch. */
void region_background_report(struct region_store *rs, struct region_store_status *status);
void region_background_received(struct region_store *rs, const struct region_store_status *status);

/* Called when a region gets work. From now on the store checks the region every second, until nothing is left to do. */
void region_mark_busy(struct region *r);
/* Called every second, after all other periodic work: updates rs->busy, the list of regions that need this work. */
void region_idle_tick(struct region_store *rs);
/* Frees memory that an idle region does not need, such as its applied log entries. */
void region_idle_shrink(struct region *r);
