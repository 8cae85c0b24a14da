/* Connections: their input, their number, and their end.
 *
 * A client that does not read gets no further replies (run.c), but is still read from: many clients write a whole
 * pipeline before they read. */
#include "redis_int.h"

#include "cluster/quotas.h"
#include "access/enroll.h"
#include "script/app.h"

enum {
    READ_AHEAD = 256 << 10, /* bytes of commands that may wait behind a running one */
    SPARE_CONNS =
        32, /* above the limit: whether a client may stay shows only when it has sent something */
    KEPT_BYTES = 256,          /* of an empty buffer */
    SESSION_BYTES = 512 << 10, /* of a call's arguments are left for its session */
};
#define LINGER_NS  (10 * SECOND) /* for a client to read its last replies */
#define GIVE_UP_NS SECOND        /* a client that leaves after so long a silence has timed out */

/* ---- Ending ---- */

void redis_conn_close(struct redis_conn *c)
{
    struct node_redis *r = c->owner;
    if (c->state >= REDIS_CLOSING)
        return;
    c->state = REDIS_CLOSING;
    r->stats.connections--;
    r->stats.blocked -= c->progress.blocked_until != 0;
    r->conns.members -= !list_linked(&c->stranger);
    list_remove(&c->stranger);
    list_remove(&c->starved);
    redis_memory_end_turn(c);
    r->memory.leaving += c->counted;
    redis_output_close(c);
    c->is_busy = c->is_busy && !env_timer_active(&c->timer);
    env_timer_stop(r->env, &c->timer);
    env_stream_close(c->io.stream);
    if (redis_call_is_running(&c->call))
        redis_call_abandon(&c->call);
}

static void linger_ended(struct env_timer *timer)
{
    redis_conn_close(container_of(timer, struct redis_conn, timer));
}

void redis_conn_end(struct redis_conn *c)
{
    if (c->state != REDIS_OPEN)
        return;
    c->state = REDIS_ENDING;
    c->timer.fire = linger_ended;
    env_timer_start(c->owner->env, &c->timer, LINGER_NS);
}

/* Calls `each` for all buffers of a connection, and returns the sum. */
static uint64_t sum_buffers(struct redis_conn *c, size_t (*each)(struct buf *b))
{
    return each(&c->io.queue) + each(&c->io.parser.line) + each(&c->io.out) + each(&c->io.sending) +
           each(&c->session.name) + each(&c->progress.again) + each(&c->progress.outcome) +
           each(&c->call.send.body) + each(&c->call.send.home) + each(&c->multi.commands) +
           each(&c->multi.replies) + each(&c->multi.watched) + each(&c->multi.pushes) +
           each(&c->unpublished.strings) + each(&c->progress.question) +
           each(&c->progress.answers) + each(&c->io.inserts) + each(&c->io.sending_inserts);
}

static size_t free_buffer(struct buf *b)
{
    buf_free(b);
    return 0;
}

static void conn_free(struct redis_conn *c)
{
    struct node_redis *r = c->owner;
    redis_unsubscribe_all(c);
    list_remove(&c->monitor);
    assert(r->memory.leaving >= c->counted && r->memory.all->used >= c->counted);
    r->memory.leaving -= c->counted;
    redis_memory_count(c, sum_buffers(c, free_buffer));
    redis_account_set(c, NULL);
    list_remove(&c->link);
    free(c->io.last_error);
    free(c);
    redis_check_end(r);
}

/* ---- Buffers ---- */

static size_t capacity_of(struct buf *b)
{
    return b->cap;
}

static size_t trim_buffer(struct buf *b)
{
    if (b->len == 0 && b->cap > KEPT_BYTES)
        buf_free(b);
    return b->cap;
}

void redis_conn_consume(struct redis_conn *c, size_t bytes)
{
    c->io.first += bytes;
    c->pace.slow_ticks = 0;
    c->owner->memory.is_served |= c->owner->memory.favoured == c;
}

static void flush(struct redis_conn *c)
{
    struct redis_io *io = &c->io;
    /* The replies to a pipelined MULTI block leave with that of its EXEC. */
    bool is_exec = c->multi.state == REDIS_QUEUING && redis_call_is_running(&c->call) &&
                   io->out.len == sizeof "+OK\r" + c->multi.count * sizeof "+QUEUED\r";
    if (io->sending.len > 0 || is_exec)
        return;
    if (io->out.len > 0) {
        redis_output_send(c);
    } else if (c->state == REDIS_ENDING && io->has_ended) {
        redis_conn_close(c);
    } else if (c->state == REDIS_ENDING && !io->is_shut) {
        io->is_shut = true;
        env_stream_end(io->stream); /* closing with unread input would discard the last replies */
    }
}

/* While memory is short, a connection must not wait for its turn with the buffer of its last large command. */
static void compact_queue(struct redis_conn *c)
{
    struct redis_io *io = &c->io;
    struct buf rest = { 0 };
    if (io->first == 0 || io->first < io->queue.len / 2)
        return;
    io->queue.len -= io->first;
    memmove(io->queue.data, io->queue.data + io->first, io->queue.len);
    io->first = 0;
    if (io->queue.cap >
        4 * (io->queue.len + (redis_memory_is_short(c) ? KEPT_BYTES : READ_AHEAD))) {
        must_append(&rest, buf_bytes(&io->queue));
        buf_free(&io->queue);
        io->queue = rest;
    }
}

void redis_conn_settle(struct redis_conn *c)
{
    struct node_redis *r = c->owner;
    bool is_in_use = c->is_advancing; /* a running command points into its buffers */
    if (c->state == REDIS_CLOSED && !c->is_busy && !is_in_use) {
        conn_free(c);
        return;
    }
    if (c->state == REDIS_ENDING && !is_in_use) { /* its other commands will never run */
        c->io.first = c->io.queue.len;
        c->io.parser.partial = 0;
        c->progress.needs_turn = false;
        list_remove(&c->starved);
        redis_memory_end_turn(c);
    }
    if (c->state < REDIS_CLOSING && !is_in_use) {
        compact_queue(c);
        flush(c);
    }
    if (c->state >= REDIS_CLOSING)
        return;
    redis_memory_count(c, r->memory.per_conn + c->subscriber.bytes +
                              sum_buffers(c, is_in_use ? capacity_of : trim_buffer));
    bool is_ahead = redis_conn_queued(c).len >= READ_AHEAD || list_linked(&c->stranger);
    if (c->state == REDIS_ENDING || redis_memory_may_read(c, is_ahead)) {
        env_stream_resume(c->io.stream);
    } else {
        env_stream_pause(c->io.stream);
        c->io.silent_since = 0;
    }
    redis_memory_keep_limit(r);
    if (r->state == REDIS_DRAINING)
        redis_check_end(r);
}

/* ---- Input ---- */

static struct env_room give_room(void *conn, size_t suggested)
{
    const struct redis_conn *c = conn;
    (void)suggested;
    return (struct env_room){ c->owner->conns.room, redis_memory_large_input(c) };
}

/* Returns false if the client may not stay. Who it is shows only with its first bytes. */
static bool meet(struct redis_conn *c)
{
    struct err e;
    c->io.has_peer = true;
    env_stream_peer(c->io.stream, &c->session.peer);
    if (node_quotas_admit_user(c->owner->node, BYTES(redis_user_name(c)), &e) != ERR_OK) {
        c->owner->stats.refused++;
        c->io.last_error = must_format(REDIS_TOO_MANY ": %s", e.msg);
        return false;
    }
    redis_account_choose(c);
    if (node_check_peer(c->owner->node, &c->session.peer, /* is_node */ false, &e) == ERR_OK)
        return true;
    c->owner->stats.refused++;
    c->io.last_error = must_strdup(
        "DENIED this node accepts other machines only with TLS: use rediss:// or redis-cli --tls, "
        "with a certificate or a password");
    return false;
}

static void parse(struct redis_conn *c, struct bytes in)
{
    struct redis_io *io = &c->io;
    struct err e;
    err_t rc = resp_parse(&io->parser, in, &io->queue, &e);
    if (rc == ERR_OK && list_linked(&c->stranger) && redis_conn_queued(c).len == 0 &&
        io->parser.partial + io->parser.line.len > REDIS_STRANGER_BYTES && redis_user(c) == NULL)
        rc = err_set(&e, ERR_INVALID_ARGUMENT, "unauthenticated bulk length");
    if (rc != ERR_OK) {
        c->owner->stats.malformed++;
        io->last_error = must_format("ERR Protocol error: %s", e.msg);
    }
}

/* A client that sends its commands and leaves at once gets them run, as in Redis. One that leaves after a wait has
 * timed out, and its command would only add to the overload. A command that has taken some of its steps goes on. */
static bool has_given_up(const struct redis_conn *c, uint64_t now)
{
    bool has_waited = c->io.silent_since != 0 && now - c->io.silent_since >= GIVE_UP_NS;
    return c->progress.blocked_until != 0 ||
           (has_waited && redis_call_is_running(&c->call) && c->progress.again.len == 0 &&
            c->progress.database == 0);
}

static void received(void *conn, size_t len, err_t rc)
{
    struct redis_conn *c = conn;
    c->used = env_now(c->owner->env);
    c->pace.moved += len;
    c->owner->stats.bytes_in += len;
    c->io.has_ended = c->io.has_ended || len == 0;
    bool is_revoked = rc == ERR_PERMISSION_DENIED; /* its certificate */
    c->io.silent_since = len > 0 ? c->used : c->io.silent_since;
    if (is_revoked || (len == 0 && has_given_up(c, c->used)))
        redis_conn_close(c);
    else if (len > 0 && c->state == REDIS_OPEN && c->io.last_error == NULL &&
             (c->io.has_peer || meet(c)))
        parse(c, bytes_from(c->owner->conns.room, len));
    redis_advance(c);
}

static void closed(void *conn)
{
    struct redis_conn *c = conn;
    c->state = REDIS_CLOSED;
    redis_conn_settle(c);
}

void redis_conn_accept(void *redis, struct env_stream *stream)
{
    static const struct env_stream_ops ops = { give_room, received, closed };
    struct node_redis *r = redis;
    struct redis_conn *c = must_calloc(1, sizeof *c);
    /* A command is in memory twice while it runs, in buffers that grow by doubling. */
    size_t fitting = r->memory.all->limit / 4, most = SCRIPT_APP_REDIS_VALUES_MAX - SESSION_BYTES;
    c->owner = r;
    redis_account_set(c, r->accounts.unknown);
    c->id = (r->node->node_id % 1000000) * 1000000000 + ++r->stats.accepted;
    c->opened = c->used = env_now(r->env);
    c->io.stream = stream;
    c->io.parser.command_max = fitting < most ? fitting : most;
    c->session.caller.peer = &c->session.peer;
    c->session.protocol = 2;
    list_init(&c->starved);
    list_init(&c->monitor);
    for (int kind = 0; kind < REDIS_TOPIC_KINDS; kind++)
        list_init(&c->subscriber.of_kind[kind]);
    list_push_back(&r->conns.all, &c->link);
    list_push_back(&r->conns.strangers, &c->stranger);
    env_stream_start(stream, &ops, c);
    if (++r->stats.connections > pool_with_reserve(r->conns.max) + SPARE_CONNS) {
        r->stats.refused++;
        redis_conn_close(container_of(r->conns.strangers.next, struct redis_conn, stranger));
    }
    redis_conn_settle(c);
}
