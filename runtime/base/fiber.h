/* A function with a stack of its own, so that it can pause at any depth. One thread at a time may use a fiber, and it
 * may go on in another thread than the one in which it has paused. */
#pragma once

struct fiber;

struct fiber *fiber_open(void);    /* NULL: there is no memory */
void fiber_close(struct fiber *f); /* it has no function */

/* Gives the fiber its next function, which begins at the next fiber_run(). */
void fiber_assign(struct fiber *f, void (*function)(void *user), void *user);
/* Runs the function until it pauses or returns. */
void fiber_run(struct fiber *f);
bool fiber_has_function(const struct fiber *f);
void fiber_pause(struct fiber *f); /* inside the function */
