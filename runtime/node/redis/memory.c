/* The memory of connections, messages and scripts, which has one limit.
 *
 *   | idle connections, scripts | buffers: 2/8 of the rest | 1/8: the users' shares | the command with the turn |
 *
 * 1. Bytes count once, and until they are freed: a message for all its subscribers, a call after its client has left.
 * 2. Memory is *short* for a user when the buffers have used their part, and the user its share. The user's large
 *    commands and the replies of its large reads then take turns, and their input waits in the kernel. A command needs
 *    twice its size while it runs.
 * 3. The next turn goes to the user whose last one is longest ago. A user who waits for credit has none.
 * 4. Only clients for which the node waits are closed to make room: those that are slow while no turn ends, and above
 *    the limit those of the user who holds most. */
#include "redis_int.h"

enum {
    SMALL = REDIS_LARGE / 16, /* bytes for which no client is blamed */
    TICK_BYTES = 128 << 10,   /* a client that sends or reads fewer in a tick is slow, */
    SLOW_TICKS = 3,           /* and is closed after so many in a row */
};
#define TICK_NS (500 * MS)

/* ---- Counting ---- */

void redis_memory_add(struct node_redis *r, int64_t bytes)
{
    if (bytes < 0 && !list_empty(&r->memory.starved))
        env_timer_start(r->env, &r->memory.wake, 0);
    account_add(r->memory.all, bytes);
}

void redis_memory_count(struct redis_conn *c, uint64_t bytes)
{
    redis_memory_add(c->owner, (int64_t)(bytes - c->counted));
    c->account->bytes += bytes - c->counted;
    c->counted = bytes;
}

/* Returns so many eighths of what idle connections and scripts leave. */
static uint64_t eighths(const struct node_redis *r, uint64_t count)
{
    uint64_t fixed = r->stats.connections * r->memory.per_conn + r->scripts.bytes;
    return fixed < r->memory.all->limit ? (r->memory.all->limit - fixed) / 8 * count : 0;
}

static bool uses_eighths(const struct node_redis *r, uint64_t count)
{
    return !account_has_room(r->memory.all, eighths(r, 8 - count));
}

bool redis_memory_is_short(const struct redis_conn *c)
{
    const struct node_redis *r = c->owner;
    const struct redis_account *a = c->account;
    return uses_eighths(r, 2) &&
           a->bytes > a->conns * r->memory.per_conn + eighths(r, 1) / r->accounts.connected;
}

/* Very many connections could fill the memory with commands below REDIS_LARGE. */
size_t redis_memory_large_input(const struct redis_conn *c)
{
    const struct node_redis *r = c->owner;
    return r->memory.favoured != c && uses_eighths(r, 3) ? SMALL : REDIS_LARGE;
}

/* ---- Turns ---- */

static void give_turn(struct redis_conn *c)
{
    struct node_redis *r = c->owner;
    r->memory.favoured = c;
    r->memory.is_served = false;
    c->account->last_turn = ++r->memory.turns;
}

bool redis_memory_take_turn(struct redis_conn *c)
{
    if (!redis_memory_is_short(c))
        return true;
    if (c->owner->memory.favoured == NULL && !redis_is_in_debt(c))
        give_turn(c);
    return c->owner->memory.favoured == c;
}

/* A reply may take a sixteenth of what is left of half of the memory. So larger ones leave room for smaller ones. */
bool redis_memory_may_reply(struct redis_conn *c, size_t bytes)
{
    return bytes <= REDIS_LARGE || redis_memory_take_turn(c) ||
           account_has_room(c->owner->memory.all, eighths(c->owner, 4) + 16 * bytes);
}

void redis_memory_end_turn(struct redis_conn *c)
{
    struct node_redis *r = c->owner;
    struct redis_conn *next = NULL;
    if (r->memory.favoured != c)
        return;
    /* Those who have come with a slow client may be slow too. So every other turn then goes to the end of the line. */
    bool takes_last = c->pace.slow_ticks == SLOW_TICKS && r->memory.turns % 2 == 0;
    list_for_each(node, &r->memory.starved) {
        struct redis_conn *other = container_of(node, struct redis_conn, starved);
        bool can_use_it = (other->progress.needs_turn || redis_conn_queued(other).len == 0) &&
                          !redis_is_in_debt(other);
        if (can_use_it && (next == NULL || other->account->last_turn < next->account->last_turn ||
                           (takes_last && other->account == next->account)))
            next = other;
    }
    r->memory.favoured = NULL;
    if (next != NULL)
        give_turn(next);
    env_timer_stop(r->env, &r->memory.tick);
    env_timer_start(r->env, &r->memory.wake, 0);
}

bool redis_memory_may_read(struct redis_conn *c, bool is_ahead)
{
    struct node_redis *r = c->owner;
    size_t queued = redis_conn_queued(c).len;
    /* A blocked client is always read from. Otherwise it could take an element after it has left. */
    bool is_blocked = c->progress.blocked_until != 0 && c->is_busy;
    if (is_blocked || (r->memory.is_served && c->io.out.len + c->io.sending.len < REDIS_LARGE))
        redis_memory_end_turn(c);
    bool is_large = !is_blocked && redis_memory_is_short(c) &&
                    queued + c->io.parser.partial >= redis_memory_large_input(c);
    is_ahead = c->is_busy && !is_blocked && (is_ahead || is_large);
    bool is_starved = c->progress.needs_turn ||
                      (is_large && !is_ahead && !(queued == 0 && redis_memory_take_turn(c)));
    if (!is_starved)
        list_remove(&c->starved);
    else if (!list_linked(&c->starved))
        list_push_back(&r->memory.starved, &c->starved);
    if (is_starved && !env_timer_active(&r->memory.tick))
        env_timer_start(r->env, &r->memory.tick, TICK_NS);
    return !is_ahead && !is_starved;
}

static void wake_starved(struct env_timer *timer)
{
    struct node_redis *r = container_of(timer, struct node_redis, memory.wake);
    struct list starved;
    list_init(&starved);
    list_splice(&starved, &r->memory.starved);
    while (!list_empty(&starved))
        redis_advance(container_of(list_pop_front(&starved), struct redis_conn, starved));
}

/* ---- Making room ---- */

static void disconnect(struct redis_conn *c)
{
    logger_warn(c->owner->node->log,
                "a Redis client was disconnected to free memory: it should read its replies and "
                "send less at once, or raise redis.memory_bytes",
                logger_text("client", c->session.peer.address),
                logger_u64("bytes", c->counted + c->io.shared_bytes));
    c->owner->stats.evicted++;
    redis_conn_close(c);
}

/* Returns true if the connection holds memory, which only its client can free. */
static bool is_to_blame(const struct redis_conn *c)
{
    bool is_held_up = list_linked(&c->starved) || (c->is_busy && c->progress.blocked_until == 0);
    return c->state < REDIS_CLOSING &&
           c->counted + c->io.shared_bytes >= c->owner->memory.per_conn + SMALL &&
           (!is_held_up || env_stream_backlog(c->io.stream) >= SMALL);
}

/* No turn has ended for a tick. */
static void close_slow(struct env_timer *timer)
{
    struct node_redis *r = container_of(timer, struct node_redis, memory.tick);
    if (list_empty(&r->memory.starved))
        return;
    env_timer_start(r->env, timer, TICK_NS);
    env_timer_start(r->env, &r->memory.wake, 0); /* a debt may have ended */
    if (r->memory.favoured != NULL && r->memory.favoured->is_busy)
        return;
    list_for_each(node, &r->conns.all) {
        struct redis_conn *c = container_of(node, struct redis_conn, link);
        bool is_under_way = c->io.parser.partial + redis_output_unsent(c) >= REDIS_LARGE;
        if (c->state >= REDIS_CLOSING)
            continue;
        int64_t moved = (int64_t)(c->pace.moved - env_stream_backlog(c->io.stream));
        bool is_slow = moved - c->pace.at_tick < TICK_BYTES &&
                       (c == r->memory.favoured || (is_under_way && is_to_blame(c)));
        c->pace.at_tick = moved;
        c->pace.slow_ticks = is_slow ? c->pace.slow_ticks + 1 : 0;
        if (c->pace.slow_ticks == SLOW_TICKS)
            disconnect(c);
    }
}

/* Strangers go first. If nobody is to blame, the connection with the most goes. */
static struct redis_conn *find_worst(struct node_redis *r)
{
    struct redis_conn *worst = NULL;
    uint64_t most = 0;
    list_for_each(node, &r->accounts.all)
        container_of(node, struct redis_account, link)->blamed_bytes = 0;
    list_for_each(node, &r->conns.all) {
        struct redis_conn *c = container_of(node, struct redis_conn, link);
        c->account->blamed_bytes += is_to_blame(c) ? c->counted - r->memory.per_conn : 0;
    }
    list_for_each(node, &r->conns.all) {
        struct redis_conn *c = container_of(node, struct redis_conn, link);
        uint64_t weight = c->counted + c->io.shared_bytes;
        if (is_to_blame(c))
            weight +=
                c->account == r->accounts.unknown ? r->memory.all->limit : c->account->blamed_bytes;
        if (c->state < REDIS_CLOSING && weight > most) {
            worst = c;
            most = weight;
        }
    }
    return worst;
}

void redis_memory_keep_limit(struct node_redis *r)
{
    for (struct redis_conn *worst; r->memory.all->used > r->memory.all->limit + r->memory.leaving &&
                                   (worst = find_worst(r)) != NULL;)
        disconnect(worst);
}

void redis_memory_init(struct node_redis *r)
{
    list_init(&r->memory.starved);
    r->memory.wake.fire = wake_starved;
    r->memory.tick.fire = close_slow;
}
