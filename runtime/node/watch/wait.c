/* Polls that wait for an event. Apply only starts a timer. Then one pass compares all of them with the new changes, so
 * the work grows with the sum of polls and changes, not with their product. */
#include "watch_int.h"

/* Without changes, the next pass comes after this time. It notices splits, new leaders and a stop. */
#define IDLE_NS (100 * MS)
/* Each poll delays a pass by many times what it adds to it, so passes take a small share of the loop. */
#define DELAY_PER_POLL_NS UINT64_C(4000)

static void pass_by(struct node_watches *w, uint64_t due)
{
    uint64_t now = env_now(w->node->env);
    due = due < now + IDLE_NS ? due : now + IDLE_NS;
    if (!env_timer_active(&w->timer) || due < w->timer.node.due)
        env_timer_start(w->node->env, &w->timer, due > now ? due - now : 0);
}

void watch_wait(struct watch_poll *p)
{
    struct node_watches *w = p->owner;
    if (list_empty(&w->waiting))
        w->examined = w->ring.next;
    list_push_back(&w->waiting, &p->link);
    pass_by(w, p->until);
}

void watch_wait_changed(struct node_watches *w)
{
    if (!list_empty(&w->waiting) && w->ring.next == w->examined + 1)
        pass_by(w, env_now(w->node->env) + w->polls * DELAY_PER_POLL_NS);
}

/* Brings a poll up to date. False: it has events, or the watcher has to ask again. */
static bool stays_idle(struct watch_poll *p, const struct watch_recent *recent, uint64_t examined)
{
    struct node_watches *w = p->owner;
    struct region_changes region;
    struct region_hint hint;
    struct err e;
    if (region_changes_at(w->node->regions, &(struct region_context){ 0 }, p->range.ns,
                          p->range.start, &region, &hint, &e) != ERR_OK ||
        watch_passes(&p->range, region.end) ||
        p->mark < region_store_loss_accepted_at(w->node->regions)) /* it must not pass the loss */
        return false;
    uint64_t from = watch_recent_touch(recent, &p->range) ? examined : w->ring.next;
    return watch_poll_ring(p, &region, from, w->limits->watch.woken_bytes) && p->events.len == 0;
}

void watch_wait_fired(struct env_timer *timer)
{
    struct node_watches *w = container_of(timer, struct node_watches, timer);
    uint64_t now = env_now(w->node->env), due = UINT64_MAX, examined = w->examined;
    struct watch_recent recent = watch_ring_recent(&w->ring, examined);
    struct list polls; /* a list of its own, because a response may bring a new poll */
    list_init(&polls);
    list_splice(&polls, &w->waiting);
    w->examined = w->ring.next;
    while (!list_empty(&polls)) {
        struct watch_poll *p = container_of(list_pop_front(&polls), struct watch_poll, link);
        if (stays_idle(p, &recent, examined) && now < p->until && w->node->state == NODE_SERVING) {
            due = p->until < due ? p->until : due;
            list_push_back(&w->waiting, &p->link);
        } else {
            watch_answer(p); /* at once: only then do its events count against the memory limit */
        }
    }
    free(recent.records);
    uint64_t earliest = now + w->polls * DELAY_PER_POLL_NS;
    if (!list_empty(&w->waiting))
        pass_by(w, due > earliest ? due : earliest);
}
