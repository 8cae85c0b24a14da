#include "runners.h"

#include <assert.h>

#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"

static uint32_t running_max(const struct procedure_runners *all)
{
    return 16 * all->workers->count;
}

/* True if the account lacks room for a runner beyond `count`. A few always exist, so that calls pass the large one. */
static bool lacks_memory(const struct procedure_runners *all, uint32_t count, uint64_t bytes)
{
    return count >= 4 && !account_has_room(all->workers->limits.account, bytes);
}

static void free_runner(struct procedure_runners *all, struct list *link)
{
    struct procedure_runner *r = container_of(link, struct procedure_runner, link);
    list_remove(link);
    procedure_states_free(&r->states);
    fiber_close(r->fiber);
    free(r);
    all->idle_count--;
    all->count--;
}

/* Loading an app costs more than many calls, so a runner is kept for the next burst. */
static void trim_soon(struct procedure_runners *all)
{
    if (all->idle_count == 0 || all->stopped || env_timer_active(&all->trim))
        return;
    all->unused = all->idle_count;
    env_timer_start(all->workers->env, &all->trim, all->workers->txn_limits->call.idle_ms * MS);
}

static void trim(struct env_timer *timer)
{
    struct procedure_runners *all = container_of(timer, struct procedure_runners, trim);
    for (; all->unused > 0 && all->idle_count > 0; all->unused--)
        free_runner(all, all->idle.prev);
    trim_soon(all);
}

/* The runner that was used last is first, so few of them have a Lua state. False: the ticket must wait. */
static bool give_runner(struct procedure_runners *all, struct procedure_ticket *ticket)
{
    struct fiber *fiber;
    assert(ticket->runner == NULL);
    if (all->count - all->idle_count - all->paused >= running_max(all))
        return all->stopped;
    if (all->idle_count > 0) {
        all->idle_count--;
        all->unused = all->unused < all->idle_count ? all->unused : all->idle_count;
        ticket->runner = container_of(list_pop_front(&all->idle), struct procedure_runner, link);
    } else if (all->count < all->max &&
               !lacks_memory(all, all->count, all->workers->limits.account->limit / 8) &&
               (fiber = fiber_open()) != NULL) {
        ticket->runner = must_calloc(1, sizeof *ticket->runner);
        ticket->runner->fiber = fiber;
        list_init(&ticket->runner->link);
        procedure_states_init(&ticket->runner->states, all->workers);
        all->count++;
    }
    return ticket->runner != NULL || all->count == 0 || all->stopped;
}

static struct procedure_ticket *first_of(struct fair_queue *line)
{
    return line->count > 0 ? container_of(fair_first(line), struct procedure_ticket, item) : NULL;
}

static void serve_turns(struct procedure_runners *all, struct procedure_turns *turns)
{
    struct procedure_ticket *next;
    while ((turns->free > 0 || all->stopped) && (next = first_of(&turns->line)) != NULL) {
        fair_pop(&turns->line);
        if (all->stopped) {
            next->turns = NULL;
        } else {
            turns->free--;
            turns->last = next;
        }
        next->granted(next);
    }
}

static void serve_lines(struct env_timer *timer)
{
    struct procedure_runners *all = container_of(timer, struct procedure_runners, timer);
    struct procedure_ticket *next;
    serve_turns(all, &all->large);
    serve_turns(all, &all->reserving);
    while ((next = first_of(&all->for_runner)) != NULL && give_runner(all, next)) {
        fair_pop(&all->for_runner);
        next->granted(next);
    }
}

static void serve_soon(struct procedure_runners *all)
{
    if (all->for_runner.count + all->large.line.count + all->reserving.line.count > 0)
        env_timer_start(all->workers->env, &all->timer, 0);
}

bool procedure_take_runner(struct procedure_runners *all, struct procedure_ticket *ticket)
{
    if (all->for_runner.count == 0 && give_runner(all, ticket))
        return true;
    must(fair_push(&all->for_runner, &ticket->item));
    return false;
}

bool procedure_take_turn(struct procedure_runners *all, struct procedure_turns *turns,
                         struct procedure_ticket *ticket)
{
    assert(!all->stopped && !heap_linked(&ticket->item.place));
    if (ticket->turns == turns)
        return true;
    procedure_return_turn(all, ticket);
    ticket->turns = turns;
    if (turns->free == 0 || turns->line.count > 0) {
        must(fair_push(&turns->line, &ticket->item));
        return false;
    }
    turns->free--;
    turns->last = ticket;
    return true;
}

void procedure_runner_pauses(struct procedure_runners *all, bool pauses)
{
    all->paused = pauses ? all->paused + 1 : all->paused - 1;
    if (pauses)
        serve_soon(all);
}

void procedure_return_runner(struct procedure_runners *all, struct procedure_ticket *ticket)
{
    if (ticket->runner == NULL)
        return;
    assert(!fiber_has_function(ticket->runner->fiber));
    list_push_front(&all->idle, &ticket->runner->link);
    ticket->runner = NULL;
    all->idle_count++;
    while (all->idle_count > 0 && lacks_memory(all, all->count - 1, /* bytes */ 0))
        free_runner(all, all->idle.prev);
    trim_soon(all);
    serve_soon(all);
}

void procedure_return_turn(struct procedure_runners *all, struct procedure_ticket *ticket)
{
    struct procedure_turns *turns = ticket->turns;
    if (turns == NULL)
        return;
    turns->free += !heap_linked(&ticket->item.place);
    turns->last = turns->last != ticket ? turns->last : NULL;
    fair_remove(&turns->line, &ticket->item);
    ticket->turns = NULL;
    serve_soon(all);
}

void procedure_runners_init(struct procedure_runners *all, struct procedure_workers *workers,
                            uint32_t max, uint32_t reserving)
{
    *all = (struct procedure_runners){ .workers = workers,
                                       .max = max,
                                       .large.free = 1,
                                       .reserving.free = reserving,
                                       .timer.fire = serve_lines,
                                       .trim.fire = trim };
    list_init(&all->idle);
    all->for_runner.weights = all->large.line.weights = all->reserving.line.weights =
        workers->waiting.weights;
}

void procedure_runners_stop(struct procedure_runners *all)
{
    all->stopped = true;
    serve_lines(&all->timer);
    env_timer_stop(all->workers->env, &all->timer);
    env_timer_stop(all->workers->env, &all->trim);
}

void procedure_runners_free(struct procedure_runners *all)
{
    while (all->idle_count > 0)
        free_runner(all, all->idle.next);
    assert(all->count == 0 && all->large.free == 1);
    fair_free(&all->for_runner);
    fair_free(&all->large.line);
    fair_free(&all->reserving.line);
}
