/* Connects the parts of a node to the other stores: messages of regions go out through net/peers.h, and those that
 * arrive are checked and passed on. In the callbacks, `user` and `self` are the node. */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "region/transport.h"

struct net_store_hello;
struct node;

/* Opens n->peers. Call it when the data directory is open. */
MUST_USE err_t node_stores_open(struct node *n, struct err *e);
/* Returns the transport for the regions of this node. */
struct region_transport node_stores_transport(struct node *n);
/* Checks the identity and the program of a store that connects, and remembers its address. */
err_t node_stores_handle_hello(void *user, const struct net_store_hello *hello, struct err *e);
/* Handles a message from another store. Such messages get no response. */
err_t node_stores_handle_push(void *user, uint64_t store, uint64_t incarnation, uint16_t method,
                              struct bytes body);
/* Returns why this gateway is connected to no store, for the errors of its clients; NULL: it is connected, or has not
 * tried yet. The text is in `room`. */
const char *node_stores_why_cut_off(void *self, char *room, size_t size);
/* Returns why this gateway refuses requests for data until the stores are upgraded; NULL: it does not. */
const char *node_stores_why_waiting(const struct node *n);
/* Call it once a second. Logs that reason now and then. */
void node_stores_tick(const struct node *n);
/* Returns true if no heartbeat of this node was answered for some seconds. A request that finds no leader should then
 * fail instead of waiting, so that its client tries another node. */
bool node_stores_may_be_cut_off(const struct node *n);
/* Returns true if a store answers this node at present, or is this node. */
bool node_stores_is_in_reach(const struct node *n, uint64_t store);
/* Returns the address at which clients can reach a store: the IP address to which this node has connected, else the
 * address that the store has announced, which may have a host name. NULL or "": not known. */
const char *node_client_address(struct node *n, uint64_t store);
