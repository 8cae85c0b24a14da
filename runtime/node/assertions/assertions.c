#include "assertions_int.h"

#include <assert.h>
#include <stdlib.h>

#include "access/access.h"
#include "base/container.h"
#include "base/pb.h"
#include "node_int.h"

/* No request takes longer than this, even if its deadline is later. */
#define DURATION_MAX_NS UINT64_C(10000000000)
/* Time for the response to reach the client: a tenth of the time that the request has, but no more than this. */
#define RESERVE_MAX_NS UINT64_C(500000000)
enum { APPEND, QUERY }; /* indexes of `metrics` and `handlers` */

/* ---- Shared by both operations ------------------------------------------------------------ */

/* Answers a request of node_assertions_ask(). A request with a trace id is logged if it was slow or has failed. A slow
 * one is also added to the list of slow requests. (For RPCs, node_call_reply() does the logging and listing.) */
static void answer_by_callback(struct assertions_op *op, err_t rc, struct bytes reply)
{
    struct node *n = op->owner->node;
    struct slow_request r = { .at_ms = node_wall_ms(n),
                              .method = op->call.method->name,
                              .result = err_name(rc),
                              .ms = (double)(env_now(n->env) - op->call.began) / 1000000,
                              .client = "HTTP" };
    net_trace_print(op->fan_out.trace, r.trace);
    if (r.trace[0] != '\0' && (rc != ERR_OK || r.ms > SLOW_MS))
        node_calls_list_or_log(&n->calls, &r, op->body, /* is_listed */ true);
    op->answer(op->user, reply);
}

void assertions_reply(struct assertions_op *op, err_t rc, struct buf *reply)
{
    if (op->answer != NULL)
        answer_by_callback(op, rc, buf_bytes(reply));
    else
        node_call_reply(&op->call, rc, reply);
}

uint32_t assertions_backoff_ms(err_t rc)
{
    return fan_out_may_repeat(rc) ? NODE_NO_LEADER_BACKOFF_MS : 0;
}

void assertions_fail(struct assertions_op *op, err_t rc, const char *why)
{
    struct buf reply = { 0 };
    if (op->answer == NULL) {
        node_call_fail(&op->call, rc, why, assertions_backoff_ms(rc));
        return;
    }
    node_put_status(&reply, 1, rc, BYTES(why), assertions_backoff_ms(rc));
    answer_by_callback(op, rc, buf_bytes(&reply));
    buf_free(&reply);
}

void assertions_op_end(struct assertions_op *op)
{
    list_remove(&op->link);
    fan_out_free(&op->fan_out);
    buf_free(&op->own);
}

err_t assertions_read_context(struct bytes in, uint64_t *hlc, struct err *e)
{
    struct pb_field f;
    while (pb_next(&in, &f))
        if (f.number == 5 && f.type == PB_VARINT) /* the stamp */
            *hlc = f.value;
    return in.len == 0 ? ERR_OK
                       : err_set(e, ERR_INVALID_ARGUMENT, "the request's context is malformed");
}

err_t assertions_find_namespace(struct assertions_op *op, struct err *e)
{
    struct node *n = op->owner->node;
    struct fan_out *s = &op->fan_out;
    const struct storage_namespace *ns = node_pd_client_namespace_by_id(n->pd_client, s->ns);
    if (ns != NULL && ns->mode.kind == MODE_ASSERTION) {
        s->slots = ns->mode.slots;
        op->function = node_sharding_find(n->sharding, ns);
        return ERR_OK;
    }
    if (ns != NULL)
        return err_set(e, ERR_MODE_MISMATCH,
                       "namespace \"%s\" is for keys and values: create one for assertions "
                       "(flotilla namespace create NAME --mode assertion)",
                       ns->name);
    err_t rc = node_pd_client_check_namespace(n->pd_client, s->ns);
    if (rc == ERR_SERVER_IS_BUSY)
        return err_set(e, rc, "namespace %u is not known here yet: try again soon", s->ns);
    return err_set(e, ERR_NOT_FOUND, "namespace %u does not exist", s->ns);
}

/* ---- Counts ------------------------------------------------------------------------------- */

void assertions_count_accepted(struct node_assertions *a, const struct fan_out *s, uint16_t bucket)
{
    struct ingested *entry = a->ingested;
    while (entry < a->ingested + a->ingested_count && entry->ns != s->ns)
        entry++;
    if (entry == a->ingested + a->ingested_count) { /* the namespace has no entry yet */
        a->ingested = realloc(a->ingested, (a->ingested_count + 1) * sizeof *entry);
        if (a->ingested == NULL)
            abort(); /* no memory for a few bytes for each namespace */
        entry = &a->ingested[a->ingested_count++];
        *entry = (struct ingested){ s->ns, s->slots.buckets,
                                    calloc(s->slots.buckets, sizeof *entry->counts) };
        if (entry->counts == NULL)
            abort(); /* no memory for eight bytes for each shard */
    }
    entry->counts[bucket]++;
}

void node_assertions_each_count(const struct node_assertions *a,
                                void (*each)(void *user, uint32_t ns, uint32_t shard,
                                             uint64_t count),
                                void *user)
{
    for (const struct ingested *t = a->ingested; t < a->ingested + a->ingested_count; t++)
        for (uint32_t shard = 0; shard < t->buckets; shard++)
            if (t->counts[shard] > 0)
                each(user, t->ns, shard, t->counts[shard]);
}

/* ---- Requests ----------------------------------------------------------------------------- */

static struct assertions_op *op_new(struct node_assertions *a, uint16_t method, uint64_t deadline)
{
    uint64_t deadline_max = env_now(a->node->env) + DURATION_MAX_NS;
    struct assertions_op *op =
        method == NET_APPEND_ASSERTION ? assertions_append_new() : assertions_query_new();
    op->owner = a;
    list_init(&op->link);
    list_push_back(&a->under_way, &op->link);
    op->fan_out.node = a->node;
    op->fan_out.deadline = deadline < deadline_max ? deadline : deadline_max;
    return op;
}

/* Returns a deadline a little before the client's `deadline`. If a store hangs, the operation ends at this earlier
 * time, and the results of all other shards still reach the client before it gives up. */
static uint64_t deadline_with_reserve(const struct node *n, uint64_t deadline)
{
    uint64_t now = env_now(n->env), left = deadline > now ? deadline - now : 0;
    uint64_t reserve = left / 10 < RESERVE_MAX_NS ? left / 10 : RESERVE_MAX_NS;
    return deadline - reserve;
}

/* Handles an RPC. `kind` is APPEND or QUERY. */
static void handle(struct node_assertions *a, unsigned kind, struct net_call *net)
{
    if (a->stopped) {
        net_call_fail(net, ERR_UNAVAILABLE, "the node is stopping: try another");
        return;
    }
    bool from_store = net_call_store(net) != 0;
    uint64_t deadline = net_call_deadline(net);
    struct assertions_op *op = op_new(
        a, net_call_method(net), from_store ? deadline : deadline_with_reserve(a->node, deadline));
    node_call_begin(&op->call, &a->node->calls, a->metrics[kind], net);
    op->body = net_call_body(net);
    op->fan_out.trace = net_call_trace(net);
    op->fan_out.local_only = from_store;
    op->fan_out.client_retries = !from_store;
    (kind == APPEND ? assertions_append : assertions_query)(op);
}

static void handle_append(void *user, struct net_call *net)
{
    handle(user, APPEND, net);
}

static void handle_query(void *user, struct net_call *net)
{
    handle(user, QUERY, net);
}

void node_assertions_ask(struct node_assertions *a, uint16_t method, struct buf *body,
                         struct bytes trace, void (*answer)(void *user, struct bytes reply),
                         void *user)
{
    if (a->stopped) {
        struct buf reply = { 0 };
        node_put_status(&reply, 1, ERR_UNAVAILABLE, BYTES("the node is stopping: try another"), 0);
        answer(user, buf_bytes(&reply));
        buf_free(&reply);
        buf_free(body);
        return;
    }
    struct assertions_op *op = op_new(a, method, /* deadline */ UINT64_MAX);
    op->own = buf_take(body);
    op->body = buf_bytes(&op->own);
    op->fan_out.trace = trace;
    op->call.method = a->metrics[method == NET_APPEND_ASSERTION ? APPEND : QUERY];
    op->call.began = env_now(a->node->env);
    op->answer = answer;
    op->user = user;
    (method == NET_APPEND_ASSERTION ? assertions_append : assertions_query)(op);
}

void node_ask_assertions(struct node *n, uint16_t method, struct buf *message,
                         void (*answer)(void *user, struct bytes reply), void *user)
{
    node_assertions_ask(n->assertions, method, message, (struct bytes){ 0 }, answer, user);
}

/* ---- HTTP --------------------------------------------------------------------------------- */

static void http_answer(void *user, struct bytes reply)
{
    node_http_answer(user, reply);
}

/* Handles a request that has come over HTTP for the namespace `name`. `message` does not have the id of the namespace
 * yet. */
static void http_ask(void *user, struct http_call *call, uint16_t method, const char *name,
                     struct buf *message)
{
    struct node_assertions *a = user;
    struct storage_namespace ns;
    struct buf reply = { 0 };
    struct err e = { 0 };
    err_t rc = http_access_find_namespace(a->node, name, &ns, &e);
    if (rc == ERR_OK) {
        pb_append_u64(message, /* namespace_id */ 2, ns.id);
        node_assertions_ask(a, method, message, node_http_trace(call), http_answer, call);
        return;
    }
    node_put_status(&reply, 1, rc, BYTES(e.msg), 0);
    node_http_answer(call, buf_bytes(&reply));
    buf_free(&reply);
}

void node_assertions_serve_http(struct node_assertions *a, struct node_http *http)
{
    node_http_serve(http, http_ask, a);
}

/* ---- Opening and closing ------------------------------------------------------------------ */

struct node_assertions *node_assertions_new(struct node *n)
{
    struct node_assertions *a = calloc(1, sizeof *a);
    if (a == NULL)
        abort(); /* no memory for a small struct */
    a->node = n;
    a->check_ns = 50000; /* time per signature check: a guess, until it is measured */
    list_init(&a->under_way);
    cores_init(&a->cores, n->env, n->options.cores);
    a->metrics[APPEND] = node_calls_add(&n->calls, "AppendAssertion");
    a->metrics[QUERY] = node_calls_add(&n->calls, "QueryAssertions");
    a->handlers[APPEND] = (struct net_handler){ .method = NET_APPEND_ASSERTION,
                                                .name = "AppendAssertion",
                                                .handle = handle_append,
                                                .user = a };
    a->handlers[QUERY] = (struct net_handler){ .method = NET_QUERY_ASSERTIONS,
                                               .name = "QueryAssertions",
                                               .handle = handle_query,
                                               .user = a,
                                               .fans_out = true };
    return a;
}

void node_assertions_stop(struct node_assertions *a)
{
    if (a == NULL)
        return;
    a->stopped = true;
    cores_close(&a->cores);
    /* fan_out_stop() may free an operation, or leave it in `under_way` until it ends later. The loop takes the
     * operations from another list, so that it stops each one only once. */
    struct list to_stop;
    list_init(&to_stop);
    list_splice(&to_stop, &a->under_way);
    while (!list_empty(&to_stop)) {
        struct assertions_op *op =
            container_of(list_pop_front(&to_stop), struct assertions_op, link);
        list_push_back(&a->under_way, &op->link);
        fan_out_stop(&op->fan_out);
    }
}

void node_assertions_free(struct node_assertions *a)
{
    if (a == NULL)
        return;
    assert(list_empty(&a->under_way));
    for (size_t i = 0; i < a->ingested_count; i++)
        free(a->ingested[i].counts);
    free(a->ingested);
    silent_shards_free(&a->silent);
    free(a);
}

const struct net_handler *node_assertions_handlers(const struct node_assertions *a)
{
    return a->handlers;
}
