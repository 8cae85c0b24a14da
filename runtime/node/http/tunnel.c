/* A tunnel copies bytes in both directions. A side is paused until its bytes are written to the other side, so a
 * tunnel holds at most BUFFER_BYTES for each direction, and an idle one nothing.
 *
 *   http_tunnel_open() --> open --http_tunnel_release()--> draining --> closed --> freed
 *
 * A tunnel also closes when both sides have ended and the response is written, or when the client's connection fails.
 * It is freed when it is released, and both streams are closed. */
#include "tunnel.h"

#include <assert.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/container.h"
#include "base/duration.h"
#include "base/list.h"
#include "base/must.h"
#include "tls/adopt.h"
#include "uv/adopt.h"

#define DRAIN_NS (10 * SECOND) /* time for a client to read the rest of a response */
#define SLOW_NS  SECOND        /* the same if others need its tunnel, or it has sent no request */
/* A busy loop may need over SLOW_NS to write a response, and the client would then seem slow. So the two times above
 * are not read from the clock: a timer adds TICK_NS each time that it fires, however late. */
#define TICK_NS (200 * MS)
enum {
    BUFFER_BYTES = 32 << 10,
    /* http_tunnel_open() refuses more than so many above `kept`. */
    UNCLOSED_MAX = 32,
};

struct http_tunnel_set {
    struct env *env;
    struct tls *tls;
    atomic_uint count;          /* tunnels that are not closed; used by both threads */
    struct list open, draining; /* struct http_tunnel, the oldest first */
    /* If there are more tunnels, draining ones are closed as soon as they have written their response. */
    unsigned kept;
    bool is_closed;
    struct env_job free_job;
    uint8_t room[BUFFER_BYTES]; /* for the bytes of one read */
};

struct side {
    struct http_tunnel *tunnel;
    struct side *other;
    int fd; /* until `stream` owns it */
    struct env_stream *stream;
    bool has_ended;         /* nothing more can be read */
    bool is_writing;        /* `write` is not done yet */
    struct env_write write; /* of `buffer`, to the other side */
    struct buf buffer;
};

struct http_tunnel {
    struct http_tunnel_set *all;
    struct list link; /* in all->open or all->draining; not linked: closed, or not open yet */
    struct env_job open_job, release_job;
    struct env_timer drain_timer;
    uint64_t drained_ns;  /* TICK_NS for each time that `drain_timer` has fired */
    unsigned references;  /* the HTTP thread, and each started stream */
    struct env_peer peer; /* does not change once `has_peer` is set */
    atomic_bool has_peer; /* the client has sent a byte of a request */
    struct side client, server;
};

/* ---- Closing ------------------------------------------------------------------------------ */

static void unreference(struct http_tunnel *t)
{
    if (--t->references > 0)
        return;
    free(t);
}

static bool is_open(const struct http_tunnel *t)
{
    return list_linked(&t->link);
}

static void close_tunnel(struct http_tunnel *t)
{
    if (!is_open(t))
        return;
    list_remove(&t->link);
    env_timer_stop(t->all->env, &t->drain_timer);
    atomic_fetch_sub(&t->all->count, 1);
    if (t->client.stream != NULL)
        env_stream_close(t->client.stream);
    if (t->server.stream != NULL)
        env_stream_close(t->server.stream);
}

static void close_oldest(struct list *tunnels)
{
    close_tunnel(container_of(tunnels->next, struct http_tunnel, link));
}

static bool is_crowded(struct http_tunnel_set *all)
{
    return atomic_load(&all->count) > all->kept;
}

static void make_room(struct http_tunnel_set *all)
{
    list_for_each_safe(link, &all->draining) {
        struct http_tunnel *t = container_of(link, struct http_tunnel, link);
        if (!is_crowded(all))
            return;
        if (t->server.has_ended && !t->server.is_writing)
            close_tunnel(t);
    }
}

static void drain_timer_fired(struct env_timer *timer)
{
    struct http_tunnel *t = container_of(timer, struct http_tunnel, drain_timer);
    uint64_t limit = atomic_load(&t->has_peer) && !is_crowded(t->all) ? DRAIN_NS : SLOW_NS;
    t->drained_ns += TICK_NS;
    if (t->drained_ns >= limit)
        close_tunnel(t);
    else
        env_timer_start(t->all->env, timer, TICK_NS);
}

static void begin_draining(struct http_tunnel *t)
{
    struct http_tunnel_set *all = t->all;
    list_remove(&t->link);
    list_push_back(&all->draining, &t->link);
    t->drain_timer.fire = drain_timer_fired;
    env_timer_start(all->env, &t->drain_timer, TICK_NS);
    make_room(all);
}

static void release_on_loop(struct env_job *job)
{
    struct http_tunnel *t = container_of(job, struct http_tunnel, release_job);
    if (is_open(t))
        begin_draining(t);
    unreference(t);
}

void http_tunnel_release(struct http_tunnel *t)
{
    if (t != NULL)
        env_post(t->all->env, &t->release_job);
}

/* ---- Copying ------------------------------------------------------------------------------ */

static struct env_room side_room(void *user, size_t suggested)
{
    struct side *s = user;
    (void)suggested;
    return (struct env_room){ s->tunnel->all->room, BUFFER_BYTES };
}

/* Also checks `is_writing`: the server's EOF may be reported while its last bytes are being written to the client. */
static bool is_done(const struct http_tunnel *t)
{
    return t->client.has_ended && t->server.has_ended && !t->server.is_writing;
}

/* Called when the write of a side's bytes to the other side has ended. A failed write to the client closes the tunnel.
 * A failed write to the server only drops the bytes: the client must still get the response, which may say why its
 * request was not read to the end. */
static void side_written(struct env_write *write, err_t rc)
{
    struct side *s = container_of(write, struct side, write);
    s->is_writing = false;
    explicit_bzero(s->buffer.data, s->buffer.len); /* it may contain a password */
    buf_free(&s->buffer);
    if ((rc != ERR_OK && s == &s->tunnel->server) || is_done(s->tunnel))
        close_tunnel(s->tunnel);
    if (is_open(s->tunnel))
        env_stream_resume(s->stream);
}

/* Passes the EOF of a side on to the other side, which may still send. An `rc` other than ERR_CLOSED, for example after
 * the client's certificate was revoked, closes the tunnel. */
static void side_ended(struct side *s, err_t rc)
{
    s->has_ended = true;
    if (rc != ERR_CLOSED || is_done(s->tunnel))
        close_tunnel(s->tunnel);
    else
        env_stream_end(s->other->stream);
    make_room(s->tunnel->all);
}

static void side_read(void *user, size_t len, err_t rc)
{
    struct side *s = user;
    struct http_tunnel *t = s->tunnel;
    if (len == 0) {
        side_ended(s, rc);
        return;
    }
    if (s == &t->client && !atomic_load(&t->has_peer)) {
        env_stream_peer(s->stream, &t->peer);
        atomic_store(&t->has_peer, true);
    }
    env_stream_pause(s->stream);
    s->is_writing = true;
    must_append(&s->buffer, bytes_from(t->all->room, len));
    explicit_bzero(t->all->room, len);
    env_stream_write(s->other->stream, &(struct bytes){ s->buffer.data, len }, 1, &s->write);
}

static void side_closed(void *user)
{
    unreference(((struct side *)user)->tunnel);
}

/* ---- Opening ------------------------------------------------------------------------------ */

static void start_side(struct side *s, struct side *other)
{
    static const struct env_stream_ops ops = { side_room, side_read, side_closed };
    s->other = other;
    s->write.done = side_written;
    s->tunnel->references++;
    env_stream_start(s->stream, &ops, s);
}

static void open_on_loop(struct env_job *job)
{
    struct http_tunnel *t = container_of(job, struct http_tunnel, open_job);
    struct http_tunnel_set *all = t->all;
    if (all->is_closed) {
        close(t->client.fd);
        close(t->server.fd);
        return;
    }
    make_room(all);
    list_push_back(&all->open, &t->link);
    t->client.stream = adopt_socket(all->env, t->client.fd);
    t->server.stream = adopt_socket(all->env, t->server.fd);
    if (t->client.stream == NULL || t->server.stream == NULL) {
        close_tunnel(t);
        return;
    }
    t->client.stream = tls_adopt(all->tls, t->client.stream);
    start_side(&t->client, &t->server);
    start_side(&t->server, &t->client);
}

/* Replaces the socket of `fd` by one end of a new socket pair. Returns the old socket in `client`, and the other end of
 * the pair in `server`. After false nothing has changed. */
static bool replace_socket(int fd, int *client, int *server)
{
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, pair) != 0)
        return false;
    int copy = fcntl(fd, F_DUPFD_CLOEXEC, 0);
    bool is_replaced = copy >= 0 && dup3(pair[0], fd, O_CLOEXEC) >= 0;
    close(pair[0]);
    if (is_replaced) {
        *client = copy;
        *server = pair[1];
        return true;
    }
    close(pair[1]);
    if (copy >= 0)
        close(copy);
    return false;
}

bool http_tunnel_set_is_full(struct http_tunnel_set *all)
{
    return all != NULL && atomic_load(&all->count) >= all->kept + UNCLOSED_MAX;
}

struct http_tunnel *http_tunnel_open(struct http_tunnel_set *all, int fd)
{
    struct http_tunnel *t = http_tunnel_set_is_full(all) ? NULL : calloc(1, sizeof *t);
    if (t == NULL || !replace_socket(fd, &t->client.fd, &t->server.fd)) {
        free(t);
        return NULL;
    }
    atomic_fetch_add(&all->count, 1);
    t->all = all;
    t->references = 1;
    t->client.tunnel = t->server.tunnel = t;
    t->open_job.done = open_on_loop;
    t->release_job.done = release_on_loop;
    list_init(&t->link);
    env_post(all->env, &t->open_job);
    return t;
}

struct env_peer http_tunnel_peer(const struct http_tunnel *t)
{
    bool has_peer = atomic_load(&t->has_peer);
    assert(has_peer);
    return t->peer;
}

/* ---- All tunnels -------------------------------------------------------------------------- */

static void free_tunnels(struct env_job *job)
{
    free(container_of(job, struct http_tunnel_set, free_job));
}

struct http_tunnel_set *http_tunnel_set_new(struct env *env, struct tls *tls,
                                            unsigned connections_max)
{
    struct http_tunnel_set *all = must_calloc(1, sizeof *all);
    all->env = env;
    all->tls = tls;
    all->kept = connections_max;
    all->free_job.done = free_tunnels;
    list_init(&all->open);
    list_init(&all->draining);
    return all;
}

void http_tunnel_set_close(struct http_tunnel_set *all)
{
    if (all == NULL)
        return;
    all->is_closed = true;
    while (!list_empty(&all->open))
        close_oldest(&all->open);
    while (!list_empty(&all->draining))
        close_oldest(&all->draining);
    env_post(all->env, &all->free_job); /* it runs after the jobs that the HTTP thread has posted */
}
