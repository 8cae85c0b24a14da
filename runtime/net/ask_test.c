/* Sends a single request to a server, to a closed port, to an invalid address, and to a server that does not answer. */
#include "net/ask.h"

#include "base/container.h"
#include "base/pb.h"
#include "base/test.h"
#include "net/rpc.h"
#include "sim_world/world.h"

#define SECOND UINT64_C(1000000000)
enum { METHOD = 0x7001 };

static void echo(void *user, struct net_call *call)
{
    (void)user;
    net_call_reply_bytes(call, net_call_request(call)->body);
}

static const struct net_handler handler = { .method = METHOD, .name = "Echo", .handle = echo };
static const uint8_t cluster[16] = { 7 };

static uint64_t empty_as;

static err_t refuse_if_empty(void *user, const struct env_peer *peer, uint64_t store, struct err *e)
{
    (void)user, (void)peer, (void)store;
    return empty_as != 0 ? err_set(e, ERR_UNAVAILABLE, "not yet") : ERR_OK;
}

static struct net_server *serve(struct env *env)
{
    struct err e = { 0 };
    struct net_server *server;
    struct net_server_config c = { .address = "127.0.0.1:7001",
                                   .limits = { .frame_max = 1 << 20,
                                               .connections_max = 10,
                                               .inflight_max = 10,
                                               .inflight_bytes_max = 1 << 20,
                                               .backlog_max = 1 << 20,
                                               .hello_ms = 1000,
                                               .idle_ms = 1000,
                                               .slow_ms = 1000 },
                                   .handlers = &handler,
                                   .handler_count = 1,
                                   .cluster_id = { cluster, 16 },
                                   .node_id = 1,
                                   .identity = "test",
                                   .check_peer = refuse_if_empty,
                                   .empty_as = &empty_as };
    CHECK_OK(net_server_open(env, NULL, &c, &server, &e), e);
    return server;
}

struct answer {
    struct net_ask ask;
    unsigned called;
    err_t rc;
    char body[16];
};

static void answered(struct net_ask *ask, err_t rc, struct bytes body)
{
    struct answer *a = container_of(ask, struct answer, ask);
    a->called++;
    a->rc = rc;
    snprintf(a->body, sizeof a->body, "%.*s", (int)body.len, (const char *)body.data);
}

/* Sends "hello?" to `address`, and returns the code with which the request ends. `expected`: the body of the response,
 * or a part of the error text. */
static err_t ask(struct sim_world *world, const char *address, const char *expected)
{
    struct answer a = { .ask = { .address = address,
                                 .method = METHOD,
                                 .body = BYTES("hello?"),
                                 .timeout_ns = 5 * SECOND,
                                 .done = answered } };
    net_ask(sim_world_env(world), &a.ask);
    CHECK_EQ(a.called, 0);
    sim_world_run_for(world, 20 * SECOND);
    CHECK_EQ(a.called, 1);
    CHECK_EQ(a.ask.timeout_ns, 5 * SECOND); /* the caller may use the struct again */
    CHECK_EQ(a.ask.empty_as, empty_as);
    if (a.rc == ERR_OK)
        CHECK_STR(a.body, expected);
    else
        CHECK_CONTAINS(a.ask.error.msg, expected);
    return a.rc;
}

static void accept_silently(void *user, struct env_stream *stream)
{
    *(struct env_stream **)user = stream;
}

static struct env_room some_room(void *user, size_t suggested)
{
    static uint8_t room[64];
    (void)user, (void)suggested;
    return (struct env_room){ room, sizeof room };
}
static void ignore_read(void *user, size_t len, err_t rc)
{
    (void)user, (void)len, (void)rc;
}
static void ignore_closed(void *user)
{
    (void)user;
}

TEST(ask_ends_once_with_any_peer)
{
    static const struct env_stream_ops deaf = { some_room, ignore_read, ignore_closed };
    struct sim_world *here = sim_world_new(1, NULL), *there = sim_world_add(here, NULL);
    struct net_server *server = serve(sim_world_env(there));
    struct env_listener *listener;
    struct env_stream *stream = NULL;
    struct err e = { 0 };
    CHECK_EQ(ask(here, net_server_address(server), "hello?"), ERR_OK);
    empty_as = UINT64_MAX - 1;
    CHECK_EQ(ask(here, net_server_address(server), "not yet"), ERR_UNAVAILABLE);
    empty_as = 0;
    CHECK_EQ(ask(here, "127.0.0.1:9999", "nobody answers"), ERR_UNAVAILABLE);
    CHECK_EQ(ask(here, "no address", "invalid address"), ERR_INVALID_ARGUMENT);
    /* a server that accepts the connection, and never answers */
    CHECK_OK(
        env_listen(sim_world_env(there), "127.0.0.1:7002", accept_silently, &stream, &listener, &e),
        e);
    CHECK_EQ(ask(here, "127.0.0.1:7002", "not answer in time"), ERR_DEADLINE_EXCEEDED);
    /* cleans up the accepted stream */
    env_stream_start(stream, &deaf, NULL);
    env_stream_close(stream);
    env_listener_close(listener);
    net_server_close(server);
    sim_world_close(there);
    sim_world_close(here);
}

TEST_MAIN()
