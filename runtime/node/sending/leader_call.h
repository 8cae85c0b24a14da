/* A call to the store that leads a region, for requests that this node passes on. node_routes_find() names that store.
 * However a call ends, its caller gets one status, whose code is the outcome:
 *
 *   OK              done
 *   UNDETERMINED    perhaps done: the leader says so, or its response is lost or cannot be read
 *   any other code  not done
 *
 * The caller decides whether to try again, because only it knows whether doing a request twice is harmless. */
#pragma once

#include "base/duration.h"
#include "net/effect.h"
#include "net/peers.h"
#include "net/rpc.h"
#include "net/status.h"

/* Time limit of a call that is repeated if it gets no response: the leader's store may hang. */
#define LEADER_CALL_NS (3 * SECOND)
#define LEADER_CALL_TOO_MANY                                                                       \
    "too many requests of the namespace wait for the region's leader: send fewer at a time"

struct leader_call {
    struct net_peer_call peer; /* the caller sets what net_peers_call() needs, except `done` */
    /* Called once, and never inside leader_call_start(). `status` and `response` are valid until it returns. It may
     * free the call, or start it again. */
    void (*done)(struct leader_call *call, const struct net_status *status, struct bytes response);
    bool
        has_response; /* set before `done`. False: the status was made here, and `response` is empty */
};
void leader_call_start(struct net_peers *peers, uint64_t store, struct leader_call *call);
/* The same with the method, body, trace and zone of a request. The call also ends if the store becomes silent. */
void leader_call_pass(struct net_peers *peers, uint64_t store, struct leader_call *call,
                      const struct net_request *request, uint32_t owner, uint64_t deadline);
/* Ends a running call, because the node stops or the result is no longer needed. Calls `done` at once: with
 * UNDETERMINED if the leader may have received the request, else with UNAVAILABLE. */
void leader_call_cancel(struct leader_call *call);

/* Returns true if a request that has ended with this code may succeed when it is repeated. This includes UNDETERMINED:
 * repeat such a request only if doing it twice is harmless. */
static inline bool leader_call_may_repeat(err_t rc)
{
    return net_code_has(rc, NET_RETRY_IDEMPOTENT);
}
/* Returns the pause before the next attempt: 10 ms, doubled for each of the `repetitions` so far, up to `max_ns`. */
uint64_t leader_call_pause_ns(unsigned repetitions, uint64_t max_ns);

/* What decides whether and when a request is repeated. All but `until` may be 0. */
struct leader_repeat {
    uint64_t until,
        deadline; /* env_now(): the next attempt begins before the first, and ends by the second */
    unsigned pauses;           /* so far */
    uint32_t backoff_ms;       /* of the response */
    bool is_busy, knows_where; /* the pause may grow longer; there is none */
    uint64_t
        random; /* makes it up to half longer, so that conflicting requests do not meet again */
};
/* Sets the pause before the next attempt. False: there is no time for one, and the sender gives up. */
bool leader_call_plan(const struct leader_repeat *r, uint64_t now, uint64_t *pause_ns);
