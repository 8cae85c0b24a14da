/* Compares the client's codecs of the hello, scans and assertions with protobuf-c, on random messages. A server keeps
 * each request for protobuf-c to decode, and answers with what protobuf-c has encoded. */
#include "client_int.h"

#include "base/hex.h"
#include "base/test.h"
#include "decode/message.h"
#include "proto/adminpb.h"
#include "proto/assertpb.h"

#include "testing/fake_server.inc"

enum { ROUNDS = 500 };

#include "testing/draw_fixture.inc"

/* The test and the server's thread take turns: the test waits in a call while the server answers. */
static struct {
    struct fake server;
    struct buf request, response;
    uint16_t method; /* of `request` */
} wire;

static void keep_and_answer(struct fake *s, const struct net_frame *f)
{
    wire.method = f->method;
    buf_clear(&wire.request);
    if (buf_append(&wire.request, f->body) != ERR_OK)
        abort();
    fake_answer(s, f, buf_bytes(&wire.response));
}

static void serve(struct fake *s)
{
    struct net_frame f;
    while (fake_request(s, &f)) /* the hello is a request too */
        keep_and_answer(s, &f);
}

static void set_response(const ProtobufCMessage *m)
{
    buf_clear(&wire.response);
    pb_encode(&wire.response, m);
}

/* Returns the last request, a message of the type `Name` without unknown fields. */
#define REQUEST(d, method, Name) ((Pb##Name *)request(d, method, &Pb##Name##_descriptor))

static ProtobufCMessage *request(struct draw *d, uint16_t method,
                                 const ProtobufCMessageDescriptor *type)
{
    struct err e = { 0 };
    CHECK_EQ(wire.method, method);
    ProtobufCMessage *m = pb_decode(type, buf_bytes(&wire.request), /* unknown_max */ 0,
                                    DECODE_ITEMS_MAX, &d->arena, &e);
    if (m == NULL)
        fail_msg("%s", e.msg);
    return m;
}

static void with_server(void (*check)(struct draw *d))
{
    wire.server = (struct fake){ .scripts = { serve } };
    fake_start(&wire.server);
    for_each_seed(check);
    fake_stop(&wire.server);
    buf_free(&wire.request);
    buf_free(&wire.response);
}

static bool draw_bool(struct draw *d)
{
    return prng_chance(&d->prng, 1, 2);
}

/* Returns 1 to 63 letters, which end with a NUL. */
static const char *name(struct draw *d)
{
    char letters[64] = "";
    for (size_t i = prng_range(&d->prng, 1, sizeof letters - 1); i-- > 0;)
        letters[i] = (char)prng_range(&d->prng, 'a', 'z');
    return (const char *)pb_copy(&d->arena, bytes_from(letters, sizeof letters)).data;
}

static ProtobufCBinaryData id_of(struct draw *d, size_t len)
{
    return (ProtobufCBinaryData){ len, text(d, len).data };
}

static struct flotilla_bytes to_public(ProtobufCBinaryData b)
{
    return flotilla_bytes(b.data, b.len);
}

/* ---- Hello ---- */

/* Opens a handle with random options, which the server answers with a random hello. */
static struct flotilla *open_handle(struct draw *d)
{
    struct buf cluster = { 0 };
    struct flotilla *db;
    struct flotilla_error e;
    struct flotilla_server got;
    PbHelloResponse *m = PB(HelloResponse, .status = PB(Status), .protocol = 1);
    m->cluster_id = id_of(d, 16);
    m->node_id = number(d, 64);
    m->identity = to_pb(BYTES(name(d)));
    m->frame_max = (uint32_t)prng_range(&d->prng, 1 << 20, NET_FRAME_MAX);
    m->inflight_max = (uint32_t)number(d, 31) + 2;
    m->features = NET_FEATURE_TRACES;
    m->hlc = number(d, 62);
    set_response(&m->base);
    CHECK(hex_encode(from_pb(m->cluster_id), &cluster) == ERR_OK &&
          buf_append(&cluster, bytes_from("", 1)) == ERR_OK);
    struct flotilla_options o = { .size = sizeof o, .endpoint = wire.server.endpoint };
    o.identity = name(d);
    o.zone = draw_bool(d) ? name(d) : NULL;
    o.cluster_id = draw_bool(d) ? (const char *)cluster.data : NULL;
    if (flotilla_open(&o, &db, &e) != FLOTILLA_OK)
        fail_msg("%s", e.message);
    PbHelloRequest *want =
        PB(HelloRequest, .protocol_min = 1, .protocol_max = 1, .identity = PB_TEXT(o.identity),
           .features = NET_FEATURE_REDIRECTS | NET_FEATURE_POLL_PLACES);
    want->zone = to_pb(BYTES(o.zone != NULL ? o.zone : ""));
    if (o.cluster_id != NULL)
        want->cluster_id = m->cluster_id;
    struct buf sent = { 0 }; /* with the fields in the order of protobuf-c */
    PB_ENCODE(&sent, REQUEST(d, NET_HELLO, HelloRequest));
    CHECK_BYTES(buf_bytes(&sent), encode(d, &want->base));
    CHECK_EQ(flotilla_server(db, &got), FLOTILLA_OK);
    CHECK_BYTES(BYTES(got.identity), from_pb(m->identity));
    CHECK_BYTES(BYTES(got.cluster_id), BYTES((const char *)cluster.data));
    CHECK(got.node_id == m->node_id && got.protocol == m->protocol &&
          got.frame_max == m->frame_max && got.inflight_max == m->inflight_max);
    CHECK(db->current->clock == m->hlc);
    buf_free(&sent);
    buf_free(&cluster);
    return db;
}

static void check_hello(struct draw *d)
{
    flotilla_close(open_handle(d));
}

TEST(hellos_agree_with_protobuf_c)
{
    with_server(check_hello);
}

/* ---- Scans ---- */

/* Returns a random key that begins with this byte. */
static ProtobufCBinaryData key_from(struct draw *d, uint8_t first)
{
    ProtobufCBinaryData key = text(d, 1);
    key.data[0] = first;
    return key;
}

/* Has the server send a page of random rows, and reads them. `next_key` is empty for the last page. */
static void check_page(struct draw *d, struct flotilla_scan *scan, ProtobufCBinaryData next_key)
{
    PbRawScanResponse *m =
        PB(RawScanResponse, .status = PB(Status), .more = next_key.len > 0, .next_key = next_key);
    for (uint64_t count = prng_range(&d->prng, 1, 4); count > 0; count--) {
        PbKeyValue *row = PB_NEW(&d->arena, KeyValue, .key = text(d, 1));
        row->value = text(d, 0);
        row->version = number(d, 64);
        PB_ADD(&d->arena, m, rows, row);
    }
    set_response(&m->base);
    for (size_t i = 0; i < m->n_rows; i++) {
        struct flotilla_row row;
        struct flotilla_error e;
        if (!flotilla_scan_next(scan, &row, &e))
            fail_msg("row %zu: %s", i, e.message);
        CHECK_BYTES(client_bytes(row.key), from_pb(m->rows[i]->key));
        CHECK_BYTES(client_bytes(row.value), from_pb(m->rows[i]->value));
        CHECK_EQ(row.version, m->rows[i]->version);
    }
}

static void check_scan(struct draw *d)
{
    static const struct {
        int (*begin)(struct flotilla *f, uint32_t ns, const struct flotilla_range *range,
                     struct flotilla_scan **ret, struct flotilla_error *error);
        uint16_t method;
        bool reverse;
    } kinds[] = { { flotilla_scan, NET_RAW_SCAN, false },
                  { flotilla_cas_scan, NET_CAS_SCAN, false },
                  { flotilla_scan_reverse, NET_RAW_SCAN_REVERSE, true },
                  { flotilla_cas_scan_reverse, NET_CAS_SCAN_REVERSE, true } };
    struct flotilla *db = open_handle(d);
    size_t kind = prng_below(&d->prng, sizeof kinds / sizeof *kinds);
    ProtobufCBinaryData none = { 0 }, middle = key_from(d, 'm');
    ProtobufCBinaryData start = draw_bool(d) ? key_from(d, 'a') : none;
    ProtobufCBinaryData end = draw_bool(d) ? key_from(d, 'z') : none;
    uint32_t ns = (uint32_t)number(d, 32) | 1;
    struct flotilla_range range = { .start = to_public(start), .keys_only = draw_bool(d) };
    struct flotilla_scan *scan;
    struct flotilla_row row;
    struct flotilla_error e;
    range.end = (struct flotilla_bytes){ end.data, end.len };
    range.page = (uint32_t)number(d, 32) | 1;
    CHECK_EQ(kinds[kind].begin(db, ns, &range, &scan, &e), FLOTILLA_OK);
    for (int page = 0; page < 2; page++) {
        check_page(d, scan, page == 0 ? middle : none);
        const PbRawScanRequest *q = REQUEST(d, kinds[kind].method, RawScanRequest);
        CHECK(q->namespace_id == ns && q->limit == range.page && q->keys_only == range.keys_only);
        CHECK_BYTES(from_pb(q->start_key), from_pb(start));
        if (end.len > 0) {
            CHECK_EQ(q->end_case, FLOTILLA__KV__RAW_SCAN_REQUEST__END_END_KEY);
            CHECK_BYTES(from_pb(q->end_key), from_pb(end));
        } else {
            CHECK(q->end_case == FLOTILLA__KV__RAW_SCAN_REQUEST__END_UNBOUNDED && q->unbounded);
        }
        *(kinds[kind].reverse ? &end : &start) = middle;
    }
    CHECK(!flotilla_scan_next(scan, &row, &e) && e.code == FLOTILLA_OK);
    flotilla_scan_close(scan);
    flotilla_close(db);
}

TEST(scans_agree_with_protobuf_c)
{
    with_server(check_scan);
}

/* ---- Assertions ---- */

static PbAssertionResult *draw_result(struct draw *d)
{
    PbAssertionResult *m = PB_NEW(&d->arena, AssertionResult, .status = PB_NEW(&d->arena, Status));
    m->id = id_of(d, FLOTILLA_ASSERTION_ID);
    m->hlc = number(d, 62);
    m->shard = (uint32_t)number(d, 32);
    m->duplicate = draw_bool(d);
    m->fault = (uint32_t)number(d, 5);
    if (m->fault != 0) {
        m->status->code = ERR_INVALID_ARGUMENT;
        m->status->message = to_pb(BYTES(name(d)));
    }
    return m;
}

static void check_append(struct draw *d)
{
    enum { RECORDS_MAX = 4 };
    struct flotilla *db = open_handle(d);
    struct flotilla_bytes records[RECORDS_MAX];
    struct flotilla_appended got[RECORDS_MAX];
    struct flotilla_error e;
    size_t count = prng_range(&d->prng, 1, RECORDS_MAX);
    flotilla_set_seen(db, number(d, 62));
    PbAppendAssertionRequest *q =
        PB(AppendAssertionRequest, .context = PB(Context, .hlc = flotilla_seen(db)),
           .namespace_id = (uint32_t)number(d, 32) | 1);
    PbAppendAssertionResponse *m = PB(AppendAssertionResponse, .status = PB(Status));
    for (size_t i = 0; i < count; i++) {
        PB_ADD(&d->arena, q, records, text(d, 0));
        PB_ADD(&d->arena, m, results, draw_result(d));
        records[i] = to_public(q->records[i]);
    }
    set_response(&m->base);
    CHECK_EQ(flotilla_assertion_append(db, q->namespace_id, records, count, got, &e), FLOTILLA_OK);
    CHECK_EQ(wire.method, NET_APPEND_ASSERTION);
    CHECK_BYTES(buf_bytes(&wire.request), encode(d, &q->base));
    for (size_t i = 0; i < count; i++) {
        const PbAssertionResult *want = m->results[i];
        CHECK(got[i].code == (int)want->status->code && got[i].stamp == want->hlc &&
              got[i].shard == want->shard && got[i].duplicate == (want->duplicate != 0) &&
              got[i].fault == want->fault);
        CHECK_BYTES(bytes_from(got[i].id, sizeof got[i].id), from_pb(want->id));
        CHECK_BYTES(BYTES(got[i].message), from_pb(want->status->message));
    }
    flotilla_close(db);
}

TEST(appends_of_assertions_agree_with_protobuf_c)
{
    with_server(check_append);
}

static PbQueryAssertionsResponse *draw_page(struct draw *d)
{
    PbQueryAssertionsResponse *m =
        PB_NEW(&d->arena, QueryAssertionsResponse, .status = PB_NEW(&d->arena, Status));
    for (uint64_t count = prng_below(&d->prng, 4); count > 0; count--) {
        PbStoredAssertion *one = PB_NEW(&d->arena, StoredAssertion, .record = text(d, 0));
        one->hlc = number(d, 62);
        one->shard = (uint32_t)number(d, 32);
        PB_ADD(&d->arena, m, assertions, one);
    }
    for (uint64_t count = prng_below(&d->prng, 4); count > 0; count--)
        PB_ADD(&d->arena, m, missing, (uint32_t)number(d, 32));
    m->more = draw_bool(d);
    m->next = text(d, 0);
    m->shards = (uint32_t)number(d, 32);
    return m;
}

static void check_query(struct draw *d)
{
    struct flotilla *db = open_handle(d);
    const PbQueryAssertionsResponse *m = draw_page(d);
    PbQueryAssertionsRequest *q = PB(QueryAssertionsRequest, .subject = text(d, 0));
    uint8_t ids[3][FLOTILLA_ASSERTION_ID];
    struct flotilla_assertion_page got;
    struct flotilla_error e;
    prng_fill(&d->prng, ids, sizeof ids);
    for (size_t i = 0, count = prng_below(&d->prng, 4); i < count; i++)
        PB_ADD(&d->arena, q, ids, to_pb(bytes_from(ids[i], sizeof ids[i])));
    q->namespace_id = (uint32_t)number(d, 32) | 1;
    q->predicate = text(d, 0);
    q->oldest_first = draw_bool(d);
    q->limit = (uint32_t)number(d, 32);
    q->from = number(d, 64);
    q->after = text(d, 0);
    struct flotilla_assertion_filter filter = { .ids = (const void *)ids,
                                                .id_count = q->n_ids,
                                                .subject = to_public(q->subject),
                                                .predicate = to_public(q->predicate),
                                                .oldest_first = q->oldest_first,
                                                .limit = q->limit,
                                                .from = q->from,
                                                .after = to_public(q->after) };
    set_response(&m->base);
    CHECK_EQ(flotilla_assertion_query(db, q->namespace_id, &filter, &got, &e),
             m->n_missing > 0 ? FLOTILLA_UNAVAILABLE : FLOTILLA_OK);
    CHECK_EQ(wire.method, NET_QUERY_ASSERTIONS);
    CHECK_BYTES(buf_bytes(&wire.request), encode(d, &q->base));
    CHECK(got.count == m->n_assertions && got.missing_count == m->n_missing &&
          got.more == (m->more != 0) && got.shards == m->shards);
    CHECK_BYTES(client_bytes(got.next), from_pb(m->next));
    for (size_t i = 0; i < got.count; i++) {
        const PbStoredAssertion *want = m->assertions[i];
        CHECK_BYTES(client_bytes(got.items[i].record), from_pb(want->record));
        CHECK(got.items[i].stamp == want->hlc && got.items[i].shard == want->shard);
    }
    for (size_t i = 0; i < got.missing_count; i++)
        CHECK_EQ(got.missing[i], m->missing[i]);
    flotilla_assertion_page_free(&got);
    flotilla_close(db);
}

TEST(queries_of_assertions_agree_with_protobuf_c)
{
    with_server(check_query);
}

TEST_MAIN()
