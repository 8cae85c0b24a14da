/* Completion queues return every tag once, with the result of its operation. */
#include <stdlib.h>

#include "testing/fake_server.inc"

#define KEY FLOTILLA_TEXT("key")

/* Answers gets with the value "abc", and each CAS with CONFLICT: the key has version 44 and the value "now". All other
 * requests get OK. */
static void serve(struct fake *s)
{
    static const uint8_t found[] = { 0x0a, 0, 0x10, 1, 0x1a, 3, 'a', 'b', 'c' };
    static const uint8_t conflict[] = { 0x0a, 17, 0x08, 18, 0x12, 2,   'n', 'o',  0x1a, 9,
                                        0x08, 44, 0x1a, 3,  'n',  'o', 'w', 0x20, 1 };
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f))
        if (f.method == NET_RAW_GET)
            fake_answer(s, &f, bytes_from(found, sizeof found));
        else if (f.method == NET_CAS)
            fake_answer(s, &f, bytes_from(conflict, sizeof conflict));
        else
            fake_answer(s, &f, OK_RESPONSE);
}

static void never_answer(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f)) {}
}

struct fixture {
    struct fake s;
    struct flotilla *db;
    struct flotilla_queue *q;
};

static struct fixture *fixture_new(fake_script *script)
{
    struct fixture *fx = calloc(1, sizeof *fx);
    fx->s.scripts[0] = script;
    fake_start(&fx->s);
    fx->db = fake_connect(&fx->s, 10000);
    CHECK_EQ(flotilla_queue_open(fx->db, &fx->q, NULL), FLOTILLA_OK);
    return fx;
}

static void fixture_free(struct fixture *fx)
{
    flotilla_queue_close(fx->q);
    flotilla_close(fx->db);
    fake_stop(&fx->s);
    free(fx);
}

static int submit(struct fixture *fx, enum flotilla_op_kind kind, uint64_t tag)
{
    struct flotilla_op op = {
        .kind = kind, .ns = 1, .key = KEY, .value = FLOTILLA_TEXT("v"), .want_current = true
    };
    return flotilla_queue_submit(fx->q, &op, tag, NULL);
}

TEST(queue_returns_every_tag_once)
{
    enum { N = 1000 };
    struct fixture *fx = fixture_new(serve);
    struct flotilla_completion c;
    bool seen[N] = { false };
    CHECK(!flotilla_queue_next(fx->q, -1, &c)); /* nothing is pending, so it does not wait */
    for (uint64_t i = 0; i < N; i++)
        CHECK_EQ(submit(fx, i % 2 == 0 ? FLOTILLA_OP_GET : FLOTILLA_OP_RAW_PUT, i), FLOTILLA_OK);
    CHECK_EQ(flotilla_queue_pending(fx->q), N);
    while (flotilla_queue_next(fx->q, -1, &c)) {
        CHECK(c.tag < N && !seen[c.tag]);
        seen[c.tag] = true;
        CHECK_EQ(c.code, FLOTILLA_OK);
        CHECK_STR(c.message, "");
        CHECK_EQ(c.value.data != NULL, c.tag % 2 == 0);
        if (c.tag % 2 == 0)
            CHECK_STR(c.value.data, "abc"); /* the value is followed by a NUL */
    }
    CHECK_EQ(flotilla_queue_pending(fx->q), 0);
    for (size_t i = 0; i < N; i++)
        CHECK(seen[i]);
    fixture_free(fx);
}

TEST(queue_copies_value_and_message)
{
    struct fixture *fx = fixture_new(serve);
    struct flotilla_completion c;
    CHECK_EQ(submit(fx, FLOTILLA_OP_CAS_PUT, UINT64_MAX), FLOTILLA_OK);
    CHECK(flotilla_queue_next(fx->q, 5000, &c));
    CHECK(c.tag == UINT64_MAX);
    CHECK_EQ(c.code, FLOTILLA_CONFLICT);
    CHECK_STR(c.message, "no");
    CHECK_EQ(c.version, 44);
    CHECK_BYTES(bytes_from(c.value.data, c.value.len), BYTES("now"));
    fixture_free(fx);
}

TEST(queue_next_waits_at_most_its_timeout)
{
    struct fixture *fx = fixture_new(never_answer);
    struct flotilla_completion c;
    CHECK_EQ(submit(fx, FLOTILLA_OP_GET, 1), FLOTILLA_OK);
    CHECK(!flotilla_queue_next(fx->q, 0, &c));
    CHECK(!flotilla_queue_next(fx->q, 30, &c));
    CHECK_EQ(flotilla_queue_pending(fx->q), 1);
    while (atomic_load(&fx->s.requests) < 1) /* a call that does not wait still sends requests */
        CHECK(!flotilla_queue_next(fx->q, 0, &c));
    fixture_free(fx);
}

TEST(queue_refused_operation_is_not_pending)
{
    struct fixture *fx = fixture_new(serve);
    struct flotilla_error e;
    struct flotilla_op op = { .kind = FLOTILLA_OP_GET, .ns = 1 };
    CHECK_EQ(flotilla_queue_submit(fx->q, &op, 1, &e), FLOTILLA_INVALID_ARGUMENT);
    CHECK_CONTAINS(e.message, "the key is empty");
    CHECK_EQ(flotilla_queue_pending(fx->q), 0);
    fixture_free(fx);
}

TEST(queue_close_leaves_operations_running)
{
    struct fixture *fx = fixture_new(serve);
    struct flotilla_completion c;
    for (uint64_t i = 0; i < 10; i++)
        CHECK_EQ(submit(fx, FLOTILLA_OP_GET, i), FLOTILLA_OK);
    CHECK(flotilla_queue_next(fx->q, -1, &c));
    flotilla_queue_close(fx->q);
    while (flotilla_pending(fx->db) > 0)
        flotilla_wait(fx->db, -1);
    CHECK_EQ(flotilla_queue_open(fx->db, &fx->q, NULL), FLOTILLA_OK);
    for (uint64_t i = 0; i < 10; i++)
        CHECK_EQ(submit(fx, FLOTILLA_OP_GET, i), FLOTILLA_OK);
    fixture_free(fx); /* closes the handle while all operations are running */
}

/* Receives a batch and a put, and only then answers both. */
static void answer_batch_late(struct fake *s)
{
    struct net_frame batch, put;
    /* a BatchResponse: Status OK, one result that is OK, stamp 77 */
    static const uint8_t one_result[] = { 0x0a, 0, 0x12, 2, 0x0a, 0, 0x18, 77 };
    if (!fake_hello(s) || !fake_request(s, &batch))
        return;
    batch.body = (struct bytes){ 0 }; /* the body is valid only until the next request is read */
    if (!fake_request(s, &put))
        return;
    fake_answer(s, &batch, bytes_from(one_result, sizeof one_result));
    fake_answer(s, &put, OK_RESPONSE);
    while (fake_request(s, &put)) {}
}

TEST(queue_that_is_closed_writes_no_results_to_its_batches)
{
    struct fixture *fx = fixture_new(answer_batch_late);
    struct flotilla_completion c;
    struct flotilla_error e;
    struct flotilla_batch *batch = flotilla_batch_new();
    CHECK_EQ(flotilla_batch_put(batch, 1, KEY, FLOTILLA_TEXT("v")), FLOTILLA_OK);
    struct flotilla_op op = { .kind = FLOTILLA_OP_BATCH, .batch = batch };
    CHECK_EQ(flotilla_queue_submit(fx->q, &op, 1, &e), FLOTILLA_OK);
    CHECK(!flotilla_queue_next(fx->q, 100, &c)); /* the batch was sent, but has no result yet */
    flotilla_queue_close(fx->q);
    fx->q = NULL;
    CHECK_EQ(flotilla_batch_result(batch, 0, NULL), FLOTILLA_INVALID_ARGUMENT);
    /* The put below makes the server answer the batch too. The client must not write that result to the freed batch;
     * the address sanitizer would report it. */
    flotilla_batch_free(batch);
    CHECK_EQ(flotilla_raw_put(fx->db, 1, KEY, FLOTILLA_TEXT("v"), &e), FLOTILLA_OK);
    CHECK_EQ(flotilla_pending(fx->db), 0);
    fixture_free(fx);
}

TEST_MAIN()
