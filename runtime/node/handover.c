#include "handover.h"

#include "base/container.h"

#define MS          UINT64_C(1000000)
#define CHECK_NS    (10 * MS)
#define PATIENCE_NS (500 * MS) /* the other stores may be stopping too, or be unreachable */

/* Also transfers the leaderships that the store has gained since the last check, by a split or an election. */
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
