/* RPCs of the placement driver: heartbeats, ids for new stores, and forwarded commands (dispatcher/). If only the PD
 * leader can answer a request, other stores refuse it with NOT_LEADER, and name the PD leader. */
#pragma once

#include "calls.h"
#include "pd/repair.h"

struct config;
struct node;
struct node_pd_service;

/* Also creates the node's placement driver: n->pd and n->system. */
struct node_pd_service *node_pd_service_new(struct node *n);
/* Returns the parameters in the node's config for the built-in policy and for the checks of proposals. */
struct pd_repair_config node_pd_repair_config(const struct config *c);
/* Called on the PD leader when cluster metadata has changed: requests a heartbeat from all stores at once, because the
 * response has the new metadata. Gateways are not asked, and get the new metadata within a second. */
void node_pd_service_wake_all(struct node *n);
/* No forwarded command may be running. NULL is allowed. */
void node_pd_service_free(struct node_pd_service *d);

/* Sends a response with status OK. `fields`: the other fields of the response, encoded. */
void node_pd_reply(const struct node_call *call, const struct buf *fields);
/* Sends the error `rc`. If it is NOT_LEADER, the response names the PD leader. */
void node_pd_refuse(const struct node *n, const struct node_call *call, err_t rc, const char *why);

/* Appends the response to a store that joins, without the status: the id of that store, the cluster's id, the
 * min_version with which the store creates its data directory, and the list of all stores. */
void node_pd_service_put_join(struct node *n, uint64_t store, struct buf *out);
