#include "assertions_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/must.h"
#include "base/pb.h"
#include "cluster/standby.h"
#include "fields/kvrpc.h"
#include "node_int.h"

/* No request takes longer than this, even if its deadline is later. */
#define DURATION_MAX_NS UINT64_C(10000000000)
/* Time for the response to reach the client: a tenth of the time that the request has, but no more than this. */
#define RESERVE_MAX_NS UINT64_C(500000000)

/* ---- Shared by both operations ------------------------------------------------------------ */

uint32_t assertions_backoff_ms(err_t rc)
{
    return leader_call_may_repeat(rc) ? NODE_NO_LEADER_BACKOFF_MS : 0;
}

void assertions_fail(struct assertions_op *op, err_t rc, const char *why)
{
    node_call_fail(&op->call, rc, why, assertions_backoff_ms(rc));
}

void assertions_op_end(struct assertions_op *op)
{
    fan_out_free(&op->fan_out);
}

err_t assertions_read_context(struct bytes in, uint64_t *hlc, struct err *e)
{
    struct pb_field f;
    while (pb_next(&in, &f))
        if (f.number == PB_CONTEXT_HLC && f.type == PB_VARINT)
            *hlc = f.value;
    return in.len == 0 ? ERR_OK
                       : err_set(e, ERR_INVALID_ARGUMENT, "the request's context is malformed");
}

err_t assertions_find_namespace(struct assertions_op *op, struct err *e)
{
    struct node *n = op->owner->node;
    struct fan_out *s = &op->fan_out;
    const struct storage_namespace *ns = node_pd_client_namespace_by_id(n->pd_client, s->ns);
    if (node_is_standby_for(n->pd_client, s->ns))
        return err_set(e, ERR_FAILED_PRECONDITION, NODE_IS_STANDBY);
    if (ns != NULL && ns->mode.kind == MODE_ASSERTION) {
        s->slots = ns->mode.slots;
        s->late_bits = late_slots_bits(&ns->mode);
        s->slots.bits += s->late_bits;
        op->function = node_sharding_find(op->owner->sharding, ns);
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

uint16_t assertions_find_slot(const struct fan_out *s, struct bytes shard_key)
{
    return (s->late_bits > 0 ? late_slots_find : slots_find)(s->slots, shard_key);
}

/* ---- Counts ------------------------------------------------------------------------------- */

void assertions_count_accepted(struct node_assertions *a, const struct fan_out *s, uint16_t bucket)
{
    struct ingested *entry = a->ingested;
    while (entry < a->ingested + a->ingested_count && entry->ns != s->ns)
        entry++;
    if (entry == a->ingested + a->ingested_count) { /* the namespace has no entry yet */
        a->ingested = must_realloc(a->ingested, (a->ingested_count + 1) * sizeof *entry);
        entry = &a->ingested[a->ingested_count++];
        *entry = (struct ingested){ s->ns, s->slots.buckets,
                                    must_calloc(s->slots.buckets, sizeof *entry->counts) };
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

/* Returns a deadline a little before the client's `deadline`. If a store hangs, the operation ends at this earlier
 * time, and the results of all other shards still reach the client before it gives up. */
static uint64_t deadline_with_reserve(const struct node *n, uint64_t deadline)
{
    uint64_t now = env_now(n->env), left = deadline > now ? deadline - now : 0;
    uint64_t reserve = left / 10 < RESERVE_MAX_NS ? left / 10 : RESERVE_MAX_NS;
    return deadline - reserve;
}

static void handle(void *user, const struct node_call *call)
{
    struct node_assertions *a = user;
    const struct net_request *request = call->request;
    if (a->stopped) {
        node_call_fail(call, ERR_UNAVAILABLE, "the node is stopping: try another", 0);
        return;
    }
    bool appends = request->method == NET_APPEND_ASSERTION,
         from_store = request->caller->store != 0;
    uint64_t deadline =
        from_store ? request->deadline : deadline_with_reserve(a->node, request->deadline);
    uint64_t deadline_max = env_now(a->node->env) + DURATION_MAX_NS;
    struct assertions_op *op = appends ? assertions_append_new() : assertions_query_new();
    op->owner = a;
    op->call = *call;
    list_init(&op->fan_out.link);
    list_push_back(&a->under_way, &op->fan_out.link);
    op->fan_out.node = a->node;
    op->fan_out.deadline = deadline < deadline_max ? deadline : deadline_max;
    op->fan_out.trace = request->trace;
    op->fan_out.local_only = from_store;
    op->fan_out.client_retries = !from_store && call->net != NULL; /* HTTP and scripts do not */
    (appends ? assertions_append : assertions_query)(op);
}

static const struct node_method methods[] = {
    NODE_METHOD(NET_APPEND_ASSERTION, "AppendAssertion", handle, NEEDS_WRITE_ALL, GATEWAY_ALLOWED,
                REPEAT_SAFE, AUDIT_NEVER),
    NODE_METHOD(NET_QUERY_ASSERTIONS, "QueryAssertions", handle, NEEDS_READ_ALL, GATEWAY_ALLOWED,
                REPEAT_SAFE, AUDIT_NEVER, .returns_page = true, .fans_out = true),
};

/* ---- Opening and closing ------------------------------------------------------------------ */

struct node_assertions *node_assertions_new(struct node *n, struct node_sharding *sharding)
{
    struct node_assertions *a = must_calloc(1, sizeof *a);
    a->node = n;
    a->sharding = sharding;
    a->check_ns = 50000; /* time per signature check: a guess, until it is measured */
    list_init(&a->under_way);
    cores_init(&a->cores, n->env, n->options.cores);
    NODE_CALLS_ADD(&n->calls, methods, a);
    return a;
}

void node_assertions_stop(struct node_assertions *a)
{
    if (a == NULL)
        return;
    a->stopped = true;
    cores_close(&a->cores);
    fan_out_stop_all(&a->under_way);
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
