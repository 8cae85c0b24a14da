#include "reserve.h"

#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"

static bool is_same(const struct txn_span *a, const struct txn_span *b)
{
    return a->is_key == b->is_key && bytes_equal(a->start, b->start) && bytes_equal(a->end, b->end);
}

/* Ends the reservations of the call `since`, and those that have expired. */
void txn_release(struct node_txn *t, uint64_t since)
{
    bool has_released = false;
    list_for_each_safe(node, &t->reservations) {
        struct txn_reservation *r = container_of(node, struct txn_reservation, link);
        if (r->since != since && r->until > env_now(t->node->env) && !t->stopped)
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

bool txn_reserve(struct node_txn *t, uint32_t ns, const struct txn_span *span, uint64_t since)
{
    uint64_t until = env_now(t->node->env) + t->limits->call.reserve_ms * MS;
    bool is_new = !t->stopped, is_first = true;
    txn_release_expired(t);
    list_for_each(node, &t->reservations) {
        struct txn_reservation *r = container_of(node, struct txn_reservation, link);
        if (r->since == since) {
            r->until = until;
            is_new = is_new && (r->ns != ns || !is_same(&r->span, span));
        } else if (r->since < since && r->ns == ns &&
                   (txn_span_has(&r->span, span->start) || txn_span_has(span, r->span.start))) {
            is_first = false;
        }
    }
    if (!is_new)
        return is_first;
    struct txn_reservation *r = must_malloc(sizeof *r + span->start.len + span->end.len);
    *r = (struct txn_reservation){
        .ns = ns, .since = since, .until = until, .span = txn_span_copy(span, (uint8_t *)(r + 1))
    };
    list_init(&r->link);
    list_push_back(&t->reservations, &r->link);
    return is_first;
}

bool txn_key_is_reserved(const struct list *reservations, uint32_t ns, struct bytes key,
                         uint64_t since)
{
    list_for_each(node, reservations) {
        const struct txn_reservation *r = container_of(node, struct txn_reservation, link);
        if ((r->since < since || since == 0) && r->ns == ns && txn_span_has(&r->span, key))
            return true;
    }
    return false;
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
            txn_key_is_reserved(&t->reservations, command->namespace_id, op.key, since))
            return true;
    return false;
}
