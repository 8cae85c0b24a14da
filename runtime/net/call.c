/* One request, from its frame to its response.
 *
 *   dispatch -> handler ........ net_call_reply | net_call_fail -> the call is freed
 *            '-> refused here: unknown method, no permission, deadline passed, too many requests or bytes, draining
 *
 * 1. The handler answers each call once, even if the connection is closed: then the response is dropped.
 * 2. The body stays valid until the call is answered, because the call has a reference to its slab. */
#include "net_int.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "net/status.h"
#include "net/trace.h"

/* Returns what follows the trace id of a request (zone.h). */
static struct bytes forwarded_zone(const struct net_frame *f)
{
    return f->raw.len > NET_TRACE_BYTES
               ? bytes_from(f->raw.data + NET_TRACE_BYTES, f->raw.len - NET_TRACE_BYTES)
               : (struct bytes){ 0 };
}

/* Returns true if the body is followed by nothing, by a trace id, or, from a store, by a trace id and a zone. */
static bool has_valid_raw(const struct net_conn *c, const struct net_frame *f)
{
    return f->raw.len == 0 || f->raw.len == NET_TRACE_BYTES ||
           (c->store != 0 && f->raw.len > NET_TRACE_BYTES && net_zone_is_valid(forwarded_zone(f)));
}

enum {
    IDLE_CALLS_MAX = 1024, /* freed calls that are kept for later requests */
    MEAN_OF = 16,          /* a new response has the weight 1/16 in the moving average of sizes */
};

static struct net_call *call_new(struct net_server *s)
{
    struct list *node = list_pop_front(&s->idle_calls);
    if (node == NULL)
        return malloc(sizeof(struct net_call));
    s->idle_call_count--;
    return container_of(node, struct net_call, link);
}

static void call_free(struct net_server *s, struct net_call *call)
{
    if (s->idle_call_count >= IDLE_CALLS_MAX) {
        free(call);
        return;
    }
    s->idle_call_count++;
    /* LIFO: call_new() reuses the most recently freed call first */
    list_push_front(&s->idle_calls, &call->link);
}

/* Sends a response. Takes ownership of `body`. */
static void respond(struct net_conn *c, uint16_t method, uint64_t id, struct buf *body)
{
    /* A response that does not fit into a frame is replaced by an error. */
    if (body->len > net_conn_frame_max(c) - NET_FRAME_HEADER) {
        logger_error(c->server->log, "a response is too large", logger_u64("method", method),
                     logger_u64("bytes", body->len),
                     logger_u64("frame_max", net_conn_frame_max(c)));
        buf_clear(body); /* keeps the large buffer, so the append below cannot fail */
        err_t rc = net_status_append(body, ERR_TOO_LARGE,
                                     "the response is larger than a frame; ask for less",
                                     /* backoff_ms */ 0);
        assert(rc == ERR_OK);
    }
    struct net_frame f = { .kind = NET_FRAME_RESPONSE, .method = method, .request_id = id };
    net_out_frame_owned(c, &f, body);
    c->server->stats.replies++;
}

/* Sends a response with only a Status. `backoff_ms`: how long the client should wait before it tries again. */
static void respond_status(struct net_conn *c, uint16_t method, uint64_t id, err_t rc,
                           const char *message, uint32_t backoff_ms)
{
    struct buf body = { 0 };
    if (net_status_append(&body, rc, message, backoff_ms) != ERR_OK) {
        buf_free(&body);
        /* There is no memory for the error text. An empty response would mean OK, so close the connection instead. */
        net_conn_close(c);
        return;
    }
    respond(c, method, id, &body);
}

uint32_t net_call_expected_size(const struct net_server *s, const struct net_handler *h)
{
    if (h == NULL || h == &net_relay_handler)
        return 0;
    const struct net_response_sizes *sizes = &s->response_sizes[h - s->handlers];
    return sizes->max != 0 ? sizes->max : sizes->mean;
}

/* True if a request must be refused, because it would exceed a limit for memory. Internal requests, such as heartbeats,
 * are never refused.
 *
 * A store's request is also refused if there is no memory for its response, except a forwarded part of a client's
 * request (net_handler.fans_out). A client's request waits for that memory instead (conn.c). Otherwise one client that
 * does not read its responses would cause errors for other clients. */
static bool exceeds_memory_limit(const struct net_conn *c, const struct net_frame *f,
                                 const struct net_handler *h)
{
    const struct net_server *s = c->server;
    uint64_t response = net_call_expected_size(s, h);
    uint64_t others = c->unsent + c->expected; /* bytes of this connection's other responses */
    if (h->internal)
        return false;
    return s->stats.inflight_bytes + f->body.len > s->limits.inflight_bytes_max ||
           (c->store != 0 && !h->fans_out &&
            (!net_server_has_room(s, response) ||
             (others > 0 && others + response > s->limits.backlog_max)));
}

/* Returns the peer's address and credentials. They are read from the stream once, and kept in the connection. */
static const struct env_peer *peer_of(struct net_conn *c)
{
    if (!c->have_peer && !c->stream_closed) {
        env_stream_peer(c->stream, &c->peer);
        c->have_peer = true;
    }
    return &c->peer;
}

struct net_caller *net_call_caller(struct net_conn *c)
{
    if (c->caller.peer == NULL) {
        c->caller.peer = peer_of(c);
        c->caller.response_max = net_conn_frame_max(c) - NET_FRAME_HEADER;
    }
    return &c->caller;
}

/* Refuses a request because the login of its connection is no longer valid. If no other request is running, ends the
 * connection with UNAVAILABLE, so that the client library logs in again. Otherwise the request gets SERVER_IS_BUSY, and
 * the client sends it again later. */
static void refuse_old_login(struct net_conn *c, const struct net_frame *f, const char *why)
{
    if (c->inflight == 0)
        net_hello_refuse(c, ERR_UNAVAILABLE, why);
    else
        respond_status(c, f->method, f->request_id, ERR_SERVER_IS_BUSY, why, NET_BUSY_BACKOFF_MS);
}

/* Refuses a request if config.authorize does not allow it. Returns true if it was refused. */
static bool refuse_unauthorized(struct net_conn *c, const struct net_frame *f,
                                struct net_caller *caller)
{
    struct net_server *s = c->server;
    char why[NET_WHY_MAX];
    err_t rc = s->authorize(s->authorize_user, caller, f->method, f->body, why, sizeof why);
    if (rc == ERR_OK)
        return false;
    s->stats.denied += rc == ERR_PERMISSION_DENIED;
    if (c->caller.login_ended)
        refuse_old_login(c, f, why);
    else
        respond_status(c, f->method, f->request_id, rc, why,
                       rc == ERR_SERVER_IS_BUSY ? NET_BUSY_BACKOFF_MS : 0);
    return true;
}

/* Refuses a request that must not reach its handler. Returns true if it was refused. */
static bool refuse_early(struct net_conn *c, const struct net_frame *f, const struct net_handler *h,
                         struct net_caller *caller, uint64_t deadline)
{
    struct net_server *s = c->server;
    char text[160];
    if (h == NULL) {
        snprintf(text, sizeof text, "method 0x%04x is not known to %.*s", (unsigned)f->method,
                 (int)(s->identity.len > 64 ? 64 : s->identity.len),
                 (const char *)s->identity.data);
        respond_status(c, f->method, f->request_id, ERR_UNIMPLEMENTED, text, /* backoff_ms */ 0);
    } else if (h->internal && c->store == 0) {
        snprintf(text, sizeof text, "%s is for stores of this cluster", h->name);
        respond_status(c, f->method, f->request_id, ERR_PERMISSION_DENIED, text, 0);
    } else if (c->stranger && peer_of(c)->is_stranger && !h->for_strangers) {
        respond_status(c, f->method, f->request_id, ERR_PERMISSION_DENIED,
                       "no client certificate was presented: log in with a password (flotilla "
                       "--user NAME), or get a certificate (flotilla cert user)",
                       0);
    } else if (net_conn_counted(c) >= pool_with_reserve(s->limits.inflight_max) && !h->internal) {
        /* Only a store's request gets here: a client is no longer read. The sender decides who gets the reserve. */
        respond_status(c, f->method, f->request_id, ERR_SERVER_IS_BUSY,
                       "too many requests of this store are unanswered; nothing was done",
                       NET_BUSY_BACKOFF_MS);
    } else if (!has_valid_raw(c, f)) {
        snprintf(text, sizeof text, "only a trace id of %d bytes may follow the body",
                 NET_TRACE_BYTES);
        respond_status(c, f->method, f->request_id, ERR_INVALID_ARGUMENT, text, /* backoff_ms */ 0);
    } else if (s->draining) {
        respond_status(c, f->method, f->request_id, ERR_UNAVAILABLE,
                       "the node is stopping; nothing was done", 0);
    } else if (deadline <= c->now) {
        respond_status(c, f->method, f->request_id, ERR_DEADLINE_EXCEEDED,
                       "the deadline passed before the request was processed; nothing was done", 0);
    } else if (exceeds_memory_limit(c, f, h)) {
        respond_status(
            c, f->method, f->request_id, ERR_SERVER_IS_BUSY,
            "too many bytes are in flight on this node; nothing was done, try again later",
            NET_BUSY_BACKOFF_MS);
    } else {
        /* the rights for a relayed request are checked where it is done */
        return s->authorize != NULL && f->method != NET_RELAY && refuse_unauthorized(c, f, caller);
    }
    return true;
}

/* Overwrites the body of a request, because it has a password or a token. `slab` is where the body is stored. */
static void wipe(struct slab *slab, struct bytes body)
{
    /* `body.data` is const, so the address is computed from the slab */
    if (body.len > 0)
        explicit_bzero(slab->data + (body.data - slab->data), body.len);
}

void net_call_dispatch(struct net_conn *c, const struct net_frame *f)
{
    if (f->method == NET_RELAY && c->store != 0)
        net_relay_dispatch(c, f);
    else
        net_call_start(c, f, net_server_handler(c->server, f->method), /* origin */ NULL);
}

void net_call_start(struct net_conn *c, const struct net_frame *f, const struct net_handler *h,
                    struct net_origin *origin)
{
    struct net_server *s = c->server;
    s->stats.requests++;
    struct net_caller *caller = origin != NULL ? &origin->caller : net_call_caller(c);
    uint64_t deadline =
        f->deadline_ms == 0 ? UINT64_MAX : c->read_at + (uint64_t)f->deadline_ms * 1000000u;
    bool refused = refuse_early(c, f, h, caller, deadline);
    struct net_call *call = refused ? NULL : call_new(s);
    if (call == NULL) {
        if (!refused)
            respond_status(c, f->method, f->request_id, ERR_NOMEM, "no memory; nothing was done",
                           0);
        if (h != NULL && h->secret && c->in != NULL)
            wipe(c->in, f->body);
        free(origin);
        return;
    }
    /* Another store forwards a part of its client's request. No memory is reserved for the response to such a part: see
     * net_handler.fans_out. */
    bool is_forwarded_part = c->store != 0 && h->fans_out;
    struct bytes zone = forwarded_zone(f);
    struct bytes own_zone =
        c->store == 0 ? net_zone_name(c->zone != NULL ? c->zone : &s->zone) : (struct bytes){ 0 };
    struct net_request request = { .method = f->method,
                                   .caller = caller,
                                   .body = f->body,
                                   .trace = bytes_from(call->raw, f->raw.len - zone.len),
                                   .zone = zone.len > 0
                                               ? bytes_from(call->raw + NET_TRACE_BYTES, zone.len)
                                               : own_zone,
                                   .deadline = deadline };
    struct net_response_sizes *sizes =
        h == &net_relay_handler ? &s->relayed_sizes : &s->response_sizes[h - s->handlers];
    *call = (struct net_call){ .conn = c,
                               .slab = slab_ref(c->in),
                               .request = request,
                               .id = f->request_id,
                               .origin = origin,
                               .mean = &sizes->mean,
                               .expected = is_forwarded_part ? 0 : net_call_expected_size(s, h),
                               .secret = h->secret,
                               .is_poll = f->method == NET_WATCH };
    assert(f->raw.len <= sizeof call->raw);
    if (f->raw.len > 0)
        memcpy(call->raw, f->raw.data, f->raw.len);
    list_push_back(&c->calls, &call->link);
    c->inflight++;
    c->polls += call->is_poll;
    s->stats.inflight++;
    s->stats.inflight_bytes += f->body.len;
    c->expected += call->expected;
    s->expected += call->expected;
    (f->method == NET_RELAY ? net_relay_handler.handle : h->handle)(h->user, call);
}

void net_call_refuse_skipped(struct net_conn *c)
{
    c->server->stats.requests++;
    respond_status(c, c->skip.method, c->skip.request_id, ERR_SERVER_IS_BUSY,
                   "too many large requests are arriving at this node; nothing was done, try again "
                   "later",
                   NET_BUSY_BACKOFF_MS);
}

/* Frees an answered call. Its connection may then handle further requests. A closed connection without other calls is
 * freed. */
static void end_call(struct net_call *call)
{
    struct net_conn *c = call->conn;
    struct net_server *s = c->server;
    assert(c->inflight > 0);
    list_remove(&call->link);
    if (call->secret)
        wipe(call->slab, call->request.body);
    slab_unref(call->slab);
    free(call->origin);
    s->stats.inflight_bytes -= call->request.body.len;
    s->stats.inflight--;
    s->held -= call->held;
    s->expected -= call->expected;
    c->expected -= call->expected;
    c->inflight--;
    c->polls -= call->is_poll;
    assert(c->polls <= c->inflight);
    call_free(s, call);
    net_server_memory_freed(s);
    if (s->draining)
        net_server_schedule(s);
    if (c->state == NET_CONN_CLOSED)
        net_conn_free_if_done(c);
    else
        net_conn_resume_soon(c);
}

/* Copies a small body out of the slab in which it has arrived, so that this slab can be freed. */
static void move_to_small_slab(struct net_call *call)
{
    size_t size = call->request.body.len;
    struct slab *small = call->slab->cap >= NET_READ_SLAB && size <= NET_READ_SLAB / 4
                             ? slab_get(call->conn->server->slabs, size)
                             : NULL;
    if (small == NULL)
        return;
    if (size > 0)
        call->request.body.data = memcpy(small->data, call->request.body.data, size);
    slab_unref(call->slab);
    call->slab = small;
}

static void expect_at_most(struct net_call *call, size_t size)
{
    struct net_conn *c = call->conn;
    if (call->expected <= size)
        return;
    c->server->held -= call->held;
    call->held = 0;
    c->server->expected -= call->expected - size;
    c->expected -= call->expected - size;
    call->expected = size;
    net_server_memory_freed(c->server);
    if (c->state != NET_CONN_CLOSED)
        net_conn_resume_soon(c);
}

void net_call_expect_mean(struct net_call *call)
{
    expect_at_most(call, *call->mean);
}

void net_call_park(struct net_call *call)
{
    move_to_small_slab(call);
    expect_at_most(call, 0);
}

bool net_call_try_park(struct net_call *call, uint64_t held)
{
    enum { OF_STORE_MAX = 512 }; /* half of the calls that a store sends at a time (peers.c) */
    const struct net_conn *c = call->conn;
    uint32_t half = c->server->limits.inflight_max / 2;
    uint32_t used = call->is_poll ? c->inflight : net_conn_counted(c);
    net_call_park(call);
    return c->store == 0
               ? used <= half
               : pool_allows(held, c->inflight, half < OF_STORE_MAX ? half : OF_STORE_MAX);
}

bool net_call_has_poll_place(const struct net_call *call)
{
    return call->is_poll && call->conn->polls <= call->conn->poll_places;
}

/* Updates the method's mean response size, a moving average. */
static void update_mean_size(struct net_call *call, size_t len)
{
    int64_t mean = *call->mean;
    *call->mean = (uint32_t)(mean + ((int64_t)len - mean) / MEAN_OF);
}

/* Only bytes that are in memory count here. If reservations did, two stores whose clients wait for each other's
 * responses would refuse these for ever. A client's own unsent bytes count twice, so that it leaves room for others. */
static bool has_room_to_hold(const struct net_call *call, size_t bytes)
{
    const struct net_conn *c = call->conn;
    const struct net_server *s = c->server;
    uint64_t responses = s->unsent + s->held - call->held;
    uint64_t used = net_server_used(s) - s->expected + s->held - call->held;
    return bytes <= call->expected || bytes <= NET_ANSWER_SMALL || responses == 0 ||
           used + (c->store == 0 ? c->unsent : 0) + bytes <= s->limits.inflight_bytes_max;
}

bool net_call_hold(struct net_call *call, size_t bytes)
{
    struct net_conn *c = call->conn;
    struct net_server *s = c->server;
    if (!has_room_to_hold(call, bytes)) {
        update_mean_size(call, bytes); /* so the next attempt waits for room */
        s->refusing_until = env_now(s->env) + NET_STUCK_MS * UINT64_C(1000000);
        return false;
    }
    size_t more = bytes > call->expected ? bytes - call->expected : 0;
    call->expected += more;
    c->expected += more;
    s->expected += more;
    s->held = s->held - call->held + bytes;
    call->held = bytes;
    return true;
}

void net_call_reply(struct net_call *call, struct buf *body)
{
    update_mean_size(call, body->len);
    if (call->conn->state == NET_CONN_OPEN)
        respond(call->conn, call->request.method, call->id, body);
    else
        buf_free(body);
    end_call(call);
}

void net_call_reply_bytes(struct net_call *call, struct bytes body)
{
    struct net_conn *c = call->conn;
    if (c->state == NET_CONN_OPEN && body.len <= NET_REPLY_COPY_MAX) {
        update_mean_size(call, body.len);
        net_out_frame(c, &(struct net_frame){ .kind = NET_FRAME_RESPONSE,
                                              .method = call->request.method,
                                              .request_id = call->id,
                                              .body = body });
        c->server->stats.replies++;
        end_call(call);
        return;
    }
    struct buf copy = { 0 };
    if (c->state == NET_CONN_OPEN && buf_append(&copy, body) != ERR_OK)
        net_conn_close(c);
    net_call_reply(call, &copy);
}

void net_call_fail(struct net_call *call, err_t rc, const char *message)
{
    assert(rc != ERR_OK);
    if (call->conn->state == NET_CONN_OPEN)
        respond_status(call->conn, call->request.method, call->id, rc, message, /* backoff_ms */ 0);
    end_call(call);
}

void net_call_cancel(struct net_call *call)
{
    if (call->cancelled)
        return;
    call->cancelled = true;
    if (call->on_cancel != NULL)
        call->on_cancel(call->on_cancel_user);
}

void net_call_cancel_all(struct net_conn *c)
{
    struct list rest; /* a cancel callback may answer any call, which removes it from its list */
    list_init(&rest);
    list_splice(&rest, &c->calls);
    while (!list_empty(&rest)) {
        struct list *link = list_pop_front(&rest);
        list_push_back(&c->calls, link);
        net_call_cancel(container_of(link, struct net_call, link));
    }
}

const struct net_request *net_call_request(const struct net_call *call)
{
    return &call->request;
}

const struct net_server *net_call_server(const struct net_call *call)
{
    return call->conn->server;
}

uint64_t net_call_connection(const struct net_call *call)
{
    return call->conn->id;
}

err_t net_call_log_in(struct net_call *call, const char *name, uint64_t login)
{
    struct net_conn *c = call->conn;
    if (c->inflight > 1 || c->session.method != 0) /* the login request itself is in flight */
        return ERR_FAILED_PRECONDITION;
    if (!net_server_take_place(c, name))
        return ERR_UNAVAILABLE;
    struct env_peer *peer = &c->peer;
    (void)peer_of(c); /* fill c->peer first, or a later peer_of() would overwrite the name */
    snprintf(peer->name, sizeof peer->name, "%s", name);
    peer->has_certificate = true; /* a login is treated like a certificate with this name */
    peer->is_node = peer->is_gateway = peer->is_stranger = false;
    c->stranger = false;
    net_server_remove_stranger(c);
    c->caller = (struct net_caller){ .peer = peer,
                                     .follows_redirects = c->caller.follows_redirects,
                                     .response_max = c->caller.response_max,
                                     .login = login };
    return ERR_OK;
}

void net_call_begin_session(struct net_call *call, uint32_t idle_ms)
{
    struct net_conn *c = call->conn;
    c->session.method = call->request.method;
    c->session.idle_ms = idle_ms;
    /* From the next tick on, net_conn_check_timeouts() regularly checks that the caller is still authorized. */
    if (c->state == NET_CONN_OPEN)
        net_wheel_put(&c->server->wheel, &c->wheel, env_now(c->server->env));
}

void net_call_on_cancel(struct net_call *call, void (*cancelled)(void *user), void *user)
{
    call->on_cancel = cancelled;
    call->on_cancel_user = user;
    if (call->cancelled && cancelled != NULL)
        cancelled(user);
}
