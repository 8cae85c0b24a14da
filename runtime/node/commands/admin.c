#include "admin.h"

#include <assert.h>
#include <stdlib.h>

#include "access/access.h"
#include "serving/answer.h"
#include "base/duration.h"
#include "base/must.h"
#include "net/trace.h"
#include "proto/adminpb.h"
#include "script/verb.h"

struct node_admin {
    struct script_host *host;
    unsigned running; /* number of verbs that are running */
};

struct admin_op {
    struct node_admin *owner;
    struct node_call call;
    char who[NODE_WHO_MAX]; /* the sender of the request */
};

enum {
    RUNNING_MAX = 64,        /* verbs that run at the same time */
    VERB_MAX = 64,           /* bytes of a verb's name */
    ARGUMENTS_MAX = 1 << 20, /* bytes of a verb's arguments, as JSON */
};

/* Sends the response. `result` is the JSON of the verb's result, or the message of its error. */
static void verb_done(void *user, err_t rc, struct bytes result)
{
    struct admin_op *op = user;
    if (rc == ERR_SCRIPT) /* a Lua error in the verb, most likely because of its arguments */
        rc = ERR_INVALID_ARGUMENT;
    if (rc == ERR_OK)
        NODE_ANSWER(&op->call, AdminResponse, .result = to_pb(result));
    else
        node_answer(&op->call, rc, &PB(AdminResponse, .status = PB_STATUS(rc, result))->base);
    op->owner->running--;
    free(op);
}

static void abandon_verb(void *verb)
{
    script_verb_abandon(verb);
}

/* `q` is NULL if the request is malformed. */
static void begin_verb(struct node_admin *a, const struct node_call *call, const PbAdminRequest *q)
{
    char trace[NET_TRACE_TEXT];
    if (q == NULL || q->verb.len == 0 || q->verb.len > VERB_MAX ||
        q->arguments.len > ARGUMENTS_MAX) {
        node_call_fail(call, ERR_INVALID_ARGUMENT,
                       "an admin request is a verb of at most 64 bytes and a JSON object of at "
                       "most 1 MiB",
                       0);
        return;
    }
    if (a->host == NULL) {
        node_call_fail(call, ERR_UNAVAILABLE, "this node runs without scripts",
                       /* backoff_ms */ 0);
        return;
    }
    if (a->running >= RUNNING_MAX) {
        node_call_fail(call, ERR_SERVER_IS_BUSY, "64 admin verbs are already running",
                       /* backoff_ms */ 100);
        return;
    }
    struct admin_op *op = must_calloc(1, sizeof *op);
    op->owner = a;
    op->call = *call;
    node_access_describe(call->request->caller->peer, op->who);
    net_trace_print(call->request->trace, trace);
    a->running++;
    /* A wait ends a little before the client gives up, so that the client learns what it was for. */
    uint64_t deadline = call->request->deadline, margin = 500 * MS;
    struct script_verb *running = script_verb_start(
        a->host, from_pb(q->verb), q->arguments.len > 0 ? from_pb(q->arguments) : BYTES("{}"),
        op->who, trace, deadline > margin ? deadline - margin : 0, verb_done, op);
    if (call->net != NULL)
        net_call_on_cancel(call->net, abandon_verb, running);
}

static void run_verb(void *user, const struct node_call *call)
{
    struct arena arena = { 0 };
    begin_verb(user, call, PB_DECODE_REQUEST(AdminRequest, call->request->body, &arena, NULL));
    arena_free(&arena);
}

/* A gateway runs verbs itself, and sends their commands (DriverAsk). Each command has its own audit record. */
static const struct node_method methods[] = {
    NODE_METHOD(NET_ADMIN, "Admin", run_verb, NEEDS_VERB, GATEWAY_REFUSED, REPEAT_UNSAFE,
                AUDIT_REFUSALS, .audit_name = "admin", .may_wait = true),
};

struct node_admin *node_admin_new(struct node_calls *calls)
{
    struct node_admin *a = must_calloc(1, sizeof *a);
    NODE_CALLS_ADD(calls, methods, a);
    return a;
}

void node_admin_set_host(struct node_admin *a, struct script_host *host)
{
    a->host = host;
}

void node_admin_free(struct node_admin *a)
{
    assert(a == NULL || a->running == 0);
    free(a);
}
