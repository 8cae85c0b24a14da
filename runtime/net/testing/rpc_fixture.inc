/* For the tests of the server: a server with a few handlers, and peers that send it single frames. Only test programs
 * include this file; each defines turn(), which runs one turn of the loop, and the_env(). */
#include "base/codec.h"
#include "base/container.h"
#include "base/pb.h"
#include "base/test.h"
#include "net/frame.h"
#include "net/rpc.h"
#include "net/status.h"

/* The methods of the server, and HELD_MAX. */
enum {
    ECHO = 0x7001,     /* answers with the request's body */
    LATER = 0x7002,    /* like ECHO, but the call is held until answer_held() */
    BIG = 0x7003,      /* answers with as many bytes as requested */
    INSIDE = 0x7004,   /* like ECHO, with net_handler.internal */
    SECRET = 0x7005,   /* like LATER, with net_handler.secret */
    FANS_OUT = 0x7006, /* like LATER, with net_handler.fans_out */
    HELD_MAX = 4096    /* limit of calls in fixture.held */
};
enum { NO_STATUS = 99 }; /* see status_of() */

static void turn(void);
static struct env *the_env(void);

/* Waits for a condition. The limit is long, because test machines may be slow. */
#define WAIT(cond)                                                                                 \
    do {                                                                                           \
        uint64_t until_ = env_now(the_env()) + 100 * UINT64_C(1000000000);                         \
        while (!(cond)) {                                                                          \
            if (env_now(the_env()) > until_)                                                       \
                fail_msg("%s:%d: waited in vain for %s", __FILE__, __LINE__, #cond);               \
            turn();                                                                                \
        }                                                                                          \
    } while (0)

/* ---- The server's side -------------------------------------------------------------------------------------- */

struct fixture {
    struct net_server *server;
    struct net_call *held[HELD_MAX];
    size_t held_count, handled, cancelled, disconnects;
    uint64_t last_disconnected;
    bool drained;
    size_t pushes; /* number of pushed messages; the next four fields are those of the last one */
    uint64_t store, incarnation;
    uint16_t method;
    struct buf pushed;
    err_t push_rc; /* what on_push() returns; set by a test */
    /* the method that authorize() refuses; 0: none */
    uint16_t forbidden;
    bool ends_logins; /* authorize() sets caller->login_ended when it refuses a request */
    unsigned lookups; /* how often authorize() got a caller that it did not know yet */
};

/* Refuses the method `forbidden`, except to stores that check the rights of their own clients. */
static err_t authorize(void *user, struct net_caller *caller, uint16_t method, struct bytes body,
                       char *why, size_t size)
{
    struct fixture *f = user;
    (void)body;
    CHECK(caller->peer != NULL && caller->peer->address[0] != '\0');
    f->lookups += caller->version == 0; /* 0: a new connection, or one that has just logged in */
    caller->version = 1;
    if (method != f->forbidden || caller->store == 9)
        return ERR_OK;
    snprintf(why, size, "caller %u may not do this", (unsigned)caller->store);
    caller->login_ended = f->ends_logins;
    return ERR_PERMISSION_DENIED;
}

static void echo(void *user, struct net_call *call)
{
    struct fixture *f = user;
    f->handled++;
    net_call_reply_bytes(call, net_call_request(call)->body);
}

static void on_cancelled(void *user)
{
    ((struct fixture *)user)->cancelled++;
}

/* Keeps the request until answer_held() answers it. */
static void hold_call(void *user, struct net_call *call)
{
    struct fixture *f = user;
    f->handled++;
    CHECK(f->held_count < HELD_MAX);
    f->held[f->held_count++] = call;
    net_call_on_cancel(call, on_cancelled, f);
}

/* The body of the request is a u32: the size of the response. */
static void reply_big(void *user, struct net_call *call)
{
    struct fixture *f = user;
    f->handled++;
    size_t size = load_u32(net_call_request(call)->body.data);
    struct buf body = { 0 };
    CHECK(buf_reserve(&body, size) != NULL);
    memset(body.data, 'b', size);
    body.len = size;
    net_call_reply(call, &body);
}

static err_t on_push(void *user, uint64_t store, uint64_t incarnation, uint16_t method,
                     struct bytes body)
{
    struct fixture *f = user;
    f->pushes++;
    f->store = store;
    f->incarnation = incarnation;
    f->method = method;
    buf_clear(&f->pushed);
    CHECK_EQ(buf_append(&f->pushed, body), ERR_OK);
    return f->push_rc;
}

static void on_disconnect(void *user, uint64_t connection)
{
    struct fixture *f = user;
    f->disconnects++;
    f->last_disconnected = connection;
}

__attribute__((unused)) static void on_drained(void *user)
{
    ((struct fixture *)user)->drained = true;
}

static const uint8_t cluster_ours[16] = { 0xaa, 1, 2, 3 };

static struct net_limits usual_limits(void)
{
    return (struct net_limits){
        .frame_max = NET_FRAME_MAX,
        .connections_max = 10000,
        .inflight_max = 64,
        .inflight_bytes_max = 64u << 20,
        .backlog_max = 1u << 20,
        .hello_ms = 5000,
        .idle_ms = 60000,
        .slow_ms = 3000,
    };
}

/* Opens the server. `admit` decides who may connect; NULL: everybody. */
static void fixture_open_admitting(struct fixture *f, struct net_limits limits, const char *address,
                                   bool (*admit)(void *user, const struct env_peer *peer))
{
    static struct net_handler handlers[7];
    *f = (struct fixture){ 0 };
    handlers[0] = (struct net_handler){ .method = ECHO, .name = "Echo", .handle = echo, .user = f };
    handlers[1] = (struct net_handler){
        .method = LATER, .name = "Later", .handle = hold_call, .user = f, .for_strangers = true
    };
    handlers[2] =
        (struct net_handler){ .method = BIG, .name = "Big", .handle = reply_big, .user = f };
    handlers[3] = (struct net_handler){
        .method = INSIDE, .name = "Inside", .handle = echo, .user = f, .internal = true
    };
    handlers[4] = (struct net_handler){
        .method = SECRET, .name = "Secret", .handle = hold_call, .user = f, .secret = true
    };
    handlers[5] = (struct net_handler){
        .method = FANS_OUT, .name = "FansOut", .handle = hold_call, .user = f, .fans_out = true
    };
    handlers[6] = (struct net_handler){
        .method = NET_WATCH, .name = "Watch", .handle = hold_call, .user = f
    };
    struct net_server_config config = {
        .address = address,
        .limits = limits,
        .handlers = handlers,
        .handler_count = 7,
        .cluster_id = bytes_from(cluster_ours, 16),
        .node_id = 7,
        .identity = "flotilla/test",
        .admit = admit,
        .authorize = authorize,
        .authorize_user = f,
        .push = on_push,
        .push_user = f,
    };
    struct err e = { 0 };
    CHECK_OK(net_server_open(the_env(), NULL, &config, &f->server, &e), e);
    net_server_on_disconnect(f->server, on_disconnect, f);
}

__attribute__((unused)) static void fixture_open(struct fixture *f, struct net_limits limits)
{
    fixture_open_admitting(f, limits, "127.0.0.1:0", NULL);
}

__attribute__((unused)) static struct net_stats stats_of(const struct fixture *f)
{
    struct net_stats s;
    net_server_stats(f->server, &s);
    return s;
}

/* Answers every held call with its own body. */
__attribute__((unused)) static void answer_held(struct fixture *f)
{
    for (size_t i = 0; i < f->held_count; i++)
        net_call_reply_bytes(f->held[i], net_call_request(f->held[i])->body);
    f->held_count = 0;
}

/* ---- The peer's side ---------------------------------------------------------------------------------------- */

struct peer {
    struct env_connect connect;
    struct env_stream *stream;
    struct buf in;
    size_t taken; /* bytes of `in` that peer_frame() has returned */
    bool connect_ended, connect_failed;
    bool ended;  /* the server has ended the connection */
    bool closed; /* `stream` is closed */
    bool deaf;   /* reads nothing from the server */
    uint8_t room[8192];
};

struct peer_write {
    struct env_write write;
    struct buf bytes;
};

static struct env_room peer_room(void *user, size_t suggested)
{
    (void)suggested;
    struct peer *p = user;
    return (struct env_room){ p->room, sizeof p->room };
}

static void peer_read(void *user, size_t len, err_t rc)
{
    (void)rc;
    struct peer *p = user;
    if (len == 0)
        p->ended = true;
    else
        CHECK_EQ(buf_append(&p->in, bytes_from(p->room, len)), ERR_OK);
}

static void peer_closed(void *user)
{
    ((struct peer *)user)->closed = true;
}

static void peer_connected(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    static const struct env_stream_ops ops = { peer_room, peer_read, peer_closed };
    struct peer *p = container_of(connect, struct peer, connect);
    p->connect_ended = true;
    p->connect_failed = rc != ERR_OK;
    p->stream = stream;
    if (rc != ERR_OK)
        return;
    env_stream_start(stream, &ops, p);
    if (p->deaf)
        env_stream_pause(stream);
}

static void peer_written(struct env_write *write, err_t rc)
{
    (void)rc;
    struct peer_write *w = container_of(write, struct peer_write, write);
    buf_free(&w->bytes);
    free(w);
}

static void peer_send(struct peer *p, struct bytes bytes)
{
    struct peer_write *w = calloc(1, sizeof *w);
    CHECK_EQ(buf_append(&w->bytes, bytes), ERR_OK);
    w->write.done = peer_written;
    struct bytes iov = buf_bytes(&w->bytes);
    env_stream_write(p->stream, &iov, 1, &w->write);
}

/* Starts to connect, and does not wait for it. Set p->deaf before. */
static void peer_start(struct peer *p, const struct fixture *f)
{
    *p = (struct peer){ .deaf = p->deaf };
    p->connect.done = peer_connected;
    struct err e = { 0 };
    CHECK_OK(env_connect(the_env(), net_server_address(f->server), &p->connect, &e), e);
}

static void peer_connect(struct peer *p, const struct fixture *f)
{
    *p = (struct peer){ 0 };
    peer_start(p, f);
    WAIT(p->connect_ended);
    CHECK(!p->connect_failed);
}

/* Sets `ret` to the next complete frame, which is valid until more is received. Returns false if there is none. */
static bool peer_frame(struct peer *p, struct net_frame *ret)
{
    size_t size;
    err_t rc = net_frame_decode(bytes_from(p->in.data + p->taken, p->in.len - p->taken),
                                NET_FRAME_MAX, ret, &size);
    CHECK(rc == ERR_OK || rc == ERR_SHORT);
    if (rc == ERR_OK)
        p->taken += size;
    return rc == ERR_OK;
}

static void peer_send_frame(struct peer *p, struct net_frame f)
{
    struct buf wire = { 0 };
    CHECK_EQ(net_frame_append(&wire, &f), ERR_OK);
    peer_send(p, buf_bytes(&wire));
    buf_free(&wire);
}

__attribute__((unused)) static void peer_request(struct peer *p, uint16_t method, uint64_t id,
                                                 struct bytes body)
{
    peer_send_frame(
        p, (struct net_frame){
               .kind = NET_FRAME_REQUEST, .method = method, .request_id = id, .body = body });
}

/* Requests a response of `size` bytes. */
__attribute__((unused)) static void peer_request_big(struct peer *p, uint64_t id, uint32_t size)
{
    uint8_t four[4];
    store_u32(four, size);
    peer_request(p, BIG, id, bytes_from(four, 4));
}

static void peer_send_hello(struct peer *p, uint32_t protocol, struct bytes cluster)
{
    uint8_t body[64], *at = body;
    pb_put_u64(&at, 1, protocol); /* protocol_min of HelloRequest (proto/adminpb.proto) */
    pb_put_u64(&at, 2, protocol); /* protocol_max */
    pb_put_bytes(&at, 3, cluster);
    pb_put_bytes(&at, 4, BYTES("peer/test"));
    peer_request(p, NET_HELLO, 1, bytes_from(body, (size_t)(at - body)));
}

/* Returns the Status of a response or of an error frame. Code NO_STATUS: the response has no Status. */
__attribute__((unused)) static struct net_status status_of(const struct net_frame *f)
{
    struct net_status s = { .code = (err_t)NO_STATUS };
    struct pb_field field;
    struct bytes in = f->body;
    if (f->kind == NET_FRAME_ERROR)
        CHECK_EQ(net_status_read(f->body, &s), ERR_OK);
    else
        while (pb_next(&in, &field))
            if (field.number == 1)
                CHECK_EQ(net_status_read(field.bytes, &s), ERR_OK);
    return s;
}

/* Connects a client, and waits until the server has accepted its hello. */
__attribute__((unused)) static void peer_greet(struct peer *p, const struct fixture *f)
{
    struct net_frame frame;
    peer_connect(p, f);
    peer_send_hello(p, /* protocol */ 1, bytes_from(cluster_ours, 16));
    WAIT(peer_frame(p, &frame));
    CHECK_EQ(frame.kind, NET_FRAME_RESPONSE);
    CHECK_EQ(status_of(&frame).code, ERR_OK);
}

/* Closes the peer's connection, and frees what it has received. */
__attribute__((unused)) static void peer_end(struct peer *p)
{
    if (p->stream != NULL) {
        if (!p->closed)
            env_stream_close(p->stream);
        WAIT(p->closed);
    }
    buf_free(&p->in);
    p->stream = NULL;
}

__attribute__((unused)) static bool message_has(struct bytes message, const char *part)
{
    return memmem(message.data, message.len, part, strlen(part)) != NULL;
}
