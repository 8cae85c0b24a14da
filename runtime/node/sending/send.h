/* Sends a request that this node makes or passes on, until it has a result. net/once.h judges each response.
 *
 *   IDLE --> an attempt: HERE, or AWAY at another store --a result, no time left, or a stop--> done
 *                ^                   | not done, or it may be repeated
 *                '----- PAUSED <-----'   10 to 200 ms; no time if the response says where to go
 *
 * 1. Every attempt has the same caller, zone, trace and deadline.
 * 2. A request that must not be done twice, and may have been done, ends with ERR_UNDETERMINED. Any other ends with the
 *    status of its last attempt. */
#pragma once

#include "base/list.h"
#include "sending/leader_call.h"
#include "net/once.h"
#include "net/rpc.h"

struct node;
struct node_send;

struct node_send_ops {
    /* Returns the store for an attempt, unless a response has named one. NULL: this store. */
    uint64_t (*find_store)(struct node_send *s);
    /* Makes an attempt on this store. Ends it with node_send_answer() or node_send_take(), at once or later. */
    void (*run_here)(struct node_send *s);
    /* The handlers here check the caller's rights, and forward the request. So no attempt may leave them out. */
    bool stays_here;
    /* Called before a repeat; may change the request. False: it ends instead. NULL: true. */
    bool (*may_repeat)(struct node_send *s, const struct net_status *status);
    /* Called once for each start, perhaps inside it. May free `s`, or start it again. `response` is empty if the status
     * was made here. */
    void (*done)(struct node_send *s, const struct net_status *status, struct bytes response);
};

struct node_send {
    /* Set by the owner, who also frees the buffers. */
    const struct node_send_ops *ops;
    struct net_request request; /* each attempt sets its `body` */
    struct buf body;
    struct net_once once;  /* NET_ONCE_EXACTLY only for NET_CALL */
    uint64_t began, until; /* env_now(); nothing is repeated after the second */
    uint64_t store;        /* of the next attempt, or 0; then of the last one */
    struct buf home;       /* of a NET_CALL, like `wait_ms`, which counts from `began` */
    uint32_t wait_ms;

    /* The owner may read these. */
    enum { NODE_SEND_IDLE, NODE_SEND_PAUSED, NODE_SEND_HERE, NODE_SEND_AWAY } state;
    struct node *node;
    size_t body_len;       /* without what each attempt appends; may_repeat() may lower it */
    uint64_t sent;         /* env_now() of the last attempt */
    struct bytes result;   /* of a NET_CALL, during done() */
    unsigned pauses, hops; /* the second: repeats without a pause, since the last one */
    bool is_abandoned;
    bool is_unanswered;     /* the last attempt went to another store, and has got no response */
    enum net_effect effect; /* the most that an attempt has reported */

    struct list link;
    struct env_timer timer;
    struct net_once_hold hold;
    struct leader_call away;
    struct node_download *download; /* of the response, while it is AWAY; else NULL */
};

/* The first makes an attempt before it returns; the second in a later turn, unless the node has stopped. */
void node_send_start(struct node *n, struct node_send *s);
void node_send_start_after(struct node *n, struct node_send *s, uint64_t pause_ns);
/* These end an attempt of run_here(). The first fits node_calls_ask(). */
void node_send_answer(void *send, struct bytes response);
void node_send_take(struct node_send *s, const struct net_status *status, struct bytes response);
/* Stops waiting for another store, as if its response were lost. */
void node_send_interrupt(struct node_send *s);
/* Repeats nothing more. Calls done() at once, unless an attempt runs on this store. */
void node_send_abandon(struct node_send *s);

/* Like node_calls_ask() for a NET_CALL, but repeats it until its deadline, so that it is done exactly once. `body` has
 * no context, and may have `key`, `wait_ms` and `place`. */
void node_send_call(struct node *n, const struct net_request *request, struct buf *body,
                    void (*answer)(void *user, struct bytes response), void *user);

/* Returns a stamp that is not below that of any call that has ended. */
uint64_t node_sends_last_stamp(const struct node *n);
struct node_sends *node_sends_new(void); /* free() it when all requests have ended */
/* Abandons all requests. Later ones get at most one attempt, on this store. */
void node_sends_stop(struct node *n);
