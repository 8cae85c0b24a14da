/* One connection: receiving, decoding frames, and flow control.
 *
 *   read -> [ shared slab: frame frame frame fra ]      complete frames are handled in place
 *                                            '-> moved to the connection's own slab, until the frame is complete
 *
 * 1. An idle connection has no slab. All connections read into one shared slab; an incomplete frame
 *    is moved to a slab of its own.
 * 2. A client cannot make the server allocate memory by announcing a long frame: the connection's own slab is sized for
 *    at most four times the bytes that have really arrived.
 * 3. While a client is above one of its limits, the server reads nothing from it, and handles none of its requests. So
 *    TCP slows the client down.
 * 4. The unsent responses of one client may use at most half of the memory that the other connections leave free. So
 *    clients that do not read their responses always leave memory for the others.
 * 5. A client's request starts when there is room for its response. Until then the connection waits in
 *    server->waiting_for_memory.
 * 6. The server is "crowded" while too many requests are running, or too many slabs are in use. During that time each
 *    client may have only one running request.
 * 7. A request for which there is no memory is skipped: its bytes are dropped as they arrive, and it gets
 *    SERVER_IS_BUSY. Waiting for memory could deadlock, because other incomplete frames may hold all of it. */
#include "net_int.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/u64.h"

static const uint64_t ms = 1000000;

/* ---- Receiving ---- */

uint32_t net_conn_frame_max(const struct net_conn *c)
{
    return c->store != 0                ? NET_FRAME_MAX
           : c->state == NET_CONN_HELLO ? NET_FRAME_MAX_BEFORE_HELLO
                                        : c->server->limits.frame_max;
}

/* Returns the largest frame that may arrive. A stranger (a client without rights) may only log in or join the cluster,
 * for which small frames are enough. */
static uint32_t receive_max(const struct net_conn *c)
{
    return c->stranger && c->store == 0 ? 4 * NET_FRAME_MAX_BEFORE_HELLO : net_conn_frame_max(c);
}

/* Releases the slab with the received bytes. */
static void drop_input(struct net_conn *c)
{
    slab_unref(c->in);
    c->in = NULL;
    c->in_shared = false;
    c->begin = c->end = 0;
}

/* Drops the received bytes, and later the rest of their frame. False: they are not the beginning of a request. */
static bool skip_request(struct net_conn *c, struct bytes received)
{
    if (c->state != NET_CONN_OPEN || !net_frame_skip_begin(received, receive_max(c), &c->skip))
        return false;
    drop_input(c);
    if (c->partial_since == 0)
        c->partial_since = c->read_at;
    return true;
}

/* Moves the received bytes to a slab that only this connection uses, with room for more bytes of an incomplete frame.
 * If there is no memory for such a slab, or clients already use too much, skips the request. False: that is not
 * possible either. */
static bool move_input_to_own_slab(struct net_conn *c)
{
    struct net_server *s = c->server;
    struct bytes received = bytes_from(c->in->data + c->begin, c->end - c->begin);
    size_t frame_size, capacity = 4 * received.len;
    if (c->skip.left > 0) /* a paused connection; these bytes begin inside a frame */
        capacity = received.len;
    else if (net_frame_size(received, receive_max(c), &frame_size) == ERR_OK &&
             capacity > frame_size)
        capacity = frame_size;
    if (capacity < received.len)
        capacity = received.len; /* a paused connection may have several unhandled frames */
    /* the incomplete frames of all clients together are limited too */
    bool is_too_much = c->store == 0 && capacity > received.len && capacity > NET_READ_SLAB &&
                       slab_pool_live(s->slabs) + capacity > 2 * s->limits.inflight_bytes_max;
    struct slab *own = is_too_much ? NULL : slab_get(s->slabs, capacity);
    if (own == NULL)
        return c->skip.left == 0 && skip_request(c, received);
    memcpy(own->data, received.data, received.len);
    /* A short input may be part of a login: no copy of a password may stay in the old slab. */
    if (received.len <= NET_FRAME_MAX_BEFORE_HELLO)
        explicit_bzero(c->in->data + c->begin, received.len);
    drop_input(c);
    c->in = own;
    c->end = received.len;
    return true;
}

/* Returns where the next read stores its bytes: after an incomplete frame, or in the slab that all connections
 * share. */
static struct env_room conn_room(void *user, size_t suggested)
{
    (void)suggested;
    struct net_conn *c = user;
    struct net_server *s = c->server;
    bool is_full = c->in != NULL && c->end == c->in->cap;
    bool cannot_grow = is_full && !move_input_to_own_slab(c);
    if (c->in == NULL) {
        c->in = s->shared != NULL ? s->shared : slab_get(s->slabs, NET_READ_SLAB);
        c->begin = c->end = s->shared != NULL ? s->shared_used : 0;
        s->shared = NULL; /* no other connection may use the slab until this read is done */
        c->in_shared = c->in != NULL;
    }
    c->no_memory = cannot_grow || c->in == NULL;
    if (c->no_memory)
        return (struct env_room){ &c->spare_byte, 1 }; /* conn_read() will close `c` */
    return (struct env_room){ c->in->data + c->end, c->in->cap - c->end };
}

/* After a read: gives the shared slab back to the server. An incomplete frame is first moved to the connection's own
 * slab; returns false if there is no memory for it. */
static bool return_shared_slab(struct net_conn *c)
{
    struct net_server *s = c->server;
    struct slab *slab = slab_ref(c->in);
    size_t used = c->end;
    bool moved = c->begin == c->end || move_input_to_own_slab(c);
    if (c->begin == c->end)
        drop_input(c);
    if (atomic_load_explicit(&slab->refs, memory_order_acquire) == 1)
        /* No call has a reference to the slab. So reuse it from its beginning, which is still in the CPU's cache. */
        used = 0;
    if (s->shared == NULL && slab->cap - used >= NET_READ_LEAST) {
        s->shared = slab;
        s->shared_used = used;
    } else {
        slab_unref(slab);
    }
    return moved;
}

/* Closes the connection with an error frame. If no request is running, the code of the frame is UNAVAILABLE. This code
 * tells the client that none of its unanswered requests was done. */
static void close_with_reason(struct net_conn *c, const char *why)
{
    drop_input(c); /* the input may be in the shared slab, which other connections use now */
    if (c->state <= NET_CONN_OPEN)
        net_hello_refuse(c, c->inflight == 0 ? ERR_UNAVAILABLE : ERR_RESOURCE_EXHAUSTED, why);
    else
        net_conn_close(c);
}

static void close_out_of_memory(struct net_conn *c)
{
    logger_warn(c->server->log, "no memory for a frame", logger_u64("connection", c->id));
    close_with_reason(
        c, "the node ran out of memory while receiving a request; it was not executed, try again "
           "later");
}

/* Called after frames were handled: releases the slab, or makes room for the rest of an incomplete frame. */
static void release_or_grow_input(struct net_conn *c)
{
    if (c->in == NULL)
        return;
    bool has_memory = true;
    if (c->in_shared)
        has_memory = return_shared_slab(c);
    else if (c->begin == c->end)
        drop_input(c);
    else if (c->end == c->in->cap)
        has_memory = move_input_to_own_slab(c);
    if (!has_memory)
        close_out_of_memory(c);
}

/* ---- Frames ---- */

/* Tells the peer why its bytes (`pending`) are no valid frame, and closes the connection. */
static void protocol_error(struct net_conn *c, err_t rc, struct bytes pending)
{
    c->server->stats.protocol_errors++;
    /* Is this a damaged frame, or another protocol? In our frames, byte 4 is the version, 1. If byte 4 has not arrived
     * yet, byte 0 is compared with 1 instead: no other known protocol begins with that byte. */
    bool has_our_version =
        pending.len > 0 && pending.data[pending.len > 4 ? 4 : 0] == NET_FRAME_VERSION;
    if (c->state == NET_CONN_HELLO && rc != ERR_TOO_LARGE && !has_our_version) {
        net_hello_unknown_protocol(c, pending);
        return;
    }
    char text[160];
    if (rc == ERR_TOO_LARGE)
        snprintf(text, sizeof text, "a frame of %llu bytes is above the limit of %u%s",
                 4ull + load_u32(pending.data), (unsigned)receive_max(c),
                 c->stranger && c->store == 0
                     ? " for clients that are not users of this cluster: see flotilla user create"
                     : "");
    else if (rc == ERR_UPGRADE_REQUIRED)
        snprintf(text, sizeof text, "frame version %u is not supported; this node uses version %u",
                 (unsigned)pending.data[4], (unsigned)NET_FRAME_VERSION);
    else
        snprintf(text, sizeof text,
                 "a frame is damaged (checksum, kind or lengths); the stream is out of step");
    net_hello_refuse(c, rc == ERR_CORRUPTION ? ERR_INVALID_ARGUMENT : rc, text);
}

/* Handles a push: a message from another store, without a response. */
static void handle_push(struct net_conn *c, const struct net_frame *f)
{
    struct net_server *s = c->server;
    char text[160];
    if (c->store == 0 || s->push == NULL) {
        s->stats.protocol_errors++;
        net_hello_refuse(c, ERR_INVALID_ARGUMENT,
                         c->store == 0 ? "pushes are for stores of this cluster; send requests"
                                       : "this port takes no pushes");
        return;
    }
    if (c->gateway) {
        s->stats.protocol_errors++;
        net_hello_refuse(c, ERR_PERMISSION_DENIED,
                         "only stores send pushes, and you have a gateway certificate");
        return;
    }
    s->stats.pushes++;
    err_t rc = s->push(s->push_user, c->store, c->incarnation, f->method, f->body);
    if (rc == ERR_OK)
        return;
    s->stats.protocol_errors++;
    snprintf(text, sizeof text, "a push of method 0x%04x was not understood (%s)",
             (unsigned)f->method, err_name(rc));
    logger_warn(s->log, "a push was not understood",
                logger_per_value(logger_u64("store", c->store)), logger_u64("method", f->method),
                logger_text("error", err_name(rc)));
    net_hello_refuse(c, ERR_INVALID_ARGUMENT, text);
}

/* Handles a frame that arrives after hello. */
static void handle_frame(struct net_conn *c, const struct net_frame *f)
{
    if (c->must_replace_older)
        net_hello_replace_older(c);
    switch (f->kind) {
    case NET_FRAME_REQUEST:
        net_call_dispatch(c, f);
        break;
    case NET_FRAME_CANCEL:
        list_for_each(node, &c->calls) {
            struct net_call *call = container_of(node, struct net_call, link);
            if (call->id == f->request_id) {
                net_call_cancel(call);
                break;
            }
        }
        break; /* if no call has this id, the request was already answered */
    case NET_FRAME_PING:
        if (f->method == 0) /* 0: a ping; 1: the answer to one */
            net_out_frame(c, &(struct net_frame){ .kind = NET_FRAME_PING,
                                                  .method = 1,
                                                  .request_id = f->request_id });
        break;
    case NET_FRAME_PUSH:
        handle_push(c, f);
        break;
    default: /* clients send neither responses nor errors */
        c->server->stats.protocol_errors++;
        net_hello_refuse(c, ERR_INVALID_ARGUMENT,
                         "unexpected frame: a server accepts only requests, cancels and pings");
    }
}

/* Returns how many response bytes the connection may have: unsent ones, and those that are expected for its running
 * requests. While memory is short, the limit of a client is lower. A stranger (a client without rights) gets
 * one response at a time: otherwise anybody could use up the memory that all clients share. */
static uint64_t backlog_max(const struct net_conn *c)
{
    const struct net_server *s = c->server;
    if (c->stranger && c->store == 0)
        return 0;
    uint64_t used = net_server_used(s);
    uint64_t max = s->limits.inflight_bytes_max, room = max > used ? max - used : 0;
    return c->store == 0 && room < s->limits.backlog_max ? room : s->limits.backlog_max;
}

/* True if reading from the connection must pause (backpressure). A client's connection pauses at every limit. A pause
 * of a store's connection would also delay its pushes, such as Raft messages. So it pauses only if the store does not
 * read its responses. At the other limits the store's requests are refused instead (call.c). */
static bool over_limit(const struct net_conn *c)
{
    if (c->store != 0)
        return c->unsent > backlog_max(c);
    /* A crowded server allows one running request per client. A connection with a session is exempt: the server must
     * keep reading from it to notice a revoked certificate (check_session()). */
    if (c->inflight > 0 && c->session.method == 0 && net_server_is_crowded(c->server))
        return true;
    return net_conn_counted(c) >= c->server->limits.inflight_max ||
           c->unsent + c->expected > backlog_max(c);
}

/* True if the frame is a request that must wait until there is memory for its response. Sets c->need to the expected
 * size of the response. */
static bool must_wait_for_memory(struct net_conn *c, const struct net_frame *f)
{
    if (c->state != NET_CONN_OPEN || c->store != 0 || f->kind != NET_FRAME_REQUEST)
        return false;
    c->need = net_call_expected_size(c->server, net_server_handler(c->server, f->method));
    return !net_server_has_room(c->server, c->need);
}

/* Drops received bytes of the request that is being skipped, and answers it when it has ended. */
static void continue_skip(struct net_conn *c, struct bytes pending)
{
    struct bytes rest = pending;
    err_t rc = net_frame_skip_more(&c->skip, &rest);
    c->begin += pending.len - rest.len;
    if (rc == ERR_SHORT)
        return;
    c->partial_since = 0;
    if (rc == ERR_OK)
        net_call_refuse_skipped(c);
    else
        protocol_error(c, rc, pending);
}

/* Called while a frame is incomplete. On a slow link the pings of a store wait behind its large frames, so it gets an
 * answer without one. */
static void show_life(struct net_conn *c)
{
    if (c->store == 0 || c->read_at < c->last_output + NET_SIGN_OF_LIFE_MS * ms)
        return;
    c->last_output = c->read_at;
    net_out_frame(c, &(struct net_frame){ .kind = NET_FRAME_PING, .method = 1 });
}

/* Handles the received frames in order, until no complete one is left, or a limit pauses the connection. */
static void dispatch_pending(struct net_conn *c)
{
    while (c->in != NULL && c->begin < c->end && c->state <= NET_CONN_OPEN &&
           !(c->paused = over_limit(c))) {
        struct bytes pending = bytes_from(c->in->data + c->begin, c->end - c->begin);
        struct net_frame f;
        size_t size;
        if (c->skip.left > 0) {
            continue_skip(c, pending);
            continue;
        }
        err_t rc = net_frame_decode(pending, receive_max(c), &f, &size);
        /* The first four bytes of a frame are its length. If the length is too large for a hello, the peer speaks
         * another protocol. The peer gets its answer now, because it may send no more bytes. */
        if (rc == ERR_SHORT && c->state == NET_CONN_HELLO && pending.len >= 4 &&
            load_u32(pending.data) > NET_FRAME_MAX_BEFORE_HELLO)
            rc = ERR_CORRUPTION;
        if (rc == ERR_SHORT) {
            if (c->partial_since == 0)
                c->partial_since = c->read_at;
            show_life(c);
            return;
        }
        if (rc != ERR_OK) {
            protocol_error(c, rc, pending);
            return;
        }
        if (must_wait_for_memory(c, &f)) {
            c->paused = true;
            list_push_back(&c->server->waiting_for_memory, &c->waiting_for_memory);
            return;
        }
        c->begin += size;
        c->partial_since = 0;
        if (c->state == NET_CONN_HELLO)
            net_hello_handle(c, &f);
        else
            handle_frame(c, &f);
    }
}

void net_conn_resume(struct net_conn *c, uint64_t now)
{
    list_remove(&c->ready);
    list_remove(&c->waiting_for_memory);
    c->now = now;
    c->in_resume = true;
    net_server_update_stranger(c);
    dispatch_pending(c);
    if (c->state >= NET_CONN_LINGER)
        c->begin = c->end; /* after the final error frame, input is ignored */
    c->in_resume = false;
    release_or_grow_input(c);
    if (c->state == NET_CONN_CLOSED)
        return;
    c->paused = c->state == NET_CONN_OPEN && (over_limit(c) || list_linked(&c->waiting_for_memory));
    if (c->paused && net_server_is_crowded(c->server))
        c->server->was_crowded = true;
    if (c->paused != c->reading_off) {
        c->reading_off = c->paused;
        if (c->paused)
            env_stream_pause(c->stream);
        else
            env_stream_resume(c->stream);
    }
}

void net_conn_resume_soon(struct net_conn *c)
{
    if (!c->paused || c->in_resume || c->state != NET_CONN_OPEN || list_linked(&c->ready) ||
        list_linked(&c->waiting_for_memory))
        return;
    if (c->store == 0 && (net_conn_counted(c) > c->server->limits.inflight_max / 2 ||
                          c->unsent + c->expected > backlog_max(c) / 2))
        return; /* hysteresis: a client resumes only when it is down to half of its limits */
    list_push_back(&c->server->ready, &c->ready);
    net_server_schedule(c->server);
}

/* Called when `len` bytes were read into the buffer from conn_room(). 0: the peer sends no more. */
static void conn_read(void *user, size_t len, err_t rc)
{
    struct net_conn *c = user;
    struct net_server *s = c->server;
    if (c->state == NET_CONN_CLOSED)
        return;
    if (len == 0) { /* the client has gone, so its running requests are cancelled */
        if (rc != ERR_CLOSED)
            logger_debug(s->log, "a connection broke", logger_u64("connection", c->id),
                         logger_text("error", err_name(rc)));
        c->peer_ended = true;
        /* if bytes are still unsent, written() in out.c closes the connection when they are sent */
        net_conn_linger(c);
        if (c->unsent == 0)
            net_conn_close(c);
        return;
    }
    if (c->no_memory) {
        close_out_of_memory(c);
        return;
    }
    s->stats.bytes_in += len;
    c->end += len;
    assert(c->in != NULL && c->end <= c->in->cap);
    c->read_at = c->last_traffic = env_now(s->env);
    /* keeps `conns` ordered by last input */
    list_remove(&c->link);
    list_push_back(&s->conns, &c->link);
    net_conn_resume(c, c->read_at);
}

/* ---- Closing ---- */

void net_conn_hello_ended(struct net_conn *c)
{
    c->server->before_hello_count -= list_linked(&c->before_hello);
    list_remove(&c->before_hello);
}

/* Subtracts a closing connection from the numbers of clients, of strangers, and of connections without a hello. */
static void uncount_client(struct net_conn *c)
{
    net_server_leave_place(c);
    net_server_remove_stranger(c);
    net_conn_hello_ended(c);
    c->server->clients -= c->store == 0;
}

void net_conn_linger(struct net_conn *c)
{
    if (c->state >= NET_CONN_LINGER)
        return;
    struct net_server *s = c->server;
    net_call_cancel_all(c);
    if (c->state >= NET_CONN_LINGER) /* a callback has closed the connection */
        return;
    net_out_flush(c);
    if (c->state >= NET_CONN_LINGER) /* closed, because too many bytes were unsent */
        return;
    uncount_client(c);
    /* A server that is stopping ignores NET_LINGERING_MAX, so that every client gets the error frame with the
     * reason. */
    if (s->lingering >= NET_LINGERING_MAX && !s->draining)
        net_server_evict_lingering(s);
    s->lingering++;
    c->ended = true;
    c->state = NET_CONN_LINGER;
    env_stream_end(c->stream);
    c->linger_until = env_now(s->env) + NET_LINGER_MS * ms;
    net_wheel_put(&s->wheel, &c->wheel, c->linger_until);
    if (c->reading_off) { /* resume reading, to notice when the peer ends its side */
        c->reading_off = false;
        env_stream_resume(c->stream);
    }
}

void net_conn_close(struct net_conn *c)
{
    if (c->state == NET_CONN_CLOSED)
        return;
    if (c->state == NET_CONN_LINGER)
        c->server->lingering--;
    else
        uncount_client(c);
    c->state = NET_CONN_CLOSED;
    list_remove(&c->wheel);
    list_remove(&c->ready);
    list_remove(&c->waiting_for_memory);
    net_out_drop(c);
    env_stream_close(c->stream);
    net_call_cancel_all(c);
}

void net_conn_free_if_done(struct net_conn *c)
{
    if (!c->stream_closed || c->inflight > 0 || c->in_resume)
        return;
    assert(c->unsent == 0 && c->out == NULL);
    net_server_remove_conn(c);
}

static void conn_closed(void *user)
{
    struct net_conn *c = user;
    struct net_server *s = c->server;
    if (c->state != NET_CONN_CLOSED)
        net_conn_close(c);
    drop_input(c); /* not earlier, because the stream could still write into the slab */
    c->stream_closed = true;
    if (s->on_disconnect != NULL)
        s->on_disconnect(s->on_disconnect_user, c->id);
    net_conn_free_if_done(c);
}

/* Returns how long an open connection may be without traffic. */
static uint32_t idle_limit_ms(const struct net_conn *c)
{
    const struct net_limits *l = &c->server->limits;
    return c->stranger ? l->hello_ms : c->session.method != 0 ? c->session.idle_ms : l->idle_ms;
}

/* Ends the connection of a session if its caller has lost the right to it. */
static void check_session(struct net_conn *c)
{
    struct net_server *s = c->server;
    char why[NET_WHY_MAX];
    /* The server notices a revoked certificate only when it reads, and it does not read from a paused connection. A
     * client could use this to keep its request running: it causes a pause, by sending further requests or by not
     * reading responses. Such a client is disconnected. */
    if (c->paused && c->inflight > 0 && (c->inflight > 1 || env_stream_backlog(c->stream) > 0)) {
        net_hello_refuse(c, ERR_RESOURCE_EXHAUSTED,
                         "too many requests or unread responses for a session: wait for each "
                         "response");
        return;
    }
    err_t rc =
        s->authorize(s->authorize_user, &c->caller, c->session.method, BYTES(""), why, sizeof why);
    if (rc != ERR_OK) /* UNAVAILABLE tells the client that no unanswered request was done */
        net_hello_refuse(c, c->inflight == 0 ? ERR_UNAVAILABLE : ERR_PERMISSION_DENIED, why);
}

uint64_t net_conn_check_timeouts(struct net_conn *c, uint64_t now)
{
    bool checks_session =
        c->state == NET_CONN_OPEN && c->session.method != 0 && c->server->authorize != NULL;
    if (checks_session) {
        check_session(c);
        if (c->state != NET_CONN_OPEN)
            return 0;
    }
    const struct net_limits *l = &c->server->limits;
    struct net_stats *stats = &c->server->stats;
    uint64_t due = UINT64_MAX;
    uint64_t *closed_count = &stats->idle_closed; /* the counter for the reason of `due` */
    if (c->state == NET_CONN_LINGER)
        due = c->linger_until;
    else if (c->state == NET_CONN_HELLO)
        /* one deadline for the whole hello: single bytes do not extend it */
        due = c->opened + l->hello_ms * ms;
    else if (c->inflight == 0 || c->unsent > 0)
        /* there is no timeout while the client only waits for the responses to running requests */
        due = c->last_traffic + idle_limit_ms(c) * ms;
    if (c->partial_since != 0 && !c->paused)
        due = u64_min(due, c->partial_since + l->idle_ms * ms);
    if (c->slow_since != 0 && c->slow_since + l->slow_ms * ms < due) {
        due = c->slow_since + l->slow_ms * ms;
        closed_count = &stats->slow_closed;
    }
    if (due > now)
        return checks_session ? u64_min(due, now + NET_SESSION_CHECK_MS * ms) : due;
    if (c->state != NET_CONN_LINGER)
        ++*closed_count;
    /* Only an idle peer gets an error frame with the reason. A slow peer would not read the frame anyway. */
    if (c->state == NET_CONN_OPEN && c->inflight == 0 && closed_count == &stats->idle_closed)
        close_with_reason(
            c, "this connection was idle for too long; unanswered requests were not executed");
    else
        net_conn_close(c);
    return 0;
}

struct net_conn *net_conn_new(struct net_server *s, struct env_stream *stream)
{
    static const struct env_stream_ops ops = { conn_room, conn_read, conn_closed };
    struct net_conn *c = calloc(1, sizeof *c);
    if (c == NULL) {
        env_stream_close(stream);
        return NULL;
    }
    c->server = s;
    c->stream = stream;
    c->id = ++s->next_id;
    c->last_traffic = c->opened = env_now(s->env);
    list_init(&c->among_strangers);
    list_init(&c->wheel);
    list_init(&c->dirty);
    list_init(&c->ready);
    list_init(&c->waiting_for_memory);
    list_init(&c->calls);
    list_push_back(&s->conns, &c->link);
    list_push_back(&s->before_hello, &c->before_hello);
    s->before_hello_count++;
    s->clients++;
    net_wheel_put(&s->wheel, &c->wheel, c->last_traffic + s->limits.hello_ms * ms);
    env_stream_start(stream, &ops, c);
    return c;
}
