/* Polls that wait for an event. Apply only starts a timer. Then one pass compares all of them with the new changes, so
 * the work grows with the sum of polls and changes, not with their product.
 *
 * The release of a lock wakes only the oldest poll with `awaits_release`. If all were woken, each handover would cost
 * every waiter a poll, a read and a failed commit. The others keep their marks, so they lose no release. */
#include "watch_int.h"

#include "base/u64.h"

/* Without changes, the next pass comes after this time. It notices splits, new leaders and a stop. */
#define IDLE_NS (100 * MS)
/* After this time all waiters of a lock that is still free are woken: the first one may have died. */
#define YIELD_NS (100 * MS)
/* Each poll delays the next pass by many times what it adds to it, so passes take a small share of the loop. */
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
        pass_by(w, w->next_pass);
}

struct pass {
    uint64_t now;
    uint64_t examined; /* before this pass */
    struct watch_recent recent;
    struct pool woken; /* by the hash of a lock's key: the polls that could report its release */
};

/* Returns true if an older poll reports the release of this poll's lock. */
static bool is_behind_another(const struct watch_poll *p, struct pass *pass)
{
    uint64_t lock = map_hash_bytes(p->range.start, p->range.ns);
    pool_add(&pass->woken, lock, 1);
    return pool_held(&pass->woken, lock) > 1;
}

/* Brings a poll up to date. False: it has events, or the watcher has to ask again. */
static bool stays_idle(struct watch_poll *p, struct pass *pass)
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
    bool is_touched = watch_recent_touch(&pass->recent, &p->range);
    if (p->yields_until != 0 && !is_touched)
        return pass->now < p->yields_until;
    uint64_t mark = p->mark;
    uint64_t from = p->yields_until != 0 ? 0 : is_touched ? pass->examined : w->ring.next;
    p->yields_until = 0;
    if (!watch_poll_ring(p, &region, from, w->limits->watch.woken_bytes))
        return false;
    if (p->events.len == 0)
        return true;
    if (!p->request->awaits_release || pass->now >= p->until || !is_behind_another(p, pass))
        return false;
    buf_clear(&p->events);
    p->mark = mark;
    p->yields_until = pass->now + YIELD_NS;
    return true;
}

void watch_wait_fired(struct env_timer *timer)
{
    struct node_watches *w = container_of(timer, struct node_watches, timer);
    uint64_t now = env_now(w->node->env), due = UINT64_MAX;
    struct pass pass = { .now = now,
                         .examined = w->examined,
                         .recent = watch_ring_recent(&w->ring, w->examined) };
    struct list polls; /* a list of its own, because a response may bring a new poll */
    list_init(&polls);
    list_splice(&polls, &w->waiting);
    w->examined = w->ring.next;
    while (!list_empty(&polls)) {
        struct watch_poll *p = container_of(list_pop_front(&polls), struct watch_poll, link);
        if (stays_idle(p, &pass) && now < p->until && w->node->state == NODE_SERVING) {
            due = u64_min(due, p->until);
            due = p->yields_until != 0 ? u64_min(due, p->yields_until) : due;
            list_push_back(&w->waiting, &p->link);
        } else {
            watch_answer(p); /* at once: only then do its events count against the memory limit */
        }
    }
    free(pass.recent.records);
    pool_free(&pass.woken);
    w->next_pass = now + w->polls * DELAY_PER_POLL_NS;
    if (!list_empty(&w->waiting))
        pass_by(w, u64_max(due, w->next_pass));
}
