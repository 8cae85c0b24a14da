/* Keeps rows as of a log index, and computes their checksum on request (kept_rows.h). */
#include "region_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"
#include "storage/backup.h"

/* A store keeps at most KEPT_MIN sets of rows, and KEPT_PER_REGION more for each region: several backups may run. */
enum { KEPT_MIN = 256, KEPT_PER_REGION = 16 };

struct region_kept_rows {
    struct list node;    /* rs->confirmations.all */
    struct list waiting; /* linked until the index is applied */
    struct region_store *rs;
    uint64_t id;
    enum region_rows_kind kind;
    struct region_replica_at replica;
    raft_id peer;
    uint64_t conf_ver, hlc; /* at the index; `hlc`: of the newest entry */
    /* the sender of the last ASK; store 0: there was none */
    struct asker {
        uint64_t store;
        raft_id peer;
    } asker;
    unsigned silent_s; /* since the last KEEP or ASK */
    bool had_room;     /* the disk was not nearly full when the request came */
    enum region_sum_state state;
    struct storage_checksum sum;  /* of the rows read so far */
    struct storage_export *spare; /* for the snapshot, if this replica sends it */
    bool is_reading, is_dropped;  /* is_dropped: it is freed when the job ends */
    struct reader {               /* belongs to the job */
        struct storage_export *export;
        struct storage_backup *backup;
        struct region_meta meta; /* has the range of `backup` */
        struct buf after;
        struct storage_checksum sum;
        bool has_ended;
        err_t rc;
    } reader;
    struct err *error; /* exists while rows are read: most are never asked for */
    struct env_job job;
};

static void close_reader(struct region_kept_rows *k)
{
    storage_export_close(k->reader.export);
    storage_backup_close(k->reader.backup);
    region_meta_free(&k->reader.meta);
    buf_free(&k->reader.after);
    free(k->error);
    k->reader = (struct reader){ 0 };
    k->error = NULL;
}

static void kept_free(struct region_kept_rows *k)
{
    list_remove(&k->node);
    close_reader(k);
    storage_export_close(k->spare);
    free(k);
}

/* If the region's compare.index was that of these rows, it stays: that only ends one engine batch early. */
static void drop(struct region_kept_rows *k)
{
    map_remove_u64(&k->rs->confirmations.kept, k->id);
    list_remove(&k->waiting);
    k->is_dropped = true;
    if (!k->is_reading)
        kept_free(k);
}

/* ---- Reading ------------------------------------------------------------------------------ */

static void answer(const struct region_kept_rows *k)
{
    const struct region *r = region_find(k->rs, k->replica.region);
    struct region_message m = {
        .region_id = k->replica.region,
        .conf_ver = r != NULL ? r->meta.conf_ver : 0,
        .version = r != NULL ? r->meta.version : 0,
        .part = { .snapshot_id = k->id, .number = k->sum.rows },
        .raft = { .type = REGION_MSG_SUM,
                  .from = k->peer,
                  .to = k->asker.peer,
                  .index = k->replica.index,
                  .commit = r != NULL && list_linked(&k->waiting) ? r->applied : 0,
                  .hint = k->state,
                  .ctx = k->sum.hash },
    };
    if (k->asker.store != 0)
        region_confirm_send(k->rs, k->asker.store, &m);
}

/* Reads one chunk, so that the rows of several regions take turns in the lane. */
static void read_run(struct env_job *job)
{
    struct region_kept_rows *k = container_of(job, struct region_kept_rows, job);
    struct reader *q = &k->reader;
    size_t bytes = k->rs->config.limits.part_bytes;
    struct buf rows = { 0 };
    if (k->kind == REGION_ROWS_BACKUP) {
        struct storage_range keys = region_meta_keys(&q->meta);
        keys.region = 0;
        q->rc = storage_backup_read(q->backup, &keys, bytes, &rows, &q->after, k->error);
        q->has_ended = q->after.len == 0;
        storage_checksum_add_backup(&q->sum, buf_bytes(&rows));
    } else {
        q->rc = storage_export_next(q->export, bytes, &rows, &q->has_ended, k->error);
        storage_checksum_add_chunk(&q->sum, buf_bytes(&rows));
    }
    buf_free(&rows);
}

static void log_unreadable(const struct region_kept_rows *k, const struct err *why)
{
    logger_error(k->rs->log, "the rows of a region could not be read for a comparison",
                 logger_u64("region", k->replica.region), logger_err(why));
}

static void read_next(struct region_kept_rows *k);

static void read_done(struct env_job *job)
{
    struct region_kept_rows *k = container_of(job, struct region_kept_rows, job);
    k->is_reading = false;
    if (k->is_dropped || k->rs->closing) {
        if (k->is_dropped)
            kept_free(k);
        return;
    }
    k->sum = k->reader.sum;
    if (k->reader.rc == ERR_OK && !k->reader.has_ended) {
        read_next(k);
        return;
    }
    if (k->reader.rc != ERR_OK)
        log_unreadable(k, k->error);
    k->state = k->reader.rc == ERR_OK ? REGION_SUM_DONE : REGION_SUM_NONE;
    close_reader(k);
    answer(k);
}

/* Reads the next chunk, if the rows are kept and were asked for. */
static void read_next(struct region_kept_rows *k)
{
    if (k->state != REGION_SUM_WORKING || k->asker.store == 0 || list_linked(&k->waiting) ||
        k->is_reading || k->rs->closing)
        return;
    if (k->error == NULL)
        k->error = must_calloc(1, sizeof *k->error);
    k->is_reading = true;
    k->job = (struct env_job){ .run = read_run, .done = read_done };
    env_work(k->rs->lanes.confirm, &k->job);
}

/* ---- Keeping ------------------------------------------------------------------------------ */

static err_t open_rows(struct region_kept_rows *k, struct region *r, struct err *e)
{
    struct storage *store = r->rs->store;
    struct storage_range keys = region_meta_keys(&r->meta);
    assert(r->damage == NULL && !r->meta.ended);
    if (k->kind == REGION_ROWS_BACKUP) {
        k->reader.backup = storage_backup_open(store);
        must(region_meta_copy(&r->meta, &k->reader.meta));
        return ERR_OK;
    }
    err_t rc = storage_export_open(store, &keys, &k->reader.export, e);
    if (rc != ERR_OK)
        return rc;
    storage_export_skip_history(k->reader.export);
    return storage_export_open(store, &keys, &k->spare, e);
}

/* Called when the engine has the region's rows exactly as of the index. */
static void keep(struct region_kept_rows *k, struct region *r)
{
    struct err e = { 0 };
    assert(r->applied == k->replica.index);
    list_remove(&k->waiting);
    k->replica.version = r->meta.version;
    k->conf_ver = r->meta.conf_ver;
    k->hlc = r->applied_hlc;
    /* The merge that ends a fenced region takes its deduplication records away, and may be under way in the engine. */
    if (r->meta.ended || region_admin_is_running(r)) {
        k->state = REGION_SUM_MISSED;
    } else if (r->damage != NULL) {
        k->state = REGION_SUM_NONE;
    } else if (open_rows(k, r, &e) != ERR_OK) {
        log_unreadable(k, &e);
        k->state = REGION_SUM_NONE;
    }
    if (k->state != REGION_SUM_WORKING)
        answer(k);
    read_next(k);
}

static void stop_applying_at(struct region *r, raft_index index)
{
    if (r->compare.index == 0 || index < r->compare.index)
        r->compare.index = index;
}

void region_kept_rows_reached(struct region *r)
{
    r->compare.index = 0;
    list_for_each_safe(node, &r->rs->confirmations.waiting) {
        struct region_kept_rows *k = container_of(node, struct region_kept_rows, waiting);
        if (k->replica.serial == r->serial && k->replica.index == r->applied)
            keep(k, r);
        else if (k->replica.serial == r->serial)
            stop_applying_at(r, k->replica.index);
    }
}

/* Returns REGION_SUM_WORKING if the replica can keep its rows as of the index, now or later. */
static enum region_sum_state check_request(const struct region_store *rs, const struct region *r,
                                           const struct region_message *m)
{
    if (r == NULL || r->peer != m->raft.to || r->has_stopped || r->merge.lost_right != 0 ||
        r->damage != NULL || m->raft.hint > REGION_ROWS_BACKUP || m->raft.index == 0 ||
        rs->confirmations.kept.count >= KEPT_MIN + KEPT_PER_REGION * rs->ranges.count)
        return REGION_SUM_NONE;
    /* a task may have any committed entry, and may be in the engine's hands already */
    raft_index unstoppable = r->apply.tasks > 0 ? raft_commit(r->raft) : r->applied;
    return unstoppable <= m->raft.index ? REGION_SUM_WORKING : REGION_SUM_MISSED;
}

static struct region_kept_rows *kept_new(const struct region_kept_rows *request, struct region *r)
{
    struct region_confirmations *all = &r->rs->confirmations;
    struct region_kept_rows *k = must_malloc(sizeof *k);
    *k = *request;
    k->replica.serial = r->serial;
    k->had_room = !r->rs->stats.disk_full;
    list_init(&k->node);
    list_init(&k->waiting);
    list_push_back(&all->all, &k->node);
    list_push_back(&all->waiting, &k->waiting);
    must(map_put_u64(&all->kept, k->id, k, NULL));
    if (r->applied == k->replica.index)
        keep(k, r);
    else
        stop_applying_at(r, k->replica.index);
    return k;
}

/* Handles KEEP or ASK. `k`: the rows with this id, or NULL. A refusal is not remembered: a replica may appear later. */
static void handle_request(struct region_store *rs, struct region_kept_rows *k, uint64_t store,
                           const struct region_message *m)
{
    struct region *r = region_find(rs, m->region_id);
    struct region_kept_rows request = {
        .rs = rs,
        .id = m->part.snapshot_id,
        .kind = m->raft.hint <= REGION_ROWS_BACKUP ? m->raft.hint : REGION_ROWS_ALL,
        .replica = { .region = m->region_id, .index = m->raft.index },
        .peer = m->raft.to,
        .state = check_request(rs, r, m),
    };
    list_init(&request.waiting);
    if (k == NULL)
        k = request.state == REGION_SUM_WORKING ? kept_new(&request, r) : &request;
    k->silent_s = 0;
    if (m->raft.type == REGION_MSG_KEEP)
        return;
    k->asker = (struct asker){ store, m->raft.from };
    read_next(k);
    answer(k);
}

void region_kept_rows_receive(struct region_store *rs, uint64_t store,
                              const struct region_message *m)
{
    struct region_kept_rows *k = map_get_u64(&rs->confirmations.kept, m->part.snapshot_id);
    if (k != NULL && (k->replica.region != m->region_id || k->replica.index != m->raft.index ||
                      k->peer != m->raft.to))
        rs->stats.messages_refused++;
    else if (m->raft.type == REGION_MSG_KEEP || m->raft.type == REGION_MSG_ASK)
        handle_request(rs, k, store, m);
    else if (k != NULL && m->raft.type == REGION_MSG_RELEASE)
        drop(k);
    else if (k != NULL && k->state == REGION_SUM_DONE)
        region_confirm_outvote(rs, k->replica);
}

struct storage_export *region_kept_rows_take(struct region *r, uint64_t id, raft_index index,
                                             uint64_t *hlc)
{
    struct region_kept_rows *k = map_get_u64(&r->rs->confirmations.kept, id);
    if (k == NULL || k->replica.serial != r->serial || k->replica.index != index ||
        k->replica.version != r->meta.version || k->conf_ver != r->meta.conf_ver)
        return NULL;
    struct storage_export *rows = k->spare;
    k->spare = NULL;
    *hlc = k->hlc;
    return rows;
}

void region_kept_rows_tick(struct region_store *rs)
{
    list_for_each_safe(node, &rs->confirmations.all) {
        struct region_kept_rows *k = container_of(node, struct region_kept_rows, node);
        const struct region *r = region_find(rs, k->replica.region);
        bool waits_in_vain =
            list_linked(&k->waiting) && (r == NULL || r->serial != k->replica.serial);
        /* Kept rows hold old versions on the disk. */
        bool is_outdated = ++k->silent_s > 4 * REGION_KEEP_AGAIN_S;
        if (!k->is_dropped &&
            (waits_in_vain || is_outdated || (k->had_room && rs->stats.disk_full)))
            drop(k);
    }
}

void region_kept_rows_close(struct region_store *rs)
{
    while (!list_empty(&rs->confirmations.all))
        kept_free(container_of(rs->confirmations.all.next, struct region_kept_rows, node));
    map_free(&rs->confirmations.kept);
}
