#include "wheel.h"

void net_wheel_init(struct net_wheel *w, uint64_t tick_ns, uint64_t now)
{
    w->tick_ns = tick_ns;
    w->at = now / tick_ns;
    for (unsigned i = 0; i < NET_WHEEL_SLOTS; i++)
        list_init(&w->slots[i]);
}

void net_wheel_put(struct net_wheel *w, struct list *node, uint64_t due)
{
    uint64_t tick = due / w->tick_ns + 1; /* rounded up, so that `due` has passed at the visit */
    if (tick <= w->at)
        tick = w->at + 1;
    if (tick >= w->at + NET_WHEEL_SLOTS) /* beyond the wheel: visited before `due` */
        tick = w->at + NET_WHEEL_SLOTS - 1;
    list_remove(node);
    list_push_back(&w->slots[tick % NET_WHEEL_SLOTS], node);
}

void net_wheel_advance(struct net_wheel *w, uint64_t now,
                       void (*visit)(void *user, struct list *node), void *user)
{
    uint64_t now_tick = now / w->tick_ns;
    struct list to_visit;
    list_init(&to_visit);
    /* after a long pause each slot is visited once */
    for (unsigned n = 0; w->at < now_tick && n < NET_WHEEL_SLOTS; n++)
        list_splice(&to_visit, &w->slots[++w->at % NET_WHEEL_SLOTS]);
    w->at = now_tick;
    struct list *node;
    while ((node = list_pop_front(&to_visit)) != NULL)
        visit(user, node);
}
