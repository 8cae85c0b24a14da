/* Stores that run on one machine (node/process/machine.h) fail together, so a region has at most one replica on them.
 *
 *   store 1   machine id=1 \ one machine     The label has the id of the machine's first store. A store without it is
 *   store 7   machine id=1 /                 the first of its machine. So the rule holds even before that store has
 *   store 2                                  reported its label.
 *
 * lua/lib/machines.lua has the same rule for policies. */
#pragma once

#include "pd/policy.h"

/* No label of a config has a space, in any release, so none is mistaken for this one. */
#define PD_MACHINE_LABEL "machine id"

uint64_t pd_machine_of(const struct pd_store_view *store);
/* Returns a replica of the region on another store of the machine of `store`; NULL: there is none. The replica on the
 * store `leaving` (0: none) does not count. */
const struct pd_peer_view *pd_machine_find_peer(const struct pd_view *view,
                                                const struct pd_region_view *region, uint64_t store,
                                                uint64_t leaving);
/* A leader cannot become a learner. If no other voter can lead, its replacement votes beside it for a moment. On one
 * machine that is allowed only in a region with so few voters that it does not survive the loss of that machine. */
bool pd_machine_may_vote_twice(const struct pd_region_view *region);

/* Counts the distinct machines of some stores. {0} is empty. */
struct pd_machines {
    uint64_t ids[64];
    unsigned count; /* stops at the length of `ids`, which is more than a region has replicas */
};
void pd_machines_add(struct pd_machines *machines, const struct pd_store_view *store);
