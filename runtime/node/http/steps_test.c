/* Requests with one idempotency key race against a model of the cluster, which delays, loses and refuses messages, and
 * forgets numbers. tests/clients/http_data.sh tests the other steps on a node. */
#include "steps.h"

#include "base/must.h"
#include "base/pb.h"
#include "base/prng.h"
#include "base/test.h"
#include "model/txn_wire.h"
#include "decode/message.h"
#include "net/status.h"
#include "proto/txnpb.h"

enum { DATA_NS = 1, POINTER_NS, RECORD_NS };
enum { CLIENTS = 3, NUMBERS_MAX = 256, LATE_MAX = 8, IDS_MAX = 4096 };
enum age { FROM_BEFORE, UPGRADED, NEW }; /* of a cluster, as a node sees it */

struct cluster {
    struct row {
        struct buf key, value;
        uint64_t version;
    } pointer, record;
    uint64_t clock;
    uint64_t value_version;        /* of the key that the transaction reads */
    uint64_t floor;                /* numbers up to it are forgotten */
    uint64_t answered[IDS_MAX];    /* by client id: so are those below it */
    uint64_t results[NUMBERS_MAX]; /* by number: the version, 1 for a conflict, 0 for none */
    unsigned effects;
    uint64_t version, version_read; /* of the effect, and what it has checked */
};

static void answer_read(struct cluster *c, const PbTxnReadRequest *q, struct buf *out)
{
    const struct row *r = q->namespace_id == RECORD_NS ? &c->record : &c->pointer;
    PbTxnRow *row = PB(TxnRow, .version = c->value_version, .value = to_pb(BYTES("v")));
    if (q->namespace_id != DATA_NS) {
        row->version = bytes_equal(from_pb(q->key), buf_bytes(&r->key)) ? r->version : 0;
        row->value = to_pb(buf_bytes(&r->value));
    }
    PB_ENCODE(out,
              PB(TxnReadResponse, .status = PB(Status), .rows = &row, .n_rows = row->version != 0));
}

static void write_record(struct cluster *c, const PbTxnRequest *q, struct buf *out)
{
    struct row *r = q->namespace_id == RECORD_NS ? &c->record : &c->pointer;
    bool holds = q->n_checks == 0 || q->checks[0]->version == r->version;
    if (holds) {
        r->version = q->writes[0]->kind == TXN_WRITE_PUT ? ++c->clock : 0;
        buf_clear(&r->key);
        must_append(&r->key, from_pb(q->writes[0]->key));
        buf_clear(&r->value);
        must_append(&r->value, from_pb(q->writes[0]->value));
    }
    PB_ENCODE(out, PB(TxnResponse, .status = PB(Status, .code = holds ? ERR_OK : ERR_CONFLICT),
                      .hlc = 1, .version = r->version));
}

static void cluster_free(struct cluster *c)
{
    buf_free(&c->pointer.key);
    buf_free(&c->pointer.value);
    buf_free(&c->record.key);
    buf_free(&c->record.value);
}

static void write_data(struct cluster *c, const PbTxnRequest *q, struct buf *out)
{
    uint64_t seq = q->context->seq, *answered = &c->answered[q->context->client_id];
    CHECK(seq > 0 && seq < NUMBERS_MAX && q->context->client_id < IDS_MAX);
    *answered = q->context->answered > *answered ? q->context->answered : *answered;
    bool is_expired = seq <= c->floor || seq < *answered;
    if (!is_expired && c->results[seq] == 0) {
        c->results[seq] = 1;
        if (q->checks[0]->version == c->value_version) {
            c->effects++;
            c->version_read = c->value_version;
            c->results[seq] = c->version = c->value_version = ++c->clock;
        }
    }
    err_t rc = is_expired ? ERR_SESSION_EXPIRED : c->results[seq] == 1 ? ERR_CONFLICT : ERR_OK;
    PB_ENCODE(out, PB(TxnResponse, .status = PB(Status, .code = rc), .hlc = 1,
                      .version = rc == ERR_OK ? c->results[seq] : 0));
}

static void handle(struct cluster *c, enum net_method method, struct bytes message, struct buf *out)
{
    struct arena arena = { 0 };
    if (method == NET_TXN_READ) {
        answer_read(c, PB_DECODE(TxnReadRequest, message, &arena, NULL), out);
    } else {
        const PbTxnRequest *q = PB_DECODE(TxnRequest, message, &arena, NULL);
        (q->namespace_id != DATA_NS ? write_record : write_data)(c, q, out);
    }
    arena_free(&arena);
}

struct client {
    struct http_data data;
    struct http_steps steps;
    struct buf request;
};

static void client_free(struct client *k)
{
    http_steps_end(&k->steps);
    http_steps_free(&k->steps);
    http_data_free(&k->data);
    buf_free(&k->request);
}

static void client_begin_with(struct client *k, const struct http_moment *now, enum age age,
                              const char *json)
{
    const struct value none = { .kind = VALUE_MAP };
    struct err e;
    client_free(k);
    *k = (struct client){ .data = { .op = DATA_TXN, .ns = DATA_NS } };
    CHECK_OK(http_data_make_request(&k->data, BYTES(""), &none, BYTES(json), &k->request, &e), e);
    k->steps = (struct http_steps){ .data = &k->data,
                                    .request = buf_bytes(&k->request),
                                    .record_ns = age == FROM_BEFORE ? 0 : RECORD_NS,
                                    .pointer = { .ns = POINTER_NS, .is_needed = age != NEW } };
    must_append(&k->steps.pointer.key, BYTES("key"));
    http_steps_begin(&k->steps, now);
}

#define ADD_TO(key) "{\"reads\":[{\"key\":\"k\"}],\"writes\":[{\"add\":\"" key "\"}]}"

static void client_begin(struct client *k, const struct http_moment *now)
{
    client_begin_with(k, now, NEW, ADD_TO("k"));
}

/* Returns the HTTP status. */
static unsigned check_response(const struct cluster *c, const struct client *k)
{
    struct buf json = { 0 };
    unsigned status = http_data_answer(&k->data, buf_bytes(&k->steps.response), &json);
    char *want = must_format(
        "{\"reads\":[{\"value\":\"v\",\"version\":\"%llu\"}],\"version\":\"%llu\",\"sum\":\"0\"}\n",
        (unsigned long long)c->version_read, (unsigned long long)c->version);
    CHECK(status == 200 || status == 503 || status == 504);
    if (status == 200)
        CHECK_BYTES(buf_bytes(&json), BYTES(want));
    free(want);
    buf_free(&json);
    return status;
}

/* A request with another key, and so with another number, acknowledges what it may. */
static void acknowledge(struct cluster *c, struct net_once_ids *numbers)
{
    struct net_once other = { 0 };
    struct net_once_hold hold = { 0 };
    net_once_draw(&other, numbers, &hold, /* waits */ false, /* stamp */ 0);
    CHECK(other.client < IDS_MAX);
    c->answered[other.client] = net_once_answered(&hold, &other);
    net_once_release(&hold, /* is_needed */ false);
}

/* Returns how many requests got 200. */
static unsigned race(uint64_t seed, enum age oldest, enum age newest)
{
    struct prng p;
    struct cluster c = { .clock = 10, .value_version = 10 };
    struct net_once_ids numbers = { 0 };
    struct http_moment now = { &numbers, .is_awaited = true };
    struct client clients[CLIENTS] = { 0 };
    struct buf late[LATE_MAX] = { 0 }, message = { 0 }, response = { 0 };
    unsigned successes = 0;
    prng_seed(&p, seed);
    for (unsigned turn = 0; turn < 100; turn++) {
        struct client *k = &clients[prng_below(&p, CLIENTS)];
        struct buf *copy = &late[prng_below(&p, LATE_MAX)];
        uint64_t fault = prng_below(&p, 24);
        now.may_retry = prng_below(&p, 4) != 0;
        c.value_version = prng_below(&p, 6) == 0 ? ++c.clock : c.value_version;
        c.floor = prng_below(&p, 30) == 0 ? numbers.last : c.floor;
        if (prng_below(&p, 8) == 0)
            acknowledge(&c, &numbers);
        if (copy->len > 0)
            handle(&c, NET_TXN, buf_bytes(copy), &response);
        buf_clear(copy);
        if (k->steps.data == NULL || fault == 0) /* its node has died */
            client_begin_with(k, &now, prng_below(&p, 2) ? oldest : newest, ADD_TO("k"));
        buf_clear(&message);
        buf_clear(&response);
        enum net_method method = http_steps_message(&k->steps, &now, &message);
        if (fault == 1 || fault == 2) {
            must(net_status_append(&response, ERR_UNAVAILABLE, NULL, 0));
        } else if (fault < 6 && method == NET_TXN) {
            must_append(copy, buf_bytes(&message));
            must(net_status_append(&response, ERR_UNDETERMINED, NULL, 0));
        } else {
            handle(&c, method, buf_bytes(&message), &response);
        }
        if (http_steps_answer(&k->steps, &now, buf_bytes(&response)) == HTTP_STEP_DONE) {
            successes += check_response(&c, k) == 200;
            /* the result of an effect is lost only if the region has forgotten it by itself */
            struct bytes why = net_status_of(buf_bytes(&k->steps.response)).message;
            CHECK(!bytes_starts_with(why, BYTES("an earlier attempt")) || c.effects == 0 ||
                  k->steps.once.seq <= c.floor);
            http_steps_end(&k->steps);
            k->steps.data = NULL;
        }
        CHECK(c.effects <= 1);
    }
    for (unsigned i = 0; i < CLIENTS; i++)
        client_free(&clients[i]);
    for (unsigned i = 0; i < LATE_MAX; i++)
        buf_free(&late[i]);
    buf_free(&message);
    buf_free(&response);
    cluster_free(&c);
    return successes;
}

TEST(requests_with_one_key_have_one_effect_and_one_result)
{
    static const enum age ages[][2] = { { FROM_BEFORE, FROM_BEFORE },
                                        { FROM_BEFORE, UPGRADED },
                                        { NEW, NEW } };
    for (size_t i = 0; i < sizeof ages / sizeof *ages; i++) {
        unsigned answered = 0;
        for (uint64_t seed = 1; seed <= 3000; seed++)
            answered += race(seed, ages[i][0], ages[i][1]) > 1;
        CHECK(answered > 1000); /* in the others the region has forgotten a number in doubt */
    }
}

/* Runs a whole request, and returns its HTTP status. In a cut, the namespace of the pointers does not answer. */
static unsigned post(struct cluster *c, enum age age, bool is_cut, const char *json)
{
    struct net_once_ids numbers = { .last = c->clock };
    struct http_moment now = { &numbers, .is_awaited = true };
    struct client k = { 0 };
    struct buf message = { 0 }, response = { 0 };
    client_begin_with(&k, &now, age, json);
    for (enum http_step step = HTTP_STEP_NEXT; step != HTTP_STEP_DONE; now.elapsed_ms += 200) {
        struct arena arena = { 0 };
        now.may_retry = now.elapsed_ms < 10000;
        buf_clear(&message);
        buf_clear(&response);
        enum net_method method = http_steps_message(&k.steps, &now, &message);
        if (is_cut &&
            PB_DECODE(KeyRequest, buf_bytes(&message), &arena, NULL)->namespace_id == POINTER_NS)
            must(net_status_append(&response, ERR_UNAVAILABLE, NULL, 0));
        else
            handle(c, method, buf_bytes(&message), &response);
        step = http_steps_answer(&k.steps, &now, buf_bytes(&response));
        arena_free(&arena);
    }
    unsigned status = http_data_answer(&k.data, buf_bytes(&k.steps.response), &message);
    client_free(&k);
    buf_free(&message);
    buf_free(&response);
    return status;
}

TEST(request_is_done_once_before_in_and_after_a_cut)
{
    for (int begins_in_cut = 0; begins_in_cut < 2; begins_in_cut++) {
        struct cluster c = { .clock = 10, .value_version = 10 };
        for (int i = 0; i < 3; i++)
            CHECK_EQ(post(&c, NEW, /* is_cut */ (i + begins_in_cut) % 2, ADD_TO("k")), 200);
        CHECK_EQ(post(&c, NEW, /* is_cut */ false, ADD_TO("other")), 422);
        CHECK_EQ(c.effects, 1);
        cluster_free(&c);
    }
}

TEST(request_from_before_the_upgrade_is_not_repeated_in_a_cut)
{
    struct cluster c = { .clock = 10, .value_version = 10 };
    CHECK_EQ(post(&c, FROM_BEFORE, /* is_cut */ false, ADD_TO("k")), 200);
    CHECK_EQ(post(&c, UPGRADED, /* is_cut */ true, ADD_TO("k")), 503);
    CHECK_EQ(post(&c, UPGRADED, /* is_cut */ false, ADD_TO("k")), 200);
    CHECK_EQ(post(&c, UPGRADED, /* is_cut */ false, ADD_TO("other")), 422);
    CHECK_EQ(c.effects, 1);
    cluster_free(&c);
}

TEST(pointer_without_a_record_does_not_refuse_another_request)
{
    struct cluster c = { .clock = 10, .value_version = 10 };
    CHECK_EQ(post(&c, NEW, /* is_cut */ false, ADD_TO("mistake")), 200);
    c.record.version = 0; /* as after a request that was refused */
    CHECK_EQ(post(&c, NEW, /* is_cut */ false, ADD_TO("k")), 200);
    CHECK_EQ(post(&c, NEW, /* is_cut */ false, ADD_TO("mistake")), 422);
    cluster_free(&c);
}

TEST(number_is_acknowledged_when_its_result_is_in_the_record)
{
    struct cluster c = { .clock = 10, .value_version = 10 };
    struct net_once_ids numbers = { 0 };
    struct http_moment now = { &numbers, .may_retry = true, .is_awaited = true };
    struct client k = { 0 };
    struct buf message = { 0 }, response = { 0 };
    client_begin(&k, &now);
    for (enum http_step step = HTTP_STEP_NEXT; step != HTTP_STEP_DONE;) {
        buf_clear(&message);
        buf_clear(&response);
        enum net_method method = http_steps_message(&k.steps, &now, &message);
        handle(&c, method, buf_bytes(&message), &response);
        step = http_steps_answer(&k.steps, &now, buf_bytes(&response));
    }
    uint64_t client = k.steps.once.client, seq = numbers.last;
    CHECK_EQ(c.answered[client], seq);
    client_free(&k);
    acknowledge(&c, &numbers);
    CHECK(c.answered[client] > seq);
    buf_free(&message);
    buf_free(&response);
    cluster_free(&c);
}

TEST(number_from_a_wrong_clock_is_given_up)
{
    struct cluster c = { .clock = 10, .value_version = 10 };
    struct net_once_ids numbers = { .last = NUMBERS_MAX };
    struct http_moment now = { &numbers, .may_retry = true, .is_awaited = true };
    struct client k = { 0 };
    struct buf message = { 0 }, response = { 0 };
    enum http_step step = HTTP_STEP_NEXT;
    client_begin(&k, &now);
    for (int turn = 0; turn < 20 && step != HTTP_STEP_DONE; turn++) {
        buf_clear(&message);
        buf_clear(&response);
        enum net_method method = http_steps_message(&k.steps, &now, &message);
        if (k.steps.state == STEP_SEND && k.steps.once.seq >= NUMBERS_MAX)
            must(net_status_append(&response, ERR_HLC_REFUSED, NULL, 0));
        else
            handle(&c, method, buf_bytes(&message), &response);
        step = http_steps_answer(&k.steps, &now, buf_bytes(&response));
    }
    CHECK_EQ(c.effects, 1);
    CHECK_EQ(check_response(&c, &k), 200);
    client_free(&k);
    buf_free(&message);
    buf_free(&response);
    cluster_free(&c);
}

/* Answers the next message of a call with CALL_WAITS. Returns the step, and in `place` what the message had. */
static enum http_step answer_call(struct client *k, const struct http_moment *now, bool is_in_line,
                                  uint64_t *place)
{
    struct arena arena = { 0 };
    struct buf message = { 0 }, response = { 0 };
    CHECK_EQ(http_steps_message(&k->steps, now, &message), NET_CALL);
    *place = PB_DECODE(CallRequest, buf_bytes(&message), &arena, NULL)->place;
    PB_ENCODE(&response, PB(CallResponse, .status = PB(Status, .code = ERR_CALL_WAITS),
                            .is_in_line = is_in_line, .place = 33));
    enum http_step step = http_steps_answer(&k->steps, now, buf_bytes(&response));
    arena_free(&arena);
    buf_free(&message);
    buf_free(&response);
    return step;
}

TEST(call_without_a_wait_stays_in_line_until_its_time_is_over_but_not_in_a_wait)
{
    for (int has_run = 0; has_run < 2; has_run++) {
        struct http_moment now = { .may_retry = true, .is_awaited = true };
        struct client k = { .data = { .op = DATA_CALL, .method = NET_CALL },
                            .steps.data = &k.data };
        uint64_t place;
        http_steps_begin(&k.steps, &now);
        CHECK_EQ(answer_call(&k, &now, /* is_in_line */ true, &place), HTTP_STEP_RETRY);
        now.may_retry = has_run;
        CHECK_EQ(answer_call(&k, &now, /* is_in_line */ !has_run, &place), HTTP_STEP_DONE);
        CHECK_EQ(place, 33);
        CHECK_EQ(net_status_of(buf_bytes(&k.steps.response)).code, ERR_CALL_WAITS);
        client_free(&k);
    }
}

TEST_MAIN()
