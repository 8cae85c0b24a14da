/* The list `in_flight` of a connection, and its counts.
 *
 *   in_flight   sent, and waiting for responses ... | `unsent`, perhaps sent in part | not sent yet ... */
#pragma once

#include "client_int.h"

/* Inserts a request in front of the node `before`. */
void client_in_flight_add(struct client_conn *c, struct client_op *op, struct list *before);
/* `op` must not be c->unsent. */
void client_in_flight_remove(struct client_conn *c, struct client_op *op);
/* Returns the request with this id, if it was sent completely; else NULL. */
struct client_op *client_in_flight_find(const struct client_conn *c, uint64_t id);
