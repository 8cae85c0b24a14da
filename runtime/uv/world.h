/* Implements env.h with libuv: one event loop, a thread for each lane, real files.
 *
 *   world_open(&world, &e);
 *   struct env *env = world_env(world);
 *   ... node_start(env, ...) ...             all other code uses env/env.h
 *   world_run(world);                        until env_stop(env)
 *   world_close(world);
 *
 * A process may have several worlds, each run by its own thread. world_open() makes the process ignore SIGPIPE. */
#pragma once

#include "env/env.h"

struct world;

MUST_USE err_t world_open(struct world **ret, struct err *e);
struct env *world_env(struct world *world);
/* Runs the loop until env_stop(). May be called again. */
void world_run(struct world *world);
/* Removes all timers and turn hooks, completes pending closes and posts, then frees the world. Asserts that every
 * stream, listener, connect, lane and watch was closed or cancelled before. If the system is still resolving a name,
 * the world is never freed. NULL is allowed. */
void world_close(struct world *world);

/* Calls `fired` on the loop thread whenever the process receives signal `signum`, until
 * world_close(). Only for main(). */
MUST_USE err_t world_on_signal(struct world *world, int signum,
                               void (*fired)(void *user, int signum), void *user, struct err *e);

/* Sets `ret` to a listener's `address`, with an IP address in place of a host name. Blocks while it resolves the name.
 * 0.0.0.0 and [::], which mean all addresses of this machine, are replaced by the first one that other machines can
 * reach, or by loopback if there is none. ERR_NOT_FOUND: the host name could not be resolved. Any thread. */
enum { WORLD_ADDRESS_MAX = 128 };
MUST_USE err_t world_numeric_address(const char *address, char ret[WORLD_ADDRESS_MAX],
                                     struct err *e);

/* Statistics of the loop, for metrics. Loop thread only. The length of a turn is the time for its jobs, timers, hooks
 * and writes. The time for events, such as reads, is not measured. */
struct world_stats {
    uint64_t turns;
    uint64_t busy_ns;    /* the length of all turns together */
    uint64_t longest_ns; /* the longest turn */
    /* how many times accepting has paused for 100 ms, because too few file descriptors were free (see listen.c) */
    uint64_t accept_pauses;
};
void world_stats(struct world *world, struct world_stats *ret);
