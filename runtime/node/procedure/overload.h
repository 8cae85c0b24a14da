/* Which calls are refused before they run, because they would end too late to be of use. Their callers then know that
 * nothing was done. Timers, waiters, and repeats that may have been applied always run. */
#pragma once

#include "call.h"

/* Notes that the caller has gone. */
void procedure_abandon(void *call);
/* On any thread, when the call's turn in a queue has come. True: it must not run, by fair_is_late() or because its
 * caller has gone. Its outcome is then PROCEDURE_LATE. */
MUST_USE bool procedure_is_late(struct procedure_call *c, struct fair_backlog *backlog,
                                size_t waiting, uint64_t now);
/* The same on the loop, for the call that was taken from `queue` last. Nothing is late while the node stops. */
MUST_USE bool procedure_is_late_in(struct procedure_call *c, struct fair_queue *queue);

/* Large calls are too few for fair_is_late() to learn their pace in time, so their procedure's habit predicts it. */
void procedure_note_large_run(const struct procedure_call *c, uint64_t began);
/* True if a large call would miss its deadline: if it began now; after the `line` that it has just joined. */
bool procedure_would_end_late(const struct procedure_call *c);
bool procedure_is_late_for(const struct procedure_call *c, const struct fair_queue *line);
/* Returns how long a call may wait for a turn before it is sent back to its caller. */
uint64_t procedure_time_in_line(const struct procedure_call *c, bool is_large);
