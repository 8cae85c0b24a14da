#include "region_apps.h"

#include "serving/answer.h"
#include "apps.h"
#include "base/container.h"
#include "base/must.h"
#include "call.h"
#include "rows.h"
#include "storage/apps.h"
#include "txn/read.h"

/* ---- The leader of a region ---- */

struct served {
    struct node_apps *apps;
    struct node *node;
    struct node_call call;
    struct arena arena;
    const PbRegionAppRequest *request;
    struct procedure_replica_id {
        uint64_t region, version, serial;
    } replica; /* its range and its rows belong together while this stays the same */
    struct region_barrier barrier;
    struct env_job job;
    uint64_t since;
    bool has_found_none; /* in an earlier read */
    struct buf app;
    struct command command;
    struct buf body;
    struct bytes body_bytes;
    struct region_write write;
    struct err error;
};

static void served_free(struct served *s)
{
    buf_free(&s->app);
    buf_free(&s->body);
    arena_free(&s->arena);
    free(s);
}

static void refuse(struct served *s, err_t rc, const char *why)
{
    node_call_fail(&s->call, rc, why, txn_backoff_ms(rc));
    served_free(s);
}

/* {0}: this store has none. */
static struct procedure_replica_id find_replica(const struct served *s, struct region_info *ret)
{
    return procedure_region_at(s->node, s->request->namespace_id, from_pb(s->request->key), ret)
               ? (struct procedure_replica_id){ ret->id, ret->version, ret->serial }
               : (struct procedure_replica_id){ 0 };
}

/* In the lane. */
static void read_rows(struct env_job *job)
{
    struct served *s = container_of(job, struct served, job);
    const PbRegionAppRequest *q = s->request;
    struct storage *store = s->node->store;
    enum storage_app_kind kind = q->of_libraries ? STORAGE_APP_LIBRARIES : STORAGE_APP_PROCEDURES;
    if (storage_app_since(store, s->replica.region, q->namespace_id, kind, &s->since, &s->error) ==
            ERR_OK &&
        q->wants_app && s->since > q->known)
        (void)!storage_app_read(store, s->replica.region, q->namespace_id, kind, &s->app,
                                &s->error);
}

static void read_revision(struct served *s)
{
    if (node_apps_work(s->apps, &s->job, &s->error) != ERR_OK)
        refuse(s, s->error.code, s->error.msg);
}

static void written(struct region_write *w)
{
    struct served *s = container_of(w, struct served, write);
    if (w->rc == ERR_OK)
        read_revision(s);
    else
        refuse(s, w->rc, w->error.msg);
}

/* A full disk takes it too, because a faulty app may be what fills the disk. */
static void propose(struct served *s)
{
    const PbRegionAppRequest *q = s->request;
    s->command =
        (struct command){ .kind = COMMAND_APP,
                          .namespace_id = q->namespace_id,
                          .key = from_pb(q->key),
                          .value = q->of_libraries
                                       ? from_pb(q->given)
                                       : node_apps_encoded(s->apps, q->namespace_id, q->at_least) };
    if (q->of_libraries && q->given.len == 0) { /* the same request would fail again */
        refuse(s, ERR_FAILED_PRECONDITION, "it needs a copy of the libraries");
        return;
    }
    if (s->command.value.len == 0 || s->body.len > 0) {
        refuse(s, ERR_SERVER_IS_BUSY, "its leader has not fetched the revision from the PD leader");
        return;
    }
    must(command_encode(&s->command, &s->body));
    s->body_bytes = buf_bytes(&s->body);
    if (command_decode(COMMAND_APP, s->body_bytes, &s->command, &s->error) != ERR_OK) {
        refuse(s, s->error.code, s->error.msg);
        return;
    }
    s->write = (struct region_write){ .commands = &s->command,
                                      .bodies = &s->body_bytes,
                                      .count = 1,
                                      .deadline = s->call.request->deadline,
                                      .write_class = WRITE_UPKEEP,
                                      .done = written };
    region_propose(s->node->regions, &s->write);
}

static void barrier_ended(struct region_barrier *b)
{
    struct served *s = container_of(b, struct served, barrier);
    if (b->rc == ERR_OK)
        read_revision(s);
    else
        refuse(s, b->rc, b->error.msg);
}

static void read_after_barrier(struct served *s)
{
    s->barrier = (struct region_barrier){ .region_id = s->replica.region,
                                          .deadline = s->call.request->deadline,
                                          .done = barrier_ended };
    region_barrier(s->node->regions, &s->barrier);
}

static void rows_read(struct env_job *job)
{
    struct served *s = container_of(job, struct served, job);
    struct region_info region;
    struct procedure_replica_id now = find_replica(s, &region);
    if (s->error.code != ERR_OK) {
        refuse(s, s->error.code, s->error.msg);
    } else if (memcmp(&now, &s->replica, sizeof now) != 0) {
        refuse(s, ERR_EPOCH_NOT_MATCH, "the region has changed");
    } else if (s->since < s->request->at_least) {
        propose(s);
    } else if (s->since == 0 && !s->has_found_none) {
        /* A split or merge removes the row before the loop learns of the new range. After a barrier it has. */
        s->has_found_none = true;
        read_after_barrier(s);
    } else {
        struct bytes end = procedure_range_of(&region, s->request->namespace_id, &s->arena).end;
        NODE_ANSWER(&s->call, RegionAppResponse, .since = s->since, .next_key = to_pb(end),
                    .app = to_pb(buf_bytes(&s->app)));
        served_free(s);
    }
}

void region_apps_handle(struct node_apps *apps, struct node_txn *t, const struct node_call *call)
{
    struct served *s = must_malloc(sizeof *s);
    struct region_info region;
    *s = (struct served){
        .apps = apps, .node = t->node, .call = *call, .job = { .run = read_rows, .done = rows_read }
    };
    const PbRegionAppRequest *q = s->request =
        PB_DECODE(RegionAppRequest, call->request->body, &s->arena, NULL);
    if (q == NULL || q->key.len > COMMAND_KEY_MAX) {
        refuse(s, ERR_INVALID_ARGUMENT, "the request is malformed");
    } else if (node_pd_client_is_dropped(t->node->pd_client, q->namespace_id)) {
        refuse(s, ERR_NOT_FOUND, "the namespace was dropped");
    } else if ((s->replica = find_replica(s, &region)).region == 0) {
        refuse(s, ERR_REGION_NOT_FOUND, "its last known leader has no replica of it");
    } else if (q->at_least != 0) {
        read_revision(s);
    } else {
        read_after_barrier(s);
    }
}

/* ---- Pieces ---- */

static bool piece_has(const struct region_apps_piece *p, struct bytes key)
{
    return bytes_compare(key, buf_bytes(&p->rest)) >= 0 &&
           (p->end.len == 0 || bytes_compare(key, buf_bytes(&p->end)) < 0);
}

/* Adds the whole range of the key's region, so that further keys find it. Without a route, the rest of the span. */
static void add_piece(struct region_apps_question *q, struct bytes key, const struct txn_span *span)
{
    struct kv_route route;
    must_grow(q->pieces, q->cap, q->count + 1);
    struct region_apps_piece *p = &q->pieces[q->count++];
    *p = (struct region_apps_piece){ 0 };
    if (node_routes_find_row(q->txn->node, q->ns, key, &route) &&
        storage_range_has(
            &(struct storage_range){ route.start, route.end, .end_unbounded = route.end.len == 0 },
            q->ns, key)) {
        must_append(&p->rest, procedure_boundary_in(route.start, q->ns));
        must_append(&p->end, procedure_boundary_in(route.end, q->ns));
        return;
    }
    must_append(&p->rest, key);
    must_append(&p->end, span->is_key ? key : span->end);
    if (span->is_key)
        must_append(&p->end, bytes_from("", 1));
}

void region_apps_add(struct region_apps_question *q, const struct txn_span *span)
{
    uint32_t earlier = q->count;
    struct bytes key = span->start;
    do {
        uint32_t i = 0;
        while (i < earlier && !piece_has(&q->pieces[i], key))
            i++;
        if (i == earlier) {
            i = q->count;
            add_piece(q, key, span);
        }
        key = buf_bytes(&q->pieces[i].end);
    } while (!span->is_key && key.len > 0 &&
             (span->end.data == NULL || bytes_compare(key, span->end) < 0));
    q->left = q->count;
}

static void piece_free(struct region_apps_piece *p)
{
    buf_free(&p->rest);
    buf_free(&p->end);
}

void region_apps_free(struct region_apps_question *q)
{
    for (uint32_t i = 0; i < q->count; i++)
        piece_free(&q->pieces[i]);
    free(q->pieces);
    buf_free(&q->newest_at);
    buf_free(&q->app);
    *q = (struct region_apps_question){ 0 };
}

void region_apps_spread(struct region_apps_question *q, uint32_t ns, uint64_t at_least)
{
    const struct region_apps_question next = { q->txn, ns, at_least,
                                               .of_libraries = q->of_libraries, .done = q->done };
    region_apps_free(q);
    *q = next;
    if (at_least != 0)
        region_apps_add(q, &(struct txn_span){ .start = BYTES("") });
}

unsigned region_apps_behind(const struct region_apps_question *q, uint64_t *ids, unsigned max)
{
    struct kv_route route;
    unsigned count = 0;
    for (uint32_t i = 0; i < q->count && count < max; i++)
        if (node_routes_find_row(q->txn->node, q->ns, buf_bytes(&q->pieces[i].rest), &route))
            ids[count++] = route.region_id;
    return count;
}

/* ---- Asking ---- */

enum { PIECES_AT_ONCE = 256, GIVEN_BYTES_AT_ONCE = 1 << 20 };

static struct region_apps_piece *piece_of(struct fan_out *fan, uint32_t item)
{
    struct region_apps_question *q = container_of(fan, struct region_apps_question, fan);
    return &q->pieces[q->first + item];
}

static bool find_route(struct fan_out *fan, uint32_t item, struct kv_route *ret)
{
    return node_routes_find_row(fan->node, fan->ns, buf_bytes(&piece_of(fan, item)->rest), ret);
}

static void encode_request(const struct fan_out_part *part, struct buf *body)
{
    const struct region_apps_question *q =
        container_of(part->owner, struct region_apps_question, fan);
    PB_ENCODE(body, PB(RegionAppRequest, .namespace_id = q->ns,
                       .key = to_pb(buf_bytes(&piece_of(part->owner, part->items[0])->rest)),
                       .at_least = q->at_least, .wants_app = q->wants_app, .known = q->known,
                       .of_libraries = q->of_libraries, .given = to_pb(q->given)));
}

static void take_answer(struct region_apps_question *q, const PbRegionAppResponse *m,
                        struct bytes key)
{
    q->some_have_none = q->some_have_none || m->since == 0;
    if (m->since <= q->newest)
        return;
    q->newest = m->since;
    buf_clear(&q->newest_at);
    must_append(&q->newest_at, key);
    buf_clear(&q->app);
    must_append(&q->app, from_pb(m->app));
}

/* The response is true from the key of the request up to `next_key`. Other pieces of the part may begin there too. */
static void decode_response(const struct fan_out_part *part, struct bytes response)
{
    struct region_apps_question *q = container_of(part->owner, struct region_apps_question, fan);
    struct arena arena = { 0 };
    const PbRegionAppResponse *m = PB_DECODE(RegionAppResponse, response, &arena, NULL);
    bool is_valid = m != NULL && m->next_key.len <= COMMAND_KEY_MAX && m->since >= q->at_least;
    struct bytes asked = buf_bytes(&piece_of(&q->fan, part->items[0])->rest);
    fan_out_record(part, ERR_UNAVAILABLE);
    if (is_valid)
        take_answer(q, m, asked);
    for (uint32_t i = part->count;
         is_valid && i-- > 0;) { /* the first one, which has `asked`, comes last */
        struct region_apps_piece *p = piece_of(&q->fan, part->items[i]);
        struct bytes next = from_pb(m->next_key), rest = buf_bytes(&p->rest);
        if (bytes_compare(rest, asked) < 0 || (next.len > 0 && bytes_compare(rest, next) >= 0))
            continue;
        if (next.len > 0 && piece_has(p, next)) {
            buf_clear(&p->rest);
            must_append(&p->rest, next);
        } else {
            fan_out_settle(&q->fan, part->items[i]);
            q->left--;
        }
    }
    arena_free(&arena);
}

static void ask_next(struct region_apps_question *q);

/* The pieces without an answer gather before `first`. */
static void some_ended(struct fan_out *fan)
{
    struct region_apps_question *q = container_of(fan, struct region_apps_question, fan);
    struct region_apps_piece *at = q->pieces + q->first, *kept = at, *end = q->pieces + q->count;
    for (uint32_t i = 0; i < fan->count; i++, at++)
        if (fan_out_outcome(fan, i) == ERR_OK)
            piece_free(at);
        else
            *kept++ = *at;
    memmove(kept, at, (size_t)(end - at) * sizeof *at);
    q->count -= (uint32_t)(at - kept);
    q->first = (uint32_t)(kept - q->pieces);
    fan_out_free(fan);
    ask_next(q);
}

static void ask_next(struct region_apps_question *q)
{
    static const struct fan_out_ops ops = { .method = NET_REGION_APP,
                                            .is_eager = true,
                                            .find_route = find_route,
                                            .encode_request = encode_request,
                                            .decode_response = decode_response,
                                            .gives_up = fan_out_has_tried_enough,
                                            .ended = some_ended };
    uint32_t count = q->count - q->first, max = PIECES_AT_ONCE;
    if (q->given.len > GIVEN_BYTES_AT_ONCE / PIECES_AT_ONCE)
        max = 1 + (uint32_t)(GIVEN_BYTES_AT_ONCE / q->given.len);
    if (count == 0) {
        q->done(q);
        return;
    }
    q->fan = (struct fan_out){ .ops = &ops, .ns = q->ns, .count = count < max ? count : max };
    q->fan.deadline = q->origin != NULL ? q->origin->deadline : 0;
    txn_fan_out(q->txn, &q->fan, q->origin);
}

void region_apps_ask(struct region_apps_question *q)
{
    q->first = 0;
    ask_next(q);
}
