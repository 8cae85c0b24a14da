/* Streams over TCP and unix sockets.
 *
 *   env_stream_write ──> queue ──end of the turn──> one gathered write ──> kernel
 *                          └─ bytes that the kernel did not accept ──> uv_write, then the next gathered write
 *
 * Close: pending writes end with ERR_CLOSED, libuv closes the handle, then `closed` is called once. */
#include "world_int.h"

#include <assert.h>
#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/must.h"

enum {
    /* with more pending bytes than this, the stream writes at once, not at the end of the turn */
    EAGER_BYTES = 128 * 1024,
    GATHER_MAX = 1024,          /* maximum number of buffers in one system call */
    SUGGESTED_ROOM = 64 * 1024, /* the argument `suggested` of env_stream_ops.room */
};

struct world_stream {
    struct env_stream base;
    union {
        uv_handle_t handle;
        uv_stream_t stream;
        uv_tcp_t tcp;
        uv_pipe_t pipe;
    } uv;
    const struct env_stream_ops *ops;
    void *user;
    bool is_unix, reading, paused, closing;
    bool peer_ended;      /* the peer sends nothing more, or reading has failed */
    bool end_requested;   /* env_stream_end() was called */
    bool shutdown_called; /* uv_shutdown() was called */
    bool in_flight;       /* a uv_write() has not ended yet */
    err_t write_rc;       /* error of the first failed write; all later writes return it too */
    struct list dirty;    /* in world->dirty */
    struct env_write *first, *last; /* pending writes, the oldest first */
    /* the bytes of the pending writes; the running uv_write() uses the first `in_flight_iovs` elements */
    uv_buf_t *iov;
    unsigned iov_len, iov_cap, in_flight_iovs;
    uint64_t written;       /* bytes that were passed to env_stream_write() */
    uint64_t accepted;      /* how many of these bytes the kernel has accepted */
    size_t in_flight_bytes; /* bytes of the running uv_write() */
    uv_write_t write;
    uv_shutdown_t shutdown;
};

static struct world_stream *stream_of(struct env_stream *base)
{
    return container_of(base, struct world_stream, base);
}

static struct world *world_of_stream(struct world_stream *s)
{
    return world_of(s->base.env);
}

static err_t rc_of_uv(int rc)
{
    return rc == UV_EOF         ? ERR_CLOSED
           : rc == UV_ECANCELED ? ERR_CLOSED
                                : err_errno(NULL, -rc, "%s", "");
}

/* ---- Writing ---- */

/* Lets the loop call flush() at the end of this turn. */
static void mark_dirty(struct world_stream *s)
{
    if (!list_linked(&s->dirty))
        list_push_back(&world_of_stream(s)->dirty, &s->dirty);
}

/* Stores the stream offset at which this write ends. The write is done when the kernel has accepted `end` bytes of the
 * stream. The number is kept in the pointer field write->world, which is reserved for the environment. */
static void set_end(struct env_write *write, uint64_t end)
{
    write->impl = (void *)(uintptr_t)end;
}

static uint64_t end_of(const struct env_write *write)
{
    return (uint64_t)(uintptr_t)write->impl;
}

/* Records that the kernel has accepted `bytes` more bytes, and ends the writes that it has accepted completely. */
static void count_accepted(struct world_stream *s, uint64_t bytes)
{
    s->accepted += bytes;
    while (s->first != NULL && end_of(s->first) <= s->accepted) {
        struct env_write *write = s->first;
        s->first = write->next;
        world_write_done(world_of_stream(s), write, ERR_OK);
    }
}

/* Ends all pending writes with an error. */
static void fail_writes(struct world_stream *s, err_t rc)
{
    if (s->write_rc == ERR_OK)
        s->write_rc = rc;
    /* drops the pending buffers, except those of the running uv_write(): on_write() drops them */
    s->iov_len = s->in_flight_iovs;
    s->accepted = s->written; /* no byte is pending any more */
    while (s->first != NULL) {
        struct env_write *write = s->first;
        s->first = write->next;
        world_write_done(world_of_stream(s), write, rc);
    }
}

static void drop_iov(struct world_stream *s, unsigned count)
{
    s->iov_len -= count;
    memmove(s->iov, s->iov + count, s->iov_len * sizeof s->iov[0]);
}

/* Removes the first `bytes` bytes, which the kernel has accepted, from s->iov. */
static void drop_accepted(struct world_stream *s, size_t bytes)
{
    unsigned i = 0;
    while (i < s->iov_len && s->iov[i].len <= bytes)
        bytes -= s->iov[i++].len;
    drop_iov(s, i);
    if (bytes > 0) {
        s->iov[0].base += bytes;
        s->iov[0].len -= bytes;
    }
}

static void on_shutdown(uv_shutdown_t *request, int rc)
{
    (void)request, (void)rc; /* an error means that the peer has already closed */
}

static void on_write(uv_write_t *request, int rc)
{
    struct world_stream *s = container_of(request, struct world_stream, write);
    size_t bytes = s->in_flight_bytes;
    drop_iov(s, s->in_flight_iovs);
    s->in_flight_iovs = 0;
    s->in_flight_bytes = 0;
    s->in_flight = false;
    if (s->closing || s->write_rc != ERR_OK)
        return; /* fail_writes() has already ended all writes */
    if (rc < 0)
        fail_writes(s, rc_of_uv(rc));
    else
        count_accepted(s, bytes);
    mark_dirty(s);
}

/* Passes the pending bytes to the kernel, and those that it does not accept now to uv_write(). If no bytes are left and
 * env_stream_end() was called, tells the peer that nothing follows. */
static void flush(struct world_stream *s)
{
    if (s->closing || s->in_flight)
        return;
    while (s->iov_len > 0) {
        unsigned n = s->iov_len < GATHER_MAX ? s->iov_len : GATHER_MAX;
        int rc = uv_try_write(&s->uv.stream, s->iov, n);
        if (rc < 0 && rc != UV_EAGAIN) {
            fail_writes(s, rc_of_uv(rc));
            return;
        }
        /* the kernel's buffer is full */
        if (rc <= 0)
            break;
        drop_accepted(s, (size_t)rc);
        count_accepted(s, (uint64_t)rc);
    }
    count_accepted(s, 0); /* completes zero-length writes */
    if (s->iov_len > 0) {
        for (unsigned i = 0; i < s->iov_len; i++)
            s->in_flight_bytes += s->iov[i].len;
        s->in_flight_iovs = s->iov_len;
        int rc = uv_write(&s->write, &s->uv.stream, s->iov, s->iov_len, on_write);
        s->in_flight = rc == 0;
        if (rc != 0) {
            s->in_flight_iovs = 0;
            s->in_flight_bytes = 0;
            fail_writes(s, rc_of_uv(rc));
        }
    } else if (s->end_requested && !s->shutdown_called) {
        s->shutdown_called = true;
        uv_shutdown(&s->shutdown, &s->uv.stream, on_shutdown);
    }
}

void world_stream_flush(struct list *dirty_link)
{
    flush(container_of(dirty_link, struct world_stream, dirty));
}

void world_stream_write(struct env_stream *base, const struct bytes *iov, unsigned n,
                        struct env_write *write)
{
    struct world_stream *s = stream_of(base);
    assert(!s->end_requested && world_on_loop(world_of_stream(s)));
    if (s->closing || s->write_rc != ERR_OK) {
        world_write_done(world_of_stream(s), write, s->closing ? ERR_CLOSED : s->write_rc);
        return;
    }
    must_grow(s->iov, s->iov_cap, s->iov_len + n);
    for (unsigned i = 0; i < n; i++) {
        if (iov[i].len == 0)
            continue;
        /* libuv does not change the bytes */
        s->iov[s->iov_len].base = (char *)(uintptr_t)iov[i].data;
        s->iov[s->iov_len++].len = iov[i].len;
        s->written += iov[i].len;
    }
    write->next = NULL;
    set_end(write, s->written);
    if (s->first == NULL)
        s->first = write;
    else
        s->last->next = write;
    s->last = write;
    mark_dirty(s);
    if (s->written - s->accepted >= EAGER_BYTES)
        flush(s);
}

size_t world_stream_backlog(const struct env_stream *base)
{
    const struct world_stream *s = (const struct world_stream *)(const void *)base;
    if (s->write_rc != ERR_OK)
        return 0; /* fail_writes() has dropped all bytes, although a uv_write() may still be running */
    /* `accepted` includes a uv_write() only after its end, but the kernel may already have taken a part of it */
    size_t not_counted =
        s->in_flight ? s->in_flight_bytes - uv_stream_get_write_queue_size(&s->uv.stream) : 0;
    return (size_t)(s->written - s->accepted) - not_counted;
}

void world_stream_end(struct env_stream *base)
{
    struct world_stream *s = stream_of(base);
    s->end_requested = true;
    if (!s->closing)
        mark_dirty(s);
}

/* ---- Reading ---- */

/* Gives libuv the memory for the next bytes. Pausing is lazy, so that a short pause needs no system call:
 * world_stream_pause() only sets a flag. If bytes arrive during the pause, this function gives no memory. libuv then
 * calls on_read() with UV_ENOBUFS, and on_read() stops the reading. */
static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *ret)
{
    (void)suggested;
    struct world_stream *s = handle->data;
    world_note_awake(world_of_stream(s));
    *ret = uv_buf_init(NULL, 0);
    if (s->paused)
        return;
    struct env_room room = s->ops->room(s->user, SUGGESTED_ROOM);
    assert(room.data != NULL && room.len > 0);
    *ret = uv_buf_init((char *)room.data, (unsigned)(room.len < INT32_MAX ? room.len : INT32_MAX));
}

static void stop_reading(struct world_stream *s)
{
    if (s->reading)
        uv_read_stop(&s->uv.stream);
    s->reading = false;
}

static void on_read(uv_stream_t *stream, ssize_t n, const uv_buf_t *buf)
{
    (void)buf;
    struct world_stream *s = stream->data;
    if (n == 0)
        return; /* there was nothing to read */
    if (n < 0)
        stop_reading(s);
    if (n == UV_ENOBUFS && s->paused)
        return; /* on_alloc() gave no buffer */
    s->peer_ended = n < 0;
    s->ops->read(s->user, n > 0 ? (size_t)n : 0, n > 0 ? ERR_OK : rc_of_uv((int)n));
}

static void read_if_wanted(struct world_stream *s)
{
    if (s->reading || s->paused || s->peer_ended || s->closing || s->ops == NULL)
        return;
    int rc = uv_read_start(&s->uv.stream, on_alloc, on_read);
    assert(rc == 0); /* cannot fail, because the stream is connected and not closing */
    (void)rc;
    s->reading = true;
}

void world_stream_start(struct env_stream *base, const struct env_stream_ops *ops, void *user)
{
    struct world_stream *s = stream_of(base);
    assert(s->ops == NULL && !s->closing);
    s->ops = ops;
    s->user = user;
    read_if_wanted(s);
}

void world_stream_pause(struct env_stream *base)
{
    stream_of(base)->paused = true;
}

void world_stream_resume(struct env_stream *base)
{
    struct world_stream *s = stream_of(base);
    s->paused = false;
    read_if_wanted(s);
}

/* ---- Creating and closing ---- */

struct world_stream *world_stream_new(struct world *world, enum world_stream_kind kind)
{
    struct world_stream *s = must_calloc(1, sizeof *s);
    s->base.env = &world->env;
    s->is_unix = kind == WORLD_UNIX;
    list_init(&s->dirty);
    int rc = s->is_unix ? uv_pipe_init(&world->loop, &s->uv.pipe, 0)
                        : uv_tcp_init(&world->loop, &s->uv.tcp);
    assert(rc == 0); /* cannot fail: the socket is created only later */
    (void)rc;
    s->uv.handle.data = s;
    world->open_handles++;
    return s;
}

struct env_stream *world_stream_env(struct world_stream *s)
{
    return &s->base;
}

uv_handle_t *world_stream_handle(struct world_stream *s)
{
    return &s->uv.handle;
}

static void on_closed(uv_handle_t *handle)
{
    struct world_stream *s = handle->data;
    struct world *world = world_of_stream(s);
    world_complete_writes(world); /* `closed` must come after the `done` of every write */
    world->closing--;
    const struct env_stream_ops *ops = s->ops;
    void *user = s->user;
    free(s->iov);
    free(s);
    if (ops != NULL)
        ops->closed(user);
}

void world_stream_close(struct env_stream *base)
{
    struct world_stream *s = stream_of(base);
    struct world *world = world_of_stream(s);
    assert(world_on_loop(world));
    if (s->closing)
        return;
    s->closing = true;
    s->reading = false;
    list_remove(&s->dirty);
    fail_writes(s, ERR_CLOSED);
    world->open_handles--;
    world->closing++;
    uv_close(&s->uv.handle, on_closed);
}

/* ---- Peer address ---- */

void world_stream_peer(struct env_stream *base, struct env_peer *ret)
{
    struct world_stream *s = stream_of(base);
    union {
        struct sockaddr any;
        struct sockaddr_in ip4;
        struct sockaddr_in6 ip6;
        struct sockaddr_un path;
    } a = { .any.sa_family = AF_UNSPEC };
    socklen_t len = sizeof a;
    uv_os_fd_t fd = -1;
    char host[INET6_ADDRSTRLEN] = "";
    *ret = (struct env_peer){ .address = "" };
    if (uv_fileno(&s->uv.handle, &fd) != 0)
        return;
    memset(&a, 0, sizeof a);
    if (s->is_unix) {
        struct ucred credentials;
        socklen_t size = sizeof credentials;
        if (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &credentials, &size) == 0) {
            ret->has_credentials = true;
            ret->uid = credentials.uid;
            ret->pid = (uint32_t)credentials.pid;
        }
        /* Only the socket of the listener has a path. So both sides report this path as the address of their peer. */
        if (getpeername(fd, &a.any, &len) != 0 || a.path.sun_path[0] == '\0') {
            len = sizeof a;
            (void)!getsockname(fd, &a.any, &len);
        }
        /* 6: the bytes of "unix:" and the NUL */
        snprintf(ret->address, sizeof ret->address, "unix:%.*s", (int)sizeof ret->address - 6,
                 a.path.sun_path);
    } else if (getpeername(fd, &a.any, &len) == 0 && a.any.sa_family == AF_INET6) {
        inet_ntop(AF_INET6, &a.ip6.sin6_addr, host, sizeof host);
        snprintf(ret->address, sizeof ret->address, "[%s]:%u", host, ntohs(a.ip6.sin6_port));
    } else if (a.any.sa_family == AF_INET) {
        inet_ntop(AF_INET, &a.ip4.sin_addr, host, sizeof host);
        snprintf(ret->address, sizeof ret->address, "%s:%u", host, ntohs(a.ip4.sin_port));
    }
}
