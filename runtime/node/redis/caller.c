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
    WINDOW = 200,
    /* of the timeout: a long call must also end if another region stays without a leader */
    RENEWALS_MAX = 2,
    /* of the length of the arguments, which is padded because it is known last */
    LENGTH_BYTES = REDIS_CALL_HEAD_BYTES - 1,
};
#define PAUSE_MAX_NS (200 * MS)
/* The deadline of an attempt. It fails much earlier without a leader, because each of its steps has a short one. */
#define ATTEMPT_NS (600 * SECOND)
#define RAN_NS     (10 * SECOND) /* an attempt that has lasted longer was running, or in line */
#define WATCH_NS   (1 * SECOND)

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
    for (size_t i = 0; i < REDIS_CLIENT_IDS; i++)
        list_init(&caller->ids[i].pending);
}

/* ---- Numbers ---- */

static const struct redis_call *oldest_of(const struct redis_client_id *id)
{
    return container_of(id->pending.next, struct redis_call, number.link);
}

static bool is_full(const struct redis_client_id *id)
{
    return !list_empty(&id->pending) && id->calls - oldest_of(id)->number.index >= WINDOW;
}

/* If all ids are full, the last one takes the call. An older call in doubt may then end as UNDETERMINED. */
static void take_number(struct redis_call *c)
{
    struct redis_caller *caller = c->caller;
    struct node *n = caller->node;
    size_t i = c->wait_ms > 0 ? REDIS_CLIENT_IDS / 2 : 0, last = i + REDIS_CLIENT_IDS / 2 - 1;
    uint64_t stamp = config_is_gateway(&n->config) ? 0 : region_hlc_certain(n->regions);
    while (i < last && is_full(&caller->ids[i]))
        i++;
    if (caller->random == 0)
        caller->random = env_random_u64(n->env) >> 1 | 1;
    net_once_number(&c->once, caller->random + i, &caller->last_seq, stamp);
    c->number.id = &caller->ids[i];
    c->number.index = c->number.id->calls++;
    list_push_back(&c->number.id->pending, &c->number.link);
}

static void drop_number(struct redis_call *c)
{
    if (c->number.id != NULL)
        list_remove(&c->number.link);
    c->number.id = NULL;
}

static uint64_t lowest_pending(const struct redis_call *c)
{
    const struct net_once *oldest = c->number.id != NULL ? &oldest_of(c->number.id)->once : NULL;
    return oldest != NULL && oldest->client == c->once.client ? oldest->seq : 0;
}

/* ---- Responses ---- */

static void end(struct redis_call *c, err_t rc, struct bytes result)
{
    drop_number(c);
    c->state = REDIS_CALL_IDLE;
    c->done(c, rc, result);
}

static void attempt(struct env_timer *pause);

static void attempt_after(struct redis_call *c, uint64_t pause_ns)
{
    c->state = REDIS_CALL_PAUSED;
    c->pause.fire = attempt;
    env_timer_start(c->caller->node->env, &c->pause, pause_ns);
}

static void try_again(struct redis_call *c, const struct net_status *status, bool knows_where)
{
    uint64_t now = env_now(c->caller->node->env);
    uint64_t pause_ns = leader_call_pause_ns(c->attempts / 2, PAUSE_MAX_NS);
    pause_ns = knows_where && c->attempts < 3       ? 0
               : status->backoff_ms * MS > pause_ns ? status->backoff_ms * MS
                                                    : pause_ns;
    c->attempts++;
    c->leader = status->leader_store;
    net_once_drop_number(&c->once); /* or it would stop its id during the pause */
    bool is_in_doubt = net_once_is_in_doubt(&c->once);
    if (!is_in_doubt)
        drop_number(c);
    /* During an election no region may have been in reach. Only its home knows the outcome of a call in doubt. */
    if (c->names_no_key && c->once.home == NET_ONCE_GUESSED && !is_in_doubt && !c->is_abandoned)
        redis_call_choose_home(c->caller, c);
    if (now - c->sent > RAN_NS && c->renewals++ < RENEWALS_MAX)
        c->deadline = now + c->caller->node->config.redis.timeout_ms * MS;
    if (c->is_abandoned || now + pause_ns >= c->deadline)
        end(c, is_in_doubt ? ERR_UNDETERMINED : ERR_UNAVAILABLE, status->message);
    else if (c->tries_once && !is_in_doubt)
        end(c, ERR_ABORTED, status->message);
    else
        attempt_after(c, pause_ns);
}

/* A leader that stops, or has no room for waiters, ends a wait at once. */
static void end_round(struct redis_call *c, const struct net_status *status)
{
    if (env_now(c->caller->node->env) - c->began < c->wait_ms * MS / 2)
        c->pause_ns = (status->backoff_ms + 10) * MS;
    end(c, ERR_CALL_WAITS, status->message);
}

static void handle_response(struct redis_call *c, const struct net_status *status,
                            struct bytes response)
{
    struct redis_caller *caller = c->caller;
    /* A store whose disk has failed says INTERNAL until it has ended. Then another one leads. */
    const struct net_once_response r =
        net_once_read_call(status->code == ERR_INTERNAL ? ERR_UNAVAILABLE : status->code, response);
    enum net_once_next next = net_once_take(&c->once, &r);
    bool is_in_doubt = net_once_is_in_doubt(&c->once);
    err_t rc = r.code;
    caller->last_seq = r.stamp > caller->last_seq ? r.stamp : caller->last_seq;
    if (rc == ERR_HLC_REFUSED && !is_in_doubt)
        caller->random = caller->last_seq = 0; /* lower numbers need other ids */
    if (next == NET_ONCE_GO_HOME) {
        buf_clear(&c->home);
        must_append(&c->home, r.home);
    }
    /* The protocol of Redis cannot say that a command was done without its reply. For the same reason a doubt costs the
     * connection, so it is worth repeats whatever the response. */
    if (rc == ERR_RESULT_LOST || (is_in_doubt && rc == ERR_SESSION_EXPIRED))
        end(c, c->writes ? ERR_UNDETERMINED : ERR_TOO_LARGE, status->message);
    else if (!is_in_doubt && (rc == ERR_CALL_WAITS || rc == ERR_CANCELLED))
        end_round(c, status);
    else if (next == NET_ONCE_END)
        end(c, rc, rc == ERR_OK ? r.result : status->message);
    else
        try_again(c, status,
                  status->leader_store != 0 || next == NET_ONCE_RENEW || next == NET_ONCE_GO_HOME);
}

static void local_done(const struct node_call *call, struct buf *response)
{
    struct net_status status = net_status_of(buf_bytes(response));
    handle_response(container_of((uintptr_t)call->request, struct redis_call, request), &status,
                    buf_bytes(response));
}

static void remote_done(struct leader_call *call, const struct net_status *status,
                        struct bytes response)
{
    struct redis_call *c = container_of(call, struct redis_call, remote);
    env_timer_stop(c->caller->node->env, &c->pause);
    handle_response(c, status, response);
}

/* ---- Attempts ---- */

bool redis_call_route(const struct redis_call *c, struct kv_route *ret)
{
    struct node *n = c->caller->node;
    uint8_t key[REGION_KEY_MAX], *at = key;
    struct region_info region;
    put_u32_be(&at, c->ns);
    put_bytes(&at, buf_bytes(&c->home));
    struct bytes encoded = bytes_from(key, (size_t)(at - key));
    if (region_info_at(n->regions, encoded, &region) != ERR_OK || region.leader_store == 0)
        return node_routes_find(n->routes, encoded, ret) && ret->leader_store != 0;
    *ret = (struct kv_route){ .leader_store = region.leader_store,
                              .start = region.start,
                              .end = region.end_unbounded ? BYTES("") : region.end };
    return true;
}

/* Returns the store that leads the home. If that is not known, this store is asked, which also wakes its replica. */
static uint64_t leader_of(const struct redis_call *c)
{
    struct kv_route route;
    return redis_call_route(c, &route) ? route.leader_store : c->caller->node->node_id;
}

/* A silent store ends the attempt by itself. This is for one that still answers pings, but no longer leads. */
static void watch_leader(struct env_timer *pause)
{
    struct redis_call *c = container_of(pause, struct redis_call, pause);
    if (leader_of(c) == c->leader)
        env_timer_start(c->caller->node->env, pause, WATCH_NS);
    else
        leader_call_cancel(&c->remote);
}

/* Returns this store if it has a replica of the home, else the nearest one that has; 0: none is known. */
static uint64_t nearest_replica(const struct redis_call *c)
{
    struct node *n = c->caller->node;
    struct kv_route route;
    if (!node_routes_find_row(n, c->ns, buf_bytes(&c->home), &route))
        return 0;
    bool is_here = region_info(n->regions, route.region_id, &(struct region_info){ 0 }) == ERR_OK;
    return is_here ? n->node_id : node_routes_nearest(n, &route);
}

/* A call that only reads has no other context. */
static void allow_stale(struct redis_call *c)
{
    pb_append_head(&c->body, PB_CALL_REQUEST_CONTEXT,
                   pb_u64_size(PB_CONTEXT_STALE_MS, c->stale_ms) +
                       pb_u64_size(PB_CONTEXT_AT, c->at));
    pb_append_u64(&c->body, PB_CONTEXT_STALE_MS, c->stale_ms);
    pb_append_u64(&c->body, PB_CONTEXT_AT, c->at);
}

static void attempt(struct env_timer *pause)
{
    struct redis_call *c = container_of(pause, struct redis_call, pause);
    struct node *n = c->caller->node;
    bool is_stale = c->stale_ms != 0 && c->attempts == 0;
    if (is_stale)
        c->leader = nearest_replica(c);
    uint64_t store = c->leader = c->leader != 0 ? c->leader : leader_of(c);
    uint64_t now = c->sent = env_now(n->env), waited_ms = (now - c->began) / MS;
    uint8_t fields[NET_ONCE_CONTEXT_BYTES + NET_ONCE_CALL_BYTES], *at = fields;
    c->body.len = c->arguments_end;
    if (net_once_needs_number(&c->once))
        take_number(c);
    net_once_put_context(&c->once, lowest_pending(c), &at);
    net_once_put_call(&c->once, waited_ms > c->wait_ms ? 0 : c->wait_ms - (uint32_t)waited_ms, &at);
    must_append(&c->body, bytes_from(fields, (size_t)(at - fields)));
    if (is_stale)
        allow_stale(c);
    pb_append_u64(&c->body, PB_CALL_REQUEST_NAMESPACE_ID, c->ns);
    pb_append_bytes(&c->body, PB_CALL_REQUEST_KEY, buf_bytes(&c->home));
    pb_append_bytes(&c->body, PB_CALL_REQUEST_PROCEDURE, BYTES(SCRIPT_APP_REDIS));
    pb_append_bytes(&c->body, PB_CALL_REQUEST_USER, BYTES(c->user));
    if (store != n->node_id) {
        c->state = REDIS_CALL_REMOTE;
        c->remote.done = remote_done;
        c->remote.peer = (struct net_peer_call){ .method = NET_CALL,
                                                 .body = buf_bytes(&c->body),
                                                 .deadline = now + ATTEMPT_NS,
                                                 .impatient = true };
        c->pause.fire = watch_leader;
        env_timer_start(n->env, &c->pause,
                        c->deadline > now + WATCH_NS ? c->deadline - now : WATCH_NS);
        leader_call_start(n->peers, store, &c->remote);
        return;
    }
    c->state = REDIS_CALL_LOCAL;
    c->request = (struct net_request){ .method = NET_CALL,
                                       .caller = &c->caller->as_node,
                                       .body = buf_bytes(&c->body),
                                       .deadline = now + ATTEMPT_NS };
    struct node_call call = { .served = node_calls_find(&n->calls, NET_CALL),
                              .request = &c->request,
                              .reply = local_done,
                              .began = now };
    node_procedures_call(c->caller->procedures, &call, &c->local);
}

void redis_call_choose_home(struct redis_caller *caller, struct redis_call *c)
{
    struct bytes key = node_routes_near_key(caller->node->routes, c->ns);
    key = key.len > 0 ? key : bytes_from("", 1);
    if (bytes_equal(key, buf_bytes(&c->home)))
        return;
    buf_clear(&c->home);
    must_append(&c->home, key);
    c->leader = 0;
}

struct buf *redis_call_arguments(struct redis_call *c)
{
    static const uint8_t head[1 + LENGTH_BYTES] = { PB_CALL_REQUEST_ARGUMENTS << 3 | PB_BYTES };
    buf_clear(&c->body);
    must_append(&c->body, bytes_from(head, sizeof head));
    return &c->body;
}

void redis_call_start(struct redis_caller *caller, struct redis_call *c)
{
    redis_call_start_at(caller, c, env_now(caller->node->env));
}

void redis_call_start_at(struct redis_caller *caller, struct redis_call *c, uint64_t began)
{
    size_t len = c->body.len - 1 - LENGTH_BYTES;
    uint64_t pause_ns = c->pause_ns;
    if (len > SCRIPT_APP_REDIS_VALUES_MAX) {
        end(c, ERR_TOO_LARGE, BYTES("with its scripts and watched keys it has more than 15 MiB"));
        return;
    }
    for (unsigned i = 1; i <= LENGTH_BYTES; i++, len >>= 7)
        c->body.data[i] = (uint8_t)((len & 0x7f) | (i < LENGTH_BYTES ? 0x80 : 0));
    c->caller = caller;
    c->arguments_end = c->body.len;
    c->began = began;
    c->deadline = c->began + ((uint64_t)c->wait_ms + caller->node->config.redis.timeout_ms) * MS;
    c->pause_ns = c->leader = c->attempts = c->renewals = 0;
    c->once = (struct net_once){ .kind = c->writes ? NET_ONCE_EXACTLY : NET_ONCE_AT_LEAST,
                                 .home = NET_ONCE_GUESSED,
                                 .place = c->once.place };
    if (pause_ns > 0)
        attempt_after(c, pause_ns);
    else
        attempt(&c->pause);
}

void redis_call_end_wait(struct redis_call *c)
{
    c->wait_ms = 0;
    if (c->state == REDIS_CALL_LOCAL)
        node_procedures_cancel(c->local);
    else if (c->state == REDIS_CALL_REMOTE)
        leader_call_cancel(&c->remote);
}

void redis_call_abandon(struct redis_call *c)
{
    c->is_abandoned = true;
    if (c->state == REDIS_CALL_JOINED) {
        redis_group_abandon(c);
    } else if (c->state == REDIS_CALL_PAUSED) {
        env_timer_stop(c->caller->node->env, &c->pause);
        end(c, ERR_UNDETERMINED, BYTES(""));
    } else {
        redis_call_end_wait(c);
    }
}
