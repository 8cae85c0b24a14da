#include "serving/serve.h"

/* A small response is copied. So the handler can use its buffer again, instead of allocating another one. */
static void reply(const struct node_call *call, struct buf *response)
{
    if (response->len <= NET_ANSWER_SMALL)
        net_call_reply_bytes(call->net, buf_bytes(response));
    else
        net_call_reply(call->net, response);
}

static void handle(void *served, struct net_call *net)
{
    node_call_run(served, net_call_request(net), net, reply);
}

struct net_handler node_serve_method(struct node_served *served)
{
    const struct node_method *m = served->method;
    return (struct net_handler){ .method = (uint16_t)m->number,
                                 .name = m->name,
                                 .handle = handle,
                                 .user = served,
                                 .internal = m->need == NEEDS_NODE,
                                 .secret = m->has_secret,
                                 .for_strangers = m->has_secret,
                                 .fans_out = m->fans_out,
                                 .only_reads = node_method_only_reads(m) };
}

err_t node_serve(struct node_calls *calls, struct net_server_config *config, uint32_t page_bytes,
                 struct net_server **ret, struct err *e)
{
    for (unsigned i = 0; i < calls->count; i++)
        calls->handlers[i] = node_serve_method(&calls->served[i]);
    config->handlers = calls->handlers;
    config->handler_count = calls->count;
    err_t rc = net_server_open(calls->env, calls->log, config, ret, e);
    for (unsigned i = 0; rc == ERR_OK && i < calls->count; i++)
        if (calls->served[i].method->returns_page)
            net_server_set_response_size(*ret, calls->handlers[i].method, page_bytes);
    return rc;
}
