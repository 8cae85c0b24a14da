/* view:regions{ ... }: iterates over the regions that match all options of a filter. The filter runs in C, so it is
 * cheap: skipping 16 regions costs the script one instruction of its budget.
 *
 *   store = id       the store leads the region
 *   on = id          the store has a replica of the region
 *   hot = n          at least n operations per second
 *   larger = n       more than n bytes
 *   more_keys = n    more than n keys
 *   smaller = n      at most n bytes; a region whose size is only estimated does not match
 *   crowded = label  two voters are on stores with the same value of this label
 *   moving = b       true: the region has a directive; false: it has none
 *   quorum = b       true: the leader reports, and most voters are alive; false: all other regions
 *   silent = true    the leader receives nothing from a replica although the replica's store is up
 *   unhealthy = n    the region has not exactly n voters, or not the learners that it should have.
 *                    With `true`, n is the number of voters that
 *                    each region should have. Regions with the fewest voters come first. Regions that lack a voter but
 *                    already have one on every store come last, because they cannot be repaired
 *   lost = { id }    `unhealthy` and `crowded` do not count voters on these stores. A region with a replica on one of
 *                    them is unhealthy
 *   per_urgency = n  with `unhealthy`: at most n regions that are equally urgent
 *   mixed = true     the region should be split, because its namespaces should have different numbers of replicas
 *   shared = true    its namespaces have delayed each other
 *   misplaced = true a replica is on a store that a hard rule forbids
 *   misled = true    so is the leader
 *   start_key, end_key  the region has keys from the first of these encoded keys to just before the second
 *   fraction = x     about this fraction of the regions: the same ones in each plan
 *   sampled = true   begins at a random region: for policies that look at only a few regions in each plan
 *   limit = n        at most n regions */
#pragma once

#include <lua.h>

int script_filter_regions(lua_State *L);
/* view:counts{ start_key =, end_key = }: returns for each store id how many `regions` of this range the store has when
 * all directives are done, and how many it leads (`leaders`). */
int script_filter_counts(lua_State *L);
/* view:totals{ start_key =, end_key = }: returns the number of `regions` with keys of this range, and the sums of their
 * `bytes`, `reads_per_s` and `writes_per_s`. */
int script_filter_totals(lua_State *L);
