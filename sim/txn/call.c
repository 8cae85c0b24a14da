#include "sim_txn/call.h"

#include "fields/txnpb.h"
#include "load_int.h"
#include "net/status.h"

enum { BACKOFF_MS = 20 }; /* if the node names none */

void sim_call_free(struct sim_call *call)
{
    buf_free(&call->home);
    buf_free(&call->result);
    buf_free(&call->trace);
}

void sim_call_encode(struct sim_call *call, struct buf *body)
{
    struct sim_session *s = call->session;
    uint8_t fields[NET_ONCE_CONTEXT_BYTES + NET_ONCE_CALL_BYTES], *at = fields;
    if (net_once_needs_number(&call->once))
        net_once_number(&call->once, s->id, &s->seq, s->stamp);
    net_once_put_context(&call->once, /* answered */ call->once.seq, &at);
    net_once_put_call(&call->once, call->wait_ms, &at);
    must_append(body, bytes_from(fields, (size_t)(at - fields)));
    PB_ENCODE(body, PB(CallRequest, .namespace_id = call->ns, .key = to_pb(buf_bytes(&call->home)),
                       .procedure = to_pb(call->procedure), .arguments = to_pb(call->arguments),
                       .trace = call->is_traced, .dry_run = call->is_dry_run));
}

enum net_once_next sim_call_take(struct sim_call *call, err_t rc, struct bytes response)
{
    const struct net_status status = net_status_of(response);
    const struct net_once_response r = net_once_read_call(rc, response);
    enum net_once_next next = net_once_take(&call->once, &r);
    call->rc = rc;
    call->hlc = r.stamp;
    call->backoff_ms =
        status.backoff_ms != 0 || next != NET_ONCE_AGAIN ? status.backoff_ms : BACKOFF_MS;
    buf_clear(&call->result);
    must_append(&call->result, rc == ERR_OK || rc == ERR_CALL_REFUSED ? r.result : status.message);
    buf_clear(&call->trace);
    for (struct pb_field f; call->is_traced && pb_next(&response, &f);)
        if (f.number == PB_CALL_RESPONSE_TRACE && f.type == PB_BYTES)
            must_append(&call->trace, f.bytes);
    if (call->session != NULL && r.stamp > call->session->stamp)
        call->session->stamp = r.stamp;
    if (next == NET_ONCE_GO_HOME) {
        buf_clear(&call->home);
        must_append(&call->home, r.home);
    }
    return next;
}
