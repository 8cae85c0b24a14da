/* What each store does for a follower (changes.h). */
#include "changes.h"

#include "answer.h"
#include "backup/change.h"
#include "backup_int.h"
#include "base/array.h"
#include "base/duration.h"
#include "base/keys.h"
#include "base/must.h"
#include "kv/forward.h"
#include "proto/backuppb.h"
#include "region/change_log.h"

enum {
    /* A read runs on the loop. So these limit the changes that it returns, and those that it looks at. */
    PAGE_BYTES = 1 << 20,
    SCAN_BYTES = 4 << 20,
};

/* ---- The survey ---- */

struct survey {
    PbChangesSurveyResponse *m;
    struct arena arena;
};

/* Neighbours in the same state become one span, so that idle regions cost no bytes. */
static void add_span(void *user, const struct region_changes_span *region)
{
    struct survey *s = user;
    PbChangesSpan *span = s->m->n_spans > 0 ? s->m->spans[s->m->n_spans - 1] : NULL;
    if (span == NULL || span->state != region->state ||
        !bytes_equal(from_pb(span->end_key), region->keys.start)) {
        span = PB_NEW(&s->arena, ChangesSpan, .start_key = to_pb(region->keys.start),
                      .state = region->state, .region = region->region);
        PB_ADD(&s->arena, s->m, spans, span);
    }
    span->end_key = to_pb(region->keys.end_unbounded ? BYTES("") : region->keys.end);
    span->recoveries =
        region->recoveries > span->recoveries ? region->recoveries : span->recoveries;
}

void changes_survey(struct node_backups *b, uint64_t from, uint64_t to, struct buf *ret)
{
    struct node *n = b->node;
    uint64_t bytes_max = n->config.backup.buffer_bytes;
    region_change_log_keep(n->regions, bytes_max != 0 ? bytes_max : n->config.memory_bytes / 4);
    struct region_changes_cursor cursor = region_change_log_cursor(n->regions, from);
    struct survey s = { .m = PB(ChangesSurveyResponse, .status = PB(Status),
                                .stamp = region_hlc_certain(n->regions),
                                .wall_ms = env_wall(n->env) / MS, .log = cursor.log,
                                .position = cursor.position, .end = cursor.end) };
    if (to != 0)
        region_change_log_survey(n->regions, from, to, add_span, &s);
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
    if (change->stamp <= part->from || change->stamp > part->to)
        return false;
    struct bytes key = backup_is_setting(row) ? BYTES("") : keys_encode(row->ns, row->key, room);
    size_t passed =
        array_search(i, part->n_bounds, bytes_compare(from_pb(part->bounds[i]), key) <= 0);
    return passed % 2 == 1;
}

static void read_part(struct node *n, const struct node_call *call, const PbChangesPart *part)
{
    struct region_changes_cursor cursor = { part->log, part->position, part->end };
    struct buf changes = { 0 };
    struct bytes in = { 0 };
    struct backup_change change;
    size_t page = call->request->caller->response_max / 4;
    page = page < PAGE_BYTES ? page : PAGE_BYTES;
    page = part->bytes_max != 0 && part->bytes_max < page ? part->bytes_max : page;
    bool is_kept = true;
    while (is_kept && cursor.position < cursor.end && changes.len < page &&
           cursor.position - part->position < SCAN_BYTES) {
        is_kept = in.len > 0 || region_change_log_read(n->regions, &cursor, &in);
        struct bytes before = in;
        is_kept = is_kept && backup_change_take(&in, &change);
        cursor.position += before.len - in.len;
        if (is_kept && is_wanted(part, &change))
            must_append(&changes, bytes_from(before.data, before.len - in.len));
    }
    if (is_kept)
        NODE_ANSWER(call, ChangesReadResponse, .changes = to_pb(buf_bytes(&changes)),
                    .position = cursor.position);
    else
        node_call_fail(call, ERR_NOT_FOUND, "the store does not have these changes any more", 0);
    buf_free(&changes);
}

void changes_handle_read(void *user, const struct node_call *call)
{
    struct node *n = ((struct node_backups *)user)->node;
    struct arena arena = { 0 };
    const PbChangesPart *part = PB_DECODE(ChangesPart, call->request->body, &arena, NULL);
    if (part == NULL)
        node_call_fail(call, ERR_INVALID_ARGUMENT, "the request is malformed", 0);
    else if (part->store == n->node_id && !config_is_gateway(&n->config))
        read_part(n, call, part);
    else if (!node_forward(call, &(struct region_hint){ .leader_store = part->store },
                           /* client_follows */ false))
        node_call_fail(call, ERR_UNAVAILABLE, "this node cannot reach the store", 0);
    arena_free(&arena);
}
