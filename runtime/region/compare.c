/* Compares replicas (compare.h). */
#include "compare.h"

#include <assert.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/prng.h"
#include "region_int.h"

enum {
    /* a busy region is compared at an index that it will reach in 1 / AHEAD_PER_S seconds */
    AHEAD_PER_S = 5,
    RANGES_PER_TICK = 256, /* number of ranges that one tick considers */
    /* pause after a comparison, as a multiple of the time that reading the rows took */
    PAUSE_FACTOR = 100,
};

/* A job that computes the digest of a region's rows at one index. */
struct region_digest {
    struct region_store *rs;
    struct region *region;
    struct storage_export *rows;
    raft_index index;
    raft_id asked_by; /* peer id of the leader that requested it */
    uint64_t digest, began_ns;
    struct env_job job;
    err_t rc;
    struct err error;
};

/* ---- The leader --------------------------------------------------------------------------- */

/* Logs and counts the replicas whose digests differ from this store's. */
static void report_differences(struct region_store *rs)
{
    const struct region_comparison *c = &rs->comparison;
    struct region *r = region_find(rs, c->region);
    unsigned differ = 0;
    for (unsigned i = 0; i < c->count; i++) {
        if (c->theirs[i].digest == c->ours)
            continue;
        differ++;
        logger_error(rs->log, "two replicas of a region have different rows: replace one of them",
                     logger_u64("region", c->region), logger_u64("index", c->index),
                     logger_u64("store", rs->store_id),
                     logger_u64("other_store", c->theirs[i].store));
    }
    rs->stats.compared++;
    rs->stats.differing += differ;
    if (r != NULL)
        r->compare.differing = differ;
}

/* Ends the comparison, and reports differences if there are digests of this store and of another one. */
static void finish_comparison(struct region_store *rs)
{
    struct region_comparison *c = &rs->comparison;
    struct region *r = region_find(rs, c->region);
    uint64_t now = env_now(rs->env);
    if (c->ours != 0 && c->count > 0) {
        report_differences(rs);
        if (r != NULL)
            r->compare.last_ns = now;
    }
    *c = (struct region_comparison){ .place = c->place, .due_ns = now + PAUSE_FACTOR * c->read_ns };
}

static bool comparison_is_complete(struct region_store *rs)
{
    const struct region *r = region_find(rs, rs->comparison.region);
    /* the region has left this store, or the digests of all members are here (+ 1: ours) */
    return r == NULL || (rs->comparison.ours != 0 && rs->comparison.count + 1 >= r->meta.conf.n);
}

/* Records the digest of the rows on one store. The last one ends the comparison. */
static void add_digest(struct region_store *rs, uint64_t store, uint64_t digest)
{
    struct region_comparison *c = &rs->comparison;
    if (store == rs->store_id) {
        c->ours = digest;
    } else if (c->count < RAFT_MAX_PEERS) {
        c->theirs[c->count].store = store;
        c->theirs[c->count++].digest = digest;
    }
    if (comparison_is_complete(rs))
        finish_comparison(rs);
}

/* Sends this store's digest at `index` to a member. `digest` 0: requests the member's digest at `index` instead. */
static void send_comparison(struct region *r, raft_id to, raft_index index, uint64_t digest)
{
    uint64_t store = region_meta_store(&r->meta, to);
    if (store == 0)
        return; /* the member was removed meanwhile */
    struct region_message m = {
        .region_id = r->meta.id,
        .conf_ver = r->meta.conf_ver,
        .version = r->meta.version,
        .part = { .snapshot_id = digest }, /* MEMBER messages reuse this field for the digest */
        .raft = { .type = REGION_MSG_MEMBER, .from = r->peer, .to = to, .index = index },
    };
    region_send_to(r->rs, store, &m);
}

/* ---- Every member ------------------------------------------------------------------------- */

/* Reads all rows of the region. Meanwhile the export computes their digest, which `ret` receives. */
static err_t compute_digest(struct region_digest *d, struct digest *ret)
{
    struct buf part = { 0 };
    size_t part_bytes = d->rs->config.limits.part_bytes / 4 + 1;
    bool end = false;
    err_t rc = ERR_OK;
    storage_export_skip_history(d->rows);
    while (rc == ERR_OK && !end) {
        buf_clear(&part);
        rc = storage_export_next(d->rows, part_bytes, &part, &end, &d->error);
    }
    buf_free(&part);
    if (rc == ERR_OK)
        storage_export_digest(d->rows, ret);
    return rc;
}

/* Runs in the BULK lane. digest_done() follows on the loop thread. */
static void digest_run(struct env_job *job)
{
    struct region_digest *d = container_of(job, struct region_digest, job);
    struct digest full_digest;
    d->rc = compute_digest(d, &full_digest);
    if (d->rc == ERR_OK)
        d->digest = load_u64(full_digest.bytes) | 1; /* never 0, which means "no digest" */
}

/* Sends the digest to the leader that has requested it, or adds it to this store's own comparison. */
static void digest_done(struct env_job *job)
{
    struct region_digest *d = container_of(job, struct region_digest, job);
    struct region_store *rs = d->rs;
    struct region *r = d->region;
    r->reads.running--;
    if (d->rc != ERR_OK && !rs->closing)
        logger_error(rs->log, "the rows of a region could not be read for a comparison",
                     logger_u64("region", r->meta.id), logger_err(&d->error));
    else if (d->rc == ERR_OK && d->asked_by != r->peer && r->retired == NULL)
        send_comparison(r, d->asked_by, d->index, d->digest);
    else if (d->rc == ERR_OK && rs->comparison.region == r->meta.id &&
             rs->comparison.index == d->index) {
        rs->comparison.read_ns = env_now(rs->env) - d->began_ns;
        add_digest(rs, rs->store_id, d->digest);
    }
    storage_export_close(d->rows);
    free(d);
}

void region_compare_reached(struct region *r)
{
    struct region_digest *d = calloc(1, sizeof *d);
    struct storage_range keys = region_meta_keys(&r->meta);
    raft_index index = r->compare.index;
    r->compare.index = 0;
    /* A fenced region is skipped. It is about to be merged, and the merge changes its rows on each store at a different
     * time. */
    if (r->rs->closing || r->meta.fence.by != 0 || d == NULL ||
        storage_export_open(r->rs->store, &keys, &d->rows, &d->error) != ERR_OK) {
        free(d); /* this replica is not compared */
        return;
    }
    d->rs = r->rs;
    d->region = r;
    d->index = index;
    d->began_ns = env_now(r->rs->env);
    d->asked_by = r->compare.asked_by;
    d->job = (struct env_job){ .run = digest_run, .done = digest_done };
    r->reads.running++; /* the job counts as a read, so that the region is not freed meanwhile */
    region_run_job(r->rs, r->rs->lanes.bulk, &d->job);
}

/* Prepares a digest of this replica's rows for the leader, peer `asked_by`. The digest is computed when the replica has
 * applied exactly `index`. A replica that has already applied a later entry is left out of this comparison. */
static void prepare_digest(struct region *r, raft_index index, raft_id asked_by)
{
    if (r->applied > index)
        return;
    r->compare.index = index;
    r->compare.asked_by = asked_by;
    /* starts at once if no later entry is committed, because then none is being applied */
    if (r->applied == index && raft_commit(r->raft) == index)
        region_compare_reached(r);
}

void region_compare_receive(struct region *r, uint64_t store, const struct region_message *m)
{
    const struct region_comparison *c = &r->rs->comparison;
    uint64_t digest = m->part.snapshot_id; /* 0: the message requests our digest */
    if (digest == 0)
        prepare_digest(r, m->raft.index, m->raft.from);
    else if (c->region == r->meta.id && c->index == m->raft.index)
        add_digest(r->rs, store, digest);
}

/* ---- Choosing ----------------------------------------------------------------------------- */

/* The time of a region's last comparison is not saved, so after a start it is assumed to be a random second within the
 * last `compare_s`. This spreads the first comparisons over that period. The choice differs from start to start, so all
 * regions get their turn even on a store that never runs for a whole period. */
static void assume_last_comparison(struct region *r, uint64_t now)
{
    uint32_t period_s = r->rs->config.limits.compare_s;
    struct prng prng;
    prng_seed(&prng, env_wall(r->rs->env) + r->meta.id);
    uint64_t age_s = period_s == 0 ? 0 : 1 + prng_below(&prng, period_s);
    /* This wraps around if the machine has booted since then. The difference to a later time is still right. */
    r->compare.last_ns = now - age_s * SECOND;
}

static bool comparison_is_due(struct region *r, uint64_t now)
{
    if (r->role != RAFT_LEADER || r->led_term == 0 || region_is_alone(r) || r->meta.fence.by != 0)
        return false;
    if (r->compare.last_ns == 0)
        assume_last_comparison(r, now);
    return now - r->compare.last_ns >= r->rs->config.limits.compare_s * SECOND;
}

/* Chooses the log index at which the replicas are compared, and requests from all members the digests of their rows at
 * this index. */
static void begin_comparison(struct region *r, uint64_t now)
{
    struct region_comparison *c = &r->rs->comparison;
    /* The request wakes hibernating followers, which then expect heartbeats. So the leader must wake too. */
    region_wake(r);
    bool quiet = raft_last(r->raft) == r->applied && r->load.writes_per_s < 1;
    c->region = r->meta.id;
    /* A busy region gets an index in the near future, so that the request reaches the members before they apply it. */
    c->index = quiet ? r->applied
                     : raft_last(r->raft) + 1 + (raft_index)r->load.writes_per_s / AHEAD_PER_S;
    c->began_ns = now;
    for (unsigned i = 0; i < r->meta.conf.n; i++)
        if (r->meta.conf.id[i] != r->peer)
            send_comparison(r, r->meta.conf.id[i], c->index, /* digest */ 0);
    prepare_digest(r, c->index, r->peer);
}

void region_compare_tick(struct region_store *rs)
{
    struct region_comparison *c = &rs->comparison;
    uint64_t now = env_now(rs->env);
    if (c->region != 0 && now - c->began_ns > rs->config.limits.compare_timeout_s * SECOND)
        finish_comparison(rs);
    if (c->region != 0 || now < c->due_ns)
        return;
    for (unsigned i = 0; i < RANGES_PER_TICK && i < rs->ranges.count; i++) {
        c->place = c->place + 1 < rs->ranges.count ? c->place + 1 : 0;
        struct region *r = rs->ranges.items[c->place]->region;
        if (r != NULL && comparison_is_due(r, now)) {
            begin_comparison(r, now);
            return;
        }
    }
}
