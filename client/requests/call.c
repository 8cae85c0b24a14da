#include "client/call.h"

#include <stdlib.h>

#include "client_int.h"
#include "net/method.h"

struct call {
    flotilla_answered *done;
    void *user;
};

/* Called with the result of a request: passes it to the callback of the caller. */
static void finish(struct client_op *op, const struct client_reply *reply)
{
    struct call call = *(struct call *)op->user;
    free(op->user);
    if (call.done != NULL)
        call.done(call.user, reply->code, reply->message,
                  flotilla_bytes(reply->body.data, reply->body.len));
}

/* Looks the region up each time: nodes pass these requests on, so no refusal corrects an old route. */
static struct client_conn *find_leader(struct flotilla *db, uint32_t ns, struct bytes key)
{
    client_request_region(db, ns, key);
    const struct client_region *r = client_regions_find(db, ns, key);
    struct client_conn *leader = r != NULL ? r->leader : NULL;
    if (leader != NULL && leader->state == CLIENT_OFFLINE && !leader->refused)
        leader->is_wanted = true;
    return leader;
}

int flotilla_request(struct flotilla *db, uint16_t method, struct flotilla_bytes body,
                     uint32_t timeout_ms, flotilla_answered *done, void *user,
                     struct flotilla_error *error)
{
    return flotilla_request_near(db, /* ns */ 0, FLOTILLA_NONE, method, body, timeout_ms, done,
                                 user, error);
}

int flotilla_request_near(struct flotilla *db, uint32_t ns, struct flotilla_bytes key,
                          uint16_t method, struct flotilla_bytes body, uint32_t timeout_ms,
                          flotilla_answered *done, void *user, struct flotilla_error *error)
{
    client_error_clear(error);
    struct call *call = malloc(sizeof *call);
    unsigned flags = method == NET_RESTORE_ROWS ? CLIENT_WRITE : 0;
    struct client_op *op =
        call != NULL ? client_op_new(method, flags, body.len, /* tail */ 0) : NULL;
    if (op == NULL) {
        free(call);
        return client_error(error, FLOTILLA_RESOURCE_EXHAUSTED, "no memory for a request");
    }
    *call = (struct call){ done, user };
    if (body.len > 0)
        memcpy(client_op_body(op), body.data, body.len);
    op->preferred = ns != 0 ? find_leader(db, ns, bytes_from(key.data, key.len)) : NULL;
    op->user = call;
    op->finish = finish;
    int rc = client_op_submit(db, op, timeout_ms, error);
    if (rc != FLOTILLA_OK)
        free(call); /* client_op_submit() has freed the operation, so finish() is not called */
    return rc;
}
