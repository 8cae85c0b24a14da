/* Sockets made of streams.
 *
 *   libflotilla --send--> a copy --> stream --> `in` --receive--> libflotilla
 *
 * A closed socket leaves its library at once, and is freed by its last callback. */
#include "library.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#include "base/duration.h"
#include "base/must.h"

/* The send buffer is small, so that large requests are sent in parts. */
enum { READ_BYTES = 8192, SEND_BUFFER_BYTES = 16384 };

struct socket {
    struct list link;
    struct sim_library *library; /* NULL: it is closed */
    int number;
    int error; /* EINPROGRESS: it connects; 0: it works */
    struct env_connect connect;
    struct env_stream *stream;
    struct buf in;
    size_t in_at; /* bytes that were received */
};

struct outgoing {
    struct env_write write;
    struct socket *socket;
    struct buf bytes;
};

/* ---- Events of streams ---- */

static struct env_room stream_room(void *user, size_t suggested)
{
    struct socket *s = user;
    (void)suggested;
    if (s->in_at == s->in.len)
        s->in_at = s->in.len = 0;
    return (struct env_room){ must_have(buf_reserve(&s->in, READ_BYTES)), READ_BYTES };
}

static void stream_read(void *user, size_t len, err_t rc)
{
    struct socket *s = user;
    (void)rc;
    s->in.len += len;
    if (len == 0)
        s->error = ECONNRESET;
    sim_library_wake(s->library);
}

static void socket_free(void *user)
{
    struct socket *s = user;
    buf_free(&s->in);
    free(s);
}

static void stream_written(struct env_write *write, err_t rc)
{
    struct outgoing *o = container_of(write, struct outgoing, write);
    (void)rc; /* stream_read() reports a broken stream */
    if (o->socket->library != NULL)
        sim_library_wake(o->socket->library);
    buf_free(&o->bytes);
    free(o);
}

static void stream_connected(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    static const struct env_stream_ops ops = { stream_room, stream_read, socket_free };
    struct socket *s = container_of(connect, struct socket, connect);
    if (s->library == NULL) {
        socket_free(s);
        return;
    }
    s->stream = stream;
    s->error = rc == ERR_OK ? 0 : ECONNREFUSED;
    if (rc == ERR_OK)
        env_stream_start(stream, &ops, s);
    sim_library_wake(s->library);
}

/* ---- The host ---- */

static struct sim_library *library_of(struct client_host *h)
{
    return container_of(h, struct sim_library, host);
}

static struct socket *socket_of(struct client_host *h, int number)
{
    list_for_each(node, &library_of(h)->sockets)
        if (container_of(node, struct socket, link)->number == number)
            return container_of(node, struct socket, link);
    abort(); /* the handle uses a closed socket */
}

static uint64_t host_now(struct client_host *h)
{
    return env_now(library_of(h)->env);
}

static uint64_t host_random(struct client_host *h)
{
    return env_random_u64(library_of(h)->env);
}

static int host_connect(struct client_host *h, const char *endpoint)
{
    struct sim_library *l = library_of(h);
    struct socket *s = must_calloc(1, sizeof *s);
    struct err e = { 0 };
    *s = (struct socket){ .library = l,
                          .number = ++l->last_number,
                          .connect.done = stream_connected };
    s->error = env_connect(l->env, endpoint, &s->connect, &e) == ERR_OK ? EINPROGRESS : EINVAL;
    list_push_back(&l->sockets, &s->link);
    return s->number;
}

static int host_connect_error(struct client_host *h, int number)
{
    const struct socket *s = socket_of(h, number);
    return s->stream != NULL ? 0 : s->error;
}

static ssize_t would_block_or_fail(const struct socket *s)
{
    errno = s->error != 0 ? s->error : EAGAIN;
    return -1;
}

static ssize_t host_send(struct client_host *h, int number, const struct iovec *iov, size_t n)
{
    struct socket *s = socket_of(h, number);
    size_t room = SEND_BUFFER_BYTES - env_stream_backlog(s->stream);
    if (s->error != 0 || room == 0)
        return would_block_or_fail(s);
    struct outgoing *o = must_calloc(1, sizeof *o);
    *o = (struct outgoing){ .write.done = stream_written, .socket = s };
    for (size_t i = 0; i < n; i++) {
        size_t len = iov[i].iov_len < room ? iov[i].iov_len : room;
        must_append(&o->bytes, bytes_from(iov[i].iov_base, len));
        room -= len;
    }
    struct bytes bytes = buf_bytes(&o->bytes);
    env_stream_write(s->stream, &bytes, 1, &o->write);
    return (ssize_t)bytes.len;
}

static ssize_t host_receive(struct client_host *h, int number, void *to, size_t room)
{
    struct socket *s = socket_of(h, number);
    size_t len = s->in.len - s->in_at < room ? s->in.len - s->in_at : room;
    if (len == 0)
        return would_block_or_fail(s);
    memcpy(to, s->in.data + s->in_at, len);
    s->in_at += len;
    if (s->error != 0) /* the socket stays readable */
        sim_library_wake(s->library);
    return (ssize_t)len;
}

static void host_close(struct client_host *h, int number)
{
    struct socket *s = socket_of(h, number);
    list_remove(&s->link);
    s->library->drops += s->stream != NULL;
    s->library = NULL;
    if (s->stream != NULL)
        env_stream_close(s->stream);
    else if (s->error == EINPROGRESS)
        env_connect_cancel(library_of(h)->env, &s->connect);
    else
        socket_free(s);
}

static void host_attempted(struct client_host *h, const struct client_op *op,
                           const struct client_reply *reply)
{
    if (library_of(h)->attempted != NULL)
        library_of(h)->attempted(library_of(h), op, reply);
}

/* ---- The event loop ---- */

static void process(struct env_timer *timer)
{
    struct sim_library *l = container_of(timer, struct sim_library, timer);
    flotilla_process(l->db);
    int keeper_ms = client_keeper_process(l->db), ms = flotilla_timeout(l->db);
    if (ms < 0 || (keeper_ms >= 0 && keeper_ms < ms))
        ms = keeper_ms;
    if (ms >= 0 && !env_timer_active(timer))
        env_timer_start(l->env, timer, (uint64_t)ms * MS);
}

void sim_library_wake(struct sim_library *l)
{
    env_timer_start(l->env, &l->timer, 0);
}

void sim_library_init(struct sim_library *l, struct env *env)
{
    *l = (struct sim_library){ .host = { host_now, host_random, host_connect, host_connect_error,
                                         host_send, host_receive, host_close, host_attempted,
                                         /* wait */ NULL },
                               .env = env,
                               .timer.fire = process };
    list_init(&l->sockets);
}

void sim_library_open(struct sim_library *l, struct env *env, struct flotilla_options options)
{
    sim_library_init(l, env);
    options.size = sizeof options;
    options.lazy = true;
    options.identity = "sim"; /* the default has the version, which would change every hash */
    int rc = client_open_on(&l->host, &options, &l->db, NULL);
    assert(rc == FLOTILLA_OK);
}

void sim_library_close(struct sim_library *l)
{
    flotilla_close(l->db);
    assert(list_empty(&l->sockets));
    env_timer_stop(l->env, &l->timer);
}
