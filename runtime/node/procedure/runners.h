/* What a call needs to run alone, and the lines of the calls that wait for it. The oldest call is first.
 *
 *   a runner   a stack and a Lua state, so that the call can pause. It is held from the start of a run to its end
 *   the turn   to be large. One call of a node has it, until it has committed. So large calls cannot use up the memory
 *              together, and small ones pass them */
#pragma once

#include "base/fiber.h"
#include "base/heap.h"
#include "workers.h"

struct procedure_runner {
    struct list link;
    struct fiber *fiber;
    struct procedure_states states;
};

struct procedure_ticket {
    struct heap_node place;                           /* `due` is set by its owner */
    void (*granted)(struct procedure_ticket *ticket); /* also if the node stops */
    struct procedure_runner *runner;                  /* NULL after `granted`: there is none */
};

struct procedure_runners {
    struct procedure_workers *workers;
    uint32_t count, max, idle_count, paused;
    struct list idle;
    struct heap for_runner, for_turn;
    struct procedure_ticket *large; /* has the turn */
    struct env_timer timer;
    bool stopped;
};

void procedure_runners_init(struct procedure_runners *all, struct procedure_workers *workers,
                            uint32_t max);
void procedure_runners_stop(struct procedure_runners *all);
void procedure_runners_free(struct procedure_runners *all);

/* These two return true, or call `granted` later. */
bool procedure_take_runner(struct procedure_runners *all, struct procedure_ticket *ticket);
bool procedure_take_turn(struct procedure_runners *all, struct procedure_ticket *ticket);
/* Tells whether a runner waits for rows. Few are handed out besides those, because the threads are few. */
void procedure_runner_pauses(struct procedure_runners *all, bool pauses);
/* These two do nothing if the ticket does not have it. The second also takes it out of the line for the turn. */
void procedure_return_runner(struct procedure_runners *all, struct procedure_ticket *ticket);
void procedure_return_turn(struct procedure_runners *all, struct procedure_ticket *ticket);
