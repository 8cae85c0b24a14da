#include "reserve.h"

#include "base/container.h"
#include "base/duration.h"
#include "base/hlc.h"
#include "base/must.h"
#include "base/u64.h"

static bool is_same(const struct txn_span *a, const struct txn_span *b)
{
    return a->is_key == b->is_key && bytes_equal(a->start, b->start) && bytes_equal(a->end, b->end);
}

static bool is_of(const struct txn_reservation *r, struct txn_reserver by)
{
    return r->by.since == by.since && r->by.ns == by.ns && r->by.is_client == by.is_client;
}

/* Also ends those that have expired. */
void txn_release(struct node_txn *t, struct txn_reserver by)
{
    bool has_released = false;
    if (list_empty(&t->reservations))
        return;
    uint64_t now = env_now(t->node->env), stamp = region_hlc(t->node->regions),
             long_ago = stamp - u64_min(stamp, hlc_pack(t->limits->call.reserve_ms, 0));
    list_for_each_safe(node, &t->reservations) {
        struct txn_reservation *r = container_of(node, struct txn_reservation, link);
        r->holds_after = u64_max(r->by.since, r->by.is_client ? long_ago : 0);
        if (!is_of(r, by) && r->until > now && !t->stopped)
            continue;
        pool_add(&t->reserved, r->by.ns, -1);
        list_remove(node);
        free(r);
        has_released = true;
    }
    if (!has_released)
        return;
    list_for_each(node, &t->pauses) {
        struct txn_pause *p = container_of(node, struct txn_pause, link);
        if (p->awaits_release)
            env_timer_start(t->node->env, &p->timer, 0);
    }
}

void txn_release_expired(struct node_txn *t)
{
    txn_release(t, (struct txn_reserver){ 0 });
}

void txn_renew(struct node_txn *t, struct txn_reserver by)
{
    list_for_each(node, &t->reservations) {
        struct txn_reservation *r = container_of(node, struct txn_reservation, link);
        if (is_of(r, by))
            r->until = env_now(t->node->env) + t->limits->call.reserve_ms * MS;
    }
}

void txn_reserve(struct node_txn *t, struct txn_reserver by, const struct txn_span *span)
{
    uint64_t until = env_now(t->node->env) + t->limits->call.reserve_ms * MS;
    bool is_new = !t->stopped;
    list_for_each(node, &t->reservations) {
        struct txn_reservation *r = container_of(node, struct txn_reservation, link);
        if (is_of(r, by)) {
            r->until = until;
            is_new = is_new && !is_same(&r->span, span);
        }
    }
    if (!is_new)
        return;
    struct txn_reservation *r = must_malloc(sizeof *r + span->start.len + span->end.len);
    *r = (struct txn_reservation){ .by = by,
                                   .holds_after = by.since,
                                   .until = until,
                                   .span = txn_span_copy(span, (uint8_t *)(r + 1)) };
    list_init(&r->link);
    list_push_back(&t->reservations, &r->link);
    pool_add(&t->reserved, by.ns, 1);
}

/* A client's transaction stays in line however long that is, because it could not commit beside an older one. */
bool txn_is_first(const struct node_txn *t, struct txn_reserver by, const struct txn_span *span)
{
    list_for_each(node, &t->reservations) {
        const struct txn_reservation *r = container_of(node, struct txn_reservation, link);
        if ((by.is_client ? r->by.since : r->holds_after) < by.since && r->by.ns == by.ns &&
            (txn_span_has(&r->span, span->start) || txn_span_has(span, r->span.start)))
            return false;
    }
    return true;
}

bool txn_has_reserved(const struct node_txn *t, uint32_t ns, uint64_t place)
{
    if (place == 0)
        return false;
    list_for_each(node, &t->reservations)
        if (is_of(container_of(node, struct txn_reservation, link),
                  (struct txn_reserver){ ns, place, .is_client = true }))
            return true;
    return false;
}

static bool is_held_up(const struct list *reservations, uint32_t ns, struct bytes key,
                       uint64_t since, bool by_clients)
{
    list_for_each(node, reservations) {
        const struct txn_reservation *r = container_of(node, struct txn_reservation, link);
        if ((r->holds_after < since || since == 0) && (by_clients || !r->by.is_client) &&
            r->by.ns == ns && txn_span_has(&r->span, key))
            return true;
    }
    return false;
}

bool txn_key_is_reserved(const struct list *reservations, uint32_t ns, struct bytes key,
                         uint64_t since)
{
    return is_held_up(reservations, ns, key, since, /* by_clients */ since != 0);
}

bool txn_is_reserved(struct node_txn *t, const struct command *command, uint64_t since,
                     uint64_t place)
{
    struct txn_step step;
    struct txn_op op;
    uint32_t ns = command->namespace_id;
    if (list_empty(&t->reservations) || pool_held(&t->reserved, ns) == 0 ||
        !txn_step_decode(command->value, &step))
        return false;
    bool sweeps = step.kind == TXN_SWEEP;
    txn_release_expired(t);
    since = txn_has_reserved(t, ns, place) ? place : since;
    while ((step.kind <= TXN_LOCK || sweeps) && txn_take_op(&step.ops, &op))
        if ((op.write != 0 || op.check == TXN_CHECK_ENDED || sweeps) &&
            is_held_up(&t->reservations, ns, op.key, since,
                       /* by_clients */ since != 0 && op.write != TXN_WRITE_TOUCH))
            return true;
    return false;
}
