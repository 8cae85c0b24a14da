/* Accepts writes of eventual namespaces. All writes of a turn are written to the journal as one batch, with one sync.
 *
 *   next_batch --end of the turn--> running_batch, written in the lane --> pending writes, answers to clients
 *
 * A file of the journal is removed when none of its writes is pending any more. If there are too many files, the
 * pending writes of the oldest one are written again, to the newest one, so that the oldest can be removed. */
#include <assert.h>

#include "base/container.h"
#include "base/must.h"
#include "base/pb.h"
#include "cluster/write_stop.h"
#include "eventual_int.h"
#include "fields/storepb.h"
#include "node_int.h"
#include "storage/damage.h"
#include "storage/disk_account.h"
#include "storage/log.h"

enum {
    BODY_ROOM = 48, /* limit of the bytes in a write's body that are neither key nor row */
    /* A write must later fit into one batch of the Raft log. This many bytes of that batch are left for records that
     * are not entries. */
    LOG_ROOM = 128,
    BATCH_BYTES = 12 << 20, /* limit of the writes that wait for the journal */
    FILES_MAX = 32, /* with more files, pending writes of the oldest one are written again */
    REWRITE_BYTES = 2 << 20, /* limit of the writes that are written again at a time */
    KEPT_BYTES = 1 << 20,    /* a larger buffer is freed after its batch */
    BUSY_MS = 20,            /* suggested pause if the journal is too slow */
    FULL_MS = 200,           /* suggested pause if too many writes are pending */
};

/* ---- Checks ------------------------------------------------------------------------------- */

/* Returns an error if this store accepts no writes now. */
static err_t check_store(const struct node_eventual *v, struct err *e)
{
    const struct region_stats *s = region_stats(v->node->regions);
    if (v->failed || s->store_failed)
        return err_set(e, ERR_UNAVAILABLE, "the store has failed and the node is about to exit");
    if (v->stopped)
        return err_set(e, ERR_UNAVAILABLE, "the node is stopping: try another, or wait");
    if (s->clock_suspect)
        return err_set(e, ERR_UNAVAILABLE, "the clock of this machine is wrong: try another node");
    return node_write_stop_check(v->node, e);
}

/* Returns an error unless the command is a plain put or delete in an eventual namespace. */
static err_t check_mode(const struct node_eventual *v, const struct command *c, struct err *e)
{
    if (!node_is_eventual(v, c->namespace_id))
        return err_set(
            e, ERR_MODE_MISMATCH,
            "a batch writes to namespace %u, which is not an eventual one, and to one that is: "
            "send two batches",
            c->namespace_id);
    if (c->kind != COMMAND_RAW_PUT && c->kind != COMMAND_RAW_DELETE)
        return err_set(
            e, ERR_MODE_MISMATCH,
            "namespace %u is eventual: it has no versions to compare; use a strong namespace, or put "
            "and delete",
            c->namespace_id);
    if (c->client_id != 0)
        return err_set(
            e, ERR_MODE_MISMATCH,
            "namespace %u is eventual: it cannot promise that a write is done exactly once; use a "
            "strong namespace, or switch exactly-once writes off",
            c->namespace_id);
    return ERR_OK;
}

/* Each write must fit into an entry of the region's log. A leader with smaller log segments than this store may still
 * refuse the write. Then it stays pending, and a warning is logged (warn_refused() in send.c). */
static err_t check_size(const struct node_eventual *v, const struct command *c, struct err *e)
{
    size_t size = STORAGE_ENTRY_HEADER + STORAGE_COMMAND_HEADER + BODY_ROOM +
                  EVENTUAL_ROW_HEAD_MAX + c->key.len + c->value.len;
    size_t max = storage_entry_max(v->node->store) - LOG_ROOM;
    return size <= max
               ? ERR_OK
               : err_set(
                     e, ERR_TOO_LARGE,
                     "a write of %zu bytes does not fit an entry of this store's log, which has at most %zu",
                     size, max);
}

/* Returns an error if this store has no replica of the key's region: clients could not read the write here. */
static err_t check_replica(const struct node_eventual *v, const struct command *c, struct err *e)
{
    uint8_t encoded[EVENTUAL_KEY_MAX];
    struct region_info info;
    struct bytes key = eventual_encode_key(c->namespace_id, c->key, encoded);
    if (region_info_at(v->node->regions, key, &info) == ERR_OK && !info.broken &&
        !node_has_lost_replica(v->node, key))
        return info.damaged ? storage_check_command(v->node->store, info.id, c, e) : ERR_OK;
    return err_set(e, ERR_REGION_NOT_FOUND, "no replica of the key's region is on this store");
}

/* A pending write will take room again: in the log, flushed, and compacted. Deletes do not wait for the puts before
 * them, which may need the space that they free. */
static bool disk_has_room(const struct node_eventual *v, bool deletes, size_t bytes)
{
    enum { COPIES = 4 }; /* with the journal */
    uint64_t room = disk_account_room(storage_account(v->node->store),
                                      deletes ? DISK_FOR_DELETE : DISK_FOR_WRITE);
    size_t before = (deletes ? eventual_pending_delete_bytes : eventual_pending_bytes)(v->pending) +
                    v->next_batch.writes.len + v->running_batch.writes.len;
    return before == 0 || room >= COPIES * (before + bytes);
}

/* Returns an error if this store must not accept the request. `*bytes` gets the size of its rows. */
static err_t check_request(struct node_eventual *v, struct region_write *w, size_t *bytes)
{
    struct err *e = &w->error;
    size_t pending_bytes =
        eventual_pending_bytes(v->pending) + v->next_batch.writes.len + v->running_batch.writes.len;
    err_t rc = check_store(v, e);
    /* Refuse a write after its deadline. It may have waited for a backup until its client gave up
     * (node_eventual_hold()). If it got a stamp now, it could win against what the client has written meanwhile. */
    if (rc == ERR_OK && env_now(v->node->env) >= w->deadline)
        rc = err_set(e, ERR_DEADLINE_EXCEEDED, "the write has waited too long: nothing was done");
    *bytes = 0;
    for (uint32_t i = 0; i < w->count && rc == ERR_OK; i++) {
        const struct command *c = &w->commands[i];
        rc = check_mode(v, c, e);
        if (rc == ERR_OK)
            rc = node_write_stop_check_namespace(v->node, c->namespace_id, w);
        /* checked before this store's limits: another store, which has a replica, may accept the write */
        if (rc == ERR_OK)
            rc = check_replica(v, c, e);
        if (rc == ERR_OK)
            rc = check_size(v, c, e);
        /* so that the new stamps are above the stamp that the client has seen */
        if (rc == ERR_OK && c->client_hlc != 0)
            rc = eventual_observe(v, c->client_hlc, e);
        *bytes += c->key.len + EVENTUAL_ROW_HEAD + c->value.len + BODY_ROOM;
    }
    if (rc != ERR_OK)
        return rc;
    /* Until this store has compared its clock with those of other stores, the clock may be wrong. If it is behind, the
     * write could lose against older ones. If it is ahead, the client would get a stamp that is too far ahead, and the
     * other stores would refuse its later writes, which carry that stamp. */
    if (region_awaits_clocks(v->node->regions))
        return err_set(e, ERR_UNAVAILABLE,
                       "this store has just started and still compares its clock with those of the "
                       "others: try another node, or wait some seconds");
    bool shrinks = w->write_class == WRITE_SHRINKS;
    if (region_stats(v->node->regions)->disk_full && !shrinks)
        return err_set(
            e, ERR_DISK_FULL,
            "the disk is nearly full: delete keys, make room in another way, or try another node");
    uint64_t pending_max = v->node->config.region.uncommitted_bytes_max;
    /* deletes may exceed the limit a little: pending puts may be waiting for the disk space that deletes free */
    pending_max += shrinks ? pending_max / 8 : 0;
    size_t request_max = pending_max < BATCH_BYTES ? (size_t)pending_max : BATCH_BYTES;
    if (*bytes > request_max) /* waiting would not help */
        return err_set(e, ERR_TOO_LARGE,
                       "%u writes take %zu bytes as rows, and a request can have at most %zu: send "
                       "several requests",
                       w->count, *bytes, request_max);
    if (pending_bytes + *bytes > pending_max) {
        v->refused += w->count;
        w->backoff_ms = FULL_MS;
        return err_set(
            e, ERR_SERVER_IS_BUSY,
            "this store has accepted %zu MiB of writes that the cluster does not have yet "
            "(region.uncommitted_bytes_max): it accepts more when their regions have a quorum again",
            pending_bytes >> 20);
    }
    if (v->next_batch.writes.len + *bytes > BATCH_BYTES) {
        v->refused += w->count;
        w->backoff_ms = BUSY_MS;
        return err_set(e, ERR_SERVER_IS_BUSY,
                       "the disk is slower than the writes: try again in %d ms", BUSY_MS);
    }
    if (!disk_has_room(v, shrinks, *bytes)) {
        v->refused += w->count;
        w->backoff_ms = FULL_MS;
        bool is_stuck = !shrinks && env_now(v->node->env) < v->deletes_first_until;
        return err_set(e, is_stuck ? ERR_DISK_FULL : ERR_SERVER_IS_BUSY,
                       "the disk is nearly full, and earlier writes wait for room in the cluster: "
                       "nothing was done; if this lasts, delete keys or free other space");
    }
    return ERR_OK;
}

/* ---- Accepting ---------------------------------------------------------------------------- */

void eventual_put_body(struct buf *to, uint32_t ns, struct bytes key,
                       const struct eventual_row *row)
{
    pb_append_u64(to, PB_EVENTUAL_WRITE_NAMESPACE_ID, ns);
    pb_append_bytes(to, PB_EVENTUAL_WRITE_KEY, key);
    pb_append_head(to, PB_EVENTUAL_WRITE_ROW, eventual_row_size(row));
    must(eventual_row_encode(to, row));
}

/* Appends a write in the format of the journal. */
static void add_row(struct buf *writes, const struct command *c, const struct eventual_row *row)
{
    size_t from = writes->len;
    must_have(buf_reserve(writes, 4)); /* at most BATCH_BYTES */
    writes->len += 4;                  /* the length, which is set below */
    eventual_put_body(writes, c->namespace_id, c->key, row);
    store_u32(writes->data + from, (uint32_t)(writes->len - from - 4));
}

/* Adds the request to the next batch of the journal. */
static err_t accept_request(struct node_eventual *v, struct region_write *w)
{
    struct buf *writes = &v->next_batch.writes;
    size_t len_before = writes->len;
    uint32_t merges_before = v->next_batch.merges;
    for (uint32_t i = 0; i < w->count; i++) {
        const struct command *c = &w->commands[i];
        struct eventual_row row = { .node = v->node->node_id,
                                    .deleted = c->kind == COMMAND_RAW_DELETE,
                                    .value = c->value,
                                    .merges = eventual_function_find(v, c->namespace_id) != NULL };
        err_t rc = eventual_next_stamp(v, &row.stamp, &w->error);
        if (rc != ERR_OK) {
            writes->len = len_before;
            v->next_batch.merges = merges_before;
            return rc;
        }
        v->next_batch.merges += row.merges;
        add_row(writes, c, &row);
        w->hlc = row.stamp;
    }
    list_push_back(&v->next_batch.waiters, &w->node);
    return ERR_OK;
}

void node_eventual_write(void *self, struct region_write *w)
{
    struct node_eventual *v = self;
    size_t bytes;
    list_init(&w->node);
    if (v->holds_writes) {
        list_push_back(&v->waiting, &w->node);
        return;
    }
    w->apply = NULL;
    w->results = NULL;
    w->backoff_ms = 0;
    w->hint = (struct region_hint){ 0 };
    w->hlc = 0;
    w->error = (struct err){ 0 };
    w->rc = check_request(v, w, &bytes);
    if (w->rc == ERR_REGION_NOT_FOUND && eventual_in_one_region(v, w))
        w->rc =
            eventual_redirect(v, w->commands->namespace_id, w->commands->key, &w->hint, &w->error);
    if (w->rc == ERR_OK)
        w->rc = eventual_set_up_once(v, &w->error);
    if (w->rc == ERR_OK)
        w->rc = region_admit_write(v->node->regions, w);
    if (w->rc == ERR_OK)
        w->rc = accept_request(v, w);
    if (w->rc != ERR_OK)
        w->done(w);
}

void node_eventual_hold(struct node_eventual *v, bool hold)
{
    struct list waiting;
    v->holds_writes = hold;
    v->holds_since = env_now(v->node->env);
    list_init(&waiting);
    if (!hold)
        list_splice(&waiting, &v->waiting);
    while (!list_empty(&waiting))
        node_eventual_write(v, container_of(list_pop_front(&waiting), struct region_write, node));
}

/* ---- The journal -------------------------------------------------------------------------- */

/* Runs in the journal's lane: merges the batch with earlier writes, removes a file that is not needed any more, and
 * writes the batch. */
static void run_journal_job(struct env_job *job)
{
    struct node_eventual *v = container_of(job, struct node_eventual, journal_job);
    v->journal_rc = v->remove_rc = ERR_OK;
    if (v->running_batch.merges > 0)
        eventual_merge_run(v);
    if (v->ends_file)
        eventual_journal_end_file(v->journal);
    v->ends_file = false;
    if (v->file_to_remove != 0) /* first, because the disk may be full */
        v->remove_rc = eventual_journal_remove(v->journal, v->file_to_remove, &v->remove_error);
    /* While stamps are replaced (stamp.c), the removed file may have the old stamps. So the removal is synced: a power
     * cut must not bring the file back. */
    if (v->file_to_remove != 0 && v->last_stale_file != 0 && v->remove_rc == ERR_OK)
        v->remove_rc = eventual_journal_sync_removals(v->journal, &v->remove_error);
    if (v->running_batch.writes.len > 0)
        v->journal_rc = eventual_journal_write(v->journal, buf_bytes(&v->running_batch.writes),
                                               &v->journal_file, &v->journal_error);
}

/* Called when the running batch is in the journal: its writes are pending now. */
static void make_batch_pending(struct node_eventual *v)
{
    struct bytes writes = buf_bytes(&v->running_batch.writes), body;
    struct eventual_write *w;
    while (eventual_journal_take(&writes, &body)) {
        err_t rc = eventual_pending_add(v->pending, body, v->journal_file, &w);
        assert(rc == ERR_OK); /* this store has encoded the write itself */
        (void)rc;
        if (w != NULL)
            list_push_back(&v->unsent, &w->link);
    }
    eventual_send_soon(v);
}

/* Answers the requests of `running_batch`, which was written or has failed. */
static void answer_running_batch(struct node_eventual *v)
{
    struct list asked;
    list_init(&asked);
    list_splice(&asked, &v->running_batch.waiters);
    while (!list_empty(&asked)) {
        struct region_write *w = container_of(list_pop_front(&asked), struct region_write, node);
        if (w->rc != ERR_OK) { /* a merge function has refused it */
            w->done(w);
            continue;
        }
        w->rc = v->journal_rc;
        if (v->journal_rc == ERR_OK)
            v->accepted += w->count;
        else if (err_is_shortage(v->journal_rc))
            w->rc = err_set(&w->error, ERR_DISK_FULL, "%s", v->journal_error.msg);
        else
            w->rc = err_set(&w->error, ERR_UNDETERMINED, "%s", v->journal_error.msg);
        w->done(w);
    }
}

/* Called when the job could not remove its file. Usually that is harmless: the next start sends the file's writes
 * again, and they are idempotent. But the file must go if stamps are replaced later, so its number is kept for
 * stamp.c. */
static void record_failed_removal(struct node_eventual *v)
{
    uint8_t number[8];
    store_u64(number, v->file_to_remove);
    must_append(&v->unremoved_files, bytes_from(number, sizeof number));
    logger_warn(v->node->log, "a journal of eventual namespaces could not be removed",
                logger_err(&v->remove_error));
}

/* Called when the journal's lane has written a batch, or has failed: adds the writes to the pending ones, and answers
 * the requests. */
static void journal_job_done(struct env_job *job)
{
    struct node_eventual *v = container_of(job, struct node_eventual, journal_job);
    if (v->journal_rc == ERR_OK) {
        make_batch_pending(v);
    } else if (!err_is_shortage(v->journal_rc) && !v->failed) {
        v->failed = true;
        v->node->hooks->store_failed(v->node, v->journal_rc, v->journal_error.msg);
    }
    if (v->remove_rc != ERR_OK && v->last_stale_file != 0 && !v->failed) {
        /* The file still has the old stamps of writes that got new ones. The node exits, and replaces these stamps
         * again after its next start. */
        v->failed = true;
        v->node->hooks->store_failed(v->node, v->remove_rc, v->remove_error.msg);
    }
    if (v->remove_rc != ERR_OK)
        record_failed_removal(v);
    if (v->running_batch.merges > 0)
        eventual_merge_end(&v->running_batch);
    answer_running_batch(v);
    if (v->running_batch.writes.cap > KEPT_BYTES)
        buf_free(&v->running_batch.writes);
    buf_clear(&v->running_batch.writes);
    v->file_to_remove = 0;
    v->journal_busy = false;
    if (v->stopped)
        /* writes the next batch: a stopped node has no further turns that would do it */
        eventual_journal_turn(v);
}

/* Where rewrite() adds the pending writes of the oldest journal file. */
struct rewriting {
    struct buf *writes; /* the writes of the next batch */
    size_t max;         /* limit of writes->len; the last write may exceed it */
};

/* Called for each pending write of the oldest file: adds it to the next batch, unless the limit is reached. */
static void rewrite(void *user, const struct eventual_write *w)
{
    const struct rewriting *r = user;
    if (r->writes->len < r->max)
        must(eventual_journal_add(r->writes, w->body)); /* at most REWRITE_BYTES */
}

/* Returns how many journal files there may be before the pending writes of the oldest one are copied to the current
 * one. Beyond FILES_MAX, one file (4 MiB) is allowed for each 2 MiB of pending writes. So these files may be half
 * garbage before any copying starts. */
static size_t files_max(const struct node_eventual *v)
{
    return FILES_MAX + eventual_pending_bytes(v->pending) / REWRITE_BYTES;
}

/* Returns true if the pending writes of the oldest file must be copied to the current one, so that it can be removed.
 * Normally that is when there are too many files. While pending writes get new stamps (`last_stale_file` != 0,
 * stamp.c), only the files up to `last_stale_file` are copied, and only if the next batch is empty, which means that no
 * write has got a new stamp in this turn. An old stamp must not be copied: it would survive the removal of these
 * files. */
static bool must_write_again(const struct node_eventual *v)
{
    uint64_t first_file = eventual_pending_first_file(v->pending);
    if (v->last_stale_file != 0)
        return first_file != 0 && first_file <= v->last_stale_file && v->next_batch.writes.len == 0;
    return eventual_pending_files(v->pending) > files_max(v);
}

/* Returns the number of the first file that must stay even if none of its writes is pending. Normally that is the
 * current file. While stamps are replaced, only the oldest file may be removed. Otherwise an earlier write of a key
 * could stay in the journal longer than the key's renewed write. After a restart, the earlier write would then win,
 * because its stamp is too far ahead. */
static uint64_t first_kept_file(const struct node_eventual *v)
{
    uint64_t current = v->journal_file != 0 ? v->journal_file : UINT64_MAX;
    uint64_t after_oldest = eventual_pending_first_file(v->pending) + 1;
    return v->last_stale_file != 0 && after_oldest < current ? after_oldest : current;
}

/* Returns the file that the next job removes; 0: none. A file without pending writes is not removed at once. Its writes
 * are applied, but a crash can undo that. If the store then restarts without the other stores, it applies only the
 * entries that its log marks as committed. So the file stays until the commit indexes are durable, unless the disk is
 * full or there are too many files. */
static uint64_t take_removable_file(struct node_eventual *v)
{
    struct region_store *regions = v->node->regions;
    if (v->next_file_to_remove == 0) {
        v->next_file_to_remove = eventual_pending_take_unused_file(v->pending, first_kept_file(v));
        if (v->next_file_to_remove == 0)
            return 0;
        v->commit_save_id = region_store_save_commits(regions);
    }
    bool needs_room =
        region_stats(regions)->disk_full || eventual_pending_files(v->pending) > files_max(v);
    if (!needs_room && !region_store_has_saved(regions, v->commit_save_id))
        return 0;
    uint64_t file = v->next_file_to_remove;
    v->next_file_to_remove = 0;
    return file;
}

/* Called in each turn of the event loop: begins to write the next batch to the journal, unless the last one is still
 * being written. */
void eventual_journal_turn(struct node_eventual *v)
{
    if (v->journal_busy || v->journal_lane == NULL)
        return;
    if (v->failed) { /* refuses all requests of the next batch */
        v->journal_rc = ERR_UNAVAILABLE;
        list_splice(&v->running_batch.waiters, &v->next_batch.waiters);
        buf_clear(&v->next_batch.writes);
        v->next_batch.merges = 0;
        answer_running_batch(v);
        return;
    }
    if (!v->stopped) {
        eventual_renew_stamps(v);
        v->file_to_remove = take_removable_file(v);
        struct rewriting r = { &v->next_batch.writes, v->next_batch.writes.len + REWRITE_BYTES };
        if (v->journal_rc == ERR_OK && must_write_again(v))
            eventual_pending_each_in_oldest_file(v->pending, rewrite, &r);
        /* If the last job has failed (a full disk), the test above skips the copying, for this turn only. The end of a
         * job triggers a turn, so copying at once would be a busy loop of failing jobs. */
        v->journal_rc = ERR_OK;
    }
    if (v->next_batch.writes.len == 0 && v->file_to_remove == 0)
        return;
    /* the next batch becomes the running one; the two swap their buffers */
    struct buf spare = v->running_batch.writes;
    v->running_batch.writes = v->next_batch.writes;
    v->next_batch.writes = spare;
    list_splice(&v->running_batch.waiters, &v->next_batch.waiters);
    v->running_batch.merges = v->next_batch.merges;
    v->next_batch.merges = 0;
    if (v->running_batch.merges > 0)
        eventual_merge_prepare(v, &v->running_batch);
    v->journal_busy = true;
    v->journal_job = (struct env_job){ .run = run_journal_job, .done = journal_job_done };
    env_work(v->journal_lane, &v->journal_job);
}
