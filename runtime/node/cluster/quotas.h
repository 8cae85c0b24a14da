/* Keeps this node's limits (sharing/quota.h) up to date with the cluster's table (pd/quotas.h), and reports their
 * use. */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "sharing/tally.h"

struct node;

/* Applies the cached table, and the shares in the response to a heartbeat. */
void node_quotas_update(struct node *n, struct bytes response);
/* Call it every 100 ms, or more often. */
void node_quotas_tick(struct node *n);
/* The refusals and queueing of each namespace: the totals at the last count, and their growth per 1,000 seconds. */
struct node_delays {
    struct tally totals, rates;
};
void node_delays_free(struct node_delays *delays);
void node_quotas_put_usage(struct node *n, struct node_delays *delays, struct buf *heartbeat);

/* Returns how many connections a user may have on this node; UINT64_MAX: any number. Unless `e` is NULL, it gets the
 * ERR_RESOURCE_EXHAUSTED for one too many. */
uint64_t node_quotas_connections(const struct node *n, struct bytes user, struct err *e);
/* Returns ERR_RESOURCE_EXHAUSTED if the user may open no further connection. */
MUST_USE err_t node_quotas_admit_user(void *node, struct bytes user, struct err *e);
