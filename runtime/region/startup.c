/* Recovery of a store before it serves (startup.h). */
#include "startup.h"

#include <assert.h>

#include "base/container.h"
#include "env/marks.h"
#include "admin/merge.h"
#include "integrity/waiting.h"
#include "region_int.h"
#include "admin/split_entry.h"

void region_run_job(struct region_store *rs, struct env_lane *lane, struct env_job *job)
{
    if (lane == NULL) {
        assert(rs->closing);
        return;
    }
    if (!rs->recovery.running) {
        env_work(lane, job);
        return;
    }
    job->next = NULL;
    *rs->recovery.jobs_end = job;
    rs->recovery.jobs_end = &job->next;
}

/* Runs all waiting jobs, also those that are added meanwhile. Returns false if there were none. */
static bool run_jobs(struct region_store *rs)
{
    bool any = rs->recovery.jobs != NULL;
    while (rs->recovery.jobs != NULL) {
        struct env_job *job = rs->recovery.jobs;
        rs->recovery.jobs = job->next;
        if (rs->recovery.jobs == NULL)
            rs->recovery.jobs_end = &rs->recovery.jobs;
        job->run(job);
        job->done(job);
    }
    return any;
}

void region_recover_to(struct region *r, raft_index index)
{
    if (r->rs->recovery.running && index > r->apply.recover_to)
        r->apply.recover_to = index;
}

static bool must_apply_more(const struct region *r)
{
    return r->applied < r->apply.recover_to;
}

/* Does the work of one turn of the event loop, which does not run yet. Returns false if nothing has changed. */
static bool work_once(struct region_store *rs)
{
    uint64_t batches_before = rs->stats.engine_batches;
    bool install_started = region_install_recover(rs);
    list_for_each(node, &rs->regions) {
        struct region *r = container_of(node, struct region, node);
        if (must_apply_more(r)) {
            region_schedule(r);
            region_apply_continue(r);
        }
    }
    region_store_work(rs);
    return run_jobs(rs) || install_started || rs->stats.engine_batches != batches_before;
}

/* ---- Data of the first release ------------------------------------------------------------ */

/* Calls `visit` for each entry of the region's log after index `after`, in log order. Returns false if the log cannot
 * be read. That makes the store fail, unless it serves already and the cause is temporary. */
static bool visit_entries(struct region *r, raft_index after,
                          void (*visit)(const struct raft_ent *ent, void *user), void *user)
{
    enum { READ_ENTRIES_MAX = 256 };
    struct raft_ent ents[READ_ENTRIES_MAX];
    struct err e = { 0 };
    /* the newest entries are in memory, and may not be in the log on disk yet */
    const struct region_entries *cached = &r->log.entries;
    raft_index next = after + 1, end = cached->count > 0 ? cached->first : raft_last(r->raft) + 1;
    err_t rc = ERR_OK;
    while (rc == ERR_OK && next < end) {
        struct buf bytes = { 0 };
        uint32_t n = 0;
        rc = storage_entries(r->rs->store, r->meta.id, next, end,
                             r->rs->config.limits.window_bytes / 4, READ_ENTRIES_MAX, &bytes, ents,
                             &n, &e);
        for (uint32_t i = 0; i < n; i++)
            visit(&ents[i], user);
        buf_free(&bytes);
        next += n;
    }
    const struct region_entry *entry;
    for (; rc == ERR_OK && (entry = region_entries_get(cached, next)) != NULL; next++) {
        struct raft_ent ent = region_entry_ent(entry);
        visit(&ent, user);
    }
    /* ERR_NOT_FOUND: the LOG lane has moved the entries to another segment during the read */
    bool is_temporary = rc == ERR_NOT_FOUND || err_is_shortage(rc);
    if (rc != ERR_OK && (r->rs->recovery.running || !is_temporary))
        region_fail(r->rs, rc, &e);
    return rc == ERR_OK;
}

/* The first release did not make the commit index durable before an administrative entry took effect. So its log may
 * not show that such an entry was committed. Each of these two facts proves that the entry was committed:
 *
 *   - The entry is a split, and the right half has a log on this store.
 *   - The first release has accepted a snapshot of another region, and only this entry can free the keys of that
 *     snapshot. A snapshot that this version has accepted proves nothing: the keys may have been free only because an
 *     older installation was suspended. */

struct proof {
    const struct region *region;
    /* The first release has accepted a snapshot of a newer region that overlaps this region's range. So an entry that
     * makes this range smaller was committed, and with it all earlier entries. */
    bool snapshot_waits;
    raft_index index; /* index and term of a committed administrative entry; index 0: none */
    raft_term term;
};

/* Called for each entry after the commit index. Notes the entry in the proof `user` if it is an administrative entry
 * that must have been committed: a split whose right half has a log here, or the first one if a snapshot waits. */
static void note_if_proven(const struct raft_ent *ent, void *user)
{
    struct proof *proof = user;
    enum command_kind kind = COMMAND_FENCE;
    struct region_split split;
    struct bytes body = { 0 };
    if (!region_admin_is_entry(ent))
        return;
    bool frees_keys = proof->index == 0 && proof->snapshot_waits;
    bool right_half_has_log = ent->type == RAFT_ENT_NORMAL &&
                              storage_entry_admin(bytes_from(ent->data, ent->len), &kind, &body) &&
                              kind == COMMAND_SPLIT &&
                              region_split_decode(body, &split) == ERR_OK &&
                              region_uninit_has_log(proof->region->rs, split.right);
    if (frees_keys || right_half_has_log) {
        proof->index = ent->index;
        proof->term = ent->term;
    }
}

/* A crash of the first release may have lost a region's newest commit index. Raises it to the last administrative entry
 * that must have been committed (note_if_proven()). Returns true if it was raised for any region. Such an entry may
 * free keys for which a snapshot waits, or create the right half of a split. */
static bool commit_proven_entries(struct region_store *rs)
{
    bool any = false;
    if (!region_uninit_has_log(rs, /* any region */ 0) && !region_install_waits(rs))
        return false;
    list_for_each(node, &rs->regions) {
        struct region *r = container_of(node, struct region, node);
        struct proof proof = { .region = r,
                               .snapshot_waits = region_install_waits_for(rs, &r->meta) };
        if (must_apply_more(r))
            /* This region has committed entries that wait for another region. One of them may free the keys, so a
             * waiting snapshot proves nothing about the later entries. */
            continue;
        if (!visit_entries(r, raft_commit(r->raft), note_if_proven, &proof) || proof.index == 0 ||
            raft_commit_known(r->raft, proof.index, proof.term) != ERR_OK)
            continue;
        region_recover_to(r, proof.index);
        any = true;
    }
    return any;
}

/* A leader of the first release proposed the writes that had waited for a fence directly after it, and acknowledged
 * them. It proposed the merge later. So a store that has the merge nearly always has these writes too, although perhaps
 * not their commit index. A store cannot find out that it lacks such a write. */

struct late_writes {
    const struct region_merge *merge;
    raft_index last; /* the last one; without any, the fence */
};

static void note_if_late_write(const struct raft_ent *ent, void *user)
{
    struct late_writes *late = user;
    if (ent->term == late->merge->term && !region_admin_is_entry(ent) &&
        storage_entry_version(bytes_from(ent->data, ent->len)) == late->merge->right_version)
        late->last = ent->index;
}

raft_index region_last_write_before_merge(struct region *right, const struct region_merge *merge)
{
    struct late_writes late = { merge, merge->index };
    raft_index after = right->applied > merge->index ? right->applied : merge->index;
    raft_term term;
    /* usually no entry of the fence's term follows, so nothing is read */
    if (raft_term_of(right->raft, after + 1, &term) && term == merge->term &&
        !visit_entries(right, after, note_if_late_write, &late))
        return UINT64_MAX;
    return late.last;
}

bool region_right_is_superseded(struct region_store *rs, struct region_meta *right)
{
    return region_install_take_over_split(rs, right) || region_remove_again(rs, right);
}

/* ---- Recovery ---------------------------------------------------------------------------- */

/* Returns the error with which the recovery has failed. After a success, logs the regions that will serve before they
 * are up to date. */
static err_t end_recovery(struct region_store *rs, struct err *e)
{
    if (rs->stats.store_failed) {
        *e = rs->recovery.error;
        return e->code;
    }
    list_for_each(node, &rs->regions) {
        struct region *r = container_of(node, struct region, node);
        if (must_apply_more(r))
            logger_warn(rs->log,
                        "a region serves before it is up to date: its leader sends what is missing",
                        logger_u64("region", r->meta.id), logger_u64("applied", r->applied),
                        logger_u64("wanted", r->apply.recover_to));
    }
    return ERR_OK;
}

err_t region_recover(struct region_store *rs, struct err *e)
{
    env_mark(rs->env, ENV_MARK_LOG_REPLAYED);
    assert(rs->recovery.running);
    while (!rs->stats.store_failed &&
           (work_once(rs) || commit_proven_entries(rs) || region_waiting_commit_logs(rs)))
        continue;
    err_t rc = end_recovery(rs, e);
    if (rc == ERR_OK)
        rc = region_waiting_return(rs, e);
    if (rc != ERR_OK)
        return rc;
    region_install_suspend_waiting(rs);
    rs->recovery.running = false;
    if (rs->recovery.only_replays)
        return ERR_OK;
    list_for_each(node, &rs->regions)
        region_start(container_of(node, struct region, node));
    return ERR_OK;
}
