/* One connection to another store: connecting, hello, frames in both directions, liveness.
 *
 *   connect --> hello request ... hello response: the intended store? --> READY --> frames
 *                                                 '-- no: closed, and the reason is logged
 *
 * 1. Queued frames are sent in order, and those of a turn are a single write. The stream holds at most PEERS_WINDOW
 *    bytes that the kernel has not accepted, or a single larger frame. All other frames wait in the queue, so it is
 *    certain that they were not sent. Requests for which the link has no room step aside for the others.
 * 2. Pushes have no response, so a store may be alive and send nothing. After some time without input, the store gets a
 *    ping. After silent_ms without input, the connection is closed. Pings also measure the round trip: the id of a
 *    ping is the time at which it was sent. For that, a busy connection gets one too, in every other check.
 * 3. peers_conn_detach() closes a connection at once: writes that the kernel has not accepted are given up, and later
 *    input is ignored. */
#include "peers_int.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/pb.h"
#include "fields/adminpb.h"
#include "net/status.h"

/* SHOWN_MAX: size of the buffer for an error text from the other store; a longer text is cut off */
enum { PROTOCOL = 1, SHOWN_MAX = 120 };

static const uint64_t ms = 1000000;

static void conn_free(struct peers_conn *c)
{
    struct net_peers *p = c->peers;
    assert(list_empty(&c->being_written) && c->store == NULL);
    buf_free(&c->in);
    free(c);
    p->conns--;
    net_peers_free_if_done(p);
}

/* Closes the connection. `why` is the reason for the log and for the store's status. */
static void fail(struct peers_conn *c, const char *why)
{
    snprintf(c->store->why, sizeof c->store->why, "%s", why);
    net_peers_disconnected(c->store, ERR_UNDETERMINED);
}

/* For a stream that has ended with ERR_PERMISSION_DENIED: returns why its TLS handshake has failed. */
static const char *tls_refusal(const struct net_peers *p)
{
    const char *why = p->tls_refusal != NULL ? p->tls_refusal(p->user) : "";
    return why[0] != '\0' ? why
                          : "the TLS handshake has failed; check the tls options of both nodes";
}

/* ---- Sending ---- */

/* Called when the kernel has accepted a frame, or the write has failed. Frees the frame, and writes the next ones. */
static void written(struct env_write *write, err_t rc)
{
    struct net_peers_frame *f = container_of(write, struct net_peers_frame, write);
    struct peers_conn *c = f->conn;
    struct net_peers_store *s = c->store;
    list_remove(&f->link);
    c->given_bytes -= NET_FRAME_HEADER + f->body.len;
    /* A call without a frame is treated as possibly received by the other store (may_have_been_sent() in peers.c). If
     * the write has failed, fail() below ends the call. */
    if (f->call != NULL)
        f->call->frame = NULL;
    if (s != NULL) {
        net_peers_frame_uncount(s, f);
        if (rc == ERR_OK)
            net_peers_count_sent(s, f);
    }
    net_peers_frame_free(c->peers, f);
    if (s != NULL && rc != ERR_OK)
        fail(c, "the connection broke while writing");
    else if (s != NULL && s->state == NET_PEER_READY)
        peers_conn_write_queue(c);
}

/* Passes a frame to the stream. The frame stays in c->being_written until written() is called. */
static void write_frame(struct peers_conn *c, struct net_peers_frame *f)
{
    /* The other store gets the time until the call's deadline, rounded up. It is at least 1, because 0 means no
     * deadline. */
    uint32_t left_ms = 0;
    if (f->call != NULL && f->call->deadline != UINT64_MAX) {
        uint64_t now = env_now(c->peers->env), due = f->call->deadline;
        uint64_t left = due > now ? (due - now + ms - 1) / ms : 1;
        left_ms = left > UINT32_MAX ? UINT32_MAX : (uint32_t)left;
    }
    struct bytes raw = { 0 };
    if ((f->has_trace || f->zone_len > 0) &&
        NET_FRAME_HEADER + f->body.len + NET_TRACE_BYTES + f->zone_len <= c->frame_max)
        raw = bytes_from(f->raw, NET_TRACE_BYTES + f->zone_len);
    net_frame_encode(&(struct net_frame){ .kind = f->kind,
                                          .method = f->method,
                                          .deadline_ms = left_ms,
                                          .request_id = f->id,
                                          .body = buf_bytes(&f->body),
                                          .raw = raw },
                     f->header);
    struct bytes iov[] = { bytes_from(f->header, sizeof f->header), buf_bytes(&f->body), raw };
    f->conn = c;
    f->write.done = written;
    list_push_back(&c->being_written, &f->link);
    c->given_bytes += sizeof f->header + f->body.len;
    c->load.written += f->body.len;
    env_stream_write(c->stream, iov, raw.len > 0 ? 3 : 2, &f->write);
}

/* Returns the frame whose turn it is; NULL: none. */
static struct net_peers_frame *next_frame(struct peers_conn *c)
{
    struct net_peers_store *s = c->store;
    bool takes_call = peers_load_takes_call(c);
    if (takes_call && !list_empty(&s->held))
        return container_of(s->held.next, struct net_peers_frame, link);
    while (!list_empty(&s->queue)) {
        struct net_peers_frame *f = container_of(s->queue.next, struct net_peers_frame, link);
        if (takes_call || f->call == NULL || f->call->urgent)
            return f;
        list_push_back(&s->held, list_pop_front(&s->queue));
    }
    return NULL;
}

void peers_conn_write_queue(struct peers_conn *c)
{
    struct net_peers_store *s = c->store;
    /* Before READY, the hello response has not confirmed who the peer is, so frames could reach the wrong node. */
    assert(s->state == NET_PEER_READY);
    for (struct net_peers_frame *f; (f = next_frame(c)) != NULL;) {
        if (c->given_bytes > 0 && c->given_bytes + f->body.len > PEERS_WINDOW)
            return;
        if (NET_FRAME_HEADER + f->body.len > c->frame_max) {
            net_peers_refuse_too_large(s, f);
            continue;
        }
        list_remove(&f->link);
        if (f->kind == NET_FRAME_PUSH)
            s->queued_bytes -= f->body.len;
        else
            c->load.calls += f->body.len;
        write_frame(c, f);
        peers_load_ask(c);
    }
}

void peers_conn_write_first(struct peers_conn *c, struct net_peers_frame *f)
{
    write_frame(c, f);
}

static void send_hello(struct peers_conn *c)
{
    struct net_peers *p = c->peers;
    struct net_peers_frame *f = net_peers_frame_new(p, NET_FRAME_REQUEST, NET_HELLO, /* id */ 0);
    pb_append_u64(&f->body, PB_HELLO_REQUEST_PROTOCOL_MIN, PROTOCOL);
    pb_append_u64(&f->body, PB_HELLO_REQUEST_PROTOCOL_MAX, PROTOCOL);
    pb_append_bytes(&f->body, PB_HELLO_REQUEST_CLUSTER_ID, buf_bytes(&p->cluster_id));
    pb_append_bytes(&f->body, PB_HELLO_REQUEST_IDENTITY, buf_bytes(&p->identity));
    pb_append_u64(&f->body, PB_HELLO_REQUEST_FEATURES,
                  NET_FEATURE_USERS | (c->store->is_express ? NET_FEATURE_EXPRESS : 0));
    pb_append_u64(&f->body, PB_HELLO_REQUEST_NODE_ID, p->node_id);
    pb_append_fixed64(&f->body, PB_HELLO_REQUEST_INCARNATION, p->incarnation);
    pb_append_bytes(&f->body, PB_HELLO_REQUEST_BOOTS, buf_bytes(&p->starts));
    pb_append_bytes(&f->body, PB_HELLO_REQUEST_ADDRESS, buf_bytes(&p->address));
    struct buf directories = { 0 };
    if (p->put_directories != NULL)
        p->put_directories(p->user, &directories);
    pb_append_bytes(&f->body, PB_HELLO_REQUEST_DIRECTORIES, buf_bytes(&directories));
    buf_free(&directories);
    pb_append_u64(&f->body, PB_HELLO_REQUEST_VERSION, p->version);
    write_frame(c, f);
}

/* ---- Round trips ---- */

static void send_ping(struct peers_conn *c)
{
    c->last_ping = env_now(c->peers->env);
    peers_conn_write_first(
        c, net_peers_frame_new(c->peers, NET_FRAME_PING, /* method */ 0, /* id */ c->last_ping));
}

/* Records the round trip of a frame that was sent at `sent_at`, and is answered now. */
static void record_round_trip(struct peers_conn *c, uint64_t sent_at)
{
    uint64_t *kept = c->store->round_trips, now = env_now(c->peers->env);
    if (sent_at == 0 || sent_at > c->last_ping) /* not the answer to a ping */
        return;
    memmove(kept + 1, kept, (PEERS_ROUND_TRIPS - 1) * sizeof *kept);
    kept[0] = now > sent_at ? now - sent_at : 1;
}

/* ---- Hello ---- */

/* The fields of a HelloResponse (proto/adminpb.proto). */
struct hello {
    struct net_status status;
    bool has_status;
    uint64_t protocol, node_id, frame_max, idle_ms, version;
    struct bytes cluster_id, identity;
};

static bool hello_read(struct bytes in, struct hello *h)
{
    struct pb_field f;
    *h = (struct hello){ 0 };
    while (pb_next(&in, &f)) {
        if (f.number == PB_HELLO_RESPONSE_STATUS && f.type == PB_BYTES) {
            if (h->has_status || net_status_read(f.bytes, &h->status) != ERR_OK)
                return false;
            h->has_status = true;
        } else if (f.number == PB_HELLO_RESPONSE_CLUSTER_ID && f.type == PB_BYTES) {
            h->cluster_id = f.bytes;
        } else if (f.number == PB_HELLO_RESPONSE_IDENTITY && f.type == PB_BYTES) {
            h->identity = f.bytes;
        } else if (f.type == PB_VARINT) {
            uint64_t *to = f.number == PB_HELLO_RESPONSE_PROTOCOL    ? &h->protocol
                           : f.number == PB_HELLO_RESPONSE_NODE_ID   ? &h->node_id
                           : f.number == PB_HELLO_RESPONSE_FRAME_MAX ? &h->frame_max
                           : f.number == PB_HELLO_RESPONSE_IDLE_MS   ? &h->idle_ms
                           : f.number == PB_HELLO_RESPONSE_VERSION   ? &h->version
                                                                     : NULL;
            if (to != NULL)
                *to = f.value;
        }
    }
    return in.len == 0 && h->has_status;
}

/* Makes text from the other store printable, and shortens it. */
static const char *printable(struct bytes text, char out[SHOWN_MAX])
{
    size_t n = text.len < SHOWN_MAX - 1 ? text.len : SHOWN_MAX - 1;
    for (size_t i = 0; i < n; i++)
        out[i] = text.data[i] >= 0x20 && text.data[i] != 0x7f ? (char)text.data[i] : '.';
    out[n] = '\0';
    return out;
}

/* Returns true if the intended store has answered the hello, and accepts this node. Otherwise s->why gets the reason,
 * and the caller must close the connection without sending anything else. */
static bool is_intended_store(struct peers_conn *c, const struct hello *h)
{
    struct net_peers_store *s = c->store;
    struct net_peers *p = c->peers;
    char text[SHOWN_MAX];
    bool same_cluster = bytes_equal(h->cluster_id, buf_bytes(&p->cluster_id));
    struct env_peer peer = { 0 };
    env_stream_peer(c->stream, &peer);
    /* Checked before the status: a refusal reported to p->refused can stop this node, and a gateway must not be able to
     * cause that. */
    if (peer.is_gateway) {
        snprintf(s->why, sizeof s->why, "it shows the certificate of a gateway, not of a store");
        return false;
    }
    bool is_it = same_cluster && h->node_id == s->id;
    s->has_refused = is_it && h->status.code != ERR_OK && h->status.code != ERR_UNAVAILABLE;
    struct err e = { 0 };
    if (is_it && p->check_program != NULL &&
        p->check_program(p->user, s->id, h->version, h->identity, &e) != ERR_OK) {
        s->has_refused = true;
        snprintf(s->why, sizeof s->why, "%s", e.msg);
        return false;
    }
    if (h->status.code != ERR_OK) {
        snprintf(s->why, sizeof s->why, "it refuses us: %s", printable(h->status.message, text));
        if (p->refused != NULL && is_it)
            p->refused(p->user, s->id, h->status.code, h->status.message);
        return false;
    }
    if (!same_cluster) {
        snprintf(s->why, sizeof s->why, "a node of another cluster answers there");
        return false;
    }
    if (h->node_id != s->id) {
        snprintf(s->why, sizeof s->why,
                 "store %llu answers there, not store %llu: a foreign node, or one that was wiped "
                 "and joined anew",
                 (unsigned long long)h->node_id, (unsigned long long)s->id);
        return false;
    }
    if (h->protocol != PROTOCOL) {
        snprintf(s->why, sizeof s->why, "it speaks protocol %llu", (unsigned long long)h->protocol);
        return false;
    }
    return true;
}

/* Handles the response to hello: the connection becomes READY, or is closed. */
static void handle_hello(struct peers_conn *c, const struct net_frame *f)
{
    struct net_peers_store *s = c->store;
    struct net_peers *p = c->peers;
    struct hello h;
    if (f->kind != NET_FRAME_RESPONSE || f->method != NET_HELLO || !hello_read(f->body, &h)) {
        fail(c, "it sent an invalid response to the hello request");
        return;
    }
    if (!is_intended_store(c, &h)) {
        net_peers_disconnected(s, ERR_UNDETERMINED);
        return;
    }
    c->frame_max = h.frame_max < NET_FRAME_MAX_BEFORE_HELLO ? NET_FRAME_MAX_BEFORE_HELLO
                   : h.frame_max > NET_FRAME_MAX            ? NET_FRAME_MAX
                                                            : (uint32_t)h.frame_max;
    /* An express connection is mostly idle, so its pings only keep it open. */
    uint32_t ping_ms = s->is_express ? p->limits.silent_ms / 4 + 1 : p->limits.ping_ms;
    s->ping_ns = ping_ms * ms;
    /* The other store closes connections that are idle for h.idle_ms. So ping within about a third of that time. */
    if (h.idle_ms > 0 && h.idle_ms / 3 < ping_ms)
        s->ping_ns = (h.idle_ms / 3 + 1) * ms;
    record_round_trip(c, c->last_ping);
    s->state = NET_PEER_READY;
    s->failures = 0;
    s->logged_error[0] = '\0';
    s->connected++;
    struct env_peer peer;
    env_stream_peer(c->stream, &peer);
    snprintf(s->reached, sizeof s->reached, "%s", peer.address);
    if (!s->is_express)
        logger_info(p->log, "connected to a store", logger_per_value(logger_u64("store", s->id)),
                    logger_text("address", s->current_address));
    env_timer_start(p->env, &s->timer, s->ping_ns);
    peers_conn_write_queue(c);
}

/* ---- Receiving ---- */

/* Handles an error frame, with which the other store ends the connection. The code UNAVAILABLE means that requests
 * without a response were not done, and will not be. */
static void handle_error(struct peers_conn *c, const struct net_frame *f)
{
    struct net_status status = { .code = ERR_INTERNAL };
    char text[SHOWN_MAX];
    if (net_status_read(f->body, &status) != ERR_OK)
        status = (struct net_status){ .code = ERR_INTERNAL };
    snprintf(c->store->why, sizeof c->store->why, "it ends the connection: %s",
             printable(status.message, text));
    net_peers_disconnected(c->store,
                           status.code == ERR_UNAVAILABLE ? ERR_UNAVAILABLE : ERR_UNDETERMINED);
}

static void handle_frame(struct peers_conn *c, const struct net_frame *f)
{
    if (f->kind == NET_FRAME_ERROR)
        handle_error(c, f);
    else if (c->store->state == NET_PEER_HELLO)
        handle_hello(c, f);
    else if (f->kind == NET_FRAME_PING && !peers_load_confirm(c, f->request_id))
        record_round_trip(c, f->request_id);
    else if (f->kind == NET_FRAME_RESPONSE && !net_peers_handle_response(c->store, f))
        fail(c, "it sent a response that matches no request");
    else if (f->kind != NET_FRAME_RESPONSE && f->kind != NET_FRAME_PING)
        fail(c, "it sent a frame that only clients may send");
}

/* Handles all complete frames. Callbacks may detach the connection meanwhile. */
static void handle_frames(struct peers_conn *c)
{
    while (c->store != NULL && c->at < c->in.len) {
        uint32_t max =
            c->store->state == NET_PEER_HELLO ? NET_FRAME_MAX_BEFORE_HELLO : NET_FRAME_MAX;
        struct net_frame f;
        size_t size;
        err_t rc =
            net_frame_decode(bytes_from(c->in.data + c->at, c->in.len - c->at), max, &f, &size);
        if (rc == ERR_SHORT)
            return;
        if (rc != ERR_OK) {
            fail(c, "it sent an invalid frame; check the address");
            return;
        }
        c->at += size;
        handle_frame(c, &f);
    }
}

/* Returns where the next read stores its bytes. */
static struct env_room conn_room(void *user, size_t suggested)
{
    struct peers_conn *c = user;
    (void)suggested;
    if (c->at > 0) { /* moves an incomplete frame to the front */
        c->in.len -= c->at;
        memmove(c->in.data, c->in.data + c->at, c->in.len);
        c->at = 0;
    }
    /* The buffer grows with the received bytes, not with an announced length. */
    uint8_t *room = buf_reserve(&c->in, PEERS_READ);
    c->no_memory = room == NULL;
    if (room == NULL)
        return (struct env_room){ &c->spare_byte, 1 }; /* conn_read() then closes the connection */
    return (struct env_room){ room, c->in.cap - c->in.len };
}

/* Called when `len` bytes have arrived; 0: the connection has ended. */
static void conn_read(void *user, size_t len, err_t rc)
{
    struct peers_conn *c = user;
    if (c->store == NULL)
        return;
    if (len == 0 || c->no_memory) {
        fail(c, c->no_memory                  ? "no memory for the receive buffer"
                : rc == ERR_CLOSED            ? "it closed the connection"
                : rc == ERR_PERMISSION_DENIED ? tls_refusal(c->peers)
                                              : err_name(rc));
        return;
    }
    c->in.len += len;
    c->last_read = env_now(c->peers->env);
    c->pings = 0;
    c->store->is_silent = false;
    handle_frames(c);
    if (c->at == c->in.len) {
        c->at = c->in.len = 0;
        if (c->in.cap > PEERS_INPUT_KEPT)
            buf_free(&c->in);
    }
}

void peers_conn_check_alive(struct peers_conn *c)
{
    struct net_peers_store *s = c->store;
    struct net_peers *p = c->peers;
    uint64_t silence = env_now(p->env) - c->last_read;
    if (silence >= p->limits.silent_ms * ms) {
        snprintf(s->why, sizeof s->why, "nothing came from it for %llu ms",
                 (unsigned long long)(silence / ms));
        net_peers_disconnected(s, ERR_UNDETERMINED);
        return;
    }
    /* Pings are counted instead of time, so that a stall of this process does not make the other store silent. */
    if (c->pings == PEERS_SILENT_PINGS)
        net_peers_fall_silent(s);
    c->pings += silence >= s->ping_ns;
    if (silence >= s->ping_ns || env_now(p->env) - c->last_ping >= 2 * s->ping_ns)
        send_ping(c);
    env_timer_start(p->env, &s->timer, s->ping_ns);
}

/* ---- Opening and closing ---- */

static void conn_closed(void *user)
{
    struct peers_conn *c = user;
    conn_free(c);
}

/* Called when the attempt to connect has ended: sends the hello, or reports the failure. */
static void connected(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    static const struct env_stream_ops ops = { conn_room, conn_read, conn_closed };
    struct peers_conn *c = container_of(connect, struct peers_conn, connect);
    if (rc != ERR_OK) {
        if (c->store != NULL) {
            struct net_peers_store *s = c->store;
            if (rc == ERR_NOT_FOUND)
                snprintf(s->why, sizeof s->why, "the name of its address could not be resolved");
            else if (rc == ERR_PERMISSION_DENIED)
                snprintf(s->why, sizeof s->why, "%s", tls_refusal(c->peers));
            else
                snprintf(s->why, sizeof s->why, "could not connect (%s); is it running?",
                         err_name(rc));
            net_peers_disconnected(s, ERR_UNDETERMINED);
        }
        conn_free(c);
        return;
    }
    assert(c->store != NULL); /* after peers_conn_detach(), `rc` is ERR_CANCELLED */
    c->stream = stream;
    c->last_read = c->last_ping = env_now(c->peers->env);
    c->store->state = NET_PEER_HELLO;
    env_stream_start(stream, &ops, c);
    send_hello(c);
}

void peers_conn_start(struct net_peers_store *s)
{
    struct net_peers *p = s->peers;
    struct peers_conn *c = calloc(1, sizeof *c);
    struct err e = { 0 };
    if (c == NULL)
        abort(); /* no memory for a small struct */
    c->peers = p;
    c->store = s;
    c->frame_max = NET_FRAME_MAX_BEFORE_HELLO;
    c->connect.done = connected;
    list_init(&c->being_written);
    p->conns++;
    s->conn = c;
    s->state = NET_PEER_CONNECTING;
    s->wanted = false;
    /* while attempts fail, the two addresses alternate */
    bool second = s->second_address[0] != '\0' && s->failures % 2 == 1;
    memcpy(s->current_address, second ? s->second_address : s->address, sizeof s->current_address);
    uint64_t lookup_ms = env_address_has_name(s->current_address) ? PEERS_LOOKUP_MS : 0;
    env_timer_start(p->env, &s->timer, (p->limits.connect_ms + lookup_ms) * ms);
    err_t rc = s->is_blocked
                   ? err_set(&e, ERR_UNAVAILABLE, "flotilla fault partition has blocked it")
                   : env_connect(p->env, s->current_address, &c->connect, &e);
    if (rc == ERR_OK)
        return;
    snprintf(s->why, sizeof s->why, "%s", e.msg);
    net_peers_disconnected(s, ERR_UNDETERMINED);
    conn_free(c);
}

void peers_conn_detach(struct peers_conn *c)
{
    c->store->conn = NULL;
    c->store = NULL;
    /* The caller, end_all() in peers.c, resets the store's counters. So these frames must not be subtracted again. */
    list_for_each(node, &c->being_written) {
        container_of(node, struct net_peers_frame, link)->counted = false;
    }
    if (c->stream != NULL)
        env_stream_close(c->stream);
    else if (c->connect.impl != NULL) /* the attempt to connect is still running */
        env_connect_cancel(c->peers->env, &c->connect);
}
