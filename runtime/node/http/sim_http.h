/* Requests for /v1 in simulations, where libmicrohttpd cannot run: it needs a thread and real sockets. The caller takes
 * the place of that thread. A request has all rights, and the node must have no http.address. */
#pragma once

#include "base/value.h"

struct http_call;
struct node;

struct node_sim_http_request {
    const char *method, *path;
    struct value *arguments; /* of the URL, as a map of texts; taken over */
    struct bytes body;
    const char *idempotency_key; /* NULL: none */
};

/* The call may outlive the node. */
struct http_call *node_sim_http_send(struct node *n, const struct node_sim_http_request *request);
/* Returns the HTTP status, and appends the response to `body`; 0: call it again later. */
unsigned node_sim_http_poll(struct http_call *call, struct buf *body);
/* If the node is closed, its environment must be too. NULL is allowed. */
void node_sim_http_free(struct http_call *call);
