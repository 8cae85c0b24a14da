/* Sends the rows that this store has kept for a backup. They are read in a lane with a low priority.
 *
 * The checksum of a region's rows so far travels in the cursor, so requests may be repeated, or begin anew. A wrong
 * checksum would get this replica outvoted, so the cursor is sealed.
 *
 *   cursor   | where storage continues; empty: only the verdict is missing | rows u64 | hash u64 | seal u64 | */
#include <stdlib.h>

#include "serving/answer.h"
#include "backup/row.h"
#include "backup_int.h"
#include "base/array.h"
#include "base/codec.h"
#include "base/container.h"
#include "base/duration.h"
#include "model/late_slots.h"
#include "base/map.h"
#include "base/must.h"
#include "cluster/pd_client.h"
#include "fields/backuppb.h"
#include "proto/backuppb.h"

enum {
    ROWS_BYTES =
        256 << 10, /* limit for the rows in a response: other requests wait while it is sent */
    OTHER_BYTES = 8 << 10, /* bytes that a response needs for its other fields */
    CURSOR_TAIL = 24,
};
#define WAIT_NS (1000 * MS) /* for a verdict; then the client is told to ask again */

struct read {
    struct node_call call;
    struct backup_cut *cut;
    struct env_job job;
    uint32_t region; /* index in cut->regions */
    size_t bytes_max;
    struct buf rows;
    /* A cursor in the region. Before read_run(): where to begin; empty: at the region's start. After read_run(): where
     * the next request must begin; empty: the region has no more rows. */
    struct buf after;
    struct storage_checksum sum; /* of the region's rows up to `after` */
    bool is_probe;          /* the client only wants the first key, or keeps the backup alive */
    struct list link;       /* node_backups.reads */
    struct env_timer timer; /* ends the wait for the verdict */
    err_t rc;
    struct err error;
};

static void read_run(struct env_job *job)
{
    struct read *q = container_of(job, struct read, job);
    const struct backup_region *r = &q->cut->regions[q->region];
    struct storage_range range = { .start = buf_bytes(&r->start),
                                   .end = buf_bytes(&r->end),
                                   .end_unbounded = r->end_unbounded };
    q->rc =
        storage_backup_read(q->cut->snapshot, &range, q->bytes_max, &q->rows, &q->after, &q->error);
    storage_checksum_add_backup(&q->sum, buf_bytes(&q->rows));
}

static void read_free(struct read *q)
{
    buf_free(&q->rows);
    buf_free(&q->after);
    free(q);
}

static bool has_id(const struct backup_ids *ids, uint32_t ns)
{
    size_t at = array_search(i, ids->count, ids->items[i] < ns);
    return at < ids->count && ids->items[at] == ns;
}

static void add_id(void *user, const struct storage_namespace *ns)
{
    struct backup_ids *ids = user;
    if (has_id(ids, ns->id))
        return;
    must_grow(ids->items, ids->cap, ids->count + 1);
    uint32_t at = ids->count++;
    for (; at > 0 && ids->items[at - 1] > ns->id; at--)
        ids->items[at] = ids->items[at - 1];
    ids->items[at] = ns->id;
}

void backup_cut_note_dropped(struct backup_cut *cut)
{
    const struct pd_metadata *m = node_pd_client_metadata(cut->owner->node->pd_client);
    storage_namespaces_dropped(cut->owner->node->store, add_id, &cut->dropped);
    for (size_t i = 0; i < m->namespace_count; i++)
        if (storage_namespace_is_dropped(&m->namespaces[i]))
            add_id(&cut->dropped, &m->namespaces[i]);
}

static void note_late(void *user, const struct storage_namespace *ns)
{
    if (late_slots_bits(&ns->mode) != 0)
        add_id(user, ns);
}

void backup_cut_note_late(struct backup_cut *cut)
{
    node_pd_client_namespaces(cut->owner->node->pd_client, note_late, &cut->late);
}

/* Leaves out the rows of dropped namespaces. Gives the rows of late slots the keys of their base, where every version
 * looks for them after a restore. */
static err_t adapt_rows(struct read *q)
{
    struct node_pd_client *pd_client = q->cut->owner->node->pd_client;
    struct buf rows = { 0 };
    struct backup_row row;
    uint8_t key[BACKUP_KEY_MAX];
    err_t rc = ERR_OK;
    backup_cut_note_late(q->cut);
    for (struct bytes in = buf_bytes(&q->rows); rc == ERR_OK && in.len > 0;) {
        if (!backup_row_take(&in, &row)) {
            must_append(&rows, in); /* the client reports it */
            break;
        }
        if (has_id(&q->cut->dropped, row.ns))
            continue;
        bool marked =
            row.key.len > SLOTS_NUMBER_SIZE && row.key.data[SLOTS_NUMBER_SIZE] > LATE_SLOTS_MARK;
        if (marked && has_id(&q->cut->late, row.ns)) {
            memcpy(key, row.key.data + 1, row.key.len - 1);
            memcpy(key, row.key.data, SLOTS_NUMBER_SIZE);
            row.key = bytes_from(key, row.key.len - 1);
        } else if (marked &&
                   node_pd_client_check_namespace(pd_client, row.ns) == ERR_SERVER_IS_BUSY) {
            rc = err_set(&q->error, ERR_SERVER_IS_BUSY,
                         "this store does not know namespace %u yet: try again", row.ns);
        }
        must(backup_row_put(&rows, &row));
    }
    buf_free(&q->rows);
    q->rows = rows;
    return rc;
}

static uint64_t seal_of(const struct read *q, struct bytes cursor)
{
    return map_hash_bytes(cursor, q->cut->secret + q->region);
}

/* Makes a cursor of q->after. */
static void put_cursor_tail(struct read *q)
{
    uint8_t tail[CURSOR_TAIL];
    store_u64(tail, q->sum.rows);
    store_u64(tail + 8, q->sum.hash);
    must_append(&q->after, bytes_from(tail, 16));
    store_u64(tail + 16, seal_of(q, buf_bytes(&q->after)));
    must_append(&q->after, bytes_from(tail + 16, 8));
}

/* Sets q->after and q->sum. Returns false if this store has not made the cursor for this region. */
static bool take_cursor(struct read *q, struct bytes cursor)
{
    if (cursor.len < CURSOR_TAIL)
        return cursor.len == 0;
    const uint8_t *tail = cursor.data + cursor.len - CURSOR_TAIL;
    must_append(&q->after, bytes_from(cursor.data, cursor.len - CURSOR_TAIL));
    q->sum = (struct storage_checksum){ .rows = load_u64(tail), .hash = load_u64(tail + 8) };
    return load_u64(tail + 16) == seal_of(q, bytes_from(cursor.data, cursor.len - 8));
}

static enum region_verdict verdict_of(const struct read *q)
{
    const struct backup_region *r = &q->cut->regions[q->region];
    if (q->rc != ERR_OK || q->after.len > 0)
        return REGION_PENDING;
    if (r->confirmation == NULL)
        return REGION_UNCONFIRMED;
    return storage_checksum_equal(q->sum, r->sum) ? region_confirm_verdict(r->confirmation)
                                                  : REGION_PENDING;
}

/* Answers the request, and frees it. */
static void read_end(struct read *q)
{
    enum region_verdict verdict = verdict_of(q);
    if (verdict == REGION_OUTVOTED)
        q->rc = err_set(&q->error, ERR_DATA_LOSS,
                        "its replica of region %llu is damaged: a majority has other rows",
                        (unsigned long long)q->cut->regions[q->region].id);
    if (verdict == REGION_PENDING)
        put_cursor_tail(q);
    if (q->rc != ERR_OK)
        node_call_fail(&q->call, q->rc, q->error.msg, 0);
    else
        NODE_ANSWER(&q->call, BackupReadResponse, .rows = to_pb(buf_bytes(&q->rows)),
                    .next = to_pb(buf_bytes(&q->after)),
                    .is_confirmed = verdict == REGION_CONFIRMED,
                    .is_disputed = verdict == REGION_DISPUTED);
    list_remove(&q->link);
    env_timer_stop(q->cut->owner->node->env, &q->timer);
    backup_cut_touch(q->cut);
    backup_cut_release(q->cut);
    read_free(q);
}

static void wait_ended(struct env_timer *timer)
{
    read_end(container_of(timer, struct read, timer));
}

void backup_read_continue(void *user)
{
    struct node_backups *b = user;
    list_for_each_safe(node, &b->reads) {
        struct read *q = container_of(node, struct read, link);
        if (b->stopped || verdict_of(q) != REGION_PENDING)
            read_end(q);
    }
}

/* Has the rows confirmed. The request that has the last ones waits for the verdict. */
static void confirm_and_answer(struct read *q)
{
    struct node_backups *b = q->cut->owner;
    struct backup_region *r = &q->cut->regions[q->region];
    bool confirms = q->rc == ERR_OK && r->confirmation != NULL && !b->stopped;
    bool is_last = confirms && q->after.len == 0;
    /* The other replica reads while this one does. For a small region it begins early, to save a round trip. */
    if (confirms && (!q->is_probe || r->is_small))
        region_confirm_ask(r->confirmation);
    if (is_last) {
        r->sum = q->sum;
        region_confirm_set_own(r->confirmation, q->sum);
    }
    if (!is_last || q->is_probe || verdict_of(q) != REGION_PENDING) {
        read_end(q);
        return;
    }
    uint64_t now = env_now(b->node->env), deadline = q->call.request->deadline;
    uint64_t half_ns = deadline > now ? (deadline - now) / 2 : 0;
    list_push_back(&b->reads, &q->link);
    env_timer_start(b->node->env, &q->timer, half_ns < WAIT_NS ? half_ns : WAIT_NS);
}

static void read_done(struct env_job *job)
{
    struct read *q = container_of(job, struct read, job);
    if (q->rc == ERR_OK)
        q->rc = adapt_rows(q);
    confirm_and_answer(q);
}

/* Returns how many bytes of rows the response may have. */
static size_t rows_max(const PbBackupReadRequest *r, const struct node_call *call)
{
    size_t response_max = call->request->caller->response_max;
    size_t max = response_max > 2 * OTHER_BYTES ? response_max - OTHER_BYTES : OTHER_BYTES;
    max = max < ROWS_BYTES ? max : ROWS_BYTES;
    return r->bytes_max != 0 && r->bytes_max < max ? (size_t)r->bytes_max : max;
}

static bool has_namespace(const struct backup_region *r, uint32_t ns)
{
    return storage_key_compare(ns + 1, BYTES(""), buf_bytes(&r->start)) > 0 &&
           (r->end_unbounded || storage_key_compare(ns, BYTES(""), buf_bytes(&r->end)) < 0);
}

static void read_begin(struct node_backups *b, const struct node_call *call,
                       const PbBackupReadRequest *asked)
{
    struct err e = { 0 };
    if (asked->store != b->node->node_id) {
        backup_forward_read(call, asked->store, PB_BACKUP_READ_REQUEST_BYTES_MAX,
                            rows_max(asked, call));
        return;
    }
    struct backup_cut *cut = backup_cut_find(b, asked->id);
    if (cut == NULL || b->stopped) {
        node_call_fail(
            call, ERR_NOT_FOUND,
            "the store does not have the rows of this backup any more: it was restarted, its disk "
            "has become nearly full, or nobody has read them for two minutes",
            0);
        return;
    }
    if (asked->region >= cut->region_count) {
        node_call_fail(call, ERR_INVALID_ARGUMENT,
                       "the region index is out of range for this backup", 0);
        return;
    }
    if (asked->namespace_id != 0 &&
        !has_namespace(&cut->regions[asked->region], asked->namespace_id)) {
        NODE_ANSWER(call, BackupReadResponse, .rows = to_pb(BYTES("")));
        return;
    }
    if (b->lane == NULL &&
        env_lane_open(b->node->env, ENV_LANE_BULK, "backup", &b->lane, &e) != ERR_OK) {
        node_call_fail(call, ERR_SERVER_IS_BUSY, e.msg, /* backoff_ms */ 100);
        return;
    }
    struct read *q = must_calloc(1, sizeof *q);
    q->call = *call;
    q->cut = cut;
    q->region = asked->region;
    q->bytes_max = rows_max(asked, call);
    q->job = (struct env_job){ .run = read_run, .done = read_done };
    q->is_probe = asked->bytes_max == 1 && asked->after.len == 0;
    q->timer.fire = wait_ended;
    list_init(&q->link);
    cut->uses++;
    if (!take_cursor(q, from_pb(asked->after)))
        q->rc = err_set(&q->error, ERR_INVALID_ARGUMENT, "the backup cursor is not in the region");
    if (q->rc != ERR_OK || asked->after.len == CURSOR_TAIL)
        confirm_and_answer(q);
    else
        env_work(b->lane, &q->job);
}

void backup_handle_read(void *user, const struct node_call *call)
{
    struct node_backups *b = user;
    struct arena arena = { 0 };
    const PbBackupReadRequest *q =
        PB_DECODE_REQUEST(BackupReadRequest, call->request->body, &arena, NULL);
    if (q != NULL)
        read_begin(b, call, q);
    else
        node_call_fail(call, ERR_INVALID_ARGUMENT, "the request is malformed", 0);
    arena_free(&arena);
}
