/* Handles TxnRead: rows with their expiry and lease, and the read stamp. */
#include "read.h"

#include "serving/answer.h"
#include "base/container.h"
#include "base/hlc.h"
#include "base/must.h"
#include "base/pb.h"
#include "fields/txnpb.h"
#include "proto/txnpb.h"

enum { PAGE_BYTES = 16 << 10 };

struct page {
    struct node_txn *txn;
    struct node_call call;
    struct txn_read read;
    struct buf reply;
    struct buf charged; /* the request to forward, if a client's looks like that of a sweeper */
    bool has_ticked;
    struct arena arena; /* the request */
    alignas(16) uint8_t room[512];
};

static void page_free(struct page *p)
{
    buf_free(&p->read.next);
    buf_free(&p->reply);
    buf_free(&p->charged);
    arena_free(&p->arena);
    free(p);
}

static err_t add_row(struct txn_read *r, struct bytes key, const struct txn_row *row)
{
    struct page *p = container_of(r, struct page, read);
    if (!row->live)
        return ERR_OK;
    uint64_t ends_ms = hlc_physical(row->expires),
             now_ms = hlc_physical(r->still_at != 0   ? r->still_at
                                   : r->snapshot != 0 ? r->snapshot
                                                      : r->now);
    uint64_t ttl_ms = ends_ms > now_ms ? ends_ms - now_ms : row->expires != 0;
    struct bytes value = r->args.keys_only ? BYTES("") : row->value;
    size_t len = pb_bytes_size(PB_TXN_ROW_KEY, key.len) +
                 pb_bytes_size(PB_TXN_ROW_VALUE, value.len) +
                 pb_u64_size(PB_TXN_ROW_VERSION, row->version) +
                 pb_u64_size(PB_TXN_ROW_EXPIRES, row->expires) +
                 pb_bytes_size(PB_TXN_ROW_LEASE_KEY, row->lease.key.len) +
                 pb_u64_size(PB_TXN_ROW_LEASE_VERSION, row->lease.version) +
                 pb_u64_size(PB_TXN_ROW_TTL_MS, ttl_ms);
    /* The first row makes room for a page of such rows, so that the buffer is not copied while it grows. */
    size_t size = pb_item_size(PB_TXN_READ_RESPONSE_ROWS, len), page = size * r->args.limit;
    bool begins_page = r->live == 1 && !r->one_key && size < PAGE_BYTES;
    uint8_t *at = must_have(buf_reserve(&p->reply, !begins_page        ? size
                                                   : page < PAGE_BYTES ? page
                                                                       : PAGE_BYTES));
    p->reply.len += size;
    pb_put_head(&at, PB_TXN_READ_RESPONSE_ROWS, len);
    pb_put_bytes(&at, PB_TXN_ROW_KEY, key);
    pb_put_bytes(&at, PB_TXN_ROW_VALUE, value);
    pb_put_u64(&at, PB_TXN_ROW_VERSION, row->version);
    pb_put_u64(&at, PB_TXN_ROW_EXPIRES, row->expires);
    pb_put_bytes(&at, PB_TXN_ROW_LEASE_KEY, row->lease.key);
    pb_put_u64(&at, PB_TXN_ROW_LEASE_VERSION, row->lease.version);
    pb_put_u64(&at, PB_TXN_ROW_TTL_MS, ttl_ms);
    return ERR_OK;
}

static void read_page(struct page *p)
{
    buf_clear(&p->reply);
    node_put_status(&p->reply, PB_TXN_READ_RESPONSE_STATUS, ERR_OK, BYTES(""), /* backoff_ms */ 0);
    txn_read(p->txn, &p->read);
}

static void ticked(void *page, err_t rc)
{
    (void)rc; /* an old read stamp is still true */
    read_page(page);
}

static bool needs_tick(const struct page *p)
{
    const struct txn_read *r = &p->read;
    bool is_stale_read = r->context.stale_ms != 0 || r->context.at != 0;
    return !p->has_ticked && !is_stale_read && txn_read_stamp_is_old(r);
}

static void read_ended(struct txn_read *r, err_t rc, const struct err *e,
                       const struct region_hint *hint)
{
    struct page *p = container_of(r, struct page, read);
    uint8_t room[KEYS_LEN_MAX];
    /* A snapshot goes to the leader: another replica may have to ask that twice, or lack the history. */
    struct command asked = { .region_id = r->context.region_id,
                             .namespace_id = r->args.ns,
                             .key = region_scan_key(&r->args, room),
                             .stale_ms = r->context.stale_ms,
                             .read_at = r->snapshot == 0 ? r->context.at : 0 };
    if (rc == ERR_OK && needs_tick(p)) {
        p->has_ticked = true;
        node_txn_tick(p->txn, r->args.ns, asked.key, /* above */ 0, r->deadline, ticked, p);
        return;
    }
    if (rc == ERR_OK) {
        pb_append_u64(&p->reply, PB_TXN_READ_RESPONSE_MORE, r->next.len > 0);
        pb_append_bytes(&p->reply, PB_TXN_READ_RESPONSE_NEXT_KEY, buf_bytes(&r->next));
        pb_append_u64(&p->reply, PB_TXN_READ_RESPONSE_HLC, r->stamp);
        pb_append_u64(&p->reply, PB_TXN_READ_RESPONSE_READ_STAMP, r->stamp);
        pb_append_u64(&p->reply, PB_TXN_READ_RESPONSE_SNAPSHOT, r->snapshot);
        pb_append_u64(&p->reply, PB_TXN_READ_RESPONSE_MAX_OFFSET_MS,
                      p->txn->node->config.hlc.max_offset_ms);
        node_call_reply(&p->call, ERR_OK, &p->reply);
    } else {
        p->txn->refuse(p->txn->kv, &p->call, rc, e->msg, txn_read_backoff_ms(r, rc), hint, &asked,
                       1);
    }
    page_free(p);
}

/* True also if another node has forwarded the request of its client. */
static bool is_from_node(const struct node_call *call)
{
    const struct net_caller *caller = call->request->caller;
    return caller->store != 0 || (call->net == NULL && caller->peer->has_credentials);
}

static err_t decode(struct page *p, struct err *e)
{
    const struct config *config = &p->txn->node->config;
    struct txn_read *r = &p->read;
    const PbTxnReadRequest *q =
        PB_DECODE_REQUEST(TxnReadRequest, p->call.request->body, &p->arena, e);
    if (q == NULL)
        return e->code;
    const PbContext *c = q->context != NULL ? q->context : PB(Context);
    bool has_end = q->end_case == FLOTILLA__TXN__TXN_READ_REQUEST__END_END_KEY;
    uint32_t rows_max = config->region.scan_rows_max;
    r->one_key = q->end_case == FLOTILLA__TXN__TXN_READ_REQUEST__END__NOT_SET;
    r->snapshot = q->snapshot;
    r->context = (struct region_context){ c->region_id, c->conf_ver,
                                          c->version,   c->peer_id,
                                          c->hlc,       c->stale_ms,
                                          c->at,        .zone = p->call.request->zone };
    r->args =
        (struct storage_scan){ .ns = q->namespace_id,
                               .start = from_pb(q->key),
                               .end = has_end ? from_pb(q->end_key) : (struct bytes){ 0 },
                               .limit = q->limit != 0 && q->limit < rows_max ? q->limit : rows_max,
                               .limit_bytes = config->region.scan_bytes_max,
                               .keys_only = q->keys_only,
                               .down = q->reverse && !r->one_key };
    /* A sweeper asks whether a lease is alive. The limit, which means nothing for one key, tells that apart. */
    bool asks_for_lease = r->one_key && q->keys_only && q->limit == UINT32_MAX;
    r->context.is_charged = !asks_for_lease || !is_from_node(&p->call);
    if (asks_for_lease && r->context.is_charged) {
        must_append(&p->charged, p->call.request->body);
        pb_append_u64(&p->charged, PB_TXN_READ_REQUEST_LIMIT, 1); /* the last value counts */
        p->call.completed = &p->charged;
    }
    r->context.may_rest = !r->one_key && r->args.limit > REGION_SHORT_SCAN_ROWS;
    if (r->args.start.len > COMMAND_KEY_MAX || r->args.end.len > COMMAND_KEY_MAX)
        return err_set(e, ERR_TOO_LARGE, "a key is too long: at most %d bytes", COMMAND_KEY_MAX);
    if (r->one_key ? q->key.len == 0 : has_end && q->end_key.len == 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "a key is empty: only the start of a range may be");
    if (has_end && bytes_compare(r->args.start, r->args.end) > 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "the range ends before it starts: swap the keys");
    return ERR_OK;
}

void txn_handle_page(void *self, const struct node_call *call)
{
    struct page *p = must_malloc(sizeof *p);
    struct err e;
    *p = (struct page){
        .txn = self,
        .call = *call,
        .read = { .deadline = call->request->deadline, .row = add_row, .done = read_ended }
    };
    arena_init(&p->arena, PB_ARENA_BYTES_MAX, p->room, sizeof p->room);
    err_t rc = decode(p, &e);
    if (rc == ERR_OK) {
        if (p->read.one_key && call->net != NULL)
            net_call_expect_mean(call->net);
        read_page(p);
        return;
    }
    node_call_fail(call, rc, e.msg, /* backoff_ms */ 0);
    page_free(p);
}
