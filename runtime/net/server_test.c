/* Limits that clients share (connections, memory), logins, and what clients are told when the server stops. The tests
 * write each frame themselves, and run in the simulator. */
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

TEST(net_server_replaces_idle_clients_by_new_ones)
{
    struct net_limits limits = usual_limits();
    limits.connections_max = 3;
    begin(22, limits);
    struct peer idle, busy, recently_used, more[3];
    struct net_frame frame;
    peer_greet(&recently_used, f);
    peer_greet(&busy, f);
    peer_greet(&idle, f);
    peer_request(&busy, LATER, 2, BYTES("under way"));
    peer_request(&recently_used, ECHO, 2, BYTES("just now"));
    WAIT(peer_frame(&recently_used, &frame));
    peer_greet(&more[0], f);
    /* the client that was idle for the longest time is closed */
    WAIT(peer_frame(&idle, &frame));
    CHECK_EQ(frame.kind, NET_FRAME_ERROR);
    CHECK_EQ(status_of(&frame).code, ERR_UNAVAILABLE);
    WAIT(idle.ended);
    /* each further client replaces the next idle one, but never `busy` */
    peer_greet(&more[1], f);
    WAIT(recently_used.ended);
    peer_greet(&more[2], f);
    WAIT(more[0].ended);
    CHECK(!busy.ended);
    answer_held(f);
    WAIT(peer_frame(&busy, &frame));
    CHECK(bytes_equal(frame.body, BYTES("under way")));
    CHECK_EQ(stats_of(f).refused, 0);
    peer_end(&idle);
    peer_end(&busy);
    peer_end(&recently_used);
    for (int i = 0; i < 3; i++)
        peer_end(&more[i]);
    finish();
}

/* A login changes who sends the requests of a connection, so no other request may be under way. */
TEST(net_server_logs_in_a_connection_without_other_requests)
{
    struct peer p;
    struct net_frame frame;
    begin(24, usual_limits());
    peer_greet(&p, f);
    peer_request(&p, LATER, 2, BYTES("a login"));
    peer_request(&p, LATER, 3, BYTES("another request"));
    WAIT(f->held_count == 2);
    CHECK_EQ(f->lookups, 1);
    CHECK_EQ(net_call_log_in(f->held[0], "anna", /* login */ 7), ERR_FAILED_PRECONDITION);
    CHECK_STR(net_call_request(f->held[0])->caller->peer->name, "");
    /* when the other request is answered, the login succeeds */
    net_call_reply_bytes(f->held[1], BYTES("done"));
    f->held_count = 1;
    CHECK_EQ(net_call_log_in(f->held[0], "anna", 7), ERR_OK);
    CHECK_STR(net_call_request(f->held[0])->caller->peer->name, "anna");
    CHECK(net_call_request(f->held[0])->caller->peer->has_certificate);
    answer_held(f);
    WAIT(peer_frame(&p, &frame));
    peer_request(&p, ECHO, 4, BYTES("as anna"));
    WAIT(peer_frame(&p, &frame));
    WAIT(f->lookups == 2); /* after the login, `authorize` has looked up the caller again */
    peer_end(&p);
    finish();
}

/* When a login is no longer valid, running requests are still answered. The next request after them ends the
 * connection, so that the client logs in again. */
TEST(net_server_ends_a_connection_whose_login_has_ended)
{
    struct peer p;
    struct net_frame frame;
    begin(25, usual_limits());
    peer_greet(&p, f);
    peer_request(&p, LATER, 2, BYTES("under way"));
    WAIT(f->held_count == 1);
    f->forbidden = ECHO;
    f->ends_logins = true;
    peer_request(&p, ECHO, 3, BYTES("refused"));
    WAIT(peer_frame(&p, &frame));
    CHECK_EQ(frame.request_id, 3);
    CHECK_EQ(status_of(&frame).code, ERR_SERVER_IS_BUSY);
    answer_held(f);
    WAIT(peer_frame(&p, &frame));
    CHECK(bytes_equal(frame.body, BYTES("under way")));
    peer_request(&p, ECHO, 4, BYTES("refused"));
    WAIT(peer_frame(&p, &frame));
    CHECK_EQ(frame.kind, NET_FRAME_ERROR);
    CHECK_EQ(status_of(&frame).code, ERR_UNAVAILABLE);
    WAIT(p.ended);
    peer_end(&p);
    finish();
}

/* Connects `p`, and begins a session with an idle limit of ten minutes. Its request is f->held[0]. */
static void begin_session(struct peer *p)
{
    peer_greet(p, f);
    peer_request(p, LATER, 2, BYTES("a statement"));
    WAIT(f->held_count == 1);
    net_call_begin_session(f->held[0], 600 * 1000);
}

TEST(net_server_keeps_a_session_until_its_own_idle_limit)
{
    struct net_limits limits = usual_limits();
    struct peer p, other, third;
    struct net_frame frame;
    limits.connections_max = 2;
    begin(26, limits);
    begin_session(&p);
    CHECK_EQ(net_call_log_in(f->held[0], "anna", /* login */ 7), ERR_FAILED_PRECONDITION);
    answer_held(f);
    WAIT(peer_frame(&p, &frame));
    peer_greet(&other, f);
    peer_greet(&third, f);
    WAIT(other.ended); /* although `p` was idle for a longer time */
    run_seconds(590);
    CHECK(third.ended && !p.ended);
    run_seconds(20);
    CHECK(p.ended);
    peer_end(&p);
    peer_end(&other);
    peer_end(&third);
    finish();
}

TEST(net_server_ends_a_session_whose_caller_loses_the_right)
{
    struct peer p;
    struct net_frame frame;
    begin(27, usual_limits());
    begin_session(&p);
    run_seconds(5);
    CHECK_EQ(f->cancelled, 0);
    f->forbidden = LATER;
    run_seconds(1);
    CHECK_EQ(f->cancelled, 1);
    CHECK(peer_frame(&p, &frame));
    CHECK_EQ(frame.kind, NET_FRAME_ERROR);
    CHECK_EQ(status_of(&frame).code, ERR_PERMISSION_DENIED);
    peer_end(&p);
    finish();
}

/* A client with a session reaches inflight_max, so the server stops reading from it. The server must end the session:
 * without reading, it would not notice if the client's certificate was revoked. */
TEST(net_server_ends_a_session_that_makes_it_stop_reading)
{
    struct net_limits limits = usual_limits();
    struct peer p;
    limits.inflight_max = 2;
    begin(28, limits);
    begin_session(&p);
    peer_request(&p, LATER, 3, BYTES("another request"));
    run_seconds(1);
    CHECK_EQ(f->cancelled, 2);
    peer_end(&p);
    finish();
}

static void ignore_drained(void *user)
{
    (void)user;
}

TEST(net_server_tells_every_client_that_it_stops)
{
    enum { MANY = 100 };
    static struct peer p[MANY];
    struct net_frame frame;
    begin(21, usual_limits());
    for (int i = 0; i < MANY; i++)
        peer_greet(&p[i], f);
    net_server_drain(f->server, ignore_drained, NULL);
    run_seconds(1);
    net_server_disconnect_all(f->server);
    for (int i = 0; i < MANY; i++) {
        WAIT(peer_frame(&p[i], &frame));
        CHECK_EQ(frame.kind, NET_FRAME_ERROR);
        CHECK_EQ(status_of(&frame).code, ERR_UNAVAILABLE);
        peer_end(&p[i]);
    }
    finish();
}

/* Connections that stay open after their final error frame still need a file descriptor, so there
 * is a limit for them. */
TEST(net_server_limits_lingering_connections)
{
    enum { MANY = 300 };
    struct net_limits limits = usual_limits();
    limits.connections_max = 10;
    begin(23, limits);
    static struct peer silent[MANY];
    for (int i = 0; i < MANY; i++)
        peer_connect(&silent[i], f);
    run_seconds(0);
    /* NET_HELLO_SPARE that wait for their hello + NET_LINGERING_MAX that were refused + the newest one */
    CHECK(stats_of(f).connections <= 64 + 64 + 1);
    struct peer other;
    peer_greet(&other, f);
    for (int i = 0; i < MANY; i++)
        peer_end(&silent[i]);
    peer_end(&other);
    finish();
}

/* Together the large requests need more memory than the server has. Those that do not fit get SERVER_IS_BUSY, and all
 * connections stay open. */
TEST(net_server_skips_requests_for_which_it_has_no_memory)
{
    enum { CLIENTS = 16, BODY = 1100000 };
    struct net_limits limits = usual_limits();
    limits.frame_max = limits.inflight_bytes_max = 4 << 20;
    begin(27, limits);
    static uint8_t body[BODY];
    struct peer p[CLIENTS];
    struct net_frame frame;
    struct buf wire = { 0 };
    unsigned busy = 0, damaged = 0;
    struct net_frame request = { NET_FRAME_REQUEST, ECHO, 0, 7, bytes_from(body, BODY), { 0 } };
    CHECK_EQ(net_frame_append(&wire, &request), ERR_OK);
    for (int i = 0; i < CLIENTS; i++) {
        peer_greet(&p[i], f);
        peer_send(&p[i], bytes_from(wire.data, wire.len - 1));
    }
    run_seconds(5);
    for (int i = 0; i < CLIENTS; i++) {
        uint8_t last = i == CLIENTS - 1; /* the last request is damaged */
        peer_send(&p[i], bytes_from(&last, 1));
        peer_request(&p[i], ECHO, 8, BYTES("next"));
        WAIT(peer_frame(&p[i], &frame));
        if (frame.kind == NET_FRAME_ERROR) {
            CHECK(last == 1 && status_of(&frame).code == ERR_INVALID_ARGUMENT);
            damaged++;
        } else {
            CHECK(frame.request_id == 7 && frame.method == ECHO);
            busy += frame.body.len < BODY && status_of(&frame).code == ERR_SERVER_IS_BUSY;
            WAIT(peer_frame(&p[i], &frame));
            CHECK_EQ(frame.request_id, 8);
        }
        peer_end(&p[i]);
    }
    CHECK(busy > 0 && busy < CLIENTS - 1 && damaged == 1);
    CHECK_EQ(f->handled, 2 * (CLIENTS - 1) - busy);
    buf_free(&wire);
    finish();
}

/* An incomplete frame already needs memory. If the server has none left, and the frame is not a request, the client
 * gets an error that allows it to try again. */
TEST(net_server_reports_that_it_has_no_memory_for_a_frame)
{
    enum { CLIENTS = 12 };
    struct net_limits limits = usual_limits();
    limits.inflight_bytes_max = NET_FRAME_MAX;
    begin(26, limits);
    static uint8_t part[2 << 20];
    struct peer p[CLIENTS];
    struct net_frame frame;
    unsigned refused = 0;
    /* each client announces a frame of the largest size, and sends only its first 2 MiB */
    store_u32(part, NET_FRAME_MAX - 4);
    part[4] = NET_FRAME_VERSION;
    for (int i = 0; i < CLIENTS; i++) {
        peer_greet(&p[i], f);
        peer_send(&p[i], bytes_from(part, sizeof part));
    }
    run_seconds(5);
    for (int i = 0; i < CLIENTS; i++) {
        if (p[i].ended) {
            CHECK(peer_frame(&p[i], &frame));
            CHECK_EQ(frame.kind, NET_FRAME_ERROR);
            CHECK_EQ(status_of(&frame).code, ERR_UNAVAILABLE);
            refused++;
        }
        peer_end(&p[i]);
    }
    CHECK(refused > 0 && refused < CLIENTS);
    finish();
}

/* Connects a peer that requests responses of `size` bytes, and reads none of them. */
static void start_deaf_peer(struct peer *p, uint64_t requests, uint32_t size)
{
    *p = (struct peer){ .deaf = true };
    peer_start(p, f);
    WAIT(p->connect_ended);
    peer_send_hello(p, /* protocol */ 1, bytes_from(cluster_ours, 16));
    for (uint64_t id = 2; id < 2 + requests; id++)
        peer_request_big(p, id, size);
}

TEST(net_server_serves_others_while_some_do_not_read)
{
    enum { DEAF = 4 };
    struct net_limits limits = usual_limits();
    limits.inflight_bytes_max = 20u << 20;
    limits.backlog_max = 64u << 20;
    /* no timeout may disconnect the clients that do not read */
    limits.slow_ms = 1000000;
    limits.idle_ms = 1000000;
    begin(24, limits);
    struct peer deaf[DEAF], other;
    struct net_frame frame;
    for (int i = 0; i < DEAF; i++)
        start_deaf_peer(&deaf[i], /* requests */ 60, /* size */ 1u << 20);
    peer_greet(&other, f);
    run_seconds(1);
    /* each response has 1 MiB; all connections together may hold 20 MiB of them, and the network some more */
    CHECK(f->handled < 40);
    for (uint64_t id = 2; id < 20; id++) {
        peer_request(&other, ECHO, id, BYTES("small"));
        WAIT(peer_frame(&other, &frame));
        CHECK(bytes_equal(frame.body, BYTES("small")));
    }
    CHECK_EQ(stats_of(f).slow_closed, 0); /* nobody had to be disconnected */
    for (uint64_t id = 20; id < 60; id++)
        peer_request_big(&other, id, 1u << 20);
    for (uint64_t id = 20; id < 60; id++) {
        /* There is room for these responses only after the server has disconnected a client that does not read. */
        WAIT(peer_frame(&other, &frame));
        CHECK_EQ(frame.request_id, id);
        CHECK_EQ(frame.body.len, 1u << 20);
    }
    for (int i = 0; i < DEAF; i++)
        peer_end(&deaf[i]);
    peer_end(&other);
    WAIT(stats_of(f).connections == 0);
    finish();
}

/* A response is unsent from its handler until the kernel has taken it. A tick may fall in between. */
TEST(net_server_keeps_a_client_that_reads_while_memory_is_short)
{
    begin(27, usual_limits());
    struct peer p;
    struct net_frame frame;
    peer_greet(&p, f);
    f->server->refusing_until = UINT64_MAX;
    for (uint64_t id = 2; id < 5; id++) {
        peer_request(&p, LATER, id, BYTES("small"));
        run_seconds(3);
        answer_held(f);
        f->server->tick.fire(&f->server->tick);
        CHECK_EQ(stats_of(f).slow_closed, 0);
        WAIT(peer_frame(&p, &frame));
    }
    peer_end(&p);
    finish();
}

TEST(net_server_sends_the_response_to_a_request_that_has_outlasted_the_idle_limit)
{
    struct net_limits limits = usual_limits();
    struct peer p;
    struct net_frame frame;
    limits.idle_ms = 1000;
    begin(27, limits);
    peer_greet(&p, f);
    peer_request(&p, LATER, 2, BYTES("small"));
    run_seconds(3);
    answer_held(f);
    struct net_conn *c = container_of(f->server->conns.next, struct net_conn, link);
    CHECK(net_conn_check_timeouts(c, env_now(the_env())) != 0);
    WAIT(peer_frame(&p, &frame));
    CHECK(bytes_equal(frame.body, BYTES("small")));
    peer_end(&p);
    finish();
}

/* A client sends short requests one by one, and reads nothing. Each response is written in another turn, so it gets a
 * buffer of its own, of 4 KiB. The whole buffers must count towards backlog_max, not only the bytes in them. */
TEST(net_server_counts_the_buffers_of_short_unread_responses)
{
    enum { REQUESTS = 1000 };
    struct net_limits limits = usual_limits();
    limits.backlog_max = 4u << 20;
    limits.slow_ms = 1000000;
    begin(31, limits);
    struct peer p;
    struct net_frame frame;
    start_deaf_peer(&p, /* requests */ 1, /* size */ 3u << 20); /* more than the network takes */
    for (uint64_t id = 3; id < 3 + REQUESTS; id++) {
        peer_request(&p, ECHO, id, BYTES("short"));
        sim_world_run_for(world, 10000000);
    }
    CHECK(f->handled < 300); /* 256 buffers of 4 KiB fill the rest of backlog_max */
    env_stream_resume(p.stream);
    for (uint64_t id = 1; id < 3 + REQUESTS; id++) {
        WAIT(peer_frame(&p, &frame));
        CHECK_EQ(frame.request_id, id);
    }
    peer_end(&p);
    finish();
}

/* Connects `p` as a peer that encrypts, but shows no certificate. */
static void greet_as_stranger(struct peer *p)
{
    peer_greet(p, f);
    /* Simulated streams have no TLS, so the test sets the flag itself, on the newest connection. */
    struct net_conn *c = container_of(f->server->conns.prev, struct net_conn, link);
    c->peer.is_stranger = true;
    net_server_update_stranger(c);
}

TEST(net_server_keeps_one_unread_response_for_a_stranger)
{
    enum { PINGS = 100000 };
    begin(32, usual_limits());
    struct peer p;
    struct net_frame frame;
    struct buf pings = { 0 };
    greet_as_stranger(&p);
    env_stream_pause(p.stream);
    for (uint64_t id = 0; id < PINGS; id++) {
        frame = (struct net_frame){ .kind = NET_FRAME_PING, .request_id = id };
        CHECK_EQ(net_frame_append(&pings, &frame), ERR_OK);
    }
    peer_send(&p, buf_bytes(&pings));
    run_seconds(2);
    CHECK(f->server->unsent <= NET_FRAME_HEADER);
    buf_free(&pings);
    peer_end(&p);
    finish();
}

/* The callback net_server.has_no_rights. A test takes all rights from its clients by setting f->forbidden to ECHO. */
static bool may_not_echo(void *user, struct net_caller *caller)
{
    (void)caller;
    return ((struct fixture *)user)->forbidden == ECHO;
}

TEST(net_server_treats_a_client_as_a_stranger_while_it_has_no_rights)
{
    static const uint8_t large[20000];
    struct peer p;
    struct net_frame frame;
    begin(34, usual_limits());
    f->server->has_no_rights = may_not_echo;
    f->forbidden = ECHO;
    peer_greet(&p, f);
    CHECK_EQ(f->server->stranger_count, 1);
    peer_request(&p, ECHO, 2, BYTES("small"));
    WAIT(peer_frame(&p, &frame));
    CHECK(message_has(status_of(&frame).message, "may not do this")); /* the text of authorize() */
    f->forbidden = 0;
    peer_request(&p, ECHO, 3, bytes_from(large, sizeof large));
    WAIT(peer_frame(&p, &frame));
    CHECK_EQ(frame.body.len, sizeof large);
    CHECK_EQ(f->server->stranger_count, 0);
    f->forbidden = ECHO;
    peer_request(&p, ECHO, 4, bytes_from(large, sizeof large));
    WAIT(peer_frame(&p, &frame));
    CHECK_EQ(frame.kind, NET_FRAME_ERROR);
    CHECK(message_has(status_of(&frame).message, "not users of this cluster"));
    peer_end(&p);
    finish();
}

TEST(net_server_replaces_the_oldest_of_too_many_strangers)
{
    static struct peer more[NET_STRANGERS_MAX];
    struct peer client, logged_in, busy, oldest;
    struct net_limits limits = usual_limits();
    limits.hello_ms = 1000000;
    limits.idle_ms = 1000000;
    begin(33, limits);
    peer_greet(&client, f);
    greet_as_stranger(&logged_in);
    peer_request(&logged_in, LATER, 2, BYTES("a login"));
    WAIT(f->held_count == 1);
    CHECK_EQ(net_call_log_in(f->held[0], "anna", /* login */ 7), ERR_OK);
    answer_held(f);
    greet_as_stranger(&busy);
    peer_request(&busy, LATER, 2, BYTES("a login"));
    greet_as_stranger(&oldest);
    for (unsigned i = 0; i < NET_STRANGERS_MAX - 1; i++)
        greet_as_stranger(&more[i]);
    WAIT(oldest.ended);
    CHECK_EQ(stats_of(f).idle_closed, 1);
    CHECK(!client.ended && !logged_in.ended && !busy.ended);
    for (unsigned i = 0; i < NET_STRANGERS_MAX - 1; i++)
        peer_end(&more[i]);
    peer_end(&client);
    peer_end(&logged_in);
    peer_end(&busy);
    peer_end(&oldest);
    finish();
}

TEST(net_server_starts_requests_with_room_for_their_responses)
{
    enum { CLIENTS = 12 };
    struct net_limits limits = usual_limits();
    limits.inflight_bytes_max = 32u << 20;
    begin(25, limits);
    net_server_set_response_size(f->server, LATER, 8u << 20);
    struct peer p[CLIENTS];
    struct net_frame frame;
    for (int i = 0; i < CLIENTS; i++) {
        peer_greet(&p[i], f);
        peer_request(&p[i], LATER, 2, BYTES("a long answer"));
    }
    size_t answered = 0;
    while (answered < CLIENTS) { /* the other clients wait; none is refused */
        run_seconds(1);
        CHECK(f->held_count > 0 && f->held_count <= 4); /* 4 responses of 8 MiB fill the memory */
        answered += f->held_count;
        answer_held(f);
    }
    for (int i = 0; i < CLIENTS; i++) {
        WAIT(peer_frame(&p[i], &frame));
        CHECK_EQ(status_of(&frame).code, NO_STATUS); /* the body is an echo */
        peer_end(&p[i]);
    }
    finish();
}

TEST(net_server_counts_responses_that_are_larger_than_expected)
{
    enum { CLIENTS = 6, BYTES_EACH = 7 << 20 };
    struct net_limits limits = usual_limits();
    struct account memory = { 0 };
    limits.inflight_bytes_max = 32u << 20;
    begin(26, limits);
    f->server->account = &memory;
    struct peer p[CLIENTS];
    for (int i = 0; i < CLIENTS; i++) {
        peer_greet(&p[i], f);
        peer_request(&p[i], LATER, 2, BYTES(""));
    }
    WAIT(f->held_count == CLIENTS);
    account_add(&memory, 64 << 20);
    CHECK(net_call_hold(f->held[0], BYTES_EACH)); /* there is always room for one */
    CHECK(!net_call_hold(f->held[1], BYTES_EACH));
    account_add(&memory, -(64 << 20));
    for (int i = 0; i < CLIENTS; i++)
        CHECK_EQ(net_call_hold(f->held[i], BYTES_EACH), i < 4);
    run_seconds(1);
    CHECK_EQ(memory.used, 4 * BYTES_EACH);
    CHECK(net_call_try_park(f->held[0], /* held */ 1) && net_call_hold(f->held[4], BYTES_EACH));
    answer_held(f);
    run_seconds(1);
    CHECK(memory.used == 0 && f->server->held == 0);
    for (int i = 0; i < CLIENTS; i++)
        peer_end(&p[i]);
    finish();
}

TEST(net_server_gives_polls_places_of_their_own_if_the_client_asks)
{
    enum { INFLIGHT = 4, PLACES = NET_POLL_PLACES_FACTOR * INFLIGHT };
    struct net_limits limits = usual_limits();
    limits.inflight_max = INFLIGHT;
    for (unsigned places = 0; places <= PLACES; places += PLACES) {
        struct peer p;
        struct net_frame frame;
        uint8_t hello[16], *at = hello;
        pb_put_u64(&at, /* protocol_min */ 1, 1);
        pb_put_u64(&at, /* protocol_max */ 2, 1);
        pb_put_u64(&at, /* features */ 5, places > 0 ? NET_FEATURE_POLL_PLACES : 0);
        begin(27, limits);
        peer_connect(&p, f);
        peer_request(&p, NET_HELLO, 1, bytes_from(hello, (size_t)(at - hello)));
        WAIT(peer_frame(&p, &frame));
        uint64_t id = 2;
        for (unsigned i = 0; i < places; i++)
            peer_request(&p, NET_WATCH, id++, BYTES(""));
        peer_request(&p, LATER, id++, BYTES(""));
        WAIT(f->held_count == places + 1);
        CHECK(net_call_try_park(f->held[places], /* held */ 1));
        CHECK_EQ(net_call_has_poll_place(f->held[0]), places > 0);
        for (unsigned i = 0; i < 2 * INFLIGHT; i++)
            peer_request(&p, NET_WATCH, id++, BYTES(""));
        run_seconds(1);
        CHECK_EQ(f->held_count, places + INFLIGHT);
        CHECK(!net_call_has_poll_place(f->held[places + 1]));
        answer_held(f);
        WAIT(f->held_count == INFLIGHT + (places > 0));
        peer_end(&p);
        finish();
    }
}

/* The requests that a call makes borrow its trace id and zone. */
TEST(net_server_does_not_move_the_trace_and_zone_of_a_parked_call)
{
    struct peer p;
    begin(26, usual_limits());
    net_zone_set(&f->server->zone, BYTES("north"));
    peer_greet(&p, f);
    peer_request(&p, LATER, 2, bytes_from((uint8_t[NET_READ_SLAB / 2]){ 0 }, NET_READ_SLAB / 2));
    peer_send_frame(&p, (struct net_frame){ .kind = NET_FRAME_REQUEST,
                                            .method = LATER,
                                            .request_id = 3,
                                            .body = BYTES("b"),
                                            .raw = BYTES("0123456789abcdef") });
    WAIT(f->held_count == 2);
    const struct net_request *now = &f->held[1]->request, before = *now;
    CHECK(net_call_try_park(f->held[1], /* held */ 1) && now->body.data != before.body.data);
    CHECK(now->trace.data == before.trace.data && now->zone.data == before.zone.data);
    CHECK_BYTES(before.trace, BYTES("0123456789abcdef"));
    answer_held(f);
    peer_end(&p);
    finish();
}

TEST(net_server_releases_the_free_slabs_of_a_burst)
{
    static const uint8_t body[100000];
    begin(36, usual_limits());
    struct peer p;
    struct net_frame frame;
    peer_greet(&p, f);
    for (uint64_t seconds = 0; seconds <= 6; seconds += 6) {
        peer_request(&p, ECHO, 2 + seconds, bytes_from(body, sizeof body));
        WAIT(peer_frame(&p, &frame));
        run_seconds(seconds);
        CHECK_EQ(slab_pool_trim(f->server->slabs) > 0, seconds == 0);
    }
    peer_end(&p);
    finish();
}

/* A client sends a large filler frame after each small request, so that each running request keeps a whole slab (a read
 * buffer) alive. The server must limit the memory of these slabs, and still serve other clients. */
TEST(net_server_limits_the_slabs_that_small_requests_keep)
{
    enum { REQUESTS = 60 };
    static const uint8_t filler[60000];
    struct net_limits limits = usual_limits();
    limits.inflight_bytes_max = limits.frame_max = 256 << 10;
    begin(35, limits);
    struct peer p, other;
    struct net_frame frame;
    peer_greet(&p, f);
    for (uint64_t id = 2; id < 2 + REQUESTS; id++) {
        peer_request(&p, LATER, id, BYTES("small"));
        peer_send_frame(&p, (struct net_frame){ .kind = NET_FRAME_CANCEL,
                                                .body = bytes_from(filler, sizeof filler) });
    }
    run_seconds(2);
    CHECK(slab_pool_live(f->server->slabs) <= 4 * limits.inflight_bytes_max);
    peer_greet(&other, f);
    peer_request(&other, ECHO, 2, BYTES("another client is served"));
    WAIT(peer_frame(&other, &frame));
    CHECK_EQ(status_of(&frame).code, NO_STATUS);
    /* answers the held requests in every turn, until all have reached their handler: none is refused */
    WAIT((answer_held(f), f->handled == REQUESTS + 1));
    peer_end(&p);
    peer_end(&other);
    finish();
}

TEST(net_server_runs_one_request_of_each_client_while_there_are_too_many)
{
    struct peer p;
    begin(36, usual_limits());
    peer_greet(&p, f);
    f->server->stats.inflight += NET_REQUESTS_MAX; /* of other connections */
    for (uint64_t id = 2; id < 6; id++)
        peer_request(&p, LATER, id, BYTES("small"));
    run_seconds(1);
    CHECK_EQ(f->held_count, 1);
    f->server->stats.inflight -= NET_REQUESTS_MAX;
    answer_held(f);
    WAIT(f->held_count == 3);
    peer_end(&p);
    finish();
}

/* While the server has too many requests, it stops reading from a client after its first request. When the load falls,
 * the server must read from the client again, without waiting for the end of that request, which may take long. */
TEST(net_server_reads_clients_again_when_there_are_no_longer_too_many_requests)
{
    struct peer p;
    begin(37, usual_limits());
    peer_greet(&p, f);
    f->server->stats.inflight += NET_REQUESTS_MAX; /* of other connections */
    peer_request(&p, LATER, 2, BYTES("slow"));
    peer_request(&p, LATER, 3, BYTES("waits"));
    run_seconds(1);
    CHECK_EQ(f->held_count, 1);
    f->server->stats.inflight -= NET_REQUESTS_MAX;
    run_seconds(1);
    CHECK_EQ(f->held_count, 2);
    peer_end(&p);
    finish();
}

static bool is_root(void *user, struct bytes name)
{
    (void)user;
    return bytes_equal(name, BYTES("root"));
}

/* Opens busy connections of a user until a login is refused, and closes that one. Returns their number. */
static size_t connect_all(struct peer *peers, const char *name)
{
    for (size_t count = 0;; count++) {
        size_t at = f->held_count;
        peer_greet(&peers[at], f);
        peer_request(&peers[at], LATER, 2, BYTES("busy"));
        WAIT(f->held_count == at + 1);
        err_t rc = net_call_log_in(f->held[at], name, /* login */ 7);
        if (rc == ERR_OK)
            continue;
        CHECK_EQ(rc, ERR_UNAVAILABLE); /* clients give up after RESOURCE_EXHAUSTED */
        net_call_reply_bytes(f->held[--f->held_count], BYTES(""));
        peer_end(&peers[at]);
        WAIT(net_server_connections_of(f->server, BYTES("")) == 0);
        return count;
    }
}

TEST(net_server_keeps_connections_for_other_users_and_for_administrators)
{
    static struct peer peers[40];
    struct net_limits limits = usual_limits();
    limits.connections_max = 24;
    begin(40, limits);
    f->server->is_admin = is_root;
    CHECK_EQ(connect_all(peers, "noisy"), 24);
    CHECK_EQ(connect_all(peers, "light"), 2);
    CHECK_EQ(connect_all(peers, "late"), 0);
    CHECK_EQ(connect_all(peers, "root"), POOL_ADMIN_PLACES);
    for (size_t i = 0; i < f->held_count; i++)
        peer_end(&peers[i]);
    answer_held(f);
    WAIT(f->server->places.used == 0);
    finish();
}

TEST(net_server_closes_no_idle_connection_for_a_user_who_has_more)
{
    static struct peer light, noisy[8], late[8];
    struct net_limits limits = usual_limits();
    limits.connections_max = 7;
    begin(41, limits);
    peer_greet(&light, f);
    peer_request(&light, LATER, 2, BYTES("a login"));
    WAIT(f->held_count == 1);
    CHECK_EQ(net_call_log_in(f->held[0], "light", /* login */ 7), ERR_OK);
    answer_held(f);
    CHECK_EQ(connect_all(noisy, "noisy"), 6);
    answer_held(f);
    CHECK_EQ(net_server_connections_of(f->server, BYTES("light")), 1);
    CHECK_EQ(connect_all(late, "late"), 4);
    CHECK_EQ(net_server_connections_of(f->server, BYTES("noisy")), 3);
    answer_held(f);
    peer_end(&light);
    for (size_t i = 0; i < 6; i++)
        peer_end(&noisy[i]);
    for (size_t i = 0; i < 4; i++)
        peer_end(&late[i]);
    finish();
}

TEST_MAIN()
