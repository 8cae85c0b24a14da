#include "overload.h"

#include "base/container.h"
#include "base/duration.h"

#define BRIEF_NS (250 * MS) /* a call that has waited less runs even if its caller has gone */

void procedure_abandon(void *call)
{
    struct procedure_call *c = call;
    c->abandoned = env_now(c->owner->node->env);
}

static bool may_be_refused(const struct procedure_call *c)
{
    return c->message != NULL && !c->message->is_repeat && c->wait.began == 0;
}

/* A refusal would cost a call that comes back its place. Redis clients send no deadline, but show it when they give
 * up. */
bool procedure_is_late(struct procedure_call *c, struct fair_backlog *backlog, size_t waiting,
                       uint64_t now)
{
    uint64_t began = c->request.began, abandoned = c->abandoned, timeout = UINT64_MAX;
    if (!may_be_refused(c) || c->message->place != 0)
        return false;
    c->queued_ns = now > began + c->report.run_ns ? now - began - c->report.run_ns : 0;
    if (script_app_is_builtin(c->report.procedure)) {
        timeout = fair_guess_timeout(backlog, began, abandoned > began + BRIEF_NS ? abandoned : 0);
        timeout = timeout != 0 ? timeout : c->owner->node->config.redis.timeout_ms * MS;
    }
    if (abandoned != 0 ? c->queued_ns < BRIEF_NS
                       : !fair_is_late(backlog, waiting, began, c->deadline, timeout, now))
        return false;
    c->last.kind = PROCEDURE_LATE;
    return true;
}

bool procedure_is_late_in(struct procedure_call *c, struct fair_queue *queue)
{
    if (c->owner->stopped)
        return false;
    struct fair_line *line = fair_line_of(queue, c->ns);
    return procedure_is_late(c, &line->backlog, line->items.count, env_now(c->owner->node->env));
}

static struct procedure_habit *habit_of(const struct procedure_call *c)
{
    return procedure_habit_of(&c->owner->habits, c->ns, c->report.procedure);
}

void procedure_note_large_run(const struct procedure_call *c, uint64_t began)
{
    procedure_habit_note_large(habit_of(c), began, env_now(c->owner->node->env));
}

/* Returns how long a large call will probably run. 0: that is not known. */
static uint64_t large_ns(const struct procedure_call *c)
{
    return procedure_habit_large_ns(habit_of(c), env_now(c->owner->node->env));
}

/* The same, but 0 also if the call must run anyway. */
static uint64_t expected_ns(const struct procedure_call *c)
{
    return may_be_refused(c) && !c->owner->stopped ? large_ns(c) : 0;
}

/* Returns how long the other calls of its namespace in the line will probably run, each at its own procedure's pace. */
static uint64_t wait_in(const struct procedure_call *c, const struct fair_queue *line)
{
    const struct heap *items = &fair_line_of(line, c->ns)->items;
    uint64_t sum = 0;
    for (size_t i = 0; i < items->count; i++) {
        const struct procedure_ticket *t =
            container_of(items->nodes[i], struct procedure_ticket, item.place);
        sum += t->call != c ? large_ns(t->call) : 0;
    }
    return sum;
}

/* The quarter is for the call's commit. */
static bool misses_deadline(const struct procedure_call *c, uint64_t wait_ns)
{
    uint64_t ns = expected_ns(c);
    return ns != 0 && env_now(c->owner->node->env) + wait_ns + ns + ns / 4 > c->deadline;
}

bool procedure_would_end_late(const struct procedure_call *c)
{
    return misses_deadline(c, /* wait_ns */ 0);
}

/* A call that comes back has its place, ahead of most others. */
bool procedure_is_late_for(const struct procedure_call *c, const struct fair_queue *line)
{
    return misses_deadline(c, wait_in(c, line)) && c->message->place == 0;
}

/* A call that should end in time stays longer, because after a return it would run in a batch again. */
uint64_t procedure_time_in_line(const struct procedure_call *c, bool is_large)
{
    uint64_t third = (c->deadline - env_now(c->owner->node->env)) / 3;
    return is_large && expected_ns(c) != 0 ? 2 * third : third;
}
