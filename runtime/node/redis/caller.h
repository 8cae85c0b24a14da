/* Makes a call of the procedure `.redis`, wherever its home is led, by send.h.
 *
 * redis.timeout_ms limits the time without a leader. A call that is in line at its leader, or runs there,
 * has longer, unless the line is overloaded (sharing/fair.h). */
#pragma once

#include "base/list.h"
#include "serving/calls.h"
#include "sending/send.h"

enum { REDIS_CALL_HEAD_BYTES = 5 /* of `body`, before the arguments */ };

struct kv_route;
struct node;
struct node_procedures;

/* What the calls of a node share. */
struct redis_caller {
    struct node *node;
    struct node_procedures *procedures;
    struct net_caller as_node;
    struct list gathered; /* the rest is of group.c */
    struct env_timer turn_end;
};

struct redis_call {
    /* Set before redis_call_start(). */
    struct node_send send; /* its `home` and `wait_ms`. `once.place` lasts until the next start */
    uint32_t ns;
    bool writes;     /* false: it may be done twice */
    bool is_own;     /* no client has sent it, so it has no zone */
    bool tries_once; /* an attempt that was not done ends it, with ERR_ABORTED */
    /* As in struct region_context. If `stale_ms` is not 0, the first attempt goes to the nearest replica. */
    uint64_t stale_ms, at;
    bool names_no_key; /* its home is any key in reach, and is chosen anew after a refusal */
    const char *user;
    /* Called once for each start, perhaps inside it. It may start the call again, or free it. `result` is borrowed:
     * with ERR_OK the results of the procedure, else a message. ERR_UNDETERMINED: the call may have been done. After
     * other errors it was not; ERR_UNAVAILABLE: its time is over; ERR_CALL_WAITS: `wait_ms` have passed, or it
     * is still in line. */
    void (*done)(struct redis_call *call, err_t rc, struct bytes result);

    struct redis_caller *caller;
    uint64_t pause_ns; /* before the first attempt of the next start */
    size_t fresh_len;  /* of the body, without the context of a stale read */
    unsigned renewals;
    bool is_abandoned, is_joined;
    struct { /* while it is joined */
        struct list link;
        struct redis_group *group; /* NULL: it is only gathered */
        size_t command_bytes;
    } member;
    struct procedure_call *local;
};

static inline bool redis_call_is_running(const struct redis_call *call)
{
    return call->is_joined || call->send.state != NODE_SEND_IDLE;
}

void redis_caller_init(struct redis_caller *caller, struct node *n,
                       struct node_procedures *procedures);

/* Sets the home of a call that names no key. */
void redis_call_choose_home(struct redis_caller *caller, struct redis_call *call);
/* Returns the buffer to which the arguments of the next start are appended. */
struct buf *redis_call_arguments(struct redis_call *call);
void redis_call_start(struct redis_caller *caller, struct redis_call *call);
/* The same for a call whose time has begun earlier. */
void redis_call_start_at(struct redis_caller *caller, struct redis_call *call, uint64_t began);
/* Finds the range and the leader of the region of its home. False: they are not known. */
bool redis_call_route(const struct redis_call *call, struct kv_route *ret);
/* Lets a running call end with ERR_CALL_WAITS soon, unless it finds what it waits for. */
void redis_call_end_wait(struct redis_call *call);
/* Ends a running call soon, whatever its outcome. */
void redis_call_abandon(struct redis_call *call);
