/* Sends one request (ask.h). The caller's struct net_ask is used only until the request has ended. The private struct
 * ask_request lives longer: until its stream is closed. */
#include "net/ask.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/container.h"
#include "base/pb.h"
#include "fields/adminpb.h"
#include "fields/kvrpc.h"
#include "net/frame.h"
#include "net/status.h"

enum { PROTOCOL = 1, READ_SIZE = 16384, HELLO_ID = 1, REQUEST_ID = 2 };

struct ask_request {
    struct net_ask *ask; /* NULL: the request has ended */
    struct env *env;
    struct env_connect connect;
    struct env_stream *stream;
    struct env_timer timer;
    struct env_write write;
    struct buf out, in;
    bool connecting;
    struct err connect_error; /* why env_connect() has refused the address */
};

static void free_if_done(struct ask_request *q)
{
    /* The stream uses `q` in its callbacks, so `q` must not be freed before the stream is closed. */
    if (q->ask != NULL || q->connecting || q->stream != NULL)
        return;
    buf_free(&q->out);
    buf_free(&q->in);
    free(q);
}

/* Closes the connection, and no longer uses the caller's struct net_ask. free_if_done() frees `q` later. */
static void close_connection(struct ask_request *q)
{
    q->ask = NULL;
    env_timer_stop(q->env, &q->timer);
    if (q->connecting)
        env_connect_cancel(q->env, &q->connect);
    if (q->stream != NULL)
        env_stream_close(q->stream);
}

/* Closes the connection, then calls `done`. Has no effect if the request has already ended. */
static void end_request(struct ask_request *q, err_t rc, struct bytes body)
{
    struct net_ask *ask = q->ask;
    if (ask == NULL)
        return;
    close_connection(q);
    ask->done(ask, rc, body);
}

void net_ask_cancel(struct net_ask *ask)
{
    struct ask_request *q = ask->net;
    close_connection(q);
    free_if_done(q);
}

static void fail(struct ask_request *q, err_t rc, const char *why)
{
    if (q->ask != NULL)
        end_request(q, err_set(&q->ask->error, rc, "%s", why), (struct bytes){ 0 });
}

/* Timer callback: ends a request that the server has not answered in time. Also reports an address that env_connect()
 * has refused: for this, net_ask() starts the timer without delay. */
static void end_by_timer(struct env_timer *timer)
{
    struct ask_request *q = container_of(timer, struct ask_request, timer);
    if (q->connecting || q->stream != NULL) /* env_connect() has accepted the address */
        fail(q, ERR_DEADLINE_EXCEEDED, "it does not answer in time");
    else if (q->connect_error.code != ERR_INVALID_ARGUMENT)
        fail(q, q->connect_error.code, q->connect_error.msg);
    else
        fail(q, ERR_INVALID_ARGUMENT, "invalid address: write IP:PORT or HOST:PORT");
    free_if_done(q);
}

/* ---- Frames ---- */

static void written(struct env_write *write, err_t rc)
{
    (void)write, (void)rc; /* stream_read() or stream_closed() reports a broken connection */
}

static void send_request(struct ask_request *q, uint16_t method, uint64_t id, struct bytes body)
{
    struct net_frame f = {
        .kind = NET_FRAME_REQUEST, .method = method, .request_id = id, .body = body
    };
    f.deadline_ms = id != HELLO_ID ? q->ask->deadline_ms : 0;
    buf_clear(&q->out); /* the previous request was answered, so its bytes are no longer needed */
    if (net_frame_append(&q->out, &f) != ERR_OK)
        abort(); /* the allocation is too small to fail in practice */
    struct bytes out = buf_bytes(&q->out);
    q->write.done = written;
    env_stream_write(q->stream, &out, 1, &q->write);
}

static void send_hello(struct ask_request *q)
{
    struct buf body = { 0 };
    pb_append_u64(&body, PB_HELLO_REQUEST_PROTOCOL_MIN, PROTOCOL);
    pb_append_u64(&body, PB_HELLO_REQUEST_PROTOCOL_MAX, PROTOCOL);
    send_request(q, NET_HELLO, HELLO_ID, buf_bytes(&body));
    buf_free(&body);
}

/* Ends the request with the error that the server has sent as a Status. */
static void fail_with_status(struct ask_request *q, struct bytes status)
{
    struct net_status s;
    char text[200];
    bool decoded = net_status_read(status, &s) == ERR_OK;
    snprintf(text, sizeof text, "it refuses: %.*s", decoded ? (int)s.message.len : 0,
             decoded ? (const char *)s.message.data : "");
    fail(q, decoded && s.code != ERR_OK ? s.code : ERR_UNAVAILABLE, text);
}

/* Returns the encoded Status of a response. Empty: there is none. */
static struct bytes status_of(struct bytes message)
{
    struct pb_field f;
    while (pb_next(&message, &f))
        if (f.number == PB_RESPONSE_STATUS && f.type == PB_BYTES)
            return f.bytes;
    return bytes_from("", 0);
}

static void fail_with_hello(struct ask_request *q, struct bytes response)
{
    const struct pb_field empty_as = pb_last(response, PB_HELLO_RESPONSE_EMPTY_AS);
    q->ask->empty_as = empty_as.type == PB_FIXED64 ? empty_as.value : 0;
    fail_with_status(q, status_of(response));
}

/* If `f` accepts the hello, sends the request. Any other frame ends the request: it is the response, or an error. */
static void handle_frame(struct ask_request *q, const struct net_frame *f)
{
    struct net_status s;
    if (f->kind == NET_FRAME_ERROR)
        fail_with_status(q, f->body);
    else if (f->kind == NET_FRAME_RESPONSE && f->request_id == REQUEST_ID)
        end_request(q, ERR_OK, f->body);
    else if (f->kind == NET_FRAME_RESPONSE && f->request_id == HELLO_ID &&
             net_status_read(status_of(f->body), &s) == ERR_OK && s.code == ERR_OK)
        send_request(q, q->ask->method, REQUEST_ID, q->ask->body);
    else
        fail_with_hello(q, f->body);
}

/* ---- Callbacks of the stream ---- */

static struct env_room stream_room(void *user, size_t suggested)
{
    struct ask_request *q = user;
    (void)suggested;
    uint8_t *to = buf_reserve(&q->in, READ_SIZE);
    if (to == NULL)
        abort(); /* no memory for a response; NET_FRAME_MAX limits its size */
    return (struct env_room){ to, READ_SIZE };
}

/* Handles all frames that are complete, and keeps the rest in `in`. */
static void stream_read(void *user, size_t len, err_t rc)
{
    struct ask_request *q = user;
    (void)rc;
    if (len == 0) {
        fail(q, ERR_UNAVAILABLE, "it has closed the connection");
        return;
    }
    q->in.len += len;
    size_t at = 0, size;
    struct net_frame f;
    err_t decoded = ERR_SHORT;
    while (q->ask != NULL &&
           (decoded = net_frame_decode(bytes_from(q->in.data + at, q->in.len - at), NET_FRAME_MAX,
                                       &f, &size)) == ERR_OK) {
        at += size;
        handle_frame(q, &f);
    }
    if (decoded != ERR_OK && decoded != ERR_SHORT)
        fail(q, ERR_UNAVAILABLE, "the server does not speak the Flotilla protocol");
    memmove(q->in.data, q->in.data + at, q->in.len - at);
    q->in.len -= at;
}

static void stream_closed(void *user)
{
    struct ask_request *q = user;
    q->stream = NULL;
    fail(q, ERR_UNAVAILABLE, "the connection broke");
    free_if_done(q);
}

static const struct env_stream_ops stream_ops = { stream_room, stream_read, stream_closed };

/* Called when the attempt to connect has ended. Sends the hello, unless the attempt has failed, the request has
 * already ended, or the server is a gateway. */
static void connected(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    struct ask_request *q = container_of(connect, struct ask_request, connect);
    q->connecting = false;
    if (rc == ERR_OK) {
        q->stream = stream;
        env_stream_start(stream, &stream_ops, q);
        if (q->ask == NULL) {
            env_stream_close(stream);
            return;
        }
        struct env_peer peer = { 0 };
        env_stream_peer(stream, &peer);
        if (peer.is_gateway)
            fail(q, ERR_PERMISSION_DENIED,
                 "it has a gateway certificate: use the address of a store");
        else
            send_hello(q);
        return;
    }
    fail(q, rc == ERR_PERMISSION_DENIED ? rc : ERR_UNAVAILABLE,
         rc == ERR_PERMISSION_DENIED
             ? "the TLS handshake has failed: the log says why; check the tls options of both nodes"
             : "nobody answers there");
    free_if_done(q);
}

void net_ask(struct env *env, struct net_ask *ask)
{
    struct ask_request *q = calloc(1, sizeof *q);
    if (q == NULL)
        abort(); /* the allocation is too small to fail in practice */
    ask->error = (struct err){ 0 };
    ask->empty_as = 0;
    ask->net = q;
    q->ask = ask;
    q->env = env;
    q->timer.fire = end_by_timer;
    q->connect.done = connected;
    q->connecting = env_connect(env, ask->address, &q->connect, &q->connect_error) == ERR_OK;
    /* The timer reports a refused address, because `done` must not be called before this function returns. */
    env_timer_start(env, &q->timer, q->connecting ? ask->timeout_ns : 0);
}
