/* Applies committed entries to the engine (apply.c). */
#pragma once

#include "admin/admin.h"
#include "base/list.h"
#include "entries.h"
#include "env/env.h"

struct region;
struct region_store;

/* Committed entries of one region, in the order of the log. */
struct region_apply_task {
    struct list node;
    struct region *region;
    struct region_entry **entries;
    /* `missing`: number of entries that the task does not have yet; they may have to be read from the log */
    uint32_t count, cap, missing;
    raft_index lo;        /* index of the first entry */
    struct raft_msg done; /* the response for all entries of the region_apply_add() call */
    /* True for the last task of a region_apply_add() call, whose entries may be cut into several tasks. */
    bool is_last;
    bool admin;     /* the task is one administrative entry (admin.h) */
    uint64_t bytes; /* of its entries, once it is in the store's queue */
    uint32_t slot;  /* the task's first entry has this position in the batch */
};

/* The applier's state of one region. */
struct region_apply_state {
    /* struct region_apply_task, in log order. The first task waits until its entries are read from the log, or until it
     * is allowed to be applied. The others wait for the first. */
    struct list blocked;
    uint64_t queued_bytes; /* of its tasks in the store's queue, or in the running batch */
    unsigned tasks;        /* number of tasks that are not applied yet */
    raft_index recover_to; /* entries up to here are applied before the store serves (startup.h) */
    /* number of the engine batch with the last administrative entry that has changed this region */
    uint64_t admin_batch;
    uint64_t changes_since, forgotten_hlc, merged_hlc; /* as in struct region_changes */
};

/* One batch of the engine: tasks of many regions. */
struct region_apply_batch {
    struct region_store *rs;
    struct storage_apply *apply;
    struct list tasks;
    struct region_admin admin;
    struct env_job job;
    err_t rc;
    struct err error;
    uint64_t began, ended; /* env_now() */
};

/* The engine is treated as hanging when one batch takes longer than this, or when reads of keys are running and none
 * ends for this long. Possible causes are a disk that does not respond, and a write stall of the engine. */
#define REGION_ENGINE_HANGS_NS UINT64_C(10000000000)

struct region_applier {
    /* `tasks`: may be applied now, in order; `spare_tasks`: unused, for task_new() */
    struct list tasks, spare_tasks;
    struct region_apply_batch batch;
    bool running; /* a batch is being applied */
    /* If the APPLY lane still has the batch at this time (env_now()), the lane hangs, and this store transfers its
     * leaderships to other stores. 0: the lane has no batch. */
    uint64_t hangs_at;
    /* until this time (env_now()) all batches use the APPLY lane, because one on the loop thread was slow */
    uint64_t lane_until;
    struct region_observer *observers; /* changes.h */
    struct {                           /* storage_drain() */
        struct env_job job;
        bool running;
        err_t rc;
        struct err error;
    } drain;
};

void region_apply_open(struct region_store *rs);
/* Queues committed entries. `done` is passed to raft_step() when they are applied. */
void region_apply_add(struct region *r, struct raft_range range, const struct raft_msg *done);
/* Drops all tasks of the region, except those that are being applied. */
void region_apply_drop(struct region *r);
/* Tries blocked tasks again: what they wait for may have arrived. */
void region_apply_continue(struct region *r);
/* Starts the next batch, if none is being applied. Returns true if the batch was applied during this call. */
bool region_apply_pump(struct region_store *rs);
/* Starts a drain of the engine, if none runs and at least so much waits for one. */
void region_apply_drain(struct region_store *rs, enum engine_backlog least);
void region_apply_close(struct region_store *rs);
/* Passes the changes of an entry of the applied batch to the observers (changes.c). */
void region_changes_report(struct region *r, uint32_t slot);
