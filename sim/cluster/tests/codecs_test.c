/* Compares the hand-written codecs of a node with protobuf-c, which encodes random requests and decodes the responses.
 * A response must have no unknown field, and its values must be those of a model. What the stores send each other for
 * hash and eventual namespaces is decoded in the same way, and then encoded again by protobuf-c for its receiver. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "assert/assertion_row.h"
#include "base/pb.h"
#include "base/test.h"
#include "decode/message.h"
#include "eventual/row.h"
#include "net/method.h"
#include "net/peers.h"
#include "net/status.h"
#include "proto/assertpb.h"
#include "proto/storepb.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "storage/store.h"

#include "testing/assertions_fixture.inc"

enum { KEYS = 12, ROUNDS = 600 };

struct run {
    struct sim_cluster *cluster;
    struct prng prng;
    struct arena arena;
    ProtobufCBinaryData keys[KEYS]; /* ascending */
    struct row {
        bool found;
        uint64_t version;
        ProtobufCBinaryData value;
    } raw[KEYS], cas[KEYS];
    /* the client's request that is running */
    size_t key; /* its index */
    const PbRawScanRequest *scan;
    bool is_cas, is_reverse; /* of `scan` */
    bool merges;             /* the namespace has a merge function */
};

/* Returns the message in `in`, which must have no unknown field. */
static ProtobufCMessage *decode(struct run *r, const ProtobufCMessageDescriptor *type,
                                struct bytes in)
{
    struct err e = { 0 };
    ProtobufCMessage *m = pb_decode(type, in, /* unknown_max */ 0, DECODE_ITEMS_MAX, &r->arena, &e);
    if (m == NULL)
        fail_msg("%s", e.msg);
    return m;
}

/* ---- Between stores ------------------------------------------------------------------------- */

static void check_hashed_scan(struct run *r, const void *request)
{
    const PbHashedScanRequest *q = request;
    bool is_bounded = r->scan->end_case == FLOTILLA__KV__RAW_SCAN_REQUEST__END_END_KEY;
    CHECK(q->namespace_id == NS && q->first == 0 && q->end == BUCKETS);
    CHECK(q->limit == r->scan->limit && q->limit_bytes > KEYS);
    CHECK(q->keys_only == r->scan->keys_only && q->cas == r->is_cas && q->down == r->is_reverse);
    CHECK_BYTES(from_pb(q->start_key), from_pb(r->scan->start_key));
    CHECK_EQ(q->bound_case == FLOTILLA__STORE__HASHED_SCAN_REQUEST__BOUND_END_KEY, is_bounded);
    if (is_bounded)
        CHECK_BYTES(from_pb(q->end_key), from_pb(r->scan->end_key));
}

static void check_hashed_writes(struct run *r, const void *request)
{
    const PbBatchRequest *q = request;
    CHECK_EQ(q->n_commands, 1);
    /* a union of pointers to messages that begin with the same fields */
    const PbRawDeleteRequest *command = q->commands[0]->raw_delete;
    CHECK(command->namespace_id == NS && command->key.len > SLOTS_NUMBER_SIZE);
    CHECK_BYTES(
        bytes_from(command->key.data + SLOTS_NUMBER_SIZE, command->key.len - SLOTS_NUMBER_SIZE),
        from_pb(r->keys[r->key]));
}

static void check_eventual_writes(struct run *r, const void *request)
{
    const PbEventualWritesRequest *q = request;
    struct eventual_row row;
    CHECK(q->n_writes == 1 && q->accepts_partial == r->merges && q->writes[0]->namespace_id == NS);
    CHECK_BYTES(from_pb(q->writes[0]->key), from_pb(r->keys[r->key]));
    CHECK(eventual_row_decode(from_pb(q->writes[0]->row), &row));
    CHECK_BYTES(row.value, from_pb(r->raw[r->key].value));
}

static void check_eventual_response(struct run *r, const void *response)
{
    const PbEventualWritesResponse *m = response;
    struct region_info info;
    uint8_t start[4];
    store_u32_be(start, NS);
    CHECK(leader_of(r->cluster, bytes_from(start, sizeof start), &info) != NO_NODE);
    CHECK(pb_status(m->status, NULL) == ERR_OK && m->hlc != 0 && m->merged == (r->merges ? 1 : 0));
    CHECK(info.conf_ver != info.version); /* or the two could be swapped */
    CHECK(m->conf_ver == info.conf_ver && m->version == info.version);
}

static struct run *running; /* NULL: no call is changed */
static struct tap {
    uint16_t method;
    const ProtobufCMessageDescriptor *request, *response;
    void (*check_request)(struct run *r, const void *request);
    /* NULL: the client's response has the values, which are checked there */
    void (*check_response)(struct run *r, const void *response);
    void (*done)(struct net_peer_call *call, err_t rc, struct bytes body); /* the sender's */
    unsigned responses;
} taps[] = {
    { .method = NET_HASHED_SCAN,
      .request = &PbHashedScanRequest_descriptor,
      .response = &PbRawScanResponse_descriptor,
      .check_request = check_hashed_scan },
    { .method = NET_HASHED_WRITES,
      .request = &PbBatchRequest_descriptor,
      .response = &PbBatchResponse_descriptor,
      .check_request = check_hashed_writes },
    { .method = NET_EVENTUAL_WRITES,
      .request = &PbEventualWritesRequest_descriptor,
      .response = &PbEventualWritesResponse_descriptor,
      .check_request = check_eventual_writes,
      .check_response = check_eventual_response },
};

static struct tap *tap_of(uint16_t method)
{
    for (size_t i = 0; running != NULL && i < sizeof taps / sizeof *taps; i++)
        if (taps[i].method == method)
            return &taps[i];
    return NULL;
}

/* Decodes and checks a message, and returns it as protobuf-c encodes it. */
static struct bytes recode(const ProtobufCMessageDescriptor *type, struct bytes in,
                           void (*check)(struct run *r, const void *m))
{
    const ProtobufCMessage *m = decode(running, type, in);
    struct buf encoded = { 0 };
    if (check != NULL)
        check(running, m);
    pb_encode(&encoded, m);
    struct bytes ret = from_pb(pb_copy(&running->arena, buf_bytes(&encoded)));
    buf_free(&encoded);
    return ret;
}

static void tapped_call_done(struct net_peer_call *call, err_t rc, struct bytes body)
{
    struct tap *tap = tap_of(call->method);
    CHECK_EQ(rc, ERR_OK);
    tap->responses++;
    call->done = tap->done;
    call->done(call, rc, recode(tap->response, body, tap->check_response));
}

/* The linker sends every call to another store here. */
void __real_net_peers_call(struct net_peers *p, uint64_t store, struct net_peer_call *call);
void __wrap_net_peers_call(struct net_peers *p, uint64_t store, struct net_peer_call *call);
void __wrap_net_peers_call(struct net_peers *p, uint64_t store, struct net_peer_call *call)
{
    struct tap *tap = tap_of(call->method);
    if (tap != NULL) {
        call->body = recode(tap->request, call->body, tap->check_request);
        tap->done = call->done;
        call->done = tapped_call_done;
    }
    __real_net_peers_call(p, store, call);
}

/* ---- Between a client and a node ------------------------------------------------------------ */

/* Sends a request to a random node, and returns the response, a message of the type `Name`. */
#define ASK(r, method, request, Name)                                                              \
    ((Pb##Name *)ask(r, method, &(request)->base, &Pb##Name##_descriptor))

static ProtobufCMessage *ask(struct run *r, uint16_t method, const ProtobufCMessage *request,
                             const ProtobufCMessageDescriptor *type)
{
    struct buf body = { 0 }, reply = { 0 };
    pb_encode(&body, request);
    CHECK(send_request(r->cluster, (unsigned)prng_below(&r->prng, NODES), method, &body,
                       20 * SECOND, &reply));
    ProtobufCMessage *m = decode(r, type, buf_bytes(&reply));
    buf_free(&reply);
    return m;
}

/* Returns `len_min` to 300 bytes: their length takes one or two bytes. */
static ProtobufCBinaryData draw_bytes(struct run *r, size_t len_min)
{
    uint8_t bytes[300];
    size_t len =
        prng_chance(&r->prng, 1, 4) ? len_min : prng_range(&r->prng, len_min, sizeof bytes);
    prng_fill(&r->prng, bytes, len);
    return pb_copy(&r->arena, bytes_from(bytes, len));
}

static bool draw_bool(struct run *r)
{
    return prng_chance(&r->prng, 1, 2);
}

static void put_or_delete(struct run *r, size_t k)
{
    struct row *row = &r->raw[k];
    *row = (struct row){ .found = draw_bool(r) };
    if (row->found) {
        row->value = draw_bytes(r, 0);
        PbRawPutResponse *m =
            ASK(r, NET_RAW_PUT,
                PB(RawPutRequest, .namespace_id = NS, .key = r->keys[k], .value = row->value),
                RawPutResponse);
        CHECK(pb_status(m->status, NULL) == ERR_OK && m->hlc != 0);
        return;
    }
    PbCommand *command = PB(Command, .command_case = FLOTILLA__KV__COMMAND__COMMAND_RAW_DELETE);
    command->raw_delete = PB(RawDeleteRequest, .namespace_id = NS, .key = r->keys[k]);
    PbBatchResponse *m =
        ASK(r, NET_BATCH, PB(BatchRequest, .n_commands = 1, .commands = &command), BatchResponse);
    CHECK(pb_status(m->status, NULL) == ERR_OK && m->hlc != 0 && m->n_results == 1);
    CHECK_EQ(pb_status(m->results[0]->status, NULL), ERR_OK);
}

static void compare_and_swap(struct run *r, size_t k)
{
    struct row *row = &r->cas[k];
    bool conflicts = draw_bool(r);
    PbCasRequest *q = PB(CasRequest, .namespace_id = NS, .key = r->keys[k],
                         .expected_version = row->version + conflicts);
    q->value = draw_bytes(r, 0);
    q->want_current = draw_bool(r);
    PbCasResponse *m = ASK(r, NET_CAS, q, CasResponse);
    CHECK_EQ(pb_status(m->status, NULL), conflicts ? ERR_CONFLICT : ERR_OK);
    if (!conflicts) {
        CHECK(m->version > row->version && m->hlc != 0);
        *row = (struct row){ true, m->version, q->value };
        return;
    }
    CHECK_EQ(m->status->detail_case, FLOTILLA__KV__STATUS__DETAIL_CONFLICT);
    const PbConflict *c = m->status->conflict;
    CHECK(c->current_version == row->version && c->has_value == (row->found && q->want_current));
    CHECK_BYTES(from_pb(c->current_value), c->has_value ? from_pb(row->value) : BYTES(""));
}

static void get(struct run *r, size_t k)
{
    PbRawGetResponse *raw = ASK(
        r, NET_RAW_GET, PB(RawGetRequest, .namespace_id = NS, .key = r->keys[k]), RawGetResponse);
    CHECK(pb_status(raw->status, NULL) == ERR_OK && raw->found == r->raw[k].found && raw->hlc != 0);
    CHECK_BYTES(from_pb(raw->value), from_pb(r->raw[k].value));
    PbCasGetResponse *cas = ASK(
        r, NET_CAS_GET, PB(CasGetRequest, .namespace_id = NS, .key = r->keys[k]), CasGetResponse);
    CHECK(pb_status(cas->status, NULL) == ERR_OK && cas->found == r->cas[k].found && cas->hlc != 0);
    CHECK_EQ(cas->version, r->cas[k].version);
    CHECK_BYTES(from_pb(cas->value), from_pb(r->cas[k].value));
}

/* Scans a range that begins with key `k`. All kinds of scan have the same fields. */
static void scan(struct run *r, size_t k)
{
    static const uint16_t methods[2][2] = { { NET_RAW_SCAN, NET_RAW_SCAN_REVERSE },
                                            { NET_CAS_SCAN, NET_CAS_SCAN_REVERSE } };
    r->is_cas = draw_bool(r);
    r->is_reverse = draw_bool(r);
    const struct row *rows = r->is_cas ? r->cas : r->raw;
    size_t end = prng_range(&r->prng, k + 1, KEYS), seen = 0;
    PbRawScanRequest *q = PB(RawScanRequest, .namespace_id = NS, .start_key = r->keys[k]);
    q->limit = (uint32_t)prng_range(&r->prng, 1, KEYS);
    q->keys_only = draw_bool(r);
    q->end_case = end < KEYS ? FLOTILLA__KV__RAW_SCAN_REQUEST__END_END_KEY
                             : FLOTILLA__KV__RAW_SCAN_REQUEST__END_UNBOUNDED;
    if (end < KEYS)
        q->end_key = r->keys[end];
    else
        q->unbounded = true;
    r->scan = q;
    PbRawScanResponse *m = ASK(r, methods[r->is_cas][r->is_reverse], q, RawScanResponse);
    r->scan = NULL;
    CHECK(pb_status(m->status, NULL) == ERR_OK && m->hlc != 0 && m->n_rows <= q->limit);
    for (size_t begin = k, i = 0; i < end - begin; i++) {
        k = r->is_reverse ? end - 1 - i : begin + i;
        bool is_below_next = bytes_compare(from_pb(r->keys[k]), from_pb(m->next_key)) < 0;
        if (!rows[k].found || (m->more && is_below_next == r->is_reverse))
            continue;
        CHECK(seen < m->n_rows);
        const PbKeyValue *got = m->rows[seen++];
        CHECK_BYTES(from_pb(got->key), from_pb(r->keys[k]));
        CHECK_BYTES(from_pb(got->value), q->keys_only ? BYTES("") : from_pb(rows[k].value));
        CHECK_EQ(got->version, rows[k].version);
    }
    CHECK_EQ(seen, m->n_rows);
}

static void run_begin(struct run *r, uint64_t seed, const char *mode)
{
    *r = (struct run){ .cluster = start_cluster(seed, NODES, /* clients */ 1, mode) };
    prng_seed(&r->prng, seed);
    for (size_t k = 0; k < KEYS; k++) {
        r->keys[k] = draw_bytes(r, 1);
        r->keys[k].data[0] = (uint8_t)(k * 20);
    }
    for (size_t i = 0; i < sizeof taps / sizeof *taps; i++)
        taps[i].responses = 0;
    running = r;
}

static void run_end(struct run *r)
{
    running = NULL;
    arena_free(&r->arena);
    sim_cluster_free(r->cluster);
}

static void check_keys(struct run *r)
{
    static void (*const steps[])(struct run * r, size_t k) = { put_or_delete, compare_and_swap, get,
                                                               scan };
    for (unsigned i = 0; i < ROUNDS; i++) {
        r->key = prng_below(&r->prng, KEYS);
        steps[prng_below(&r->prng, sizeof steps / sizeof *steps)](r, r->key);
    }
}

TEST(handlers_of_keys_agree_with_protobuf_c)
{
    struct run r;
    run_begin(&r, /* seed */ 1, "strong");
    check_keys(&r);
    run_end(&r);
}

TEST(messages_of_hash_namespaces_agree_with_protobuf_c)
{
    struct run r;
    run_begin(&r, /* seed */ 2, "hash:8");
    check_keys(&r);
    CHECK(tap_of(NET_HASHED_SCAN)->responses > 50 && tap_of(NET_HASHED_WRITES)->responses > 50);
    run_end(&r);
}

/* Each key's values ascend, so the merge function keeps the newest one too. */
static void check_eventual(uint64_t seed, bool merges)
{
    struct run r;
    run_begin(&r, seed,
              merges ? "eventual+merge\nreturn function(a, b) return a > b and a or b end"
                     : "eventual");
    r.merges = merges;
    while (
        !split_at_bucket(r.cluster, /* bucket */ UINT16_MAX)) /* changes only the epoch's version */
        sim_cluster_run(r.cluster, 100 * MS);
    sim_cluster_run(r.cluster, 3 * SECOND);
    for (unsigned i = 0; i < 60; i++) {
        char text[300];
        r.key = prng_below(&r.prng, KEYS);
        snprintf(text, sizeof text, "\"%02u%*s\"", i, (int)prng_below(&r.prng, 250), "");
        ProtobufCBinaryData key = r.keys[r.key], value = pb_copy(&r.arena, BYTES(text));
        r.raw[r.key].value = value;
        PbRawPutResponse *put =
            ASK(&r, NET_RAW_PUT, PB(RawPutRequest, .namespace_id = NS, .key = key, .value = value),
                RawPutResponse);
        CHECK_EQ(pb_status(put->status, NULL), ERR_OK);
        sim_cluster_run(r.cluster, SECOND);
        PbRawGetResponse *got =
            ASK(&r, NET_RAW_GET, PB(RawGetRequest, .namespace_id = NS, .key = key), RawGetResponse);
        CHECK_BYTES(from_pb(got->value), from_pb(value));
    }
    CHECK(tap_of(NET_EVENTUAL_WRITES)->responses > 20);
    run_end(&r);
}

TEST(messages_of_eventual_namespaces_agree_with_protobuf_c)
{
    check_eventual(/* seed */ 4, /* merges */ false);
    check_eventual(/* seed */ 5, /* merges */ true);
}

/* Appends an assertion twice, and finds it by its id or as the newest one of its subject. */
static void append_and_query(struct run *r, unsigned round)
{
    char subject[16], object[320];
    snprintf(subject, sizeof subject, "s%u", (unsigned)prng_below(&r->prng, 5));
    snprintf(object, sizeof object, "%0*u", (int)prng_range(&r->prng, 1, 300), round);
    struct buf record = sign(subject, object);
    ProtobufCBinaryData bytes = to_pb(buf_bytes(&record));
    PbAppendAssertionRequest *append =
        PB(AppendAssertionRequest, .namespace_id = NS, .n_records = 1, .records = &bytes);
    PbAppendAssertionResponse *first =
        ASK(r, NET_APPEND_ASSERTION, append, AppendAssertionResponse);
    PbAppendAssertionResponse *second =
        ASK(r, NET_APPEND_ASSERTION, append, AppendAssertionResponse);
    CHECK(first->n_results == 1 && second->n_results == 1);
    PbAssertionResult *result = first->results[0];
    CHECK(pb_status(result->status, NULL) == ERR_OK && result->fault == 0 && !result->duplicate);
    CHECK(second->results[0]->duplicate && second->results[0]->hlc == result->hlc);
    PbQueryAssertionsRequest *q = PB(QueryAssertionsRequest, .namespace_id = NS,
                                     .subject = PB_TEXT(subject), .limit = 1, .ids = &result->id);
    q->n_ids = draw_bool(r);
    PbQueryAssertionsResponse *page = ASK(r, NET_QUERY_ASSERTIONS, q, QueryAssertionsResponse);
    CHECK(pb_status(page->status, NULL) == ERR_OK && page->n_assertions == 1 &&
          page->n_missing == 0);
    CHECK(page->hlc == result->hlc && page->more == (page->next.len > 0) && page->shards > 0);
    CHECK(page->assertions[0]->hlc == result->hlc && page->assertions[0]->shard == result->shard);
    CHECK_BYTES(from_pb(page->assertions[0]->record), buf_bytes(&record));
    buf_free(&record);
}

TEST(handlers_of_assertions_agree_with_protobuf_c)
{
    struct run r;
    run_begin(&r, /* seed */ 3, "assertion:8");
    for (unsigned i = 0; i < 100; i++)
        append_and_query(&r, i);
    run_end(&r);
}

TEST_MAIN()
