/* Permanently removes a replica from this store, because its peer was removed or its region was merged.
 *
 *   retired     jobs that use the replica have ended (retire.c)
 *   LOGGING     the log record PEER_REMOVED is synced. It is a tombstone: no late message brings the region back
 *   CLEARING    its rows are deleted, then its meta and applied index. If the store stops before the meta is deleted,
 *               its next start goes on here
 *
 * Until its rows are deleted, the replica keeps its keys in the table of ranges (ranges.h). A merged region has no keys
 * there: its rows belong to its left neighbour, and stay. Only `flotilla recover` can bring a merged region back. */
#include "region_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"
#include "env/marks.h"
#include "region/lost_majority.h"
#include "storage/rows.h"

struct region_removal {
    struct list node; /* rs->removals */
    struct region_store *rs;
    struct region_meta meta;
    struct region_range *range; /* the keys whose rows are deleted; NULL: the rows stay */
    struct region_tombstone tombstone;
    struct storage_records *records;
    /* A step that has failed because of a shortage, for example of disk space or descriptors. It is repeated in the
     * next second. NULL: none. */
    void (*retry_step)(struct region_removal *removal);
    bool warned; /* a shortage was logged */
    struct env_job job;
    err_t rc;
    struct err error;
};

static void removal_free(struct region_removal *removal)
{
    list_remove(&removal->node);
    region_ranges_remove(&removal->rs->ranges, removal->range);
    storage_records_free(removal->records);
    region_meta_free(&removal->meta);
    free(removal);
}

static struct region_removal *removal_new(struct region_store *rs,
                                          struct region_tombstone tombstone)
{
    struct region_removal *removal = must_calloc(1, sizeof *removal);
    removal->rs = rs;
    removal->tombstone = tombstone;
    list_init(&removal->node);
    list_push_back(&rs->removals, &removal->node);
    return removal;
}

/* ---- Tombstones --------------------------------------------------------------------------- */

/* Returns true if the region was merged, and `flotilla recover` has brought it back later. `removed_peer`,
 * `removed_version`: from its tombstone. `epoch`: the region's current conf_ver or version. Either will do, because
 * both contain the number of the last recovery. */
static bool was_recovered(raft_id removed_peer, uint64_t removed_version, uint64_t epoch)
{
    return removed_peer == REGION_ENDED &&
           region_recoveries(epoch) > region_recoveries(removed_version);
}

void region_tombstone_add(struct region_store *rs, uint64_t region, struct region_tombstone gone)
{
    struct region_tombstone *known = map_get_u64(&rs->tombstones, region);
    if (known == NULL) {
        known = must_calloc(1, sizeof *known);
        must(map_put_u64(&rs->tombstones, region, known, NULL));
    }
    if (gone.peer > known->peer || was_recovered(known->peer, known->version, gone.version))
        *known = gone;
}

bool region_tombstone_has(const struct region_store *rs, uint64_t region, raft_id peer,
                          uint64_t conf_ver)
{
    const struct region_tombstone *known = map_get_u64(&rs->tombstones, region);
    return known != NULL && known->peer >= peer &&
           !was_recovered(known->peer, known->version, conf_ver);
}

/* ---- CLEARING ----------------------------------------------------------------------------- */

/* Deletes the replica's rows, unless they belong to its left neighbour, and then its meta. */
static void clear_run(struct env_job *job)
{
    struct region_removal *removal = container_of(job, struct region_removal, job);
    struct storage *store = removal->rs->store;
    struct storage_range keys = region_meta_keys(&removal->meta);
    removal->rc =
        removal->range == NULL ? ERR_OK : storage_delete_range(store, &keys, &removal->error);
    /* The first region has the system rows. Their copies in memory must be dropped too. */
    if (removal->rc == ERR_OK && removal->range != NULL && keys.start.len == 0)
        removal->rc = storage_reload(store, &removal->error);
    struct storage_apply *apply = storage_apply_new(store);
    if (removal->rc == ERR_OK)
        removal->rc = storage_apply_meta(apply, removal->meta.id, /* delete */ (struct bytes){ 0 });
    if (removal->rc == ERR_OK)
        removal->rc = storage_apply_run(store, apply, &removal->error);
    storage_apply_free(apply);
}

static void start_clearing(struct region_removal *removal);

/* Called when clear_run() has ended: ends the removal. After a shortage the job is repeated. Any other error makes the
 * store fail. */
static void clear_done(struct env_job *job)
{
    struct region_removal *removal = container_of(job, struct region_removal, job);
    struct region_store *rs = removal->rs;
    rs->bulk_writes--;
    if (err_is_shortage(removal->rc)) {
        if (!removal->warned)
            logger_warn(rs->log, "a replica cannot be deleted now: trying again every second",
                        logger_u64("region", removal->meta.id), logger_err(&removal->error));
        removal->warned = true;
        removal->retry_step = start_clearing;
        return;
    }
    if (removal->rc != ERR_OK) {
        region_fail(rs, removal->rc, &removal->error);
        return;
    }
    rs->stats.replicas_removed++;
    logger_info(rs->log, "a replica was deleted from this store",
                logger_u64("region", removal->meta.id),
                logger_u64("peer", removal->tombstone.peer));
    removal_free(removal);
}

static void start_clearing(struct region_removal *removal)
{
    assert(removal->range == NULL ||
           (removal->range->state == REGION_REMOVING && removal->range->region == NULL));
    assert(removal->range == NULL || !removal->meta.ended); /* the rows of a merged region stay */
    /* the deleted keys are the reserved ones, so no other region has them */
    assert(removal->range == NULL ||
           (bytes_equal(removal->range->keys.start, buf_bytes(&removal->meta.start)) &&
            bytes_equal(removal->range->keys.end, buf_bytes(&removal->meta.end))));
    removal->rs->bulk_writes++;
    removal->error = (struct err){ 0 };
    removal->job = (struct env_job){ .run = clear_run, .done = clear_done };
    region_run_job(removal->rs, removal->rs->lanes.bulk, &removal->job);
}

/* ---- LOGGING ------------------------------------------------------------------------------ */

/* Writes the tombstone to the log. */
static void log_run(struct env_job *job)
{
    struct region_removal *removal = container_of(job, struct region_removal, job);
    storage_records_reset(removal->records);
    removal->rc =
        storage_records_peer_removed(removal->records, removal->meta.id, removal->tombstone.peer,
                                     removal->tombstone.missed_until, removal->tombstone.version);
    if (removal->rc == ERR_OK)
        removal->rc = storage_sync(removal->rs->store, removal->records, &removal->error);
}

static void start_logging(struct region_removal *removal);

/* Called when the tombstone is in the log, or could not be written. */
static void log_done(struct env_job *job)
{
    struct region_removal *removal = container_of(job, struct region_removal, job);
    if (removal->rc == ERR_DISK_FULL) {
        removal->retry_step = start_logging;
        return;
    }
    if (removal->rc != ERR_OK) {
        region_fail(removal->rs, removal->rc, &removal->error);
        return;
    }
    region_install_forget(removal->rs, removal->meta.id);
    if (!removal->rs->closing && !removal->rs->stats.store_failed)
        start_clearing(removal);
}

static void start_logging(struct region_removal *removal)
{
    removal->error = (struct err){ 0 };
    removal->job = (struct env_job){ .run = log_run, .done = log_done };
    region_run_job(removal->rs, removal->rs->lanes.log, &removal->job);
}

/* Called when nothing uses the replica any more. Closes it, and begins to log that it is removed. */
static void replica_retired(struct region *r, void *user)
{
    struct region_removal *removal = user;
    assert(r->apply.tasks == 0 && r->reads.running == 0);
    assert(r->apply.admin_batch <= r->rs->durable_batch); /* no start needs its log */
    /* takes the meta over, so that region_close() does not free it */
    removal->meta = r->meta;
    r->meta = (struct region_meta){ .id = removal->meta.id };
    region_close(r);
    removal->records = storage_records_new(removal->rs->store);
    start_logging(removal);
}

void region_remove(struct region *r, uint64_t conf_ver)
{
    struct region_store *rs = r->rs;
    bool merged = r->meta.ended || conf_ver == REGION_ENDED;
    struct region_tombstone gone = { merged ? REGION_ENDED : r->peer, conf_ver, r->meta.version };
    /* a replica that this store has merged itself has applied all entries after its snapshot */
    if (merged && conf_ver != REGION_ENDED)
        gone.missed_until = r->merge.missed_until;
    struct region_removal *removal = removal_new(rs, gone);
    if (r->range != NULL) {
        removal->range = r->range;
        removal->range->state = REGION_REMOVING;
        removal->range->region = NULL;
        r->range = NULL;
        env_mark(r->rs->env, ENV_MARK_REPLICA_REMOVED);
        logger_info(rs->log, "a replica was removed from its region: deleting it",
                    logger_u64("region", r->meta.id), logger_u64("peer", r->peer));
    }
    region_tombstone_add(rs, r->meta.id, gone);
    region_retire(r, replica_retired, removal);
}

void region_remove_tick(struct region_store *rs)
{
    list_for_each(node, &rs->removals) {
        struct region_removal *removal = container_of(node, struct region_removal, node);
        void (*step)(struct region_removal * removal) = removal->retry_step;
        removal->retry_step = NULL;
        if (step != NULL)
            step(removal);
    }
}

/* ---- Start and stop ----------------------------------------------------------------------- */

/* Returns true if the log has a tombstone of this peer or a newer one. `conf_ver` as in region_tombstone_has(). */
static bool tombstone_is_logged(const struct storage_region_state *group, raft_id peer,
                                uint64_t conf_ver)
{
    const struct storage_removed_peer *gone = group->removed_peer;
    return gone != NULL && gone->peer >= peer &&
           !was_recovered(gone->peer, gone->version, conf_ver);
}

bool region_remove_is_pending(const struct region_store *rs,
                              const struct storage_region_state *group)
{
    struct region_meta meta;
    if (region_meta_decode(group->meta, &meta) != ERR_OK)
        return false; /* region_open() reports it */
    raft_id peer = region_meta_peer(&meta, rs->store_id);
    bool pending = meta.ended || tombstone_is_logged(group, peer, meta.conf_ver);
    region_meta_free(&meta);
    return pending;
}

/* Deletes what is left of the replica. The rows of a merged region stay (`range` is NULL): they belong to its left
 * neighbour. */
static void clear_remains(struct region_removal *removal)
{
    struct storage_range keys = region_meta_keys(&removal->meta);
    if (!removal->meta.ended)
        removal->range = region_ranges_add(&removal->rs->ranges, REGION_REMOVING, &keys,
                                           removal->meta.version, /* region */ NULL);
    start_clearing(removal);
}

bool region_remove_again(struct region_store *rs, struct region_meta *meta)
{
    if (!region_tombstone_has(rs, meta->id, region_meta_peer(meta, rs->store_id), meta->conf_ver))
        return false;
    const struct region_tombstone *known = map_get_u64(&rs->tombstones, meta->id);
    struct region_removal *removal = removal_new(rs, *known);
    removal->meta = *meta;
    *meta = (struct region_meta){ .id = removal->meta.id };
    clear_remains(removal);
    return true;
}

err_t region_remove_resume(struct region_store *rs, const struct storage_region_state *group,
                           struct err *e)
{
    struct region_removal *removal = removal_new(rs, (struct region_tombstone){ 0 });
    if (region_meta_decode(group->meta, &removal->meta) != ERR_OK)
        return err_set(e, ERR_DATA_LOSS, "the record of region %llu is malformed",
                       (unsigned long long)group->region);
    raft_id peer =
        removal->meta.ended ? REGION_ENDED : region_meta_peer(&removal->meta, rs->store_id);
    if (tombstone_is_logged(group, peer, removal->meta.conf_ver))
        return ERR_OK; /* region_remove_recover() continues */
    /* The region was merged, but the store stopped before the tombstone was in the log. So it is logged now. */
    removal->tombstone =
        (struct region_tombstone){ REGION_ENDED, group->snapshot_hlc, removal->meta.version };
    removal->records = storage_records_new(rs->store);
    region_tombstone_add(rs, removal->meta.id, removal->tombstone);
    return ERR_OK;
}

void region_remove_recover(struct region_store *rs)
{
    list_for_each_safe(node, &rs->removals) {
        struct region_removal *removal = container_of(node, struct region_removal, node);
        if (removal->records != NULL) /* the log has no tombstone yet */
            start_logging(removal);
        else
            clear_remains(removal);
    }
}

void region_remove_close(struct region_store *rs)
{
    while (!list_empty(&rs->removals))
        removal_free(container_of(rs->removals.next, struct region_removal, node));
    map_free_with_values(&rs->tombstones);
}
