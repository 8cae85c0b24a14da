/* Encodes the requests and decodes the responses of public operations (proto/kvrpc.proto,
 * proto/pdpb.proto). */
#include "client_int.h"

#include <assert.h>

#include "fields/kvrpc.h"
#include "fields/pdpb.h"
#include "fields/txnpb.h"
#include "net/method.h"

enum { TSO_COUNT_MAX = 1 << 18 };

bool client_message_valid(struct bytes message)
{
    struct pb_field f;
    while (pb_next(&message, &f)) {}
    return message.len == 0;
}

uint64_t client_message_u64(struct bytes message, uint32_t number)
{
    return pb_last(message, number).value;
}

struct bytes client_message_bytes(struct bytes message, uint32_t number)
{
    return pb_last(message, number).bytes;
}

/* ---- Requests ---- */

static uint16_t method_of(enum flotilla_op_kind kind)
{
    switch (kind) {
    case FLOTILLA_OP_RAW_PUT:
        return NET_RAW_PUT;
    case FLOTILLA_OP_GET:
        return NET_RAW_GET;
    case FLOTILLA_OP_DELETE:
        return NET_RAW_DELETE;
    case FLOTILLA_OP_CAS_PUT:
        return NET_CAS;
    case FLOTILLA_OP_CAS_GET:
        return NET_CAS_GET;
    case FLOTILLA_OP_CAS_DELETE:
        return NET_CAS_DELETE;
    case FLOTILLA_OP_BATCH:
        return NET_BATCH;
    case FLOTILLA_OP_GET_TSO:
        return NET_GET_TSO;
    case FLOTILLA_OP_CALL:
    case FLOTILLA_OP_TRACE:
    case FLOTILLA_OP_DRY_RUN:
        return NET_CALL;
    case FLOTILLA_OP_SNAPSHOT:
        return NET_SNAPSHOT;
    case FLOTILLA_OP_SNAPSHOT_GET:
        return NET_TXN_READ;
    }
    return 0;
}

static int check_operation(const struct flotilla_op *op, struct flotilla_error *error)
{
    if (method_of(op->kind) == 0)
        return client_error(error, FLOTILLA_INVALID_ARGUMENT, "there is no operation %d",
                            (int)op->kind);
    if (op->kind == FLOTILLA_OP_GET_TSO && (op->count == 0 || op->count > TSO_COUNT_MAX))
        return client_error(error, FLOTILLA_INVALID_ARGUMENT,
                            "%u timestamps requested; the count must be 1 to %d",
                            (unsigned)op->count, (int)TSO_COUNT_MAX);
    if (op->kind == FLOTILLA_OP_BATCH &&
        (op->batch == NULL || flotilla_batch_count(op->batch) == 0))
        return client_error(error, FLOTILLA_INVALID_ARGUMENT, "the batch is empty");
    if (op->kind == FLOTILLA_OP_SNAPSHOT_GET && op->expected == 0)
        return client_error(error, FLOTILLA_INVALID_ARGUMENT,
                            "the stamp is 0: call flotilla_snapshot()");
    if (op->kind == FLOTILLA_OP_GET_TSO || op->kind == FLOTILLA_OP_BATCH ||
        op->kind == FLOTILLA_OP_SNAPSHOT)
        return FLOTILLA_OK;
    if (op->key.len == 0)
        return client_error(error, FLOTILLA_INVALID_ARGUMENT, "the key is empty");
    if (op->key.len > CLIENT_KEY_MAX)
        return client_error(error, FLOTILLA_TOO_LARGE, "the key has %zu bytes, the limit is %d",
                            op->key.len, (int)CLIENT_KEY_MAX);
    if (op->value.len > CLIENT_VALUE_MAX)
        return client_error(error, FLOTILLA_TOO_LARGE, "the value has %zu bytes, the limit is %d",
                            op->value.len, (int)CLIENT_VALUE_MAX);
    return FLOTILLA_OK;
}

static bool is_write(enum flotilla_op_kind kind)
{
    return kind != FLOTILLA_OP_GET && kind != FLOTILLA_OP_CAS_GET && kind != FLOTILLA_OP_GET_TSO &&
           kind != FLOTILLA_OP_SNAPSHOT && kind != FLOTILLA_OP_SNAPSHOT_GET;
}

static bool is_cas_write(enum flotilla_op_kind kind)
{
    return kind == FLOTILLA_OP_CAS_PUT || kind == FLOTILLA_OP_CAS_DELETE;
}

/* Returns the number of bytes that put_after_key() writes. */
static size_t size_after_key(const struct flotilla_op *op)
{
    switch (op->kind) {
    case FLOTILLA_OP_RAW_PUT:
        return pb_bytes_size(PB_RAW_PUT_REQUEST_VALUE, op->value.len);
    case FLOTILLA_OP_CAS_PUT:
        return pb_u64_size(PB_CAS_REQUEST_EXPECTED_VERSION, op->expected) +
               pb_bytes_size(PB_CAS_REQUEST_VALUE, op->value.len) +
               pb_u64_size(PB_CAS_REQUEST_WANT_CURRENT, op->want_current);
    case FLOTILLA_OP_CAS_DELETE:
        return pb_u64_size(PB_CAS_DELETE_REQUEST_CONDITIONAL, op->conditional) +
               pb_u64_size(PB_CAS_DELETE_REQUEST_EXPECTED_VERSION,
                           op->conditional ? op->expected : 0);
    case FLOTILLA_OP_SNAPSHOT_GET:
        return pb_u64_size(PB_TXN_READ_REQUEST_SNAPSHOT, op->expected);
    default:
        return 0;
    }
}

/* Encodes the fields that follow the key. */
static void put_after_key(uint8_t **at, const struct flotilla_op *op)
{
    if (op->kind == FLOTILLA_OP_RAW_PUT) {
        pb_put_bytes(at, PB_RAW_PUT_REQUEST_VALUE, client_bytes(op->value));
    } else if (op->kind == FLOTILLA_OP_CAS_PUT) {
        pb_put_u64(at, PB_CAS_REQUEST_EXPECTED_VERSION, op->expected);
        pb_put_bytes(at, PB_CAS_REQUEST_VALUE, client_bytes(op->value));
        pb_put_u64(at, PB_CAS_REQUEST_WANT_CURRENT, op->want_current);
    } else if (op->kind == FLOTILLA_OP_CAS_DELETE) {
        pb_put_u64(at, PB_CAS_DELETE_REQUEST_CONDITIONAL, op->conditional);
        pb_put_u64(at, PB_CAS_DELETE_REQUEST_EXPECTED_VERSION, op->conditional ? op->expected : 0);
    } else if (op->kind == FLOTILLA_OP_SNAPSHOT_GET) {
        pb_put_u64(at, PB_TXN_READ_REQUEST_SNAPSHOT, op->expected);
    }
}

static size_t body_size(const struct flotilla_op *op)
{
    if (op->kind == FLOTILLA_OP_GET_TSO)
        return pb_u64_size(PB_GET_TSO_REQUEST_COUNT, op->count);
    if (op->kind == FLOTILLA_OP_BATCH)
        return client_batch_bytes(op->batch).len;
    if (op->kind == FLOTILLA_OP_SNAPSHOT)
        return pb_u64_size(PB_SNAPSHOT_REQUEST_NAMESPACE_ID, op->ns) +
               pb_u64_size(PB_SNAPSHOT_REQUEST_AT, op->expected) +
               pb_u64_size(PB_SNAPSHOT_REQUEST_AGO_MS, op->count);
    return pb_u64_size(PB_KEY_REQUEST_NAMESPACE_ID, op->ns) +
           pb_bytes_size(PB_KEY_REQUEST_KEY, op->key.len) + size_after_key(op);
}

struct client_op *client_message_request(const struct flotilla_op *op, struct flotilla_error *error)
{
    if (check_operation(op, error) != FLOTILLA_OK)
        return NULL;
    size_t size = body_size(op);
    struct client_op *request = client_op_new(
        method_of(op->kind), is_write(op->kind) ? CLIENT_WRITE : 0, size, /* tail */ 0);
    if (request == NULL) {
        client_error(error, FLOTILLA_RESOURCE_EXHAUSTED, "no memory for a request of %zu bytes",
                     size);
        return NULL;
    }
    request->kind = op->kind;
    request->batch = op->batch;
    uint8_t *at = client_op_body(request);
    if (op->kind == FLOTILLA_OP_GET_TSO) {
        pb_put_u64(&at, PB_GET_TSO_REQUEST_COUNT, op->count);
    } else if (op->kind == FLOTILLA_OP_SNAPSHOT) {
        request->ns = op->ns;
        pb_put_u64(&at, PB_SNAPSHOT_REQUEST_NAMESPACE_ID, op->ns);
        pb_put_u64(&at, PB_SNAPSHOT_REQUEST_AT, op->expected);
        pb_put_u64(&at, PB_SNAPSHOT_REQUEST_AGO_MS, op->count);
    } else if (op->kind == FLOTILLA_OP_BATCH) {
        request->keys = CLIENT_KEYS_MANY;
        request->count = (uint32_t)flotilla_batch_count(op->batch);
        /* For now `ns` is the greatest namespace id in the batch. From it client_op_submit() sees whether the batch
         * uses any namespace but "default". Later client_split() sets `ns` to the namespace of the first key. */
        request->ns = client_batch_greatest_namespace(op->batch);
        put_bytes(&at, client_batch_bytes(op->batch));
    } else {
        request->keys = CLIENT_KEYS_ONE;
        request->ns = op->ns;
        request->key_len = (uint32_t)op->key.len;
        pb_put_u64(&at, PB_KEY_REQUEST_NAMESPACE_ID, op->ns);
        pb_put_bytes(&at, PB_KEY_REQUEST_KEY, client_bytes(op->key));
        request->key_at = (uint32_t)(at - client_op_body(request)) - request->key_len;
        put_after_key(&at, op);
    }
    assert(at == client_op_body(request) + size);
    return request;
}

/* ---- Responses ---- */

/* Field numbers in the response to one kind of operation; 0: this response does not have the field. */
struct response_fields {
    uint32_t found, version, value, hlc, first;
};

static struct response_fields response_fields_of(enum flotilla_op_kind kind)
{
    switch (kind) {
    case FLOTILLA_OP_RAW_PUT:
    case FLOTILLA_OP_DELETE:
        return (struct response_fields){ .hlc = PB_RAW_PUT_RESPONSE_HLC };
    case FLOTILLA_OP_GET:
        return (struct response_fields){ .found = PB_RAW_GET_RESPONSE_FOUND,
                                         .value = PB_RAW_GET_RESPONSE_VALUE,
                                         .hlc = PB_RAW_GET_RESPONSE_HLC };
    case FLOTILLA_OP_CAS_PUT:
    case FLOTILLA_OP_CAS_DELETE:
        return (struct response_fields){ .version = PB_CAS_RESPONSE_VERSION,
                                         .hlc = PB_CAS_RESPONSE_HLC };
    case FLOTILLA_OP_CAS_GET:
        return (struct response_fields){ .found = PB_CAS_GET_RESPONSE_FOUND,
                                         .version = PB_CAS_GET_RESPONSE_VERSION,
                                         .value = PB_CAS_GET_RESPONSE_VALUE,
                                         .hlc = PB_CAS_GET_RESPONSE_HLC };
    case FLOTILLA_OP_BATCH:
        return (struct response_fields){ .hlc = PB_BATCH_RESPONSE_HLC };
    case FLOTILLA_OP_GET_TSO:
        return (struct response_fields){ .first = PB_GET_TSO_RESPONSE_FIRST };
    case FLOTILLA_OP_CALL:
    case FLOTILLA_OP_TRACE:
    case FLOTILLA_OP_DRY_RUN:
        return (struct response_fields){ .value = PB_CALL_RESPONSE_RESULT,
                                         .hlc = PB_CALL_RESPONSE_HLC };
    case FLOTILLA_OP_SNAPSHOT:
        return (struct response_fields){ .hlc = PB_SNAPSHOT_RESPONSE_STAMP };
    case FLOTILLA_OP_SNAPSHOT_GET: /* the first two are fields of its row */
        return (struct response_fields){ .version = PB_TXN_ROW_VERSION, .value = PB_TXN_ROW_VALUE };
    }
    return (struct response_fields){ 0 };
}

bool client_message_result(const struct client_op *op, const struct client_reply *reply,
                           struct flotilla_result *ret)
{
    if (reply->code == FLOTILLA_CONFLICT) {
        const struct net_status *s = &reply->status;
        ret->version = s->current_version;
        /* The key has a value, unless it was deleted (`absent`) or never written (version 0). */
        ret->found = s->has_conflict && !s->absent && s->current_version != 0;
        if (s->has_value)
            ret->value =
                flotilla_bytes(s->current_value.len > 0 ? (const void *)s->current_value.data : "",
                               s->current_value.len);
        return s->has_conflict || op->kind == FLOTILLA_OP_CALL; /* tx:check() has only a message */
    }
    struct response_fields fields = response_fields_of(op->kind);
    struct bytes in = reply->body;
    struct pb_field f;
    if (op->kind == FLOTILLA_OP_SNAPSHOT_GET) {
        ret->hlc = client_message_u64(in, PB_TXN_READ_RESPONSE_SNAPSHOT);
        in = client_message_bytes(in, PB_TXN_READ_RESPONSE_ROWS);
        ret->found = in.len > 0;
    }
    /* client_op_handle_response() has checked that all fields of the message can be decoded */
    while (pb_next(&in, &f)) {
        if (f.number == fields.found)
            ret->found = f.value != 0;
        else if (f.number == fields.version)
            ret->version = f.value;
        else if (f.number == fields.value)
            ret->value = flotilla_bytes(f.bytes.data, f.bytes.len);
        else if (f.number == fields.hlc)
            ret->hlc = f.value;
        else if (f.number == fields.first)
            ret->first = f.value;
    }
    if (reply->code == FLOTILLA_CALL_FAILED) {
        ret->found = ret->value.len > 0; /* only a duplicate has a result */
        return true;
    }
    if (op->kind == FLOTILLA_OP_CALL) {
        ret->found = true;
        if (ret->value.len == 0 && reply->code == FLOTILLA_CALL_REFUSED)
            ret->value = flotilla_bytes("\x90", 1); /* the reason is lost: an empty array */
        return ret->value.len > 0;
    }
    if (ret->found && ret->value.data == NULL)
        ret->value = flotilla_bytes("", 0); /* NULL would mean that there is no value */
    if (op->kind == FLOTILLA_OP_BATCH)
        return client_batch_fill(op->batch, reply->body);
    if (op->kind == FLOTILLA_OP_GET_TSO)
        return ret->first != 0;
    /* a node that knows no snapshots shows the present, and names no stamp */
    if (op->kind == FLOTILLA_OP_SNAPSHOT || op->kind == FLOTILLA_OP_SNAPSHOT_GET)
        return ret->hlc != 0 && in.len == 0;
    /* the response to a successful CAS write must have the new version */
    return !is_cas_write(op->kind) || ret->version != 0;
}
