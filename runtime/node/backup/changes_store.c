/* What each store does for a follower (changes.h). */
#include "changes.h"

#include "serving/answer.h"
#include "backup/change.h"
#include "backup_int.h"
#include "base/array.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/keys.h"
#include "base/must.h"
#include "fields/backuppb.h"
#include "proto/backuppb.h"
#include "region/change_log.h"
#include "txn/txn.h"

enum {
    /* These limit the changes that a read returns, and those that it looks at. */
    PAGE_BYTES = 1 << 20,
    SCAN_BYTES = 16 << 20,
};

/* ---- The survey ---- */

struct survey {
    PbChangesSurveyResponse *m;
    struct arena arena;
};

/* Neighbours in the same state become one span, so that idle regions cost no bytes. Returns NULL if `last` was
 * extended, else a new span. */
static PbChangesSpan *extend(struct survey *s, PbChangesSpan *last,
                             const struct region_changes_span *next)
{
    PbChangesSpan *span = last;
    if (last == NULL || last->state != next->state || last->since != next->since ||
        last->until != next->until || last->end_key.len == 0 ||
        !bytes_equal(from_pb(last->end_key), next->keys.start))
        span = PB_NEW(&s->arena, ChangesSpan, .start_key = pb_copy(&s->arena, next->keys.start),
                      .state = next->state, .region = next->region, .since = next->since,
                      .until = next->until);
    span->end_key = pb_copy(&s->arena, next->keys.end_unbounded ? BYTES("") : next->keys.end);
    span->recoveries = next->recoveries > span->recoveries ? next->recoveries : span->recoveries;
    return span != last ? span : NULL;
}

static void add_span(void *user, const struct region_changes_span *next)
{
    struct survey *s = user;
    PbChangesSpan *span =
        extend(s, s->m->n_spans > 0 ? s->m->spans[s->m->n_spans - 1] : NULL, next);
    if (span != NULL)
        PB_ADD(&s->arena, s->m, spans, span);
}

static void add_partial(void *user, const struct region_changes_span *next)
{
    struct survey *s = user;
    PbChangesSpan *span =
        extend(s, s->m->n_partial > 0 ? s->m->partial[s->m->n_partial - 1] : NULL, next);
    if (span != NULL)
        PB_ADD(&s->arena, s->m, partial, span);
}

void changes_survey(struct node_backups *b, uint64_t from, uint64_t to, struct buf *ret)
{
    struct node *n = b->node;
    region_change_log_keep(n->regions);
    if (to != 0 && from == to) /* a follower plans an empty span before it begins a chain */
        region_change_log_hold(n->regions, from);
    struct storage_changes_cursor cursor = storage_changes_cursor(n->store, from, to);
    struct survey s = { .m = PB(ChangesSurveyResponse, .status = PB(Status),
                                .stamp = region_hlc_certain(n->regions),
                                .wall_ms = env_wall(n->env) / MS, .log = cursor.log,
                                .position = cursor.position, .end = cursor.end,
                                .client_write = node_txn_last_client_write(b->txn)),
                        .arena.cap = SIZE_MAX };
    if (to != 0)
        region_change_log_survey(n->regions, from, to, add_span, add_partial, &s);
    PB_ENCODE(ret, s.m);
    arena_free(&s.arena);
}

void changes_handle_survey(void *user, const struct node_call *call)
{
    struct arena arena = { 0 };
    struct buf response = { 0 };
    const PbChangesPlanRequest *q =
        PB_DECODE(ChangesPlanRequest, call->request->body, &arena, NULL);
    if (q != NULL) {
        changes_survey(user, q->from, q->to, &response);
        node_call_reply(call, ERR_OK, &response);
    } else {
        node_call_fail(call, ERR_INVALID_ARGUMENT, "the request is malformed", 0);
    }
    buf_free(&response);
    arena_free(&arena);
}

/* ---- Reading ---- */

/* Settings belong to region 1, which has the lowest key. */
static bool is_wanted(const PbChangesPart *part, const struct backup_change *change)
{
    uint8_t room[4 + KEYS_LEN_MAX];
    const struct backup_row *row = &change->row;
    struct bytes key = backup_is_setting(row) ? BYTES("") : keys_encode(row->ns, row->key, room);
    size_t passed =
        array_search(i, part->n_bounds, bytes_compare(from_pb(part->bounds[i]), key) <= 0);
    return passed % 2 == 1;
}

struct read {
    struct env_job job;
    struct node_call call;
    struct storage *store;
    struct arena arena;
    const PbChangesPart *part;
    struct storage_changes_cursor cursor;
    size_t page_bytes;
    struct buf changes;
    err_t rc;
    struct err error;
};

static bool take_change(void *user, const struct backup_change *change)
{
    struct read *q = user;
    if (is_wanted(q->part, change))
        backup_change_put(&q->changes, change);
    return q->changes.len < q->page_bytes;
}

static void read_run(struct env_job *job)
{
    struct read *q = container_of(job, struct read, job);
    while (q->rc == ERR_OK && q->cursor.position < q->cursor.end &&
           q->changes.len < q->page_bytes && q->cursor.position - q->part->position < SCAN_BYTES)
        q->rc = storage_changes_read(q->store, &q->cursor, take_change, q, &q->error);
}

static void read_done(struct env_job *job)
{
    struct read *q = container_of(job, struct read, job);
    if (q->rc == ERR_OK)
        NODE_ANSWER(&q->call, ChangesReadResponse, .changes = to_pb(buf_bytes(&q->changes)),
                    .position = q->cursor.position);
    else
        node_call_fail(&q->call, q->rc, q->error.msg, 0);
    buf_free(&q->changes);
    arena_free(&q->arena);
    free(q);
}

static size_t page_bytes(const PbChangesPart *part, const struct node_call *call)
{
    size_t page = call->request->caller->response_max / 4;
    page = page < PAGE_BYTES ? page : PAGE_BYTES;
    return part->bytes_max != 0 && part->bytes_max < page ? part->bytes_max : page;
}

/* Takes over the arena, which has `part`. The lane has the priority of requests, so that it keeps up with writes. */
static void read_part(struct node_backups *b, const struct node_call *call,
                      const PbChangesPart *part, struct arena *arena)
{
    struct read *q = must_malloc(sizeof *q);
    *q = (struct read){
        .job = { .run = read_run, .done = read_done },
        .call = *call,
        .store = b->node->store,
        .arena = *arena,
        .part = part,
        .cursor = { part->log, part->position, part->end, part->from, part->to },
        .page_bytes = page_bytes(part, call),
    };
    *arena = (struct arena){ 0 };
    if (b->stopped)
        q->rc = err_set(&q->error, ERR_UNAVAILABLE, "the node is stopping");
    else if (b->changes_lane == NULL)
        q->rc = env_lane_open(b->node->env, ENV_LANE_READ, "changes", &b->changes_lane, &q->error);
    if (q->rc == ERR_OK)
        env_work(b->changes_lane, &q->job);
    else
        read_done(&q->job);
}

void changes_handle_read(void *user, const struct node_call *call)
{
    struct node_backups *b = user;
    struct arena arena = { 0 };
    const PbChangesPart *part = PB_DECODE(ChangesPart, call->request->body, &arena, NULL);
    if (part == NULL)
        node_call_fail(call, ERR_INVALID_ARGUMENT, "the request is malformed", 0);
    else if (part->store == b->node->node_id && !config_is_gateway(&b->node->config))
        read_part(b, call, part, &arena);
    else
        backup_forward_read(call, part->store, PB_CHANGES_PART_BYTES_MAX, page_bytes(part, call));
    arena_free(&arena);
}
