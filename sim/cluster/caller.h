/* Calls a procedure on a simulated cluster, exactly once, through any of its nodes. */
#pragma once

#include "net/ask.h"
#include "sim_cluster/cluster.h"
#include "sim_txn/call.h"

/* The owner sets the first fields, and zeroes the others. It frees `call` with sim_call_free(). */
struct sim_caller {
    struct sim_call call;       /* without `session`, `wait_ms` and `once` */
    uint64_t timeout_ns;        /* for repeats and for tx:wait() */
    unsigned node;              /* that is asked first; the next one follows after an error */
    struct sim_session session; /* {0}: a new one; else that of a call that has ended */
    /* Called once, later, with the result in `call`. After the timeout that is ERR_UNDETERMINED if the call may have
     * taken effect, else the last error, such as ERR_CALL_WAITS. May free the caller. */
    void (*done)(struct sim_caller *caller);

    struct sim_cluster *cluster; /* the rest is private */
    struct env *env;
    struct net_ask ask;
    struct env_timer pause;
    struct buf body;
    uint64_t deadline;
};
/* `client`: the machine from which it calls. */
void sim_caller_start(struct sim_cluster *c, unsigned client, struct sim_caller *caller);
/* Ends a running call without `done`. It may still take effect. */
void sim_caller_cancel(struct sim_caller *caller);
