/* Streams in memory. A connection has two ends; in each direction bytes pass through these states:
 *
 *   written --pump--> in flight (segments of random size and latency, in order) --arrive--> unread --deliver--> read
 *   (borrowed)        |<----------------------------- at most `window` bytes ----------------------------->|
 *
 * On a path with a limited bandwidth, segments first wait in a queue of their stream. Each stream books the path for
 * about TURN_BYTES at a time, so a quiet stream waits for one turn of each busy one, and not for all their bytes.
 *
 * Segments that arrive over a blocked link are held back until the link is restored. If the sender's machine loses its
 * power or its world is closed before that, these segments are lost, because nobody would send them again. All later
 * bytes of the stream are then ignored.
 *
 * When the owner of an end has finished writing, the end sends a FIN after its last byte. An end that is closed drops
 * its unsent bytes and sends a FIN at once, or a reset if it has unread bytes. It also sends a reset if bytes arrive
 * later. An end that receives a reset drops its unread bytes. */
#include "world_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/must.h"

enum { PUMP_NS_MAX = 5000, TURN_BYTES = 4096 };

struct connection;

struct sim_stream_end {
    struct env_stream base;
    struct sim_world *world; /* NULL after the world was closed */
    struct list link;        /* in world->stream_ends, also after sim_stream_close() */
    struct connection *connection;
    struct env_peer peer;
    const struct env_stream_ops *ops;
    void *user;
    bool paused;
    bool finished; /* the owner has finished writing */
    /* closing: sim_stream_close() was called; closed: the close is complete, and the owner was notified */
    bool closing, closed;
    bool fin_sent, fin_received, end_reported, reset;
    /* held-back segments were dropped: later ones are ignored, because bytes before them are missing */
    bool lost;
    /* its machine has no power: the other end can send until the window is full, and gets no answer */
    bool silent;
    struct env_write *first, *last; /* pending writes, in order */
    struct bytes *iov;              /* their unsent bytes, from `iov_at` on */
    size_t iov_len, iov_at, iov_cap;
    size_t backlog; /* number of unsent bytes */
    /* `written`: number of bytes in all writes since the connect; `sent`: how many of them were sent. Each pending
     * write stores its end offset (`written` after that write) in env_write.impl, a field for the env's private use.
     * The write is complete when `sent` reaches this offset. */
    uint64_t written, sent;
    size_t in_flight; /* bytes on their way to this end */
    struct buf in;    /* received bytes; those from `in_at` on are unread */
    size_t in_at;
    /* when the last segment to this end arrives; later ones do not overtake it */
    uint64_t last_due;
    struct sim_path *path; /* over which this end receives */
    struct list queued;    /* segments to this end that wait for bandwidth */
    size_t booked;         /* how many of them leave in the turn that is booked */
    struct list held_back; /* segments to this end that arrived while the link was blocked */
    struct sim_event pump, deliver, close, release;
};

struct connection {
    struct sim_stream_end end[2]; /* client, server */
    struct sim *sim;
    uint64_t id;
    unsigned refs; /* number of open ends and of segments in flight */
};

enum kind { DATA, FIN, RESET };

struct segment {
    struct sim_event event;
    struct list link;       /* in world->segments of the receiver, or in to->held_back */
    struct list queue_link; /* in to->queued, or in no list */
    struct sim_stream_end *to;
    enum kind kind;
    size_t len;
    uint8_t data[];
};

static struct sim_stream_end *stream_end_of(struct env_stream *stream)
{
    return container_of(stream, struct sim_stream_end, base);
}

/* Returns the other end of the connection. */
static struct sim_stream_end *other_end(const struct sim_stream_end *end)
{
    return &end->connection->end[end == &end->connection->end[0]];
}

/* Schedules the event after a short random time, unless it is scheduled already. */
static void schedule_soon(struct sim_stream_end *end, struct sim_event *event)
{
    struct sim *sim = end->connection->sim;
    if (end->world != NULL && !heap_linked(&event->node))
        sim_schedule(sim, event, sim->now + sim_random(sim, 0, PUMP_NS_MAX));
}

/* Drops a reference to the connection, and frees it with the last one. */
static void connection_unref(struct connection *connection)
{
    if (--connection->refs > 0)
        return;
    for (unsigned i = 0; i < 2; i++) {
        struct sim_stream_end *end = &connection->end[i];
        sim_cancel(connection->sim, &end->pump);
        sim_cancel(connection->sim, &end->deliver);
        sim_cancel(connection->sim, &end->close);
        sim_cancel(connection->sim, &end->release);
        list_remove(&end->link);
        buf_free(&end->in);
        free(end->iov);
    }
    free(connection);
}

/* ---- Segments ---- */

/* Resets one end: drops its unread bytes, fails its pending writes, and reports ERR_CLOSED to its user. */
static void mark_reset(struct sim_stream_end *end)
{
    if (end->reset || end->closed)
        return;
    end->reset = end->fin_received = true;
    end->in_at = end->in.len = 0;
    schedule_soon(end, &end->pump); /* pump() fails the pending writes */
    schedule_soon(end, &end->deliver);
}

static void drop_segment(struct segment *s)
{
    struct connection *connection = s->to->connection;
    sim_cancel(connection->sim, &s->event);
    list_remove(&s->link);
    list_remove(&s->queue_link);
    s->to->in_flight -= s->len;
    free(s);
    connection_unref(connection);
}

static void arrive(struct sim_event *event);

/* Schedules the arrival of a segment. Segments keep their order, whatever their random latencies are. */
static void launch(struct segment *s)
{
    struct sim_stream_end *to = s->to;
    struct sim *sim = to->connection->sim;
    uint64_t at = sim->now + sim_net_latency(sim, to->path);
    if (sim->net.late_per_million != 0 && sim_random(sim, 0, 999999) < sim->net.late_per_million)
        at += sim_random(sim, 0, sim->net.late_max_ns);
    to->last_due = at > to->last_due ? at : to->last_due;
    s->event.fire = arrive;
    sim_schedule(sim, &s->event, to->last_due);
}

static void end_turn(struct sim_event *event);

/* Books the path for the first queued segments to this end. The event of the first one fires when they have left. */
static void book_turn(struct sim_stream_end *to)
{
    struct sim *sim = to->connection->sim;
    struct sim_path *path = to->path;
    uint64_t bytes = 0;
    to->booked = 0;
    for (struct list *at = to->queued.next; at != &to->queued && bytes < TURN_BYTES;
         at = at->next) {
        bytes += container_of(at, struct segment, queue_link)->len;
        to->booked++;
    }
    path->busy_until = path->busy_until > sim->now ? path->busy_until : sim->now;
    if (path->distance.bytes_per_s != 0) /* the limit may have been lifted */
        path->busy_until += bytes * 1000000000 / path->distance.bytes_per_s;
    struct segment *first = container_of(to->queued.next, struct segment, queue_link);
    first->event.fire = end_turn;
    sim_schedule(sim, &first->event, path->busy_until);
}

static void end_turn(struct sim_event *event)
{
    struct sim_stream_end *to = container_of(event, struct segment, event)->to;
    for (; to->booked > 0; to->booked--)
        launch(container_of(list_pop_front(&to->queued), struct segment, queue_link));
    if (!list_empty(&to->queued))
        book_turn(to);
}

/* Sends a segment to the other end. */
static void send_segment(struct sim_stream_end *from, enum kind kind, struct bytes data)
{
    struct sim_stream_end *to = other_end(from);
    struct sim *sim = from->connection->sim;
    if (to->world == NULL) { /* the machine has restarted, so it does not know this connection */
        if (kind == DATA)
            mark_reset(from);
        return;
    }
    if (to->silent) { /* the bytes never arrive, but fill the window */
        to->in_flight += data.len;
        return;
    }
    if (kind == DATA && prng_chance(&sim->prng, sim->net.reset_per_million, 1000000)) {
        sim_stream_reset(from);
        return;
    }
    struct segment *s = must_calloc(1, sizeof *s + data.len);
    s->to = to;
    s->kind = kind;
    s->len = data.len;
    if (data.len > 0)
        memcpy(s->data, data.data, data.len);
    s->event = (struct sim_event){ .world = to->world,
                                   .what = kind == DATA  ? "data"
                                           : kind == FIN ? "fin"
                                                         : "reset",
                                   .id = from->connection->id };
    list_push_back(&to->world->segments, &s->link);
    to->in_flight += data.len;
    from->connection->refs++;
    list_init(&s->queue_link);
    bool is_first = list_empty(&to->queued);
    if (is_first && to->path->distance.bytes_per_s == 0) {
        launch(s);
        return;
    }
    list_push_back(&to->queued, &s->queue_link);
    if (is_first)
        book_turn(to);
}

/* Returns true if the link over which this end receives is blocked. */
static bool is_blocked(const struct sim_stream_end *to)
{
    const struct sim_stream_end *from = other_end(to);
    return from->world != NULL && sim_net_is_cut(from->world, to->world);
}

/* Processes a segment that has arrived. */
static void receive_segment(struct segment *s)
{
    struct sim_stream_end *to = s->to;
    if (to->reset || to->lost) {
        ; /* dropped */
    } else if (s->kind == RESET) {
        mark_reset(to);
    } else if (to->closing) {
        if (s->kind == DATA) { /* a closed end answers bytes with a reset */
            to->reset = true;
            send_segment(to, RESET, (struct bytes){ 0 });
        }
    } else {
        if (s->kind == FIN)
            to->fin_received = true;
        else
            must_append(&to->in, bytes_from(s->data, s->len));
        sim_hash_bytes(to->connection->sim, s->data, s->len);
        schedule_soon(to, &to->deliver);
    }
    drop_segment(s);
}

/* A segment has arrived. It is held back if its link is blocked, or if earlier segments are still held back. */
static void arrive(struct sim_event *event)
{
    struct segment *s = container_of(event, struct segment, event);
    if (list_empty(&s->to->held_back) && !is_blocked(s->to)) {
        receive_segment(s);
        return;
    }
    list_remove(&s->link);
    list_push_back(&s->to->held_back, &s->link);
}

/* The link is open again: receives the segments that were held back. */
static void release(struct sim_event *event)
{
    struct sim_stream_end *end = container_of(event, struct sim_stream_end, release);
    end->connection->refs++; /* the last segment may hold the only other reference */
    while (!list_empty(&end->held_back) && !is_blocked(end))
        receive_segment(container_of(end->held_back.next, struct segment, link));
    connection_unref(end->connection);
}

void sim_stream_release(struct sim_world *from, struct sim_world *to)
{
    struct sim *sim = to->sim;
    list_for_each(at, &to->stream_ends) {
        struct sim_stream_end *end = container_of(at, struct sim_stream_end, link);
        if (!list_empty(&end->held_back) && other_end(end)->world == from)
            sim_schedule(sim, &end->release, sim->now + sim_net_latency(sim, end->path));
    }
}

/* Drops the segments to this end that a blocked link has held back. */
static void drop_held_back(struct sim_stream_end *end)
{
    end->lost = end->lost || !list_empty(&end->held_back);
    end->connection->refs++; /* the last segment may hold the only other reference */
    list_for_each_safe(at, &end->held_back)
        drop_segment(container_of(at, struct segment, link));
    connection_unref(end->connection);
}

/* Drops the held-back segments of one stream of a crashed machine, in one direction. Segments from the machine are
 * dropped only after a power cut: otherwise its kernel sends them again. Returns false if there is nothing to drop.
 * Each call handles only one stream, because this may free the connection, which changes the list of streams. */
static bool drop_held_back_of_next_stream(struct sim_world *world)
{
    list_for_each(at, &world->stream_ends) {
        struct sim_stream_end *end = container_of(at, struct sim_stream_end, link);
        bool received = !list_empty(&end->held_back);
        bool sent = world->power_lost && !list_empty(&other_end(end)->held_back);
        if (!received && !sent)
            continue;
        drop_held_back(received ? end : other_end(end));
        return true;
    }
    return false;
}

/* ---- Writing ---- */

/* Calls done() of the writes whose bytes were all sent. If `rc` is an error, calls done() of all pending writes. */
static void finish_writes(struct sim_stream_end *end, err_t rc)
{
    /* env_write.impl holds no pointer here: sim_stream_write() stores the write's end offset in the stream in it */
    while (end->first != NULL &&
           (rc != ERR_OK || (uint64_t)(uintptr_t)end->first->impl <= end->sent)) {
        struct env_write *write = end->first;
        end->first = write->next;
        write->done(write, rc);
    }
}

/* Sends the bytes of pending writes in segments, as far as the window has room. Sends a FIN after the last byte if the
 * owner has finished writing. Then calls done() of the completed writes. After a reset, fails all pending writes. */
static void pump(struct sim_event *event)
{
    struct sim_stream_end *end = container_of(event, struct sim_stream_end, pump),
                          *to = other_end(end);
    struct sim *sim = end->connection->sim;
    if (end->closing)
        return; /* run_close() completes the writes */
    size_t unread = to->in.len - to->in_at;
    size_t window = to->path->distance.round_trip_ns != 0 ? SIM_FAR_WINDOW : sim->net.window;
    while (!end->reset && end->iov_at < end->iov_len) {
        size_t used = to->in_flight + unread;
        size_t room = used < window ? window - used : 0;
        struct bytes *head = &end->iov[end->iov_at];
        size_t len = (size_t)sim_random(sim, sim->net.segment_min, sim->net.segment_max);
        len = len < head->len ? len : head->len;
        len = len < room ? len : room;
        if (len == 0 && head->len > 0)
            break; /* the window is full: deliver() schedules the next pump */
        if (len > 0)
            send_segment(end, DATA, bytes_from(head->data, len));
        head->data += len;
        head->len -= len;
        end->backlog -= len;
        end->sent += len;
        if (head->len == 0)
            end->iov_at++;
    }
    if (end->iov_at == end->iov_len)
        end->iov_at = end->iov_len = 0;
    if (end->finished && end->iov_len == 0 && !end->fin_sent && !end->reset) {
        end->fin_sent = true;
        send_segment(end, FIN, (struct bytes){ 0 });
    }
    if (end->reset) {
        end->iov_at = end->iov_len = end->backlog = 0;
        finish_writes(end, ERR_CLOSED);
    } else {
        finish_writes(end, ERR_OK);
    }
}

void sim_stream_write(struct env_stream *stream, const struct bytes *iov, unsigned n,
                      struct env_write *write)
{
    struct sim_stream_end *end = stream_end_of(stream);
    assert(!end->finished && !end->closed);
    write->next = NULL;
    if (end->first == NULL)
        end->first = write;
    else
        end->last->next = write;
    end->last = write;
    must_grow(end->iov, end->iov_cap, end->iov_len + n);
    for (unsigned i = 0; i < n; i++) {
        end->iov[end->iov_len++] = iov[i];
        end->backlog += iov[i].len;
        end->written += iov[i].len;
    }
    write->impl = (void *)(uintptr_t)end->written; /* its end offset, for finish_writes() */
    if (!end->closing)
        schedule_soon(end, &end->pump);
}

size_t sim_stream_backlog(const struct env_stream *stream)
{
    return ((const struct sim_stream_end *)(const void *)stream)->backlog;
}

void sim_stream_finish(struct env_stream *stream)
{
    struct sim_stream_end *end = stream_end_of(stream);
    end->finished = true;
    if (!end->closing)
        schedule_soon(end, &end->pump);
}

/* ---- Reading ---- */

/* Returns true if the owner of the stream takes data now. */
static bool is_reading(const struct sim_stream_end *end)
{
    return end->ops != NULL && !end->paused && !end->closing;
}

/* Passes the received bytes to the owner of the stream. After the last one, reports the end of the stream. */
static void deliver(struct sim_event *event)
{
    struct sim_stream_end *end = container_of(event, struct sim_stream_end, deliver);
    enum { SUGGESTED = 65536 };
    while (is_reading(end) && end->in_at < end->in.len) {
        struct env_room room = end->ops->room(end->user, SUGGESTED);
        assert(room.data != NULL && room.len > 0);
        size_t len = end->in.len - end->in_at;
        len = len < room.len ? len : room.len;
        memcpy(room.data, end->in.data + end->in_at, len);
        end->in_at += len;
        if (end->in_at == end->in.len)
            end->in_at = end->in.len = 0;
        schedule_soon(other_end(end), &other_end(end)->pump); /* the window has room again */
        end->ops->read(end->user, len, ERR_OK);
    }
    bool all_read = end->fin_received && end->in_at == end->in.len;
    if (is_reading(end) && all_read && !end->end_reported) {
        end->end_reported = true;
        end->ops->read(end->user, 0, ERR_CLOSED);
    }
}

void sim_stream_start(struct env_stream *stream, const struct env_stream_ops *ops, void *user)
{
    struct sim_stream_end *end = stream_end_of(stream);
    assert(end->ops == NULL && !end->closing);
    end->ops = ops;
    end->user = user;
    schedule_soon(end, &end->deliver);
}

void sim_stream_pause(struct env_stream *stream)
{
    stream_end_of(stream)->paused = true;
}

void sim_stream_resume(struct env_stream *stream)
{
    struct sim_stream_end *end = stream_end_of(stream);
    end->paused = false;
    if (!end->closing)
        schedule_soon(end, &end->deliver);
}

/* ---- Closing ---- */

/* Completes sim_stream_close(): fails the pending writes, and calls closed() of the user. */
static void run_close(struct sim_event *event)
{
    struct sim_stream_end *end = container_of(event, struct sim_stream_end, close);
    const struct env_stream_ops *ops = end->ops;
    void *user = end->user;
    finish_writes(end, ERR_CLOSED);
    end->closed = true;
    connection_unref(end->connection);
    if (ops != NULL)
        ops->closed(user);
}

void sim_stream_close(struct env_stream *stream)
{
    struct sim_stream_end *end = stream_end_of(stream);
    if (end->closing)
        return;
    end->closing = true;
    end->backlog = end->iov_at = end->iov_len = 0;
    sim_cancel(end->connection->sim, &end->pump);
    sim_cancel(end->connection->sim, &end->deliver);
    if (!sim_world_crashed(end->world) && !end->reset && !end->fin_sent)
        send_segment(end, end->in_at < end->in.len ? RESET : FIN, (struct bytes){ 0 });
    schedule_soon(end, &end->close);
}

void sim_stream_peer(struct env_stream *stream, struct env_peer *ret)
{
    *ret = stream_end_of(stream)->peer;
}

/* ---- Create, reset, crash, clean up ---- */

struct env_stream *sim_stream_of(struct sim_stream_end *end)
{
    return &end->base;
}

static void end_init(struct sim_stream_end *end, struct connection *connection,
                     struct sim_world *world, const struct env_peer *peer)
{
    end->base.env = &world->env;
    end->world = world;
    end->connection = connection;
    end->peer = *peer;
    end->pump =
        (struct sim_event){ .world = world, .fire = pump, .what = "pump", .id = connection->id };
    end->deliver = (struct sim_event){
        .world = world, .fire = deliver, .what = "deliver", .id = connection->id
    };
    end->close = (struct sim_event){
        .world = world, .fire = run_close, .what = "close", .id = connection->id
    };
    end->release = (struct sim_event){
        .world = world, .fire = release, .what = "release", .id = connection->id
    };
    list_init(&end->queued);
    list_init(&end->held_back);
    list_push_back(&world->stream_ends, &end->link);
}

void sim_stream_pair(struct sim_world *client, struct sim_world *server,
                     const struct env_peer *client_sees, const struct env_peer *server_sees,
                     struct sim_stream_end *ret[2])
{
    struct connection *connection = must_calloc(1, sizeof *connection);
    connection->sim = client->sim;
    connection->id = client->sim->next_id++;
    connection->refs = 2;
    end_init(&connection->end[0], connection, client, client_sees);
    end_init(&connection->end[1], connection, server, server_sees);
    connection->end[0].path = &client->sim->paths[server->zone][client->zone];
    connection->end[1].path = &client->sim->paths[client->zone][server->zone];
    ret[0] = &connection->end[0];
    ret[1] = &connection->end[1];
}

/* Resets both ends of a connection at once, like a faulty network device. */
void sim_stream_reset(struct sim_stream_end *end)
{
    struct sim *sim = end->connection->sim;
    if (end->reset || other_end(end)->reset)
        return;
    sim->resets++;
    sim_record_event(sim, end->world, "rst", end->connection->id, 0, 0);
    mark_reset(end);
    mark_reset(other_end(end));
}

size_t sim_stream_reset_all(struct sim_world *world)
{
    size_t count = 0;
    list_for_each(at, &world->stream_ends) {
        struct sim_stream_end *end = container_of(at, struct sim_stream_end, link);
        if (!end->closed && !end->closing && !end->reset) {
            sim_stream_reset(end);
            count++;
        }
    }
    return count;
}

/* Called when a machine crashes. If only the process has died, the kernel sends a reset on each connection. After a
 * power cut nothing is sent. Segments on their way to the machine are lost. */
void sim_stream_crash(struct sim_world *world)
{
    list_for_each(at, &world->stream_ends) {
        struct sim_stream_end *end = container_of(at, struct sim_stream_end, link);
        if (!world->power_lost && !end->closed && !end->reset && !end->closing)
            send_segment(end, RESET, (struct bytes){ 0 });
        end->silent = world->power_lost;
    }
    while (drop_held_back_of_next_stream(world))
        ;
    list_for_each_safe(at, &world->segments)
        drop_segment(container_of(at, struct segment, link));
}

void sim_stream_run_closing(struct sim_world *world)
{
    /* restarts the search after each stream, because a close may change the list */
    for (;;) {
        struct sim_stream_end *found = NULL;
        list_for_each(at, &world->stream_ends) {
            struct sim_stream_end *end = container_of(at, struct sim_stream_end, link);
            if (end->closing && !end->closed) {
                found = end;
                break;
            }
        }
        if (found == NULL)
            return;
        sim_cancel(world->sim, &found->close);
        run_close(&found->close);
    }
}

bool sim_stream_cleanup(struct sim_world *world)
{
    bool clean = true;
    list_for_each_safe(at, &world->segments)
        drop_segment(container_of(at, struct segment, link));
    while (!list_empty(&world->stream_ends)) {
        struct sim_stream_end *end =
            container_of(world->stream_ends.next, struct sim_stream_end, link);
        sim_cancel(world->sim, &end->pump);
        sim_cancel(world->sim, &end->deliver);
        sim_cancel(world->sim, &end->close);
        sim_cancel(world->sim, &end->release);
        list_remove(&end->link);
        end->connection->refs++; /* keeps the connection alive until the end of this iteration */
        drop_held_back(end);
        drop_held_back(other_end(end));
        end->world = NULL;
        if (!end->closed) {
            clean = false;
            end->closed = end->closing = true;
            connection_unref(end->connection);
        }
        connection_unref(end->connection);
    }
    return clean;
}
