/* A server, and one client that sends the input to it. The first byte is a set of bits:
 *
 *   1  the client sends hello first
 *   2  the checksums of the input's frames are corrected
 *   4  calls of the method LATER wait longer for their responses
 *   8  the hello is that of a store of the cluster
 *
 * The server must respond with complete frames or close the connection. Once the client has closed and all calls have
 * ended, the server must have no open connection and no running call. Data travels in small segments through the
 * simulated network. */
#include "frames.h"
#include "fuzz.h"
#include "net/rpc.h"
#include "raw_client.h"
#include "sim_world/world.h"

enum {
    ECHO = 0x7001,
    LATER = 0x7002,
    HELD_CALLS_MAX = 64,
    STORE = 9,
    INCARNATION = 77,
    MS = 1000000
};

static const char cluster[] = "0123456789abcdef";

/* ---- The server ---- */

struct server_state {
    uint64_t pushes;
    struct net_call *held_calls[HELD_CALLS_MAX];
    size_t held_call_count;
};

static void echo(void *user, struct net_call *call)
{
    (void)user;
    net_call_reply_bytes(call, net_call_request(call)->body);
}

/* The handler of LATER. Keeps the call until reply_to_held_calls() responds to it. */
static void hold_call(void *user, struct net_call *call)
{
    struct server_state *s = user;
    if (s->held_call_count == HELD_CALLS_MAX)
        net_call_fail(call, ERR_SERVER_IS_BUSY, "enough");
    else
        s->held_calls[s->held_call_count++] = call;
}

/* Handles a push, a message that has no response. Refuses some as malformed, and accepts the others. */
static err_t handle_push(void *user, uint64_t store, uint64_t incarnation, uint16_t method,
                         struct bytes body)
{
    struct server_state *s = user;
    (void)incarnation;
    /* The input may contain the hello of any store, but the server must refuse its own id, 7. */
    FUZZ_CHECK(store != 0 && store != 7);
    s->pushes++;
    /* The condition is arbitrary: it lets the fuzzer reach both results. */
    return method % 7 == 6 || (body.len > 0 && body.data[0] == 0xff) ? ERR_CORRUPTION : ERR_OK;
}

static void reply_to_held_calls(struct server_state *s)
{
    for (size_t i = 0; i < s->held_call_count; i++)
        net_call_reply_bytes(s->held_calls[i], net_call_request(s->held_calls[i])->body);
    s->held_call_count = 0;
}

/* The server must have sent only complete frames, beginning with the response to hello. */
static void check_responses(struct bytes in)
{
    unsigned count = 0;
    while (in.len > 0) {
        struct net_frame f;
        size_t size;
        FUZZ_CHECK(net_frame_decode(in, NET_FRAME_MAX, &f, &size) == ERR_OK);
        FUZZ_CHECK(count++ > 0 ||
                   (f.kind == NET_FRAME_RESPONSE && f.request_id == FRAMES_HELLO_ID));
        in = bytes_from(in.data + size, in.len - size);
    }
    FUZZ_CHECK(count > 0);
}

/* Sends the input to a server, as one client, and checks the server's responses and counters. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    if (len == 0)
        return 0;
    bool hello = data[0] & 1, reply_late = data[0] & 4, as_store = data[0] & 8;
    struct err e = { 0 };
    struct server_state server_state = { .held_call_count = 0 };
    struct sim_world *world = sim_world_new(len, NULL);
    struct sim_net net = sim_world_net_default();
    net.segment_max = 300;
    sim_world_set_net(world, &net);
    struct env *env = sim_world_env(world);
    const struct net_handler handlers[] = {
        { .method = ECHO, .name = "Echo", .handle = echo, .user = &server_state },
        { .method = LATER, .name = "Later", .handle = hold_call, .user = &server_state },
    };
    const struct net_server_config config = {
        .address = "127.0.0.1:0",
        .limits = { .frame_max = 64 << 10,
                    .connections_max = 4,
                    .inflight_max = 8,
                    .inflight_bytes_max = 1 << 20,
                    .backlog_max = 1 << 20,
                    .hello_ms = 500,
                    .idle_ms = 60000,
                    .slow_ms = 3000 },
        .handlers = handlers,
        .handler_count = 2,
        .cluster_id = { (const uint8_t *)cluster, 16 },
        .node_id = 7,
        .identity = "flotilla/fuzz",
        .push = handle_push,
        .push_user = &server_state,
    };
    struct net_server *server = NULL;
    FUZZ_CHECK(net_server_open(env, NULL, &config, &server, &e) == ERR_OK);

    struct raw_client *p = raw_client_new();
    if (hello && as_store)
        frames_hello_of_store(&p->out, config.cluster_id, STORE, INCARNATION);
    else if (hello)
        frames_hello(&p->out);
    size_t input_start = p->out.len;
    FUZZ_CHECK(buf_append(&p->out, bytes_from(data + 1, len - 1)) == ERR_OK);
    if (data[0] & 2)
        frames_repair(p->out.data + input_start, p->out.len - input_start);
    raw_client_connect(p, env, net_server_address(server));
    /* Responds to the held calls repeatedly, because the server accepts only inflight_max requests at a time. */
    for (int i = 0; i < 8; i++) {
        sim_world_run_for(world, 50 * MS);
        if (!reply_late || i >= 2)
            reply_to_held_calls(&server_state);
    }
    if (hello)
        check_responses(buf_bytes(&p->in));
    raw_client_close(p);
    sim_world_run_for(world, 200 * MS);
    reply_to_held_calls(&server_state);
    sim_world_run_for(world, 200 * MS);
    FUZZ_CHECK(p->closed);

    struct net_stats stats;
    net_server_stats(server, &stats);
    /* Only stores may push. If the hello was that of a client, handle_push() must not have been called. */
    FUZZ_CHECK(stats.pushes == server_state.pushes &&
               (server_state.pushes == 0 || !hello || as_store));
    FUZZ_CHECK(stats.accepted == 1 && stats.connections == 0);
    FUZZ_CHECK(stats.inflight == 0 && stats.inflight_bytes == 0 && stats.replies <= stats.requests);
    net_server_close(server);
    sim_world_close(world);
    raw_client_free(p);
    return 0;
}
