/* The simulated client against fake servers whose responses the test chooses. */
#include "sim_cluster/client.h"

#include "base/duration.h"
#include "base/pb.h"
#include "base/test.h"
#include "net/rpc.h"
#include "sim_world/world.h"

/* ---- A server whose answers are set by the test ---- */

struct fake {
    struct sim_world *world;
    struct net_server *server;
    struct net_handler handlers[2];
    /* the address that the server names as the leader in a NOT_LEADER response; "": NOT_LEADER without a leader; NULL:
     * the server leads */
    const char *hint;
    bool silent;  /* accept requests and never respond */
    err_t refuse; /* respond with this code; 0: serve requests */
    struct net_call *held_calls[16];
    unsigned requests, held_call_count;
};

/* Appends the fields of the Status message that the test has chosen: code 1, not_leader 6. OK has no fields. */
static void fake_status(struct fake *f, struct buf *out)
{
    struct buf hint = { 0 };
    if (f->hint != NULL) {
        pb_append_u64(out, 1, ERR_NOT_LEADER);
        pb_append_u64(&hint, 2, 2); /* `leader_store`; field 3 is `leader_address` */
        pb_append_bytes(&hint, 3, BYTES(f->hint));
        if (f->hint[0] != '\0')
            pb_append_item(out, 6, buf_bytes(&hint));
    } else {
        pb_append_u64(out, 1, f->refuse);
    }
    buf_free(&hint);
}

/* Answers a request as the test has chosen, or keeps it unanswered. */
static void fake_handle(void *user, struct net_call *call)
{
    struct fake *f = user;
    struct buf status = { 0 }, body = { 0 };
    f->requests++;
    if (f->silent) {
        f->held_calls[f->held_call_count++] = call;
        return;
    }
    fake_status(f, &status);
    pb_append_item(&body, 1, buf_bytes(&status));
    /* a get with the status OK also has `found` and `value` */
    if (net_call_request(call)->method == NET_RAW_GET && status.len == 0) {
        pb_append_u64(&body, 2, 1);
        pb_append_bytes(&body, 3, BYTES("here"));
    }
    if (net_call_request(call)->method == NET_RAW_PUT && status.len == 0)
        pb_append_u64(&body, 2, 1); /* `hlc`, as from its region */
    net_call_reply(call, &body);
    buf_free(&status);
    buf_free(&body);
}

static struct fake *fake_new(struct sim_world *base_world, const char *address)
{
    struct fake *f = calloc(1, sizeof *f);
    struct err e = { 0 };
    f->world = sim_world_add(base_world, NULL);
    f->handlers[0] = (struct net_handler){
        .method = NET_RAW_PUT, .name = "RawPut", .handle = fake_handle, .user = f
    };
    f->handlers[1] = (struct net_handler){
        .method = NET_RAW_GET, .name = "RawGet", .handle = fake_handle, .user = f
    };
    struct net_server_config c = { .address = address,
                                   .limits = { .frame_max = 1 << 20,
                                               .connections_max = 10,
                                               .inflight_max = 100,
                                               .inflight_bytes_max = 1 << 24,
                                               .backlog_max = 1 << 24,
                                               .hello_ms = 5000,
                                               .idle_ms = 600000,
                                               .slow_ms = 60000 },
                                   .handlers = f->handlers,
                                   .handler_count = 2,
                                   .cluster_id = BYTES("0123456789abcdef"),
                                   .node_id = 1,
                                   .identity = "fake" };
    CHECK_OK(net_server_open(sim_world_env(f->world), NULL, &c, &f->server, &e), e);
    return f;
}

static void fake_free(struct fake *f)
{
    for (unsigned i = 0; i < f->held_call_count; i++)
        net_call_fail(f->held_calls[i], ERR_UNAVAILABLE, NULL);
    net_server_close(f->server);
    sim_world_close(f->world);
    free(f);
}

/* ---- Two servers and a client ---- */

struct request {
    struct sim_client_op op;
    bool done;
};

struct fixture {
    struct sim_world *base_world, *client_world;
    struct fake *a, *b;
    struct sim_client *client;
};

static void request_done(struct sim_client_op *op)
{
    container_of(op, struct request, op)->done = true;
}

static struct fixture fixture_new(uint64_t seed)
{
    static const char *const addresses[] = { "10.0.0.1:1", "10.0.0.2:1" };
    struct fixture s = { .base_world = sim_world_new(seed, NULL) };
    s.a = fake_new(s.base_world, addresses[0]);
    s.b = fake_new(s.base_world, addresses[1]);
    s.client_world = sim_world_add(s.base_world, NULL);
    s.client = sim_client_new(sim_world_env(s.client_world), seed, addresses, 2);
    return s;
}

static void fixture_free(struct fixture *s)
{
    sim_client_stop(s->client);
    sim_world_crash(s->client_world, SIM_CRASH_KILL);
    fake_free(s->a);
    fake_free(s->b);
    sim_world_close(s->client_world);
    sim_client_free(s->client);
    sim_world_close(s->base_world);
}

static void fixture_send(struct fixture *s, struct request *request, enum sim_client_kind kind,
                         uint64_t timeout_ns)
{
    *request = (struct request){ .op = { .kind = kind,
                                         .key = BYTES("k"),
                                         .value = BYTES("v"),
                                         .timeout_ns = timeout_ns,
                                         .done = request_done } };
    sim_client_send(s->client, &request->op);
}

static void fixture_run(struct fixture *s, uint64_t ns)
{
    sim_world_run_for(s->base_world, ns);
}

TEST(sim_client_reads_and_writes)
{
    struct fixture s = fixture_new(1);
    struct request put, get;
    fixture_send(&s, &put, SIM_CLIENT_PUT, SECOND);
    fixture_send(&s, &get, SIM_CLIENT_GET, SECOND);
    fixture_run(&s, 20 * MS);
    CHECK(put.done && put.op.outcome == SIM_CLIENT_DONE && put.op.code == 0);
    CHECK(get.done && get.op.outcome == SIM_CLIENT_DONE && get.op.found);
    CHECK_BYTES(buf_bytes(&get.op.result), BYTES("here"));
    CHECK_EQ(s.a->requests, 2); /* on one connection */
    CHECK_EQ(sim_client_counts(s.client)->connects, 1);
    buf_free(&get.op.result);
    fixture_free(&s);
}

TEST(sim_client_follows_a_hint)
{
    struct fixture s = fixture_new(2);
    struct request put;
    s.a->hint = "10.0.0.2:1";
    fixture_send(&s, &put, SIM_CLIENT_PUT, SECOND);
    fixture_run(&s, 50 * MS);
    CHECK(put.done && put.op.outcome == SIM_CLIENT_DONE);
    CHECK_EQ(put.op.attempts, 2);
    CHECK_EQ(sim_client_leader(s.client), 1);
    CHECK_EQ(sim_client_counts(s.client)->hints, 1);
    fixture_free(&s);
}

TEST(sim_client_tries_the_next_server_without_a_hint)
{
    struct fixture s = fixture_new(3);
    struct request put;
    s.a->hint = "";
    fixture_send(&s, &put, SIM_CLIENT_PUT, SECOND);
    fixture_run(&s, 500 * MS);
    CHECK(put.done && put.op.outcome == SIM_CLIENT_DONE);
    CHECK_EQ(sim_client_leader(s.client), 1);
    fixture_free(&s);
}

TEST(sim_client_tries_the_next_server_when_a_connection_is_refused)
{
    struct fixture s = fixture_new(4);
    struct request put;
    sim_world_crash(s.a->world, SIM_CRASH_KILL); /* no server listens on its address */
    fixture_send(&s, &put, SIM_CLIENT_PUT, 5 * SECOND);
    fixture_run(&s, 2 * SECOND);
    CHECK(put.done && put.op.outcome == SIM_CLIENT_DONE);
    CHECK_EQ(s.b->requests, 1);
    fixture_free(&s);
}

/* A write that was sent and not answered is undetermined, after a timeout or a broken connection. A read is not done
 * after a timeout, and is retried after a broken connection. */
TEST(sim_client_reports_unanswered_writes_as_undetermined)
{
    for (int connection_breaks = 0; connection_breaks < 2; connection_breaks++) {
        struct fixture s = fixture_new(5);
        struct request put, get, later_put;
        s.a->silent = true;
        fixture_send(&s, &put, SIM_CLIENT_PUT, SECOND);
        fixture_send(&s, &get, SIM_CLIENT_GET, SECOND);
        fixture_run(&s, 20 * MS);
        CHECK(!put.done && !get.done && s.a->requests == 2);
        if (connection_breaks)
            sim_world_reset_streams(s.a->world);
        fixture_run(&s, connection_breaks ? 900 * MS : 2 * SECOND);
        CHECK(put.done && put.op.outcome == SIM_CLIENT_UNDETERMINED);
        CHECK_EQ(put.op.attempts, 1); /* never retried */
        CHECK(get.done &&
              get.op.outcome == (connection_breaks ? SIM_CLIENT_DONE : SIM_CLIENT_NOT_DONE));
        CHECK_EQ(sim_client_leader(s.client), 1); /* later requests go to the other server */
        fixture_send(&s, &later_put, SIM_CLIENT_PUT, SECOND);
        fixture_run(&s, 500 * MS);
        CHECK(later_put.done && later_put.op.outcome == SIM_CLIENT_DONE);
        buf_free(&get.op.result);
        fixture_free(&s);
    }
}

/* The connection breaks before an exactly-once write is answered, so the client retries it. If the retry succeeds, the
 * write is done. If the retry is refused, the write is undetermined: the first attempt may have been done. */
TEST(sim_client_retries_an_undetermined_exactly_once_write)
{
    for (int retry_refused = 0; retry_refused < 2; retry_refused++) {
        struct fixture s = fixture_new(9);
        struct request put;
        s.a->silent = true;
        s.b->refuse = retry_refused ? ERR_INVALID_ARGUMENT : ERR_OK;
        sim_client_set_exactly_once(s.client, /* id */ 7);
        fixture_send(&s, &put, SIM_CLIENT_PUT, SECOND);
        fixture_run(&s, 20 * MS);
        CHECK(!put.done && s.a->requests == 1);
        sim_world_reset_streams(s.a->world);
        fixture_run(&s, 900 * MS);
        CHECK(put.done && s.b->requests == 1);
        CHECK_EQ(put.op.outcome, retry_refused ? SIM_CLIENT_UNDETERMINED : SIM_CLIENT_DONE);
        CHECK_EQ(sim_client_counts(s.client)->settled, !retry_refused);
        fixture_free(&s);
    }
}

/* A write that was never sent was not done. */
TEST(sim_client_reports_unsent_writes_as_not_done)
{
    struct fixture s = fixture_new(6);
    struct request put;
    sim_world_crash(s.a->world, SIM_CRASH_LOSE); /* no response at all */
    sim_world_crash(s.b->world, SIM_CRASH_KILL);
    fixture_send(&s, &put, SIM_CLIENT_PUT, 3 * SECOND);
    fixture_run(&s, 4 * SECOND);
    CHECK(put.done && put.op.outcome == SIM_CLIENT_NOT_DONE);
    CHECK_EQ(put.op.attempts, 0);
    fixture_free(&s);
}

TEST(sim_client_maps_status_codes_to_outcomes)
{
    static const struct {
        err_t refuse;
        enum sim_client_outcome expected;
        bool retries;
    } rows[] = {
        { ERR_UNDETERMINED, SIM_CLIENT_UNDETERMINED, false },
        { ERR_INTERNAL, SIM_CLIENT_UNDETERMINED, false },
        { ERR_DEADLINE_EXCEEDED, SIM_CLIENT_NOT_DONE, false },
        { ERR_TOO_LARGE, SIM_CLIENT_NOT_DONE, false },
        { ERR_UNAVAILABLE, SIM_CLIENT_NOT_DONE, true },
        { ERR_SERVER_IS_BUSY, SIM_CLIENT_NOT_DONE, true },
        { ERR_DISK_FULL, SIM_CLIENT_NOT_DONE, true },
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct fixture s = fixture_new(7);
        struct request put;
        s.a->refuse = s.b->refuse = rows[i].refuse;
        fixture_send(&s, &put, SIM_CLIENT_PUT, SECOND);
        fixture_run(&s, 2 * SECOND);
        CHECK(put.done);
        CHECK_EQ(put.op.outcome, rows[i].expected);
        CHECK_EQ(put.op.code, rows[i].refuse);
        CHECK(rows[i].retries ? put.op.attempts > 2 : put.op.attempts == 1);
        fixture_free(&s);
    }
}

static void fake_drained(void *user)
{
    net_server_disconnect_all(((struct fake *)user)->server);
}

/* A server that shuts down tells its clients that the unanswered requests were not done. */
TEST(sim_client_retries_after_the_server_shuts_down)
{
    struct fixture s = fixture_new(8);
    struct request first, put;
    /* opens the connection to the first server */
    fixture_send(&s, &first, SIM_CLIENT_PUT, SECOND);
    fixture_run(&s, 20 * MS);
    CHECK_EQ(s.a->requests, 1);
    net_server_drain(s.a->server, fake_drained, s.a);
    /* sent before the client knows about the shutdown */
    fixture_send(&s, &put, SIM_CLIENT_PUT, 5 * SECOND);
    fixture_run(&s, SECOND);
    CHECK(put.done && put.op.outcome == SIM_CLIENT_DONE);
    CHECK_EQ(put.op.attempts, 2);
    CHECK(s.a->requests == 1 && s.b->requests == 1);
    fixture_free(&s);
}

TEST_MAIN()
