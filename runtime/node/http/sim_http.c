/* Takes a call without a connection through the states of call.c, as http.c does with the others. */
#include "node/sim_http.h"

#include <assert.h>

#include "base/must.h"
#include "http_int.h"
#include "parts.h"

static struct bytes key_of(const struct http_call *call)
{
    const char *key = call->request.path + strlen(http_data_route(call->data.op)->path);
    return BYTES(key);
}

struct http_call *node_sim_http_send(struct node *n, const struct node_sim_http_request *r)
{
    char allowed[HTTP_DATA_ALLOWED_MAX];
    const struct http_head head = { .endpoint = HTTP_DATA,
                                    .path = r->path,
                                    .op = http_data_find(r->method, r->path, allowed),
                                    .is_encrypted = true,
                                    .peer = { .has_certificate = true, .is_node = true } };
    if (n->parts->http == NULL)
        n->parts->http = http_open_unconnected(n);
    assert(head.op != DATA_OPS && n->parts->http->daemon == NULL);
    struct http_call *call =
        must_have(http_call_new_unconnected(n->parts->http, &head, r->arguments));
    http_call_add_to_body(call, r->body);
    if (r->idempotency_key != NULL) /* until it is needed; the call has no password */
        must_printf(&call->credentials, "%s%c", r->idempotency_key, '\0');
    if (head.op == DATA_GET)
        call->key_to_get = key_of(call);
    (void)http_call_check(call);
    return call;
}

static unsigned refuse(unsigned status, const struct err *e, struct buf *body)
{
    (void)http_assertions_error(e->code, err_name(e->code), e->msg, body);
    return status;
}

unsigned node_sim_http_poll(struct http_call *call, struct buf *body)
{
    struct err e = { 0 };
    if (call->state != GATHERING && call->state != ANSWERED)
        return 0;
    if (call->refusal.code != 0)
        return refuse(call->refusal.code, &call->refusal.error, body);
    if (call->state == ANSWERED)
        return http_data_answer(&call->data, buf_bytes(&call->steps.response), body);
    err_t rc =
        call->shared->closed
            ? err_set(&e, ERR_UNAVAILABLE, "the node has stopped")
            : http_make_data_request(call, key_of(call), (const char *)call->credentials.data, &e);
    if (rc != ERR_OK)
        return refuse(http_data_status(rc), &e, body);
    (void)http_call_ask(call);
    return 0;
}

void node_sim_http_free(struct http_call *call)
{
    if (call == NULL)
        return;
    if (!call->shared->closed) {
        http_call_end(call);
        return;
    }
    call->references = 1; /* a crash drops the job that has the other one */
    http_call_release(call);
}
