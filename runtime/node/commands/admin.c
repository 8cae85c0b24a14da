#include "admin.h"

#include <assert.h>
#include <stdlib.h>

#include "access/access.h"
#include "base/pb.h"
#include "net/trace.h"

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
    struct buf reply = { 0 };
    if (rc == ERR_SCRIPT) /* a Lua error in the verb, most likely because of its arguments */
        rc = ERR_INVALID_ARGUMENT;
    /* Field numbers of AdminResponse: status 1, result 2. */
    node_put_status(&reply, 1, rc, rc != ERR_OK ? result : (struct bytes){ 0 }, /* backoff_ms */ 0);
    if (rc == ERR_OK)
        pb_append_bytes(&reply, 2, result);
    node_call_reply(&op->call, rc, &reply);
    buf_free(&reply);
    op->owner->running--;
    free(op);
}

/* Field numbers of AdminRequest: verb 1, arguments 2. */
static void run_verb(void *user, const struct node_call *call)
{
    struct node_admin *a = user;
    char trace[NET_TRACE_TEXT];
    struct bytes in = call->request->body, verb = { 0 }, arguments = BYTES("{}");
    struct pb_field f;
    while (pb_next(&in, &f)) {
        if (f.type == PB_BYTES && f.number == 1)
            verb = f.bytes;
        if (f.type == PB_BYTES && f.number == 2 && f.bytes.len > 0)
            arguments = f.bytes;
    }
    if (in.len != 0 || verb.len == 0 || verb.len > VERB_MAX || arguments.len > ARGUMENTS_MAX) {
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
    struct admin_op *op = calloc(1, sizeof *op);
    if (op == NULL)
        abort(); /* no memory for a small struct */
    op->owner = a;
    op->call = *call;
    node_access_describe(call->request->caller->peer, op->who);
    net_trace_print(call->request->trace, trace);
    a->running++;
    script_admin(a->host, verb, arguments, op->who, trace, verb_done, op);
}

/* A gateway runs verbs itself, and sends their commands (DriverAsk). Each command has its own audit record. */
static const struct node_method methods[] = {
    NODE_METHOD(NET_ADMIN, "Admin", run_verb, NEEDS_VERB, GATEWAY_REFUSED, REPEAT_UNSAFE,
                AUDIT_REFUSALS, .audit_name = "admin", .may_wait = true),
};

struct node_admin *node_admin_new(struct node_calls *calls)
{
    struct node_admin *a = calloc(1, sizeof *a);
    if (a == NULL)
        abort(); /* no memory for a small struct */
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
