/* The timers of one environment, in a heap ordered by due time. */
#include "env/env_ops.h"

#include <stdlib.h>

#include "base/container.h"

uint64_t env_timers_next(const struct env *env)
{
    struct heap_node *top = heap_top(&env->timers);
    return top == NULL ? UINT64_MAX : top->due;
}

bool env_timers_fire(struct env *env, uint64_t now)
{
    bool fired = false;
    /* timers that are started from here on have this `seq` or a greater one: this call does not fire them */
    uint64_t first_new_seq = env->timers.seq;
    for (;;) {
        struct heap_node *top = heap_top(&env->timers);
        if (top == NULL || top->due > now || top->seq >= first_new_seq)
            return fired;
        heap_pop(&env->timers);
        struct env_timer *timer = container_of(top, struct env_timer, node);
        timer->fire(timer);
        fired = true;
    }
}

void env_timer_start(struct env *env, struct env_timer *timer, uint64_t delay_ns)
{
    uint64_t earliest_before = env_timers_next(env), now = env_now(env);
    heap_remove(&env->timers, &timer->node);
    /* saturates at UINT64_MAX - 1, because env_timers_next() returns UINT64_MAX for "no timer is started" */
    timer->node.due = delay_ns > UINT64_MAX - 1 - now ? UINT64_MAX - 1 : now + delay_ns;
    if (heap_push(&env->timers, &timer->node) != ERR_OK)
        /* out of memory for just one pointer per timer: no caller could handle that */
        abort();
    if (env->ops->timers_changed != NULL && env_timers_next(env) != earliest_before)
        env->ops->timers_changed(env);
}

void env_timer_stop(struct env *env, struct env_timer *timer)
{
    heap_remove(&env->timers, &timer->node);
}
