/* Handles History: walks from a key's present row back through those that it has replaced.
 *
 *   cursor   committed u64 | ordinal u64        of the last row that was listed; they name the one before it */
#include "read.h"

#include "serving/answer.h"
#include "base/codec.h"
#include "base/container.h"
#include "base/must.h"
#include "base/pb.h"
#include "fields/txnpb.h"
#include "proto/txnpb.h"
#include "storage/history.h"

enum { CURSOR_BYTES = 16 };

struct listing {
    struct node_txn *txn;
    struct node_call call;
    struct arena arena;
    const PbHistoryRequest *request;
    struct txn_read read;
    uint32_t limit;
    size_t bytes_max;
    uint64_t floor; /* rises to the oldest row if the history has a gap */
    bool more;
    uint8_t cursor[CURSOR_BYTES];
    struct buf reply;
};

/* A touch is no change. But if the list ends at one, it stands for the put before it. */
static void add_change(struct listing *l, const struct txn_row *row)
{
    static const uint32_t kinds[] = { [TXN_CHANGE_PUT] = WATCH_EVENT_PUT,
                                      [TXN_CHANGE_DELETE] = WATCH_EVENT_DELETE,
                                      [TXN_CHANGE_EXPIRE] = WATCH_EVENT_EXPIRE };
    const PbWatchEvent *m =
        PB(WatchEvent, .kind = kinds[txn_change_of(row)], .version = row->version,
           .value = to_pb(l->request->keys_only ? BYTES("") : row->value),
           .stamp = row->touched ? row->changed : txn_row_since(row));
    pb_append_head(&l->reply, PB_HISTORY_RESPONSE_CHANGES,
                   protobuf_c_message_get_packed_size(&m->base));
    PB_ENCODE(&l->reply, m);
}

/* Lists `row` and the rows before it. A touch is no change, and is listed only if the list ends with it: then it gives
 * the value. A gap in the history also ends the list, so each row's predecessor is read before the page may end. */
static err_t walk(struct listing *l, struct storage_history *h, struct bytes key,
                  struct txn_row row)
{
    size_t bytes = 0;
    for (uint32_t rows = 0; !l->more;) {
        const struct txn_row newer = row; /* the next seek frees its value */
        size_t listed = l->reply.len;
        bool is_last = txn_row_since(&row) <= l->floor;
        if (!is_last || row.live)
            add_change(l, &row);
        err_t rc = is_last ? ERR_OK : storage_history_before(h, l->read.args.ns, key, &row);
        if (rc == ERR_SNAPSHOT_EXPIRED)
            l->floor = txn_row_since(&newer);
        if (is_last || rc != ERR_OK)
            return rc == ERR_SNAPSHOT_EXPIRED ? ERR_OK : rc;
        if (newer.touched)
            l->reply.len = listed;
        bytes += newer.value.len;
        l->more = newer.ordinal != 0 && (++rows >= l->limit || bytes >= l->bytes_max);
        store_u64(l->cursor, newer.committed);
        store_u64(l->cursor + sizeof newer.committed, newer.ordinal);
    }
    return ERR_OK;
}

/* In the READ lane. */
static err_t list_changes(struct txn_read *r, struct bytes key, const struct txn_row *present)
{
    struct listing *l = container_of(r, struct listing, read);
    struct bytes cursor = from_pb(l->request->cursor);
    struct txn_row row = *present;
    bool continues = take_u64(&cursor, &row.committed) && take_u64(&cursor, &row.ordinal);
    struct storage_history *h = storage_history_open(l->txn->node->store);
    err_t rc = continues ? storage_history_before(h, r->args.ns, key, &row) : ERR_OK;
    r->has_gap = rc == ERR_SNAPSHOT_EXPIRED; /* the replica of the last page had more history */
    if (rc == ERR_OK)
        rc = walk(l, h, key, row);
    storage_history_close(h);
    return r->has_gap ? ERR_OK : rc;
}

static void listing_free(struct listing *l)
{
    buf_free(&l->read.next);
    buf_free(&l->reply);
    arena_free(&l->arena);
    free(l);
}

static void read_ended(struct txn_read *r, err_t rc, const struct err *e,
                       const struct region_hint *hint)
{
    struct listing *l = container_of(r, struct listing, read);
    struct command asked = { .region_id = r->context.region_id,
                             .namespace_id = r->args.ns,
                             .key = r->args.start };
    uint64_t floor =
        txn_history_floor(l->txn, r->args.ns); /* a tombstone may have gone meanwhile */
    if (floor > l->floor && floor != UINT64_MAX)
        l->floor = floor;
    if (rc == ERR_OK) {
        pb_append_bytes(&l->reply, PB_HISTORY_RESPONSE_CURSOR,
                        bytes_from(l->cursor, l->more ? sizeof l->cursor : 0));
        pb_append_u64(&l->reply, PB_HISTORY_RESPONSE_SINCE, l->more ? 0 : l->floor);
        node_call_reply(&l->call, ERR_OK, &l->reply);
    } else {
        l->txn->refuse(l->txn->kv, &l->call, rc, e->msg, txn_backoff_ms(rc), hint, &asked, 1);
    }
    listing_free(l);
}

static err_t decode(struct listing *l, struct err *e)
{
    const struct config *config = &l->txn->node->config;
    const PbHistoryRequest *q = l->request =
        PB_DECODE_REQUEST(HistoryRequest, l->call.request->body, &l->arena, e);
    if (q == NULL)
        return e->code;
    if (q->key.len > COMMAND_KEY_MAX)
        return err_set(e, ERR_TOO_LARGE, "the key is too long: at most %d bytes", COMMAND_KEY_MAX);
    if (q->key.len == 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "the key is empty");
    if (q->cursor.len != 0 && q->cursor.len != CURSOR_BYTES)
        return err_set(e, ERR_INVALID_ARGUMENT, "the cursor is not one that a page has returned");
    const PbContext *c = q->context != NULL ? q->context : PB(Context);
    uint32_t rows_max = config->region.scan_rows_max;
    l->limit = q->limit != 0 && q->limit < rows_max ? q->limit : rows_max;
    l->bytes_max = config->region.scan_bytes_max;
    l->floor = txn_history_floor(l->txn, q->namespace_id);
    l->read.context =
        (struct region_context){ c->region_id, c->conf_ver, c->version,
                                 c->peer_id,   c->hlc,      .zone = l->call.request->zone };
    l->read.context.is_charged = true;
    l->read.args = (struct storage_scan){ .ns = q->namespace_id, .start = from_pb(q->key) };
    return node_txn_check_snapshot(l->txn, q->namespace_id,
                                   q->cursor.len > 0 ? load_u64(q->cursor.data) : UINT64_MAX, e);
}

void txn_handle_history(void *self, const struct node_call *call)
{
    struct listing *l = must_malloc(sizeof *l);
    struct err e;
    *l = (struct listing){ .txn = self,
                           .call = *call,
                           .read = { .one_key = true,
                                     .in_lane = true,
                                     .is_for_mark = true,
                                     .deadline = call->request->deadline,
                                     .row = list_changes,
                                     .done = read_ended } };
    if (decode(l, &e) == ERR_OK) {
        node_put_status(&l->reply, PB_HISTORY_RESPONSE_STATUS, ERR_OK, BYTES(""),
                        /* backoff_ms */ 0);
        txn_read(self, &l->read);
        return;
    }
    node_call_fail(call, e.code, e.msg, txn_backoff_ms(e.code));
    listing_free(l);
}
