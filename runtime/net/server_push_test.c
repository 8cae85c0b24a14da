/* What the server does only for stores: it accepts pushes and internal methods, and continues to read while many
 * requests are unanswered. The tests write each frame themselves, and run in the simulator. */
#include "env/env_ops.h"
#include "net_int.h"
#include "testing/rpc_fixture.inc"
#include "sim_world/world.h"

static struct sim_world *world;
static struct fixture fixture, *const f = &fixture;

static void turn(void)
{
    CHECK(sim_world_turn(world));
}

static struct env *the_env(void)
{
    return sim_world_env(world);
}

static void begin(uint64_t seed, struct net_limits limits)
{
    world = sim_world_new(seed, NULL);
    fixture_open(f, limits);
}

static void finish(void)
{
    answer_held(f);
    net_server_close(f->server);
    sim_world_close(world);
    buf_free(&f->pushed);
}

static void run_seconds(uint64_t n)
{
    sim_world_run_for(world, n * 1000000000u);
}

/* Sends a HelloRequest (proto/adminpb.proto) for protocol 1. */
static void send_store_hello(struct peer *p, struct bytes cluster, uint64_t store,
                             uint64_t incarnation)
{
    struct buf body = { 0 };
    pb_append_u64(&body, 1, 1); /* protocol_min */
    pb_append_u64(&body, 2, 1); /* protocol_max */
    pb_append_bytes(&body, 3, cluster);
    pb_append_u64(&body, 6, store);
    pb_append_fixed64(&body, 7, incarnation);
    peer_request(p, NET_HELLO, 1, buf_bytes(&body));
    buf_free(&body);
}

/* Connects a peer that says it is store `store`, and waits until the server has accepted its hello. */
static void greet_as_store(struct peer *p, uint64_t store)
{
    struct net_frame frame;
    peer_connect(p, f);
    send_store_hello(p, bytes_from(cluster_ours, 16), store, /* incarnation */ 0xfedcba9876543210);
    WAIT(peer_frame(p, &frame));
    CHECK_EQ(status_of(&frame).code, ERR_OK);
}

static void push(struct peer *p, uint16_t method, struct bytes body)
{
    peer_send_frame(p,
                    (struct net_frame){ .kind = NET_FRAME_PUSH, .method = method, .body = body });
}

/* Waits until the server has sent an error frame and closed the connection. Returns the Status in that frame. */
static struct net_status wait_refused(struct peer *p)
{
    struct net_frame frame;
    WAIT(peer_frame(p, &frame));
    CHECK_EQ(frame.kind, NET_FRAME_ERROR);
    CHECK_EQ(frame.request_id, 0);
    WAIT(p->ended);
    return status_of(&frame);
}

TEST(net_server_takes_pushes_of_stores)
{
    begin(1, usual_limits());
    struct peer p;
    greet_as_store(&p, 9);
    push(&p, NET_RAFT, BYTES("first"));
    push(&p, 0x05ff, BYTES(""));
    WAIT(f->pushes == 2);
    CHECK_EQ(f->store, 9);
    CHECK(f->incarnation == 0xfedcba9876543210);
    CHECK_EQ(f->method, 0x05ff);
    CHECK_EQ(f->pushed.len, 0);
    CHECK_EQ(stats_of(f).pushes, 2);
    CHECK_EQ(stats_of(f).protocol_errors, 0);
    peer_end(&p);
    finish();
}

TEST(net_server_refuses_pushes_of_clients)
{
    begin(2, usual_limits());
    struct peer p;
    peer_greet(&p, f); /* the hello names the cluster, but no store id */
    push(&p, NET_RAFT, BYTES("x"));
    struct net_status s = wait_refused(&p);
    CHECK_EQ(s.code, ERR_INVALID_ARGUMENT);
    CHECK(message_has(s.message, "pushes are for stores of this cluster"));
    CHECK_EQ(f->pushes, 0);
    CHECK_EQ(stats_of(f).protocol_errors, 1);
    peer_end(&p);
    finish();
}

static bool all_are_strangers(void *user, struct net_caller *caller)
{
    (void)user, (void)caller;
    return true;
}

/* As when the cluster gets its first user. */
TEST(net_server_refuses_pushes_of_a_store_that_has_become_a_stranger)
{
    begin(35, usual_limits());
    struct peer p;
    greet_as_store(&p, 9);
    f->server->has_no_rights = all_are_strangers;
    push(&p, NET_RAFT, BYTES("x"));
    CHECK_EQ(wait_refused(&p).code, ERR_PERMISSION_DENIED);
    CHECK_EQ(f->pushes, 0);
    peer_end(&p);
    finish();
}

static const struct env_ops *plain_ops; /* of the simulated environment */

/* Replaces env_stream_peer(): every peer has the certificate of a gateway. */
static void peer_is_gateway(struct env_stream *stream, struct env_peer *ret)
{
    plain_ops->stream_peer(stream, ret);
    ret->has_certificate = ret->is_node = ret->is_gateway = true;
}

TEST(net_server_refuses_pushes_of_gateways)
{
    begin(2, usual_limits());
    plain_ops = the_env()->ops;
    struct env_ops ops = *plain_ops;
    ops.stream_peer = peer_is_gateway;
    the_env()->ops = &ops;
    struct peer p;
    greet_as_store(&p, 9);
    push(&p, NET_RAFT, BYTES("x"));
    struct net_status s = wait_refused(&p);
    CHECK_EQ(s.code, ERR_PERMISSION_DENIED);
    CHECK(message_has(s.message, "you have a gateway certificate"));
    CHECK_EQ(f->pushes, 0);
    peer_end(&p);
    the_env()->ops = plain_ops;
    finish();
}

/* Returns true if `text` is in the `size` bytes at `memory`. They may be freed already, so the address sanitizer must
 * not check these reads. */
__attribute__((no_sanitize("address"))) static bool is_in_memory(const volatile uint8_t *memory,
                                                                 size_t size, struct bytes text)
{
    for (size_t at = 0; at + text.len <= size; at++) {
        size_t same = 0;
        while (same < text.len && memory[at + same] == text.data[same])
            same++;
        if (same == text.len)
            return true;
    }
    return false;
}

/* A request with a password arrives in two parts. The server moves the first part from its read buffer to another
 * buffer, where it waits for the rest. The password must be overwritten in both buffers. */
TEST(net_server_overwrites_requests_with_secrets)
{
    begin(2, usual_limits());
    struct peer p;
    struct buf wire = { 0 };
    struct net_frame request = {
        .kind = NET_FRAME_REQUEST, .method = SECRET, .request_id = 2, .body = BYTES("password")
    };
    peer_greet(&p, f);
    peer_request(&p, LATER, 1, BYTES("first"));
    WAIT(f->held_count == 1);
    /* The held request keeps the read buffer (a slab) alive. The next request arrives in it, after the 5 bytes of
     * "first". */
    const uint8_t *first_copy = net_call_request(f->held[0])->body.data + 5;
    CHECK_EQ(net_frame_append(&wire, &request), ERR_OK);
    peer_send(&p, bytes_from(wire.data, wire.len - 2));
    run_seconds(1);
    peer_send(&p, bytes_from(wire.data + wire.len - 2, 2));
    peer_request(&p, LATER, 3, BYTES("last"));
    WAIT(f->held_count == 3);
    const uint8_t *body = net_call_request(f->held[1])->body.data;
    CHECK_EQ(memcmp(body, "password", 8), 0);
    CHECK(!is_in_memory(first_copy, 200, BYTES("passwo")));
    /* the second copy is overwritten after the response */
    net_call_reply_bytes(f->held[1], BYTES("ok"));
    f->held[1] = f->held[--f->held_count];
    CHECK(is_in_memory(body, 8, bytes_from("\0\0\0\0\0\0\0\0", 8)));
    buf_free(&wire);
    peer_end(&p);
    finish();
}

TEST(net_server_disconnects_a_store_after_a_push_that_its_handler_refuses)
{
    begin(3, usual_limits());
    struct peer p;
    greet_as_store(&p, 9);
    f->push_rc = ERR_CORRUPTION;
    push(&p, NET_RAFT, BYTES("x"));
    push(&p, NET_RAFT, BYTES("y"));
    CHECK(message_has(wait_refused(&p).message, "a push of method 0x0501 was not understood"));
    CHECK_EQ(f->pushes, 1);
    peer_end(&p);
    finish();
}

TEST(net_server_refuses_invalid_store_hellos)
{
    static const struct {
        size_t cluster_len;
        uint64_t store;
        const char *why;
    } rows[] = {
        { 0, 9, "store 9 does not say to which cluster" },
        { 16, 7, "store 7, which is this node: it has the address of a lost store" },
        { 16, 7, "or a data directory was copied" },
        { 15, 9, "check the address" },
    };
    begin(4, usual_limits());
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct peer p;
        struct net_frame frame;
        peer_connect(&p, f);
        send_store_hello(&p, bytes_from(cluster_ours, rows[i].cluster_len), rows[i].store,
                         /* incarnation */ 1);
        WAIT(peer_frame(&p, &frame));
        CHECK_EQ(status_of(&frame).code, ERR_FAILED_PRECONDITION);
        CHECK(message_has(status_of(&frame).message, rows[i].why));
        push(&p, NET_RAFT, BYTES("x"));
        WAIT(p.ended);
        peer_end(&p);
    }
    CHECK_EQ(f->pushes, 0);
    finish();
}

/* A store connects again while its old connection is still open on the server. When the first message arrives on the
 * new connection, the server closes the old one, so that no old message arrives after a newer one. */
TEST(net_server_keeps_only_the_last_connection_of_a_store)
{
    begin(8, usual_limits());
    struct peer old, other, new;
    greet_as_store(&old, 9);
    greet_as_store(&other, 10);
    peer_request(&old, LATER, 1, BYTES("x"));
    WAIT(f->held_count == 1);
    greet_as_store(&new, 9);
    push(&new, NET_RAFT, BYTES("new"));
    WAIT(f->pushes == 1);
    push(&old, NET_RAFT, BYTES("late"));
    push(&other, NET_RAFT, BYTES("other"));
    WAIT(old.ended);
    WAIT(f->pushes == 2);
    run_seconds(1);
    CHECK_EQ(f->pushes, 2);
    CHECK_EQ(f->cancelled, 1);
    CHECK(!other.ended && !new.ended);
    answer_held(f);
    CHECK_EQ(stats_of(f).connections, 2);
    peer_end(&old);
    peer_end(&other);
    peer_end(&new);
    finish();
}

/* Store 9 has a connection to the server. It opens a second one by mistake: the server now has the address at which
 * store 9 expects another store. Store 9 sees the mistake in the hello response, and closes the second connection. The
 * first one must stay open. */
TEST(net_server_keeps_the_connection_of_a_store_that_looks_for_another_one)
{
    begin(9, usual_limits());
    struct peer first, mistaken;
    greet_as_store(&first, 9);
    greet_as_store(&mistaken, 9);
    peer_end(&mistaken);
    run_seconds(1);
    push(&first, NET_RAFT, BYTES("x"));
    WAIT(f->pushes == 1);
    CHECK(!first.ended);
    peer_end(&first);
    finish();
}

TEST(net_server_keeps_internal_methods_from_clients)
{
    begin(5, usual_limits());
    struct peer client, store;
    struct net_frame frame;
    peer_greet(&client, f);
    greet_as_store(&store, 9);
    peer_request(&client, INSIDE, 5, BYTES("x"));
    peer_request(&client, ECHO, 6, BYTES("x"));
    WAIT(peer_frame(&client, &frame));
    CHECK_EQ(status_of(&frame).code, ERR_PERMISSION_DENIED);
    CHECK(message_has(status_of(&frame).message, "Inside is for stores of this cluster"));
    WAIT(peer_frame(&client, &frame)); /* the connection stays open */
    CHECK_EQ(frame.request_id, 6);
    CHECK_EQ(f->handled, 1);
    peer_request(&store, INSIDE, 7, BYTES("y"));
    WAIT(peer_frame(&store, &frame));
    CHECK_BYTES(frame.body, BYTES("y"));
    CHECK_EQ(f->handled, 2);
    peer_end(&client);
    peer_end(&store);
    finish();
}

TEST(net_call_store_returns_the_id_of_the_peer)
{
    begin(6, usual_limits());
    struct peer client, store;
    peer_greet(&client, f);
    greet_as_store(&store, 9);
    peer_request(&client, LATER, 1, BYTES("x"));
    WAIT(f->held_count == 1);
    peer_request(&store, LATER, 1, BYTES("x"));
    WAIT(f->held_count == 2);
    CHECK_EQ(net_call_request(f->held[0])->caller->store, 0);
    CHECK_EQ(net_call_request(f->held[1])->caller->store, 9);
    answer_held(f);
    peer_end(&client);
    peer_end(&store);
    finish();
}

/* A store that forwards requests of its clients may wait for many responses. The server must still read from it,
 * because its heartbeats use the same connection. */
TEST(net_server_reads_pushes_above_inflight_max)
{
    struct net_limits limits = usual_limits();
    limits.inflight_max = 8;
    begin(7, limits);
    struct peer p;
    struct net_frame frame;
    greet_as_store(&p, 9);
    for (uint64_t id = 1; id <= 11; id++)
        peer_request(&p, LATER, id, BYTES("x"));
    push(&p, NET_RAFT, BYTES("heartbeat"));
    WAIT(f->pushes == 1);
    CHECK_EQ(f->held_count, 9); /* with the reserve */
    for (uint64_t id = 10; id <= 11; id++) {
        WAIT(peer_frame(&p, &frame));
        CHECK_EQ(frame.request_id, id);
        CHECK_EQ(status_of(&frame).code, ERR_SERVER_IS_BUSY);
    }
    /* methods between stores, such as heartbeats to the PD leader, are served above the limit too */
    peer_request(&p, INSIDE, 12, BYTES("x"));
    WAIT(peer_frame(&p, &frame));
    CHECK_EQ(frame.request_id, 12);
    CHECK_EQ(frame.body.len, 1);
    /* when the held requests are answered, other methods are served again */
    answer_held(f);
    for (uint64_t id = 1; id <= 9; id++)
        WAIT(peer_frame(&p, &frame));
    peer_request(&p, ECHO, 11, BYTES("x"));
    WAIT(peer_frame(&p, &frame));
    CHECK_EQ(frame.request_id, 11);
    CHECK_EQ(frame.body.len, 1);
    peer_end(&p);
    run_seconds(1);
    CHECK_EQ(stats_of(f).connections, 0);
    finish();
}

/* A store that forwards requests of its clients may wait for many long responses. The server must still read from
 * it. */
TEST(net_server_reads_from_stores_that_wait_for_long_responses)
{
    struct net_limits limits = usual_limits(); /* backlog_max is 1 MiB */
    begin(10, limits);
    net_server_set_response_size(f->server, LATER, 400000);
    struct peer p;
    struct net_frame frame;
    greet_as_store(&p, 9);
    for (uint64_t id = 1; id <= 4; id++)
        peer_request(&p, LATER, id, BYTES("x"));
    push(&p, NET_RAFT, BYTES("heartbeat"));
    WAIT(f->pushes == 1);
    CHECK_EQ(f->held_count, 2); /* a third response of 400,000 bytes would exceed backlog_max */
    for (uint64_t id = 3; id <= 4; id++) {
        WAIT(peer_frame(&p, &frame));
        CHECK_EQ(frame.request_id, id);
        CHECK_EQ(status_of(&frame).code, ERR_SERVER_IS_BUSY);
    }
    peer_end(&p);
    finish();
}

/* Two stores forward parts of their clients' requests to each other. If those clients use all of inflight_bytes_max on
 * both, each store must still accept the other's parts. Otherwise neither could finish a request. */
TEST(net_server_accepts_forwarded_parts_while_clients_have_all_the_room)
{
    struct net_limits limits = usual_limits();
    limits.frame_max = 100000;
    limits.inflight_bytes_max = 1000000;
    begin(11, limits);
    net_server_set_response_size(f->server, LATER, 400000);
    net_server_set_response_size(f->server, FANS_OUT, 400000);
    struct peer clients[3], store;
    struct net_frame frame;
    for (int i = 0; i < 3; i++) {
        peer_greet(&clients[i], f);
        peer_request(&clients[i], FANS_OUT, 2, BYTES("x"));
    }
    run_seconds(1);
    CHECK_EQ(f->held_count, 2); /* the third client waits */
    greet_as_store(&store, 9);
    for (uint64_t id = 1; id <= 4; id++)
        peer_request(&store, FANS_OUT, id, BYTES("x"));
    peer_request(&store, LATER, 5, BYTES("x"));
    WAIT(peer_frame(&store, &frame));
    CHECK_EQ(frame.request_id, 5); /* only LATER is refused, not FANS_OUT */
    CHECK_EQ(status_of(&frame).code, ERR_SERVER_IS_BUSY);
    CHECK_EQ(f->held_count, 2 + 4);
    /* No memory is reserved for the responses to the store's parts. So the third client's request starts as soon as the
     * first client has its response, and held_count stays the same. */
    net_call_reply_bytes(f->held[0], BYTES("x"));
    f->held[0] = f->held[--f->held_count];
    run_seconds(1);
    CHECK_EQ(f->held_count, 2 + 4);
    for (int i = 0; i < 3; i++)
        peer_end(&clients[i]);
    peer_end(&store);
    finish();
}

/* limits.frame_max applies only to clients. A store may always send frames of NET_FRAME_MAX bytes. */
TEST(net_server_accepts_full_size_frames_from_stores)
{
    struct net_limits limits = usual_limits();
    limits.frame_max = 100000;
    limits.inflight_bytes_max = 200000;
    begin(8, limits);
    struct peer store, client;
    struct net_frame frame;
    struct buf body = { 0 };
    size_t size = NET_FRAME_MAX - NET_FRAME_HEADER;
    CHECK(buf_reserve(&body, size) != NULL);
    memset(body.data, 'x', size);
    body.len = size;
    /* the hello response tells a store the full size (field 7: frame_max), and such a frame is accepted */
    peer_connect(&store, f);
    send_store_hello(&store, bytes_from(cluster_ours, 16), /* store */ 9, /* incarnation */ 1);
    WAIT(peer_frame(&store, &frame));
    struct pb_field field;
    uint64_t frame_max = 0;
    while (pb_next(&frame.body, &field))
        frame_max = field.number == 7 ? field.value : frame_max;
    CHECK_EQ(frame_max, NET_FRAME_MAX);
    push(&store, NET_RAFT, buf_bytes(&body));
    WAIT(f->pushes == 1);
    CHECK_EQ(f->pushed.len, size);
    /* the same body is too large for a client */
    peer_greet(&client, f);
    peer_request(&client, ECHO, 2, buf_bytes(&body));
    CHECK_EQ(wait_refused(&client).code, ERR_TOO_LARGE);
    buf_free(&body);
    peer_end(&client);
    peer_end(&store);
    finish();
}

/* A heartbeat is answered even if clients have used all memory for requests. */
TEST(net_server_always_handles_internal_methods)
{
    struct net_limits limits = usual_limits();
    limits.frame_max = 8192;
    limits.inflight_bytes_max = 8192;
    begin(9, limits);
    struct peer store, client;
    struct net_frame frame;
    char body[5000];
    memset(body, 'x', sizeof body);
    greet_as_store(&store, 9);
    peer_greet(&client, f);
    peer_request(&client, LATER, 2, bytes_from(body, sizeof body));
    WAIT(f->held_count == 1);
    peer_request(&store, INSIDE, 2, bytes_from(body, sizeof body));
    WAIT(peer_frame(&store, &frame));
    CHECK_EQ(frame.body.len, sizeof body);
    answer_held(f);
    peer_end(&client);
    peer_end(&store);
    finish();
}

TEST(net_server_refuses_requests_that_authorize_rejects)
{
    begin(10, usual_limits());
    struct peer client, other, store;
    struct net_frame frame;
    peer_greet(&client, f);
    greet_as_store(&other, 8);
    greet_as_store(&store, 9);
    f->forbidden = LATER;
    struct peer *const refused[] = { &client, &other };
    for (unsigned i = 0; i < 2; i++) {
        peer_request(refused[i], LATER, 2, BYTES("x"));
        WAIT(peer_frame(refused[i], &frame));
        CHECK_EQ(status_of(&frame).code, ERR_PERMISSION_DENIED);
        CHECK(message_has(status_of(&frame).message, i == 0 ? "caller 0" : "caller 8"));
        peer_request(refused[i], ECHO, 3, BYTES("x"));
        WAIT(peer_frame(refused[i], &frame));
        CHECK_BYTES(frame.body, BYTES("x"));
    }
    /* the fixture's authorize() allows everything to store 9 */
    peer_request(&store, LATER, 2, BYTES("x"));
    WAIT(f->held_count == 1);
    CHECK_EQ(stats_of(f).denied, 2);
    CHECK_EQ(f->lookups, 3); /* once for each connection */
    answer_held(f);
    peer_end(&client);
    peer_end(&other);
    peer_end(&store);
    finish();
}

/* Because of the TLS handshake, the hello of a store arrives some time after it has connected. Meanwhile the server
 * refuses many clients. It must not close the store's connection to make room for them: otherwise no store could
 * connect while there are too many clients. */
TEST(net_server_lets_stores_connect_while_it_refuses_clients)
{
    enum { REFUSED = 20 };
    struct net_limits limits = usual_limits();
    limits.connections_max = 2;
    begin(14, limits);
    struct peer busy[2], store, more[REFUSED];
    struct net_frame frame;
    for (int i = 0; i < 2; i++) {
        peer_greet(&busy[i], f);
        peer_request(&busy[i], LATER, 2, BYTES("under way"));
    }
    WAIT(f->held_count == 2);
    peer_connect(&store, f);
    for (int i = 0; i < REFUSED; i++)
        peer_connect(&more[i], f);
    for (int i = 0; i < REFUSED; i++) {
        peer_send_hello(&more[i], /* protocol */ 1, bytes_from(cluster_ours, 16));
        CHECK_EQ(wait_refused(&more[i]).code, ERR_RESOURCE_EXHAUSTED);
    }
    send_store_hello(&store, bytes_from(cluster_ours, 16), /* store */ 9, /* incarnation */ 1);
    WAIT(peer_frame(&store, &frame));
    CHECK_EQ(frame.kind, NET_FRAME_RESPONSE);
    CHECK_EQ(status_of(&frame).code, ERR_OK);
    for (int i = 0; i < REFUSED; i++)
        peer_end(&more[i]);
    for (int i = 0; i < 2; i++)
        peer_end(&busy[i]);
    peer_end(&store);
    finish();
}

/* On a slow link the pings of a store wait behind its large frame. Without a sign of life it gives up its calls. */
TEST(a_store_gets_signs_of_life_while_its_frame_arrives_slowly)
{
    enum { PIECES = 50, PIECE = 1000 };
    static const uint8_t body[PIECES * PIECE];
    struct peer store;
    struct buf wire = { 0 };
    struct net_frame frame = { .kind = NET_FRAME_REQUEST,
                               .method = ECHO,
                               .request_id = 2,
                               .body = bytes_from(body, sizeof body) };
    CHECK_EQ(net_frame_append(&wire, &frame), ERR_OK);
    begin(15, usual_limits());
    greet_as_store(&store, 9);
    unsigned signs = 0;
    for (size_t i = 0, quiet_ms = 0; i < PIECES; i++) {
        peer_send(&store, bytes_from(wire.data + i * PIECE, PIECE));
        sim_world_run_for(world, 100 * UINT64_C(1000000));
        for (quiet_ms += 100; peer_frame(&store, &frame); quiet_ms = 0, signs++)
            CHECK(frame.kind == NET_FRAME_PING && frame.method == 1);
        CHECK(quiet_ms < 1500);
    }
    CHECK(signs <= 5);
    peer_send(&store, bytes_from(wire.data + sizeof body, wire.len - sizeof body));
    WAIT(peer_frame(&store, &frame));
    CHECK_EQ(frame.kind, NET_FRAME_RESPONSE);
    buf_free(&wire);
    peer_end(&store);
    finish();
}

TEST_MAIN()
