/* Makes one call of the single commands that different connections send in one turn of the loop. A call costs about as
 * much as a simple command does, on every node that it reaches.
 *
 *   gathered --the end of the turn--> the pipeline of a group --a reply--> done
 *                   '--no other call fits--> a call of its own <--' not done, for whatever reason
 *
 * The commands of a group have one key each, in one region, and the same session. Either all may write, or none. */
#include "group.h"

#include "base/container.h"
#include "base/msgpack.h"
#include "base/must.h"
#include "kv/kv.h"
#include "node_int.h"
#include "resp.h"
#include "txn/limits.h"

enum { MEMBERS_MAX = 64, MEMBER_BYTES_MAX = 4 << 10 };

struct redis_group {
    struct redis_call call;
    struct list members;
};

static struct redis_call *member_at(struct list *node)
{
    return container_of(node, struct redis_call, member.link);
}

static struct redis_call *take_out(struct redis_call *c)
{
    list_remove(&c->member.link);
    c->member.group = NULL;
    c->is_joined = false;
    return c;
}

static struct bytes command_of(const struct redis_call *c)
{
    size_t len = c->member.command_bytes;
    return bytes_from(c->send.body.data + c->send.body.len - len, len);
}

static struct bytes session_of(const struct redis_call *c)
{
    enum { BEFORE = REDIS_CALL_HEAD_BYTES + 5 }; /* with the head of the list */
    return bytes_from(c->send.body.data + BEFORE,
                      c->send.body.len - BEFORE - c->member.command_bytes);
}

/* ---- The end of a group ---- */

/* Ends the call with the results that it would have had alone. `more` may be empty. */
static void answer(struct redis_call *c, struct bytes reply, struct bytes more, struct buf *results)
{
    struct msgpack_writer w = { results, ERR_OK };
    buf_clear(results);
    msgpack_put_list(&w, 2 + (more.len > 0));
    msgpack_put_bin(&w, reply);
    msgpack_put_uint(&w, reply.len > 0);
    msgpack_put_raw(&w, more);
    must(w.rc);
    c->done(c, ERR_OK, buf_bytes(results));
}

static void group_done(struct redis_call *call, err_t rc, struct bytes result)
{
    struct redis_group *g = container_of(call, struct redis_group, call);
    struct msgpack_token list, replies = { 0 }, done = { 0 }, more = { 0 };
    struct buf results = { 0 };
    uint64_t timeout_ns = call->caller->node->config.redis.timeout_ms * MS;
    if (rc == ERR_OK && msgpack_next(&result, &list) && msgpack_next(&result, &replies) &&
        msgpack_next(&result, &done))
        (void)!msgpack_next(&(struct bytes){ result.data, result.len }, &more);
    for (uint64_t i = 0; !list_empty(&g->members); i++) {
        struct redis_call *c = take_out(member_at(g->members.next));
        c->send.once.place = rc == ERR_CALL_WAITS ? call->send.once.place : 0;
        if (i < done.u64)
            answer(c, resp_take_reply(&replies.bytes), BYTES(""), &results);
        else if (i == done.u64 && more.kind == MSGPACK_MAP) /* it has begun, and goes on in steps */
            answer(c, BYTES(""), result, &results);
        else if (rc == ERR_UNDETERMINED || rc == ERR_UNAVAILABLE)
            c->done(c, rc, result);
        else if (c->is_abandoned)
            c->done(c, ERR_UNAVAILABLE, BYTES(""));
        else if (rc == ERR_CALL_WAITS)
            redis_call_start(c->caller, c);
        else
            redis_call_start_at(c->caller, c, call->send.until - timeout_ns);
    }
    buf_free(&results);
    buf_free(&call->send.body);
    buf_free(&call->send.home);
    free(g);
}

void redis_group_abandon(struct redis_call *c)
{
    struct redis_group *g = c->member.group;
    struct redis_caller *caller = c->caller;
    if (g == NULL) {
        take_out(c);
        if (list_empty(&caller->gathered))
            env_timer_stop(caller->node->env, &caller->turn_end);
        c->done(c, ERR_UNAVAILABLE, BYTES(""));
        return;
    }
    list_for_each(node, &g->members)
        if (!member_at(node)->is_abandoned)
            return;
    if (redis_call_is_running(&g->call))
        redis_call_abandon(&g->call);
}

/* ---- The beginning of a group ---- */

static bool fits(const struct redis_call *c, const struct redis_call *first,
                 const struct kv_route *route)
{
    struct bytes home = buf_bytes(&c->send.home);
    return c->ns == first->ns && c->writes == first->writes && strcmp(c->user, first->user) == 0 &&
           bytes_equal(session_of(c), session_of(first)) &&
           storage_key_compare(c->ns, home, route->start) >= 0 &&
           (route->end.len == 0 || storage_key_compare(c->ns, home, route->end) < 0);
}

/* Starts the first of the calls, with those that fit. */
static void start_group(struct list *calls)
{
    struct redis_call *first = member_at(list_pop_front(calls));
    struct kv_route route;
    struct list others;
    uint32_t count = 1;
    list_init(&others);
    if (!list_empty(calls) && redis_call_route(first, &route))
        list_for_each_safe(node, calls) {
            if (!fits(member_at(node), first, &route))
                continue;
            list_remove(node);
            list_push_back(&others, node);
            if (++count == MEMBERS_MAX)
                break;
        }
    if (count == 1) {
        redis_call_start(first->caller, take_out(first));
        return;
    }
    struct redis_group *g = must_malloc(sizeof *g);
    g->call = (struct redis_call){ .ns = first->ns,
                                   .writes = first->writes,
                                   .user = first->user,
                                   .tries_once = true,
                                   .done = group_done };
    must_append(&g->call.send.home, buf_bytes(&first->send.home));
    list_init(&g->members);
    list_push_back(&g->members, &first->member.link);
    list_splice(&g->members, &others);
    struct buf *out = redis_call_arguments(&g->call);
    resp_begin_command(out, 1 + count);
    must_append(out, session_of(first));
    list_for_each(node, &g->members) {
        member_at(node)->member.group = g;
        must_append(out, command_of(member_at(node)));
    }
    redis_call_start(first->caller, &g->call);
}

static void turn_ended(struct env_timer *timer)
{
    struct list calls; /* a list of its own, because a call may end at once, and bring the next */
    list_init(&calls);
    list_splice(&calls, &container_of(timer, struct redis_caller, turn_end)->gathered);
    while (!list_empty(&calls))
        start_group(&calls);
}

void redis_group_join(struct redis_caller *caller, struct redis_call *c, size_t command_bytes)
{
    if (c->send.body.len > MEMBER_BYTES_MAX || c->send.once.place != 0) {
        redis_call_start(caller, c);
        return;
    }
    if (list_empty(&caller->gathered)) {
        const struct txn_limits *limits = caller->node->options.txn_limits;
        caller->turn_end.fire = turn_ended;
        env_timer_start(caller->node->env, &caller->turn_end,
                        limits != NULL ? limits->call.gather_ms * MS : 0);
    }
    c->caller = caller;
    c->is_joined = true;
    c->member.command_bytes = command_bytes;
    list_init(&c->member.link);
    list_push_back(&caller->gathered, &c->member.link);
}
