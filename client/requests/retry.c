/* Sends a refused request again: to the leader that the response names, to the next server, or to the same one.
 *
 *   NOT_LEADER with an address      sent to that server, at once
 *   the same, but it is out of reach  sent to the current server, at once, to be forwarded
 *   NOT_LEADER without an address   sent to the next server, after a pause
 *   EPOCH_NOT_MATCH                 the cache is updated; sent again, at once if it has another route now
 *   REGION_NOT_FOUND                the region is dropped from the cache; sent again, at once if it was cached
 *   UNAVAILABLE                     sent to the next server, after a pause
 *   UNDETERMINED                    the same, but only for assertions, which may be submitted any number of times
 *   SERVER_IS_BUSY, WRITE_FENCED    sent to the same server, after the pause that it has asked for
 *   HLC_REFUSED                     sent to the same server, after a pause: its clock is behind a stamp in the request
 *   no connection                   sent to the next server, at once. When all servers have failed, the request
 *                                   waits for the one whose pause ends first
 *
 * In all other cases nothing was done, so writes may be sent again too. A refused request gets at most
 * CLIENT_REDIRECTS_MAX immediate retries; every further retry follows a pause. If the pause would end after the
 * operation's deadline, the refusal is the result. */
#include "client_int.h"

#include "base/duration.h"
#include "fields/adminpb.h"
#include "fields/kvrpc.h"
#include "net/method.h"

/* Returns the region to which the operation was sent; NULL: the cache does not have it. */
static struct client_region *region_of(struct flotilla *f, struct client_op *op)
{
    if (op->region.id == 0)
        return NULL;
    struct client_region *r = client_regions_find(f, op->ns, client_op_key(op));
    return r != NULL && r->epoch.id == op->region.id ? r : NULL;
}

/* Removes from the cache the region to which the operation was sent. False: the cache did not have it. */
static bool forget_region(struct flotilla *f, struct client_op *op)
{
    const struct client_region *r = region_of(f, op);
    if (r != NULL)
        client_regions_forget(f, r);
    return r != NULL;
}

/* Updates the known leader from a NOT_LEADER response. True: the response names another server, which can be tried
 * now. */
static bool follow_leader(struct flotilla *f, struct client_op *op, const struct net_status *status)
{
    struct client_conn *leader = NULL;
    if (status->has_leader)
        leader = client_servers_from_hint(f, status->leader_address);
    bool is_out_of_reach = leader != NULL && leader->is_out_of_reach;
    if (leader != NULL &&
        (leader == op->conn || (!is_out_of_reach && !client_conn_is_usable(leader))))
        leader = NULL;
    struct client_region *r = region_of(f, op);
    if (r != NULL && client_op_is_eventual(f, op))
        r->is_elsewhere = true; /* for such a request, NOT_LEADER means: no replica here */
    if (r != NULL)
        r->leader = leader;
    else if (client_op_goes_to_pd(op))
        f->pd_leader = leader;
    else if (leader != NULL && !is_out_of_reach)
        f->current = leader;
    if (!is_out_of_reach)
        return leader != NULL;
    /* Going around the leader is a new route only if the request has not just failed that way. */
    leader->is_wanted = true;
    return !op->goes_around && (r != NULL || client_op_goes_to_pd(op));
}

/* Called after UNAVAILABLE. If the refusing server is the cached leader of the region, or the cached PD leader, forgets
 * this. Otherwise the retries could go to this server forever: a store with a wrong clock, for example, refuses
 * everything with UNAVAILABLE and never names the new leader. */
static void forget_leader(struct flotilla *f, struct client_op *op)
{
    struct client_region *r = region_of(f, op);
    if (r != NULL && r->leader == op->conn)
        r->leader = NULL;
    if (f->pd_leader == op->conn)
        f->pd_leader = NULL;
}

/* Returns true if the cache has dropped or replaced the region since the operation was sent to it. After a split, only
 * the first of many refusals brings something new. */
static bool has_outdated_route(struct flotilla *f, struct client_op *op)
{
    const struct client_region *r = region_of(f, op);
    return op->region.id != 0 && (r == NULL || r->epoch.version != op->region.version);
}

/* Caches the regions that an EPOCH_NOT_MATCH response names. Returns true if the cache has changed. */
static bool learn_regions(struct flotilla *f, struct client_op *op, const struct net_status *status)
{
    struct bytes in = status->epoch_not_match;
    struct pb_field field;
    bool changed = false;
    while (pb_next(&in, &field))
        if (field.number == PB_EPOCH_NOT_MATCH_CURRENT && field.type == PB_BYTES)
            changed = client_regions_learn(f, field.bytes, /* leader */ NULL) || changed;
    /* If no region was new, the cached region of the request may be outdated all the same. It is dropped if the
     * response has no regions, or if the request was retried several times. */
    return changed || ((status->epoch_not_match.len == 0 || op->attempts >= CLIENT_REDIRECTS_MAX) &&
                       forget_region(f, op));
}

/* Updates the cache from a refusal. Returns true if the request has another route now, which can be tried without a
 * pause. */
static bool learn_route(struct flotilla *f, struct client_op *op, const struct client_reply *reply)
{
    switch (reply->code) {
    case FLOTILLA_NOT_LEADER:
        return follow_leader(f, op, &reply->status);
    case FLOTILLA_EPOCH_NOT_MATCH:
        return learn_regions(f, op, &reply->status) || has_outdated_route(f, op);
    case FLOTILLA_REGION_NOT_FOUND:
        return forget_region(f, op);
    case FLOTILLA_UNAVAILABLE:
        forget_leader(f, op);
        break;
    }
    return false;
}

/* Returns true if the server has refused a stamp or sequence number as ahead of its clock, and waiting may help. The
 * number comes from the clock of another server. Correct clocks differ by less than a second, so this server soon
 * catches up. If it has not after CLIENT_CLOCK_TRIES attempts, one clock is wrong, and more waiting is useless. */
static bool clock_is_behind(const struct flotilla *f, const struct client_op *op, int code)
{
    bool writes = client_op_writes_keys(op) || op->method == NET_APPEND_ASSERTION;
    bool has_stamp = writes ? f->seen_stamp != 0 || (op->flags & CLIENT_EXACTLY_ONCE) != 0
                            : client_op_may_be_stale(op) && op->read_at != 0;
    return code == FLOTILLA_HLC_REFUSED && has_stamp && op->attempts < CLIENT_CLOCK_TRIES;
}

/* Returns the pause before the next attempt, in ns. It stays short unless the server is overloaded: an election or a
 * difference between clocks is soon over. */
static uint64_t pause_of(struct flotilla *f, const struct client_op *op,
                         const struct client_reply *reply)
{
    if (reply->code == FLOTILLA_SERVER_IS_BUSY || reply->code == FLOTILLA_WRITE_FENCED)
        return client_op_pause(f, op->attempts, CLIENT_BACKOFF_LEAST_MS, CLIENT_BACKOFF_MOST_MS,
                               reply->backoff_ms);
    return client_op_pause(f, op->attempts, CLIENT_ROUTE_LEAST_MS, CLIENT_ROUTE_MOST_MS,
                           reply->backoff_ms);
}

/* A statement of the console may fail with any code after its first effects. But then the node reports its time. */
static bool is_statement_refused(const struct client_op *op, const struct client_reply *reply)
{
    return op->method == NET_CONSOLE_EVAL && reply->code == FLOTILLA_SERVER_IS_BUSY &&
           client_message_u64(reply->body, PB_CONSOLE_EVAL_RESPONSE_ELAPSED_US) == 0;
}

bool client_retry(struct flotilla *f, struct client_op *op, const struct client_reply *reply)
{
    enum flotilla_class class = flotilla_error_class(reply->code);
    bool is_in_doubt = reply->code == FLOTILLA_UNDETERMINED && (op->flags & CLIENT_REPEATABLE);
    bool another_server_may_help =
        class == FLOTILLA_CLASS_RETRY_ROUTE || reply->code == FLOTILLA_UNAVAILABLE || is_in_doubt;
    op->unanswered = op->unanswered || is_in_doubt;
    bool pause_may_help = class == FLOTILLA_CLASS_RETRY_SAME || clock_is_behind(f, op, reply->code);
    if ((!pause_may_help && !another_server_may_help) ||
        ((op->flags & CLIENT_NO_RETRY) && !is_statement_refused(op, reply)))
        return false;
    op->refusal = reply->code;
    bool has_new_route = learn_route(f, op, reply);
    uint64_t now = client_now(f);
    if (has_new_route && op->redirects < CLIENT_REDIRECTS_MAX) {
        op->redirects++;
        list_remove(&op->link);
        client_route(f, op);
        return true;
    }
    if (another_server_may_help && !has_new_route)
        client_route_try_next(f, op->conn, now);
    if (client_call_drop_guess(f, op)) {
        client_route(f, op);
        return true;
    }
    uint64_t due = now + pause_of(f, op, reply);
    /* A part of a batch may pass as soon as another one is done, so its pauses must not use up its time. */
    uint64_t halfway = now / 2 + op->deadline / 2;
    if (op->whole != NULL && due > halfway && halfway > now + reply->backoff_ms * MS &&
        reply->code == FLOTILLA_SERVER_IS_BUSY)
        due = halfway;
    if (due >= op->deadline)
        return false;
    list_remove(&op->link);
    client_op_delay(f, op, due);
    return true;
}
