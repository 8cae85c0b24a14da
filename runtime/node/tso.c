#include "tso.h"

#include <stdlib.h>

#include "answer.h"
#include "base/container.h"
#include "proto/pdpb.h"

struct node_tso {
    struct node_calls *calls;
    struct node_method *counts; /* counts the requests */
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

static void handle_get_tso(void *user, struct net_call *net)
{
    struct node_tso *t = user;
    struct tso_op *op = t->pool;
    if (op != NULL) {
        t->pool = op->next;
        t->pooled--;
    } else if ((op = calloc(1, sizeof *op)) == NULL) {
        abort(); /* no memory for a small struct */
    }
    op->owner = t;
    node_call_begin(&op->call, t->calls, t->counts, net);
    struct arena arena = { 0 };
    const PbGetTsoRequest *q = PB_DECODE_REQUEST(GetTsoRequest, net_call_body(net), &arena, NULL);
    bool is_sound = q != NULL;
    op->request.count = is_sound ? q->count : 0;
    arena_free(&arena);
    if (!is_sound) {
        node_call_fail(&op->call, ERR_INVALID_ARGUMENT, "the request is malformed",
                       /* backoff_ms */ 0);
        op_release(op);
        return;
    }
    op->request.deadline = net_call_deadline(net);
    op->request.done = send_stamps;
    pd_tso_get(t->oracle, &op->request);
}

struct node_tso *node_tso_new(struct node_calls *calls, struct pd_tso *oracle)
{
    struct node_tso *t = calloc(1, sizeof *t);
    if (t == NULL)
        abort(); /* no memory for a small struct */
    t->calls = calls;
    t->counts = node_calls_add(calls, "GetTso");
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

struct net_handler node_tso_handler(struct node_tso *t)
{
    struct net_handler h = {
        .method = NET_GET_TSO, .name = "GetTso", .handle = handle_get_tso, .user = t
    };
    return h;
}
