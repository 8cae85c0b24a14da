/* Tests that peers which do not read, do not finish their handshakes or all come at once cannot use up a node's memory
 * or time. */
#include "testing/pair_fixture.inc"

#include <arpa/inet.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include <openssl/ssl.h>

#include "uv/world.h"

/* ---- Peers that do not read ---- */

/* A client without a certificate, whose TLS the test controls. */
struct raw_client {
    struct env_connect connect;
    struct env_stream *stream;
    struct env_write write;
    struct buf sent; /* the bytes of `write`, which borrows them */
    SSL *ssl;
    uint8_t room[4096];
    bool closed;
};

/* Sends what OpenSSL has written. */
static void raw_send(struct raw_client *c)
{
    char *data;
    long len = BIO_get_mem_data(SSL_get_wbio(c->ssl), &data);
    if (len <= 0)
        return;
    buf_clear(&c->sent);
    CHECK_EQ(buf_append(&c->sent, bytes_from(data, (size_t)len)), ERR_OK);
    (void)BIO_reset(SSL_get_wbio(c->ssl));
    struct bytes iov = buf_bytes(&c->sent);
    env_stream_write(c->stream, &iov, 1, &c->write);
}

static struct env_room raw_room(void *user, size_t suggested)
{
    (void)suggested;
    struct raw_client *c = user;
    return (struct env_room){ c->room, sizeof c->room };
}

static void raw_read(void *user, size_t len, err_t rc)
{
    struct raw_client *c = user;
    (void)rc;
    CHECK_EQ(BIO_write(SSL_get_rbio(c->ssl), c->room, (int)len), (int)len);
    (void)SSL_do_handshake(c->ssl);
    raw_send(c);
}

static void raw_closed(void *user)
{
    ((struct raw_client *)user)->closed = true;
}

static void raw_connected(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    static const struct env_stream_ops ops = { raw_room, raw_read, raw_closed };
    struct raw_client *c = container_of(connect, struct raw_client, connect);
    CHECK_EQ(rc, ERR_OK);
    c->stream = stream;
    c->write.done = ignore_write;
    env_stream_start(stream, &ops, c);
    (void)SSL_do_handshake(c->ssl);
    raw_send(c);
}

enum { SECOND = 1000000000 };

/* Connects a client without a certificate to the server of `p`. After the handshake the client reads nothing. */
static void raw_open(struct raw_client *c, struct pair *p)
{
    struct err e = { 0 };
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    *c = (struct raw_client){ .connect.done = raw_connected, .ssl = SSL_new(context) };
    SSL_CTX_free(context); /* c->ssl has its own reference */
    SSL_set_bio(c->ssl, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    SSL_set_connect_state(c->ssl);
    open_tls(&p->server, &authority, TLS_NODE, wall_seconds(p->server.env));
    CHECK_OK(env_listen(p->server.env, "127.0.0.1:7700", accepted, p, &p->listener, &e), e);
    CHECK_OK(env_connect(p->client.env, env_listener_address(p->listener), &c->connect, &e), e);
    (void)sim_world_run_for(p->client.world, SECOND);
    CHECK(SSL_is_init_finished(c->ssl));
    env_stream_pause(c->stream);
}

static void raw_close(struct raw_client *c, struct pair *p)
{
    env_stream_close(c->stream);
    (void)sim_world_run_for(p->client.world, SECOND);
    CHECK(c->closed);
    SSL_free(c->ssl);
    buf_free(&c->sent);
}

/* In TLS, each side can ask the other for a KeyUpdate message. Asks `count` times, and runs for a second. */
static void raw_ask_for_key_updates(struct raw_client *c, struct pair *p, int count)
{
    for (int i = 0; i < count; i++) {
        CHECK_EQ(SSL_key_update(c->ssl, SSL_KEY_UPDATE_REQUESTED), 1);
        CHECK_EQ(SSL_do_handshake(c->ssl), 1);
    }
    raw_send(c);
    (void)sim_world_run_for(p->client.world, SECOND);
}

/* A client that asks for many key updates, and reads no responses, must not fill the server's memory. */
TEST(key_updates_for_a_client_that_does_not_read_are_limited)
{
    struct pair *p = pair_new();
    struct raw_client c;
    raw_open(&c, p);
    raw_ask_for_key_updates(&c, p, 20000);
    CHECK(env_stream_backlog(p->server.stream) < 200000);
    raw_close(&c, p);
    pair_free(p);
}

/* The response to a key update has only 27 bytes, but a write of its own takes many times as much memory. The server
 * must count this overhead: it must stop reading long before it has queued 400 responses (10,800 bytes). */
TEST(key_updates_that_come_one_by_one_are_limited_by_their_memory)
{
    struct pair *p = pair_new();
    struct raw_client c;
    raw_open(&c, p);
    /* fills the connection's buffers, so that further responses queue up in the server */
    for (int i = 0; i < 1000 && env_stream_backlog(p->server.stream) == 0; i++)
        raw_ask_for_key_updates(&c, p, 50);
    for (int i = 0; i < 400; i++)
        raw_ask_for_key_updates(&c, p, 1);
    size_t unsent = env_stream_backlog(p->server.stream);
    CHECK(unsent > 0 && unsent < 6000);
    raw_close(&c, p);
    pair_free(p);
}

/* One side of a connection whose handshake never ends. */
struct stalled {
    struct env_connect connect;
    struct env_write write;
    struct env_stream *stream; /* NULL: closed */
};

static struct env_room stalled_room(void *user, size_t suggested)
{
    static uint8_t room[64];
    (void)user, (void)suggested;
    return (struct env_room){ room, sizeof room };
}

static void stalled_read(void *user, size_t len, err_t rc)
{
    (void)rc;
    if (len == 0)
        env_stream_close(((struct stalled *)user)->stream);
}

static void stalled_closed(void *user)
{
    ((struct stalled *)user)->stream = NULL;
}

static void stalled_start(struct stalled *x, struct env_stream *stream)
{
    static const struct env_stream_ops ops = { stalled_room, stalled_read, stalled_closed };
    x->stream = stream;
    env_stream_start(stream, &ops, x);
}

/* `user` points to the next unused `struct stalled`. */
static void stalled_accepted(void *user, struct env_stream *stream)
{
    struct stalled **next = user;
    stalled_start((*next)++, stream);
}

static void stalled_connected(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    /* a record with only the header of a ClientHello of 128 KiB */
    static const uint8_t header[] = { 0x16, 3, 1, 0, 4, 1, 2, 0, 0 };
    struct stalled *x = container_of(connect, struct stalled, connect);
    struct bytes b = bytes_from(header, sizeof header);
    CHECK_EQ(rc, ERR_OK);
    stalled_start(x, stream);
    x->write.done = ignore_write;
    env_stream_write(stream, &b, 1, &x->write);
}

static unsigned count_open(const struct stalled *all, unsigned count)
{
    unsigned ret = 0;
    for (unsigned i = 0; i < count; i++)
        ret += all[i].stream != NULL;
    return ret;
}

/* More clients than HANDSHAKES_MAX send only the header of a large ClientHello, and then stall. OpenSSL allocates the
 * memory for the whole message as soon as it has the header, so the server must disconnect the excess clients. */
TEST(unfinished_handshakes_are_limited)
{
    enum { LIMIT = 1024, STALLED = LIMIT + 20 };
    static struct stalled clients[STALLED], servers[STALLED];
    struct stalled *next = servers;
    struct pair *p = pair_new();
    struct env_listener *listener;
    struct err e = { 0 };
    open_tls(&p->server, &authority, TLS_NODE, wall_seconds(p->server.env));
    CHECK_OK(env_listen(p->server.env, "127.0.0.1:7701", stalled_accepted, &next, &listener, &e),
             e);
    for (unsigned i = 0; i < STALLED; i++) {
        clients[i].connect.done = stalled_connected;
        CHECK_OK(
            env_connect(p->client.env, env_listener_address(listener), &clients[i].connect, &e), e);
    }
    (void)sim_world_run_for(p->client.world, SECOND / 2);
    CHECK_EQ(count_open(servers, STALLED), STALLED); /* none is ended in its first second */
    (void)sim_world_run_for(p->client.world, 2 * (uint64_t)SECOND);
    CHECK_EQ(count_open(servers, STALLED), LIMIT);
    CHECK_CONTAINS(p->server.logged, "too many handshakes");
    /* a normal client can still connect */
    open_tls(&p->client, &authority, TLS_USER, wall_seconds(p->client.env));
    exchange_messages(p);
    CHECK_STR(p->server.got, "from the client");
    for (unsigned i = 0; i < STALLED; i++)
        if (clients[i].stream != NULL)
            env_stream_close(clients[i].stream);
    env_listener_close(listener);
    pair_free(p);
}

static void silent_connected(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    CHECK_EQ(rc, ERR_OK);
    stalled_start(container_of(connect, struct stalled, connect), stream);
}

/* Clients finish their handshakes and then send nothing. They hold TLS buffers, and the layer above cannot limit them
 * before they have introduced themselves. So they must count against HANDSHAKES_MAX until env_stream_peer() is
 * called. */
TEST(clients_that_say_nothing_after_their_handshake_are_limited)
{
    enum { LIMIT = 1024, ALL = LIMIT + 3, SILENT = 10 };
    static struct stalled clients[ALL], servers[ALL];
    struct stalled *next = servers;
    struct pair *p = pair_new();
    /* Full handshakes are slow, so a machine without TLS fills the remaining places. */
    struct sim_world *plain = sim_world_add(p->client.world, /* disk */ NULL);
    struct env_listener *listener;
    struct env_peer peer;
    struct err e = { 0 };
    open_tls(&p->server, &authority, TLS_NODE, wall_seconds(p->server.env));
    open_tls(&p->client, &authority, TLS_USER, wall_seconds(p->client.env));
    CHECK_OK(env_listen(p->server.env, "127.0.0.1:7701", stalled_accepted, &next, &listener, &e),
             e);
    for (unsigned i = 0; i < ALL; i++) {
        struct env *env = i < SILENT ? p->client.env : sim_world_env(plain);
        clients[i].connect.done = i < SILENT ? silent_connected : stalled_connected;
        CHECK_OK(env_connect(env, env_listener_address(listener), &clients[i].connect, &e), e);
        if (i == 0 || i == SILENT - 1)
            (void)sim_world_run_for(p->client.world, SECOND);
        if (i == 0) /* env_stream_peer() exempts the oldest client from the limit */
            env_stream_peer(servers[0].stream, &peer);
    }
    (void)sim_world_run_for(p->client.world, 3 * (uint64_t)SECOND);
    CHECK_EQ(count_open(servers, ALL), LIMIT + 1);
    CHECK_EQ(count_open(servers, SILENT), SILENT - 2);
    CHECK(servers[0].stream != NULL);
    for (unsigned i = 0; i < ALL; i++)
        if (clients[i].stream != NULL)
            env_stream_close(clients[i].stream);
    env_listener_close(listener);
    (void)sim_world_run_for(plain, SECOND);
    sim_world_close(plain);
    pair_free(p);
}

/* After a damaged record, the server ends the stream only when its alert is written. A client delays that by not
 * reading, and keeps sending. The server must stop reading instead of buffering all these bytes. */
TEST(bytes_of_a_refused_client_that_does_not_read_are_limited)
{
    static uint8_t zeros[4 << 20];
    struct pair *p = pair_new();
    struct raw_client c;
    raw_open(&c, p);
    for (int i = 0; i < 100 && env_stream_backlog(p->server.stream) == 0; i++)
        raw_ask_for_key_updates(&c, p, 500);
    CHECK(env_stream_backlog(p->server.stream) > 0);
    struct bytes damaged = bytes_from(zeros, sizeof zeros);
    env_stream_write(c.stream, &damaged, 1, &c.write);
    (void)sim_world_run_for(p->client.world, 10 * (uint64_t)SECOND);
    CHECK_CONTAINS(p->server.logged, "an encrypted connection was refused");
    CHECK(env_stream_backlog(c.stream) > 0);
    raw_close(&c, p);
    CHECK(p->server.closed);
    pair_free(p);
}

/* ---- Many clients at the same moment ---- */

enum { CLIENTS = 300 };

/* CLIENTS clients that have sent the first message of their handshake, and a last one that does not encrypt. */
struct crowd {
    struct env *env;
    int clients[CLIENTS + 1];
    /* handshakes that the server has answered when it reads from the last client */
    unsigned answered;
    uint8_t room[16];
    struct env_stream *streams[CLIENTS + 1];
    unsigned accepted, closed;
};

static bool has_answer(int client)
{
    char byte;
    return recv(client, &byte, 1, MSG_PEEK | MSG_DONTWAIT) == 1;
}

static struct env_room crowd_room(void *user, size_t suggested)
{
    (void)suggested;
    return (struct env_room){ ((struct crowd *)user)->room, 16 };
}

/* Called only for the client that does not encrypt, because the handshakes of the others do not end. Counts the
 * handshakes that the server has answered until now. */
static void crowd_read(void *user, size_t len, err_t rc)
{
    struct crowd *c = user;
    (void)len, (void)rc;
    for (unsigned i = 0; i < CLIENTS; i++)
        c->answered += has_answer(c->clients[i]);
    env_stop(c->env);
}

static void crowd_closed(void *user)
{
    struct crowd *c = user;
    if (++c->closed == c->accepted)
        env_stop(c->env);
}

static void crowd_accepted(void *user, struct env_stream *stream)
{
    static const struct env_stream_ops ops = { crowd_room, crowd_read, crowd_closed };
    struct crowd *c = user;
    c->streams[c->accepted++] = stream;
    env_stream_start(stream, &ops, c);
}

/* Appends the first message of a client's handshake to `ret`. */
static void make_first_message(struct buf *ret)
{
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    SSL *ssl = SSL_new(context);
    char *data;
    SSL_set_bio(ssl, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    SSL_set_connect_state(ssl);
    (void)SSL_do_handshake(ssl);
    long len = BIO_get_mem_data(SSL_get_wbio(ssl), &data);
    CHECK_EQ(buf_append(ret, bytes_from(data, (size_t)len)), ERR_OK);
    SSL_free(ssl);
    SSL_CTX_free(context);
}

static int connect_and_send(uint16_t port, struct bytes message)
{
    struct sockaddr_in to = { .sin_family = AF_INET,
                              .sin_port = htons(port),
                              .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    int client = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    CHECK(client >= 0 && connect(client, (const struct sockaddr *)&to, sizeof to) == 0);
    CHECK_EQ(send(client, message.data, message.len, 0), (ssize_t)message.len);
    return client;
}

/* After a network failure all clients of a node connect at the same moment. Handshakes need much processor time,
 * especially with long RSA keys. The node must do its other work between them, or it would lose its leaderships. */
TEST(many_handshakes_leave_time_for_other_work)
{
    struct crowd c = { 0 };
    struct world *world;
    struct env_listener *listener;
    struct buf first = { 0 };
    struct err e = { 0 };
    CHECK_OK(world_open(&world, &e), e);
    c.env = world_env(world);
    make_authority(c.env);
    char *dir = test_dir();
    struct tls *tls = open_as(c.env, NULL, dir, &authority, TLS_NODE, wall_seconds(c.env));
    CHECK_OK(env_listen(c.env, "127.0.0.1:0", crowd_accepted, &c, &listener, &e), e);
    uint16_t port = (uint16_t)atoi(strrchr(env_listener_address(listener), ':') + 1);
    make_first_message(&first);
    for (unsigned i = 0; i < CLIENTS; i++)
        c.clients[i] = connect_and_send(port, buf_bytes(&first));
    c.clients[CLIENTS] = connect_and_send(port, BYTES("hello"));
    world_run(world);
    CHECK_EQ(c.accepted, CLIENTS + 1);
    CHECK(c.answered < CLIENTS / 2);
    env_listener_close(listener);
    for (unsigned i = 0; i < c.accepted; i++)
        env_stream_close(c.streams[i]);
    world_run(world);
    for (unsigned i = 0; i <= CLIENTS; i++)
        close(c.clients[i]);
    buf_free(&first);
    free(dir);
    tls_close(tls);
    world_close(world);
}

TEST_MAIN()
