/* Installs a received snapshot as a replica: for a peer that is new here, or too far behind to follow the log.
 *
 *   RETIRING   waits for running jobs of the replaced replicas: this region's older replica, and the replicas of
 *              regions that were merged into it
 *   LOGGING    one log batch, so all or nothing: SNAPSHOT, the hard state, and PEER_REMOVED for each merged region
 *   WRITING    the rows of replaced replicas are deleted, the new ones are written, then the meta
 *   SERVING    the replica serves. The file stays until no crash can lose the rows; then COMPACT is logged
 *
 * Until SERVING, the installation reserves all keys of the replicas that it replaces (ranges.h). If a start finds the
 * record SNAPSHOT without a later COMPACT, it continues the installation: at SERVING if the rows are durable. Otherwise
 * it waits until no other region has the snapshot's keys (WAITING), and repeats WRITING. The Raft core never installs a
 * snapshot itself: a replica is opened with the snapshot as the base of its log, and with the hard state of the older
 * replica, so that no vote is forgotten. */
#include "install_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"
#include "env/marks.h"
#include "region/lost_majority.h"

/* ---- Objects ------------------------------------------------------------------------------ */

static struct region_install *install_new(struct region_store *rs)
{
    struct region_install *install = must_calloc(1, sizeof *install);
    install->rs = rs;
    install->progress_at = rs->ticks;
    install->records = storage_records_new(rs->store);
    list_init(&install->node);
    list_push_back(&rs->snapshots.installs, &install->node);
    return install;
}

static void install_free(struct region_install *install)
{
    assert(!install->busy);
    list_remove(&install->node);
    region_ranges_remove(&install->rs->ranges, install->range);
    region_snapshot_offer_free(&install->offer);
    storage_records_free(install->records);
    storage_apply_free(install->apply);
    for (unsigned k = 0; k < install->replaced_count; k++)
        region_meta_free(&install->replaced[k]);
    free(install->replaced);
    buf_free(&install->end);
    region_log_state_free(&install->logged);
    free(install);
}

static void run_job(struct region_install *install, struct env_lane *lane,
                    void (*run)(struct env_job *job), void (*done)(struct env_job *job))
{
    assert(!install->busy);
    install->busy = true;
    install->error = (struct err){ 0 };
    install->job = (struct env_job){ .run = run, .done = done };
    region_run_job(install->rs, lane, &install->job);
}

/* Called when a job has ended; its error makes the store fail. Returns false if no other job may follow, because the
 * store stops or has failed. */
static bool job_ended(struct region_install *install)
{
    install->busy = false;
    if (install->rc != ERR_OK)
        region_fail(install->rs, install->rc, &install->error);
    return install->rc == ERR_OK && !install->rs->closing && !install->rs->stats.store_failed;
}

/* Returns the installation of the region (0: of any), if it has not passed stage `up_to`. NULL: there is none. */
static struct region_install *find_install(const struct region_store *rs, uint64_t region,
                                           enum stage up_to)
{
    list_for_each(node, &rs->snapshots.installs) {
        struct region_install *install = container_of(node, struct region_install, node);
        if ((region == 0 || install->offer.meta.id == region) && install->stage <= up_to)
            return install;
    }
    return NULL;
}

bool region_install_is_busy(const struct region_store *rs, uint64_t region)
{
    return find_install(rs, region, WRITING) != NULL;
}

/* ---- SERVING --------------------------------------------------------------------------------- */

static void remove_run(struct env_job *job)
{
    struct region_install *install = container_of(job, struct region_install, job);
    install->rc = region_snapshot_file_remove(&install->offer.file, &install->error);
}

/* Writes the record COMPACT to the log, so that no start needs the snapshot's file any more. Then deletes the file. */
static void compact_run(struct env_job *job)
{
    struct region_install *install = container_of(job, struct region_install, job);
    storage_records_reset(install->records);
    install->rc = storage_records_compact(install->records, install->offer.meta.id,
                                          install->offer.index, install->offer.term);
    if (install->rc == ERR_OK)
        install->rc = storage_sync(install->rs->store, install->records, &install->error);
    if (install->rc == ERR_OK)
        remove_run(job);
}

/* Called after remove_run() or compact_run(): ends the installation if the snapshot's file is deleted. */
static void cleanup_done(struct env_job *job)
{
    struct region_install *install = container_of(job, struct region_install, job);
    /* On a full disk the record COMPACT was not logged. The installation stays, and advance_install() starts the job
     * again. */
    bool again = install->rc == ERR_DISK_FULL;
    if (again)
        install->rc = ERR_OK;
    if (job_ended(install) && !again)
        install_free(install);
}

void region_install_forget(struct region_store *rs, uint64_t region)
{
    list_for_each_safe(node, &rs->snapshots.installs) {
        struct region_install *install = container_of(node, struct region_install, node);
        if (install->offer.meta.id != region ||
            (install->stage != SERVING && install->stage != SUSPENDED))
            continue;
        install->stage = REMOVING_FILE;
        if (!install->busy && !rs->closing)
            run_job(install, rs->lanes.bulk, remove_run, cleanup_done);
    }
}

/* Acknowledges the snapshot to the leader that has sent it. */
static void send_ack(struct region_install *install, struct region *r)
{
    const struct region_snapshot_offer *o = &install->offer;
    struct raft_msg ack = { .type = RAFT_MSG_APP_RESP,
                            .from = o->peer,
                            .to = o->leader,
                            .term = install->logged.hs.term,
                            .index = o->index };
    /* no leader waits if a restart has continued the installation, or if the sender is no member */
    if (o->leader_store != 0 && region_meta_store(&r->meta, o->leader) != 0)
        region_send(r, &ack);
}

/* Called when all rows and the meta are written: opens the replica, which serves from now on. */
static void open_replica(struct region_install *install)
{
    env_mark(install->rs->env, ENV_MARK_SNAPSHOT_INSTALLED);
    struct region_store *rs = install->rs;
    const struct region_snapshot_offer *o = &install->offer;
    struct storage_region_state group = region_log_state_to_storage(&install->logged, o->meta.id);
    group.applied = o->index;
    group.applied_term = o->term;
    group.applied_hlc = o->hlc;
    group.snapshot_hlc = region_offer_last_merge(o);
    group.meta = buf_bytes(&o->encoded_meta);
    region_ranges_remove(&rs->ranges, install->range);
    install->range = NULL;
    err_t rc = region_open(rs, &group, &install->error);
    if (rc != ERR_OK) {
        region_fail(rs, rc, &install->error);
        return;
    }
    install->stage = SERVING;
    rs->stats.snapshots_received++;
    struct region *r = region_find(rs, o->meta.id);
    r->log.has_snapshot = true;
    send_ack(install, r);
    logger_info(rs->log, "a snapshot of a region was installed", logger_u64("region", o->meta.id),
                logger_u64("index", o->index));
}

/* Leaves the region without rows on this store, until its leader offers another snapshot. The replica still votes
 * meanwhile, but only for candidates whose log has all entries that it has acknowledged (uninitialized.h). */
static void suspend(struct region_install *install, const char *reason)
{
    env_mark(install->rs->env, ENV_MARK_SNAPSHOT_SUSPENDED);
    struct region_store *rs = install->rs;
    struct storage_region_state group =
        region_log_state_to_storage(&install->logged, install->offer.meta.id);
    region_ranges_remove(&rs->ranges, install->range);
    install->range = NULL;
    install->stage = SUSPENDED;
    region_uninit_add(rs, &group);
    logger_warn(rs->log,
                "a snapshot cannot be installed: waiting for another one from the region's leader",
                logger_u64("region", install->offer.meta.id), logger_text("reason", reason));
}

/* ---- WRITING ------------------------------------------------------------------------------ */

static void start_writing(struct region_install *install);

/* Called when a job of the stage WRITING has ended: starts the next job. After the last one it opens the replica, or
 * waits for another snapshot if the file is damaged. */
static void write_done(struct env_job *job)
{
    struct region_install *install = container_of(job, struct region_install, job);
    install->rs->bulk_writes--;
    /* try again every second; other regions are served */
    bool again = region_install_may_retry(install);
    if (again && !install->in_shortage)
        logger_warn(install->rs->log, "a snapshot cannot be installed now: its region waits",
                    logger_u64("region", install->offer.meta.id), logger_err(&install->error));
    install->in_shortage = again;
    if (again)
        install->rc = ERR_OK;
    if (!job_ended(install) || again)
        return;
    install->progress_at = install->rs->ticks;
    if (install->step == DONE && install->damaged)
        suspend(install, install->offer.file.size == REGION_SNAPSHOT_NO_FILE
                             ? "the disk had no room for it, so the outdated replica was deleted"
                             : "its file is damaged");
    else if (install->step == DONE)
        open_replica(install);
    else
        /* each job writes one part, so that other jobs of the lane can run in between */
        start_writing(install);
}

static void start_writing(struct region_install *install)
{
    assert(install->range->state == REGION_INSTALLING && install->retiring == 0);
    install->stage = WRITING;
    install->rs->bulk_writes++;
    run_job(install, install->rs->lanes.bulk, region_install_write, write_done);
}

/* ---- LOGGING ------------------------------------------------------------------------------ */

/* Writes the log records that make the installation final: the snapshot of this region, and the end of each other
 * region whose rows it replaces on this store. */
static err_t write_records(struct region_install *install)
{
    const struct region_snapshot_offer *o = &install->offer;
    const struct region_log_state *log = &install->logged;
    uint8_t files[REGION_OFFER_RECORD_BYTES];
    assert(log->base == o->index && log->base <= log->hs.commit && log->hs.commit <= log->last);
    assert(log->hs.term > install->old_hs.term ||
           (log->hs.term == install->old_hs.term && log->hs.vote == install->old_hs.vote));
    storage_records_reset(install->records);
    err_t rc = storage_records_snapshot(install->records, o->meta.id, o->index, o->term,
                                        /* keeps_log */ install->logged.nruns > 0,
                                        buf_bytes(&o->encoded_meta), region_offer_encode(o, files));
    if (rc == ERR_OK)
        rc = storage_records_append(install->records, o->meta.id, install->logged.hs,
                                    /* no entries */ NULL, 0);
    /* tombstones of the merged regions: both `peer` and `missed_until` are REGION_ENDED (struct region_tombstone) */
    for (unsigned k = 0; k < install->replaced_count && rc == ERR_OK; k++) {
        const struct region_meta *m = &install->replaced[k];
        if (m->id != o->meta.id)
            rc = storage_records_peer_removed(install->records, m->id, REGION_ENDED, REGION_ENDED,
                                              m->version);
    }
    if (install->lost_right != 0 && rc == ERR_OK)
        rc = storage_records_peer_removed(install->records, install->lost_right, REGION_ENDED,
                                          REGION_ENDED, o->meta.version);
    return rc == ERR_OK ? storage_sync(install->rs->store, install->records, &install->error) : rc;
}

static void log_run(struct env_job *job)
{
    struct region_install *install = container_of(job, struct region_install, job);
    install->rc = write_records(install);
}

/* Forgets the log of a region that was merged into the installed one and whose rows are lost on this store. */
static void forget_merged(struct region_store *rs, uint64_t region)
{
    struct region_log_state logged = region_uninit_take(rs, region);
    region_log_state_free(&logged);
    region_install_forget(rs, region);
}

/* Called when the log records are written: ends older installations of this region and of the replaced ones, and begins
 * the stage WRITING. */
static void log_done(struct env_job *job)
{
    struct region_install *install = container_of(job, struct region_install, job);
    bool again = install->rc == ERR_DISK_FULL; /* nothing was written: try again every second */
    if (again)
        install->rc = ERR_OK;
    if (!job_ended(install) || again)
        return;
    /* the log names the new file now, so older ones can go */
    region_install_forget(install->rs, install->offer.meta.id);
    for (unsigned k = 0; k < install->replaced_count; k++)
        if (install->replaced[k].id != install->offer.meta.id)
            region_install_forget(install->rs, install->replaced[k].id);
    if (install->lost_right != 0)
        forget_merged(install->rs, install->lost_right);
    start_writing(install);
}

/* If this store's log has the snapshot's last entry, keeps the entries after it: the replica may have acknowledged
 * them, and without this store they may not be on a majority. */
static void keep_later_entries(struct region_install *install)
{
    struct region_log_state *log = &install->logged;
    log->runs = storage_log_after(install->rs->store, install->offer.meta.id, log->base,
                                  log->base_term, &log->nruns);
    if (log->nruns == 0)
        return;
    log->last = log->runs[log->nruns - 1].last;
    raft_index commit = install->old_hs.commit < log->last ? install->old_hs.commit : log->last;
    if (commit > log->hs.commit)
        log->hs.commit = commit;
}

/* Starts to write the log records, with the term and the vote that this store must remember. */
static void start_logging(struct region_install *install)
{
    env_mark(install->rs->env, ENV_MARK_SNAPSHOT_LOGGED);
    const struct region_snapshot_offer *o = &install->offer;
    struct raft_hs old_hs = install->old_hs;
    raft_term term = o->leader_term > old_hs.term ? o->leader_term : old_hs.term;
    install->logged = (struct region_log_state){
        /* the old vote holds only in its own term; all entries of the snapshot are committed */
        .hs = { term, term == old_hs.term ? old_hs.vote : RAFT_NONE, o->index },
        .base = o->index,
        .last = o->index,
        .base_term = o->term,
    };
    keep_later_entries(install);
    install->stage = LOGGING;
    run_job(install, install->rs->lanes.log, log_run, log_done);
}

/* ---- RETIRING ----------------------------------------------------------------------------- */

/* Returns one range with all keys of the snapshot and of the replicas that it replaces. */
static struct storage_range all_keys(const struct region_install *install)
{
    struct storage_range keys = region_meta_keys(&install->offer.meta);
    for (unsigned k = 0; k < install->replaced_count; k++) {
        const struct region_meta *m = &install->replaced[k];
        if (bytes_compare(buf_bytes(&m->start), keys.start) < 0) /* only after `flotilla recover` */
            keys.start = buf_bytes(&m->start);
        keys.end_unbounded = keys.end_unbounded || m->end_unbounded;
        if (bytes_compare(buf_bytes(&m->end), keys.end) > 0)
            keys.end = buf_bytes(&m->end);
    }
    if (keys.end_unbounded)
        keys.end = (struct bytes){ 0 };
    return keys;
}

/* Adds the range of all_keys() to the table of ranges, so that no other region can take these keys. Returns false if a
 * region has some of them, or if there is no memory. */
static bool reserve_keys(struct region_install *install)
{
    struct storage_range keys = all_keys(install);
    buf_clear(&install->end);
    if (buf_append(&install->end, keys.end) != ERR_OK)
        return false;
    keys.end = buf_bytes(&install->end); /* a copy, which lives as long as the range */
    install->range = region_ranges_add(&install->rs->ranges, REGION_INSTALLING, &keys,
                                       install->offer.meta.version,
                                       /* region */ NULL);
    return install->range != NULL;
}

/* Adds a replica to `replaced`. Takes over the contents of `meta`, which keeps only its id. */
static void add_replaced(struct region_install *install, struct region_meta *meta)
{
    install->replaced =
        must_realloc(install->replaced, (install->replaced_count + 1) * sizeof *install->replaced);
    install->replaced[install->replaced_count++] = *meta;
    *meta = (struct region_meta){ .id = meta->id };
}

/* Called when no job uses the replaced replica any more: closes it. After the last one, starts LOGGING. */
static void replica_retired(struct region *r, void *user)
{
    struct region_install *install = user;
    assert(install->stage == RETIRING && install->retiring > 0);
    assert(r->apply.tasks == 0 && r->reads.running == 0);
    assert(r->apply.admin_batch <= r->rs->durable_batch); /* no start needs its log */
    if (r->meta.id == install->offer.meta.id)
        install->old_hs = r->hs;
    region_close(r);
    if (--install->retiring == 0)
        start_logging(install);
}

/* Adds a tombstone for `region`, a merged right neighbour whose rows are lost on this store (0: none). So this store
 * accepts no further snapshot of it. Does nothing if a snapshot of `region` has arrived already, from a store that has
 * not applied the merge. In that case the region's log is in use again, and the replica is removed later, like any
 * other merged replica (orphan.c). */
static void end_lost_right(struct region_install *install, uint64_t region)
{
    if (region == 0 || region_find(install->rs, region) != NULL ||
        region_install_is_busy(install->rs, region))
        return;
    install->lost_right = region;
    region_tombstone_add(
        install->rs, region,
        (struct region_tombstone){ REGION_ENDED, REGION_ENDED, install->offer.meta.version });
}

void region_install_begin(struct region_store *rs, struct region_snapshot_offer *offer)
{
    struct region_install *install = install_new(rs);
    struct storage_range keys = region_meta_keys(&offer->meta);
    install->offer = *offer;
    *offer = (struct region_snapshot_offer){ 0 };
    struct region_log_state logged = region_uninit_take(rs, install->offer.meta.id);
    install->old_hs = logged.hs;
    region_log_state_free(&logged);
    /* retires all replicas that have keys of the snapshot */
    size_t at = region_ranges_first(&rs->ranges, keys.start);
    while (at < rs->ranges.count && region_ranges_overlap(&rs->ranges.items[at]->keys, &keys)) {
        struct region *r = rs->ranges.items[at]->region;
        struct region_meta meta;
        /* a snapshot replaces only older rows */
        assert(r->meta.id == install->offer.meta.id
                   ? r->applied < install->offer.index
                   : r->meta.version < install->offer.meta.version);
        assert(!region_admin_is_running(r));
        must(region_meta_copy(&r->meta, &meta));
        add_replaced(install, &meta);
        if (r->meta.id == install->offer.meta.id)
            end_lost_right(install, r->merge.lost_right);
        else /* another region in the snapshot's range: it was merged */
            region_tombstone_add(
                rs, r->meta.id,
                (struct region_tombstone){ REGION_ENDED, REGION_ENDED, r->meta.version });
        install->retiring++;
        /* removes its range, so the next range is now at `at` */
        region_retire(r, replica_retired, install);
    }
    if (!reserve_keys(install))
        abort(); /* region_install_is_allowed() was true in this turn */
    if (install->retiring == 0)
        start_logging(install);
}

/* ---- Periodic work ------------------------------------------------------------------------ */

/* Returns true if the log no longer needs the record SNAPSHOT, because the snapshot's rows are durable. From then on
 * the replica may release entries. */
static bool may_compact(const struct region_install *install)
{
    struct region *r = region_find(install->rs, install->offer.meta.id);
    /* NULL: the region is being removed, which ends this installation too (region_install_forget) */
    if (r == NULL ||
        storage_durable_index(install->rs->store, install->offer.meta.id) < install->offer.index)
        return false;
    r->log.has_snapshot = false;
    return true;
}

/* Wakes the other members of the region, so that they elect a leader if they have none. They may still hibernate
 * because they believe that this replica leads: it may have led the region before it lost its rows. */
static void wake_members(const struct region_install *install)
{
    const struct region_meta *m = &install->offer.meta;
    for (unsigned k = 0; k < m->conf.n; k++)
        if (m->store[k] != install->rs->store_id)
            region_send_to(install->rs, m->store[k],
                           &(struct region_message){ .region_id = m->id,
                                                     .conf_ver = m->conf_ver,
                                                     .version = m->version,
                                                     .raft = { .type = REGION_MSG_MEMBER,
                                                               .from = install->offer.peer,
                                                               .to = m->conf.id[k] } });
}

/* Returns true if the file of a suspended installation is intact, and nothing has superseded it. */
static bool is_usable(const struct region_install *install)
{
    const struct region_snapshot_offer *o = &install->offer;
    return !install->damaged && !region_install_is_busy(install->rs, o->meta.id) &&
           !region_tombstone_has(install->rs, o->meta.id, o->peer, o->meta.conf_ver);
}

/* Returns true if a range in the table has some of the installation's keys. `only_serving`: ignores the ranges that
 * are being installed or removed. */
static bool keys_are_taken(const struct region_install *install, bool only_serving)
{
    const struct region_ranges *t = &install->rs->ranges;
    struct storage_range keys = all_keys(install);
    for (size_t k = region_ranges_first(t, keys.start);
         k < t->count && region_ranges_overlap(&t->items[k]->keys, &keys); k++)
        if (!only_serving || t->items[k]->state == REGION_SERVING)
            return true;
    return false;
}

/* Returns true if a suspended installation can continue. */
static bool may_resume(const struct region_install *install)
{
    return is_usable(install) && !keys_are_taken(install, /* only_serving */ false);
}

bool region_install_resumes_left_of(const struct region_store *rs, struct bytes key)
{
    list_for_each(node, &rs->snapshots.installs) {
        const struct region_install *install = container_of(node, struct region_install, node);
        const struct region_meta *m = &install->offer.meta;
        if (install->stage == SUSPENDED && !m->end_unbounded &&
            bytes_equal(buf_bytes(&m->end), key) && is_usable(install) &&
            !keys_are_taken(install, /* only_serving */ true))
            return true;
    }
    return false;
}

static void resume(struct region_install *install);

/* Called every second: repeats a step that has failed because of a shortage, resumes an installation whose keys have
 * become free, and cleans up after an installation. */
static void advance_install(struct region_install *install)
{
    struct region_store *rs = install->rs;
    if (install->in_shortage || install->stage == SUSPENDED)
        wake_members(install);
    if (install->busy)
        return;
    if (install->stage == LOGGING)
        run_job(install, rs->lanes.log, log_run, log_done);
    else if (install->stage == WRITING)
        start_writing(install);
    else if (install->stage == SUSPENDED && may_resume(install))
        resume(install);
    else if (install->stage == SERVING && may_compact(install))
        run_job(install, rs->lanes.log, compact_run, cleanup_done);
    else if (install->stage == REMOVING_FILE)
        run_job(install, rs->lanes.bulk, remove_run, cleanup_done);
}

void region_install_tick(struct region_store *rs)
{
    list_for_each_safe(node, &rs->snapshots.installs)
        advance_install(container_of(node, struct region_install, node));
}

void region_install_keep_all_alive(struct region_store *rs)
{
    list_for_each(node, &rs->snapshots.installs) {
        const struct region_install *install = container_of(node, struct region_install, node);
        if (install->stage < SERVING && !region_fetch_is_stuck(rs, install->progress_at))
            region_fetch_keep_alive(rs, &install->offer);
    }
}

/* ---- Start and stop ----------------------------------------------------------------------- */

/* Opens a replica at a start. The rows of its snapshot are durable, and the log still has the record SNAPSHOT. */
static err_t resume_serving(struct region_store *rs, struct storage_region_state group,
                            const struct region_snapshot_offer *o, struct err *e)
{
    /* The first release did not give this stamp to the engine. After `flotilla recover` the engine has a newer one. */
    if (group.snapshot_hlc < region_offer_last_merge(o))
        group.snapshot_hlc = region_offer_last_merge(o);
    /* the region may have been merged, or this peer removed, after the snapshot was installed */
    if (region_remove_is_pending(rs, &group))
        return region_remove_resume(rs, &group, e);
    err_t rc = region_open(rs, &group, e);
    if (rc == ERR_OK)
        region_find(rs, group.region)->log.has_snapshot = true;
    return rc;
}

/* Returns true if the engine has all rows of the snapshot. `meta` and `applied` are the region's state there. */
static bool engine_has_rows(const struct region_store *rs, const struct region_snapshot_offer *o,
                            const struct region_meta *meta, raft_index applied)
{
    /* After `flotilla recover` a region may have low indexes again, so an older peer's index says nothing. */
    if (applied < o->index || (meta->id != 0 && region_meta_peer(meta, rs->store_id) != o->peer))
        return false;
    /* A split may have written the first index, and the installation may have deleted rows since. But a replica that
     * was recovered after the snapshot had its rows, and must keep its new meta. */
    return applied > STORAGE_FIRST_INDEX ||
           region_recoveries(meta->conf_ver) > region_recoveries(o->meta.conf_ver);
}

err_t region_install_resume(struct region_store *rs, const struct storage_region_state *group,
                            struct err *e)
{
    struct region_install *install = install_new(rs);
    struct region_snapshot_offer *o = &install->offer;
    struct region_meta old = { 0 };
    bool decoded = region_offer_restore(o, rs->env, rs->config.path, group);
    if (!decoded || (group->meta.len > 0 && region_meta_decode(group->meta, &old) != ERR_OK))
        return err_set(e, ERR_DATA_LOSS,
                       "the record of region %llu is malformed: replace this replica",
                       (unsigned long long)group->region);
    o->peer = region_meta_peer(&o->meta, rs->store_id);
    region_log_state_copy(&install->logged, group);
    install->stage = engine_has_rows(rs, o, &old, group->applied) ? SERVING : WAITING;
    if (install->stage == SERVING) {
        region_meta_free(&old);
        return resume_serving(rs, *group, o, e);
    }
    if (old.id != 0) /* the engine still has an older replica */
        add_replaced(install, &old);
    return ERR_OK;
}

/* Returns true if an installation still needs the snapshot file with this name. */
static bool is_wanted(void *user, const char *name)
{
    const struct region_store *rs = user;
    list_for_each(node, &rs->snapshots.installs) {
        const struct region_install *install = container_of(node, struct region_install, node);
        if (region_snapshot_file_has_name(&install->offer.file, name))
            return true;
    }
    return false;
}

err_t region_install_remove_files(struct region_store *rs, struct err *e)
{
    return region_snapshot_file_remove_others(rs->env, rs->config.path, is_wanted, rs, e);
}

bool region_install_recover(struct region_store *rs)
{
    bool any = false;
    list_for_each(node, &rs->snapshots.installs) {
        struct region_install *install = container_of(node, struct region_install, node);
        if (install->stage != WAITING || !reserve_keys(install))
            continue;
        start_writing(install);
        any = true;
    }
    return any;
}

bool region_install_waits(const struct region_store *rs)
{
    list_for_each(node, &rs->snapshots.installs)
        if (container_of(node, struct region_install, node)->stage == WAITING)
            return true;
    return false;
}

/* Returns true if the installation is for another region that has some keys of `m` and a greater version. */
static bool supersedes(const struct region_install *install, const struct region_meta *m)
{
    const struct region_meta *other = &install->offer.meta;
    struct storage_range keys = region_meta_keys(m), other_keys = region_meta_keys(other);
    return other->id != m->id && other->version > m->version &&
           region_ranges_overlap(&other_keys, &keys);
}

uint64_t region_install_suspended_version(const struct region_store *rs,
                                          const struct region_meta *m)
{
    list_for_each(node, &rs->snapshots.installs) {
        const struct region_install *install = container_of(node, struct region_install, node);
        if (install->stage == SUSPENDED && supersedes(install, m))
            return install->offer.meta.version;
    }
    return 0;
}

bool region_install_waits_for(const struct region_store *rs, const struct region_meta *m)
{
    list_for_each(node, &rs->snapshots.installs) {
        const struct region_install *install = container_of(node, struct region_install, node);
        if (install->stage == WAITING && install->offer.of_first_release && supersedes(install, m))
            return true;
    }
    return false;
}

/* Returns the installation of the region if it is WAITING or SUSPENDED, else NULL. */
static struct region_install *find_waiting(const struct region_store *rs, uint64_t region)
{
    list_for_each(node, &rs->snapshots.installs) {
        struct region_install *install = container_of(node, struct region_install, node);
        if (install->offer.meta.id == region &&
            (install->stage == WAITING || install->stage == SUSPENDED))
            return install;
    }
    return NULL;
}

bool region_install_may_have_old_rows(const struct region_store *rs, uint64_t region)
{
    const struct region_install *install = find_waiting(rs, region);
    return install != NULL && !install->damaged;
}

/* Resumes a suspended installation. Called when a split, or the end of another installation, has freed its keys.
 * Usually it was suspended because another region still had these keys at the end of recovery, for example while that
 * region waited for disk space. */
static void resume(struct region_install *install)
{
    env_mark(install->rs->env, ENV_MARK_SNAPSHOT_RESUMED);
    struct region_log_state logged = region_uninit_take(install->rs, install->offer.meta.id);
    if (logged.hs.term >= install->logged.hs.term) /* the replica may have voted since suspend() */
        install->logged.hs = logged.hs;
    region_log_state_free(&logged);
    install->step = DELETE_REPLACED;
    install->offset = 0;
    install->read_errors = 0;
    install->damaged = false;
    if (reserve_keys(install))
        start_writing(install);
    else /* another region still has a part of the range, or there is no memory */
        suspend(install, "another region has some of its keys");
}

bool region_install_take_over_split(struct region_store *rs, struct region_meta *right)
{
    struct region_install *install = find_waiting(rs, right->id);
    if (install == NULL)
        return false;
    add_replaced(install, right);
    if (install->stage == SUSPENDED)
        resume(install);
    return true;
}

void region_install_suspend_waiting(struct region_store *rs)
{
    list_for_each(node, &rs->snapshots.installs) {
        struct region_install *install = container_of(node, struct region_install, node);
        if (install->stage == WAITING)
            suspend(install, "another region still had some of its keys at the end of recovery");
    }
}

void region_install_close(struct region_store *rs)
{
    while (!list_empty(&rs->snapshots.installs)) {
        struct region_install *install =
            container_of(rs->snapshots.installs.next, struct region_install, node);
        install->busy = false; /* the lanes are closed */
        install_free(install);
    }
}
