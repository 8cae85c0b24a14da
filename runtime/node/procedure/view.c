#include "view.h"

#include <assert.h>

#include "base/container.h"
#include "base/must.h"
#include "region/hold.h"
#include "txn/fetch.h"

/* The size of a draft before its run. It is small, because any number of calls may wait for a runner. */
enum { AHEAD_BYTES = 32 << 10 };

struct procedure_replica {
    uint64_t region, serial, version;
    uint64_t needed; /* its leader's read stamp at the first fetch */
    uint64_t stamp;  /* that it had applied before the first guess; 0: it is not used yet */
    struct txn_span range;
    struct bytes first; /* the key for which it was chosen */
    uint32_t rows;      /* that were guessed, and their bytes */
    size_t bytes;
};

struct request {
    struct txn_fetch fetch;
    struct procedure_view *view;
    uint8_t keys[];
};

/* Returns the key at which a load of the span begins. */
static struct bytes key_of(const struct txn_span *span, uint8_t room[KEYS_LEN_MAX])
{
    return span->down ? keys_before(span->end, room) : span->start;
}

/* NULL: the key cannot be guessed. */
static struct procedure_replica *replica_at(const struct procedure_view *v, struct bytes key)
{
    for (uint32_t i = 0; i < v->replica_count; i++)
        if (v->replicas[i].stamp != 0 && txn_span_has(&v->replicas[i].range, key))
            return &v->replicas[i];
    return NULL;
}

/* ---- On the worker ---- */

static bool guess(struct procedure_view *v, const struct txn_span *span)
{
    uint8_t room[KEYS_LEN_MAX];
    struct procedure_replica *r = replica_at(v, key_of(span, room));
    if (r == NULL)
        return false;
    v->rows.range = r->range;
    v->rows.applied = r->stamp;
    v->rows.bytes = v->rows.count = 0;
    err_t rc = procedure_rows_load(&v->rows, v->draft, span, &(struct err){ 0 });
    r->rows += v->rows.count;
    r->bytes += v->rows.bytes;
    return rc == ERR_OK;
}

static err_t check_is_open(const struct procedure_view *v, struct err *e)
{
    if (v->failure.code != ERR_OK)
        return err_set(e, ERR_UNAVAILABLE, "%s", v->failure.msg);
    struct bytes first = txn_draft_first_key(v->draft);
    if (v->guessed_home.len > 0 && first.len > 0 && !bytes_equal(first, v->guessed_home))
        return err_set(e, ERR_CALL_ELSEWHERE, "the call has another home");
    return v->is_closed ? err_set(e, ERR_CALL_ELSEWHERE, "the call has no home") : ERR_OK;
}

static err_t load(void *self, struct txn_draft *d, const struct txn_span *span, struct err *e)
{
    struct procedure_view *v = self;
    err_t rc;
    assert(d == v->draft);
    v->was_fetched = false;
    while ((rc = check_is_open(v, e)) == ERR_OK && !v->was_fetched && !guess(v, span)) {
        v->missing = *span;
        fiber_pause(v->fiber);
    }
    return rc;
}

/* A key that cannot be guessed is written unread. */
static err_t will_write(void *self, struct txn_draft *d, const struct txn_op *op, bool is_loaded,
                        struct err *e)
{
    (void)d;
    if (!is_loaded)
        guess(self, &(struct txn_span){ op->key, .is_key = true });
    return check_is_open(self, e);
}

/* The commit logs the end. */
static err_t will_end(void *self, struct bytes key, uint64_t *version, struct err *e)
{
    (void)key, (void)version;
    return check_is_open(self, e);
}

static void will_read(void *self, struct bytes key)
{
    struct procedure_view *v = self;
    if (v->wanted_count < PROCEDURE_WANTED_MAX && replica_at(v, key) == NULL)
        v->wanted[v->wanted_count++] = key;
}

/* ---- On the loop ---- */

/* True if the key can be guessed from now on, but could not before. `needed`: a read stamp of its leader, or 0. */
static bool use_replica(struct procedure_view *v, struct bytes key, uint64_t needed)
{
    struct region_info region;
    struct procedure_replica *r = v->replicas, *end = r + v->replica_count;
    uint32_t retention_s;
    if (!v->may_guess || !procedure_region_at(v->txn->node, v->ns, key, &region) || region.broken ||
        (needed == 0 && !region.leads) ||
        node_txn_check_namespace(v->txn, v->ns, &retention_s, NULL) != ERR_OK)
        return false;
    while (r < end && r->region != region.id)
        r++;
    if (r == end && v->replica_count < v->txn->limits->call.replicas) {
        must_grow(v->replicas, v->replica_cap, v->replica_count + 1);
        r = &v->replicas[v->replica_count++];
        *r = (struct procedure_replica){ .region = region.id, .needed = needed };
    } else if (r == end) {
        return false;
    }
    if (r->stamp != 0 || region.applied_hlc < r->needed ||
        txn_stamp_is_old(v->txn, region.applied_hlc, retention_s))
        return false;
    *r = (struct procedure_replica){ region.id,
                                     region.serial,
                                     region.version,
                                     .stamp = region.applied_hlc,
                                     .range = procedure_range_of(&region, v->ns, &v->rows.memory),
                                     .first = from_pb(pb_copy(&v->rows.memory, key)) };
    return true;
}

void procedure_view_wait(struct procedure_view *v)
{
    assert(v->requests > 0);
    if (--v->requests == 0)
        v->ready(v);
}

static void request_ended(struct txn_fetch *f, err_t rc)
{
    struct request *q = container_of(f, struct request, fetch);
    struct procedure_view *v = q->view;
    uint8_t room[KEYS_LEN_MAX];
    if (rc == ERR_OK)
        use_replica(v, key_of(&f->span, room), f->read_stamp);
    else
        err_set(&v->failure, rc == ERR_UNDETERMINED ? ERR_SERVER_IS_BUSY : rc, "%s", f->fan.why);
    free(q);
    procedure_view_wait(v);
}

/* `bytes_max`: of the draft, for rows that the run does not need yet; 0: it does. */
static void request(struct procedure_view *v, const struct txn_span *span, uint64_t since,
                    size_t bytes_max)
{
    struct request *q = must_malloc(sizeof *q + span->start.len + span->end.len);
    assert(v->requests > 0);
    *q = (struct request){ { .ns = v->ns,
                             .span = txn_span_copy(span, q->keys),
                             .since = since,
                             .snapshot = v->snapshot,
                             .draft = since == 0 || span->is_key ? v->draft : NULL,
                             .draft_bytes_max = bytes_max,
                             .origin = v->origin,
                             .done = request_ended },
                           v };
    v->requests++;
    txn_fetch(v->txn, &q->fetch);
}

void procedure_view_prefetch(struct procedure_view *v, struct bytes key)
{
    request(v, &(struct txn_span){ key, .is_key = true }, /* since */ 0, AHEAD_BYTES);
}

void procedure_view_reserve(struct procedure_view *v, const struct txn_span *span, uint64_t since)
{
    request(v, span, since, AHEAD_BYTES);
}

void procedure_view_serve(struct procedure_view *v)
{
    uint8_t room[KEYS_LEN_MAX];
    struct txn_span span = v->missing;
    assert(v->requests == 0);
    v->requests = 1;
    v->was_fetched = !use_replica(v, key_of(&span, room), /* needed */ 0);
    if (v->was_fetched && !span.is_key)
        span.limit = procedure_rows_size_page(&v->rows, v->draft, &span);
    if (v->was_fetched)
        request(v, &span, /* since */ 0, /* bytes_max */ 0);
    for (const struct bytes *key = v->wanted; key < v->wanted + v->wanted_count; key++)
        if ((!span.is_key || key->data != span.start.data) && !txn_draft_has(v->draft, *key) &&
            replica_at(v, *key) == NULL && !use_replica(v, *key, /* needed */ 0))
            request(v, &(struct txn_span){ *key, .is_key = true }, /* since */ 0,
                    txn_draft_call(v->draft)->room.read_bytes);
    v->wanted_count = 0;
    procedure_view_wait(v);
}

void procedure_view_begin(struct procedure_view *v, struct fiber *fiber)
{
    struct region_info now;
    v->fiber = fiber;
    for (struct procedure_replica *r = v->replicas; r < v->replicas + v->replica_count; r++)
        if (r->stamp != 0 && region_info(v->txn->node->regions, r->region, &now) == ERR_OK)
            r->stamp = now.applied_hlc;
}

bool procedure_view_is_sound(const struct procedure_view *v)
{
    struct region_info now;
    for (const struct procedure_replica *r = v->replicas; r < v->replicas + v->replica_count; r++)
        if (r->stamp != 0 && (region_info(v->txn->node->regions, r->region, &now) != ERR_OK ||
                              now.serial != r->serial || now.version != r->version))
            return false;
    return true;
}

void procedure_view_count(const struct procedure_view *v)
{
    for (const struct procedure_replica *r = v->replicas; r < v->replicas + v->replica_count; r++)
        if (r->rows > 0)
            region_hold_count(v->txn->node->regions, v->ns, r->first, v->origin->zone, r->rows,
                              r->bytes, /* commands */ 0);
}

/* A snapshot shows a value until its expiry was logged. */
void procedure_view_open(struct procedure_view *v)
{
    v->may_guess = v->may_guess && v->snapshot == 0;
    v->draft = txn_draft_new(
        (struct txn_source){ load, will_write, v->snapshot == 0 ? will_end : NULL, will_read, v });
    v->requests = 1;
    procedure_rows_init(&v->rows, v->txn, v->ns);
}

void procedure_view_close(struct procedure_view *v)
{
    assert(v->requests == 0);
    txn_draft_free(v->draft);
    procedure_rows_close(&v->rows);
    free(v->replicas);
    *v = (struct procedure_view){ 0 };
}
