/* The built-in policy. Its proposals give each region the number of replicas that the region should have:
 *
 *   a learner without a directive          is removed
 *   a replica on a lost or draining store  moves to the best other store, or is removed if the region has enough others
 *   too few voters                         one is added
 *   too many voters                        one is removed
 *   a directive                            gets its next step
 *
 * It is the only policy of a cluster without scripts. It is also the fallback when the scripts fail, but then removes
 * no surplus voters. The log and the decisions show such a failure. The built-in policy never balances stores. The same
 * view and configuration always lead to the same proposals. */
#pragma once

#include "pd/policy.h"

struct pd_repair_config {
    /* voters that a region should have if its namespace has no number of its own */
    unsigned replicas;
    uint64_t down_ms; /* a store without a heartbeat for this long is lost */
    /* fraction of its disk that a store keeps free: a replica that would need this space goes elsewhere */
    double free_min;
    /* true: the built-in policy runs only because the scripts have failed, and must not remove surplus voters */
    bool fallback;
    bool has_no_quota; /* any number of replicas may move at a time; only in a replay (replay.h) */
};

/* Returns how many voters the region should have. */
unsigned pd_repair_wanted_replicas(const struct pd_region_view *region,
                                   const struct pd_repair_config *config);
/* Returns true if `store` has room for a replica of the region and still keeps `free_min` free. */
bool pd_repair_has_room(const struct pd_store_view *store, const struct pd_region_view *region,
                        double free_min);

/* Writes at most `max` proposals to `ret` and returns how many. `stores`: a writable pointer to view->stores, or to a
 * copy of it. For each proposed replica, the function increments `incoming` of the target in `stores`, so that not all
 * replicas go to one store. */
size_t pd_repair(const struct pd_view *view, struct pd_store_view *stores,
                 const struct pd_repair_config *config, struct pd_proposal *ret, size_t max);
/* Sets `ret` to the next step of the region's directive. False: there is nothing to do now. */
bool pd_repair_step(const struct pd_view *view, const struct pd_region_view *region,
                    const struct pd_repair_config *config, struct pd_proposal *ret);
