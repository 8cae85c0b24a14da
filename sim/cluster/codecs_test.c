/* Compares the hand-written codecs of a node with protobuf-c, which encodes random requests and decodes the responses.
 * A response must have no unknown field, and its values must be those of a model. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "assert/assertion_row.h"
#include "base/pb.h"
#include "base/test.h"
#include "decode/message.h"
#include "net/method.h"
#include "net/status.h"
#include "proto/assertpb.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "storage/store.h"

#include "assertions_fixture.inc"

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
};

/* Sends a request to a random node, and returns the response, a message of the type `Name`. */
#define ASK(r, method, request, Name)                                                              \
    ((Pb##Name *)ask(r, method, &(request)->base, &Pb##Name##_descriptor))

static ProtobufCMessage *ask(struct run *r, uint16_t method, const ProtobufCMessage *request,
                             const ProtobufCMessageDescriptor *type)
{
    struct buf body = { 0 }, reply = { 0 };
    struct err e = { 0 };
    pb_encode(&body, request);
    CHECK(send_request(r->cluster, (unsigned)prng_below(&r->prng, NODES), method, &body,
                       20 * SECOND, &reply));
    ProtobufCMessage *m =
        pb_decode(type, buf_bytes(&reply), /* unknown_max */ 0, DECODE_ITEMS_MAX, &r->arena, &e);
    if (m == NULL)
        fail_msg("%s", e.msg);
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

/* Scans from key `k`. Both kinds of scan have the same fields. */
static void scan(struct run *r, size_t k)
{
    bool is_cas = draw_bool(r);
    const struct row *rows = is_cas ? r->cas : r->raw;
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
    PbRawScanResponse *m = ASK(r, is_cas ? NET_CAS_SCAN : NET_RAW_SCAN, q, RawScanResponse);
    CHECK(pb_status(m->status, NULL) == ERR_OK && m->hlc != 0 && m->n_rows <= q->limit);
    for (; k < end && (!m->more || bytes_compare(from_pb(r->keys[k]), from_pb(m->next_key)) < 0);
         k++) {
        if (!rows[k].found)
            continue;
        CHECK(seen < m->n_rows);
        const PbKeyValue *got = m->rows[seen++];
        CHECK_BYTES(from_pb(got->key), from_pb(r->keys[k]));
        CHECK_BYTES(from_pb(got->value), q->keys_only ? BYTES("") : from_pb(rows[k].value));
        CHECK_EQ(got->version, rows[k].version);
    }
    CHECK_EQ(seen, m->n_rows);
}

static void check_keys(uint64_t seed, const char *mode)
{
    static void (*const steps[])(struct run * r, size_t k) = { put_or_delete, compare_and_swap, get,
                                                               scan };
    struct run r = { .cluster = start_cluster(seed, NODES, /* clients */ 1, mode) };
    prng_seed(&r.prng, seed);
    for (size_t k = 0; k < KEYS; k++) {
        r.keys[k] = draw_bytes(&r, 1);
        r.keys[k].data[0] = (uint8_t)(k * 20);
    }
    for (unsigned i = 0; i < ROUNDS; i++) {
        size_t k = prng_below(&r.prng, KEYS);
        steps[prng_below(&r.prng, sizeof steps / sizeof *steps)](&r, k);
    }
    arena_free(&r.arena);
    sim_cluster_free(r.cluster);
}

TEST(handlers_of_keys_agree_with_protobuf_c)
{
    check_keys(/* seed */ 1, "strong");
    check_keys(/* seed */ 2, "hash:8");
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
    struct run r = { .cluster =
                         start_cluster(/* seed */ 3, NODES, /* clients */ 1, "assertion:8") };
    prng_seed(&r.prng, 3);
    for (unsigned i = 0; i < 100; i++)
        append_and_query(&r, i);
    arena_free(&r.arena);
    sim_cluster_free(r.cluster);
}

TEST_MAIN()
