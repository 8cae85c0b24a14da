/* Tasks run beside each other on one handle, each with its own settings, and can be ended. */
#include <stdlib.h>

#include "fields/kvrpc.h"
#include "flotilla/task.h"
#include "flotilla/txn.h"
#include "testing/fake_server.inc"
#include "txn/txn_int.h"

enum { PATIENCE_MS = 60000 };

/* Answers two requests in reverse order, so a client that waits for the first one gets no answer. */
static void answer_pairs(struct fake *s)
{
    struct net_frame first, second;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &first) && fake_request(s, &second)) {
        fake_answer(s, &second, OK_RESPONSE);
        fake_answer_status(s, &first, ERR_MODE_MISMATCH, "the first", 0);
    }
}

/* Each page of a scan is empty, and names a next one. */
static void scan_without_end(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    for (uint32_t page = 1; fake_request(s, &f); page++) {
        uint8_t body[32] = { 0x0a, 0 }, *at = body + 2;
        uint32_t key = htonl(page);
        pb_put_u64(&at, PB_RAW_SCAN_RESPONSE_MORE, 1);
        pb_put_bytes(&at, PB_RAW_SCAN_RESPONSE_NEXT_KEY, bytes_from(&key, sizeof key));
        fake_answer(s, &f, bytes_from(body, (size_t)(at - body)));
    }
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

static void fixture_open(struct fixture *fx, fake_script *script)
{
    *fx = (struct fixture){ .s.scripts[0] = script };
    fake_start(&fx->s);
    fx->db = fake_connect(&fx->s, PATIENCE_MS);
    CHECK_EQ(flotilla_queue_open(fx->db, &fx->q, NULL), FLOTILLA_OK);
}

static void fixture_close(struct fixture *fx)
{
    flotilla_queue_close(fx->q);
    flotilla_close(fx->db);
    fake_stop(&fx->s);
}

static void start_increment(struct fixture *fx, uint64_t tag)
{
    static char key[] = "n";
    struct flotilla_argument a[] = {
        { fx->db, 0 }, { NULL, 2 }, { key, 1 }, { NULL, 1 }, { NULL, 0 }
    };
    CHECK_EQ(flotilla_task_start(fx->q, "increment", a, 5, tag, NULL), FLOTILLA_OK);
}

static void expect(struct fixture *fx, uint64_t tag, int code)
{
    struct flotilla_completion c = { 0 };
    CHECK(flotilla_queue_next(fx->q, -1, &c));
    CHECK_EQ(c.tag, tag);
    CHECK_EQ(c.code, code);
}

TEST(tasks_wait_beside_each_other)
{
    enum { N = 600 }; /* more than the stacks that are kept */
    struct fixture fx;
    struct flotilla_completion c;
    fixture_open(&fx, answer_pairs);
    for (uint64_t tag = 0; tag < N; tag++)
        start_increment(&fx, tag);
    size_t count = 0;
    for (; flotilla_queue_next(fx.q, -1, &c); count++)
        CHECK_EQ(c.code, c.tag % 2 == 0 ? FLOTILLA_MODE_MISMATCH : FLOTILLA_OK);
    CHECK_EQ(count, N);
    CHECK_EQ(flotilla_task_start(fx.q, "increment", NULL, 0, 0, NULL), FLOTILLA_INVALID_ARGUMENT);
    fixture_close(&fx);
}

TEST(task_has_its_own_timeout_and_ends_with_the_handle)
{
    struct fixture fx;
    fixture_open(&fx, never_answer);
    start_increment(&fx, 1);
    flotilla_set_timeout(fx.db, 50);
    start_increment(&fx, 2);
    struct flotilla_completion c = { 0 };
    CHECK(flotilla_queue_next(fx.q, -1, &c));
    CHECK_EQ(c.tag, 2);
    flotilla_end_tasks(fx.db);
    expect(&fx, 1, FLOTILLA_UNDETERMINED);
    fixture_close(&fx);
}

TEST(task_that_is_interrupted_reads_no_more)
{
    struct fixture fx;
    fixture_open(&fx, scan_without_end);
    struct flotilla_argument a[] = { { fx.db, 0 }, { NULL, 1 }, { NULL, 0 }, { NULL, 0 } };
    CHECK_EQ(flotilla_task_start(fx.q, "delete_range", a, 4, 7, NULL), FLOTILLA_OK);
    flotilla_task_interrupt(fx.q, 8);
    while (atomic_load(&fx.s.requests) < 3)
        flotilla_wait(fx.db, -1);
    flotilla_task_interrupt(fx.q, 7);
    expect(&fx, 7, FLOTILLA_CANCELLED);
    fixture_close(&fx);
}

TEST(task_that_is_interrupted_leaves_the_pause_of_a_retry)
{
    struct fixture fx;
    struct flotilla_txn *tx;
    struct flotilla_completion c;
    fixture_open(&fx, never_answer);
    CHECK_EQ(flotilla_txn_begin(fx.db, 2, &tx, NULL), FLOTILLA_OK);
    tx->code = FLOTILLA_ABORTED;
    tx->retries = 20; /* so the pause is the longest */
    tx->retry_until = UINT64_MAX;
    struct flotilla_argument a[] = { { tx, 0 } };
    CHECK_EQ(flotilla_task_start(fx.q, "txn_retry", a, 1, 7, NULL), FLOTILLA_OK);
    flotilla_task_interrupt(fx.q, 7);
    flotilla_process(fx.db);
    CHECK(flotilla_queue_take(fx.q, &c));
    flotilla_txn_close(tx);
    fixture_close(&fx);
}

TEST_MAIN()
