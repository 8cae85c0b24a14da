/* Fetches a snapshot from another store, part by part, into a file. Meanwhile, an older replica of the region on this
 * store goes on serving. If anything fails, the file is deleted, and the leader offers another snapshot.
 *
 *   SNAP message --> allowed? --> FETCH 0 --> PART 0 --> file --> FETCH 1 ... last --> region_install_begin
 *
 * A snapshot is allowed if it may replace all regions that overlap its range (region_install_is_allowed). A region that
 * must apply a split or a merge first may not be replaced: the snapshot is refused, and the leader offers another one
 * later. */
#include "region_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "region/lost_majority.h"

enum {
    /* The shortest and the longest time, in ticks, after which a missing part is requested again. */
    RETRY_TICKS_MIN = 10,
    RETRY_TICKS_MAX = 160,
    RETRIES_MAX = 4, /* repeated requests for one part before the fetch is given up */
    /* After so many election timeouts without progress, this store no longer asks the leader to keep the snapshot. */
    STUCK_ELECTIONS = 600,
    /* A part number that no snapshot reaches. A FETCH with this number requests no part: it only asks the leader to
     * keep the snapshot. */
    NO_PART = INT32_MAX,
};

struct region_fetch {
    struct list node; /* rs->snapshots.fetches */
    struct region_store *rs;
    struct region_snapshot_offer offer;
    uint64_t parts, requested_at; /* parts in the file; rs->ticks of the last request */
    uint64_t first_requested_at;  /* rs->ticks of the first request for the next part */
    uint64_t retry_ticks;  /* ticks after the last request until the part is requested again */
    unsigned retries;      /* number of repeated requests for the next part */
    bool last;             /* `rows` is the last part */
    bool is_cut;           /* the rest of the history is left out */
    bool busy, given_up;   /* busy: a job runs */
    struct buf rows;       /* the newest part */
    struct env_timer pace; /* runs while the rate limit delays the next request */
    struct env_job job;
    err_t rc;
    struct err error;
};

/* ---- Jobs --------------------------------------------------------------------------------- */

static void fetch_free(struct region_fetch *f)
{
    assert(!f->busy);
    env_timer_stop(f->rs->env, &f->pace);
    list_remove(&f->node);
    region_snapshot_offer_free(&f->offer);
    buf_free(&f->rows);
    free(f);
}

static void run_job(struct region_fetch *f, void (*run)(struct env_job *job),
                    void (*done)(struct env_job *job))
{
    assert(!f->busy);
    f->busy = true;
    f->error = (struct err){ 0 };
    f->job = (struct env_job){ .run = run, .done = done };
    region_run_job(f->rs, f->rs->lanes.bulk, &f->job);
}

/* Called when a job has ended; logs its error, which does not make the store fail. Returns false if no other job may
 * follow, because the store stops or has failed. */
static bool job_ended(struct region_fetch *f)
{
    f->busy = false;
    if (f->rc != ERR_OK)
        logger_warn(f->rs->log, "could not store an arriving snapshot: requesting another one",
                    logger_u64("region", f->offer.meta.id),
                    logger_u64("store", f->offer.leader_store), logger_err(&f->error));
    return !f->rs->closing && !f->rs->stats.store_failed;
}

static void remove_run(struct env_job *job)
{
    struct region_fetch *f = container_of(job, struct region_fetch, job);
    f->rc = region_snapshot_file_remove(&f->offer.file, &f->error);
}

static void remove_done(struct env_job *job)
{
    struct region_fetch *f = container_of(job, struct region_fetch, job);
    if (job_ended(f))
        fetch_free(f); /* if the file could not be deleted, the next start deletes it */
}

/* Ends the fetch and deletes its file. If a job still uses the file, the file is deleted after the job. */
static void give_up(struct region_fetch *f)
{
    f->given_up = true;
    if (!f->busy)
        run_job(f, remove_run, remove_done);
}

static struct region_fetch *find_fetch(struct region_store *rs, uint64_t region)
{
    list_for_each(node, &rs->snapshots.fetches) {
        struct region_fetch *f = container_of(node, struct region_fetch, node);
        if (f->offer.meta.id == region && !f->given_up)
            return f;
    }
    return NULL;
}

/* ---- Parts -------------------------------------------------------------------------------- */

/* Requests the next part. `reject`: refuses the snapshot instead. The refusal of an outdated snapshot names its
 * version: the sender may have a split to apply. */
static void send_fetch(struct region_fetch *f, bool reject)
{
    const struct region_snapshot_offer *o = &f->offer;
    struct region_message m = {
        .region_id = o->meta.id,
        .part = { .snapshot_id = o->snapshot_id, .number = f->parts },
        .raft = { .type = REGION_MSG_FETCH, .from = o->peer, .to = o->leader, .reject = reject },
    };
    if (reject && region_install_is_outdated(f->rs, &o->meta))
        m.version = o->meta.version;
    f->requested_at = f->rs->ticks;
    region_send_to(f->rs, o->leader_store, &m);
}

void region_fetch_keep_alive(struct region_store *rs, const struct region_snapshot_offer *o)
{
    struct region_message m = {
        .region_id = o->meta.id,
        .part = { .snapshot_id = o->snapshot_id, .number = NO_PART },
        .raft = { .type = REGION_MSG_FETCH, .from = o->peer, .to = o->leader },
    };
    if (o->leader_store != 0)
        region_send_to(rs, o->leader_store, &m);
}

bool region_fetch_is_stuck(const struct region_store *rs, uint64_t progress_at)
{
    return rs->ticks - progress_at > STUCK_ELECTIONS * (uint64_t)rs->config.election_ticks;
}

void region_fetch_keep_all_alive(struct region_store *rs)
{
    if (rs->ticks - rs->snapshots.kept_alive_at < rs->config.election_ticks)
        return;
    rs->snapshots.kept_alive_at = rs->ticks;
    list_for_each(node, &rs->snapshots.fetches) {
        const struct region_fetch *f = container_of(node, struct region_fetch, node);
        if (!f->given_up && !region_fetch_is_stuck(rs, f->requested_at))
            region_fetch_keep_alive(rs, &f->offer);
    }
    region_install_keep_all_alive(rs);
}

/* Sets the time after which a missing part is requested again, within its limits. */
static void set_retry_ticks(struct region_fetch *f, uint64_t ticks)
{
    f->retry_ticks = ticks < RETRY_TICKS_MIN   ? RETRY_TICKS_MIN
                     : ticks > RETRY_TICKS_MAX ? RETRY_TICKS_MAX
                                               : ticks;
}

/* Called when the rate limit allows the next request. */
static void pace_fire(struct env_timer *timer)
{
    struct region_fetch *f = container_of(timer, struct region_fetch, pace);
    if (f->busy || f->given_up)
        return;
    f->first_requested_at = f->rs->ticks;
    send_fetch(f, /* reject */ false);
}

/* Requests the next part when the rate limit allows it. All incoming snapshots share this limit, so that they
 * leave resources for the requests of clients. */
static void fetch_next(struct region_fetch *f)
{
    struct region_store *rs = f->rs;
    uint64_t now = env_now(rs->env);
    if (rs->snapshots.fetch_due < now)
        rs->snapshots.fetch_due = now;
    /* the time that the part just received takes at the allowed rate */
    rs->snapshots.fetch_due += f->rows.len * SECOND / rs->config.copy_bytes_per_s;
    f->requested_at = rs->ticks;
    env_timer_start(rs->env, &f->pace, rs->snapshots.fetch_due - now);
}

/* Returns true if this replica's log has the snapshot's last entry by now, and makes sure that the log is committed up
 * to that entry. The snapshot must not replace such a log: the replica may have acknowledged later entries to another
 * leader. */
static bool has_caught_up(struct region *r, const struct region_snapshot_offer *o)
{
    if (raft_commit(r->raft) >= o->index)
        return true;
    if (raft_commit_known(r->raft, o->index, o->term) != ERR_OK)
        return false;
    region_schedule(r);
    return true;
}

/* Only for a replica that cannot apply a merge, and waits for a snapshot instead (merge.lost_right). Returns true if
 * this snapshot is from before the merge, and so does not help. */
static bool is_before_merge(const struct region *r, const struct region_snapshot_offer *o)
{
    return o->index <= r->applied;
}

static bool snapshot_is_needed(struct region *r, const struct region_snapshot_offer *o)
{
    return r->peer == o->peer &&
           (r->merge.lost_right != 0 ? !is_before_merge(r, o) : !has_caught_up(r, o));
}

/* Called when the file has all parts. Starts to install the snapshot, if it is still needed and allowed. */
static void install_fetched(struct region_fetch *f)
{
    struct region *r = region_find(f->rs, f->offer.meta.id);
    bool useless = r != NULL ? !snapshot_is_needed(r, &f->offer)
                             : region_install_is_busy(f->rs, f->offer.meta.id) ||
                                   region_tombstone_has(f->rs, f->offer.meta.id, f->offer.peer,
                                                        f->offer.meta.conf_ver);
    if (useless || !region_install_is_allowed(f->rs, &f->offer.meta)) {
        give_up(f);
        return;
    }
    if (f->is_cut)
        logger_warn(f->rs->log,
                    "the disk has no room for the whole history of a region, so reads of its past "
                    "may fail here: add disk space, or shorten the namespace's --history",
                    logger_u64("region", f->offer.meta.id));
    region_install_begin(f->rs, &f->offer);
    fetch_free(f);
}

/* The history counts for no region's size, so nobody has checked that it fits. The file takes at most a third of the
 * room for writes: the installation needs as much again, and the other regions go on writing. */
static bool has_room_for_history(const struct region_fetch *f)
{
    const struct region_store *rs = f->rs;
    uint64_t available, total;
    return env_disk_free(rs->env, rs->config.path, &available, &total, NULL) != ERR_OK ||
           total == 0 ||
           available >= total / 100 * rs->config.disk_reserve_percent + 2 * f->offer.file.size +
                            3 * f->rows.len;
}

/* Checks the rows of the part that has arrived, and appends them to the file. */
static void write_part_run(struct env_job *job)
{
    struct region_fetch *f = container_of(job, struct region_fetch, job);
    struct storage_range keys = region_meta_keys(&f->offer.meta);
    f->rc = storage_import_check(&keys, buf_bytes(&f->rows), &f->error);
    if (!f->last && storage_chunk_is_history(buf_bytes(&f->rows)) && !has_room_for_history(f))
        f->last = f->is_cut = true;
    if (f->rc == ERR_OK)
        f->rc =
            region_snapshot_file_append(&f->offer.file, buf_bytes(&f->rows), f->last, &f->error);
}

/* Called when a part was written to the file: requests the next part, or installs the snapshot after the last one. */
static void write_part_done(struct env_job *job)
{
    struct region_fetch *f = container_of(job, struct region_fetch, job);
    if (!job_ended(f))
        return;
    f->parts++;
    f->retries = 0;
    if (f->rc != ERR_OK || f->given_up)
        give_up(f);
    else if (f->last)
        install_fetched(f);
    else
        fetch_next(f);
}

void region_fetch_part(struct region_store *rs, uint64_t store, const struct region_message *m)
{
    struct region_fetch *f = find_fetch(rs, m->region_id);
    if (f == NULL || f->offer.snapshot_id != m->part.snapshot_id ||
        f->offer.leader_store != store || f->busy)
        return;
    if (m->raft.reject) { /* the sender has ended the snapshot, and will offer another one */
        give_up(f);
        return;
    }
    if (m->part.number != f->parts)
        return; /* not the part that is needed next */
    buf_clear(&f->rows);
    if (buf_append(&f->rows, m->part.rows) != ERR_OK)
        return; /* the part is requested again */
    f->last = m->part.last;
    /* the next part is requested again if it takes twice as long as this one, within the limits for retries */
    set_retry_ticks(f, 2 * (rs->ticks - f->first_requested_at));
    run_job(f, write_part_run, write_part_done);
}

/* Requests missing parts again. The sender then sends the part once more, although the first copy may still be on its
 * way. So the time between the requests grows with the time that parts take. Otherwise repeated parts would fill a slow
 * connection, and the next part would never arrive in time. */
void region_fetch_tick(struct region_store *rs)
{
    list_for_each_safe(node, &rs->snapshots.fetches) {
        struct region_fetch *f = container_of(node, struct region_fetch, node);
        if (f->busy || env_timer_active(&f->pace) || rs->ticks - f->requested_at < f->retry_ticks)
            continue;
        set_retry_ticks(f, 2 * f->retry_ticks);
        if (++f->retries > RETRIES_MAX)
            give_up(f);
        else
            send_fetch(f, /* reject */ false);
    }
}

/* ---- Offers ------------------------------------------------------------------------------- */

static bool same_conf(const struct raft_conf *a, const struct raft_conf *b)
{
    return a->n == b->n && a->voters == b->voters && a->outgoing == b->outgoing &&
           a->learners == b->learners && a->learners_next == b->learners_next &&
           memcmp(a->id, b->id, a->n * sizeof a->id[0]) == 0;
}

/* Decodes the offer. Returns false if its fields contradict each other, or if it is for another store. The offer must
 * be checked before it has any effect: otherwise a wrong peer id could remove a healthy replica. */
static bool read_offer(const struct region_store *rs, uint64_t store,
                       const struct region_message *m, struct region_snapshot_offer *o)
{
    struct bytes head = m->snap_data;
    if (!take_u64(&head, &o->snapshot_id) || !take_u64(&head, &o->hlc) ||
        region_meta_decode(head, &o->meta) != ERR_OK ||
        buf_append(&o->encoded_meta, head) != ERR_OK)
        return false;
    o->peer = m->raft.to;
    o->index = m->raft.snap->index;
    o->term = m->raft.snap->term;
    o->leader_store = store;
    o->leader = m->raft.from;
    o->leader_term = m->raft.term;
    return o->meta.id == m->region_id && same_conf(&o->meta.conf, &m->raft.snap->conf) &&
           region_meta_peer(&o->meta, rs->store_id) == o->peer;
}

/* Returns true if the snapshot can be fetched now. Otherwise it is refused, and the leader offers another one later. */
static bool can_fetch(struct region_store *rs, const struct region_snapshot_offer *o)
{
    unsigned fetch_count = 0;
    const struct region *r = region_find(rs, o->meta.id);
    if (r != NULL && r->merge.lost_right != 0 && is_before_merge(r, o))
        return false; /* a later snapshot is needed */
    list_for_each(node, &rs->snapshots.fetches)
        fetch_count++;
    return !rs->stats.disk_full && fetch_count < rs->config.limits.snapshots_in &&
           !region_uninit_needs_later_snapshot(rs, o->meta.id, o->index, o->term) &&
           region_install_is_allowed(rs, &o->meta);
}

/* Handles an offer for which nothing has to be fetched: ignores it, responds that this replica already has the entries,
 * or removes this replica because the offer is for a newer peer. Returns false if the snapshot must be fetched. */
static bool handle_without_fetch(struct region_store *rs, const struct region_message *m)
{
    struct region *r = region_find(rs, m->region_id);
    /* without a replica, the offer is ignored if its peer was removed or another snapshot is being installed */
    if (r == NULL)
        return region_tombstone_has(rs, m->region_id, m->raft.to, m->conf_ver) ||
               region_install_is_busy(rs, m->region_id);
    if (region_admin_is_running(r))
        return true; /* an administrative entry is being applied; the leader offers the snapshot again later */
    /* The offer is for a newer peer, so ours was removed from the region. Our rows must be deleted first. */
    if (r->peer < m->raft.to) {
        if (!region_split_commit_catch_up(r))
            region_remove(r, m->conf_ver);
        return true;
    }
    /* the offer is for an older peer, or from an older leader */
    if (r->peer > m->raft.to || m->raft.term < raft_term_now(r->raft))
        return true;
    if (r->merge.lost_right != 0) /* this replica needs rows, not log entries */
        return false;
    /* the snapshot has entries that this replica has not committed */
    if (m->raft.snap->index > raft_commit(r->raft))
        return false;
    region_update_time(r);
    (void)!raft_step(r->raft, &m->raft); /* this replica responds with its commit index */
    region_schedule(r);
    return true;
}

/* Leaders of earlier releases do not confirm their splits (split_commit.h). But such a split is usually from the term
 * of the snapshot's last entry, and then the offer proves that it is committed. */
static void commit_offered_term(struct region_store *rs, const struct region_snapshot_offer *o)
{
    struct region *r = region_find(rs, o->meta.id);
    if (r == NULL || !region_version_is_later(o->meta.version, r->meta.version))
        return;
    raft_commit_term_known(r->raft, o->index, o->term);
    region_schedule(r);
}

static struct region_fetch *fetch_new(struct region_store *rs)
{
    struct region_fetch *f = must_calloc(1, sizeof *f);
    list_init(&f->node);
    f->rs = rs;
    f->first_requested_at = rs->ticks;
    f->retry_ticks = RETRY_TICKS_MIN;
    f->pace.fire = pace_fire;
    return f;
}

void region_fetch_offer(struct region_store *rs, uint64_t store, const struct region_message *m)
{
    struct region_fetch *older = find_fetch(rs, m->region_id), *f = fetch_new(rs);
    bool valid = read_offer(rs, store, m, &f->offer);
    bool same_offer = valid && older != NULL && older->offer.snapshot_id == f->offer.snapshot_id;
    rs->stats.messages_refused += !valid;
    if (!valid || handle_without_fetch(rs, m) || (older != NULL && older->busy) || same_offer) {
        fetch_free(f);
        return;
    }
    if (older != NULL)
        give_up(older);
    commit_offered_term(rs, &f->offer);
    bool accepted = can_fetch(rs, &f->offer);
    send_fetch(f, /* reject */ !accepted);
    if (!accepted) {
        fetch_free(f);
        return;
    }
    region_snapshot_file_init(&f->offer.file, rs->env, rs->config.path, m->region_id,
                              f->offer.snapshot_id);
    list_push_back(&rs->snapshots.fetches, &f->node);
}

void region_fetch_close(struct region_store *rs)
{
    while (!list_empty(&rs->snapshots.fetches)) {
        struct region_fetch *f =
            container_of(rs->snapshots.fetches.next, struct region_fetch, node);
        f->busy = false; /* the lanes are closed */
        fetch_free(f);
    }
}
