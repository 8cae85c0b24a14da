/* Handles scans, in both directions. */
#include "kv_int.h"

#include "base/container.h"
#include "base/must.h"
#include "fields/kvrpc.h"

enum { PAGE_BYTES = 16 << 10 };

/* Appends a row to the response. Called on a thread of the READ lane, or on the loop thread. */
static err_t scan_row(void *user, struct bytes key, uint64_t version, struct bytes value)
{
    struct kv_op *op = user;
    bool with_value = !op->scan.args.keys_only;
    size_t len =
        pb_bytes_size(PB_KEY_VALUE_KEY, key.len) + pb_u64_size(PB_KEY_VALUE_VERSION, version);
    if (with_value)
        len += pb_item_size(PB_KEY_VALUE_VALUE, value.len);
    size_t size = pb_item_size(PB_RAW_SCAN_RESPONSE_ROWS, len);
    /* The first row makes room for a page of such rows, so that the buffer is not copied while it grows. */
    size_t page = size * op->scan.args.limit < PAGE_BYTES ? size * op->scan.args.limit : PAGE_BYTES;
    uint8_t *at = must_have(
        buf_reserve(&op->reply, op->reply.len + size < page ? page - op->reply.len : size));
    op->reply.len += size;
    pb_put_head(&at, PB_RAW_SCAN_RESPONSE_ROWS, len);
    pb_put_bytes(&at, PB_KEY_VALUE_KEY, key);
    if (with_value)
        pb_put_item(&at, PB_KEY_VALUE_VALUE, value);
    pb_put_u64(&at, PB_KEY_VALUE_VERSION, version);
    return ERR_OK;
}

/* The scan has ended: completes the response, to which scan_row() has added the rows, or sends the error. */
static void scan_done(struct region_scan *s)
{
    struct kv_op *op = container_of(s, struct kv_op, scan);
    uint8_t key[KEYS_LEN_MAX];
    struct bytes first_key = region_scan_key(&s->args, key);
    if (s->rc != ERR_OK) {
        buf_free(&s->next);
        /* the error names the region that has the scan's first key now, if this node knows it */
        struct command asked = { .region_id = s->context.region_id,
                                 .namespace_id = s->args.ns,
                                 .key = first_key,
                                 .stale_ms = s->context.stale_ms,
                                 .read_at = s->context.at };
        kv_op_refuse(op, s->rc, s->error.msg, s->backoff_ms, &s->hint, &asked, /* count */ 1);
        return;
    }
    pb_append_u64(&op->reply, PB_RAW_SCAN_RESPONSE_MORE, s->more);
    if (s->more)
        pb_append_bytes(&op->reply, PB_RAW_SCAN_RESPONSE_NEXT_KEY, buf_bytes(&s->next));
    const struct kv_backend *b = &op->kv->backend;
    pb_append_u64(&op->reply, PB_RAW_SCAN_RESPONSE_HLC,
                  b->read_hlc(b->self, s->context.region_id, s->args.ns, first_key));
    buf_free(&s->next);
    kv_op_reply(op, ERR_OK);
}

/* Decodes a scan request. Sets `*has_end` if the scan has an end key. If the request has both fields, `end_key` and
 * `unbounded`, the later one counts. */
static err_t scan_decode(struct bytes in, struct region_scan *s, bool *has_end, struct err *e)
{
    struct pb_field f;
    uint64_t limit = 0;
    *has_end = false;
    s->context = (struct region_context){ 0 };
    s->args = (struct storage_scan){ .start = { (const uint8_t *)"", 0 } };
    while (pb_next(&in, &f)) {
        if (f.number == PB_RAW_SCAN_REQUEST_CONTEXT && f.type == PB_BYTES) {
            err_t rc = kv_decode_context_without_seq(f.bytes, &s->context, e);
            if (rc != ERR_OK)
                return rc;
        } else if (f.number == PB_RAW_SCAN_REQUEST_NAMESPACE_ID && f.type == PB_VARINT) {
            s->args.ns = (uint32_t)f.value;
        } else if (f.number == PB_RAW_SCAN_REQUEST_START_KEY && f.type == PB_BYTES) {
            s->args.start = f.bytes;
        } else if (f.number == PB_RAW_SCAN_REQUEST_END_KEY && f.type == PB_BYTES) {
            s->args.end = f.bytes;
            *has_end = true;
        } else if (f.number == PB_RAW_SCAN_REQUEST_UNBOUNDED && f.type == PB_VARINT) {
            s->args.end = (struct bytes){ 0 };
            *has_end = false;
        } else if (f.number == PB_RAW_SCAN_REQUEST_LIMIT && f.type == PB_VARINT) {
            limit = f.value & UINT32_MAX;
        } else if (f.number == PB_RAW_SCAN_REQUEST_KEYS_ONLY && f.type == PB_VARINT) {
            s->args.keys_only = f.value != 0;
        }
    }
    if (in.len != 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "the scan's request is malformed");
    s->args.limit = (uint32_t)limit;
    return ERR_OK;
}

/* Checks the keys of a decoded request. */
static err_t scan_check(const struct region_scan *s, bool has_end, struct err *e)
{
    if (s->args.start.len > COMMAND_KEY_MAX || s->args.end.len > COMMAND_KEY_MAX)
        return err_set(e, ERR_TOO_LARGE, "a bound of the scan is too long: at most %d bytes",
                       (int)COMMAND_KEY_MAX);
    if (has_end && s->args.end.len == 0)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "the end key is empty: give a key, or request an unbounded scan");
    if (has_end && bytes_compare(s->args.start, s->args.end) > 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "the scan ends before it starts: swap the keys");
    return ERR_OK;
}

void kv_handle_scan(void *user, const struct node_call *call)
{
    struct kv *kv = user;
    struct kv_op *op = kv_op_begin(kv, call);
    const struct kv_method *m = op->method;
    struct region_scan *s = &op->scan;
    bool has_end;
    err_t rc = scan_decode(call->request->body, s, &has_end, &op->error);
    if (rc == ERR_OK)
        rc = scan_check(s, has_end, &op->error);
    if (rc == ERR_OK)
        rc = kv_check_request(kv, s->args.ns, BYTES(""), &op->error);
    if (rc != ERR_OK) {
        kv_op_fail(op, rc, op->error.msg, /* backoff_ms */ 0);
        return;
    }
    s->args.cas = m->cas;
    s->args.down = m->down;
    if (s->args.limit == 0 || s->args.limit > kv->config.scan_rows_max)
        s->args.limit = kv->config.scan_rows_max;
    s->args.limit_bytes = kv->config.scan_bytes_max;
    s->next = (struct buf){ 0 };
    s->row = scan_row;
    s->user = op;
    s->trace = call->request->trace;
    s->context.zone = call->request->zone;
    s->context.is_charged = true;
    s->context.may_rest = s->args.limit > REGION_SHORT_SCAN_ROWS;
    s->deadline = call->request->deadline;
    s->done = scan_done;
    /* scan_row() appends the rows after this status; after an error the response is not used */
    node_put_status(&op->reply, PB_RAW_SCAN_RESPONSE_STATUS, ERR_OK, (struct bytes){ 0 }, 0);
    kv->backend.scan(kv->backend.self, s);
}
