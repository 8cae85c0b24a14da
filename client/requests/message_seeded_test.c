/* Compares the client's codecs with protobuf-c on random messages. Requests must have the same bytes, and the fields of
 * responses must be read as protobuf-c has written them. */
#include "client_int.h"

#include "base/test.h"
#include "decode/message.h"
#include "proto/pdpb.h"

enum { ROUNDS = 20000 };

#include "testing/draw_fixture.inc"

static const enum flotilla_op_kind kinds[] = { FLOTILLA_OP_RAW_PUT, FLOTILLA_OP_DELETE,
                                               FLOTILLA_OP_CAS_PUT, FLOTILLA_OP_CAS_DELETE,
                                               FLOTILLA_OP_GET,     FLOTILLA_OP_CAS_GET,
                                               FLOTILLA_OP_GET_TSO };
enum { WRITE_KINDS = 4, KINDS = sizeof kinds / sizeof *kinds };

/* Returns an operation of one of the first `kind_count` kinds. */
static struct flotilla_op draw_op(struct draw *d, size_t kind_count)
{
    struct flotilla_op op = { .kind = kinds[prng_below(&d->prng, kind_count)] };
    ProtobufCBinaryData key = text(d, 1), value = text(d, 0);
    op.ns = (uint32_t)number(d, 32) | 1;
    op.key = flotilla_bytes(key.data, key.len);
    op.value = flotilla_bytes(value.data, value.len);
    op.expected = number(d, 64);
    op.conditional = prng_chance(&d->prng, 1, 2);
    op.want_current = prng_chance(&d->prng, 1, 2);
    op.count = (uint32_t)number(d, 16) + 1;
    return op;
}

static ProtobufCMessage *request_of(struct arena *a, const struct flotilla_op *op)
{
    ProtobufCBinaryData key = to_pb(client_bytes(op->key)), value = to_pb(client_bytes(op->value));
    switch (op->kind) {
    case FLOTILLA_OP_RAW_PUT:
        return &PB_NEW(a, RawPutRequest, .namespace_id = op->ns, .key = key, .value = value)->base;
    case FLOTILLA_OP_DELETE:
        return &PB_NEW(a, RawDeleteRequest, .namespace_id = op->ns, .key = key)->base;
    case FLOTILLA_OP_CAS_PUT:
        return &PB_NEW(a, CasRequest, .namespace_id = op->ns, .key = key, .value = value,
                       .expected_version = op->expected, .want_current = op->want_current)
                    ->base;
    case FLOTILLA_OP_CAS_DELETE:
        return &PB_NEW(a, CasDeleteRequest, .namespace_id = op->ns, .key = key,
                       .conditional = op->conditional,
                       .expected_version = op->conditional ? op->expected : 0)
                    ->base;
    case FLOTILLA_OP_GET:
        return &PB_NEW(a, RawGetRequest, .namespace_id = op->ns, .key = key)->base;
    case FLOTILLA_OP_CAS_GET:
        return &PB_NEW(a, CasGetRequest, .namespace_id = op->ns, .key = key)->base;
    default:
        return &PB_NEW(a, GetTsoRequest, .count = op->count)->base;
    }
}

static void check_request(struct draw *d)
{
    struct flotilla_op op = draw_op(d, KINDS);
    struct flotilla_error error;
    struct client_op *request = client_message_request(&op, &error);
    CHECK(request != NULL);
    CHECK_BYTES(bytes_from(client_op_body(request), request->size - NET_FRAME_HEADER),
                encode(d, request_of(&d->arena, &op)));
    client_op_free(request);
}

TEST(requests_have_the_bytes_of_protobuf_c)
{
    for_each_seed(check_request);
}

static void check_batch(struct draw *d)
{
    struct flotilla_batch *batch = flotilla_batch_new();
    PbBatchRequest *m = PB(BatchRequest);
    for (uint64_t count = prng_range(&d->prng, 1, 5); count > 0; count--) {
        struct flotilla_op op = draw_op(d, WRITE_KINDS);
        op.want_current = false; /* a batch has no such option */
        PbCommand *c = PB_NEW(&d->arena, Command);
        c->raw_put = (PbRawPutRequest *)request_of(&d->arena, &op); /* a union of pointers */
        int rc;
        if (op.kind == FLOTILLA_OP_RAW_PUT) {
            c->command_case = FLOTILLA__KV__COMMAND__COMMAND_RAW_PUT;
            rc = flotilla_batch_put(batch, op.ns, op.key, op.value);
        } else if (op.kind == FLOTILLA_OP_DELETE) {
            c->command_case = FLOTILLA__KV__COMMAND__COMMAND_RAW_DELETE;
            rc = flotilla_batch_delete(batch, op.ns, op.key);
        } else if (op.kind == FLOTILLA_OP_CAS_PUT) {
            c->command_case = FLOTILLA__KV__COMMAND__COMMAND_CAS;
            rc = flotilla_batch_cas_put(batch, op.ns, op.key, op.expected, op.value);
        } else {
            c->command_case = FLOTILLA__KV__COMMAND__COMMAND_CAS_DELETE;
            rc = flotilla_batch_cas_delete(batch, op.ns, op.key,
                                           op.conditional ? &op.expected : NULL);
        }
        CHECK_EQ(rc, FLOTILLA_OK);
        PB_ADD(&d->arena, m, commands, c);
    }
    CHECK_BYTES(client_batch_bytes(batch), encode(d, &m->base));
    flotilla_batch_free(batch);
}

TEST(batches_have_the_bytes_of_protobuf_c)
{
    for_each_seed(check_batch);
}

/* Returns a random response to an operation, and sets the fields of `want` that it has. */
static ProtobufCMessage *draw_response(struct draw *d, enum flotilla_op_kind kind,
                                       struct flotilla_result *want)
{
    struct arena *a = &d->arena;
    ProtobufCBinaryData value = { 0 };
    bool is_cas = kind == FLOTILLA_OP_CAS_PUT || kind == FLOTILLA_OP_CAS_DELETE ||
                  kind == FLOTILLA_OP_CAS_GET;
    want->found =
        (kind == FLOTILLA_OP_GET || kind == FLOTILLA_OP_CAS_GET) && prng_chance(&d->prng, 3, 4);
    if (want->found)
        value = text(d, 0);
    want->value = flotilla_bytes(value.data, value.len);
    want->version = is_cas ? number(d, 63) + 1 : 0;
    if (kind == FLOTILLA_OP_GET_TSO) {
        want->first = number(d, 63) + 1;
        return &PB_NEW(a, GetTsoResponse, .first = want->first, .count = 7)->base;
    }
    want->hlc = number(d, 64);
    switch (kind) {
    case FLOTILLA_OP_RAW_PUT:
        return &PB_NEW(a, RawPutResponse, .hlc = want->hlc)->base;
    case FLOTILLA_OP_DELETE:
        return &PB_NEW(a, RawDeleteResponse, .hlc = want->hlc)->base;
    case FLOTILLA_OP_CAS_PUT:
        return &PB_NEW(a, CasResponse, .version = want->version, .hlc = want->hlc)->base;
    case FLOTILLA_OP_CAS_DELETE:
        return &PB_NEW(a, CasDeleteResponse, .version = want->version, .hlc = want->hlc)->base;
    case FLOTILLA_OP_GET:
        return &PB_NEW(a, RawGetResponse, .found = want->found, .value = value, .hlc = want->hlc)
                    ->base;
    default:
        return &PB_NEW(a, CasGetResponse, .found = want->found, .version = want->version,
                       .value = value, .hlc = want->hlc)
                    ->base;
    }
}

static void check_response(struct draw *d)
{
    struct client_op op = { .kind = kinds[prng_below(&d->prng, KINDS)] };
    struct flotilla_result want = { 0 }, got = { 0 };
    struct client_reply reply = { .body = encode(d, draw_response(d, op.kind, &want)) };
    CHECK(client_message_result(&op, &reply, &got));
    CHECK(got.found == want.found && got.version == want.version && got.hlc == want.hlc &&
          got.first == want.first);
    CHECK_BYTES(client_bytes(got.value), client_bytes(want.value));
}

TEST(responses_of_protobuf_c_are_read)
{
    for_each_seed(check_response);
}

static void check_status(struct draw *d)
{
    PbConflict *conflict = PB(Conflict);
    PbNotLeader *leader = PB(NotLeader);
    PbStatus *m = PB(Status, .message = text(d, 0));
    struct net_status got;
    m->code = (uint32_t)number(d, 7);
    uint64_t detail = prng_below(&d->prng, 3);
    if (detail == 0) {
        m->detail_case = FLOTILLA__KV__STATUS__DETAIL_BACKOFF_MS;
        m->backoff_ms = (uint32_t)number(d, 32);
    } else if (detail == 1) {
        m->detail_case = FLOTILLA__KV__STATUS__DETAIL_CONFLICT;
        m->conflict = conflict;
        conflict->current_version = number(d, 64);
        conflict->absent = prng_chance(&d->prng, 1, 2);
        conflict->has_value = prng_chance(&d->prng, 1, 2);
        conflict->current_value = text(d, 0);
    } else {
        m->detail_case = FLOTILLA__KV__STATUS__DETAIL_NOT_LEADER;
        m->not_leader = leader;
        leader->region_id = number(d, 64);
        leader->leader_store = number(d, 64);
        leader->leader_address = text(d, 0);
    }
    CHECK_EQ(net_status_read(encode(d, &m->base), &got), ERR_OK);
    CHECK(got.number == m->code && got.code == pb_status(m, NULL));
    CHECK_BYTES(got.message, from_pb(m->message));
    CHECK_EQ(got.backoff_ms, detail == 0 ? m->backoff_ms : 0);
    CHECK(got.has_conflict == (detail == 1) && got.has_leader == (detail == 2));
    CHECK(got.current_version == conflict->current_version && got.absent == conflict->absent &&
          got.has_value == conflict->has_value);
    CHECK_BYTES(got.current_value, from_pb(conflict->current_value));
    CHECK(got.region_id == leader->region_id && got.leader_store == leader->leader_store);
    CHECK_BYTES(got.leader_address, from_pb(leader->leader_address));
}

TEST(statuses_of_protobuf_c_are_read)
{
    for_each_seed(check_status);
}

TEST_MAIN()
