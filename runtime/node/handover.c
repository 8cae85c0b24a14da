#include "handover.h"

#include "base/container.h"
#include "base/duration.h"

#define CHECK_NS (10 * MS)
/* The wait ends after this time without progress, because the other stores may be stopping too, or be unreachable. */
#define PATIENCE_NS (500 * MS)

/* Runs every CHECK_NS, until it calls h->done. Each run starts to transfer the store's leaderships, including those
 * that it has gained since the last run, by a split or an election. */
static void check(struct env_timer *timer)
{
    struct node_handover *h = container_of(timer, struct node_handover, timer);
    size_t unfinished = region_store_hand_over(h->regions);
    uint64_t now = env_now(h->env);
    if (unfinished < h->fewest) {
        h->fewest = unfinished;
        h->give_up_at = now + PATIENCE_NS;
    }
    if (unfinished == 0 || now >= h->give_up_at || now >= h->deadline)
        h->done(h);
    else
        env_timer_start(h->env, &h->timer, CHECK_NS);
}

void node_handover_begin(struct node_handover *h)
{
    h->timer.fire = check;
    h->fewest = SIZE_MAX;
    check(&h->timer);
}

void node_handover_cancel(struct node_handover *h)
{
    if (env_timer_active(&h->timer))
        env_timer_stop(h->env, &h->timer);
}
