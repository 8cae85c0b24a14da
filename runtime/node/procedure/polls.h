/* Waits until something changes that a call has read in several regions: by a watch for each read, or by a pause.
 *
 * If every waiter did that, one item would run them all, and they would conflict. So those with one condition form a
 * *line*. Only its first one watches, and runs again. The others sleep until it has left. */
#pragma once

#include "call.h"

struct procedure_polls {
    /* set by the caller */
    struct node_procedures *owner;
    struct env_timer changed; /* its `fire` */
    struct heap_node place;   /* its `due` */

    struct procedure_line *line; /* NULL: it is in none */
    struct procedure_watches *watches;
};

/* Waits for what the call has just read in the draft. */
void procedure_polls_start(struct procedure_polls *polls, const struct procedure_call *c,
                           const struct txn_draft *draft);
/* Before the call runs again. The first of a line stays that. */
void procedure_polls_stop(struct procedure_polls *polls);
/* If the call was the first of its line, wakes the next one. `wakes_all`: the call has found something, and has not
 * taken it. */
void procedure_polls_leave(struct procedure_polls *polls, bool wakes_all);

static inline bool procedure_polls_is_behind(const struct procedure_polls *polls)
{
    return heap_linked(&polls->place);
}
