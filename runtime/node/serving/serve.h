/* Connects a server to the node's methods: its requests become node_calls, and their responses go back to it. */
#pragma once

#include "serving/calls.h"

/* Returns the handler with which a server receives the requests of a method. */
struct net_handler node_serve_method(struct node_served *served);
/* Opens a server for all methods of `calls`, which must outlive it. `config` has everything but the handlers.
 * `page_bytes`: the size of the largest response of a method with `returns_page`. */
MUST_USE err_t node_serve(struct node_calls *calls, struct net_server_config *config,
                          uint32_t page_bytes, struct net_server **ret, struct err *e);
