/* A store's connection to another store (runtime/net/peers.c). The other store is a fake one, which responds with the
 * input. The first byte is a set of bits:
 *
 *   1  first, the fake store responds correctly to hello
 *   2  the input is a list of responses, which are sent in correct frames:
 *          request id u8 | kind u8 | length u8 | body
 *      Without this bit, the input is sent as it is.
 *
 * Every call must end exactly once, with one of the documented codes. Before the handshake, only hello may be sent. A
 * lost connection must be reported. Data travels in small segments through the simulated network. */
#include "net/peers.h"

#include "base/codec.h"
#include "base/container.h"
#include "fuzz.h"
#include "net/frame.h"
#include "sim_world/world.h"

enum { CALLS = 6, ECHO = 0x7001, STORE = 5, MS = 1000000 };

static const char cluster[] = "0123456789abcdef";

/* ---- The fake store ---- */

struct fake_store {
    struct bytes input;
    bool valid_hello, framed, closed;
    struct env_stream *stream;
    struct env_write write;
    struct buf in, out;
    unsigned connections;
    uint8_t room[4096]; /* the stream reads into this buffer */
};

static struct env_room fake_store_room(void *user, size_t suggested)
{
    (void)suggested;
    struct fake_store *fake = user;
    return (struct env_room){ fake->room, sizeof fake->room };
}

static void fake_store_read(void *user, size_t len, err_t rc)
{
    (void)rc;
    struct fake_store *fake = user;
    if (len == 0)
        env_stream_close(fake->stream);
    else
        FUZZ_CHECK(buf_append(&fake->in, bytes_from(fake->room, len)) == ERR_OK);
}

static void fake_store_closed(void *user)
{
    ((struct fake_store *)user)->closed = true;
}

static void fake_store_written(struct env_write *write, err_t rc)
{
    (void)write, (void)rc;
}

static void append_frame(struct fake_store *fake, struct net_frame f)
{
    FUZZ_CHECK(net_frame_append(&fake->out, &f) == ERR_OK);
}

/* Appends a correct response to the hello of the store under test. */
static void append_hello(struct fake_store *fake)
{
    /* OK, `protocol` 1, tag and length of `cluster_id` */
    uint8_t body[64] = "\x0a\0\x10\x01\x1a\x10";
    memcpy(body + 6, cluster, 16);
    memcpy(body + 22, "\x20\x05\x38\x80\x80\x04", 6); /* `node_id` 5, `frame_max` 64 KiB */
    append_frame(fake, (struct net_frame){
                           .kind = NET_FRAME_RESPONSE, .method = NET_HELLO, .body = { body, 28 } });
}

/* Appends the responses that the input lists. Request id 0 is the hello, 1 to CALLS are the calls, and CALLS + 1 does
 * not exist. The byte `kind` chooses one of the six kinds of frames, most often a response. If `kind` is 0xf0 or
 * more, the frame also gets a wrong method instead of ECHO. */
static void append_responses(struct fake_store *fake)
{
    struct bytes in = fake->input, body;
    uint8_t which, kind, len;
    while (take_u8(&in, &which) && take_u8(&in, &kind) && take_u8(&in, &len) &&
           take_bytes(&in, len, &body))
        append_frame(fake,
                     (struct net_frame){ .kind = kind % 8 < 6 ? (enum net_frame_kind)(1 + kind % 8)
                                                              : NET_FRAME_RESPONSE,
                                         .method = kind < 0xf0 ? ECHO : kind,
                                         .request_id = which % (CALLS + 2),
                                         .body = body });
}

/* The store under test has connected: sends it the responses. */
static void on_connection(void *user, struct env_stream *stream)
{
    static const struct env_stream_ops ops = { fake_store_room, fake_store_read,
                                               fake_store_closed };
    struct fake_store *fake = user;
    if (fake->connections++ > 0) { /* only the first connection is tested */
        env_stream_close(stream);
        return;
    }
    fake->stream = stream;
    env_stream_start(stream, &ops, fake);
    if (fake->valid_hello)
        append_hello(fake);
    if (fake->framed)
        append_responses(fake);
    else
        FUZZ_CHECK(buf_append(&fake->out, fake->input) == ERR_OK);
    struct bytes iov = buf_bytes(&fake->out);
    fake->write.done = fake_store_written;
    env_stream_write(stream, &iov, 1, &fake->write);
}

/* ---- The store under test ---- */

struct test_call {
    struct net_peer_call call;
    unsigned done;
};

/* Called when a call ends. Checks its result, and that the call has not ended before. */
static void test_call_done(struct net_peer_call *call, err_t rc, struct bytes body)
{
    struct test_call *a = container_of(call, struct test_call, call);
    FUZZ_CHECK(a->done++ == 0);
    FUZZ_CHECK(rc == ERR_OK || rc == ERR_UNAVAILABLE || rc == ERR_UNDETERMINED ||
               rc == ERR_DEADLINE_EXCEEDED);
    FUZZ_CHECK(rc == ERR_OK || body.len == 0);
    /* uses each byte, so that the sanitizer finds a body that is already freed */
    for (size_t i = 0; i < body.len; i++)
        __asm__ volatile("" ::"r"(body.data[i]));
}

/* Counts how many times the store under test reports that it has lost the connection to the fake store. */
static void on_unreachable(void *user, uint64_t store)
{
    FUZZ_CHECK(store == STORE);
    ++*(unsigned *)user;
}

/* The store under test must send nothing but its hello until the handshake has succeeded. */
static void check_sent(struct bytes in, bool handshake_done)
{
    struct net_frame f;
    size_t size;
    for (unsigned n = 0; net_frame_decode(in, NET_FRAME_MAX, &f, &size) == ERR_OK; n++) {
        FUZZ_CHECK((n == 0) == (f.kind == NET_FRAME_REQUEST && f.method == NET_HELLO));
        FUZZ_CHECK(n == 0 || handshake_done);
        in = bytes_from(in.data + size, in.len - size);
    }
}

/* Sends calls and messages to the fake store, which responds with the input. Each call must end exactly once. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    if (len == 0)
        return 0;
    struct sim_world *world = sim_world_new(/* seed */ len, /* disk */ NULL);
    struct sim_net net = sim_world_net_default();
    net.segment_max = 300;
    sim_world_set_net(world, &net);
    struct env *env = sim_world_env(world);
    struct fake_store *fake_store = calloc(1, sizeof *fake_store);
    fake_store->input = bytes_from(data + 1, len - 1);
    fake_store->valid_hello = data[0] & 1;
    fake_store->framed = data[0] & 2;
    struct env_listener *listener = NULL;
    struct net_peers *peers = NULL;
    struct err e = { 0 };
    unsigned unreachable_count = 0;
    const struct net_peers_config config = { .cluster_id = { (const uint8_t *)cluster, 16 },
                                             .node_id = 9,
                                             .identity = "flotilla/fuzz",
                                             .unreachable = on_unreachable,
                                             .user = &unreachable_count };
    FUZZ_CHECK(env_listen(env, "127.0.0.1:0", on_connection, fake_store, &listener, &e) == ERR_OK);
    FUZZ_CHECK(net_peers_open(env, NULL, &config, &peers, &e) == ERR_OK);
    net_peers_set_address(peers, STORE, env_listener_address(listener));

    /* only the first call has a deadline */
    struct test_call calls[CALLS] = { 0 };
    for (unsigned i = 0; i < CALLS; i++) {
        struct buf message = { 0 };
        FUZZ_CHECK(buf_append(&message, BYTES("message")) == ERR_OK);
        calls[i].call =
            (struct net_peer_call){ .method = ECHO,
                                    .body = BYTES("call"),
                                    .deadline = i == 0 ? env_now(env) + 5 * MS : UINT64_MAX,
                                    .done = test_call_done };
        net_peers_call(peers, STORE, &calls[i].call);
        net_peers_send(peers, STORE, NET_RAFT, &message);
    }
    sim_world_run_for(world, 40 * MS);
    struct net_peer_status s;
    FUZZ_CHECK(net_peers_status(peers, STORE, &s));
    /* the handshake has succeeded, has failed, or is still under way */
    FUZZ_CHECK(s.connected + s.failures > 0 || s.state == NET_PEER_HELLO);
    FUZZ_CHECK(unreachable_count == (s.failures > 0)); /* a loss is reported exactly once */
    /* calls may be pending only while there is a connection */
    FUZZ_CHECK(s.calls <= CALLS &&
               (s.state == NET_PEER_READY || s.state == NET_PEER_HELLO || s.calls == 0));
    check_sent(buf_bytes(&fake_store->in), /* handshake_done */ s.connected > 0);
    net_peers_close(peers);
    for (unsigned i = 0; i < CALLS; i++)
        FUZZ_CHECK(calls[i].done == 1);
    env_listener_close(listener);
    sim_world_run_for(world, 100 * MS);
    FUZZ_CHECK(fake_store->closed);
    sim_world_close(world);
    buf_free(&fake_store->in);
    buf_free(&fake_store->out);
    free(fake_store);
    return 0;
}
