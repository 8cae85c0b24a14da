/* Connections between stores in the simulator: messages, limits, wrong and silent peers, broken connections and cut
 * links. peers_call_test.c tests calls, peers_uv_test.c real sockets. */
#include "base/pb.h"
#include "env/env_ops.h"
#include "testing/peers_sim.inc"

/* ---- Messages ---- */

TEST(peers_messages_arrive_in_order_with_their_sender)
{
    for (uint64_t seed = 1; seed <= 10; seed++) {
        struct prng p;
        prng_seed(&p, seed);
        begin(seed, /* nodes */ 2);
        add_store(a, b);
        add_store(b, a);
        for (unsigned i = 0; i < 300; i++) {
            send_to(a, 2, prng_chance(&p, 1, 20) ? prng_below(&p, 200000) : prng_below(&p, 300));
            if (i % 3 == 0)
                send_to(b, 1, prng_below(&p, 3000));
            if (prng_chance(&p, 1, 4))
                run(prng_below(&p, 300000));
        }
        /* No message is lost, not even the first ones, which had to wait for a connection. */
        WAIT(b->got[1].count == 300 && a->got[2].count == 100);
        /* open_peers() gives each node the incarnation 0x1000000000000000 + its id */
        CHECK(b->got[1].incarnation == 0x1000000000000001 && b->got[1].last == 300);
        CHECK(a->got[2].incarnation == 0x1000000000000002);
        CHECK_EQ(a->unreachable[2] + b->unreachable[1], 0);
        struct net_peer_status s = status_of(a, 2);
        CHECK(s.state == NET_PEER_READY && s.sent == 300 && s.sent_bytes == b->got[1].bytes);
        CHECK(s.messages == 0 && s.message_bytes == 0 && s.dropped == 0 && s.connected == 1);
        finish();
    }
}

TEST(peers_connect_only_on_demand)
{
    begin(11, /* nodes */ 2);
    add_store(a, b);
    uint64_t events = sim_world_events(worlds[1]);
    run(20 * second);
    CHECK_EQ(status_of(a, 2).state, NET_PEER_IDLE);
    CHECK_EQ(sim_world_events(worlds[1]), events);
    send_to(a, 2, 1);
    CHECK_EQ(status_of(a, 2).state, NET_PEER_CONNECTING);
    WAIT(b->got[1].count == 1);
    finish();
}

/* A store that is down is reported once. Attempts to connect continue, with growing pauses, so the store is reached
 * soon after it has started. */
TEST(peers_unreachable_is_called_once_until_a_message_is_sent)
{
    begin(12, /* nodes */ 2);
    stop_serving(b);
    add_store(a, b);
    for (unsigned i = 0; i < 400; i++) {
        send_to(a, 2, 10);
        run(100 * ms);
    }
    CHECK_EQ(a->unreachable[2], 1);
    struct net_peer_status s = status_of(a, 2);
    /* failed attempts in 40 s, with pauses of up to 3 s */
    CHECK(s.failures >= 12 && s.failures <= 40);
    CHECK_EQ(s.dropped, 400);
    CHECK_CONTAINS(s.why, "could not connect");
    /* the store starts, and gets messages */
    serve(b, usual_limits(), b->address, 2, cluster_ours);
    while (!is_ready(a, 2)) {
        send_to(a, 2, 10);
        run(100 * ms);
    }
    send_to(a, 2, 10);
    WAIT(b->got[1].last == a->sent[2]);
    CHECK_EQ(a->unreachable[2], 1);
    /* the store stops again */
    stop_serving(b);
    run(second);
    CHECK_EQ(a->unreachable[2], 2); /* reported again: messages may be lost with the connection */
    send_to(a, 2, 10);
    run(second);
    CHECK_EQ(a->unreachable[2], 2);
    serve(b, usual_limits(), b->address, 2, cluster_ours);
    finish();
}

/* If a connection that was in use breaks, it is opened again without a new message. */
TEST(peers_reconnect_without_a_new_message)
{
    begin(13, /* nodes */ 2);
    add_store(a, b);
    send_to(a, 2, 10);
    WAIT(is_ready(a, 2));
    CHECK_EQ(sim_world_reset_streams(worlds[1]), 1);
    WAIT(!is_ready(a, 2));
    WAIT(is_ready(a, 2));
    CHECK_EQ(status_of(a, 2).connected, 2);
    CHECK_EQ(a->unreachable[2], 1);
    finish();
}

/* Connections break at any byte, also during hello. Messages arrive in order and only once, and losses are reported.
 * Every call ends once. If it ends with UNAVAILABLE, its request was never received. */
TEST(peers_survive_resets_at_any_time)
{
    enum { CALLS = 150 };
    unsigned reconnected = 0, undetermined = 0, unavailable = 0, answered = 0;
    for (uint64_t seed = 100; seed < 130; seed++) {
        static struct ask asks[CALLS];
        struct prng p;
        prng_seed(&p, seed);
        begin(seed, /* nodes */ 2);
        struct sim_net net = sim_world_net_default();
        net.reset_per_million = 3000;
        sim_world_set_net(worlds[1], &net);
        add_store(a, b);
        add_store(b, a);
        for (unsigned i = 0; i < CALLS; i++) {
            uint8_t body[3000] = { 0 };
            store_u64(body, i);
            ask(&asks[i], a, 2, prng_chance(&p, 1, 2) ? ECHO : LATER,
                bytes_from(body, 8 + prng_below(&p, prng_chance(&p, 1, 4) ? 2990 : 10)),
                NO_DEADLINE);
            send_to(a, 2, prng_below(&p, 20000));
            send_to(b, 1, prng_below(&p, 500));
            if (prng_chance(&p, 1, 3))
                run(prng_below(&p, 40 * ms));
            if (prng_chance(&p, 1, 8))
                answer_held(b);
        }
        for (unsigned i = 0; i < CALLS; i++) {
            while (!asks[i].done) {
                answer_held(b);
                run(ms);
            }
            bool seen = b->seen[i / 64] >> i % 64 & 1; /* `b` has received request i */
            CHECK(asks[i].rc == ERR_OK || asks[i].rc == ERR_UNDETERMINED ||
                  asks[i].rc == ERR_UNAVAILABLE);
            CHECK(asks[i].rc != ERR_OK || (seen && load_u64(asks[i].body.data) == i));
            CHECK(asks[i].rc != ERR_UNAVAILABLE || !seen);
            answered += asks[i].rc == ERR_OK;
            undetermined += asks[i].rc == ERR_UNDETERMINED;
            unavailable += asks[i].rc == ERR_UNAVAILABLE;
            buf_free(&asks[i].body);
        }
        struct net_peer_status s = status_of(a, 2);
        reconnected += s.connected > 1;
        CHECK(s.sent + s.dropped == CALLS || s.messages > 0);
        CHECK(b->got[1].count <= CALLS);
        /* `<=` means "implies": if messages were lost, `unreachable` was called */
        CHECK((b->got[1].count < CALLS) <= (a->unreachable[2] > 0));
        finish();
    }
    /* the seeds have covered every case */
    CHECK(reconnected > 20 && undetermined > 20 && unavailable > 20 && answered > 1000);
}

/* ---- Limits ---- */

/* A message has 10,000 bytes (9,992 and its number), so each of the two limits allows 20. While the link is cut, the
 * first messages fill the buffers of the network, the next 20 wait, and all others are dropped. */
TEST(peers_messages_have_limits_by_count_and_bytes)
{
    static const struct net_peers_limits rows[] = {
        { .messages_max = 20, .silent_ms = 1000000 },
        { .message_bytes_max = 200000, .silent_ms = 1000000 },
    };
    for (size_t i = 0; i < 2; i++) {
        begin(20 + i, /* nodes */ 2);
        reopen_with_limits(rows[i]);
        send_to(a, 2, 10);
        WAIT(b->got[1].count == 1);
        sim_world_cut_link(worlds[1], worlds[2], /* cut */ true);
        for (unsigned k = 0; k < 500; k++) {
            send_to(a, 2, 9992);
            run(ms);
        }
        struct net_peer_status s = status_of(a, 2);
        CHECK_EQ(s.messages, 20);
        CHECK_EQ(s.message_bytes, 200000);
        CHECK_EQ(s.sent + s.dropped + s.messages, 501); /* 1 before the cut, 500 after it */
        CHECK(s.dropped > 400);
        CHECK_EQ(a->unreachable[2], 1);
        /* when the link works again, all messages that were not dropped arrive on the same connection */
        sim_world_cut_link(worlds[1], worlds[2], /* cut */ false);
        WAIT(status_of(a, 2).messages == 0);
        send_to(a, 2, 10);
        WAIT(b->got[1].last == a->sent[2]);
        CHECK_EQ(b->got[1].count, 502 - s.dropped);
        CHECK_EQ(status_of(a, 2).connected, 1);
        sim_world_cut_link(worlds[1], worlds[2], /* cut */ true);
        for (unsigned k = 0; k < 100; k++)
            send_to(a, 2, 9992);
        run(ms);
        /* the new loss is reported, too, because messages were sent after the first report */
        CHECK_EQ(a->unreachable[2], 2);
        sim_world_cut_link(worlds[1], worlds[2], /* cut */ false);
        finish();
    }
}

/* While node `a` connects, messages wait, within the same limits. */
TEST(peers_messages_wait_for_a_connection)
{
    begin(22, /* nodes */ 2);
    reopen_with_limits((struct net_peers_limits){ .messages_max = 20 });
    for (unsigned k = 0; k < 25; k++)
        send_to(a, 2, 100);
    CHECK_EQ(status_of(a, 2).messages, 20);
    run(0);
    CHECK_EQ(a->unreachable[2], 1);
    WAIT(b->got[1].count == 20);
    CHECK_EQ(b->got[1].last, 20);
    finish();
}

/* ---- Checking the identity of the other store ---- */

static void keep_line(void *user, struct bytes line)
{
    struct buf *lines = user;
    CHECK_EQ(buf_append(lines, line), ERR_OK);
    CHECK_EQ(buf_append(lines, BYTES("\n")), ERR_OK);
}

static uint64_t no_time(void *user)
{
    (void)user;
    return 0;
}

/* Node `a` connects to store 2, but store `id` of `cluster` answers. `a` must close the connection with the reason
 * `why`, and log it once. */
static void check_refused(uint64_t id, const uint8_t cluster[16], const char *why)
{
    struct buf lines = { 0 };
    struct logger_config config = {
        .level = LOGGER_INFO, .wall = no_time, .write = keep_line, .user = &lines
    };
    struct logger *log = logger_new(&config);
    begin(30 + id, /* nodes */ 2);
    stop_serving(b);
    serve(b, usual_limits(), NULL, id, cluster);
    net_peers_close(a->peers);
    open_peers(a, log, (struct net_peers_limits){ 0 });
    add_store(a, b);
    for (unsigned i = 0; i < 100; i++) {
        send_to(a, 2, 10);
        run(100 * ms);
    }
    CHECK_EQ(b->got[1].count, 0);
    CHECK_EQ(a->unreachable[2], 1);
    CHECK_EQ(status_of(a, 2).connected, 0);
    CHECK_CONTAINS(status_of(a, 2).why, why);
    CHECK_EQ(buf_append(&lines, bytes_from("", 1)), ERR_OK);
    CHECK_CONTAINS((const char *)lines.data, why);
    CHECK_CONTAINS((const char *)lines.data, b->address);
    const char *first = strstr((const char *)lines.data, why);
    CHECK(strstr(first + 1, why) == NULL); /* logged once, not at every attempt */
    buf_free(&lines);
    finish();
    logger_free(log);
}

static const struct env_ops *plain_ops; /* the simulated environment's own functions */

/* Replaces env_stream_peer(): every peer seems to have the certificate of a gateway. */
static void peer_is_gateway(struct env_stream *stream, struct env_peer *ret)
{
    plain_ops->stream_peer(stream, ret);
    ret->has_certificate = ret->is_node = ret->is_gateway = true;
}

/* A gateway may have the address that a store had before. It must not get messages for the store. */
TEST(peers_refuse_a_gateway_that_answers_as_a_store)
{
    begin(35, /* nodes */ 2);
    plain_ops = a->env->ops;
    struct env_ops ops = *plain_ops;
    ops.stream_peer = peer_is_gateway;
    a->env->ops = &ops;
    add_store(a, b);
    send_to(a, 2, 10);
    run(second);
    CHECK_EQ(status_of(a, 2).connected, 0);
    CHECK_CONTAINS(status_of(a, 2).why, "the certificate of a gateway");
    a->env->ops = plain_ops;
    finish();
}

static err_t refuse_as_outdated(void *user, const struct env_peer *peer, uint64_t store,
                                struct err *e)
{
    (void)user, (void)peer, (void)store;
    return err_set(e, ERR_DATA_LOSS, "your data directory is an older copy");
}

/* A store that is refused with DATA_LOSS stops, and does not start again. A gateway must not be able to cause that. So
 * if the refusing peer has a gateway's certificate, the callback `refused` must not be called. */
TEST(peers_report_no_refusal_by_a_gateway)
{
    begin(36, /* nodes */ 2);
    struct err e = { 0 };
    struct net_server *refuser;
    struct net_server_config config = { .address = "127.0.0.1:0",
                                        .limits = usual_limits(),
                                        .cluster_id = bytes_from(cluster_ours, 16),
                                        .node_id = 2,
                                        .identity = "flotilla/test",
                                        .check_peer = refuse_as_outdated };
    CHECK_OK(net_server_open(b->env, NULL, &config, &refuser, &e), e);
    plain_ops = a->env->ops;
    struct env_ops ops = *plain_ops;
    ops.stream_peer = peer_is_gateway;
    a->env->ops = &ops;
    net_peers_set_address(a->peers, 2, net_server_address(refuser));
    send_to(a, 2, 10);
    run(second);
    a->env->ops = plain_ops;
    CHECK_EQ(a->refusals, 0);
    /* the same refusal by a store is reported */
    send_to(a, 2, 10);
    run(second);
    CHECK(a->refusals > 0);
    net_server_close(refuser);
    finish();
}

TEST(peers_refuse_another_store_at_that_address)
{
    check_refused(3, cluster_ours, "store 3 answers there, not store 2");
}

TEST(peers_refuse_another_cluster)
{
    check_refused(2, cluster_other, "belongs to cluster bb040000");
}

TEST(peers_refuse_a_node_that_is_not_a_store)
{
    check_refused(0, cluster_ours, "store 0 answers there, not store 2");
}

/* ---- Peers that do not read, or do not answer ---- */

static uint8_t mute_room[65536];
static unsigned mute_reads;
static struct env_stream *mute_streams[64];
static unsigned mute_count;

static struct env_room mute_read_room(void *user, size_t suggested)
{
    (void)user, (void)suggested;
    return (struct env_room){ mute_room, sizeof mute_room };
}

static void mute_read(void *user, size_t len, err_t rc)
{
    (void)user, (void)rc;
    mute_reads += len > 0;
}

static void mute_closed(void *user)
{
    (void)user;
}

static void hello_written(struct env_write *write, err_t rc)
{
    (void)rc;
    free(write);
}

/* A node that answers hello, and sends nothing afterwards. */
struct mute {
    bool reading;     /* reads what arrives */
    const char *head; /* the beginning of its hello response, before the cluster id */
    size_t head_len;
    const uint8_t *cluster;
    uint32_t frame_max;
    struct buf wire;
};

/* Accepts a connection, and sends a hello response without waiting for the request. */
static void mute_accept(void *user, struct env_stream *stream)
{
    static const struct env_stream_ops ops = { mute_read_room, mute_read, mute_closed };
    struct mute *mute_node = user;
    struct buf body = { 0 };
    struct env_write *write = calloc(1, sizeof *write);
    CHECK_EQ(buf_append(&body, bytes_from(mute_node->head, mute_node->head_len)), ERR_OK);
    CHECK_EQ(buf_append(&body, bytes_from(mute_node->cluster, 16)), ERR_OK);
    pb_append_u64(&body, 4, 2); /* node_id */
    pb_append_u64(&body, 7, mute_node->frame_max);
    buf_free(&mute_node->wire);
    CHECK_EQ(net_frame_append(&mute_node->wire, &(struct net_frame){ .kind = NET_FRAME_RESPONSE,
                                                                     .method = NET_HELLO,
                                                                     .body = buf_bytes(&body) }),
             ERR_OK);
    buf_free(&body);
    CHECK(mute_count < 64);
    mute_streams[mute_count++] = stream;
    env_stream_start(stream, &ops, NULL);
    if (!mute_node->reading)
        env_stream_pause(stream);
    struct bytes iov = buf_bytes(&mute_node->wire);
    write->done = hello_written;
    env_stream_write(stream, &iov, 1, write);
}

static struct mute mute_peer(bool reading)
{
    /* `head` is protobuf: 0a 00 = an empty Status, 10 01 = protocol 1, 1a 10 = a cluster id of 16 bytes follows */
    return (struct mute){ .reading = reading,
                          .head = "\x0a\0\x10\x01\x1a\x10",
                          .head_len = 6,
                          .cluster = cluster_ours,
                          .frame_max = NET_FRAME_MAX };
}

/* Starts the mute node on the machine of `b`, and tells `a` that store 2 has its address. */
static struct env_listener *mute_listen(struct mute *mute_node)
{
    struct env_listener *listener;
    struct err e = { 0 };
    mute_count = mute_reads = 0;
    CHECK_OK(env_listen(b->env, "127.0.0.1:0", mute_accept, mute_node, &listener, &e), e);
    net_peers_set_address(a->peers, 2, env_listener_address(listener));
    return listener;
}

/* Closes the mute node and the nodes of begin(). */
static void mute_end(struct mute *mute_node, struct env_listener *listener)
{
    for (unsigned i = 0; i < mute_count; i++)
        env_stream_close(mute_streams[i]);
    env_listener_close(listener);
    finish();
    buf_free(&mute_node->wire);
}

/* A store gets no messages before a correct hello response has arrived from it. Each row is a wrong response;
 * mute_peer() explains the bytes of `head`. */
TEST(peers_refuse_malformed_hello_responses)
{
    static const struct {
        const char *head;
        size_t len;
        const uint8_t *cluster;
        const char *why;
    } rows[] = {
        { "\x0a\0\x10\x01\x1a\x10", 6, cluster_other, "a node of another cluster" },
        { "\x0a\0\x10\x02\x1a\x10", 6, cluster_ours, "it speaks protocol 2" },
        { "\x10\x01\x1a\x10", 4, cluster_ours, "invalid response" }, /* without a Status */
        /* with two Statuses */
        { "\x0a\0\x0a\0\x10\x01\x1a\x10", 8, cluster_ours, "invalid response" },
        /* with an error code in the Status */
        { "\x0a\x02\x08\x0d\x10\x01\x1a\x10", 8, cluster_ours, "it refuses us" },
        /* with a cluster id that is longer than the message */
        { "\x0a\0\x10\x01\x1a\x70", 6, cluster_ours, "invalid response" },
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        begin(36, /* nodes */ 2);
        struct mute mute_node = mute_peer(/* reading */ true);
        mute_node.head = rows[i].head;
        mute_node.head_len = rows[i].len;
        mute_node.cluster = rows[i].cluster;
        struct env_listener *listener = mute_listen(&mute_node);
        send_to(a, 2, 10);
        WAIT(status_of(a, 2).failures > 0);
        CHECK_CONTAINS(status_of(a, 2).why, rows[i].why);
        CHECK_EQ(status_of(a, 2).sent, 0);
        mute_end(&mute_node, listener);
    }
}

/* A store may accept only smaller frames; its hello response says so. */
TEST(peers_frames_above_the_limit_of_the_other_store_are_dropped)
{
    struct ask q;
    begin(23, /* nodes */ 2);
    struct mute mute_node = mute_peer(/* reading */ true);
    mute_node.frame_max = 8192;
    struct env_listener *listener = mute_listen(&mute_node);
    /* With the 8 bytes of its number, the first message just fits. The second one and the call are one byte too
     * large. */
    send_to(a, 2, 8192 - NET_FRAME_HEADER - 8);
    send_to(a, 2, 8192 - NET_FRAME_HEADER - 7);
    send_to(a, 2, 5);
    uint8_t body[8192] = { 0xff, 0xff };
    ask(&q, a, 2, ECHO, bytes_from(body, sizeof body - NET_FRAME_HEADER + 1), NO_DEADLINE);
    WAIT(q.done);
    CHECK_EQ(q.rc, ERR_TOO_LARGE);
    WAIT(status_of(a, 2).sent == 2);
    CHECK_EQ(a->unreachable[2], 1);
    CHECK_EQ(status_of(a, 2).dropped, 1);
    CHECK_EQ(status_of(a, 2).message_bytes, 0);
    mute_end(&mute_node, listener);
}

static void send_until_ready(void)
{
    while (!is_ready(a, 2)) {
        send_to(a, 2, 10);
        run(100 * ms);
    }
}

/* The first address of a store is wrong, so the second one must be tried. This happens if the stores got new addresses
 * while the cluster was stopped: the saved addresses are outdated, and those in the configuration are right. */
TEST(peers_try_both_addresses_alternately)
{
    begin(24, /* nodes */ 2);
    net_peers_set_address(a->peers, 2, "127.0.0.1:9"); /* nobody listens there */
    net_peers_set_second_address(a->peers, 2, b->address);
    send_until_ready();
    CHECK_EQ(status_of(a, 2).failures, 1);
    CHECK_STR(status_of(a, 2).address, b->address);
    CHECK_STR(status_of(a, 2).reached, b->address);
    /* another second address does not change the address of the open connection */
    net_peers_set_second_address(a->peers, 2, "127.0.0.1:10");
    CHECK_STR(status_of(a, 2).address, b->address);
    /* The store announces the address that is already in use. The connection must stay open. */
    net_peers_set_address(a->peers, 2, b->address);
    CHECK(is_ready(a, 2));
    stop_serving(b);
    run(10 * second);
    serve(b, usual_limits(), b->address, 2, cluster_ours);
    send_until_ready();
    finish();
}

/* A store from which nothing comes is disconnected after silent_ms, not earlier. Then it is connected again. `reading`:
 * whether the store reads what it gets. */
static void check_silent(bool reading)
{
    struct ask q;
    begin(40 + reading, /* nodes */ 2);
    struct mute mute_node = mute_peer(reading);
    struct env_listener *listener = mute_listen(&mute_node);
    ask(&q, a, 2, ECHO, BYTES("anybody?"), NO_DEADLINE);
    WAIT(is_ready(a, 2));
    for (unsigned i = 0; i < 95; i++) { /* 9.5 s; silent_ms is 10 s */
        send_to(a, 2, 100000);
        run(100 * ms);
        CHECK(is_ready(a, 2) && !q.done);
    }
    CHECK_EQ(a->unreachable[2], 0); /* no message was dropped: all of them fit into the queue */
    CHECK(reading == (mute_reads > 0));
    WAIT(!is_ready(a, 2));
    run(0);
    CHECK(q.done);
    CHECK_EQ(q.rc, ERR_UNDETERMINED);
    CHECK_CONTAINS(status_of(a, 2).why, "nothing came from it for");
    CHECK_EQ(a->unreachable[2], 1);
    WAIT(is_ready(a, 2));
    CHECK_EQ(mute_count, 2);
    mute_end(&mute_node, listener);
}

TEST(peers_disconnect_a_store_that_does_not_read)
{
    check_silent(/* reading */ false);
}

TEST(peers_disconnect_a_store_that_does_not_answer)
{
    check_silent(/* reading */ true);
}

/* The server closes connections that are idle for 3 s. Pings keep this one open for a minute without messages. */
TEST(peers_keep_an_idle_connection)
{
    struct net_limits limits = usual_limits();
    begin(42, /* nodes */ 2);
    stop_serving(b);
    limits.idle_ms = 3000;
    serve(b, limits, NULL, 2, cluster_ours);
    add_store(a, b);
    send_to(a, 2, 10);
    run(60 * second);
    CHECK(is_ready(a, 2));
    CHECK_EQ(status_of(a, 2).connected, 1);
    finish();
}

/* Puts `b` into another zone than `a`. */
static void set_distance(uint64_t round_trip_ms, uint64_t bytes_per_s)
{
    sim_world_set_zone(worlds[2], 1);
    sim_world_set_distance(worlds[1], 0, 1,
                           (struct sim_distance){ round_trip_ms * ms, bytes_per_s });
}

TEST(peers_measure_the_round_trip_without_messages)
{
    begin(47, /* nodes */ 2);
    set_distance(150, 0);
    add_store(a, b);
    CHECK_EQ(status_of(a, 2).round_trip_ns, 0);
    net_peers_connect(a->peers, 2);
    WAIT(is_ready(a, 2));
    CHECK_EQ(status_of(a, 2).round_trip_ns / ms, 150);
    /* a stall is no distance */
    sim_world_freeze(worlds[2], 5 * second);
    run(6 * second);
    CHECK_EQ(status_of(a, 2).round_trip_ns / ms, 150);
    set_distance(30, 0);
    run(5 * second);
    CHECK_EQ(status_of(a, 2).round_trip_ns / ms, 30);
    finish();
}

TEST(peers_measure_the_round_trip_of_a_connection_that_is_never_silent)
{
    begin(48, /* nodes */ 2);
    set_distance(30, 0);
    add_store(a, b);
    for (unsigned i = 0; i < 300; i++) {
        struct ask echo;
        if (i == 10)
            set_distance(200, 0);
        ask(&echo, a, 2, ECHO, BYTES("x"), NO_DEADLINE);
        WAIT(echo.done);
        buf_free(&echo.body);
    }
    CHECK_EQ(status_of(a, 2).round_trip_ns / ms, 200);
    finish();
}

/* The simulated network: two connections share a bandwidth, and the quiet one does not wait for the busy one. */
TEST(peers_share_a_slow_link)
{
    begin(49, /* nodes */ 3);
    struct node *quiet = &nodes[3];
    set_distance(100, 1000000);
    add_store(a, b);
    add_store(quiet, b);
    net_peers_connect(a->peers, 2);
    net_peers_connect(quiet->peers, 2);
    WAIT(is_ready(a, 2) && is_ready(quiet, 2));
    uint64_t began = env_now(a->env);
    send_to(a, 2, 2000000);
    run(100 * ms);
    send_to(quiet, 2, 10);
    WAIT(b->got[3].count == 1);
    CHECK(env_now(a->env) - began < 200 * ms);
    send_to(quiet, 2, 1000000);
    WAIT(b->got[1].count == 1);
    CHECK_EQ((env_now(a->env) - began) / (100 * ms), 30); /* 3 MB, and half a round trip */
    finish();
}

/* Only one direction of the link is cut: first that from `a` to `b`, then the other one. */
TEST(peers_notice_a_cut_link)
{
    for (unsigned way = 0; way < 2; way++) {
        begin(43 + way, /* nodes */ 2);
        add_store(a, b);
        send_to(a, 2, 10);
        WAIT(b->got[1].count == 1);
        struct sim_world *from = worlds[1 + way], *to = worlds[2 - way];
        sim_world_cut_link(from, to, /* cut */ true);
        for (unsigned i = 0; i < 200; i++) {
            send_to(a, 2, 10);
            run(100 * ms);
        }
        CHECK(!is_ready(a, 2));
        CHECK_EQ(a->unreachable[2], 1);
        sim_world_cut_link(from, to, /* cut */ false);
        while (b->got[1].last != a->sent[2]) {
            send_to(a, 2, 10);
            run(100 * ms);
        }
        finish();
    }
}

/* ---- Addresses ---- */

TEST(peers_follow_a_store_to_another_address)
{
    begin(50, /* nodes */ 3);
    struct node *c = &nodes[3];
    struct ask to_old, to_new;
    stop_serving(c);
    serve(c, usual_limits(), NULL, 2, cluster_ours); /* `c` says that it is store 2, as `b` does */
    add_store(a, b);
    send_to(a, 2, 10);
    WAIT(b->got[1].count == 1);
    ask(&to_old, a, 2, LATER, BYTES("x"), NO_DEADLINE);
    WAIT(b->held_count == 1);
    net_peers_set_address(a->peers, 2, b->address); /* the same address has no effect */
    CHECK(is_ready(a, 2));
    net_peers_set_address(a->peers, 2, c->address);
    CHECK_EQ(status_of(a, 2).state, NET_PEER_CONNECTING); /* tries the new address at once */
    ask(&to_new, a, 2, ECHO, BYTES("y"), NO_DEADLINE);
    send_to(a, 2, 10);
    WAIT(c->got[1].count == 1 && to_new.done && to_old.done);
    CHECK_EQ(to_old.rc, ERR_UNDETERMINED);
    CHECK_EQ(to_new.rc, ERR_OK);
    CHECK_EQ(b->got[1].count, 1);
    buf_free(&to_new.body);
    finish();
}

TEST(peers_forget_a_store)
{
    struct net_peer_status s;
    struct ask sent, unsent;
    begin(51, /* nodes */ 3);
    add_store(a, b);
    ask(&sent, a, 2, LATER, BYTES("x"), NO_DEADLINE);
    WAIT(b->held_count == 1);
    net_peers_set_address(a->peers, 3, nodes[3].address);
    ask(&unsent, a, 3, ECHO, BYTES("y"), NO_DEADLINE);
    send_to(a, 3, 10);
    net_peers_remove(a->peers, 2);
    net_peers_remove(a->peers, 3);
    net_peers_remove(a->peers, 3); /* no effect */
    CHECK(!net_peers_status(a->peers, 2, &s));
    CHECK(!sent.done && !unsent.done);
    run(second);
    CHECK(sent.done && unsent.done);
    CHECK_EQ(sent.rc, ERR_UNDETERMINED);
    CHECK_EQ(unsent.rc, ERR_UNAVAILABLE);
    CHECK_EQ(a->unreachable[3], 0); /* `unreachable` is not called for a store that was removed */
    send_to(a, 3, 10);
    run(second);
    CHECK_EQ(nodes[3].got[1].count, 0);
    CHECK_EQ(b->cancelled, 1); /* the closed connection has cancelled the call `sent` on `b` */
    finish();
}

TEST(peers_pauses_grow_and_are_random)
{
    /* [run][attempt]: time from the beginning until the attempt has failed */
    uint64_t failed_at[2][6];
    for (unsigned k = 0; k < 2; k++) {
        begin(60 + k, /* nodes */ 1);
        net_peers_set_address(a->peers, 2, "127.0.0.1:9"); /* nobody listens there */
        uint64_t began = env_now(a->env);
        for (unsigned n = 0; n < 6; n++) {
            while (status_of(a, 2).failures == n) {
                send_to(a, 2, 1);
                run(ms);
            }
            failed_at[k][n] = env_now(a->env) - began;
        }
        uint64_t pause_min = 25 * ms; /* half of the default pause_least_ms */
        for (unsigned n = 1; n < 6; n++, pause_min *= 2)
            CHECK(failed_at[k][n] - failed_at[k][n - 1] >= pause_min &&
                  failed_at[k][n] - failed_at[k][n - 1] <= 2 * pause_min + 3 * ms);
        finish();
    }
    CHECK(failed_at[0][5] / ms != failed_at[1][5] / ms); /* the two seeds give different pauses */
}

TEST(peers_report_an_invalid_address_later)
{
    struct ask q;
    begin(62, /* nodes */ 1);
    net_peers_set_address(a->peers, 2, "nowhere");
    ask(&q, a, 2, ECHO, BYTES("x"), NO_DEADLINE);
    send_to(a, 2, 10);
    CHECK(!q.done && a->unreachable[2] == 0); /* no callback runs inside these functions */
    run(ms);
    CHECK(q.done && a->unreachable[2] == 1);
    CHECK_EQ(q.rc, ERR_UNAVAILABLE);
    CHECK_CONTAINS(status_of(a, 2).why, "nowhere");
    finish();
}

/* ---- Many stores; closing ---- */

TEST(peers_seventeen_stores_all_to_all)
{
    begin(80, NODES);
    for (unsigned i = 1; i <= NODES; i++)
        for (unsigned k = 1; k <= NODES; k++)
            if (i != k)
                add_store(&nodes[i], &nodes[k]);
    for (unsigned round = 0; round < 30; round++) {
        for (unsigned i = 1; i <= NODES; i++)
            for (unsigned k = 1; k <= NODES; k++)
                if (i != k)
                    send_to(&nodes[i], k, (i * k) % 700);
        run(3 * ms);
    }
    run(second);
    for (unsigned i = 1; i <= NODES; i++)
        for (unsigned k = 1; k <= NODES; k++)
            if (i != k)
                CHECK(nodes[i].got[k].count == 30 && nodes[i].unreachable[k] == 0);
    for (unsigned i = 1; i <= NODES; i++)
        for (unsigned k = 1; k <= NODES; k++)
            if (i != k)
                CHECK_EQ(status_of(&nodes[i], k).connected, 1);
    finish();
}

/* In every state, net_peers_close() ends all calls before it returns, and no callback runs afterwards. */
TEST(peers_stop_at_any_moment)
{
    unsigned states[5] = { 0 }; /* for each net_peer_state: how many seeds have closed in it */
    for (uint64_t seed = 200; seed < 400; seed++) {
        struct prng p;
        struct ask asks[3];
        prng_seed(&p, seed);
        begin(seed, /* nodes */ 2);
        /* To reach all states, some seeds have no server (PAUSED), and some send nothing (IDLE). */
        if (seed % 4 == 0)
            stop_serving(b);
        add_store(a, b);
        if (seed % 5 != 0) {
            for (unsigned i = 0; i < 3; i++)
                ask(&asks[i], a, 2, i == 0 ? ECHO : LATER, BYTES("x"), second);
            send_to(a, 2, prng_below(&p, 300000));
        }
        run(prng_below(&p, 2 * ms));
        states[status_of(a, 2).state]++;
        unsigned unreachable_before = a->unreachable[2];
        net_peers_close(a->peers);
        if (seed % 5 != 0) {
            for (unsigned i = 0; i < 3; i++) {
                CHECK(asks[i].done);
                buf_free(&asks[i].body);
            }
        }
        run(prng_below(&p, 5 * second));
        CHECK_EQ(a->unreachable[2], unreachable_before);
        /* opens again what finish() closes */
        open_peers(a, NULL, (struct net_peers_limits){ 0 });
        if (b->server == NULL)
            serve(b, usual_limits(), NULL, 2, cluster_ours);
        finish();
    }
    for (unsigned i = 0; i < 5; i++)
        CHECK(states[i] > 5);
}

/* The machine of `b` crashes while `a` connects to it, or shortly after. `a` must notice that the connection is dead,
 * and call `unreachable` exactly once. */
TEST(peers_survive_the_death_of_a_machine)
{
    for (uint64_t seed = 500; seed < 540; seed++) {
        struct prng p;
        prng_seed(&p, seed);
        begin(seed, /* nodes */ 2);
        add_store(a, b);
        send_to(a, 2, 100);
        run(prng_below(&p, 2 * ms));
        sim_world_crash(worlds[2], seed % 2 == 0 ? SIM_CRASH_KILL : SIM_CRASH_LOSE);
        for (unsigned i = 0; i < 200; i++) {
            send_to(a, 2, 100);
            run(100 * ms);
        }
        CHECK(!is_ready(a, 2));
        CHECK_EQ(a->unreachable[2], 1);
        finish();
    }
}

TEST_MAIN()
