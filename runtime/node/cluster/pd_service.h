/* This node's placement driver, and what the handlers of requests to it share (pd_requests.h, access/). */
#pragma once

#include "serving/calls.h"
#include "pd/repair.h"

struct config;
struct node;

/* Creates the placement driver, with the stores and the parameters of the config: n->pd and n->system. */
void node_pd_service_open(struct node *n);
/* Called before a namespace is created. Returns an error while the cluster's version is below `version`: a store with
 * an older program could not read the rows of the namespace. If another store leads region 1, returns ERR_OK, because
 * the write of the namespace is then refused anyway, and that response names the leader. */
err_t node_pd_service_check_version(struct node *n, uint32_t version, struct err *e);
/* Returns the parameters in the node's config for the built-in policy and for the checks of proposals. */
struct pd_repair_config node_pd_repair_config(const struct config *c);
/* Called on the PD leader when cluster metadata has changed: requests a heartbeat from all stores at once, because the
 * response has the new metadata. Gateways are not asked, and get the new metadata within a second. */
void node_pd_service_wake_all(struct node *n);

/* Sends a response with status OK. `fields`: the other fields of the response, encoded. */
void node_pd_reply(const struct node_call *call, const struct buf *fields);
/* Sends the error `rc`. If it is NOT_LEADER, the response names the PD leader. */
void node_pd_refuse(const struct node *n, const struct node_call *call, err_t rc, const char *why);

/* Appends the response to a store that joins, without the status: the id of that store, the cluster's id, the
 * min_version with which the store creates its data directory, and the list of all stores. */
void node_pd_service_put_join(struct node *n, uint64_t store, struct buf *out);
