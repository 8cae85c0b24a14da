/* A handle of libflotilla on a simulated machine: its sockets, its clock and its event loop (client/host.h). */
#pragma once

#include "base/list.h"
#include "client/host.h"
#include "env/env.h"

struct sim_library {
    struct flotilla *db;
    /* As in struct client_host. The owner may set it. */
    void (*attempted)(struct sim_library *l, const struct client_op *op,
                      const struct client_reply *reply);
    uint64_t drops; /* connections that have ended */

    struct client_host host;
    struct env *env;
    struct env_timer timer; /* until the handle is processed */
    struct list sockets;
    int last_number; /* of a socket */
};

/* Prepares only `host`, for an owner that opens handles on it, and sets what the timer does. */
void sim_library_init(struct sim_library *l, struct env *env);
/* Opens a lazy handle. */
void sim_library_open(struct sim_library *l, struct env *env, struct flotilla_options options);
/* Call it after something was submitted. */
void sim_library_wake(struct sim_library *l);
/* Call it before the machine ends. Pending operations get their results as in flotilla_close(). */
void sim_library_close(struct sim_library *l);
