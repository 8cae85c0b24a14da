/* Reads eventual namespaces: combines the rows of this store's replica with the writes that are pending on this store.
 * If a key has a row and a pending write, the newer one wins, or the namespace's merge function merges the two. A
 * deleted key has a row too, a tombstone, which readers do not get.
 *
 * A pending write is removed when this store has applied it. So a read first collects the pending writes and then reads
 * the rows. In the other order it could miss a write that is applied in between. */
#include <stdlib.h>

#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "drop/drop.h"
#include "eventual_int.h"
#include "node_int.h"
#include "storage/damage.h"

/* `.at = 1` lets a replica answer if it has applied its log up to stamp 1. Every entry has a greater stamp, so any
 * replica that has applied an entry may answer. */
static const struct region_context any_replica = { .at = 1 };

static err_t refuse_versioned(uint32_t ns, struct err *e)
{
    return err_set(e, ERR_MODE_MISMATCH, "namespace %u is eventual: it has no versioned keys", ns);
}

static err_t refuse_damaged(struct err *e)
{
    return err_set(e, ERR_CORRUPTION,
                   "a row of an eventual namespace is damaged: restore it from a backup");
}

/* Call this after eventual_function_find(), which finds no function for a dropped namespace. */
static err_t check_read(const struct node_eventual *v, const struct region_context *context,
                        uint32_t ns, bool versioned, struct err *e)
{
    if (!node_is_eventual(v, ns))
        return node_dropped_meanwhile(ns, e);
    if (context->at != 0) /* an earlier write may still be pending on another store */
        return err_set(e, ERR_MODE_MISMATCH,
                       "namespace %u is eventual, so no replica knows that it has all writes up to "
                       "a stamp: read without one",
                       ns);
    return versioned ? refuse_versioned(ns, e) : ERR_OK;
}

/* Returns true if the error says that this store has no replica, or that a damaged one cannot show pending writes. */
static bool lacks_replica(const struct node_eventual *v, err_t rc, bool has_pending)
{
    return rc == ERR_REGION_NOT_FOUND ||
           (rc == ERR_NOT_LEADER && has_pending && storage_has_holes(v->node->store));
}

/* Answers a read for which this store has no replica: another store serves it. But that one may lack our pending
 * writes, so a read that has some waits for a replica that is just being installed. */
static err_t redirect_read(struct node_eventual *v, uint32_t ns, struct bytes key, bool has_pending,
                           struct region_hint *hint, struct err *e)
{
    uint8_t encoded[EVENTUAL_KEY_MAX];
    struct region_info info;
    if (has_pending && region_info_at(v->node->regions, eventual_encode_key(ns, key, encoded),
                                      &info) != ERR_REGION_NOT_FOUND)
        return err_set(e, ERR_SERVER_IS_BUSY,
                       "this store is installing a snapshot of the key's region: try again soon");
    return eventual_redirect(v, ns, key, hint, e);
}

/* Adds a pending write to the replica's row: sets `row` to the newer of the two, or to their merge. If the merge
 * function fails, the pending value is ignored, but the key's last delete (pending->deleted_at) is still applied. The
 * leader does the same (leader_merge.c). If `function` is not NULL, call this only in a lane. */
static void combine_with_pending(struct eventual_function *function,
                                 const struct eventual_row *pending, struct buf *merged,
                                 struct eventual_row *row)
{
    if (function == NULL) {
        if (eventual_row_compare(pending, row) > 0)
            *row = *pending;
        return;
    }
    struct eventual_row result = *row;
    err_t rc = eventual_function_merge(function, row, pending, merged, &result, NULL);
    if (rc != ERR_OK) /* `result` is still the replica's row */
        rc = eventual_function_apply_delete(function, pending->deleted_at, merged, &result, NULL);
    if (rc == ERR_OK)
        *row = result;
}

/* ---- Gets --------------------------------------------------------------------------------- */

struct eventual_get {
    struct region_read region; /* reads the replica */
    struct region_read *asked; /* the reader's request */
    struct node_eventual *owner;
    struct eventual_function *function; /* NULL: the namespace has none */
    struct eventual_write *pending; /* a reference to the pending write of the key; NULL: none */
    struct buf value, merged;
    struct eventual_row row; /* the replica's row, later combined with the pending write */
    struct env_job job;
};

/* Answers the reader, and frees `op`. */
static void get_end(struct eventual_get *op, err_t rc)
{
    struct region_read *q = op->asked;
    q->rc = rc;
    op->owner->under_way--;
    if (op->pending != NULL)
        eventual_pending_release(op->pending);
    buf_free(&op->value);
    buf_free(&op->merged);
    free(op);
    q->done(q);
}

/* Ends the get with the value of `op->row`. ERR_NOT_FOUND: the key was deleted or never written. */
static void return_value(struct eventual_get *op)
{
    struct region_read *q = op->asked;
    err_t rc = op->row.deleted ? ERR_NOT_FOUND : buf_append(q->value, op->row.value);
    if (rc == ERR_NOMEM)
        rc = err_set(&q->error, ERR_RESOURCE_EXHAUSTED, "no memory for a value");
    get_end(op, rc);
}

static void merge_job_run(struct env_job *job)
{
    struct eventual_get *op = container_of(job, struct eventual_get, job);
    combine_with_pending(op->function, &op->pending->row, &op->merged, &op->row);
}

static void merge_job_done(struct env_job *job)
{
    return_value(container_of(job, struct eventual_get, job));
}

/* Called when the replica has been read: combines its row with the key's pending write, if there is one. */
static void add_pending_to_get(struct eventual_get *op)
{
    bool found = op->region.rc == ERR_OK;
    /* a key without a row reads like a deleted one */
    op->row = (struct eventual_row){ .deleted = true };
    if (found && !eventual_row_decode_stored(op->function != NULL, op->region.version,
                                             buf_bytes(&op->value), &op->row)) {
        get_end(op, refuse_damaged(&op->asked->error));
        return;
    }
    if (op->pending != NULL && !found)
        op->row = op->pending->row;
    else if (op->pending != NULL && op->function == NULL)
        combine_with_pending(NULL, &op->pending->row, NULL, &op->row);
    else if (op->pending != NULL) {
        err_t rc = eventual_open_merge_lane(op->owner, &op->asked->error);
        if (rc != ERR_OK) {
            get_end(op, rc);
            return;
        }
        op->job = (struct env_job){ .run = merge_job_run, .done = merge_job_done };
        env_work(op->owner->merge_lane, &op->job);
        return;
    }
    return_value(op);
}

/* Called when the region layer has read the row, or has failed. If this store has no replica of the region, the reader
 * is redirected to a store that has one. */
static void get_done(struct region_read *region)
{
    struct eventual_get *op = container_of(region, struct eventual_get, region);
    struct region_read *q = op->asked;
    q->backoff_ms = region->backoff_ms;
    q->hint = region->hint;
    q->error = region->error;
    if (region->rc == ERR_OK || region->rc == ERR_NOT_FOUND)
        add_pending_to_get(op);
    else
        get_end(op, lacks_replica(op->owner, region->rc, op->pending != NULL)
                        ? redirect_read(op->owner, q->ns, q->key, op->pending != NULL, &q->hint,
                                        &q->error)
                        : region->rc);
}

void node_eventual_get(void *self, struct region_read *q)
{
    struct node_eventual *v = self;
    uint8_t encoded[EVENTUAL_KEY_MAX];
    struct bytes key = eventual_encode_key(q->ns, q->key, encoded);
    q->version = 0;
    q->backoff_ms = 0;
    q->hint = (struct region_hint){ 0 };
    q->error = (struct err){ 0 };
    struct eventual_function *function = eventual_function_find(v, q->ns);
    q->rc = check_read(v, &q->context, q->ns, q->cas, &q->error);
    if (q->rc == ERR_OK && node_has_lost_replica(v->node, key))
        q->rc = eventual_redirect(v, q->ns, q->key, &q->hint, &q->error);
    if (q->rc != ERR_OK) {
        q->done(q);
        return;
    }
    struct eventual_get *op = must_calloc(1, sizeof *op);
    op->asked = q;
    op->owner = v;
    op->function = function;
    struct eventual_write *w = eventual_pending_seek(v->pending, key);
    if (w != NULL && bytes_equal(w->key, key))
        op->pending = eventual_pending_hold(w);
    op->region = (struct region_read){ .context = any_replica,
                                       .cas = true, /* the rows are stored as versioned keys */
                                       .ns = q->ns,
                                       .key = q->key,
                                       .value = &op->value,
                                       .deadline = q->deadline,
                                       .done = get_done };
    op->region.context.is_charged = q->context.is_charged;
    v->under_way++;
    region_get(v->node->regions, &op->region);
}

/* ---- Scans -------------------------------------------------------------------------------- */

/* The reader gets one page, for which several pages of the region may be needed: deleted keys have rows too, and the
 * reader does not get them. Each page of the region is larger than the one before, up to REGION_ROWS. */
enum {
    PENDING_ROWS = 1024, /* limit of a page's pending writes, unless the reader's limit is higher */
    REGION_ROWS = 4096,  /* limit of a page of the region, unless the reader's limit is higher */
    READ_ROWS_MAX = 50000, /* the reader's page ends when this many rows of the region were read */
    MERGING_MS = 200,      /* the reader's page ends this long after its first merge */
};

struct eventual_scan {
    struct region_scan region; /* reads a page of the replica */
    struct region_scan *asked; /* the reader's request */
    struct node_eventual *owner;
    struct eventual_function *function; /* NULL: the namespace has none */
    struct buf merged;                  /* the value of the last merged row */
    /* References to the pending writes of the range: at most PENDING_ROWS, or the reader's limit if it is greater. */
    struct eventual_write **pending;
    uint32_t count, at; /* number of pending writes; index of the next one to merge */
    /* position of the first pending write that did not fit into `pending`: the scan ends there; empty: all fit */
    struct buf cut;
    uint32_t rows_before; /* value of `rows` when this page of the region began */
    uint32_t rows;        /* number of rows that were passed to the reader */
    size_t bytes;         /* their size */
    struct buf from;      /* where this page of the region begins; empty: where the scan begins */
    uint32_t requested_rows; /* from the region, in all its pages */
    uint64_t merging_since;  /* env_now() at the first merge; 0: there was none */
    bool full;               /* the reader's page has reached a limit */
    struct buf next;         /* with `full`: the position at which the next page begins */
};

/* Sets `to` to the position (base/keys.h) from which the scan continues with `key`. */
static err_t set_position(const struct eventual_scan *op, struct buf *to, struct bytes key)
{
    uint8_t position[KEYS_LEN_MAX];
    buf_clear(to);
    return buf_append(to, keys_position(op->asked->args.down, key, position));
}

/* Passes a row to the reader, unless it is a delete or the page is full. */
static err_t pass_row(struct eventual_scan *op, struct bytes key, const struct eventual_row *row)
{
    const struct storage_scan *args = &op->asked->args;
    size_t bytes = key.len + (args->keys_only ? 0 : row->value.len);
    if (row->deleted || op->full)
        return ERR_OK;
    if (op->rows == args->limit || (op->rows > 0 && op->bytes + bytes > args->limit_bytes)) {
        op->full = true;
        return set_position(op, &op->next, key);
    }
    op->rows++;
    op->bytes += bytes;
    return op->asked->row(op->asked->user, key, /* version */ 0, row->value);
}

/* Passes the pending writes up to the position `end` to the reader, but not that of the key `except`. `end` NULL: all
 * of them. */
static err_t pass_pending(struct eventual_scan *op, const struct bytes *end, struct bytes except)
{
    err_t rc = ERR_OK;
    for (; rc == ERR_OK && op->at < op->count; op->at++) {
        struct bytes key = eventual_user_key(op->pending[op->at]);
        if ((end != NULL && !keys_passed(op->asked->args.down, key, *end)) ||
            bytes_equal(key, except))
            break;
        rc = pass_row(op, key, &op->pending[op->at]->row);
    }
    return rc;
}

/* Called before each merge. Returns true if MERGING_MS have passed since the first call: then the page ends, so that
 * the reader gets it in time. */
static bool merge_time_is_up(struct eventual_scan *op)
{
    uint64_t now = env_now(op->owner->node->env);
    if (op->merging_since == 0)
        op->merging_since = now;
    return now - op->merging_since >= MERGING_MS * MS;
}

/* Called for each row of the replica, in the READ lane. Passes the earlier pending writes to the reader, then
 * this row, combined with its pending write. Pending writes are only read here, so the loop thread may use them too. */
static err_t scan_row(void *user, struct bytes key, uint64_t version, struct bytes value)
{
    struct eventual_scan *op = user;
    struct eventual_row row;
    if (!eventual_row_decode_stored(op->function != NULL, version, value, &row))
        return ERR_CORRUPTION;
    err_t rc = pass_pending(op, &key, /* except */ key);
    if (op->full)
        return rc;
    if (rc == ERR_OK && op->at < op->count &&
        bytes_equal(eventual_user_key(op->pending[op->at]), key)) {
        if (op->function != NULL && merge_time_is_up(op)) {
            op->full = true;
            return set_position(op, &op->next, key);
        }
        buf_clear(&op->merged);
        combine_with_pending(op->function, &op->pending[op->at++]->row, &op->merged, &row);
    }
    return rc == ERR_OK ? pass_row(op, key, &row) : rc;
}

/* Passes the remaining pending writes to the reader, and sets where the reader's next page begins. That is the first of
 * these that exists: the first row that did not fit; the region's next page; the first pending write that was not
 * collected. */
static err_t finish_page(struct eventual_scan *op)
{
    struct region_scan *s = op->asked;
    struct bytes end = buf_bytes(&op->region.next);
    err_t rc = pass_pending(op, op->region.more ? &end : NULL, /* except */ (struct bytes){ 0 });
    struct buf *next = op->full          ? &op->next
                       : op->region.more ? &op->region.next
                       : op->cut.len > 0 ? &op->cut
                                         : NULL;
    s->more = next != NULL;
    if (next != NULL)
        s->next = buf_take(next);
    return rc == ERR_OK ? ERR_OK
                        : err_set(&s->error, ERR_RESOURCE_EXHAUSTED, "no memory for a page");
}

static void scan_done(struct region_scan *region);

/* Reads a page of the region, from op->from on. */
static void read_page(struct eventual_scan *op, uint32_t limit)
{
    struct region_scan *s = op->asked;
    op->region = (struct region_scan){ .context = any_replica,
                                       .args = s->args,
                                       .deadline = s->deadline,
                                       .row = scan_row,
                                       .user = op,
                                       .done = scan_done };
    op->region.args.cas = true;        /* the rows are stored as versioned keys */
    op->region.args.keys_only = false; /* the value says whether it is a delete */
    op->region.args.limit = limit;
    op->region.context.is_charged = s->context.is_charged;
    struct storage_scan *args = &op->region.args;
    if (op->from.len > 0)
        *(args->down ? &args->end : &args->start) = buf_bytes(&op->from);
    if (op->cut.len > 0)
        *(args->down ? &args->start : &args->end) = buf_bytes(&op->cut);
    op->requested_rows += limit;
    op->rows_before = op->rows;
    region_scan(op->owner->node->regions, &op->region);
}

/* Returns true if the scan leaves its region at this position. The reader's page ends there: a store that has
 * forwarded the request may have a replica of the next region, and pending writes that only it can show. */
static bool leaves_region(const struct eventual_scan *op, struct bytes position)
{
    uint8_t encoded[EVENTUAL_KEY_MAX];
    struct bytes key = eventual_encode_key(op->asked->args.ns, position, encoded);
    struct region_info info;
    return region_info_at(op->owner->node->regions, key, &info) != ERR_OK ||
           bytes_equal(info.start, key);
}

/* Returns true if another page of the region should be read: the replica may have more rows, and the reader's page is
 * below its row limit and below half of its byte limit. Reading also ends at READ_ROWS_MAX, or when the node stops. */
static bool wants_more(const struct eventual_scan *op)
{
    const struct storage_scan *args = &op->asked->args;
    return op->region.rc == ERR_OK && op->region.more && !op->full && op->rows < args->limit &&
           op->bytes < args->limit_bytes / 2 && op->requested_rows < READ_ROWS_MAX &&
           !op->owner->stopped && !leaves_region(op, buf_bytes(&op->region.next));
}

/* Called when a page of the region was read, or has failed: reads the next one, or ends the request. */
static void scan_done(struct region_scan *region)
{
    struct eventual_scan *op = container_of(region, struct eventual_scan, region);
    struct region_scan *s = op->asked;
    /* If this page of the region has failed, but earlier ones were read, the reader gets their rows now. It gets the
     * error with its next request, which begins with the failed page. If rows of the failed page were passed already,
     * the reader would get them twice, so the scan fails. */
    if (region->rc != ERR_OK && op->from.len > 0 && op->rows == op->rows_before && !op->full) {
        region->rc = ERR_OK;
        region->more = true;
        buf_free(&region->next);
        region->next = buf_take(&op->from);
    } else if (wants_more(op)) {
        uint32_t limit = region->args.limit;
        buf_free(&op->from);
        op->from = buf_take(&region->next);
        read_page(op, limit < REGION_ROWS / 4 ? limit * 4
                      : limit < REGION_ROWS   ? REGION_ROWS
                                              : limit);
        return;
    }
    s->backoff_ms = region->backoff_ms;
    s->hint = region->hint;
    s->error = region->error;
    s->rc = region->rc == ERR_OK ? finish_page(op) : region->rc;
    uint8_t key[KEYS_LEN_MAX];
    if (lacks_replica(op->owner, s->rc, op->count > 0))
        s->rc = redirect_read(op->owner, s->args.ns, region_scan_key(&s->args, key), op->count > 0,
                              &s->hint, &s->error);
    op->owner->under_way--;
    for (uint32_t i = 0; i < op->count; i++)
        eventual_pending_release(op->pending[i]);
    free(op->pending);
    buf_free(&region->next);
    buf_free(&op->cut);
    buf_free(&op->from);
    buf_free(&op->merged);
    buf_free(&op->next);
    free(op);
    s->done(s);
}

/* Returns the pending write that the scan meets after `w`, in any namespace; `w` NULL: the first one. */
static struct eventual_write *next_pending(const struct eventual_scan *op,
                                           const struct eventual_write *w)
{
    const struct storage_scan *args = &op->asked->args;
    const struct eventual_pending *all = op->owner->pending;
    uint8_t key[KEYS_LEN_MAX], encoded[EVENTUAL_KEY_MAX];
    if (w != NULL)
        return args->down ? eventual_pending_before(all, w->key) : eventual_pending_next(w);
    struct bytes first = eventual_encode_key(args->ns, region_scan_key(args, key), encoded);
    struct eventual_write *found = eventual_pending_seek(all, first);
    return !args->down || (found != NULL && bytes_equal(found->key, first))
               ? found
               : eventual_pending_before(all, first);
}

/* Collects references to the pending writes of the range. If there are too many (see `pending`), the scan ends before
 * the first one that was not collected. */
static void collect_pending(struct eventual_scan *op)
{
    const struct storage_scan *args = &op->asked->args;
    uint32_t max = args->limit > PENDING_ROWS ? args->limit : PENDING_ROWS;
    struct bytes end = args->down ? args->start : args->end;
    struct eventual_write *w = next_pending(op, NULL);
    uint32_t cap = 0;
    for (; w != NULL && load_u32_be(w->key.data) == args->ns; w = next_pending(op, w)) {
        struct bytes key = eventual_user_key(w);
        if (end.data != NULL && !keys_passed(args->down, key, end))
            return;
        if (op->count == max) {
            must(set_position(op, &op->cut, key));
            return;
        }
        must_grow(op->pending, cap, op->count + 1);
        op->pending[op->count++] = eventual_pending_hold(w);
    }
}

void node_eventual_scan(void *self, struct region_scan *s)
{
    struct node_eventual *v = self;
    s->more = false;
    s->backoff_ms = 0;
    s->hint = (struct region_hint){ 0 };
    s->error = (struct err){ 0 };
    struct eventual_function *function = eventual_function_find(v, s->args.ns);
    uint8_t room[KEYS_LEN_MAX], encoded[EVENTUAL_KEY_MAX];
    struct bytes first = region_scan_key(&s->args, room);
    s->rc = check_read(v, &s->context, s->args.ns, s->args.cas, &s->error);
    if (s->rc == ERR_OK &&
        node_has_lost_replica(v->node, eventual_encode_key(s->args.ns, first, encoded)))
        s->rc = eventual_redirect(v, s->args.ns, first, &s->hint, &s->error);
    if (s->rc != ERR_OK) {
        s->done(s);
        return;
    }
    struct eventual_scan *op = must_calloc(1, sizeof *op);
    op->asked = s;
    op->owner = v;
    op->function = function;
    collect_pending(op);
    v->under_way++;
    read_page(op, s->args.limit);
}
