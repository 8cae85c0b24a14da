/* Removes a region from memory, because its peer was removed, it was merged, or a snapshot replaces it.
 *
 *   serving --region_retire--> requests and messages no longer find it, waiting requests end with an error
 *                                 | jobs that use it end, its last log records are written,
 *                                 | and no crash can undo an administrative entry that it took part in
 *                                 v
 *                              `then`, at the end of a turn: its log and its rows may be deleted now
 *
 * The last condition is needed because a crash may undo an administrative entry in the engine. The entry must then be
 * applied again from the region's log, so that log must still exist. For example, without the log an undone split could
 * not restore its right half, which may already have acknowledged entries.
 *
 * A job in a lane has a pointer to the region, not its id. So a job that ends late finds the old region, and not a new
 * one with the same id. */
#include "region_int.h"

#include <assert.h>

#include "base/container.h"

static const char refused_text[] = "the region has left this store: refresh the routes";
static const char undetermined_text[] =
    "the region has left this store during the write: it is not known whether the write will be "
    "done";

/* Flushes the engine, and finds out which of its batches are durable now. */
static void flush_run(struct env_job *job)
{
    struct region_store *rs = container_of(job, struct region_store, flush.job);
    rs->flush.rc = storage_flush(rs->store, &rs->flush.error);
    if (rs->flush.rc == ERR_OK)
        rs->flush.rc = storage_durable_batch(rs->store, &rs->flush.durable_batch, &rs->flush.error);
}

static void flush_done(struct env_job *job)
{
    struct region_store *rs = container_of(job, struct region_store, flush.job);
    rs->flush.running = false;
    rs->flush.ended_this_second = true;
    rs->bulk_writes--;
    if (rs->flush.rc != ERR_OK)
        region_fail(rs, rs->flush.rc, &rs->flush.error);
    else
        rs->durable_batch = rs->flush.durable_batch;
}

/* Returns true if no crash can undo the region's last administrative entry. Otherwise starts a flush of the engine, at
 * most once a second. */
static bool last_admin_entry_is_durable(struct region *r)
{
    struct region_store *rs = r->rs;
    if (r->apply.admin_batch <= rs->durable_batch)
        return true;
    if (!rs->flush.running && !rs->flush.ended_this_second && !rs->closing) {
        rs->flush.running = true;
        rs->bulk_writes++;
        rs->flush.job = (struct env_job){ .run = flush_run, .done = flush_done };
        region_run_job(rs, rs->lanes.bulk, &rs->flush.job);
    }
    return false;
}

static bool no_job_uses(const struct region *r)
{
    if (r->log.writing > 0 || r->apply.tasks > 0 || r->reads.running > 0)
        return false;
    if (r->rs->applier.running && r->rs->kept_sizes.are_in_batch)
        return false; /* the region's size must not be saved after its removal */
    for (unsigned i = 0; i < REGION_WINDOWS; i++)
        if (r->log.windows[i] != NULL && r->log.windows[i]->reading)
            return false;
    return true;
}

void region_forget_role(struct region *r)
{
    if (r->role == RAFT_LEADER)
        r->rs->stats.leaders--;
    r->role = RAFT_FOLLOWER;
    r->lead = RAFT_NONE;
    r->led_term = 0;
}

void region_retire(struct region *r, void (*then)(struct region *r, void *user), void *user)
{
    struct region_store *rs = r->rs;
    assert(r->retired == NULL && then != NULL);
    region_forget_role(r);
    if (!r->meta.ended) { /* else its left neighbour has the keys */
        struct storage_range keys = region_meta_keys(&r->meta);
        region_change_log_leave(r, &keys);
    }
    region_unlist(r);
    r->retired = then;
    r->retired_user = user;
    list_remove(&r->node);
    list_push_back(&rs->retired, &r->node);
    list_remove(&r->dirty);
    list_remove(&r->awake);
    list_remove(&r->busy);
    list_remove(&r->changed);
    list_remove(&r->unmeasured);
    list_remove(&r->rated);
    region_propose_refuse(r, ERR_REGION_NOT_FOUND, refused_text);
    region_propose_undetermined(r, undetermined_text);
    region_read_end(r, ERR_REGION_NOT_FOUND);
    region_apply_drop(r);
    region_snapshot_end(r);
}

void region_retire_turn(struct region_store *rs)
{
    /* The callback continues a removal or the installation of a snapshot. Both need lanes, which a stopping store may
     * have closed already. So this work is left to the next start, as after a crash. */
    if (rs->closing)
        return;
    list_for_each_safe(node, &rs->retired) {
        struct region *r = container_of(node, struct region, node);
        if (no_job_uses(r) && last_admin_entry_is_durable(r)) {
            void (*then)(struct region * r, void *user) = r->retired;
            then(r, r->retired_user); /* closes the region */
        }
    }
}

void region_retire_tick(struct region_store *rs)
{
    rs->flush.ended_this_second = false;
}
