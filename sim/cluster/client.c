/* Connections, pipelining, retries and timeouts of a simulated client. client.h has an overview. */
#include "sim_cluster/client.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/duration.h"
#include "base/must.h"
#include "base/pb.h"
#include "fields/adminpb.h"
#include "fields/kvrpc.h"
#include "message.h"
#include "net/frame.h"
#include "net/method.h"
#include "net/zone.h"

static const uint64_t connect_timeout = 1000 * MS, backoff_min = 50 * MS, backoff_max = 400 * MS;

enum { READ_BYTES = 8192 }; /* bytes for each read from a connection */

enum conn_state {
    CONN_IDLE,
    CONN_CONNECTING,
    CONN_HELLO,
    CONN_READY,
    CONN_CLOSING, /* until the stream's `closed` callback */
    CONN_BACKOFF, /* failed: reconnects after a pause */
};

struct conn {
    struct sim_client *client;
    unsigned index;
    char address[SIM_CLIENT_ADDRESS_MAX];
    enum conn_state state;
    struct env_connect connect;
    struct env_stream *stream;
    struct env_timer timer; /* timeout of the connect and of HELLO; the pause after a failure */
    struct buf in;
    struct list sent;       /* operations without a response so far */
    struct list writes;     /* struct outgoing */
    uint64_t last_received; /* env_now() when the last bytes arrived */
};

struct outgoing {
    struct env_write write;
    struct list link;
    struct buf bytes;
};

struct sim_client {
    struct env *env;
    struct prng prng;
    struct conn conns[SIM_CLIENT_ENDPOINTS_MAX];
    /* number of `conns`, and index of the one whose server is believed to lead */
    unsigned count, leader;
    struct list waiting; /* operations that are not sent yet */
    bool stopped;
    uint64_t next_id;
    uint64_t stamp;     /* newest stamp that an operation has returned; sent with later writes */
    uint64_t client_id; /* for exactly-once writes; 0: it sends none */
    uint64_t last_seq;  /* sequence number of the last exactly-once write */
    /* the newest stamp in any response, including those to HELLO; new sequence numbers must be greater */
    uint64_t seq_above;
    struct list exactly_once; /* unfinished exactly-once writes, by sequence number */
    struct sim_client_counts counts;
    struct net_zone zone;
};

static void send_waiting(struct sim_client *c);

const char *sim_client_kind_name(enum sim_client_kind kind)
{
    static const char *const names[] = { "put",        "delete", "get",  "cas",      "cas_get",
                                         "cas_delete", "tso",    "scan", "cas_scan", "batch" };
    return names[kind];
}

unsigned sim_client_leader(const struct sim_client *c)
{
    return c->leader;
}

void sim_client_set_leader(struct sim_client *c, unsigned endpoint)
{
    assert(endpoint < c->count);
    c->leader = endpoint;
}

const struct sim_client_counts *sim_client_counts(const struct sim_client *c)
{
    return &c->counts;
}

/* ---- Ends of operations ------------------------------------------------------------------------------------- */

/* Ends an operation and calls its callback. */
static void op_end(struct sim_client_op *op, enum sim_client_outcome outcome)
{
    /* The last attempt was not done, but an earlier one may have been. */
    if (net_once_is_in_doubt(&op->once))
        outcome = SIM_CLIENT_UNDETERMINED;
    list_remove(&op->exactly_once);
    list_remove(&op->link);
    env_timer_stop(op->client->env, &op->deadline);
    env_timer_stop(op->client->env, &op->pause);
    op->outcome = outcome;
    op->done(op);
}

/* Ends an operation that was sent, and whose result is unknown: a write is undetermined, a read was not done. */
static void op_end_undetermined(struct sim_client_op *op)
{
    op_end(op, sim_client_kind_writes(op->kind) ? SIM_CLIENT_UNDETERMINED : SIM_CLIENT_NOT_DONE);
}

/* Sends an operation again, after a random pause of `min_ns` to `max_ns`. */
static void op_retry(struct sim_client_op *op, uint64_t min_ns, uint64_t max_ns)
{
    struct sim_client *c = op->client;
    list_remove(&op->link);
    op->sent = false;
    op->next_endpoint = 0;
    c->counts.retries++;
    if (op->on_retry != NULL)
        op->on_retry(op);
    env_timer_start(c->env, &op->pause, prng_range(&c->prng, min_ns, max_ns));
}

/* Called if it is unknown whether a sent operation was done, for example because the connection broke. Retries reads
 * and exactly-once writes; ends other writes as undetermined. */
static void op_retry_if_safe(struct sim_client_op *op)
{
    const struct net_once_response none = { .code = ERR_UNDETERMINED };
    enum net_once_next next = net_once_take(&op->once, &none);
    op->maybe_done = net_once_is_in_doubt(&op->once);
    if (next == NET_ONCE_AGAIN)
        op_retry(op, 1 * MS, 20 * MS);
    else
        op_end_undetermined(op);
}

static void op_pause_ended(struct env_timer *timer)
{
    struct sim_client_op *op = container_of(timer, struct sim_client_op, pause);
    list_push_back(&op->client->waiting, &op->link);
    send_waiting(op->client);
}

/* ---- Connections -------------------------------------------------------------------------------------------- */

/* Called when the server of `from` does not lead or has failed. If the client believed this server to lead, it tries
 * the next endpoint from now on. */
static void try_next_leader(struct sim_client *c, const struct conn *from)
{
    if (c->leader == from->index)
        c->leader = (c->leader + 1) % c->count;
}

/* Ends or retries the operations sent on this connection. `not_done`: the server has reported that it has not done
 * them. */
static void conn_end_or_retry_ops(struct conn *conn, bool not_done)
{
    while (!list_empty(&conn->sent)) {
        struct sim_client_op *op = container_of(conn->sent.next, struct sim_client_op, link);
        op->code = not_done ? ERR_UNAVAILABLE : 0;
        if (not_done)
            op_retry(op, 1 * MS, 20 * MS);
        else
            op_retry_if_safe(op);
    }
}

/* Starts the pause after a failure. Until it ends, operations go to other endpoints. */
static void conn_back_off(struct conn *conn)
{
    struct sim_client *c = conn->client;
    conn->state = CONN_BACKOFF;
    buf_clear(&conn->in);
    env_timer_start(c->env, &conn->timer, prng_range(&c->prng, backoff_min, backoff_max));
    try_next_leader(c, conn);
    send_waiting(c);
}

/* Closes the connection. `not_done`: the server has reported that it has not done the unanswered operations. */
static void conn_drop(struct conn *conn, bool not_done)
{
    struct sim_client *c = conn->client;
    assert(conn->state == CONN_HELLO || conn->state == CONN_READY);
    conn->state = CONN_CLOSING;
    c->counts.drops++;
    env_timer_stop(c->env, &conn->timer);
    env_stream_close(conn->stream);
    try_next_leader(c, conn);
    conn_end_or_retry_ops(conn, not_done);
    send_waiting(c);
}

void sim_client_resend(struct sim_client_op *op)
{
    assert(op->sent);
    conn_drop(&op->client->conns[op->endpoint], /* not_done */ true);
}

/* Called when a connect or a HELLO has taken too long, or when the pause after a failure is over. */
static void conn_timer(struct env_timer *timer)
{
    struct conn *conn = container_of(timer, struct conn, timer);
    if (conn->state == CONN_CONNECTING) {
        /* conn_connect_done() then starts the backoff */
        env_connect_cancel(conn->client->env, &conn->connect);
    } else if (conn->state == CONN_HELLO) {
        conn_drop(conn, /* not_done */ false);
    } else if (conn->state == CONN_BACKOFF) {
        conn->state = CONN_IDLE;
        send_waiting(conn->client);
    }
}

/* ---- Sending ------------------------------------------------------------------------------------------------- */

static void outgoing_done(struct env_write *write, err_t rc)
{
    struct outgoing *o = container_of(write, struct outgoing, write);
    (void)rc; /* conn_read() reports a broken stream */
    list_remove(&o->link);
    buf_free(&o->bytes);
    free(o);
}

static void conn_send(struct conn *conn, const struct net_frame *f)
{
    struct outgoing *o = must_calloc(1, sizeof *o);
    must(net_frame_append(&o->bytes, f));
    o->write.done = outgoing_done;
    list_push_back(&conn->writes, &o->link);
    struct bytes iov = buf_bytes(&o->bytes);
    env_stream_write(conn->stream, &iov, 1, &o->write);
}

/* Gives a write a sequence number if the client sends exactly-once writes; a retry keeps its number. As
 * docs/reference/wire.md requires, the number is greater than all earlier numbers of the client and than the newest
 * stamp received. A batch takes one number for each command. */
static void assign_number(struct sim_client *c, struct sim_client_op *op)
{
    if (!net_once_needs_number(&op->once))
        return;
    net_once_number(&op->once, c->client_id, &c->last_seq, c->seq_above);
    c->last_seq += op->kind == SIM_CLIENT_BATCH ? op->count - 1 : 0;
    list_push_back(&c->exactly_once, &op->exactly_once);
}

static void send_op(struct conn *conn, struct sim_client_op *op)
{
    struct sim_client *c = conn->client;
    struct buf body = { 0 };
    uint64_t now = env_now(c->env);
    assign_number(c, op);
    struct message_context context = {
        .stamp = sim_client_kind_writes(op->kind) ? c->stamp : 0,
        .client_id = c->client_id,
        .seq = op->once.seq,
    };
    /* `answered` is the sequence number of the oldest unfinished write: all writes with lower numbers have ended */
    if (op->once.seq != 0)
        context.answered =
            container_of(c->exactly_once.next, struct sim_client_op, exactly_once)->once.seq;
    message_encode(op, &context, &body);
    op->id = ++c->next_id;
    op->sent = true;
    op->sent_at = now;
    op->endpoint = conn->index;
    op->attempts++;
    c->counts.requests++;
    list_remove(&op->link);
    list_push_back(&conn->sent, &op->link);
    uint64_t left_ms = op->deadline_ns > now ? (op->deadline_ns - now) / MS : 0;
    conn_send(conn, &(struct net_frame){ .kind = NET_FRAME_REQUEST,
                                         .method = message_method(op),
                                         .deadline_ms = left_ms > 0 ? (uint32_t)left_ms : 1,
                                         .request_id = op->id,
                                         .body = buf_bytes(&body) });
    buf_free(&body);
}

/* ---- Receiving ----------------------------------------------------------------------------------------------- */

/* Keeps the newest stamp. Later writes carry it, so the stamps of one client's writes grow, whichever store assigns
 * them. The sequence numbers of later exactly-once writes must be greater than this stamp too. */
static void update_stamps(struct sim_client *c, const struct sim_client_op *op)
{
    c->stamp = op->hlc > c->stamp ? op->hlc : c->stamp;
    c->seq_above = op->hlc > c->seq_above ? op->hlc : c->seq_above;
}

/* Called when the server does not lead. Retries the operation on the leader that the response names, or on the next
 * endpoint if it names none. */
static void follow_leader_hint(struct conn *conn, struct sim_client_op *op, struct bytes leader)
{
    struct sim_client *c = conn->client;
    op->named_itself |= bytes_equal(leader, BYTES(conn->address));
    for (unsigned i = 0; leader.len > 0 && i < c->count; i++) {
        if (i == conn->index || !bytes_equal(leader, BYTES(c->conns[i].address)))
            continue;
        c->leader = i;
        c->counts.hints++;
        op_retry(op, 0, 5 * MS);
        op->next_endpoint = i + 1;
        return;
    }
    try_next_leader(c, conn);
    op_retry(op, 20 * MS, 100 * MS);
}

/* Ends or retries an operation, depending on the status in its response. */
static void handle_status(struct conn *conn, struct sim_client_op *op,
                          const struct message_status *s)
{
    op->code = s->code;
    conn->client->counts.codes[s->code < 64 ? s->code : 63]++;
    if (s->code == ERR_UNDETERMINED) {
        op_retry_if_safe(op);
        return;
    }
    /* This client waits for room on a full disk. */
    const struct net_once_response r = { .code =
                                             s->code == ERR_DISK_FULL ? ERR_UNAVAILABLE : s->code,
                                         .stamp = op->hlc };
    enum net_once_next next = net_once_take(&op->once, &r);
    conn->client->counts.settled += op->maybe_done && next == NET_ONCE_END;
    if (op->once.seq == 0)
        list_remove(&op->exactly_once);
    if (next == NET_ONCE_RENEW) {
        op_retry(op, 0, 5 * MS);
        return;
    }
    switch (s->code) {
    case ERR_CONFLICT:
        op->version = s->version;
        op->absent = s->absent;
        op_end(op, s->has_conflict ? SIM_CLIENT_DONE : SIM_CLIENT_NOT_DONE);
        break;
    case ERR_OK:
    case ERR_NOT_FOUND:
        op_end(op, SIM_CLIENT_DONE);
        break;
    case ERR_NOT_LEADER:
        follow_leader_hint(conn, op, s->leader);
        break;
    case ERR_SERVER_IS_BUSY:
        op_retry(op, (s->backoff_ms + 1) * MS, (2 * (uint64_t)s->backoff_ms + 5) * MS);
        break;
    case ERR_EPOCH_NOT_MATCH:
        /* retrying may not help: the keys of the batch may now be in different regions */
        if (op->kind == SIM_CLIENT_BATCH) {
            op_end(op, SIM_CLIENT_NOT_DONE);
            break;
        }
        try_next_leader(conn->client, conn);
        op_retry(op, 20 * MS, 100 * MS);
        break;
    case ERR_UNAVAILABLE:
    case ERR_REGION_NOT_FOUND:
    case ERR_WRITE_FENCED:
    case ERR_DISK_FULL:
    /* the request's stamp is ahead of the store's clock, which will soon reach it */
    case ERR_HLC_REFUSED:
        try_next_leader(conn->client, conn);
        op_retry(op, 20 * MS, 100 * MS);
        break;
    case ERR_CANCELLED:
    case ERR_INVALID_ARGUMENT:
    case ERR_DEADLINE_EXCEEDED:
    case ERR_FAILED_PRECONDITION:
    case ERR_RESOURCE_EXHAUSTED:
    case ERR_TOO_LARGE:
    case ERR_OVERFLOW:
        op_end(op, SIM_CLIENT_NOT_DONE);
        break;
    default: /* every other code leaves a write undetermined */
        op_end_undetermined(op);
    }
}

/* Decodes a response into its operation, which then ends or is retried. An invalid response counts as the error
 * INTERNAL. */
static void handle_response(struct conn *conn, const struct net_frame *frame)
{
    struct message_status s = { .code = ERR_INTERNAL };
    struct bytes in = frame->body;
    struct pb_field f;
    struct sim_client_op *op = NULL;
    list_for_each(at, &conn->sent) {
        struct sim_client_op *o = container_of(at, struct sim_client_op, link);
        if (o->id == frame->request_id)
            op = o;
    }
    if (op == NULL)
        return; /* the operation has timed out */
    buf_clear(&op->result);
    buf_clear(&op->next);
    op->more = false;
    op->results = 0;
    op->hlc = 0;
    bool is_valid = true, has_status = false;
    while (is_valid && pb_next(&in, &f)) {
        if (f.number == PB_RESPONSE_STATUS) {
            has_status = true;
            is_valid = message_decode_status(f.bytes, &s);
        } else {
            is_valid = message_decode_field(op, &f);
        }
    }
    if (!is_valid || !has_status || in.len > 0)
        s.code = ERR_INTERNAL;
    if (s.code == ERR_OK && op->kind == SIM_CLIENT_BATCH && op->results != op->count)
        s.code = ERR_INTERNAL;
    update_stamps(conn->client, op);
    handle_status(conn, op, &s);
}

/* Handles a received frame. Returns false if the connection was closed because of it. */
static bool handle_frame(struct conn *conn, const struct net_frame *f)
{
    struct message_status s;
    /* UNAVAILABLE: the server shuts down, and the unanswered requests were not done */
    if (f->kind == NET_FRAME_ERROR) {
        bool is_valid = message_decode_status(f->body, &s);
        conn_drop(conn, /* not_done */ is_valid && s.code == ERR_UNAVAILABLE);
    } else if (f->kind == NET_FRAME_RESPONSE && f->method == NET_HELLO) {
        struct bytes in = f->body;
        struct pb_field field;
        bool ok = pb_next(&in, &field) && field.number == PB_HELLO_RESPONSE_STATUS &&
                  message_decode_status(field.bytes, &s) && s.code == ERR_OK;
        while (pb_next(&in, &field))
            if (field.number == PB_HELLO_RESPONSE_HLC && field.value > conn->client->seq_above)
                conn->client->seq_above = field.value; /* the server's clock */
        if (!ok) {
            conn_drop(conn, /* not_done */ true);
        } else if (conn->state == CONN_HELLO) {
            conn->state = CONN_READY;
            env_timer_stop(conn->client->env, &conn->timer);
            send_waiting(conn->client);
        }
    } else if (f->kind == NET_FRAME_RESPONSE) {
        handle_response(conn, f);
    }
    return conn->state == CONN_HELLO || conn->state == CONN_READY;
}

/* Returns a buffer for the next bytes from the connection. */
static struct env_room conn_room(void *user, size_t suggested)
{
    struct conn *conn = user;
    (void)suggested;
    uint8_t *room = must_have(buf_reserve(&conn->in, READ_BYTES));
    return (struct env_room){ room, READ_BYTES };
}

/* Handles the complete frames among the received bytes. `len` 0: the server or an error has ended the connection. */
static void conn_read(void *user, size_t len, err_t rc)
{
    struct conn *conn = user;
    (void)rc;
    if (len == 0) {
        conn_drop(conn, /* not_done */ false);
        return;
    }
    conn->last_received = env_now(conn->client->env);
    conn->in.len += len;
    size_t consumed = 0, frame_size;
    struct net_frame f;
    err_t rc_decode = ERR_OK;
    bool is_open = true;
    while (is_open && (rc_decode = net_frame_decode(
                           bytes_from(conn->in.data + consumed, conn->in.len - consumed),
                           NET_FRAME_MAX, &f, &frame_size)) == ERR_OK) {
        consumed += frame_size;
        is_open = handle_frame(conn, &f);
    }
    if (!is_open)
        return;
    if (rc_decode != ERR_SHORT) { /* invalid frame */
        conn_drop(conn, /* not_done */ false);
        return;
    }
    memmove(conn->in.data, conn->in.data + consumed, conn->in.len - consumed);
    conn->in.len -= consumed;
}

static void conn_closed(void *user)
{
    struct conn *conn = user;
    conn->stream = NULL;
    if (!conn->client->stopped)
        conn_back_off(conn);
}

static const struct env_stream_ops conn_ops = { conn_room, conn_read, conn_closed };

/* ---- Connecting --------------------------------------------------------------------------------------------- */

/* Called when a connect has ended. After a success sends HELLO, otherwise waits before the next attempt. */
static void conn_connect_done(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    struct conn *conn = container_of(connect, struct conn, connect);
    if (rc != ERR_OK) {
        env_timer_stop(conn->client->env, &conn->timer);
        conn_back_off(conn);
        return;
    }
    struct buf body = { 0 };
    conn->stream = stream;
    conn->state = CONN_HELLO;
    env_stream_start(stream, &conn_ops, conn);
    pb_append_u64(&body, PB_HELLO_REQUEST_PROTOCOL_MIN, 1);
    pb_append_u64(&body, PB_HELLO_REQUEST_PROTOCOL_MAX, 1);
    pb_append_bytes(&body, PB_HELLO_REQUEST_ZONE, net_zone_name(&conn->client->zone));
    conn_send(conn, &(struct net_frame){ .kind = NET_FRAME_REQUEST,
                                         .method = NET_HELLO,
                                         .request_id = 0,
                                         .body = buf_bytes(&body) });
    buf_free(&body);
}

static void conn_open(struct conn *conn)
{
    struct sim_client *c = conn->client;
    struct err e = { 0 };
    conn->state = CONN_CONNECTING;
    c->counts.connects++;
    env_timer_start(c->env, &conn->timer, connect_timeout);
    err_t rc = env_connect(c->env, conn->address, &conn->connect, &e);
    assert(rc == ERR_OK); /* the simulation supplies valid addresses */
    (void)rc;
}

/* Sends the waiting operations whose connection is ready, and opens the connections that the others need. */
static void send_waiting(struct sim_client *c)
{
    list_for_each_safe(node, &c->waiting) {
        struct sim_client_op *op = container_of(node, struct sim_client_op, link);
        struct conn *conn = &c->conns[op->next_endpoint != 0 ? op->next_endpoint - 1 : c->leader];
        if (conn->state == CONN_IDLE)
            conn_open(conn);
        if (conn->state == CONN_READY)
            send_op(conn, op);
        else if (conn->state == CONN_BACKOFF || conn->state == CONN_CLOSING)
            op->next_endpoint = 0; /* use the client's leader instead */
    }
}

/* ---- Operations ---------------------------------------------------------------------------------------------- */

/* Called when an operation has not ended within its timeout: ends it. */
static void op_deadline(struct env_timer *timer)
{
    struct sim_client_op *op = container_of(timer, struct sim_client_op, deadline);
    struct conn *conn = &op->client->conns[op->endpoint];
    bool is_silent = op->sent && conn->state == CONN_READY && conn->last_received <= op->sent_at;
    if (op->sent)
        op_end_undetermined(op);
    else
        op_end(op, SIM_CLIENT_NOT_DONE);
    /* Nothing was received since the request, so the server may be down. The state is checked again, because the
     * operation's callback has run meanwhile. */
    if (is_silent && conn->state == CONN_READY)
        conn_drop(conn, /* not_done */ false);
}

void sim_client_send(struct sim_client *c, struct sim_client_op *op)
{
    op->client = c;
    op->outcome = SIM_CLIENT_NOT_DONE;
    op->code = 0;
    op->found = op->absent = op->sent = op->named_itself = false;
    op->version = op->first = op->hlc = 0;
    op->attempts = 0;
    op->next_endpoint = 0;
    if (op->stale_ms != 0 || op->at != 0) /* any server may answer */
        op->next_endpoint = 1 + (unsigned)prng_below(&c->prng, c->count);
    op->once = (struct net_once){ .kind = !sim_client_kind_writes(op->kind) ? NET_ONCE_AT_LEAST
                                          : c->client_id != 0               ? NET_ONCE_EXACTLY
                                                                            : NET_ONCE_AT_MOST };
    op->maybe_done = false;
    list_init(&op->exactly_once);
    op->deadline_ns = env_now(c->env) + op->timeout_ns;
    op->deadline = (struct env_timer){ .fire = op_deadline };
    op->pause = (struct env_timer){ .fire = op_pause_ended };
    env_timer_start(c->env, &op->deadline, op->timeout_ns);
    list_push_back(&c->waiting, &op->link);
    send_waiting(c);
}

struct sim_client *sim_client_new(struct env *env, uint64_t seed, const char *const *addresses,
                                  unsigned count)
{
    struct sim_client *c = must_calloc(1, sizeof *c);
    assert(count >= 1 && count <= SIM_CLIENT_ENDPOINTS_MAX);
    c->env = env;
    c->count = count;
    prng_seed(&c->prng, seed);
    list_init(&c->waiting);
    list_init(&c->exactly_once);
    for (unsigned i = 0; i < count; i++) {
        struct conn *conn = &c->conns[i];
        conn->client = c;
        conn->index = i;
        snprintf(conn->address, sizeof conn->address, "%s", addresses[i]);
        conn->connect.done = conn_connect_done;
        conn->timer.fire = conn_timer;
        list_init(&conn->sent);
        list_init(&conn->writes);
    }
    return c;
}

void sim_client_set_exactly_once(struct sim_client *c, uint64_t id)
{
    assert(id != 0);
    c->client_id = id;
}

void sim_client_set_zone(struct sim_client *c, const char *zone)
{
    net_zone_set(&c->zone, BYTES(zone));
}

void sim_client_stop(struct sim_client *c)
{
    c->stopped = true;
}

void sim_client_free(struct sim_client *c)
{
    if (c == NULL)
        return;
    for (unsigned i = 0; i < c->count; i++) {
        struct conn *conn = &c->conns[i];
        while (!list_empty(&conn->writes)) {
            struct outgoing *o = container_of(conn->writes.next, struct outgoing, link);
            outgoing_done(&o->write, ERR_CLOSED);
        }
        buf_free(&conn->in);
    }
    free(c);
}
