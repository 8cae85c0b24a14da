/* Fetches a snapshot from another store, part by part, into a file. Meanwhile, an older replica of the region on this
 * store goes on serving. If anything fails, the file is deleted, and the leader offers another snapshot.
 *
 *   SNAP message --> allowed? --> FETCH 0 --> PART 0 --> file --> FETCH 1 ... last --> region_install_begin
 *
 * Each FETCH allows some further parts, so that the link stays full. Parts wait in memory until the rate limit lets
 * them be written.
 *
 * If the leader is far away and another replica is much nearer, that one is asked for a stand-in: a snapshot of its own
 * with the same epoch and leader, and at least the same index. All replicas have the same rows at an index, so the
 * leader could have sent it too. The leader keeps its snapshot, and with it the log, and gets the acknowledgement. If
 * the stand-in fails, the fetch begins anew with the leader's. A repeated request may begin a second stand-in, with
 * later rows. So each has an id of its own, by which its parts are fetched.
 *
 * If the file and its rows do not fit beside the older replica, the store would never get the deletes that free its
 * disk. So the replica gives way: a snapshot is installed without a file. This deletes the rows, and keeps the vote.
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
#include "base/u64.h"
#include "region/lost_majority.h"
#include "storage/disk_account.h"

enum {
    /* The shortest and the longest time, in ticks, after which a missing part is requested again. */
    RETRY_TICKS_MIN = 10,
    RETRY_TICKS_MAX = 160,
    RETRIES_MAX = 4, /* repeated requests for one part before the fetch is given up */
    /* After so many election timeouts without progress, this store no longer asks the leader to keep the snapshot. */
    STUCK_ELECTIONS = 600,
    /* A refused snapshot is offered again within so many election timeouts (send.c). */
    OFFER_ELECTIONS = 9,
    UNFIT_MAX = 2, /* snapshots without room, after which the older replica gives way */
    FAR_MS = 10,   /* a leader with a shorter round trip sends its snapshot itself */
};

struct region_fetch {
    struct list node; /* rs->snapshots.fetches */
    struct region_store *rs;
    struct region_snapshot_offer offer;
    /* The replica that sends the parts, or is asked for a stand-in. */
    struct source {
        uint64_t store;
        raft_id peer;
        uint64_t snapshot_id; /* of the leader's snapshot, until a stand-in is offered */
        uint64_t asked_until; /* rs->ticks; 0: it has made its offer */
        bool has_failed;
    } source;
    /* what the leader has offered, while `offer` is a stand-in */
    struct region_snapshot_offer of_leader;
    uint64_t parts, requested_at; /* parts in the file; rs->ticks of the last request */
    uint64_t first_requested_at;  /* rs->ticks of the first request for the next part */
    uint64_t retry_ticks; /* ticks after the last request until the part is requested again */
    unsigned retries;     /* number of repeated requests for the next part */
    bool last;            /* `rows` is the last part */
    bool is_cut;          /* the rest of the history is left out */
    bool keeps_replica;   /* the older one may not give way: the installation frees its space */
    bool busy, given_up;  /* busy: a job runs */
    struct buf rows;      /* the part that is being written, or was written last */
    /* parts that wait for their turn, each at its number modulo the size */
    struct arrival {
        struct buf rows;
        bool is_here, last;
    } arrivals[REGION_PARTS_AHEAD + 1];
    struct env_timer pace; /* runs while the rate limit delays the next request */
    struct env_job job;
    err_t rc;
    struct err error;
};

/* ---- Jobs --------------------------------------------------------------------------------- */

static bool has_other_source(const struct region_fetch *f)
{
    return f->source.store != f->offer.leader_store;
}

static struct source leader_of_offer(const struct region_snapshot_offer *o)
{
    return (struct source){ .store = o->leader_store,
                            .peer = o->leader,
                            .snapshot_id = o->snapshot_id };
}

static void send_fetch(struct region_fetch *f, bool reject);

static void drop_arrivals(struct region_fetch *f)
{
    for (unsigned i = 0; i <= REGION_PARTS_AHEAD; i++) {
        buf_free(&f->arrivals[i].rows);
        f->arrivals[i].is_here = false;
    }
}

static void fetch_free(struct region_fetch *f)
{
    assert(!f->busy);
    region_snapshot_offer_free(&f->of_leader);
    env_timer_stop(f->rs->env, &f->pace);
    list_remove(&f->node);
    region_snapshot_offer_free(&f->offer);
    buf_free(&f->rows);
    drop_arrivals(f);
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
    if (!f->given_up && has_other_source(f))
        send_fetch(f, /* reject */ true); /* ends the stand-in */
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

bool region_fetch_is_running(struct region_store *rs, uint64_t region)
{
    return find_fetch(rs, region) != NULL;
}

/* ---- Parts -------------------------------------------------------------------------------- */

/* Requests the next part. `reject`: refuses the snapshot instead. The refusal of an outdated snapshot names its
 * version: the sender may have a split to apply. */
static void send_fetch(struct region_fetch *f, bool reject)
{
    const struct region_snapshot_offer *o = &f->offer;
    struct region_message m = {
        .region_id = o->meta.id,
        .part = { .snapshot_id = f->source.snapshot_id, .number = f->parts },
        .raft = { .type = REGION_MSG_FETCH,
                  .from = o->peer,
                  .to = f->source.peer,
                  .reject = reject },
    };
    /* what the rate limit allows in half a second; the sender's parts are usually as large as ours */
    uint64_t ahead = f->rs->config.copy_bytes_per_s / 2 / f->rs->config.limits.part_bytes;
    m.raft.hint = ahead < REGION_PARTS_AHEAD ? ahead : REGION_PARTS_AHEAD;
    if (reject && region_install_is_outdated(f->rs, &o->meta))
        m.version = o->meta.version;
    if (f->source.asked_until != 0 && !reject) {
        m.conf_ver = o->meta.conf_ver;
        m.version = o->meta.version;
        m.raft.term = o->leader_term;
        m.raft.index = o->index;
    }
    f->requested_at = f->rs->ticks;
    region_send_to(f->rs, f->source.store, &m);
}

/* Chooses the leader, or the nearest other replica if its round trip is less than half as long. */
static void choose_source(struct region_fetch *f)
{
    struct region_store *rs = f->rs;
    const struct region_transport *t = &rs->config.transport;
    const struct region_meta *meta = &f->offer.meta;
    uint64_t to_leader =
        t->round_trip_ns != NULL ? t->round_trip_ns(t->user, f->offer.leader_store) : 0;
    uint64_t best = to_leader / 2;
    for (unsigned i = 0; i < meta->conf.n && to_leader >= FAR_MS * MS && f->offer.snapshot_id != 0;
         i++) {
        if (meta->store[i] == rs->store_id || meta->store[i] == f->offer.leader_store)
            continue;
        /* a learner may be waiting for its own snapshot, so a voter that is about as near is better */
        uint64_t ns = t->round_trip_ns(t->user, meta->store[i]),
                 cost = region_meta_is_voter(meta, meta->conf.id[i]) ? ns : ns + 2 * MS;
        if (ns != 0 && cost < best) {
            best = cost;
            f->source = (struct source){ .store = meta->store[i],
                                         .peer = meta->conf.id[i],
                                         .snapshot_id = f->offer.snapshot_id,
                                         .asked_until = rs->ticks + rs->config.election_ticks };
        }
    }
}

static void swap_offers(struct region_snapshot_offer *a, struct region_snapshot_offer *b)
{
    struct region_snapshot_offer was_a = *a;
    *a = *b;
    *b = was_a;
    b->file = a->file; /* the file has the same name for both, and stays with `a` */
    a->file = was_a.file;
}

/* Gives up the stand-in, and begins anew with the leader's snapshot. */
static void fetch_from_leader(struct region_fetch *f)
{
    struct region_store *rs = f->rs;
    assert(!f->busy && has_other_source(f));
    send_fetch(f, /* reject */ true);
    if (f->source.asked_until == 0)
        swap_offers(&f->offer, &f->of_leader);
    region_snapshot_file_free(&f->offer.file);
    region_snapshot_file_init(&f->offer.file, rs->env, rs->config.path, f->offer.meta.id,
                              f->offer.snapshot_id);
    env_timer_stop(rs->env, &f->pace);
    drop_arrivals(f);
    f->source = leader_of_offer(&f->offer);
    f->parts = f->retries = 0;
    f->first_requested_at = rs->ticks;
    f->retry_ticks = RETRY_TICKS_MIN;
    send_fetch(f, /* reject */ false);
}

static void ask_sources_again(struct region_store *rs)
{
    list_for_each(node, &rs->snapshots.fetches) {
        struct region_fetch *f = container_of(node, struct region_fetch, node);
        bool is_asked = f->source.asked_until != 0;
        if (f->given_up || f->busy)
            continue;
        if (f->source.has_failed || (is_asked && rs->ticks >= f->source.asked_until))
            fetch_from_leader(f);
        else if (is_asked)
            send_fetch(f, /* reject */ false);
    }
}

static void keep_alive_at(struct region_store *rs, const struct region_snapshot_offer *o,
                          struct source source)
{
    struct region_message m = {
        .region_id = o->meta.id,
        .part = { .snapshot_id = source.snapshot_id, .number = REGION_NO_PART },
        .raft = { .type = REGION_MSG_FETCH, .from = o->peer, .to = source.peer },
    };
    region_send_to(rs, source.store, &m);
}

void region_fetch_keep_alive(struct region_store *rs, const struct region_snapshot_offer *o)
{
    if (o->leader_store != 0)
        keep_alive_at(rs, o, leader_of_offer(o));
}

bool region_fetch_is_stuck(const struct region_store *rs, uint64_t progress_at)
{
    return rs->ticks - progress_at > STUCK_ELECTIONS * (uint64_t)rs->config.election_ticks;
}

void region_fetch_keep_all_alive(struct region_store *rs)
{
    ask_sources_again(rs);
    if (rs->ticks - rs->snapshots.kept_alive_at < rs->config.election_ticks)
        return;
    rs->snapshots.kept_alive_at = rs->ticks;
    list_for_each(node, &rs->snapshots.fetches) {
        const struct region_fetch *f = container_of(node, struct region_fetch, node);
        if (f->given_up || region_fetch_is_stuck(rs, f->requested_at))
            continue;
        region_fetch_keep_alive(rs, &f->offer);
        if (has_other_source(f) && f->source.asked_until == 0)
            keep_alive_at(rs, &f->offer, f->source);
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

static void write_next_part(struct region_fetch *f);

/* Called when the rate limit allows the next request. */
static void pace_fire(struct env_timer *timer)
{
    struct region_fetch *f = container_of(timer, struct region_fetch, pace);
    if (f->busy || f->given_up)
        return;
    f->first_requested_at = f->rs->ticks;
    send_fetch(f, /* reject */ false);
    write_next_part(f);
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

/* Only for a replica that needs rows although it has the log (region_needs_rows). Returns true if this snapshot is from
 * before the merge or the pause, and so does not help. */
static bool is_too_old(const struct region *r, const struct region_snapshot_offer *o)
{
    return o->index <= r->applied ||
           (r->merge.lost_right == 0 && o->index <= region_apply_limit(r));
}

static bool snapshot_is_needed(struct region *r, const struct region_snapshot_offer *o)
{
    return r->peer == o->peer && (region_needs_rows(r) ? !is_too_old(r, o) : !has_caught_up(r, o));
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
    if (has_other_source(f))
        send_fetch(f, /* reject */ true); /* ends the stand-in */
    region_install_begin(f->rs, &f->offer);
    fetch_free(f);
}

static bool is_for_voter(const struct region_snapshot_offer *o)
{
    return region_meta_is_voter(&o->meta, o->peer);
}

/* The history counts for no region's size, so nobody has checked that it fits. The file takes at most a third of the
 * room for writes: the installation needs as much again, and the other regions go on writing. */
static bool has_room_for_history(const struct region_fetch *f)
{
    const struct region_store *rs = f->rs;
    const struct disk_account *a = storage_account(rs->store);
    return disk_account_lacks(a, rs->env, rs->config.path, DISK_FOR_FILE,
                              disk_account_full_below(a) + 2 * f->offer.file.row_bytes +
                                  3 * f->rows.len) == 0;
}

/* An installation that waits for room keeps its file, does not vote, and takes no later and smaller snapshot. That
 * of a voter may borrow the room of large compactions, because its end frees the file. */
static err_t check_room_for_rows(struct region_fetch *f, enum disk_use use)
{
    const struct region_store *rs = f->rs;
    const struct disk_account *a = storage_account(rs->store);
    uint64_t bytes = f->offer.file.row_bytes + 2 * f->rows.len,
             lacks = disk_account_lacks(a, rs->env, rs->config.path, use, bytes);
    if (lacks > 0 && is_for_voter(&f->offer))
        lacks = u64_min(lacks, disk_account_lacks(a, rs->env, rs->config.path, DISK_FOR_FILE,
                                                  bytes + 2 * a->margin));
    return lacks == 0
               ? ERR_OK
               : err_set(&f->error, ERR_DISK_FULL,
                         "the disk lacks at least %ju bytes to install it", (uintmax_t)lacks);
}

/* Checks the rows of the part that has arrived, and appends them to the file. */
static void write_part_run(struct env_job *job)
{
    struct region_fetch *f = container_of(job, struct region_fetch, job);
    struct storage_range keys = region_meta_keys(&f->offer.meta);
    struct disk_account *account = storage_account(f->rs->store);
    enum disk_use use = is_for_voter(&f->offer) ? DISK_FOR_GROWTH : DISK_FOR_WRITE;
    f->rc = storage_import_check(&keys, buf_bytes(&f->rows), &f->error);
    if (!f->last && storage_chunk_is_history(buf_bytes(&f->rows)) && !has_room_for_history(f))
        f->last = f->is_cut = true;
    if (f->rc == ERR_OK && !f->keeps_replica)
        f->rc = check_room_for_rows(f, use);
    if (f->rc == ERR_OK)
        f->rc = disk_account_claim(account, f->rs->env, f->rs->config.path, use, f->rows.len,
                                   &f->error);
    if (f->rc != ERR_OK)
        return;
    f->rc = region_snapshot_file_append(&f->offer.file, f->rs->store, &keys, buf_bytes(&f->rows),
                                        f->last, &f->error);
    disk_account_settle(account, f->rows.len);
}

static unsigned count_unfit(const struct region *r)
{
    return r->rs->ticks < r->unfit_until ? r->unfit_snapshots : 0;
}

/* Called when a part was written to the file: requests the next part, or installs the snapshot after the last one. */
static void write_part_done(struct env_job *job)
{
    struct region_fetch *f = container_of(job, struct region_fetch, job);
    if (!job_ended(f))
        return;
    struct region *r = region_find(f->rs, f->offer.meta.id);
    if (r != NULL && (f->rc != ERR_OK || f->last)) {
        r->unfit_snapshots = f->rc == ERR_DISK_FULL ? count_unfit(r) + 1 : 0;
        r->unfit_until = f->rs->ticks + (uint64_t)STUCK_ELECTIONS * f->rs->config.election_ticks;
    }
    f->parts++;
    f->retries = 0;
    if (f->rc != ERR_OK || f->given_up)
        give_up(f);
    else if (f->last)
        install_fetched(f);
    else
        fetch_next(f);
}

/* Writes the next part to the file, if it has arrived and its turn has come. */
static void write_next_part(struct region_fetch *f)
{
    struct arrival *next = &f->arrivals[f->parts % (REGION_PARTS_AHEAD + 1)];
    if (!next->is_here || f->busy || env_timer_active(&f->pace))
        return;
    buf_free(&f->rows);
    f->rows = next->rows;
    f->last = next->last;
    *next = (struct arrival){ 0 };
    /* the next part is requested again if it takes twice as long as this one, within the limits for retries */
    set_retry_ticks(f, 2 * (f->rs->ticks - f->first_requested_at));
    run_job(f, write_part_run, write_part_done);
}

void region_fetch_part(struct region_store *rs, uint64_t store, const struct region_message *m)
{
    struct region_fetch *f = find_fetch(rs, m->region_id);
    if (f == NULL || m->part.snapshot_id !=
                         (store == f->source.store ? f->source.snapshot_id : f->offer.snapshot_id))
        return;
    /* A refusal: the sender has ended the snapshot. The leader will offer another one. */
    if (m->raft.reject && store == f->offer.leader_store && !f->busy)
        give_up(f);
    else if (m->raft.reject && store == f->source.store)
        f->source.has_failed = has_other_source(f);
    if (m->raft.reject || store != f->source.store || f->source.asked_until != 0)
        return;
    if (m->part.number == REGION_NO_PART) /* the next part waits for its confirmation */
        f->retries = 0;
    struct arrival *a = &f->arrivals[m->part.number % (REGION_PARTS_AHEAD + 1)];
    if (m->part.number < f->parts + f->busy || m->part.number > f->parts + REGION_PARTS_AHEAD ||
        a->is_here)
        return; /* a repeated part, or one that was not allowed */
    if (buf_append(&a->rows, m->part.rows) != ERR_OK)
        return; /* the part is requested again */
    a->is_here = true;
    a->last = m->part.last;
    write_next_part(f);
}

/* Requests missing parts again. The sender may then send the part once more, although the first copy is still on its
 * way. So the time between the requests grows with the time that parts take. Otherwise repeated parts would fill a slow
 * connection, and the next part would never arrive in time. */
void region_fetch_tick(struct region_store *rs)
{
    list_for_each_safe(node, &rs->snapshots.fetches) {
        struct region_fetch *f = container_of(node, struct region_fetch, node);
        if (f->busy || env_timer_active(&f->pace) || rs->ticks - f->requested_at < f->retry_ticks)
            continue;
        set_retry_ticks(f, 2 * f->retry_ticks);
        if (++f->retries > RETRIES_MAX && has_other_source(f))
            f->source.has_failed = true;
        else if (f->retries > RETRIES_MAX)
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
    return o->meta.id == m->region_id && !o->meta.ended &&
           same_conf(&o->meta.conf, &m->raft.snap->conf) &&
           region_meta_peer(&o->meta, rs->store_id) == o->peer;
}

/* Returns true if the snapshot gets one of the `snapshots_in` slots. Repairs go before moves: while voters wait for a
 * slot, learners get none. */
static bool gets_slot(struct region_store *rs, const struct region_snapshot_offer *o)
{
    unsigned used = 0;
    list_for_each(node, &rs->snapshots.fetches)
        used++;
    bool is_free = used < rs->config.limits.snapshots_in;
    if (!is_for_voter(o))
        return is_free && rs->ticks >= rs->snapshots.voters_first_until;
    if (!is_free)
        rs->snapshots.voters_first_until =
            rs->ticks + OFFER_ELECTIONS * (uint64_t)rs->config.election_ticks;
    return is_free;
}

/* Returns true if the snapshot can be fetched now. Otherwise it is refused, and the leader offers another one later. */
static bool can_fetch(struct region_store *rs, const struct region_snapshot_offer *o)
{
    const struct region *r = region_find(rs, o->meta.id);
    if (r != NULL && region_needs_rows(r) && is_too_old(r, o))
        return false; /* a later snapshot is needed */
    return (!rs->stats.disk_full || is_for_voter(o)) &&
           !region_uninit_needs_later_snapshot(rs, o->meta.id, o->index, o->term) &&
           region_install_is_allowed(rs, &o->meta) && gets_slot(rs, o);
}

/* The snapshot's last entry was committed without this replica. So a majority of the others has all that it has. */
static bool may_give_way(const struct region *r, const struct region_snapshot_offer *o)
{
    return r->damage == NULL && !region_needs_rows(r) && raft_last(r->raft) < o->index;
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
    if (region_needs_rows(r))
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

/* Handles the offer of the replica that was asked for a stand-in. */
static void take_stand_in(struct region_store *rs, uint64_t store, const struct region_message *m)
{
    struct region_fetch *f = find_fetch(rs, m->region_id);
    if (f == NULL || f->source.asked_until == 0 || f->source.store != store ||
        f->offer.snapshot_id != m->part.snapshot_id)
        return; /* it is late */
    struct region_snapshot_offer o = { 0 };
    const struct region_snapshot_offer *first = &f->offer;
    if (read_offer(rs, store, m, &o) && o.peer == first->peer &&
        o.meta.conf_ver == first->meta.conf_ver && o.meta.version == first->meta.version &&
        o.index >= first->index && o.term <= first->leader_term) {
        f->source.snapshot_id = o.snapshot_id;
        o.snapshot_id = first->snapshot_id;
        o.leader_store = first->leader_store;
        o.leader = first->leader;
        o.leader_term = first->leader_term;
        f->of_leader = o;
        swap_offers(&f->offer, &f->of_leader);
        f->source.asked_until = 0;
        f->first_requested_at = rs->ticks;
        send_fetch(f, /* reject */ false);
    } else {
        rs->stats.messages_refused++;
        region_snapshot_offer_free(&o);
    }
}

void region_fetch_offer(struct region_store *rs, uint64_t store, const struct region_message *m)
{
    if (m->part.snapshot_id != 0) {
        take_stand_in(rs, store, m);
        return;
    }
    struct region_fetch *older = find_fetch(rs, m->region_id), *f = fetch_new(rs);
    bool valid = read_offer(rs, store, m, &f->offer) && f->offer.term <= f->offer.leader_term;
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
    const struct region *r = region_find(rs, m->region_id);
    f->keeps_replica = r != NULL && !may_give_way(r, &f->offer);
    bool fetches = accepted && (r == NULL || f->keeps_replica || count_unfit(r) < UNFIT_MAX);
    f->source = leader_of_offer(&f->offer);
    if (fetches)
        choose_source(f);
    send_fetch(f, /* reject */ !fetches);
    if (accepted)
        region_snapshot_file_init(&f->offer.file, rs->env, rs->config.path, m->region_id,
                                  f->offer.snapshot_id);
    if (fetches) {
        list_push_back(&rs->snapshots.fetches, &f->node);
        return;
    }
    if (accepted) {
        f->offer.file.size = REGION_SNAPSHOT_NO_FILE;
        region_install_begin(rs, &f->offer);
    }
    fetch_free(f);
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
