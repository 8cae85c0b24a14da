#include "handlers/tso.h"

#include <stdlib.h>

#include "serving/answer.h"
#include "base/container.h"
#include "base/must.h"
#include "proto/pdpb.h"

struct node_tso {
    struct pd_tso *oracle;
    struct tso_op *pool; /* free list of answered requests; linked by `next` */
    unsigned pooled;     /* length of `pool` */
};

struct tso_op {
    struct tso_op *next;
    struct node_tso *owner;
    struct node_call call;
    struct pd_tso_request request;
};

enum { POOL_MAX = 1024 };

static void op_release(struct tso_op *op)
{
    struct node_tso *t = op->owner;
    if (t->pooled >= POOL_MAX) {
        free(op);
        return;
    }
    op->next = t->pool;
    t->pool = op;
    t->pooled++;
}

/* Called when the oracle has given timestamps or refused them: sends the response. */
static void send_stamps(struct pd_tso_request *q)
{
    struct tso_op *op = container_of(q, struct tso_op, request);
    if (q->rc != ERR_OK)
        node_call_refuse_system(&op->call, q->rc, q->error.msg, /* backoff_ms */ 0, &q->hint);
    else
        NODE_ANSWER(&op->call, GetTsoResponse, .first = q->first, .count = q->count);
    op_release(op);
}

static void handle_get_tso(void *user, const struct node_call *call)
{
    struct node_tso *t = user;
    struct tso_op *op = t->pool;
    if (op != NULL) {
        t->pool = op->next;
        t->pooled--;
    } else {
        op = must_calloc(1, sizeof *op);
    }
    op->owner = t;
    op->call = *call;
    struct arena arena = { 0 };
    const PbGetTsoRequest *q = PB_DECODE_REQUEST(GetTsoRequest, call->request->body, &arena, NULL);
    bool is_sound = q != NULL;
    op->request.count = is_sound ? q->count : 0;
    arena_free(&arena);
    if (!is_sound) {
        node_call_fail(&op->call, ERR_INVALID_ARGUMENT, "the request is malformed",
                       /* backoff_ms */ 0);
        op_release(op);
        return;
    }
    op->request.deadline = call->request->deadline;
    op->request.done = send_stamps;
    pd_tso_get(t->oracle, &op->request);
}

static const struct node_method methods[] = {
    NODE_METHOD(NET_GET_TSO, "GetTso", handle_get_tso, NEEDS_USER, GATEWAY_ALLOWED, REPEAT_SAFE,
                AUDIT_NEVER),
};

struct node_tso *node_tso_new(struct node_calls *calls, struct pd_tso *oracle)
{
    struct node_tso *t = must_calloc(1, sizeof *t);
    NODE_CALLS_ADD(calls, methods, t);
    t->oracle = oracle;
    return t;
}

void node_tso_free(struct node_tso *t)
{
    if (t == NULL)
        return;
    while (t->pool != NULL) {
        struct tso_op *op = t->pool;
        t->pool = op->next;
        free(op);
    }
    free(t);
}
