#include "fetch.h"

#include "serving/answer.h"
#include "base/container.h"
#include "base/must.h"
#include "base/pb.h"
#include "fields/txnpb.h"
#include "proto/txnpb.h"
#include "read.h"
#include "reserve.h"

/* ---- The leader --------------------------------------------------------------------------- */

struct served {
    struct node_txn *txn;
    struct node_call call;
    struct arena arena;
    const PbTxnFetchRequest *request;
    struct txn_pause pause;
    struct txn_read read;
    struct buf reply, row;
    bool has_ticked;
};

static void served_end(struct served *s, err_t rc, const char *why)
{
    if (rc == ERR_OK)
        node_call_reply(&s->call, rc, &s->reply);
    else
        node_call_fail(&s->call, rc, why, txn_backoff_ms(rc));
    buf_free(&s->read.next);
    buf_free(&s->reply);
    buf_free(&s->row);
    arena_free(&s->arena);
    free(s);
}

static err_t add_row(struct txn_read *r, struct bytes key, const struct txn_row *row)
{
    struct served *s = container_of(r, struct served, read);
    if (!row->live && (!r->one_key || row->version == 0))
        return ERR_OK;
    buf_clear(&s->row);
    txn_row_encode(row, &s->row);
    const PbTxnRow *m =
        PB(TxnRow, .key = to_pb(key), .value = to_pb(buf_bytes(&s->row)), .version = row->version);
    pb_append_head(&s->reply, PB_TXN_FETCH_RESPONSE_ROWS,
                   protobuf_c_message_get_packed_size(&m->base));
    PB_ENCODE(&s->reply, m);
    return ERR_OK;
}

static void begin_reply(struct served *s)
{
    buf_clear(&s->reply);
    node_put_status(&s->reply, PB_TXN_FETCH_RESPONSE_STATUS, ERR_OK, BYTES(""), /* backoff_ms */ 0);
}

static void read_rows(void *served, err_t rc)
{
    struct served *s = served;
    (void)rc; /* of a tick, without which the call only has a conflict */
    begin_reply(s);
    txn_read(s->txn, &s->read);
}

static void tick_and_read(struct served *s)
{
    uint8_t room[KEYS_LEN_MAX];
    s->has_ticked = true;
    node_txn_tick(s->txn, s->read.args.ns, region_scan_key(&s->read.args, room), /* above */ 0,
                  s->read.deadline, read_rows, s);
}

static void rows_read(struct txn_read *r, err_t rc, const struct err *e,
                      const struct region_hint *hint)
{
    struct served *s = container_of(r, struct served, read);
    (void)hint;
    if (rc == ERR_OK && !s->has_ticked && txn_read_stamp_is_old(r)) {
        tick_and_read(s);
        return;
    }
    pb_append_bytes(&s->reply, PB_TXN_FETCH_RESPONSE_NEXT_KEY, buf_bytes(&r->next));
    pb_append_u64(&s->reply, PB_TXN_FETCH_RESPONSE_READ_STAMP, r->stamp);
    served_end(s, rc, e->msg);
}

/* The tick passes the log, so the read sees the writes that were proposed before the reservation. */
static void reserve(struct txn_pause *pause)
{
    struct served *s = container_of(pause, struct served, pause);
    const struct storage_scan *args = &s->read.args;
    struct txn_span span = { args->start, args->end, .is_key = s->read.one_key };
    struct txn_reserver by = { args->ns, .since = s->request->since };
    struct err e;
    txn_release_expired(s->txn);
    txn_reserve(s->txn, by, &span);
    if (txn_is_first(s->txn, by, &span))
        tick_and_read(s);
    else if (txn_pause(s->txn, pause, s->read.deadline, &e) != ERR_OK)
        served_end(s, e.code, e.msg);
}

void txn_handle_fetch(void *self, const struct node_call *call)
{
    struct served *s = must_malloc(sizeof *s);
    *s = (struct served){ .txn = self,
                          .call = *call,
                          .pause = { .resume = reserve, .awaits_release = true } };
    const struct config *config = &s->txn->node->config;
    const PbTxnFetchRequest *q = s->request =
        PB_DECODE(TxnFetchRequest, call->request->body, &s->arena, NULL);
    if (q == NULL || q->key.len > COMMAND_KEY_MAX || q->end_key.len > COMMAND_KEY_MAX ||
        (q->one_key && q->reverse)) {
        served_end(s, ERR_INVALID_ARGUMENT, "the range is malformed");
        return;
    }
    uint32_t rows_max = config->region.scan_rows_max;
    s->read = (struct txn_read){
        .args = { .ns = q->namespace_id,
                  .start = from_pb(q->key),
                  .end = q->end_key.len > 0 ? from_pb(q->end_key) : (struct bytes){ 0 },
                  .limit = q->limit != 0 && q->limit < rows_max ? q->limit : rows_max,
                  .limit_bytes = config->region.scan_bytes_max,
                  .down = q->reverse },
        .context.zone = call->request->zone,
        .one_key = q->one_key,
        .snapshot = q->snapshot,
        .keeps_overdue = q->keeps_overdue,
        .needs_expiry = true,
        .waits_for_room = true,
        .deadline = call->request->deadline,
        .row = add_row,
        .done = rows_read
    };
    if (q->release || q->renew) {
        (q->release ? txn_release : txn_renew)(
            s->txn, (struct txn_reserver){ q->namespace_id, .since = q->since });
        begin_reply(s);
        served_end(s, ERR_OK, NULL);
    } else if (q->since != 0) {
        reserve(&s->pause);
    } else {
        read_rows(s, ERR_OK);
    }
}

/* ---- The caller --------------------------------------------------------------------------- */

static bool find_route(struct fan_out *fan, uint32_t item, struct kv_route *ret)
{
    const struct txn_span *span = &container_of(fan, struct txn_fetch, fan)->span;
    uint8_t room[KEYS_LEN_MAX];
    (void)item;
    return node_routes_find_row(fan->node, fan->ns,
                                span->down ? keys_before(span->end, room) : span->start, ret);
}

static void encode_request(const struct fan_out_part *part, struct buf *body)
{
    const struct txn_fetch *f = container_of(part->owner, struct txn_fetch, fan);
    const struct txn_span *span = &f->span;
    PB_ENCODE(body, PB(TxnFetchRequest, .namespace_id = f->ns, .key = to_pb(span->start),
                       .end_key = to_pb(span->end), .one_key = span->is_key, .limit = span->limit,
                       .reverse = span->down, .since = f->since, .snapshot = f->snapshot,
                       .keeps_overdue = true, .renew = f->kind == TXN_FETCH_RENEW,
                       .release = f->kind == TXN_FETCH_RELEASE));
}

static bool take_page(struct txn_fetch *f, const PbTxnFetchResponse *m)
{
    struct txn_row row = { 0 };
    struct txn_span covered = f->span;
    if (m->next_key.len > 0 && !covered.is_key)
        *(covered.down ? &covered.start : &covered.end) = from_pb(m->next_key);
    if (covered.end.data != NULL && bytes_compare(covered.start, covered.end) > 0)
        return false;
    for (size_t i = 0; i < m->n_rows; i++) {
        struct bytes key = from_pb(m->rows[i]->key);
        if (!txn_span_has(&covered, key) ||
            !txn_row_decode(m->rows[i]->version, from_pb(m->rows[i]->value), &row) ||
            row.lock.attempt != 0)
            return false;
        txn_draft_add(f->draft, key, &row, covered.is_key, m->read_stamp);
    }
    if (covered.is_key)
        txn_draft_add(f->draft, covered.start, &row, /* is_whole */ true, m->read_stamp);
    else
        txn_draft_cover(f->draft, covered.start, covered.end, m->read_stamp);
    return true;
}

static void decode_response(const struct fan_out_part *part, struct bytes response)
{
    struct txn_fetch *f = container_of(part->owner, struct txn_fetch, fan);
    struct arena arena = { 0 };
    const PbTxnFetchResponse *m = PB_DECODE(TxnFetchResponse, response, &arena, NULL);
    bool drops =
        f->draft == NULL ||
        (f->draft_bytes_max != 0 && txn_draft_bytes(f->draft) + response.len > f->draft_bytes_max);
    bool is_valid = m != NULL && m->next_key.len <= COMMAND_KEY_MAX && (drops || take_page(f, m));
    if (is_valid) { /* so that the call's next time is not before the changes of these rows */
        f->read_stamp = m->read_stamp;
        (void)!region_hlc_observe(f->fan.node->regions, f->snapshot == 0 ? m->read_stamp : 0,
                                  &(struct err){ 0 });
    }
    fan_out_record(part, is_valid ? ERR_OK : ERR_CORRUPTION);
    arena_free(&arena);
}

static void ended(struct fan_out *fan)
{
    struct txn_fetch *f = container_of(fan, struct txn_fetch, fan);
    err_t rc = fan_out_outcome(fan, 0);
    fan_out_free(fan);
    f->done(f, rc);
}

void txn_fetch(struct node_txn *t, struct txn_fetch *f)
{
    static const struct fan_out_ops ops = { .method = NET_TXN_FETCH,
                                            .is_eager = true,
                                            .find_route = find_route,
                                            .encode_request = encode_request,
                                            .decode_response = decode_response,
                                            .gives_up = fan_out_has_tried_enough,
                                            .ended = ended };
    f->fan = (struct fan_out){ .ops = &ops, .ns = f->ns, .count = 1 };
    f->fan.deadline = f->origin != NULL ? f->origin->deadline : 0;
    txn_fan_out(t, &f->fan, f->origin);
}
