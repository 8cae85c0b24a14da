#include "forward.h"

#include <assert.h>
#include <stdlib.h>

#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "decode/message.h"
#include "sending/leader_call.h"
#include "proto/txnpb.h"

enum { TRIES_MAX = 3 }; /* how many times a gateway sends a request, each time to another leader */
enum { BUSY_BACKOFF_MS = 20 };
#define REPLICA_NS (2 * SECOND) /* for a stale read, before the leader is asked */

struct node_forwards {
    struct node_forwards_config config;
    struct list under_way; /* struct forwarded */
    bool ends_polls;       /* node_forwards_end_polls() was called: no new ones are forwarded */
    bool stopped;          /* the node is closing: no further requests are forwarded */
};

struct forwarded {
    struct list link;
    struct node_forwards *owner;
    struct node_call call;     /* the client's request */
    struct buf completed;      /* replaces its body, unless it is empty */
    struct region_hint to;     /* its region, and the store that gets the request */
    struct leader_call leader; /* the call to that store */
    uint64_t next_store;       /* gets a stale read that the first store fails to answer; 0: none */
    unsigned tries;            /* how many times the request was sent */
};

static void forwarded_free(struct forwarded *f)
{
    list_remove(&f->link);
    buf_free(&f->completed);
    free(f);
}

/* Answers a request if the leader's response is missing, or cannot be passed on. Unless it may have had an
 * effect, the client gets NOT_LEADER, and tries again. */
static void fail_forwarded(struct forwarded *f)
{
    if (f->call.effect != NET_EFFECT_NONE)
        node_call_fail(
            &f->call, ERR_UNDETERMINED,
            "the request was sent to the region's leader, whose response did not arrive: it may "
            "have been done",
            /* backoff_ms */ 0);
    else
        node_call_refuse(&f->call, ERR_NOT_LEADER, "", /* backoff_ms */ 0, &f->to);
    forwarded_free(f);
}

/* A replica leaves at least half of the request's time to the leader. */
static uint64_t deadline_of(const struct forwarded *f)
{
    uint64_t began = f->call.began, deadline = f->call.request->deadline;
    if (f->next_store == 0 || deadline <= began)
        return deadline;
    uint64_t half_ns = (deadline - began) / 2;
    return began + (half_ns < REPLICA_NS ? half_ns : REPLICA_NS);
}

static void send(struct forwarded *f)
{
    struct net_request request = *f->call.request;
    request.body = f->completed.len > 0 ? buf_bytes(&f->completed) : request.body;
    f->tries++;
    leader_call_pass(f->owner->config.peers, f->to.leader_store, &f->leader, &request, f->call.ns,
                     deadline_of(f));
}

/* Only on a gateway: sends the request again, to the leader that a response NOT_LEADER names. The client could not do
 * that itself if it can only connect to the gateway. Returns false if the request was not sent. */
static bool follow_redirect(struct forwarded *f, const struct net_status *status)
{
    if (!f->owner->config.gateway || status->leader_store == 0 ||
        status->leader_store == f->to.leader_store || f->tries >= TRIES_MAX)
        return false;
    f->to = (struct region_hint){ status->region_id, status->leader_store };
    send(f);
    return true;
}

/* Passes the response of the leader on to the client. If there is none, the client gets an error. */
static void call_done(struct leader_call *call, const struct net_status *status, struct bytes body)
{
    struct forwarded *f = container_of(call, struct forwarded, leader);
    err_t rc = status->code;
    struct buf reply = { 0 };
    if (f->next_store != 0 && rc != ERR_OK && rc != ERR_NOT_FOUND && !f->owner->stopped) {
        f->to.leader_store = f->next_store;
        f->next_store = f->tries = 0;
        send(f);
        return;
    }
    /* An idempotent request counts as having no effect, so that its client retries it. */
    bool is_unsafe = f->call.served->method->repeat == REPEAT_UNSAFE;
    if (is_unsafe)
        net_effect_raise(&f->call.effect, net_effect_of(rc));
    if (!call->has_response && rc == ERR_TOO_LARGE) { /* trying again would not help */
        node_call_fail(&f->call, rc,
                       "the request is larger than the region's leader accepts (limits.frame_max)",
                       /* backoff_ms */ 0);
        forwarded_free(f);
        return;
    }
    if (!call->has_response && rc == ERR_SERVER_IS_BUSY && f->owner->config.gateway) {
        node_call_fail(&f->call, rc, LEADER_CALL_TOO_MANY, BUSY_BACKOFF_MS);
        forwarded_free(f);
        return;
    }
    if (!call->has_response) {
        fail_forwarded(f);
        return;
    }
    if (rc == ERR_NOT_LEADER && f->owner->config.gateway) {
        if (!follow_redirect(f, status))
            /* a gateway's client gets no address, because it may be unable to reach that store */
            fail_forwarded(f);
        return;
    }
    /* The connection replaces a response that is too long by TOO_LARGE. The client would then think that its write was
     * not done. So it gets UNDETERMINED instead. */
    bool hides_write = body.len > f->call.request->caller->response_max && is_unsafe;
    if (!hides_write && buf_append(&reply, body) == ERR_OK) {
        node_call_reply(&f->call, rc, &reply);
        forwarded_free(f);
    } else if (hides_write && rc == ERR_OK && f->call.request->method == NET_CALL) {
        node_call_fail(&f->call, ERR_RESULT_LOST, NODE_RESULT_TOO_LARGE, /* backoff_ms */ 0);
        forwarded_free(f);
    } else {
        net_effect_raise(&f->call.effect, is_unsafe ? NET_EFFECT_UNKNOWN : NET_EFFECT_NONE);
        fail_forwarded(f);
    }
    buf_free(&reply);
}

/* Returns true for a call that may be in tx:wait(), and that its client can repeat. */
static bool is_repeatable_wait(const struct net_request *request)
{
    struct arena arena = { 0 };
    const PbCallRequest *q =
        request->method == NET_CALL ? PB_DECODE(CallRequest, request->body, &arena, NULL) : NULL;
    bool is = q != NULL && q->wait_ms > 0 && q->context != NULL && q->context->client_id != 0;
    arena_free(&arena);
    return is;
}

static bool may_wait_long(const struct node_call *call)
{
    return call->served->method->is_long_poll || is_repeatable_wait(call->request);
}

static bool forward(const struct node_call *call, const struct region_hint *to, bool client_follows,
                    uint64_t next_store)
{
    struct node_forwards *owner = call->served->calls->forwards;
    /* a request that another node has sent is never passed on to a third one as it is */
    if (owner == NULL || owner->stopped || to->leader_store == 0 ||
        (call->request->caller->store != 0 && call->completed == NULL) ||
        (owner->ends_polls && may_wait_long(call)))
        return false;
    const struct node_forwards_config *config = &owner->config;
    bool client_goes_there =
        client_follows && !config->gateway &&
        (config->is_unreachable == NULL ||
         !config->is_unreachable(config->self, call->request->caller->peer, to->leader_store));
    if (client_goes_there)
        return false;
    if (call->served->method->is_long_poll && call->net != NULL)
        net_call_park(call->net); /* the leader decides whether it waits */
    struct forwarded *f = must_calloc(1, sizeof *f);
    f->owner = owner;
    f->call = *call;
    f->call.is_forwarded = true;
    f->call.completed = NULL;
    if (call->completed != NULL)
        f->completed = buf_take(call->completed);
    f->to = *to;
    f->next_store = next_store;
    f->leader.done = call_done;
    list_init(&f->link);
    list_push_back(&owner->under_way, &f->link);
    send(f);
    return true;
}

bool node_forward(const struct node_call *call, const struct region_hint *to, bool client_follows)
{
    return forward(call, to, client_follows, /* next_store */ 0);
}

bool node_forward_stale(const struct node_call *call, const struct region_hint *leader,
                        uint64_t replica)
{
    return forward(call, &(struct region_hint){ leader->region_id, replica },
                   /* client_follows */ false,
                   leader->leader_store != replica ? leader->leader_store : 0);
}

bool node_forward_reaches(const struct node_call *call, uint64_t store)
{
    const struct node_forwards *owner = call->served->calls->forwards;
    struct net_peer_status peer;
    return owner != NULL && net_peers_status(owner->config.peers, store, &peer) &&
           peer.is_reachable;
}

struct node_forwards *node_forwards_new(struct node_calls *calls,
                                        const struct node_forwards_config *config)
{
    struct node_forwards *f = must_calloc(1, sizeof *f);
    f->config = *config;
    list_init(&f->under_way);
    calls->forwards = f;
    calls->forward = node_forward;
    calls->reaches = node_forward_reaches;
    return f;
}

void node_forwards_end_polls(struct node_forwards *forwards)
{
    forwards->ends_polls = true;
    list_for_each_safe(node, &forwards->under_way) {
        struct forwarded *f = container_of(node, struct forwarded, link);
        if (may_wait_long(&f->call))
            leader_call_cancel(&f->leader);
    }
}

void node_forwards_stop(struct node_forwards *forwards)
{
    if (forwards == NULL)
        return;
    forwards->stopped = true;
    while (!list_empty(&forwards->under_way)) {
        struct forwarded *f = container_of(forwards->under_way.next, struct forwarded, link);
        leader_call_cancel(&f->leader);
    }
}

void node_forwards_free(struct node_forwards *f)
{
    assert(f == NULL || list_empty(&f->under_way));
    free(f);
}
