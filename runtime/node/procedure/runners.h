/* What a call needs to run alone, and the lines of the calls that wait for it. Namespaces alternate; within each,
 * the oldest call is first.
 *
 *   a runner   a stack and a Lua state, so that the call can pause. It is held from the start of a run to its end
 *   a turn     to be large, or to reserve. A call has it until it has committed
 *
 * One call of a node is large at a time. So large calls cannot use up the memory together, and small ones pass them. A
 * few reserve at a time, because a leader looks at all reservations whenever one ends. */
#pragma once

#include "base/fiber.h"
#include "workers.h"

struct procedure_runner {
    struct list link;
    struct fiber *fiber;
    struct procedure_states states;
};

struct procedure_call;

struct procedure_turns {
    uint32_t free;
    struct fair_queue line;
    struct procedure_ticket *last; /* the latest holder; NULL once its turn has ended */
};

struct procedure_ticket {
    struct fair_item item;                            /* set by its owner */
    const struct procedure_call *call;                /* the owner */
    void (*granted)(struct procedure_ticket *ticket); /* also if the node stops */
    struct procedure_runner *runner;                  /* NULL after `granted`: there is none */
    struct procedure_turns *turns; /* it has one of them, or is in their line; NULL: neither */
};

struct procedure_runners {
    struct procedure_workers *workers;
    uint32_t count, max, idle_count, paused;
    uint32_t unused; /* runners that have been idle since `trim` was started */
    struct list idle;
    struct fair_queue for_runner;
    struct procedure_turns large, reserving;
    struct env_timer timer, trim;
    bool stopped;
};

void procedure_runners_init(struct procedure_runners *all, struct procedure_workers *workers,
                            uint32_t max, uint32_t reserving);
void procedure_runners_stop(struct procedure_runners *all);
void procedure_runners_free(struct procedure_runners *all);

/* These two return true, or call `granted` later. */
bool procedure_take_runner(struct procedure_runners *all, struct procedure_ticket *ticket);
/* The ticket gives up a turn of the other kind. */
bool procedure_take_turn(struct procedure_runners *all, struct procedure_turns *turns,
                         struct procedure_ticket *ticket);
/* Tells whether a runner waits for rows. Few are handed out besides those, because the threads are few. */
void procedure_runner_pauses(struct procedure_runners *all, bool pauses);
/* These two do nothing if the ticket does not have it. The second also takes it out of the line for a turn. */
void procedure_return_runner(struct procedure_runners *all, struct procedure_ticket *ticket);
void procedure_return_turn(struct procedure_runners *all, struct procedure_ticket *ticket);
