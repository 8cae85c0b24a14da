/* The handlers of requests for a single key, and the pool of operations. */
#include "kv_int.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/container.h"

enum {
    VALUE_KEPT = 64 << 10, /* largest buffer that a pooled operation keeps */
    /* backoff for a client whose CAS conflict had no room for the key's current value: kv_op_fail_if_no_room() */
    NO_ROOM_MS = 20,
};

struct kv_op *kv_op_begin(struct kv *kv, const struct node_call *call)
{
    struct kv_op *op = kv->pool;
    if (op != NULL) {
        kv->pool = op->next;
        kv->pooled--;
    } else if ((op = calloc(1, sizeof *op)) == NULL) {
        abort(); /* no memory for a small struct */
    }
    kv->under_way++;
    op->kv = kv;
    op->method = call->served->method->variant;
    op->error.code = ERR_OK;
    op->error.msg[0] = 0;
    op->call = *call;
    return op;
}

static void op_free(struct kv_op *op)
{
    buf_free(&op->value);
    buf_free(&op->reply);
    free(op);
}

void kv_op_end(struct kv_op *op)
{
    struct kv *kv = op->kv;
    kv->under_way--;
    free(op->commands);
    free(op->bodies);
    op->commands = NULL;
    op->bodies = NULL;
    if (op->reply.cap > VALUE_KEPT)
        buf_free(&op->reply);
    buf_clear(&op->reply);
    if (op->value.cap > VALUE_KEPT)
        buf_free(&op->value);
    buf_clear(&op->value);
    if (kv->pooled >= KV_OPS_KEPT) {
        op_free(op);
        return;
    }
    op->next = kv->pool;
    kv->pool = op;
    kv->pooled++;
}

void kv_op_fail(struct kv_op *op, err_t rc, const char *message, uint32_t backoff_ms)
{
    node_call_fail(&op->call, rc, message, backoff_ms);
    kv_op_end(op);
}

void kv_op_reply(struct kv_op *op, err_t rc)
{
    node_call_reply(&op->call, rc, &op->reply);
    kv_op_end(op);
}

err_t kv_check_namespace(struct kv *kv, uint32_t id, struct err *e)
{
    err_t rc = kv->backend.check_namespace(kv->backend.self, id);
    if (rc == ERR_OK)
        return ERR_OK;
    if (rc == ERR_SERVER_IS_BUSY)
        return err_set(e, rc, "namespace %u is not known here yet: try again soon", id);
    if (rc == ERR_MODE_MISMATCH)
        return err_set(e, rc,
                       "namespace %u is for signed assertions, not for keys and values: flotilla "
                       "assert writes and reads them",
                       id);
    return err_set(
        e, ERR_NOT_FOUND,
        "namespace %u does not exist: list them, or create it (1 is \"default\"); if it was dropped or restored, find its name again",
        id);
}

err_t kv_decode_context_without_seq(struct bytes in, struct region_context *ret, struct err *e)
{
    /* Fields 1 to 7 of a Context go to `by_number`. Fields 8 to 10 are for exactly-once writes, and are refused. */
    enum { CLIENT_ID = 8, ANSWERED = 10 };
    struct pb_field f;
    *ret = (struct region_context){ 0 };
    while (pb_next(&in, &f)) {
        uint64_t *by_number[] = { &ret->region_id, &ret->conf_ver, &ret->version, &ret->peer_id,
                                  &ret->hlc,       &ret->stale_ms, &ret->at };
        if (f.number <= sizeof by_number / sizeof *by_number && f.type == PB_VARINT)
            *by_number[f.number - 1] = f.value;
        if (f.number >= CLIENT_ID && f.number <= ANSWERED)
            return err_set(e, ERR_INVALID_ARGUMENT,
                           "client_id, seq and answered belong to single writes: a scan has none, "
                           "and a batch has them in the context of each command");
    }
    if (in.len != 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "the request's context is malformed");
    return ERR_OK;
}

/* ---- Writes ------------------------------------------------------------------------------- */

/* Appends the fields of a Status with the detail Conflict. Status: code 1, message 2, conflict 3. Conflict:
 * current_version 1, absent 2, current_value 3, has_value 4. */
static void put_conflict(struct buf *b, const struct storage_result *result,
                         const struct command *command)
{
    char text[160];
    if (result->absent || result->version == 0)
        snprintf(text, sizeof text, "the key is absent, not at version %llu",
                 (unsigned long long)command->expected_version);
    else if (command->expected_version == 0)
        snprintf(text, sizeof text, "the key is at version %llu, it should be absent",
                 (unsigned long long)result->version);
    else
        snprintf(text, sizeof text, "the key is at version %llu, not %llu",
                 (unsigned long long)result->version,
                 (unsigned long long)command->expected_version);
    pb_append_u64(b, 1, ERR_CONFLICT);
    pb_append_bytes(b, 2, BYTES(text));
    size_t len = pb_u64_size(1, result->version) + pb_u64_size(2, result->absent) +
                 pb_u64_size(4, result->has_value);
    if (result->has_value)
        len += pb_item_size(3, result->value.len);
    pb_append_head(b, 3, len);
    pb_append_u64(b, 1, result->version);
    pb_append_u64(b, 2, result->absent);
    if (result->has_value)
        pb_append_item(b, 3, buf_bytes(&result->value));
    pb_append_u64(b, 4, result->has_value);
}

void kv_put_result(struct buf *b, uint32_t number, const struct storage_result *result,
                   const struct command *command)
{
    const char *text = "";
    switch (result->rc) {
    case ERR_OK:
        break;
    case ERR_CONFLICT: {
        struct buf status = { 0 };
        put_conflict(&status, result, command);
        pb_append_item(b, number, buf_bytes(&status));
        buf_free(&status);
        return;
    }
    case ERR_NOT_FOUND:
        text = "the key is absent";
        break;
    case ERR_CORRUPTION:
        text = "the stored record of this key is shorter than its version: nothing was changed; "
               "restore it from a backup";
        break;
    case ERR_OVERFLOW:
        text = "the key has the highest possible version, 2^64 - 1: nothing was changed; use "
               "another key";
        break;
    case ERR_SESSION_EXPIRED:
        text = "the write's sequence number is older than what the region remembers: nothing was "
               "done now, but an earlier attempt may have been applied";
        break;
    default:
        text = err_name(result->rc);
        break;
    }
    node_put_status(b, number, result->rc, BYTES(text), 0);
}

bool kv_op_fail_if_no_room(struct kv_op *op, const struct storage_result *result)
{
    if (result->no_room)
        kv_op_fail(op, ERR_SERVER_IS_BUSY,
                   "too many large values are being read; nothing was done, try again", NO_ROOM_MS);
    return result->no_room;
}

static void write_done(struct region_write *w)
{
    struct kv_op *op = container_of(w, struct kv_op, write);
    if (w->rc != ERR_OK) {
        kv_op_refuse(op, w->rc, w->error.msg, w->backoff_ms, &w->hint, &op->command, /* count */ 1);
        return;
    }
    const struct kv_backend *b = &op->kv->backend;
    const struct storage_result *result = b->result(b->self, w, 0);
    if (kv_op_fail_if_no_room(op, result))
        return;
    bool versioned = op->method->kind == COMMAND_CAS || op->method->kind == COMMAND_CAS_DELETE;
    kv_put_result(&op->reply, 1, result, &op->command);
    if (versioned) { /* CasResponse, CasDeleteResponse: version 2, hlc 3 */
        if (result->rc == ERR_OK)
            pb_append_u64(&op->reply, 2, result->version);
        pb_append_u64(&op->reply, 3, w->hlc);
    } else { /* RawPutResponse, RawDeleteResponse: hlc 2 */
        pb_append_u64(&op->reply, 2, w->hlc);
    }
    kv_op_reply(op, result->rc);
}

void kv_handle_write(void *user, const struct node_call *call)
{
    struct kv *kv = user;
    struct kv_op *op = kv_op_begin(kv, call);
    const struct kv_method *m = op->method;
    op->body = call->request->body;
    err_t rc = command_decode(m->kind, op->body, &op->command, &op->error);
    if (rc == ERR_OK)
        rc = kv_check_namespace(kv, op->command.namespace_id, &op->error);
    if (rc != ERR_OK) {
        kv_op_fail(op, rc, op->error.msg, /* backoff_ms */ 0);
        return;
    }
    op->write.commands = &op->command;
    op->write.bodies = &op->body;
    op->write.count = 1;
    op->write.when_full = false; /* a pooled operation still has data of its last request */
    op->write.trace = call->request->trace;
    op->write.zone = call->request->zone;
    op->write.deadline = call->request->deadline;
    op->write.done = write_done;
    kv->backend.write(kv->backend.self, &op->write);
}

/* ---- Reads of one key --------------------------------------------------------------------- */

static void get_done(struct region_read *q)
{
    struct kv_op *op = container_of(q, struct kv_op, read);
    bool found = q->rc == ERR_OK;
    if (!found && q->rc != ERR_NOT_FOUND) {
        /* kv_op_refuse() takes the region and the key from a command, so describe the read as one */
        struct command asked = { .region_id = q->context.region_id,
                                 .namespace_id = q->ns,
                                 .key = q->key };
        kv_op_refuse(op, q->rc, q->error.msg, q->backoff_ms, &q->hint, &asked, /* count */ 1);
        return;
    }
    const struct kv_backend *b = &op->kv->backend;
    node_put_status(&op->reply, 1, ERR_OK, (struct bytes){ 0 }, 0);
    pb_append_u64(&op->reply, 2, found);
    if (op->method->cas) { /* CasGetResponse: found 2, version 3, value 4, hlc 5 */
        pb_append_u64(&op->reply, 3, q->version);
        if (found)
            pb_append_item(&op->reply, 4, buf_bytes(&op->value));
    } else if (found) { /* RawGetResponse: found 2, value 3, hlc 4 */
        pb_append_item(&op->reply, 3, buf_bytes(&op->value));
    }
    pb_append_u64(&op->reply, op->method->cas ? 5 : 4,
                  b->read_hlc(b->self, q->context.region_id, q->ns, q->key));
    kv_op_reply(op, ERR_OK);
}

void kv_handle_get(void *user, const struct node_call *call)
{
    struct kv *kv = user;
    struct kv_op *op = kv_op_begin(kv, call);
    const struct kv_method *m = op->method;
    struct command c;
    /* RawGetRequest and CasGetRequest have the same fields as RawDeleteRequest: context 1, namespace_id 2, key 3. So
     * they use the same decoder and have the same limits. */
    err_t rc = command_decode(COMMAND_RAW_DELETE, call->request->body, &c, &op->error);
    if (rc == ERR_OK)
        rc = kv_check_namespace(kv, c.namespace_id, &op->error);
    if (rc != ERR_OK) {
        kv_op_fail(op, rc, op->error.msg, /* backoff_ms */ 0);
        return;
    }
    struct region_read *q = &op->read;
    q->context =
        (struct region_context){ c.region_id,  c.conf_ver, c.epoch_version, c.peer_id,
                                 c.client_hlc, c.stale_ms, c.read_at,       call->request->zone };
    q->cas = m->cas;
    q->ns = c.namespace_id;
    q->key = c.key;
    q->value = &op->value;
    q->deadline = call->request->deadline;
    q->done = get_done;
    kv->backend.get(kv->backend.self, q);
}

/* ---- Opening and closing ------------------------------------------------------------------ */

#define VARIANT(...) .variant = (&(const struct kv_method){ __VA_ARGS__ })
static const struct node_method methods[] = {
    NODE_METHOD(NET_RAW_PUT, "RawPut", kv_handle_write, NEEDS_WRITE_KEY, GATEWAY_ALLOWED,
                REPEAT_UNSAFE, AUDIT_NEVER, VARIANT(.kind = COMMAND_RAW_PUT)),
    NODE_METHOD(NET_RAW_GET, "RawGet", kv_handle_get, NEEDS_READ_KEY, GATEWAY_ALLOWED, REPEAT_SAFE,
                AUDIT_NEVER, VARIANT(.cas = false)),
    NODE_METHOD(NET_RAW_DELETE, "RawDelete", kv_handle_write, NEEDS_WRITE_KEY, GATEWAY_ALLOWED,
                REPEAT_UNSAFE, AUDIT_NEVER, VARIANT(.kind = COMMAND_RAW_DELETE)),
    NODE_METHOD(NET_RAW_SCAN, "RawScan", kv_handle_scan, NEEDS_READ_RANGE, GATEWAY_ALLOWED,
                REPEAT_SAFE, AUDIT_NEVER, .returns_page = true, VARIANT(.cas = false)),
    NODE_METHOD(NET_CAS, "Cas", kv_handle_write, NEEDS_WRITE_KEY, GATEWAY_ALLOWED, REPEAT_UNSAFE,
                AUDIT_NEVER, VARIANT(.kind = COMMAND_CAS)),
    NODE_METHOD(NET_CAS_GET, "CasGet", kv_handle_get, NEEDS_READ_KEY, GATEWAY_ALLOWED, REPEAT_SAFE,
                AUDIT_NEVER, VARIANT(.cas = true)),
    NODE_METHOD(NET_CAS_DELETE, "CasDelete", kv_handle_write, NEEDS_WRITE_KEY, GATEWAY_ALLOWED,
                REPEAT_UNSAFE, AUDIT_NEVER, VARIANT(.kind = COMMAND_CAS_DELETE)),
    NODE_METHOD(NET_CAS_SCAN, "CasScan", kv_handle_scan, NEEDS_READ_RANGE, GATEWAY_ALLOWED,
                REPEAT_SAFE, AUDIT_NEVER, .returns_page = true, VARIANT(.cas = true)),
    NODE_METHOD(NET_RAW_SCAN_REVERSE, "RawScanReverse", kv_handle_scan, NEEDS_READ_RANGE,
                GATEWAY_ALLOWED, REPEAT_SAFE, AUDIT_NEVER, .returns_page = true,
                VARIANT(.down = true)),
    NODE_METHOD(NET_CAS_SCAN_REVERSE, "CasScanReverse", kv_handle_scan, NEEDS_READ_RANGE,
                GATEWAY_ALLOWED, REPEAT_SAFE, AUDIT_NEVER, .returns_page = true,
                VARIANT(.cas = true, .down = true)),
    NODE_METHOD(NET_BATCH, "Batch", kv_handle_batch, NEEDS_WRITE_BATCH, GATEWAY_ALLOWED,
                REPEAT_UNSAFE, AUDIT_NEVER, VARIANT(.from_store = false)),
    NODE_METHOD(NET_HASHED_WRITES, "HashedWrites", kv_handle_batch, NEEDS_NODE, GATEWAY_ALLOWED,
                REPEAT_UNSAFE, AUDIT_NEVER, VARIANT(.from_store = true)),
    NODE_METHOD(NET_RESTORE_ROWS, "RestoreRows", kv_handle_batch, NEEDS_ADMIN, GATEWAY_ALLOWED,
                REPEAT_SAFE, AUDIT_REFUSALS, .audit_name = "restore", VARIANT(.restored = true)),
};

struct kv *kv_new(struct node_calls *calls, const struct kv_backend *backend,
                  const struct kv_config *config)
{
    struct kv *kv = calloc(1, sizeof *kv);
    if (kv == NULL)
        abort(); /* no memory for a small struct */
    kv->backend = *backend;
    kv->config = *config;
    NODE_CALLS_ADD(calls, methods, kv);
    return kv;
}

void kv_free(struct kv *kv)
{
    if (kv == NULL)
        return;
    assert(kv->under_way == 0);
    while (kv->pool != NULL) {
        struct kv_op *op = kv->pool;
        kv->pool = op->next;
        op_free(op);
    }
    free(kv);
}

uint64_t kv_under_way(const struct kv *kv)
{
    return kv->under_way;
}
