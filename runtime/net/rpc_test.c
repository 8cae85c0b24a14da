/* The server in the simulator, where bytes may arrive one by one, and time is virtual. The tests write each frame
 * themselves. rpc_uv_test.c uses real sockets. */
#include "base/prng.h"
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
}

static void run_seconds(uint64_t n)
{
    sim_world_run_for(world, n * 1000000000u);
}

/* Makes the simulated network deliver each byte in a segment of its own. */
static void one_byte_segments(void)
{
    struct sim_net net = sim_world_net_default();
    net.segment_min = net.segment_max = 1;
    sim_world_set_net(world, &net);
}

TEST(net_server_answers_after_hello)
{
    begin(1, usual_limits());
    struct peer p;
    struct net_frame frame;
    peer_greet(&p, f);
    peer_request(&p, ECHO, 42, BYTES("hello there"));
    WAIT(peer_frame(&p, &frame));
    CHECK_EQ(frame.kind, NET_FRAME_RESPONSE);
    CHECK_EQ(frame.method, ECHO);
    CHECK_EQ(frame.request_id, 42);
    CHECK_BYTES(frame.body, BYTES("hello there"));
    peer_end(&p);
    WAIT(f->disconnects == 1);
    finish();
}

TEST(net_server_hello_response_identifies_the_node)
{
    begin(2, usual_limits());
    struct peer p;
    struct net_frame frame;
    struct pb_field field;
    uint64_t protocol = 0, node = 0, frame_max = 0, inflight = 0;
    struct bytes cluster = { 0 };
    peer_connect(&p, f);
    /* a client that knows only an address sends no cluster id */
    peer_send_hello(&p, /* protocol */ 1, (struct bytes){ 0 });
    WAIT(peer_frame(&p, &frame));
    while (pb_next(&frame.body, &field)) {
        protocol = field.number == 2 ? field.value : protocol;
        cluster = field.number == 3 ? field.bytes : cluster;
        node = field.number == 4 ? field.value : node;
        frame_max = field.number == 7 ? field.value : frame_max;
        inflight = field.number == 8 ? field.value : inflight;
    }
    CHECK_EQ(protocol, 1);
    CHECK_BYTES(cluster, bytes_from(cluster_ours, 16));
    CHECK_EQ(node, 7);
    CHECK_EQ(frame_max, NET_FRAME_MAX);
    CHECK_EQ(inflight, 64);
    peer_end(&p);
    finish();
}

TEST(net_server_handles_requests_that_arrive_byte_by_byte)
{
    begin(3, usual_limits());
    one_byte_segments();
    struct peer p;
    struct net_frame frame;
    peer_greet(&p, f);
    struct buf all = { 0 };
    for (uint64_t id = 1; id <= 20; id++)
        CHECK_EQ(net_frame_append(&all, &(struct net_frame){ .kind = NET_FRAME_REQUEST,
                                                             .method = ECHO,
                                                             .request_id = id,
                                                             .body = BYTES("abcdefgh") }),
                 ERR_OK);
    peer_send(&p, buf_bytes(&all));
    for (uint64_t id = 1; id <= 20; id++) {
        WAIT(peer_frame(&p, &frame));
        CHECK_EQ(frame.request_id, id);
    }
    buf_free(&all);
    peer_end(&p);
    finish();
}

TEST(net_server_carries_large_bodies_both_ways)
{
    begin(4, usual_limits());
    struct peer p;
    struct net_frame frame;
    peer_greet(&p, f);
    struct buf body = { 0 };
    for (uint32_t i = 0; i < 300000; i++)
        CHECK_EQ(buf_append(&body, bytes_from(&i, sizeof i)), ERR_OK);
    for (uint64_t id = 1; id <= 3; id++) {
        peer_request(&p, ECHO, id, buf_bytes(&body));
        /* arrives together with the end of the large request */
        peer_request(&p, ECHO, id + 100, BYTES("small"));
        WAIT(peer_frame(&p, &frame));
        CHECK_EQ(frame.request_id, id);
        CHECK_BYTES(frame.body, buf_bytes(&body));
        WAIT(peer_frame(&p, &frame));
        CHECK_EQ(frame.request_id, id + 100);
    }
    buf_free(&body);
    peer_end(&p);
    finish();
}

TEST(net_server_replies_in_any_order_and_keeps_bodies)
{
    begin(5, usual_limits());
    struct peer p;
    struct net_frame frame;
    peer_greet(&p, f);
    peer_request(&p, LATER, 1, BYTES("first"));
    peer_request(&p, LATER, 2, BYTES("second"));
    /* these must not overwrite the bodies of the held requests */
    for (uint64_t id = 10; id < 30; id++)
        peer_request(&p, ECHO, id, BYTES("noise that must not touch the held ones"));
    WAIT(f->handled == 22);
    net_call_reply_bytes(f->held[1], net_call_request(f->held[1])->body);
    net_call_reply_bytes(f->held[0], net_call_request(f->held[0])->body);
    f->held_count = 0;
    uint64_t order[2] = { 0 };
    for (size_t seen = 0; seen < 2;) {
        WAIT(peer_frame(&p, &frame));
        if (frame.request_id > 2)
            continue;
        CHECK_BYTES(frame.body, frame.request_id == 1 ? BYTES("first") : BYTES("second"));
        order[seen++] = frame.request_id;
    }
    CHECK_EQ(order[0], 2);
    CHECK_EQ(order[1], 1);
    peer_end(&p);
    finish();
}

TEST(net_server_refuses_unknown_methods_and_bytes_after_the_body)
{
    begin(6, usual_limits());
    struct peer p;
    struct net_frame frame;
    peer_greet(&p, f);
    peer_request(&p, 0x6666, 5, BYTES("?"));
    WAIT(peer_frame(&p, &frame));
    CHECK_EQ(status_of(&frame).code, ERR_UNIMPLEMENTED);
    CHECK(message_has(status_of(&frame).message, "0x6666"));
    /* one byte after the body, where only a trace id is allowed */
    peer_send_frame(
        &p, (struct net_frame){
                .kind = NET_FRAME_REQUEST, .method = ECHO, .request_id = 6, .raw = BYTES("r") });
    WAIT(peer_frame(&p, &frame));
    CHECK_EQ(status_of(&frame).code, ERR_INVALID_ARGUMENT);
    peer_request(&p, ECHO, 7, BYTES("still here"));
    WAIT(peer_frame(&p, &frame));
    CHECK_BYTES(frame.body, BYTES("still here"));
    peer_end(&p);
    finish();
}

TEST(net_server_refuses_requests_after_their_deadline)
{
    struct net_limits limits = usual_limits();
    limits.inflight_max = 1;
    begin(7, limits);
    struct peer p;
    struct net_frame frame;
    peer_greet(&p, f);
    peer_request(&p, LATER, 1, BYTES("holds the only place"));
    peer_send_frame(
        &p, (struct net_frame){
                .kind = NET_FRAME_REQUEST, .method = ECHO, .deadline_ms = 100, .request_id = 2 });
    peer_send_frame(
        &p, (struct net_frame){
                .kind = NET_FRAME_REQUEST, .method = ECHO, .deadline_ms = 60000, .request_id = 3 });
    WAIT(f->held_count == 1);
    CHECK_EQ(net_call_request(f->held[0])->deadline, UINT64_MAX);
    /* requests 2 and 3 wait behind the held one; meanwhile the deadline of request 2 passes */
    run_seconds(1);
    answer_held(f);
    WAIT(peer_frame(&p, &frame) && frame.request_id == 1);
    WAIT(peer_frame(&p, &frame));
    CHECK_EQ(frame.request_id, 2);
    CHECK_EQ(status_of(&frame).code, ERR_DEADLINE_EXCEEDED);
    WAIT(peer_frame(&p, &frame));
    CHECK_EQ(frame.request_id, 3);
    CHECK_EQ(f->handled, 2);
    peer_end(&p);
    finish();
}

TEST(net_server_cancels_and_pings)
{
    begin(8, usual_limits());
    struct peer p;
    struct net_frame frame;
    peer_greet(&p, f);
    peer_request(&p, LATER, 9, BYTES("long"));
    WAIT(f->held_count == 1);
    for (int i = 0; i < 2; i++) /* the second cancel has no effect */
        peer_send_frame(&p, (struct net_frame){ .kind = NET_FRAME_CANCEL, .request_id = 9 });
    /* Cancels a request that does not exist: this has no effect. */
    peer_send_frame(&p, (struct net_frame){ .kind = NET_FRAME_CANCEL, .request_id = 10 });
    peer_send_frame(&p, (struct net_frame){ .kind = NET_FRAME_PING, .request_id = 77 });
    WAIT(peer_frame(&p, &frame));
    CHECK_EQ(frame.kind, NET_FRAME_PING);
    CHECK_EQ(frame.method, 1); /* the answer to a ping */
    CHECK_EQ(frame.request_id, 77);
    CHECK_EQ(f->cancelled, 1);
    net_call_fail(f->held[0], ERR_CANCELLED, "as requested");
    f->held_count = 0;
    WAIT(peer_frame(&p, &frame));
    CHECK_EQ(status_of(&frame).code, ERR_CANCELLED);
    peer_end(&p);
    finish();
}

TEST(net_server_cancels_calls_of_a_lost_connection)
{
    begin(9, usual_limits());
    struct peer p;
    peer_greet(&p, f);
    peer_request(&p, LATER, 1, BYTES("body that outlives its connection"));
    peer_request(&p, LATER, 2, BYTES("and another"));
    WAIT(f->held_count == 2);
    uint64_t connection = net_call_connection(f->held[0]);
    CHECK_EQ(net_call_connection(f->held[1]), connection);
    peer_end(&p);
    WAIT(f->disconnects == 1);
    CHECK_EQ(f->last_disconnected, connection);
    CHECK_EQ(f->cancelled, 2);
    CHECK_BYTES(net_call_request(f->held[0])->body, BYTES("body that outlives its connection"));
    CHECK_EQ(stats_of(f).inflight, 2);
    answer_held(f); /* their responses are dropped */
    CHECK_EQ(stats_of(f).inflight, 0);
    CHECK_EQ(stats_of(f).inflight_bytes, 0);
    CHECK_EQ(stats_of(f).connections, 0);
    finish();
}

TEST(net_server_answers_other_protocols_with_text)
{
    static const char *const openings[] = {
        "GET / HTTP/1.1\r\nHost: x\r\n\r\n",
        "hello?\n",
        "\x16\x03\x01\x02\x00\x01\x00",
        "SSH-2.0-OpenSSH_9.2\r\n",
        "*1\r\n$4\r\nPING\r\n",
    };
    begin(10, usual_limits());
    for (size_t i = 0; i < sizeof openings / sizeof *openings; i++) {
        struct peer p;
        peer_connect(&p, f);
        /* openings[2] begins a TLS handshake: 7 bytes, some of them 0 */
        peer_send(&p, i == 2 ? bytes_from(openings[i], 7) : BYTES(openings[i]));
        WAIT(p.ended);
        CHECK(message_has(buf_bytes(&p.in), "this port speaks Flotilla's binary protocol"));
        CHECK_EQ(p.in.data[p.in.len - 1], '\n');
        CHECK_EQ(message_has(buf_bytes(&p.in), "HTTP/1.1 400"), i == 0);
        peer_end(&p);
    }
    CHECK_EQ(stats_of(f).protocol_errors, 5);
    WAIT(stats_of(f).connections == 0);
    finish();
}

/* Sends bytes. Expects an error frame with the code `want` and a message that contains `part`, then the end of the
 * connection. */
static void check_refused(struct bytes wire, err_t want, const char *part)
{
    struct peer p;
    struct net_frame frame;
    peer_connect(&p, f);
    peer_send(&p, wire);
    WAIT(peer_frame(&p, &frame));
    CHECK_EQ(status_of(&frame).code, want);
    CHECK(message_has(status_of(&frame).message, part));
    WAIT(p.ended);
    peer_end(&p);
}

TEST(net_server_refuses_hellos_of_other_clusters_and_versions)
{
    begin(11, usual_limits());
    static const uint8_t cluster_other[16] = { 0xbb, 9 };
    static const struct {
        uint32_t protocol;
        const uint8_t *cluster;
        err_t want;
        const char *part;
    } cases[] = {
        { 2, cluster_ours, ERR_UPGRADE_REQUIRED, "protocols 2 to 2" },
        { 1, cluster_other, ERR_FAILED_PRECONDITION, "bb090000000000000000000000000000" },
        { 1, cluster_other, ERR_FAILED_PRECONDITION, "aa010203000000000000000000000000" },
    };
    for (size_t i = 0; i < 3; i++) {
        struct peer p;
        struct net_frame frame;
        peer_connect(&p, f);
        peer_send_hello(&p, cases[i].protocol, bytes_from(cases[i].cluster, 16));
        peer_request(&p, ECHO, 2, BYTES("too early"));
        WAIT(peer_frame(&p, &frame));
        CHECK_EQ(frame.method, NET_HELLO);
        CHECK_EQ(status_of(&frame).code, cases[i].want);
        CHECK(message_has(status_of(&frame).message, cases[i].part));
        WAIT(p.ended);
        CHECK(!peer_frame(&p, &frame));
        peer_end(&p);
    }
    CHECK_EQ(f->handled, 0);
    CHECK_EQ(stats_of(f).refused, 3);
    finish();
}

TEST(net_server_refuses_damaged_and_oversized_frames)
{
    begin(12, usual_limits());
    struct buf wire = { 0 };
    struct net_frame echo_first = { .kind = NET_FRAME_REQUEST, .method = ECHO, .request_id = 1 };
    CHECK_EQ(net_frame_append(&wire, &echo_first), ERR_OK);
    check_refused(buf_bytes(&wire), ERR_FAILED_PRECONDITION, "hello");
    wire.data[20] ^= 1; /* body_len */
    check_refused(buf_bytes(&wire), ERR_INVALID_ARGUMENT, "damaged");
    wire.data[20] ^= 1;
    wire.data[24] ^= 0x80; /* checksum */
    check_refused(buf_bytes(&wire), ERR_INVALID_ARGUMENT, "damaged");
    /* announces a frame of 4,100 bytes: the length 4,096 does not count its own 4 bytes */
    uint8_t head[] = { 0, 0x10, 0, 0, NET_FRAME_VERSION };
    check_refused(bytes_from(head, 5), ERR_TOO_LARGE, "limit of 4096");
    CHECK_EQ(f->handled, 0);
    buf_free(&wire);

    /* the frames above came before hello; after it the limit is frame_max */
    struct peer p;
    struct net_frame frame;
    peer_greet(&p, f);
    /* With the 4 bytes of the length itself, this is one byte more than frame_max (here NET_FRAME_MAX). */
    store_u32(head, NET_FRAME_MAX - 3);
    peer_send(&p, bytes_from(head, 5));
    WAIT(peer_frame(&p, &frame));
    CHECK_EQ(frame.kind, NET_FRAME_ERROR);
    CHECK_EQ(status_of(&frame).code, ERR_TOO_LARGE);
    WAIT(p.ended);
    peer_end(&p);
    finish();
}

/* Each peer sends the first `n` bytes of a hello and a request, then ends its side of the connection. */
TEST(net_server_survives_a_cut_at_every_byte)
{
    begin(13, usual_limits());
    struct buf wire = { 0 };
    uint8_t body[] = { 0x08, 1, 0x10, 1 }; /* protocol_min 1, protocol_max 1 */
    CHECK_EQ(net_frame_append(&wire, &(struct net_frame){ .kind = NET_FRAME_REQUEST,
                                                          .method = NET_HELLO,
                                                          .request_id = 1,
                                                          .body = bytes_from(body, 4) }),
             ERR_OK);
    CHECK_EQ(net_frame_append(&wire, &(struct net_frame){ .kind = NET_FRAME_REQUEST,
                                                          .method = ECHO,
                                                          .request_id = 2,
                                                          .body = BYTES("payload") }),
             ERR_OK);
    for (size_t n = 0; n < wire.len; n++) {
        struct peer p;
        peer_connect(&p, f);
        if (n > 0)
            peer_send(&p, bytes_from(wire.data, n));
        env_stream_end(p.stream);
        WAIT(p.ended);
        peer_end(&p);
    }
    CHECK_EQ(f->handled, 0);
    WAIT(stats_of(f).connections == 0);
    buf_free(&wire);
    finish();
}

TEST(net_server_survives_resets_at_any_time)
{
    for (uint64_t seed = 100; seed < 130; seed++) {
        begin(seed, usual_limits());
        struct sim_net net = sim_world_net_default();
        net.reset_per_million = 20000;
        net.segment_max = 200;
        sim_world_set_net(world, &net);
        struct peer p[4] = { 0 };
        for (size_t i = 0; i < 4; i++)
            peer_start(&p[i], f);
        for (size_t i = 0; i < 4; i++) {
            WAIT(p[i].connect_ended);
            if (p[i].stream == NULL)
                continue;
            peer_send_hello(&p[i], /* protocol */ 1, bytes_from(cluster_ours, 16));
            for (uint64_t id = 2; id < 40; id++)
                peer_request(&p[i], id % 3 == 0 ? LATER : ECHO, id, BYTES("some body or other"));
        }
        run_seconds(1);
        answer_held(f);
        run_seconds(1);
        for (size_t i = 0; i < 4; i++)
            peer_end(&p[i]);
        WAIT(stats_of(f).connections == 0);
        CHECK_EQ(stats_of(f).inflight, 0);
        CHECK_EQ(stats_of(f).inflight_bytes, 0);
        finish();
    }
}

/* One of many peers. It sends random requests, and checks that each gets its own response once. */
struct asker {
    struct peer peer;
    uint64_t asked, answered;
    bool seen[256];
};

/* The body begins with the request's id, so that check_answers() notices if responses are mixed up. */
static struct buf random_body(struct prng *p, uint64_t id)
{
    struct buf b = { 0 };
    size_t len = prng_chance(p, 1, 20) ? prng_below(p, 200000) : prng_below(p, 300);
    uint8_t *at = buf_reserve(&b, len + 8);
    store_u64(at, id);
    memset(at + 8, (int)(id & 0xff), len);
    b.len = len + 8;
    return b;
}

/* Sends a random request, and sometimes cancels an earlier one. */
static void ask(struct asker *a, struct prng *p)
{
    uint64_t id = ++a->asked;
    struct buf body = random_body(p, id);
    peer_request(&a->peer, prng_chance(p, 1, 3) ? LATER : ECHO, id, buf_bytes(&body));
    if (prng_chance(p, 1, 10))
        peer_send_frame(&a->peer, (struct net_frame){ .kind = NET_FRAME_CANCEL,
                                                      .request_id = 1 + prng_below(p, id) });
    buf_free(&body);
}

/* Checks the responses that have arrived. */
static void check_answers(struct asker *a)
{
    struct net_frame frame;
    while (peer_frame(&a->peer, &frame)) {
        uint64_t id = frame.request_id;
        CHECK_EQ(frame.kind, NET_FRAME_RESPONSE);
        CHECK(id >= 1 && id <= a->asked && !a->seen[id]);
        a->seen[id] = true;
        a->answered++;
        CHECK(frame.body.len >= 8 && load_u64(frame.body.data) == id);
        for (size_t i = 8; i < frame.body.len; i++)
            if (frame.body.data[i] != (id & 0xff))
                fail_msg("byte %zu of answer %llu is another's", i, (unsigned long long)id);
    }
}

/* Responds to about half of the held calls. */
static void answer_some(struct prng *p)
{
    for (size_t i = 0; i < f->held_count;)
        if (prng_chance(p, 1, 2)) {
            net_call_reply_bytes(f->held[i], net_call_request(f->held[i])->body);
            f->held[i] = f->held[--f->held_count];
        } else {
            i++;
        }
}

TEST(net_server_answers_every_request_once_under_any_schedule)
{
    enum { PEERS = 5, ASKS = 200 };
    static struct asker askers[PEERS];
    for (uint64_t seed = 200; seed < 240; seed++) {
        struct prng p;
        struct net_limits limits = usual_limits();
        struct sim_net net = sim_world_net_default();
        prng_seed(&p, seed);
        limits.inflight_max = 1 + (uint32_t)prng_below(&p, 20);
        limits.backlog_max = 1000 + prng_below(&p, 1000000);
        begin(seed, limits);
        net.segment_max = 1 + prng_below(&p, 20000);
        sim_world_set_net(world, &net);
        for (int i = 0; i < PEERS; i++) {
            askers[i] = (struct asker){ 0 };
            peer_greet(&askers[i].peer, f);
        }
        for (bool done = false; !done;) {
            done = true;
            for (int i = 0; i < PEERS; i++) {
                struct asker *a = &askers[i];
                for (uint64_t n = prng_below(&p, 30); n > 0 && a->asked < ASKS; n--)
                    ask(a, &p);
                check_answers(a);
                CHECK(!a->peer.ended);
                done = done && a->answered == ASKS;
            }
            sim_world_run_for(world, 1 + prng_below(&p, 2000000));
            answer_some(&p);
        }
        CHECK_EQ(stats_of(f).requests, PEERS * ASKS);
        CHECK_EQ(stats_of(f).replies, PEERS * ASKS);
        CHECK_EQ(stats_of(f).inflight_bytes, 0);
        for (int i = 0; i < PEERS; i++)
            peer_end(&askers[i].peer);
        WAIT(stats_of(f).connections == 0);
        finish();
    }
}

TEST(net_server_stops_reading_at_inflight_max)
{
    struct net_limits limits = usual_limits();
    limits.inflight_max = 8;
    begin(14, limits);
    struct peer p;
    struct net_frame frame;
    peer_greet(&p, f);
    for (uint64_t id = 1; id <= 100; id++)
        peer_request(&p, LATER, id, BYTES("x"));
    size_t answered = 0;
    while (answered < 100) {
        run_seconds(1);
        CHECK(f->held_count > 0 && f->held_count <= 8); /* up to inflight_max */
        answered += f->held_count;
        answer_held(f);
    }
    for (uint64_t id = 1; id <= 100; id++) {
        WAIT(peer_frame(&p, &frame));
        CHECK_EQ(frame.request_id, id);
    }
    peer_end(&p);
    finish();
}

TEST(net_server_is_busy_above_inflight_bytes_max)
{
    struct net_limits limits = usual_limits();
    limits.frame_max = 8192;
    limits.inflight_bytes_max = 10000;
    begin(15, limits);
    struct peer p;
    struct net_frame frame;
    char body[4000];
    memset(body, 'x', sizeof body);
    peer_greet(&p, f);
    for (uint64_t id = 1; id <= 3; id++)
        peer_request(&p, LATER, id, bytes_from(body, sizeof body));
    WAIT(peer_frame(&p, &frame));
    CHECK_EQ(frame.request_id, 3);
    CHECK_EQ(status_of(&frame).code, ERR_SERVER_IS_BUSY);
    CHECK(status_of(&frame).backoff_ms > 0);
    CHECK_EQ(f->held_count, 2);
    answer_held(f);
    WAIT(peer_frame(&p, &frame));
    WAIT(peer_frame(&p, &frame)); /* both responses were sent */
    run_seconds(1);
    peer_request(&p, LATER, 4, bytes_from(body, sizeof body));
    WAIT(f->held_count == 1);
    peer_end(&p);
    finish();
}

TEST(net_server_disconnects_peers_without_a_hello_in_time)
{
    begin(16, usual_limits());
    struct peer silent, slow;
    peer_connect(&silent, f);
    peer_connect(&slow, f);
    struct buf wire = { 0 };
    uint8_t body[] = { 0x08, 1, 0x10, 1 }; /* protocol_min 1, protocol_max 1 */
    CHECK_EQ(net_frame_append(&wire, &(struct net_frame){ .kind = NET_FRAME_REQUEST,
                                                          .method = NET_HELLO,
                                                          .request_id = 1,
                                                          .body = bytes_from(body, 4) }),
             ERR_OK);
    /* a byte each second does not extend the deadline */
    for (size_t n = 0; n < 7 && !slow.ended; n++) {
        peer_send(&slow, bytes_from(wire.data + n, 1));
        run_seconds(1);
        if (n == 3) /* after 4 s; hello_ms is 5 s */
            CHECK(!silent.ended && !slow.ended);
    }
    CHECK(silent.ended && slow.ended);
    CHECK_EQ(stats_of(f).idle_closed, 2);
    buf_free(&wire);
    peer_end(&silent);
    peer_end(&slow);
    finish();
}

TEST(net_server_disconnects_idle_clients_that_neither_ping_nor_wait)
{
    begin(17, usual_limits());
    struct peer idle, pings, waits, half_frame;
    struct net_frame frame;
    peer_greet(&idle, f);
    peer_greet(&pings, f);
    peer_greet(&waits, f);
    peer_greet(&half_frame, f);
    peer_request(&waits, LATER, 1, BYTES("patient"));
    uint8_t head[] = { 100, 0, 0, 0, NET_FRAME_VERSION }; /* announces a length of 100 bytes */
    peer_send(&half_frame, bytes_from(head, 5));
    for (int i = 0; i < 7; i++) { /* 70 s; idle_ms is 60 s */
        peer_send_frame(&pings, (struct net_frame){ .kind = NET_FRAME_PING, .request_id = 1 });
        if (i < 5 && i > 0)
            peer_send(&half_frame, bytes_from("x", 1)); /* an incomplete frame that never ends */
        run_seconds(10);
    }
    CHECK(idle.ended);
    CHECK(half_frame.ended);
    /* The client may have sent a request just before the close. UNAVAILABLE tells it that the request was not done. */
    CHECK(peer_frame(&idle, &frame));
    CHECK_EQ(frame.kind, NET_FRAME_ERROR);
    CHECK_EQ(status_of(&frame).code, ERR_UNAVAILABLE);
    CHECK(!pings.ended);
    CHECK(!waits.ended);
    CHECK_EQ(stats_of(f).idle_closed, 2);
    peer_end(&idle);
    peer_end(&pings);
    peer_end(&waits);
    peer_end(&half_frame);
    finish();
}

TEST(net_server_disconnects_clients_that_do_not_read)
{
    begin(18, usual_limits());
    struct peer p = { .deaf = true };
    peer_start(&p, f);
    WAIT(p.connect_ended);
    peer_send_hello(&p, /* protocol */ 1, bytes_from(cluster_ours, 16));
    for (uint64_t id = 1; id <= 60; id++)
        peer_request_big(&p, id, 256 * 1024);
    run_seconds(1);
    size_t handled = f->handled;
    /* each response has 256 KiB: the server holds 1 MiB (backlog_max), and the simulated network some more */
    CHECK(handled >= 4 && handled < 12);
    run_seconds(4); /* longer than slow_ms */
    CHECK_EQ(f->handled, handled);
    CHECK_EQ(stats_of(f).slow_closed, 1);
    peer_end(&p);
    WAIT(stats_of(f).connections == 0);
    finish();
}

TEST(net_server_continues_with_a_client_that_reads_again)
{
    begin(19, usual_limits());
    struct peer p = { .deaf = true };
    struct net_frame frame;
    peer_start(&p, f);
    WAIT(p.connect_ended);
    peer_send_hello(&p, /* protocol */ 1, bytes_from(cluster_ours, 16));
    for (uint64_t id = 1; id <= 40; id++)
        peer_request_big(&p, id, 256 * 1024);
    run_seconds(1);
    CHECK(f->handled < 40);
    env_stream_resume(p.stream);
    WAIT(peer_frame(&p, &frame)); /* hello */
    for (uint64_t id = 1; id <= 40; id++) {
        WAIT(peer_frame(&p, &frame));
        CHECK_EQ(frame.request_id, id);
        CHECK_EQ(frame.body.len, 256 * 1024);
    }
    CHECK_EQ(stats_of(f).slow_closed, 0);
    peer_end(&p);
    finish();
}

TEST(net_server_has_a_limit_of_connections)
{
    struct net_limits limits = usual_limits();
    limits.connections_max = 2;
    begin(20, limits);
    struct peer a, b, c;
    struct net_frame frame;
    peer_greet(&a, f);
    peer_greet(&b, f);
    peer_request(&a, LATER, 2, BYTES("busy"));
    peer_request(&b, LATER, 2, BYTES("busy"));
    WAIT(f->held_count == 2);
    peer_connect(&c, f);
    peer_send_hello(&c, /* protocol */ 1, bytes_from(cluster_ours, 16));
    WAIT(peer_frame(&c, &frame));
    CHECK_EQ(frame.kind, NET_FRAME_ERROR);
    CHECK_EQ(status_of(&frame).code, ERR_RESOURCE_EXHAUSTED);
    CHECK(message_has(status_of(&frame).message, "limit of 2 connections"));
    WAIT(c.ended);
    peer_end(&c);
    answer_held(f);
    peer_end(&a);
    WAIT(stats_of(f).connections == 1);
    peer_greet(&c, f); /* there is room for a new connection */
    peer_end(&c);
    peer_end(&b);
    finish();
}

static bool admit_nobody(void *user, const struct env_peer *peer)
{
    (void)user, (void)peer;
    return false;
}

TEST(net_server_refuses_peers_that_admit_rejects)
{
    world = sim_world_new(21, NULL);
    fixture_open_admitting(f, usual_limits(), "127.0.0.1:0", admit_nobody);
    struct peer p;
    struct net_frame frame;
    peer_connect(&p, f);
    WAIT(peer_frame(&p, &frame));
    CHECK_EQ(status_of(&frame).code, ERR_PERMISSION_DENIED);
    WAIT(p.ended);
    peer_end(&p);
    finish();
}

TEST(net_server_drains)
{
    begin(22, usual_limits());
    struct peer p;
    struct net_frame frame;
    peer_greet(&p, f);
    peer_request(&p, LATER, 1, BYTES("under way"));
    WAIT(f->held_count == 1);
    net_server_drain(f->server, on_drained, f);
    peer_request(&p, ECHO, 2, BYTES("too late"));
    WAIT(peer_frame(&p, &frame));
    CHECK_EQ(frame.request_id, 2);
    CHECK_EQ(status_of(&frame).code, ERR_UNAVAILABLE);
    run_seconds(1);
    CHECK(!f->drained);
    answer_held(f);
    WAIT(f->drained);
    WAIT(peer_frame(&p, &frame));
    CHECK_EQ(frame.request_id, 1);
    /* The error frame tells the client that requests without a response were not done. */
    net_server_disconnect_all(f->server);
    WAIT(peer_frame(&p, &frame));
    CHECK_EQ(frame.kind, NET_FRAME_ERROR);
    CHECK_EQ(frame.request_id, 0);
    WAIT(p.ended);
    peer_end(&p);
    finish();
}

TEST(net_server_close_keeps_unanswered_calls)
{
    begin(23, usual_limits());
    struct peer p;
    peer_greet(&p, f);
    peer_request(&p, LATER, 1, BYTES("the handler is slow"));
    WAIT(f->held_count == 1);
    net_server_close(f->server);
    run_seconds(1);
    CHECK_EQ(f->cancelled, 1);
    CHECK(p.ended);
    CHECK_BYTES(net_call_request(f->held[0])->body, BYTES("the handler is slow"));
    answer_held(f);
    peer_end(&p);
    sim_world_close(world);
}

TEST(net_server_refuses_a_config_with_invalid_limits)
{
    world = sim_world_new(24, NULL);
    struct net_server *s;
    struct err e = { 0 };
    struct net_server_config config = { .address = "127.0.0.1:0",
                                        .identity = "x",
                                        .limits = usual_limits() };
    config.limits.slow_ms = 0;
    CHECK_EQ(net_server_open(the_env(), NULL, &config, &s, &e), ERR_INVALID_ARGUMENT);
    config.limits = usual_limits();
    config.limits.inflight_bytes_max = 100;
    CHECK_EQ(net_server_open(the_env(), NULL, &config, &s, &e), ERR_INVALID_ARGUMENT);
    CHECK_CONTAINS(e.msg, "inflight_bytes_max");
    sim_world_close(world);
}

TEST_MAIN()
