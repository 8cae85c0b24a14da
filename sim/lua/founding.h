/* Keeps the ids of a new cluster's stores consecutive. Regions and replicas take their ids from the same counter, so
 * the policy's splits and moves are dropped until all stores have joined. */
#pragma once

#include "node/node.h"
#include "pd/policy.h"

struct founding {
    struct pd_policy scripts;
    size_t stores;
    /* of the plan under way */
    void (*done)(void *user, const struct pd_plan *plan);
    void *user;
};

/* Puts `f` between the node's scripts and its placement driver. It must live as long as the node. */
void founding_await_stores(struct founding *f, struct node *n, size_t stores);
