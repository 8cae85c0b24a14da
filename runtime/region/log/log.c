/* Writes to the log what Raft groups must make durable: entries, terms and votes.
 *
 *   STORE_APPEND of a region --> queue of appends [7][12][7] ...
 *                                   | as many as fit
 *                                   v
 *                                one batch: one write, one sync
 *                                   |
 *                                   v
 *                                replies: acknowledgements and votes to other stores. Each region's own Raft group
 *                                         learns that its entries are durable here
 *
 * 1. Only one batch is written at a time. Meanwhile new appends wait in the queue.
 * 2. A new commit index alone can wait: it is written with the next record of the region, or after a second without
 *    new commits (idle.c). But an administrative entry has to wait until its commit index is durable, so
 *    region_log_save_commit() writes that index at once.
 * 3. A reply without anything to write waits only for the earlier appends of its region. */
#include "region_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/must.h"

enum {
    RECORD_OVERHEAD = 64, /* bytes of a record besides its entries */
    ENTRY_OVERHEAD = 16,  /* bytes of an entry besides its data */
    LOCAL_OVERHEAD = 64,  /* most bytes of the record that add_stamp_bound() writes */
    APPEND_MEMORY = 1024, /* bytes of memory for a queued append besides its entries, about */
    CLOCK_BYTES = 8,
};
#define RETRY_NS UINT64_C(100000000) /* pause after the disk was full */

/* ---- Appends ------------------------------------------------------------------------------ */

static struct region_log_append *append_new(struct region *r)
{
    struct region_store *rs = r->rs;
    struct region_log_append *a;
    if (!list_empty(&rs->log_writer.spare_appends))
        a = container_of(list_pop_front(&rs->log_writer.spare_appends), struct region_log_append,
                         node);
    else
        a = must_calloc(1, sizeof *a);
    list_init(&a->node);
    a->region = r;
    a->count = a->done = a->reply_count = 0;
    return a;
}

static void append_enqueue(struct region_log_append *a)
{
    struct region_log_writer *writer = &a->region->rs->log_writer;
    a->region->log.writing++;
    a->region->log.queued++;
    writer->appends_queued++;
    writer->unwritten += APPEND_MEMORY;
    list_push_back(&writer->appends, &a->node);
}

/* Sends a reply to its receiver, which may be the region's own Raft group. */
static void deliver(struct region *r, const struct raft_msg *m)
{
    const struct raft_hs *saved = &r->log.saved;
    /* A granted pre-vote names a term that has not begun. Any other reply relies on the logged term and vote. */
    assert(m->type == RAFT_MSG_PREVOTE_RESP || m->term <= saved->term);
    assert(m->type != RAFT_MSG_VOTE || m->term < saved->term || saved->vote == r->peer);
    assert(m->type != RAFT_MSG_VOTE_RESP || m->reject || m->term < saved->term ||
           saved->vote == m->to);
    if (m->to == r->peer) {
        (void)!raft_step(r->raft, m);
        region_schedule(r);
    } else {
        region_send(r, m);
    }
}

static struct region_log_reply *reply_new(struct region_log_batch *b)
{
    must_grow(b->replies, b->reply_cap, b->reply_count + 1);
    return &b->replies[b->reply_count++];
}

/* Returns the batch that is being written, or waits for disk space; NULL: none. */
static struct region_log_batch *running_batch(struct region_store *rs)
{
    return !rs->log_writer.syncing                                   ? NULL
           : rs->log_writer.next_batch == &rs->log_writer.batches[0] ? &rs->log_writer.batches[1]
                                                                     : &rs->log_writer.batches[0];
}

/* Handles a message of the Raft group for which nothing must be written: it has no entries and no new vote. Its replies
 * must wait until all earlier appends of the region are durable. If they are, sends the replies now. If they are all in
 * the batch that is being written, adds the replies to this batch. Otherwise returns false: the message must be
 * queued. */
static bool reply_early(struct region *r, const struct raft_msg *m)
{
    struct region_log_batch *b = running_batch(r->rs);
    if (r->log.writing > 0 && (b == NULL || r->log.queued > 0))
        return false;
    for (uint32_t i = 0; i < m->nresp; i++)
        if (r->log.writing == 0)
            deliver(r, &m->resp[i]);
        else
            *reply_new(b) = (struct region_log_reply){ .region = r, .msg = m->resp[i] };
    return true;
}

void region_log_add(struct region *r, const struct raft_msg *m)
{
    assert(m->snap == NULL); /* snapshots are not installed by Raft: see snapshot/install.c */
    bool new_vote = r->hs.term != r->log.saved.term || r->hs.vote != r->log.saved.vote;
    if (m->nents == 0 && !new_vote && reply_early(r, m))
        return;
    struct region_log_append *a = append_new(r);
    a->hs = r->hs;
    a->write = m->nents > 0 || new_vote;
    must_grow(a->entries, a->cap, m->nents);
    for (; a->count < m->nents; a->count++) {
        struct region_entry *entry = region_entries_get(&r->log.entries, m->first + a->count);
        assert(entry != NULL); /* entries stay in memory until they are durable */
        assert(entry->index == m->first + a->count && entry->index > r->applied);
        a->entries[a->count] = region_entry_ref(entry);
        r->rs->log_writer.unwritten += entry->len;
    }
    must_grow(a->replies, a->reply_cap, m->nresp);
    if (m->nresp > 0)
        memcpy(a->replies, m->resp, m->nresp * sizeof *a->replies);
    a->reply_count = m->nresp;
    if (a->write)
        r->log.saved = r->hs;
    append_enqueue(a);
}

void region_log_save_commit(struct region *r)
{
    struct region_log_append *a = append_new(r);
    a->hs = r->log.saved = r->hs;
    a->write = true;
    append_enqueue(a);
}

/* Returns how many bytes of entries the region may get now (log.h). There is no limit while the entries that are not
 * durable yet, of all regions together, have less than cache_bytes. Above that, a region gets entries only if all its
 * earlier ones are durable, and then only its share of cache_bytes. So every region still makes progress, and the
 * entries in memory stay below about twice cache_bytes. */
uint64_t region_log_room(const struct region *r)
{
    const struct region_store *rs = r->rs;
    if (rs->log_writer.unwritten + rs->log_writer.received < rs->config.cache_bytes)
        return UINT64_MAX;
    return r->log.writing > 0 ? 0 : rs->config.cache_bytes / rs->stats.regions + 1;
}

/* ---- Batches ------------------------------------------------------------------------------ */

static void keep_reference(struct region_log_batch *b, struct region_entry *entry)
{
    must_grow(b->held, b->held_cap, b->held_count + 1);
    b->held[b->held_count++] = entry;
}

/* Returns scratch memory for `n` entries, valid until the next call. */
static struct raft_ent *scratch_entries(struct region_store *rs, size_t n)
{
    must_grow(rs->ents, rs->ents_cap, n);
    return rs->ents;
}

/* Adds the append's hard state to the batch, and as many of its entries as fit. Returns true if all are added. */
static bool add_append(struct region_log_batch *b, struct region_log_append *a)
{
    struct region_store *rs = b->rs;
    size_t max = storage_records_max(rs->store) - LOCAL_OVERHEAD;
    size_t bytes = storage_records_bytes(b->records) + RECORD_OVERHEAD;
    struct raft_ent *ents = scratch_entries(rs, a->count - a->done);
    uint32_t n = 0;
    if (!a->write)
        return true;
    if (bytes > max)
        return false;
    for (; a->done + n < a->count; n++) {
        ents[n] = region_entry_ent(a->entries[a->done + n]);
        bytes += ENTRY_OVERHEAD + ents[n].len;
        if (bytes > max)
            break;
    }
    /* not even the first entry fits */
    if (n == 0 && a->done < a->count) {
        if (!storage_records_empty(b->records))
            return false;
        /* The entry exceeds a whole segment, because the leader's segments are larger. Write it alone. */
        n = 1;
    }
    /* If only a part of the append is written, the commit index is at most the last entry of that part: after a crash
     * the log must not end before its commit index. */
    struct raft_hs hs = a->hs;
    if (n > 0 && hs.commit > ents[n - 1].index)
        hs.commit = ents[n - 1].index;
    assert(n == 0 || (ents[0].term <= ents[n - 1].term && ents[n - 1].term <= hs.term));
    err_t rc = storage_records_append(b->records, a->region->meta.id, hs, ents, n);
    assert(rc == ERR_OK); /* the sizes were checked above */
    (void)rc;
    for (uint32_t i = 0; i < n; i++)
        keep_reference(b, a->entries[a->done + i]); /* the batch takes the reference over */
    a->done += n;
    return a->done == a->count;
}

/* Moves queued appends into the batch until it is full. */
static void fill_batch(struct region_log_batch *b)
{
    struct region_store *rs = b->rs;
    while (!list_empty(&rs->log_writer.appends)) {
        struct region_log_append *a =
            container_of(rs->log_writer.appends.next, struct region_log_append, node);
        if (!add_append(b, a))
            return;
        for (uint32_t i = 0; i < a->reply_count; i++)
            *reply_new(b) = (struct region_log_reply){ .region = a->region, .msg = a->replies[i] };
        /* not a message: it makes batch_done() call append_done() */
        *reply_new(b) = (struct region_log_reply){ .region = a->region,
                                                   .marker_only = true,
                                                   .commit = a->write ? a->hs.commit : 0 };
        a->region->log.queued--;
        list_remove(&a->node);
        list_push_back(&rs->log_writer.spare_appends, &a->node);
    }
}

/* Adds the upper bound of this store's timestamps (clock.c) to the batch, if a new bound must be saved. */
static void add_stamp_bound(struct region_log_batch *b)
{
    struct region_store *rs = b->rs;
    uint8_t bound[CLOCK_BYTES];
    if (rs->clock.bound_to_save == 0)
        return;
    store_u64(bound, rs->clock.bound_to_save);
    err_t rc =
        storage_records_local(b->records, STORAGE_LOCAL_HLC, bytes_from(bound, sizeof bound));
    assert(rc == ERR_OK); /* LOCAL_OVERHEAD has reserved the space */
    (void)rc;
    b->stamp_bound = rs->clock.bound_to_save;
    rs->clock.bound_to_save = 0;
}

static void batch_reset(struct region_log_batch *b)
{
    storage_records_reset(b->records);
    for (size_t i = 0; i < b->held_count; i++) {
        b->rs->log_writer.unwritten -= b->held[i]->len;
        region_entry_unref(b->held[i]);
    }
    b->held_count = b->reply_count = b->stamp_bound = 0;
}

/* Called when an append of the region is durable, with the commit index `commit`. */
static void append_done(struct region *r, raft_index commit)
{
    assert(r->log.writing > r->log.queued && commit <= r->hs.commit);
    r->log.writing--;
    r->rs->log_writer.appends_durable++;
    r->rs->log_writer.unwritten -= APPEND_MEMORY;
    if (commit <= r->log.commit_durable)
        return;
    r->log.commit_durable = commit;
    /* an administrative entry may wait for its commit index to be durable */
    region_apply_continue(r);
}

/* Called when the batch is durable: sends its replies. */
static void batch_done(struct region_log_batch *b)
{
    assert(!b->rs->log_writer.syncing && !b->rs->stats.store_failed);
    if (b->stamp_bound != 0)
        b->rs->clock.durable_bound = b->stamp_bound;
    struct region_prefetch ahead = { 0 };
    for (size_t i = 0; i < b->reply_count; i++)
        if (b->replies[i].marker_only)
            region_prefetch_add(&ahead, b->replies[i].region);
    region_prefetch_end(&ahead);
    for (size_t i = 0; i < b->reply_count; i++) {
        struct region_log_reply reply = b->replies[i];
        if (reply.marker_only) {
            append_done(reply.region, reply.commit);
        } else {
            deliver(reply.region, &reply.msg);
        }
    }
    batch_reset(b);
}

static void log_run(struct env_job *job)
{
    struct region_log_batch *b = container_of(job, struct region_log_batch, job);
    b->began = env_now(b->rs->env);
    b->rc = storage_sync(b->rs->store, b->records, &b->error);
    b->ended = env_now(b->rs->env);
}

/* Called when log_run() has ended: sends the replies of the batch. If the disk is full, the batch is written again
 * later. */
static void log_done(struct env_job *job)
{
    struct region_log_batch *b = container_of(job, struct region_log_batch, job);
    struct region_store *rs = b->rs;
    if (b->rc == ERR_DISK_FULL && !rs->stats.store_failed) {
        /* Nothing was written: try again when there is space. A store that stops does not wait for space, see
         * region_log_finish(). */
        region_disk_space_exhausted(rs);
        if (!rs->closing)
            env_timer_start(rs->env, &rs->log_writer.retry, RETRY_NS);
        return;
    }
    rs->log_writer.syncing = false;
    rs->stats.sync_began = 0;
    if (b->rc != ERR_OK) {
        region_fail(rs, b->rc, &b->error);
        return;
    }
    histogram_add(&rs->stats.sync_us, (b->ended - b->began) / 1000);
    if (rs->stats.store_failed)
        return;
    batch_done(b);
    if (rs->closing) /* the hook that calls this after each turn is removed already */
        region_store_work(rs);
}

/* Starts to write and sync the batch in the LOG lane. */
static void submit(struct region_store *rs, struct region_log_batch *b)
{
    if (rs->stats.sync_began == 0) /* not 0: this write is a retry */
        rs->stats.sync_began = env_now(rs->env);
    b->error = (struct err){ 0 };
    region_run_job(rs, rs->lanes.log, &b->job);
}

static void retry_fire(struct env_timer *timer)
{
    struct region_store *rs = container_of(timer, struct region_store, log_writer.retry);
    submit(rs, running_batch(rs));
}

/* With few writes, a commit waits for the way to a follower and back, and the leader's own sync has time to spare. So
 * the LOG thread, which may take the loop's CPU, is woken only after the messages of this turn have left. */
static bool messages_go_first(const struct region_store *rs)
{
    enum { FEW_WRITES = 8 };
    return rs->stats.uncommitted > 0 && rs->stats.uncommitted <= FEW_WRITES &&
           !list_empty(&rs->links.sending) && !rs->closing;
}

void region_log_start_write(struct region_store *rs)
{
    struct region_log_batch *b = rs->log_writer.next_batch;
    rs->log_writer.received = 0; /* region_log_add() has counted these entries in `unwritten` */
    if (rs->stats.store_failed || rs->log_writer.syncing || rs->lanes.log == NULL)
        return;
    fill_batch(b);
    add_stamp_bound(b);
    if (storage_records_empty(b->records)) {
        if (b->reply_count > 0)
            batch_done(b); /* there are only replies, and all appends before them are durable */
        return;
    }
    rs->log_writer.next_batch =
        b == &rs->log_writer.batches[0] ? &rs->log_writer.batches[1] : &rs->log_writer.batches[0];
    rs->log_writer.syncing = true;
    if (messages_go_first(rs))
        env_timer_start(rs->env, &rs->log_writer.retry, 0);
    else
        submit(rs, b);
}

/* ---- Opening and closing ------------------------------------------------------------------ */

void region_log_open(struct region_store *rs)
{
    for (unsigned i = 0; i < 2; i++) {
        struct region_log_batch *b = &rs->log_writer.batches[i];
        b->rs = rs;
        b->records = storage_records_new(rs->store);
        b->job = (struct env_job){ .run = log_run, .done = log_done };
    }
    rs->log_writer.next_batch = &rs->log_writer.batches[0];
    rs->log_writer.retry.fire = retry_fire;
    rs->log_writer.entry_max = storage_entry_max(rs->store) - LOCAL_OVERHEAD;
}

void region_log_stop(struct region_store *rs)
{
    bool is_untried = env_timer_active(&rs->log_writer.retry) && rs->stats.sync_began == 0;
    env_timer_stop(rs->env, &rs->log_writer.retry);
    if (is_untried)
        submit(rs, running_batch(rs));
}

void region_log_finish(struct region_store *rs, bool clean)
{
    struct region_log_batch *b = rs->log_writer.next_batch;
    struct err e = { 0 };
    uint8_t value[CLOCK_BYTES];
    /* The LOG lane is closed, so `syncing` means that a batch waits for disk space. Later batches must not be
     * written before this one. */
    if (!clean || rs->stats.store_failed || rs->log_writer.syncing)
        return;
    /* The log has an upper bound of the stamps, which is ahead of the clock (clock.c). Replace it with the last stamp,
     * so that the stamps are not ahead after the next start. */
    store_u64(value, hlc_physical(hlc_last(&rs->clock.hlc)));
    /* the queued votes and entries are saved too, although their replies are no longer sent */
    fill_batch(b);
    err_t rc =
        storage_records_local(b->records, STORAGE_LOCAL_HLC, bytes_from(value, sizeof value));
    if (rc == ERR_OK)
        rc = storage_sync(rs->store, b->records, &e);
    if (rc != ERR_OK)
        logger_error(rs->log,
                     "could not save the clock: timestamps may run ahead after the next start",
                     logger_err(&e));
}

/* Frees an append. It no longer has references to its first `unreferenced` entries. */
static void append_free(struct region_log_append *a, uint32_t unreferenced)
{
    for (uint32_t i = unreferenced; i < a->count; i++)
        region_entry_unref(a->entries[i]);
    free(a->entries);
    free(a->replies);
    free(a);
}

void region_log_close(struct region_store *rs)
{
    while (!list_empty(&rs->log_writer.appends)) {
        struct region_log_append *a =
            container_of(list_pop_front(&rs->log_writer.appends), struct region_log_append, node);
        append_free(a, a->done); /* a batch owns the first a->done entries */
    }
    while (!list_empty(&rs->log_writer.spare_appends)) {
        struct region_log_append *a = container_of(list_pop_front(&rs->log_writer.spare_appends),
                                                   struct region_log_append, node);
        append_free(a, a->count);
    }
    for (unsigned i = 0; i < 2; i++) {
        struct region_log_batch *b = &rs->log_writer.batches[i];
        batch_reset(b);
        storage_records_free(b->records);
        free(b->held);
        free(b->replies);
    }
    /* region_close() requires that no append is being written */
    list_for_each(node, &rs->regions)
        container_of(node, struct region, node)->log.writing = 0;
    list_for_each(node, &rs->retired)
        container_of(node, struct region, node)->log.writing = 0;
    free(rs->ents);
}
