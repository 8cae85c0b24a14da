/* Makes a call of the procedure `.redis`, wherever its home is led, and repeats it as net/once.h says.
 *
 * redis.timeout_ms limits the time without a leader. A call that is in line at its leader, or runs there, has longer.
 *
 * A region remembers the last 256 results of a client id, and writes a row for each id in each entry. So the calls of a
 * node share as few ids as possible, and an id gets no further call while one that is WINDOW calls older has no
 * outcome. Calls that wait have ids of their own, or each of them would stop an id. */
#pragma once

#include "base/list.h"
#include "calls.h"
#include "leader_call.h"
#include "net/once.h"

enum { REDIS_CLIENT_IDS = 128, REDIS_CALL_HEAD_BYTES = 5 /* of `body`, before the arguments */ };

struct kv_route;
struct node;
struct node_procedures;

/* What the calls of a node share. */
struct redis_caller {
    struct node *node;
    struct node_procedures *procedures;
    struct net_caller as_node;
    uint64_t random;   /* the first client id; 0: not chosen yet */
    uint64_t last_seq; /* the newest number or stamp */
    struct redis_client_id {
        struct list pending; /* struct redis_call, the oldest first */
        uint64_t calls;
    } ids[REDIS_CLIENT_IDS];
    struct list gathered; /* the rest is of group.c */
    struct env_timer turn_end;
};

struct redis_call {
    /* Set before redis_call_start(). */
    uint32_t ns, wait_ms;
    bool writes;     /* false: it may be done twice */
    bool tries_once; /* an attempt that was not done ends it, with ERR_ABORTED */
    /* As in struct region_context. If `stale_ms` is not 0, the first attempt goes to the nearest replica. */
    uint64_t stale_ms, at;
    struct buf home;
    bool names_no_key; /* its home is any key in reach, and is chosen anew after a refusal */
    const char *user;
    struct net_once once; /* only its `place` lasts until the next start */
    /* Called once for each start, perhaps inside it. It may start the call again, or free it. `result` is borrowed:
     * with ERR_OK the results of the procedure, else a message. ERR_UNDETERMINED: the call may have been done. After
     * other errors it was not; ERR_UNAVAILABLE: its time is over; ERR_CALL_WAITS: `wait_ms` have passed, or it
     * is still in line. */
    void (*done)(struct redis_call *call, err_t rc, struct bytes result);

    struct redis_caller *caller;
    struct buf body; /* a CallRequest: the arguments, then what each attempt sets */
    size_t arguments_end;
    uint64_t began, deadline, sent; /* env_now() */
    uint64_t pause_ns;              /* before the first attempt of the next start */
    uint64_t leader; /* the store of the attempt, then the one that its refusal names; 0: none */
    unsigned attempts, renewals;
    bool is_abandoned;
    struct {
        struct list link;
        struct redis_client_id *id;
        uint64_t index;
    } number;
    enum {
        REDIS_CALL_IDLE,
        REDIS_CALL_PAUSED,
        REDIS_CALL_LOCAL,
        REDIS_CALL_REMOTE,
        REDIS_CALL_JOINED
    } state;
    struct { /* while it is JOINED */
        struct list link;
        struct redis_group *group; /* NULL: it is only gathered */
        size_t command_bytes;
    } member;
    struct env_timer pause; /* while it is REMOTE, for watch_leader() */
    struct net_request request;
    struct procedure_call *local;
    struct leader_call remote;
};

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
