/* How many replicas each namespace has.
 *
 *   row !pd|replicas in the system region:   orders 5, logs 1        every other namespace: the configured number
 *
 * A region may have keys of several namespaces. Then it gets the highest of their replica counts, until it is split at
 * the namespace where the count changes:
 *
 *   [ default 3      | orders 5   | logs 1 )  5 replicas
 *                    ^ pd_region_view.split_namespace */
#pragma once

#include "pd/policy.h"

enum { PD_REPLICAS_MAX = 9 }; /* the parameter `replicas` of lua/repair.lua has the same limit */

struct pd_namespace_replicas {
    uint32_t namespace_id, replicas;
};
/* {0} is empty. */
struct pd_replicas {
    struct pd_namespace_replicas *items; /* namespaces with a number of their own, sorted by id */
    size_t count;
    bool unsaved;
};

void pd_replicas_free(struct pd_replicas *r); /* resets to {0} */
/* Sets how many replicas a namespace should have; 0: the configured number. */
void pd_replicas_set(struct pd_replicas *r, uint32_t namespace_id, uint32_t replicas);
/* Returns the number of replicas that was set for a namespace; 0: none was set. */
uint32_t pd_replicas_get(const struct pd_replicas *r, uint32_t namespace_id);
/* Sets `replicas` and `split_namespace` of a region. `configured`: the number of replicas for namespaces that have no
 * number of their own. The system's namespace gets the greatest number of all, because every other namespace depends on
 * it. */
void pd_replicas_of_region(const struct pd_replicas *r, uint32_t configured,
                           struct pd_region_view *region);
