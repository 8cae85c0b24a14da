/* A handle in a libuv loop: the loop ends when no operation is pending, also if connections were lost. */
#include <stdlib.h>

#include "flotilla_uv.h"

#include "testing/fake_server.inc"

/* Answers each request with OK. */
static void serve(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f))
        fake_answer(s, &f, OK_RESPONSE);
}

/* Answers three requests, then closes the connection. */
static void serve_a_few(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    for (int i = 0; i < 3 && fake_request(s, &f); i++)
        fake_answer(s, &f, OK_RESPONSE);
}

static void never_answer(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f)) {}
}

/* Answers each request with NOT_LEADER, and names the server with the endpoint s->user as the leader. */
static void answer_not_leader(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f))
        fake_answer_not_leader(s, &f, s->user);
}

/* A loop with its handle, and the counts of the test. */
struct work {
    uv_loop_t loop;
    struct flotilla *db;
    struct flotilla_uv *uv;
    /* `left`: operations that the callbacks have yet to submit; `done`: results; `ok`: results with FLOTILLA_OK;
     * `stopped`: calls of stopped() */
    unsigned left, done, ok, stopped;
};

static struct work *work_new(const char *endpoint, uint32_t timeout_ms)
{
    struct work *w = calloc(1, sizeof *w);
    struct flotilla_error e;
    struct flotilla_options o = {
        .size = sizeof o, .endpoint = endpoint, .timeout_ms = timeout_ms, .lazy = true
    };
    CHECK_EQ(uv_loop_init(&w->loop), 0);
    CHECK_EQ(flotilla_open(&o, &w->db, &e), FLOTILLA_OK);
    CHECK_EQ(flotilla_uv_start(&w->loop, w->db, &w->uv), 0);
    return w;
}

static void stopped(void *user)
{
    ((struct work *)user)->stopped++;
}

static void work_free(struct work *w)
{
    flotilla_uv_stop(w->uv, stopped, w);
    CHECK_EQ(uv_run(&w->loop, UV_RUN_DEFAULT), 0);
    CHECK_EQ(w->stopped, 1);
    flotilla_close(w->db);
    CHECK_EQ(uv_loop_close(&w->loop), 0);
    free(w);
}

/* Counts the result, and submits the next operation if any are left. */
static void done(void *user, const struct flotilla_result *r)
{
    struct work *w = user;
    struct flotilla_error e;
    w->done++;
    w->ok += r->code == FLOTILLA_OK;
    if (w->left == 0)
        return;
    w->left--;
    struct flotilla_op op = { .kind = FLOTILLA_OP_GET, .ns = 1, .key = FLOTILLA_TEXT("k") };
    CHECK_EQ(flotilla_uv_submit(w->uv, &op, done, w, &e), FLOTILLA_OK);
}

/* Submits `n` reads at once. Each callback submits another read, until there were `n + more` in all. */
static void submit(struct work *w, unsigned n, unsigned more)
{
    struct flotilla_error e;
    w->left = more;
    for (unsigned i = 0; i < n; i++) {
        struct flotilla_op op = { .kind = FLOTILLA_OP_GET, .ns = 1, .key = FLOTILLA_TEXT("k") };
        CHECK_EQ(flotilla_uv_submit(w->uv, &op, done, w, &e), FLOTILLA_OK);
    }
}

TEST(uv_loop_ends_when_nothing_is_pending)
{
    struct fake s = { .scripts = { serve } };
    fake_start(&s);
    struct work *w = work_new(s.endpoint, 20000);
    CHECK_EQ(uv_run(&w->loop, UV_RUN_DEFAULT), 0); /* returns at once */
    submit(w, 50, /* more */ 500);
    CHECK_EQ(uv_run(&w->loop, UV_RUN_DEFAULT), 0);
    CHECK_EQ(w->ok, 550);
    submit(w, 1, /* more */ 0); /* once more, on the same connection */
    CHECK_EQ(uv_run(&w->loop, UV_RUN_DEFAULT), 0);
    CHECK_EQ(w->ok, 551);
    CHECK_EQ(atomic_load(&s.connections), 1);
    work_free(w);
    fake_stop(&s);
}

TEST(uv_loop_sees_connections_come_and_go)
{
    struct fake s = { .scripts = { serve_a_few } };
    fake_start(&s);
    struct work *w = work_new(s.endpoint, 20000);
    submit(w, 5, /* more */ 25);
    CHECK_EQ(uv_run(&w->loop, UV_RUN_DEFAULT), 0);
    CHECK_EQ(w->ok, 30);
    CHECK(atomic_load(&s.connections) >= 10); /* each one answers three requests */
    work_free(w);
    fake_stop(&s);
}

TEST(uv_loop_serves_several_servers)
{
    struct fake a = { .scripts = { answer_not_leader } }, b = { .scripts = { serve } };
    fake_start(&a);
    fake_start(&b);
    a.user = b.endpoint;
    struct work *w = work_new(a.endpoint, 20000);
    submit(w, 20, /* more */ 100);
    CHECK_EQ(uv_run(&w->loop, UV_RUN_DEFAULT), 0);
    CHECK_EQ(w->ok, 120);
    work_free(w);
    fake_stop(&a);
    fake_stop(&b);
}

TEST(uv_loop_ends_operations_at_their_deadline)
{
    struct fake s = { .scripts = { never_answer } };
    fake_start(&s);
    struct work *w = work_new(s.endpoint, /* timeout_ms */ 200);
    submit(w, 3, /* more */ 0);
    CHECK_EQ(uv_run(&w->loop, UV_RUN_DEFAULT), 0);
    CHECK_EQ(w->done, 3);
    CHECK_EQ(w->ok, 0);
    work_free(w);
    fake_stop(&s);
}

TEST(uv_stop_leaves_operations_pending)
{
    struct fake s = { .scripts = { never_answer } };
    fake_start(&s);
    struct work *w = work_new(s.endpoint, 20000);
    submit(w, 3, /* more */ 0);
    uv_run(&w->loop, UV_RUN_NOWAIT);
    CHECK_EQ(flotilla_pending(w->db), 3);
    work_free(w); /* work_free() calls flotilla_close(), which ends the operations */
    fake_stop(&s);
}

TEST_MAIN()
