/* In namespaces with a merge function, merges each new write with the earlier writes of its key that this store has
 * accepted. The journal gets the result.
 *
 *   put --normal form--> merge with the key's earlier write, in this batch or pending --> journal
 *                          |
 *                          '--> merge the result with the stored row, only to see whether that works
 *
 * So the newest pending write of a key contains the earlier ones, and replaces them. If the merge function refuses a
 * value, alone or together with an earlier or stored one, the client gets an error.
 *
 * The normal form of a value is the result of merging it with itself. */
#include <assert.h>
#include <stdlib.h>

#include "base/container.h"
#include "base/map.h"
#include "base/must.h"
#include "eventual_int.h"
#include "node_int.h"
#include "storage/log.h"

enum {
    /* Limit of the merged writes in a batch. A journal batch has at most 16 MiB. It also needs room for the pending
     * writes that write.c copies from the oldest journal file (REWRITE_BYTES). */
    MERGED_BYTES = 12 << 20,
    BUSY_MS = 20,     /* suggested pause if a batch would exceed MERGED_BYTES */
    LENGTH_BYTES = 4, /* bytes of the length before each write in the journal */
    LOG_ROOM = 256,   /* bytes of a log entry that are reserved for its headers */
};

/* What the lane needs to merge a write of a namespace with a merge function. */
struct eventual_merging {
    struct eventual_function *function;
    struct eventual_write *pending; /* a reference to the pending write of the key; NULL: none */
};

/* The newest write of a key in the batch. */
struct newest {
    struct list link;
    struct bytes key; /* the beginning of the write in `running_batch.writes`: namespace and key */
    struct buf body;  /* the write, merged with earlier ones */
};

/* The merging of one batch. */
struct merge_run {
    struct node_eventual *owner;
    struct bytes in; /* the writes of the batch that are still to be read */
    uint32_t at;     /* index in `running_batch.merging` of the next write to merge */
    struct buf out;  /* the batch's new content; the merged writes are added at the end */
    /* The newest write of each key (struct newest). `batch`: in the requests that are merged already; `request`: in the
     * current one. */
    struct map batch, request;
    struct list of_batch, of_request; /* the elements of `batch`, and those of `request` */
    size_t bytes;                     /* size of all these writes in the journal */
    /* Buffers for the write that is being merged. The next write uses them again. */
    struct buf normalized; /* its value in normal form */
    struct buf stored;     /* the row of the replica */
    struct buf rest;       /* the earlier write without the puts that a later delete has removed */
    struct buf merged;     /* the earlier write merged with the new one */
    struct buf checked;    /* `merged` merged with the stored row, only as a check */
};

/* ---- The loop thread: before and after ---------------------------------------------------- */

err_t eventual_take_body(struct bytes body, struct command *command, struct eventual_row *row,
                         struct err *e)
{
    err_t rc = command_decode(COMMAND_EVENTUAL, body, command, e);
    bool row_is_valid = rc != ERR_OK || eventual_row_decode(command->value, row);
    assert(row_is_valid); /* command_decode() has checked the row */
    (void)row_is_valid;
    return rc;
}

/* Finds the merge functions and the pending writes that the lane needs: only the loop thread may look for them. */
void eventual_merge_prepare(struct node_eventual *v, struct eventual_batch *batch)
{
    struct bytes writes = buf_bytes(&batch->writes), body;
    uint8_t encoded[EVENTUAL_KEY_MAX];
    uint32_t at = 0;
    batch->merging = must_calloc(batch->merges, sizeof *batch->merging);
    while (at < batch->merges && eventual_journal_take(&writes, &body)) {
        struct command c;
        struct eventual_row row;
        err_t rc = eventual_take_body(body, &c, &row, NULL);
        assert(rc == ERR_OK); /* this store has encoded the write itself */
        (void)rc;
        if (!row.merges)
            continue;
        struct eventual_merging *m = &batch->merging[at++];
        struct bytes key = eventual_encode_key(c.namespace_id, c.key, encoded);
        struct eventual_write *w = eventual_pending_seek(v->pending, key);
        m->function = eventual_function_find(v, c.namespace_id);
        if (w != NULL && bytes_equal(w->key, key))
            m->pending = eventual_pending_hold(w);
    }
}

void eventual_merge_end(struct eventual_batch *batch)
{
    for (uint32_t i = 0; i < batch->merges; i++)
        if (batch->merging[i].pending != NULL)
            eventual_pending_release(batch->merging[i].pending);
    free(batch->merging);
    batch->merging = NULL;
    batch->merges = 0;
}

/* ---- The lane ----------------------------------------------------------------------------- */

static void newest_free(struct merge_run *r, struct newest *n)
{
    r->bytes -= LENGTH_BYTES + n->body.len;
    list_remove(&n->link);
    buf_free(&n->body);
    free(n);
}

/* Makes `body` the newest write of its key in the current request, and takes ownership of it. */
static void keep_newest(struct merge_run *r, struct bytes key, struct buf body)
{
    struct newest *n = must_calloc(1, sizeof *n);
    void *old = NULL;
    must(map_put(&r->request, key, n, &old));
    if (old != NULL)
        newest_free(r, old);
    n->key = key;
    n->body = body;
    r->bytes += LENGTH_BYTES + body.len;
    list_init(&n->link);
    list_push_back(&r->of_request, &n->link);
}

/* Called when all writes of the request are merged: adds them to the batch, where they replace earlier writes of the
 * same keys. */
static void accept_request(struct merge_run *r)
{
    while (!list_empty(&r->of_request)) {
        struct newest *n = container_of(list_pop_front(&r->of_request), struct newest, link);
        void *old = NULL;
        must(map_put(&r->batch, n->key, n, &old));
        if (old != NULL)
            newest_free(r, old);
        list_push_back(&r->of_batch, &n->link);
    }
    map_clear(&r->request);
}

static void drop_request(struct merge_run *r)
{
    while (!list_empty(&r->of_request))
        newest_free(r, container_of(r->of_request.next, struct newest, link));
    map_clear(&r->request);
}

/* Finds the newest earlier write of the key: in the current request, in the batch, or among the pending writes. */
static bool find_earlier_write(const struct merge_run *r, const struct eventual_merging *m,
                               struct bytes key, struct eventual_row *ret)
{
    const struct newest *n = map_get(&r->request, key);
    struct command c;
    if (n == NULL)
        n = map_get(&r->batch, key);
    if (n != NULL)
        return eventual_take_body(buf_bytes(&n->body), &c, ret, NULL) == ERR_OK;
    if (m->pending != NULL)
        *ret = m->pending->row;
    return m->pending != NULL;
}

/* Reads the row of this store's replica. ERR_NOT_FOUND: there is none. */
static err_t read_stored(struct merge_run *r, const struct command *c, struct eventual_row *ret,
                         struct err *e)
{
    uint64_t version;
    buf_clear(&r->stored);
    err_t rc =
        storage_get_cas(r->owner->node->store, c->namespace_id, c->key, &version, &r->stored, e);
    if (rc == ERR_OK && !eventual_row_decode(buf_bytes(&r->stored), ret))
        return err_set(e, ERR_CORRUPTION,
                       "a row of an eventual namespace is damaged: restore it from a backup");
    return rc;
}

/* ERR_TOO_LARGE: the merged row does not fit into an entry of this store's log. */
static err_t check_row_fits_log(const struct node_eventual *v, const struct command *c,
                                const struct eventual_row *row, struct err *e)
{
    size_t max = storage_entry_max(v->node->store) - LOG_ROOM;
    return c->key.len + eventual_row_size(row) <= max
               ? ERR_OK
               : err_set(e, ERR_TOO_LARGE, "the merged value does not fit an entry of the log");
}

/* Merges `earlier`, the key's earlier write, into the put in `row`. After a restart all writes in the journal are
 * pending, even if they were applied long ago. So `earlier` may have puts that are older than the key's last delete,
 * which has the stamp `deleted_at`. These puts are removed from `earlier` first, because that may be impossible after
 * the merge (eventual/merge_rows.h). */
static err_t merge_earlier_write(struct merge_run *r, struct eventual_function *f,
                                 uint64_t deleted_at, struct eventual_row *earlier,
                                 struct eventual_row *row, struct err *e)
{
    const struct eventual_row put = *row;
    err_t rc = eventual_function_apply_delete(f, deleted_at, &r->rest, earlier, e);
    return rc == ERR_OK ? eventual_function_merge(f, earlier, &put, &r->merged, row, e) : rc;
}

/* Replaces the value in `row` by its normal form, merged with the earlier writes of its key. Fails if the merge
 * function refuses the value, or the result is too large. */
static err_t merge_put(struct merge_run *r, const struct eventual_merging *m,
                       const struct command *c, struct bytes key, struct eventual_row *row,
                       struct err *e)
{
    struct eventual_row earlier, stored = { 0 }, merged;
    buf_clear(&r->normalized);
    err_t rc = eventual_function_normalize(m->function, row->value, &r->normalized, e);
    if (rc != ERR_OK)
        return err_wrap(e, rc, "the merge function refuses the value");
    row->value = buf_bytes(&r->normalized);
    rc = read_stored(r, c, &stored, e);
    bool found = rc == ERR_OK;
    if (rc == ERR_NOT_FOUND)
        rc = ERR_OK;
    if (rc == ERR_OK && find_earlier_write(r, m, key, &earlier))
        rc = merge_earlier_write(r, m->function, stored.deleted_at, &earlier, row, e);
    merged = *row;
    if (rc == ERR_OK && found) /* only a check: the leader changes the stored row */
        rc = eventual_function_merge(m->function, &stored, row, &r->checked, &merged, e);
    if (rc == ERR_OK)
        rc = check_row_fits_log(r->owner, c, &merged, e);
    return rc == ERR_OK ? ERR_OK
                        : err_wrap(e, rc, "the value cannot be merged with the one that is there");
}

/* Merges a write, and keeps the result as the newest write of its key. A delete is kept as it is. */
static err_t merge_write(struct merge_run *r, const struct eventual_merging *m, struct bytes body,
                         const struct command *c, struct eventual_row *row, struct err *e)
{
    /* the beginning of the body: namespace and key */
    struct bytes key = bytes_from(body.data, (size_t)(c->key.data + c->key.len - body.data));
    struct buf merged = { 0 };
    err_t rc = row->deleted ? ERR_OK : merge_put(r, m, c, key, row, e);
    if (rc != ERR_OK)
        return rc;
    eventual_put_body(&merged, c->namespace_id, c->key, row);
    keep_newest(r, key, merged);
    return ERR_OK;
}

/* Refuses the request with which the batch exceeds MERGED_BYTES. `is_alone`: the batch has no other request, so another
 * try would fail too. */
static err_t refuse_excess(bool is_alone, struct err *e)
{
    if (is_alone)
        return err_set(
            e, ERR_TOO_LARGE,
            "the merged values of a request have more than %d MiB: send several requests",
            MERGED_BYTES >> 20);
    return err_set(e, ERR_SERVER_IS_BUSY,
                   "too many large values are being merged: try again in %d ms", BUSY_MS);
}

/* Merges the writes of a request. If one of them is refused, none is written, and w->rc has the reason. */
static void merge_request(struct merge_run *r, struct region_write *w)
{
    size_t len_before = r->out.len;
    for (uint32_t i = 0; i < w->count; i++) {
        struct bytes body;
        struct command c;
        struct eventual_row row;
        if (!eventual_journal_take(&r->in, &body) ||
            eventual_take_body(body, &c, &row, NULL) != ERR_OK)
            abort(); /* cannot fail: this store has encoded the writes itself */
        const struct eventual_merging *m =
            row.merges ? &r->owner->running_batch.merging[r->at++] : NULL;
        if (w->rc == ERR_OK && m != NULL && env_now(r->owner->node->env) >= w->deadline)
            w->rc = err_set(&w->error, ERR_DEADLINE_EXCEEDED,
                            "merge functions are slower than the writes: nothing was done");
        if (w->rc != ERR_OK)
            continue; /* the rest of a refused request */
        if (m != NULL)
            w->rc = merge_write(r, m, body, &c, &row, &w->error);
        else
            must(eventual_journal_add(&r->out, body));
        if (w->rc == ERR_OK && r->bytes + r->out.len > MERGED_BYTES)
            w->rc = refuse_excess(len_before == 0 && list_empty(&r->of_batch), &w->error);
    }
    if (w->rc == ERR_OK) {
        accept_request(r);
        return;
    }
    if (w->rc == ERR_SERVER_IS_BUSY)
        w->backoff_ms = BUSY_MS;
    else if (w->rc == ERR_SCRIPT || w->rc == ERR_BUDGET)
        /* for a client, a value that the merge function refuses is an invalid argument */
        w->rc = ERR_INVALID_ARGUMENT;
    r->out.len = len_before;
    drop_request(r);
}

void eventual_merge_run(struct node_eventual *v)
{
    struct eventual_batch *batch = &v->running_batch;
    struct merge_run r = { .owner = v, .in = buf_bytes(&batch->writes) };
    map_init(&r.batch, v->node->node_id);
    map_init(&r.request, v->node->node_id);
    list_init(&r.of_batch);
    list_init(&r.of_request);
    list_for_each(node, &batch->waiters)
        merge_request(&r, container_of(node, struct region_write, node));
    while (!list_empty(&r.of_batch)) {
        struct newest *n = container_of(r.of_batch.next, struct newest, link);
        must(eventual_journal_add(&r.out, buf_bytes(&n->body))); /* at most MERGED_BYTES */
        newest_free(&r, n);
    }
    /* The rest of the batch belongs to no request: write.c has copied these pending writes from the oldest journal
     * file. They are merged already, so they are appended unchanged. */
    if (r.in.len > 0)
        must_append(&r.out, r.in);
    buf_free(&batch->writes);
    batch->writes = r.out;
    map_free(&r.batch);
    map_free(&r.request);
    buf_free(&r.normalized);
    buf_free(&r.stored);
    buf_free(&r.rest);
    buf_free(&r.merged);
    buf_free(&r.checked);
}
