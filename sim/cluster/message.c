#include "message.h"

#include <stdlib.h>

#include "base/must.h"
#include "fields/kvrpc.h"
#include "fields/pdpb.h"
#include "net/method.h"

enum { DEFAULT_NAMESPACE = 1 }; /* id of the namespace "default" */

/* ---- Requests ----------------------------------------------------------------------------------------------- */

uint16_t message_method(const struct sim_client_op *op)
{
    static const uint16_t methods[] = {
        [SIM_CLIENT_PUT] = NET_RAW_PUT,     [SIM_CLIENT_DELETE] = NET_RAW_DELETE,
        [SIM_CLIENT_GET] = NET_RAW_GET,     [SIM_CLIENT_CAS] = NET_CAS,
        [SIM_CLIENT_CAS_GET] = NET_CAS_GET, [SIM_CLIENT_CAS_DELETE] = NET_CAS_DELETE,
        [SIM_CLIENT_TSO] = NET_GET_TSO,     [SIM_CLIENT_SCAN] = NET_RAW_SCAN,
        [SIM_CLIENT_BATCH] = NET_BATCH,     [SIM_CLIENT_CAS_SCAN] = NET_CAS_SCAN,
    };
    if (op->reverse && op->kind == SIM_CLIENT_SCAN)
        return NET_RAW_SCAN_REVERSE;
    if (op->reverse && op->kind == SIM_CLIENT_CAS_SCAN)
        return NET_CAS_SCAN_REVERSE;
    return methods[op->kind];
}

/* Appends the Context of a request, unless all its fields are 0. */
static void encode_context(const struct message_context *c, uint64_t stale_ms, uint64_t at,
                           struct buf *body)
{
    size_t size = pb_u64_size(PB_CONTEXT_HLC, c->stamp) +
                  pb_u64_size(PB_CONTEXT_STALE_MS, stale_ms) + pb_u64_size(PB_CONTEXT_AT, at);
    if (c->seq != 0)
        size += 3 * pb_fixed64_size(PB_CONTEXT_CLIENT_ID,
                                    1); /* with seq and answered, which have the same size */
    if (size == 0)
        return;
    pb_append_head(body, PB_KEY_REQUEST_CONTEXT, size);
    pb_append_u64(body, PB_CONTEXT_HLC, c->stamp);
    pb_append_u64(body, PB_CONTEXT_STALE_MS, stale_ms);
    pb_append_u64(body, PB_CONTEXT_AT, at);
    if (c->seq != 0) {
        pb_append_fixed64(body, PB_CONTEXT_CLIENT_ID, c->client_id);
        pb_append_fixed64(body, PB_CONTEXT_SEQ, c->seq);
        pb_append_fixed64(body, PB_CONTEXT_ANSWERED, c->answered);
    }
}

/* Appends the namespace, the key and the arguments of a command. */
static void encode_command(const struct sim_client_command *c, struct buf *body)
{
    pb_append_u64(body, PB_KEY_REQUEST_NAMESPACE_ID, c->ns != 0 ? c->ns : DEFAULT_NAMESPACE);
    pb_append_bytes(body, PB_KEY_REQUEST_KEY, c->key);
    if (c->kind == SIM_CLIENT_PUT)
        pb_append_bytes(body, PB_RAW_PUT_REQUEST_VALUE, c->value);
    if (c->kind == SIM_CLIENT_CAS) {
        pb_append_u64(body, PB_CAS_REQUEST_EXPECTED_VERSION, c->expected);
        pb_append_bytes(body, PB_CAS_REQUEST_VALUE, c->value);
    }
    if (c->kind == SIM_CLIENT_CAS_DELETE && c->conditional) {
        pb_append_u64(body, PB_CAS_DELETE_REQUEST_CONDITIONAL, /* conditional */ 1);
        pb_append_u64(body, PB_CAS_DELETE_REQUEST_EXPECTED_VERSION, c->expected);
    }
}

/* Encodes a BatchRequest. The client's stamp is in the context of the batch (`whole`). The sequence numbers of
 * exactly-once writes are in the contexts of the commands (`each`). */
static void encode_batch(const struct sim_client_op *op, const struct message_context *context,
                         struct buf *body)
{
    /* for each kind, its field number in the message of a command */
    static const uint32_t command_fields[] = { [SIM_CLIENT_PUT] = PB_COMMAND_RAW_PUT,
                                               [SIM_CLIENT_DELETE] = PB_COMMAND_RAW_DELETE,
                                               [SIM_CLIENT_CAS] = PB_COMMAND_CAS,
                                               [SIM_CLIENT_CAS_DELETE] = PB_COMMAND_CAS_DELETE };
    struct message_context each = *context, whole = { .stamp = context->stamp };
    struct buf request = { 0 }, command = { 0 };
    encode_context(&whole, /* stale_ms */ 0, /* at */ 0, body);
    each.stamp = 0;
    for (unsigned i = 0; i < op->count; i++) {
        buf_clear(&request);
        buf_clear(&command);
        encode_context(&each, /* stale_ms */ 0, /* at */ 0, &request);
        each.seq += each.seq != 0; /* in an exactly-once batch, each command has the next number */
        encode_command(&op->commands[i], &request);
        pb_append_item(&command, command_fields[op->commands[i].kind], buf_bytes(&request));
        pb_append_item(body, PB_BATCH_REQUEST_COMMANDS, buf_bytes(&command));
    }
    buf_free(&request);
    buf_free(&command);
}

void message_encode(const struct sim_client_op *op, const struct message_context *context,
                    struct buf *body)
{
    if (op->kind == SIM_CLIENT_BATCH) {
        encode_batch(op, context, body);
        return;
    }
    encode_context(context, op->stale_ms, op->at, body);
    if (op->kind == SIM_CLIENT_TSO) {
        pb_append_u64(body, PB_GET_TSO_REQUEST_COUNT, op->count);
        return;
    }
    encode_command(&(struct sim_client_command){ .kind = op->kind,
                                                 .ns = op->ns,
                                                 .key = op->key,
                                                 .value = op->value,
                                                 .expected = op->expected,
                                                 .conditional = op->conditional },
                   body);
    if (op->kind == SIM_CLIENT_SCAN || op->kind == SIM_CLIENT_CAS_SCAN) {
        pb_append_bytes(body, PB_RAW_SCAN_REQUEST_END_KEY, op->end);
        pb_append_u64(body, PB_RAW_SCAN_REQUEST_LIMIT, op->count);
    }
}

/* ---- Responses ----------------------------------------------------------------------------------------------- */

bool message_decode_status(struct bytes in, struct message_status *s)
{
    struct pb_field f, inner;
    *s = (struct message_status){ 0 };
    while (pb_next(&in, &f)) {
        if (f.number == PB_STATUS_CODE)
            s->code = (unsigned)f.value;
        while (f.number == PB_STATUS_CONFLICT && pb_next(&f.bytes, &inner))
            if (inner.number == PB_CONFLICT_ABSENT)
                s->absent = inner.value != 0;
    }
    return in.len == 0;
}

bool sim_client_row(struct bytes *rows, struct sim_client_row *ret)
{
    struct pb_field row, f;
    if (!pb_next(rows, &row))
        return false;
    *ret = (struct sim_client_row){ 0 };
    while (pb_next(&row.bytes, &f)) {
        if (f.number == PB_KEY_VALUE_KEY)
            ret->key = f.bytes;
        if (f.number == PB_KEY_VALUE_VALUE)
            ret->value = f.bytes;
        if (f.number == PB_KEY_VALUE_VERSION)
            ret->version = f.value;
    }
    return true;
}
