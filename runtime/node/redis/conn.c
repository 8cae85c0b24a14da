/* Connections: their bytes, their number, and their memory.
 *
 * 1. All buffers count against one limit. Above it the connection with the most is closed; strangers go first.
 * 2. Memory is *short* when buffers use a quarter of what idle connections and scripts leave. The rest is for the
 *    commands that have begun: one needs twice its size while it runs. Large commands and the replies of large reads
 *    then take turns, and the input of the others waits in the kernel. If no turn ends for PATIENCE_NS, the connection
 *    with the most is closed.
 * 3. A client that does not read gets no further replies (run.c), but is still read from: many clients write a whole
 *    pipeline before they read. */
#include "redis_int.h"

#include "access/enroll.h"
#include "script/app.h"

enum {
    READ_AHEAD = 256 << 10, /* bytes of commands that may wait behind a running one */
    SPARE_CONNS =
        32, /* above the limit: whether a client may stay shows only when it has sent something */
    KEPT_BYTES = 256,          /* of an empty buffer */
    SESSION_BYTES = 512 << 10, /* of a call's arguments are left for its session */
};
#define PATIENCE_NS (5 * SECOND)
#define LINGER_NS   (10 * SECOND) /* for a client to read its last replies */

/* ---- Ending ---- */

static void set_counted(struct redis_conn *c, uint64_t bytes)
{
    struct node_redis *r = c->owner;
    if (bytes < c->counted && !list_empty(&r->memory.starved))
        env_timer_start(r->env, &r->memory.wake, 0);
    r->stats.memory_bytes += bytes - c->counted;
    c->counted = bytes;
}

static void end_favour(struct redis_conn *c)
{
    struct node_redis *r = c->owner;
    if (r->memory.favoured != c)
        return;
    r->memory.favoured = NULL;
    env_timer_stop(r->env, &r->memory.patience);
    env_timer_start(r->env, &r->memory.wake, 0);
}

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
    end_favour(c);
    set_counted(c, 0);
    c->is_busy = c->is_busy && !env_timer_active(&c->timer);
    env_timer_stop(r->env, &c->timer);
    env_stream_close(c->io.stream);
    if (c->call.state != REDIS_CALL_IDLE)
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
           each(&c->call.body) + each(&c->call.home) + each(&c->multi.commands) +
           each(&c->multi.replies) + each(&c->multi.watched) + each(&c->multi.pushes) +
           each(&c->unpublished.strings) + each(&c->progress.question) + each(&c->progress.answers);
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
    sum_buffers(c, free_buffer);
    list_remove(&c->link);
    free(c->io.last_error);
    free(c);
    redis_check_end(r);
}

/* ---- Memory ---- */

static void disconnect(struct redis_conn *c)
{
    struct node_redis *r = c->owner;
    logger_warn(r->node->log,
                "a Redis client was disconnected to free memory: it should read its replies and "
                "send less at once, or raise redis.memory_bytes",
                logger_text("client", c->session.peer.address), logger_u64("bytes", c->counted));
    r->stats.evicted++;
    r->memory.has_evicted = true;
    redis_conn_close(c);
}

static void evict(struct node_redis *r)
{
    struct redis_conn *worst = NULL;
    uint64_t most = 0;
    list_for_each(node, &r->conns.all) {
        struct redis_conn *c = container_of(node, struct redis_conn, link);
        bool goes_first = list_linked(&c->stranger) && c->counted > 2 * r->memory.per_conn;
        uint64_t weight = c->counted + (goes_first ? r->memory.max : 0);
        worst = weight > most ? c : worst;
        most = weight > most ? weight : most;
    }
    disconnect(worst);
}

/* One message can have thousands of subscribers. Evicting them one by one would free nothing before it has them all. */
bool redis_memory_admit(struct redis_conn *c, size_t bytes)
{
    const struct node_redis *r = c->owner;
    if (r->memory.has_evicted && r->stats.memory_bytes + 2 * bytes > r->memory.max)
        disconnect(c);
    return c->state == REDIS_OPEN;
}

/* Returns true if buffers use more than so many eighths of what idle connections and scripts leave. */
static bool uses_eighths(const struct node_redis *r, uint64_t eighths)
{
    uint64_t fixed = r->stats.connections * r->memory.per_conn + r->scripts.bytes;
    return 8 * r->stats.memory_bytes > eighths * r->memory.max + (8 - eighths) * fixed;
}

bool redis_memory_is_short(const struct node_redis *r)
{
    return uses_eighths(r, 2);
}

/* Returns the bytes of input that count as large. Very many connections could fill the memory with smaller ones. */
static size_t large_input(const struct node_redis *r)
{
    return uses_eighths(r, 3) ? REDIS_LARGE / 16 : REDIS_LARGE;
}

bool redis_memory_take_turn(struct redis_conn *c)
{
    struct node_redis *r = c->owner;
    if (!redis_memory_is_short(r))
        return true;
    if (r->memory.favoured == NULL) {
        r->memory.favoured = c;
        r->memory.is_served = false;
    }
    return r->memory.favoured == c;
}

static void wake_starved(struct env_timer *timer)
{
    struct node_redis *r = container_of(timer, struct node_redis, memory.wake);
    struct list starved;
    list_init(&starved);
    list_splice(&starved, &r->memory.starved);
    while (!list_empty(&starved))
        redis_advance(container_of(list_pop_front(&starved), struct redis_conn, starved));
    if (list_empty(&r->memory.starved))
        env_timer_stop(r->env, &r->memory.patience);
}

static void patience_ended(struct env_timer *timer)
{
    struct node_redis *r = container_of(timer, struct node_redis, memory.patience);
    if (r->memory.favoured != NULL && r->memory.favoured->is_busy)
        env_timer_start(r->env, timer, PATIENCE_NS);
    else if (!list_empty(&r->memory.starved) && redis_memory_is_short(r))
        evict(r);
}

void redis_memory_init(struct node_redis *r)
{
    list_init(&r->memory.starved);
    r->memory.wake.fire = wake_starved;
    r->memory.patience.fire = patience_ended;
}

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

static bool may_read(struct redis_conn *c)
{
    struct node_redis *r = c->owner;
    size_t queued = redis_conn_queued(c).len;
    bool is_blocked = c->progress.blocked_until != 0 && c->is_busy;
    /* A blocked client is always read from. Otherwise it could take an element after it has left. */
    bool is_large =
        !is_blocked && queued + c->io.parser.partial >= large_input(r) && redis_memory_is_short(r);
    if (is_blocked || (r->memory.is_served && c->io.out.len + c->io.sending.len < REDIS_LARGE))
        end_favour(c);
    bool is_ahead = c->is_busy && !is_blocked &&
                    (is_large || queued >= READ_AHEAD || list_linked(&c->stranger));
    bool is_starved = c->progress.needs_turn ||
                      (is_large && !is_ahead && !(queued == 0 && redis_memory_take_turn(c)));
    if (!is_starved)
        list_remove(&c->starved);
    else if (!list_linked(&c->starved))
        list_push_back(&r->memory.starved, &c->starved);
    if (is_starved && !env_timer_active(&r->memory.patience))
        env_timer_start(r->env, &r->memory.patience, PATIENCE_NS);
    return !is_ahead && !is_starved;
}

void redis_conn_consume(struct redis_conn *c, size_t bytes)
{
    c->io.first += bytes;
    c->owner->memory.is_served |= c->owner->memory.favoured == c;
}

/* ---- Output ---- */

static void written(struct env_write *write, err_t rc)
{
    struct redis_conn *c = container_of(write, struct redis_conn, io.write);
    buf_clear(&c->io.sending);
    c->io.has_ended = c->io.has_ended || rc != ERR_OK;
    redis_advance(c);
}

static void flush(struct redis_conn *c)
{
    struct redis_io *io = &c->io;
    /* The replies to a pipelined MULTI block leave with that of its EXEC. */
    bool is_exec = c->multi.state == REDIS_QUEUING && c->call.state != REDIS_CALL_IDLE &&
                   io->out.len == sizeof "+OK\r" + c->multi.count * sizeof "+QUEUED\r";
    if (io->sending.len > 0 || is_exec)
        return;
    if (io->out.len > 0) {
        struct buf empty = io->sending;
        io->sending = io->out;
        io->out = empty;
        env_stream_write(io->stream, &(struct bytes){ io->sending.data, io->sending.len }, 1,
                         &io->write);
    } else if (c->state == REDIS_ENDING && io->has_ended) {
        redis_conn_close(c);
    } else if (c->state == REDIS_ENDING && !io->is_shut) {
        io->is_shut = true;
        env_stream_end(io->stream); /* closing with unread input would discard the last replies */
    }
}

static void compact_queue(struct redis_io *io)
{
    struct buf rest = { 0 };
    if (io->first == 0 || io->first < io->queue.len / 2)
        return;
    io->queue.len -= io->first;
    memmove(io->queue.data, io->queue.data + io->first, io->queue.len);
    io->first = 0;
    if (io->queue.cap > 4 * (io->queue.len + READ_AHEAD)) {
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
    }
    if (c->state < REDIS_CLOSING && !is_in_use) {
        compact_queue(&c->io);
        flush(c);
    }
    if (c->state >= REDIS_CLOSING)
        return;
    set_counted(c, r->memory.per_conn + c->subscriber.bytes +
                       sum_buffers(c, is_in_use ? capacity_of : trim_buffer));
    if (c->state == REDIS_ENDING || may_read(c))
        env_stream_resume(c->io.stream);
    else
        env_stream_pause(c->io.stream);
    while (r->stats.memory_bytes > r->memory.max && r->stats.connections > 0)
        evict(r);
    if (r->state == REDIS_DRAINING)
        redis_check_end(r);
}

/* ---- Input ---- */

static struct env_room give_room(void *conn, size_t suggested)
{
    const struct node_redis *r = ((const struct redis_conn *)conn)->owner;
    (void)suggested;
    return (struct env_room){ r->conns.room,
                              r->memory.favoured == conn ? REDIS_LARGE : large_input(r) };
}

/* Returns false if the client may not stay. Who it is shows only with its first bytes. */
static bool meet(struct redis_conn *c)
{
    struct err e;
    c->io.has_peer = true;
    env_stream_peer(c->io.stream, &c->session.peer);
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

/* Commands that have arrived are run even if their client has left, as in Redis. Only a blocked one ends. */
static void received(void *conn, size_t len, err_t rc)
{
    struct redis_conn *c = conn;
    c->used = env_now(c->owner->env);
    c->io.has_ended = c->io.has_ended || len == 0;
    bool is_revoked = rc == ERR_PERMISSION_DENIED; /* its certificate */
    if (is_revoked || (len == 0 && c->progress.blocked_until != 0))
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
    c->owner->memory.has_evicted = false;
    redis_conn_settle(c);
}

void redis_conn_accept(void *redis, struct env_stream *stream)
{
    static const struct env_stream_ops ops = { give_room, received, closed };
    struct node_redis *r = redis;
    struct redis_conn *c = must_calloc(1, sizeof *c);
    /* A command is in memory twice while it runs, in buffers that grow by doubling. */
    size_t fitting = r->memory.max / 4, most = SCRIPT_APP_REDIS_VALUES_MAX - SESSION_BYTES;
    c->owner = r;
    c->id = (r->node->node_id % 1000000) * 1000000000 + ++r->stats.accepted;
    c->opened = c->used = env_now(r->env);
    c->io.stream = stream;
    c->io.parser.command_max = fitting < most ? fitting : most;
    c->io.write.done = written;
    c->session.caller.peer = &c->session.peer;
    c->session.protocol = 2;
    list_init(&c->starved);
    for (int kind = 0; kind < REDIS_TOPIC_KINDS; kind++)
        list_init(&c->subscriber.of_kind[kind]);
    list_push_back(&r->conns.all, &c->link);
    list_push_back(&r->conns.strangers, &c->stranger);
    env_stream_start(stream, &ops, c);
    if (++r->stats.connections > r->conns.max + SPARE_CONNS) {
        r->stats.refused++;
        redis_conn_close(container_of(r->conns.strangers.next, struct redis_conn, stranger));
    }
    redis_conn_settle(c);
}
