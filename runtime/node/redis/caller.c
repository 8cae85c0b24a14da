#include "caller.h"

#include "base/must.h"
#include "base/pb.h"
#include "fields/kvrpc.h"
#include "fields/txnpb.h"
#include "group.h"
#include "node_int.h"
#include "procedure/procedures.h"
#include "script/app.h"

enum {
    /* of the timeout: a long call must also end if another region stays without a leader */
    RENEWALS_MAX = 2,
    /* of the length of the arguments, which is padded because it is known last */
    LENGTH_BYTES = REDIS_CALL_HEAD_BYTES - 1,
};
/* The deadline of an attempt. It fails much earlier without a leader, because each of its steps has a short one. */
#define ATTEMPT_NS (600 * SECOND)
#define RAN_NS     (10 * SECOND) /* an attempt that has lasted longer was running, or in line */

void redis_caller_init(struct redis_caller *caller, struct node *n,
                       struct node_procedures *procedures)
{
    static const struct env_peer this_node = { "Redis", .has_credentials = true, .is_node = true };
    /* The request of a store is never forwarded, so each attempt can be cancelled from here. */
    *caller = (struct redis_caller){
        .node = n,
        .procedures = procedures,
        .as_node = { .peer = &this_node, .store = n->node_id, .response_max = SIZE_MAX }
    };
    list_init(&caller->gathered);
}

/* ---- Responses ---- */

static bool may_repeat(struct node_send *s, const struct net_status *status)
{
    struct redis_call *c = container_of(s, struct redis_call, send);
    uint64_t now = env_now(s->node->env);
    s->body_len = c->fresh_len;
    s->request.deadline = now + ATTEMPT_NS;
    if (now - s->sent > RAN_NS && c->renewals++ < RENEWALS_MAX)
        s->until = now + s->node->config.redis.timeout_ms * MS;
    if (c->is_abandoned || net_once_is_in_doubt(&s->once))
        return !c->is_abandoned;
    /* During an election no region may have been in reach. Only its home knows the outcome of a call in doubt. */
    if (c->names_no_key && s->once.home == NET_ONCE_GUESSED && s->hops == 0)
        redis_call_choose_home(c->caller, c);
    return !c->tries_once && status->code != ERR_CALL_WAITS;
}

static void ended(struct node_send *s, const struct net_status *status, struct bytes response)
{
    struct redis_call *c = container_of(s, struct redis_call, send);
    err_t rc = status->code;
    (void)response;
    if (rc == ERR_RESULT_LOST) { /* Redis cannot say that a command was done without its reply */
        rc = c->writes ? ERR_UNDETERMINED : ERR_TOO_LARGE;
    } else if (rc == ERR_CALL_WAITS || rc == ERR_CANCELLED) {
        rc = ERR_CALL_WAITS;
        /* A leader that stops, or has no room for waiters, ends a wait at once. */
        if (env_now(s->node->env) - s->began < s->wait_ms * MS / 2)
            c->pause_ns = (status->backoff_ms + 10) * MS;
    } else if (s->once.state != NET_ONCE_ENDED && !net_once_is_in_doubt(&s->once)) {
        bool has_time =
            !s->is_abandoned && env_now(s->node->env) + status->backoff_ms * MS < s->until;
        rc = c->tries_once && has_time ? ERR_ABORTED : ERR_UNAVAILABLE;
    }
    c->done(c, rc, rc == ERR_OK ? s->result : status->message);
}

static void local_done(const struct node_call *call, struct buf *response)
{
    node_send_answer(container_of((uintptr_t)call->request, struct node_send, request),
                     buf_bytes(response));
}

/* ---- Attempts ---- */

bool redis_call_route(const struct redis_call *c, struct kv_route *ret)
{
    struct node *n = c->caller->node;
    uint8_t key[REGION_KEY_MAX], *at = key;
    struct region_info region;
    put_u32_be(&at, c->ns);
    put_bytes(&at, buf_bytes(&c->send.home));
    struct bytes encoded = bytes_from(key, (size_t)(at - key));
    if (region_info_at(n->regions, encoded, &region) != ERR_OK || region.leader_store == 0)
        return node_routes_find(n->routes, encoded, ret) && ret->leader_store != 0;
    *ret = (struct kv_route){ .leader_store = region.leader_store,
                              .start = region.start,
                              .end = region.end_unbounded ? BYTES("") : region.end };
    return true;
}

/* Returns the store that leads the home. If that is not known, this store is asked, which also wakes its replica. */
static uint64_t leader_of(struct node_send *s)
{
    struct kv_route route;
    bool is_known = redis_call_route(container_of(s, struct redis_call, send), &route);
    return is_known ? route.leader_store : s->node->node_id;
}

/* Returns this store if it has a replica of the home, else the nearest one that has; 0: none is known. */
static uint64_t nearest_replica(const struct redis_call *c)
{
    struct node *n = c->caller->node;
    struct kv_route route;
    if (!node_routes_find_row(n, c->ns, buf_bytes(&c->send.home), &route))
        return 0;
    bool is_here = region_info(n->regions, route.region_id, &(struct region_info){ 0 }) == ERR_OK;
    return is_here ? n->node_id : node_routes_nearest(n, &route);
}

/* A call that only reads has no other context. */
static void allow_stale(struct redis_call *c)
{
    pb_append_head(&c->send.body, PB_CALL_REQUEST_CONTEXT,
                   pb_u64_size(PB_CONTEXT_STALE_MS, c->stale_ms) +
                       pb_u64_size(PB_CONTEXT_AT, c->at));
    pb_append_u64(&c->send.body, PB_CONTEXT_STALE_MS, c->stale_ms);
    pb_append_u64(&c->send.body, PB_CONTEXT_AT, c->at);
    c->send.store = nearest_replica(c);
}

static void run_here(struct node_send *s)
{
    struct redis_call *c = container_of(s, struct redis_call, send);
    struct node_call call = { .served = node_calls_find(&s->node->calls, NET_CALL),
                              .request = &s->request,
                              .reply = local_done,
                              .began = s->sent };
    node_procedures_call(c->caller->procedures, &call, &c->local);
}

void redis_call_choose_home(struct redis_caller *caller, struct redis_call *c)
{
    struct bytes key = node_routes_near_key(caller->node->routes, c->ns);
    buf_clear(&c->send.home);
    must_append(&c->send.home, key.len > 0 ? key : bytes_from("", 1));
}

struct buf *redis_call_arguments(struct redis_call *c)
{
    static const uint8_t head[1 + LENGTH_BYTES] = { PB_CALL_REQUEST_ARGUMENTS << 3 | PB_BYTES };
    buf_clear(&c->send.body);
    must_append(&c->send.body, bytes_from(head, sizeof head));
    return &c->send.body;
}

void redis_call_start(struct redis_caller *caller, struct redis_call *c)
{
    redis_call_start_at(caller, c, env_now(caller->node->env));
}

void redis_call_start_at(struct redis_caller *caller, struct redis_call *c, uint64_t began)
{
    static const struct node_send_ops ops = { leader_of, run_here, .may_repeat = may_repeat,
                                              .done = ended };
    struct node *n = caller->node;
    struct node_send *s = &c->send;
    size_t len = s->body.len - 1 - LENGTH_BYTES;
    uint64_t pause_ns = c->pause_ns;
    if (len > SCRIPT_APP_REDIS_VALUES_MAX) {
        c->done(c, ERR_TOO_LARGE,
                BYTES("with its scripts and watched keys it has more than 15 MiB"));
        return;
    }
    for (unsigned i = 1; i <= LENGTH_BYTES; i++, len >>= 7)
        s->body.data[i] = (uint8_t)((len & 0x7f) | (i < LENGTH_BYTES ? 0x80 : 0));
    pb_append_u64(&s->body, PB_CALL_REQUEST_NAMESPACE_ID, c->ns);
    pb_append_bytes(&s->body, PB_CALL_REQUEST_PROCEDURE, BYTES(SCRIPT_APP_REDIS));
    pb_append_bytes(&s->body, PB_CALL_REQUEST_USER, BYTES(c->user));
    uint64_t room = n->memory.redis.limit / 4; /* as for a command */
    pb_append_u64(&s->body, PB_CALL_REQUEST_RESULT_MAX,
                  room < TXN_REPLY_MAX ? room : TXN_REPLY_MAX);
    c->caller = caller;
    c->fresh_len = s->body.len;
    c->pause_ns = s->store = c->renewals = 0;
    s->ops = &ops;
    s->began = began;
    s->until = began + ((uint64_t)s->wait_ms + n->config.redis.timeout_ms) * MS;
    s->request = (struct net_request){ NET_CALL, &caller->as_node,
                                       .zone = c->is_own ? BYTES("") : net_zone_name(&n->zone),
                                       .deadline = env_now(n->env) + ATTEMPT_NS };
    s->once = (struct net_once){ .kind = c->writes ? NET_ONCE_EXACTLY : NET_ONCE_AT_LEAST,
                                 .home = NET_ONCE_GUESSED,
                                 .place = s->once.place };
    if (c->stale_ms != 0)
        allow_stale(c);
    if (pause_ns > 0)
        node_send_start_after(n, s, pause_ns);
    else
        node_send_start(n, s);
}

void redis_call_end_wait(struct redis_call *c)
{
    c->send.wait_ms = 0;
    if (c->send.state == NODE_SEND_HERE)
        node_procedures_cancel(c->local);
    node_send_interrupt(&c->send);
}

void redis_call_abandon(struct redis_call *c)
{
    c->is_abandoned = true;
    if (c->send.state == NODE_SEND_HERE)
        redis_call_end_wait(c);
    if (c->is_joined)
        redis_group_abandon(c);
    else
        node_send_abandon(&c->send);
}
