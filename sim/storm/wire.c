/* The network between stores. Batches of messages arrive late, sometimes out of order, or never. */
#include "storm_int.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"

struct message {
    struct list node;
    struct storm *storm;
    struct env_timer timer; /* runs on the receiver's machine */
    uint64_t from, to;
    struct buf body;
    bool reset;  /* not a batch: reports to the receiver that the sender's connections have ended */
    bool copies; /* as in struct promises */
    bool held;   /* waits, because the receiver is down */
};

static struct storm_machine *machine_of(struct storm *s, uint64_t store)
{
    return &s->machines[store - 1];
}

static void message_free(struct message *m)
{
    list_remove(&m->node);
    buf_free(&m->body);
    free(m);
}

/* A batch of messages, or the report of a broken connection, has arrived at a store. */
static void arrive(struct env_timer *timer)
{
    struct message *m = container_of(timer, struct message, timer);
    struct storm *s = m->storm;
    struct storm_machine *receiver = machine_of(s, m->to);
    struct err e = { 0 };
    if (m->reset) {
        region_store_unreachable(receiver->regions, m->from);
    } else if (storm_now(s) >= s->cut_until[m->from][m->to]) {
        storm_clock_end_time_alone(receiver);
        if (m->copies && s->draw.txn.history_s != 0)
            storm_copies_arrive(receiver, buf_bytes(&m->body));
        if (region_store_receive(receiver->regions, m->from, buf_bytes(&m->body), &e) != ERR_OK)
            storm_fail(s, "store %u refuses a batch of store %u: %s", (unsigned)m->to,
                       (unsigned)m->from, e.msg);
    }
    message_free(m);
}

/* Returns the time that distance and bandwidth add to a message. */
static uint64_t distance_ns(struct storm *s, const struct message *m)
{
    uint64_t now = storm_now(s), *busy_until = &s->busy_until[m->from][m->to];
    if (s->calm || m->from % 2 == m->to % 2)
        return 0;
    *busy_until = *busy_until > now ? *busy_until : now;
    if (s->draw.wire.bytes_per_s != 0)
        *busy_until += m->body.len * SECOND / s->draw.wire.bytes_per_s;
    return *busy_until - now + s->draw.wire.far_ns;
}

static struct message *message_new(struct storm *s, uint64_t from, uint64_t to, struct buf *body)
{
    struct message *m = must_calloc(1, sizeof *m);
    m->storm = s;
    m->from = from;
    m->to = to;
    m->reset = body == NULL;
    m->copies = s->promises.copies;
    if (body != NULL)
        m->body = buf_take(body);
    m->timer.fire = arrive;
    list_push_back(&s->messages, &m->node);
    m->held = machine_of(s, to)->world == NULL;
    return m;
}

void storm_wire_send_late(struct storm *s, uint64_t from, uint64_t to, struct buf *body,
                          uint64_t ns)
{
    struct message *m = message_new(s, from, to, body);
    if (!m->held)
        env_timer_start(machine_of(s, to)->env, &m->timer, ns);
}

/* Sends a batch of messages. `body` NULL: reports to the receiver that the sender's connections have ended. */
static void send(struct storm *s, uint64_t from, uint64_t to, struct buf *body)
{
    struct message *m = message_new(s, from, to, body);
    if (m->held)
        return;
    uint64_t at = storm_now(s) > s->congested_until[to] ? storm_now(s) : s->congested_until[to];
    at = at > s->stalled_until[from][to] ? at : s->stalled_until[from][to];
    at += distance_ns(s, m) + storm_random(s, MS / 20, s->draw.wire.delay_max_ns);
    if (!s->calm && storm_chance(s, s->draw.wire.tail_ppm))
        at += storm_random(s, 0, s->draw.wire.tail_max_ns);
    if (s->draw.wire.in_order && at < s->arrival[from][to])
        at = s->arrival[from][to];
    s->arrival[from][to] = at;
    env_timer_start(machine_of(s, to)->env, &m->timer, at - storm_now(s));
}

/* Decides at random whether a message to a store that is down waits until the store is up; if not, it is lost. */
static bool draw_held(struct storm *s)
{
    return !s->calm && storm_chance(s, s->draw.wire.held_ppm);
}

/* Sometimes causes a fault that makes a snapshot late: the next leader sends newer entries to the receiver before the
 * snapshot has arrived. Called when `m` sends a batch to store `other`, if promises_add() has set one of these flags:
 *
 *   promises.offer       `m` offers a snapshot to `other`. The fault hits `m` before the whole snapshot is sent.
 *   promises.overtaken   `m` acknowledges newer entries to `other`, the next leader. Messages from `other` are lost for
 *                        some seconds, so `m` does not learn that these entries are committed. */
static void delay_snapshot(struct storm_machine *m, uint64_t other)
{
    struct storm *s = m->storm;
    if (s->calm || !storm_chance(s, s->late_snapshot_ppm))
        return;
    if (s->promises.offer)
        storm_fault_after_offer(m, other);
    if (s->promises.overtaken)
        storm_wire_cut(s, other, m->id, storm_random(s, SECOND, 6 * SECOND));
}

static bool passes(struct storm *s, uint64_t store, const struct region_message *m)
{
    if (storm_now(s) < s->heals_at_ns && m->raft.type == REGION_MSG_MEMBER && m->raft.ctx != 0)
        return false;
    return (store != s->muted.store || m->region_id != s->muted.region) &&
           (s->filter == NULL || s->filter->passes(s->filter, store, m));
}

/* Removes the messages that a scene withholds from a valid batch to `store`, and gives faults to its hints. */
static void drop_messages(struct storm *s, uint64_t store, bool hits_hints, struct buf *body)
{
    struct region_batch_reader reader = { 0 };
    struct region_message m;
    struct buf rest = { 0 }, room = { 0 };
    err_t rc = region_batch_open(&reader, buf_bytes(body), NULL);
    if (rc == ERR_OK)
        rc = region_batch_begin(&rest, reader.from_store, reader.to_store, reader.hlc);
    while (rc == ERR_OK && (rc = region_batch_next(&reader, &m, NULL)) == ERR_OK)
        if (passes(s, store, &m) && (!hits_hints || storm_hints_hit(s, &reader, &m, &room)))
            rc = region_batch_add(&rest, &m);
    if (rc != ERR_NOT_FOUND || region_batch_end(&rest, &reader.status) != ERR_OK)
        abort();
    region_batch_reader_free(&reader);
    buf_free(&room);
    buf_free(body);
    *body = rest;
}

static void check_offers(struct storm_machine *from, struct bytes body)
{
    struct region_batch_reader reader = { 0 };
    struct region_message m;
    struct region_info info;
    must(region_batch_open(&reader, body, NULL));
    while (region_batch_next(&reader, &m, NULL) == ERR_OK)
        if (m.raft.type == RAFT_MSG_SNAP &&
            region_info(from->regions, m.region_id, &info) == ERR_OK && info.damaged &&
            info.version == m.version)
            storm_fail(from->storm, "store %u offers a snapshot of its damaged region %llu",
                       (unsigned)from->id, (unsigned long long)info.id);
    region_batch_reader_free(&reader);
}

void storm_wire_send(void *machine, uint64_t store, struct buf *body)
{
    struct storm_machine *m = machine;
    struct storm *s = m->storm;
    struct err e = { 0 };
    if (store == 0 || store > s->draw.stores)
        storm_fail(s, "store %u sends to store %llu, which does not exist", (unsigned)m->id,
                   (unsigned long long)store);
    /* what a crashing (`dead`) store sends is lost, so it promises nothing */
    if (!m->dead && promises_add(&s->promises, buf_bytes(body), &e) != ERR_OK)
        storm_fail(s, "store %u: %s", (unsigned)m->id, e.msg);
    if (!m->dead && s->promises.offer && m->is_damaged && m->regions != NULL)
        check_offers(m, buf_bytes(body));
    if (!m->dead && (s->promises.offer || s->promises.overtaken))
        delay_snapshot(m, store);
    bool lost = m->dead || storm_now(s) < s->cut_until[m->id][store] ||
                (machine_of(s, store)->world == NULL && !draw_held(s)) ||
                (!s->calm && storm_chance(s, s->draw.wire.loss_ppm));
    if (lost) {
        buf_free(body);
        return;
    }
    bool hits_hints = storm_hints_are_hit(s);
    if (hits_hints || store == s->muted.store || s->filter != NULL || storm_now(s) < s->heals_at_ns)
        drop_messages(s, store, hits_hints, body);
    send(s, m->id, store, body);
}

/* Called for each replica of a store: fails the run if the replica has broken a promise. */
static void check_replica(void *user, const struct region_info *info)
{
    const struct storm_machine *m = user;
    const struct promises *p = &m->storm->promises;
    struct err e = { 0 };
    if (promises_check(p, info, &e) != ERR_OK ||
        (!m->start_was_hindered && promises_check_epoch(p, info, &e) != ERR_OK))
        storm_fail(m->storm, "store %u: %s", (unsigned)m->id, e.msg);
}

void storm_check_promises(struct storm_machine *m)
{
    if (m->regions != NULL)
        region_each(m->regions, check_replica, m);
}

void storm_wire_cut(struct storm *s, uint64_t from, uint64_t to, uint64_t ns)
{
    s->cut_until[from][to] = storm_now(s) + ns;
}

void storm_wire_down(struct storm_machine *m, bool reset)
{
    struct storm *s = m->storm;
    list_for_each_safe(node, &s->messages) {
        struct message *one = container_of(node, struct message, node);
        if (one->to != m->id || one->held)
            continue;
        env_timer_stop(m->env, &one->timer);
        one->held = !one->reset && draw_held(s);
        if (!one->held)
            message_free(one);
    }
    for (unsigned i = 0; i < s->draw.stores; i++) {
        const struct storm_machine *other = &s->machines[i];
        s->arrival[i + 1][m->id] = 0;
        if (reset && other != m && other->world != NULL && !other->dead)
            send(s, m->id, i + 1, /* body */ NULL);
    }
}

void storm_wire_up(struct storm_machine *m)
{
    struct storm *s = m->storm;
    list_for_each(node, &s->messages) {
        struct message *one = container_of(node, struct message, node);
        if (one->to != m->id || !one->held)
            continue;
        one->held = false;
        /* some senders connect again at once, others after up to 2 s */
        uint64_t reconnect_max_ns =
            storm_chance(s, 50 * PERCENT) ? 2 * s->draw.wire.delay_max_ns : 2 * SECOND;
        env_timer_start(m->env, &one->timer, storm_random(s, 0, reconnect_max_ns));
    }
}
