#include "queues.h"

#include <assert.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/keys.h"
#include "base/must.h"
#include "finish.h"

/* ---- The queue of a key; it exists while it has a place ----------------------------------- */

struct queue {
    struct list places;
    size_t name_len;
    uint8_t name[];
};

struct txn_place {
    struct list link;
    struct queue *queue;
    void *owner;
    struct txn_place *next; /* of the same owner */
};

static struct queue *find(const struct map *queues, uint32_t ns, struct bytes key)
{
    uint8_t room[REGION_KEY_MAX];
    return queues->count > 0 ? map_get(queues, keys_encode(ns, key, room)) : NULL;
}

static bool is_first(const struct txn_place *place)
{
    return place->queue->places.next == &place->link;
}

/* Adds a place at the end of the key's queue, and at the head of `*places`. */
static void join(struct map *queues, uint32_t ns, struct bytes key, void *owner,
                 struct txn_place **places)
{
    uint8_t room[REGION_KEY_MAX];
    struct bytes name = keys_encode(ns, key, room);
    struct queue *q = map_get(queues, name);
    if (q == NULL) {
        q = must_malloc(sizeof *q + name.len);
        list_init(&q->places);
        q->name_len = name.len;
        memcpy(q->name, name.data, name.len);
        must(map_put(queues, bytes_from(q->name, name.len), q, NULL));
    }
    struct txn_place *place = must_malloc(sizeof *place);
    *place = (struct txn_place){ .queue = q, .owner = owner, .next = *places };
    list_init(&place->link);
    list_push_back(&q->places, &place->link);
    *places = place;
}

/* Removes the head of `*places`. Returns the owner that this has made the first of the queue; NULL: none. */
static void *leave(struct map *queues, struct txn_place **places)
{
    struct txn_place *place = *places;
    struct queue *q = place->queue;
    void *next = is_first(place) && place->link.next != &q->places
                     ? container_of(place->link.next, struct txn_place, link)->owner
                     : NULL;
    *places = place->next;
    list_remove(&place->link);
    free(place);
    if (list_empty(&q->places))
        free(map_remove(queues, bytes_from(q->name, q->name_len)));
    return next;
}

/* ---- Waiters ------------------------------------------------------------------------------ */

static void wake(struct txn_pause *p)
{
    if (p->txn != NULL)
        env_timer_start(p->txn->node->env, &p->timer, 0);
}

static void changed(struct region_observer *o, uint64_t region, const struct txn_change *change)
{
    const struct node_txn *t = container_of(o, struct node_txn, observer);
    bool may_unlock = change->kind == TXN_CHANGE_SILENT && change->lock.attempt == 0;
    struct queue *q = may_unlock ? find(&t->waiters, change->ns, change->key) : NULL;
    (void)region;
    if (q == NULL)
        return;
    list_for_each(node, &q->places)
        wake(container_of(node, struct txn_place, link)->owner);
}

void txn_waiter_add(struct txn_pause *p, uint32_t ns, struct bytes key)
{
    join(&p->txn->waiters, ns, key, p, &p->places);
    txn_finish_hurry(p->txn, ns, key);
}

void txn_waiter_keep(struct node_txn *t, struct txn_pause *p, uint32_t ns, struct bytes key)
{
    join(&t->waiters, ns, key, p, &p->places);
}

void txn_waiter_remove(struct node_txn *t, struct txn_pause *p)
{
    while (p->places != NULL)
        leave(&t->waiters, &p->places);
}

bool txn_key_has_waiter(const struct node_txn *t, uint32_t ns, struct bytes key)
{
    return find(&t->waiters, ns, key) != NULL;
}

bool txn_overtakes_waiter(const struct node_txn *t, const struct command *command)
{
    struct txn_step step;
    struct txn_op op;
    if (t->waiters.count == 0 || !txn_step_decode(command->value, &step) || step.kind != TXN_LOCK)
        return false;
    while (txn_take_op(&step.ops, &op))
        if (txn_key_has_waiter(t, command->namespace_id, op.key))
            return true;
    return false;
}

/* ---- Turns -------------------------------------------------------------------------------- */

struct txn_turn {
    struct node_txn *txn;
    struct txn_place *places;
    uint32_t behind;         /* in how many queues it is not the first */
    struct txn_pause *pause; /* valid while it is behind */
    struct env_timer timer;  /* runs from then on */
    struct env_timer *delay; /* of txn_turn_note_delay(); may be NULL */
};

static void turn_end(struct env_timer *timer)
{
    struct txn_turn *turn = container_of(timer, struct txn_turn, timer);
    while (turn->places != NULL) {
        struct txn_turn *next = leave(&turn->txn->turns, &turn->places);
        if (next != NULL && --next->behind == 0) {
            wake(next->pause);
            env_timer_start(turn->txn->node->env, &next->timer, turn->txn->limits->turn_ms * MS);
        }
    }
}

bool txn_turn_take(struct node_txn *t, const struct txn_request *r, struct txn_pause *p,
                   struct txn_turn **turn)
{
    if (*turn != NULL && (*turn)->places != NULL)
        return (*turn)->behind == 0;
    txn_turn_free(*turn);
    struct txn_turn *own = *turn = must_malloc(sizeof *own);
    *own = (struct txn_turn){ .txn = t, .pause = p, .timer.fire = turn_end };
    for (const struct txn_op *op = r->ops; op < r->ops + r->count; op++) {
        if (op->write == 0)
            continue;
        join(&t->turns, r->message->namespace_id, op->key, own, &own->places);
        own->behind += !is_first(own->places);
        const struct txn_turn *first =
            container_of(own->places->queue->places.next, struct txn_place, link)->owner;
        if (first->delay != NULL && env_timer_active(first->delay))
            env_timer_start(t->node->env, first->delay, 0);
    }
    if (own->behind == 0)
        env_timer_start(t->node->env, &own->timer, t->limits->turn_ms * MS);
    return own->behind == 0;
}

bool txn_turn_is_awaited(const struct txn_turn *turn)
{
    for (const struct txn_place *p = turn != NULL ? turn->places : NULL; p != NULL; p = p->next)
        if (p->link.next != &p->queue->places)
            return true;
    return false;
}

void txn_turn_note_delay(struct txn_turn *turn, struct env_timer *delay)
{
    if (turn != NULL)
        turn->delay = delay;
}

void txn_turn_free(struct txn_turn *turn)
{
    if (turn == NULL)
        return;
    env_timer_stop(turn->txn->node->env, &turn->timer);
    turn_end(&turn->timer);
    free(turn);
}

/* ---- Opening and closing ------------------------------------------------------------------ */

void txn_queues_init(struct node_txn *t)
{
    uint64_t seed = storage_ident(t->node->store)->incarnation; /* unknown to clients */
    map_init(&t->waiters, seed);
    map_init(&t->turns, seed);
    t->observer.changed = changed;
    region_observe(t->node->regions, &t->observer);
}

void txn_queues_free(struct node_txn *t)
{
    assert(t->waiters.count == 0 && t->turns.count == 0);
    map_free(&t->waiters);
    map_free(&t->turns);
}
