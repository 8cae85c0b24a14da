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

/* Ends the reservations of the call `since`, and those that have expired. */
void txn_release(struct node_txn *t, uint64_t since)
{
    bool has_released = false;
    if (list_empty(&t->reservations))
        return;
    uint64_t now = env_now(t->node->env), stamp = region_hlc(t->node->regions),
             long_ago = stamp - u64_min(stamp, hlc_pack(t->limits->call.reserve_ms, 0));
    list_for_each_safe(node, &t->reservations) {
        struct txn_reservation *r = container_of(node, struct txn_reservation, link);
        r->holds_after = r->is_of_client ? u64_max(r->since, long_ago) : r->since;
        if (r->since != since && r->until > now && !t->stopped)
            continue;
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
    txn_release(t, 0);
}

void txn_renew(struct node_txn *t, uint64_t since)
{
    list_for_each(node, &t->reservations) {
        struct txn_reservation *r = container_of(node, struct txn_reservation, link);
        if (r->since == since)
            r->until = env_now(t->node->env) + t->limits->call.reserve_ms * MS;
    }
}

bool txn_is_first(const struct node_txn *t, uint32_t ns, const struct txn_span *span,
                  uint64_t since, bool is_of_client)
{
    list_for_each(node, &t->reservations) {
        const struct txn_reservation *r = container_of(node, struct txn_reservation, link);
        if ((is_of_client ? r->since : r->holds_after) < since && r->ns == ns &&
            (txn_span_has(&r->span, span->start) || txn_span_has(span, r->span.start)))
            return false;
    }
    return true;
}

/* Each write looks at all reservations, so there is a limit. Half of the room is for those that have their turn. */
static void reserve(struct node_txn *t, uint32_t ns, const struct txn_span *span, uint64_t since,
                    bool is_of_client)
{
    uint64_t until = env_now(t->node->env) + t->limits->call.reserve_ms * MS;
    uint32_t count = 0, count_max = t->limits->reservations;
    bool is_new = !t->stopped;
    txn_release_expired(t);
    list_for_each(node, &t->reservations) {
        struct txn_reservation *r = container_of(node, struct txn_reservation, link);
        count += r->is_of_client;
        if (r->since == since) {
            r->until = until;
            is_new = is_new && (r->ns != ns || !is_same(&r->span, span));
        }
    }
    if (is_of_client && count > count_max / 2)
        is_new = is_new && count < count_max && txn_is_first(t, ns, span, since, is_of_client);
    if (!is_new)
        return;
    struct txn_reservation *r = must_malloc(sizeof *r + span->start.len + span->end.len);
    *r = (struct txn_reservation){ .ns = ns,
                                   .since = since,
                                   .holds_after = since,
                                   .until = until,
                                   .is_of_client = is_of_client,
                                   .span = txn_span_copy(span, (uint8_t *)(r + 1)) };
    list_init(&r->link);
    list_push_back(&t->reservations, &r->link);
}

bool txn_reserve(struct node_txn *t, uint32_t ns, const struct txn_span *span, uint64_t since)
{
    reserve(t, ns, span, since, /* is_of_client */ false);
    return txn_is_first(t, ns, span, since, /* is_of_client */ false);
}

void txn_reserve_for_client(struct node_txn *t, uint32_t ns, const struct txn_span *span,
                            uint64_t since)
{
    reserve(t, ns, span, since, /* is_of_client */ true);
}

static bool is_held_up(const struct list *reservations, uint32_t ns, struct bytes key,
                       uint64_t since, bool by_clients)
{
    list_for_each(node, reservations) {
        const struct txn_reservation *r = container_of(node, struct txn_reservation, link);
        if ((r->holds_after < since || since == 0) && (by_clients || !r->is_of_client) &&
            r->ns == ns && txn_span_has(&r->span, key))
            return true;
    }
    return false;
}

bool txn_key_is_reserved(const struct list *reservations, uint32_t ns, struct bytes key,
                         uint64_t since)
{
    return is_held_up(reservations, ns, key, since, /* by_clients */ since != 0);
}

bool txn_is_reserved(struct node_txn *t, const struct command *command, uint64_t since)
{
    struct txn_step step;
    struct txn_op op;
    if (list_empty(&t->reservations) || !txn_step_decode(command->value, &step))
        return false;
    bool sweeps = step.kind == TXN_SWEEP;
    txn_release_expired(t);
    while ((step.kind <= TXN_LOCK || sweeps) && txn_take_op(&step.ops, &op))
        if ((op.write != 0 || op.check == TXN_CHECK_ENDED || sweeps) &&
            is_held_up(&t->reservations, command->namespace_id, op.key, since,
                       /* by_clients */ since != 0 && op.write != TXN_WRITE_TOUCH))
            return true;
    return false;
}
