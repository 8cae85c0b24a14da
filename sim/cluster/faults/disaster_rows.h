/* Which rows a cluster must have after a recovery.
 *
 *   old rows   all rows from before the stage, of all namespaces. They stay as they are, and no others appear
 *   new keys   k00+ ... k15+, between the keys at which regions are split. Each is written again and again
 *
 * 1. A new key has a value that was written to it, and not refused.
 * 2. That value is not older than one that a survivor had applied, or had in its log after it was acknowledged.
 *    Replicas do not count if another survivor has a later version of their region.
 * 3. No write is lost that was sent after the loss, and acknowledged.
 * 4. A row may be missing only if a plan has shown its key as lost. The first plan must not show a key as lost that is
 *    in a replica that counts.
 *    In an eventual namespace, an older write from a survivor's journal may fill such a key again.
 *    The Redis front end writes the lost rows of its libraries anew, with a later version (lua/redis/functions.lua).
 * 5. Timestamps grow. */
#pragma once

#include "recover/plan.h"
#include "sim_cluster/cluster.h"

struct disaster_rows;

/* Remembers the old rows. Every key must have a leader. */
struct disaster_rows *disaster_rows_new(struct sim_cluster *c, struct prng prng);
/* Runs the cluster until no request is in flight. */
void disaster_rows_free(struct disaster_rows *d);
/* Runs the cluster for `ns`, with a write or a request for a timestamp about every `pause_ns`. */
void disaster_rows_load(struct disaster_rows *d, uint64_t ns, uint64_t pause_ns);
void disaster_rows_stores_are_lost(struct disaster_rows *d);
/* Call it for each plan that the operator confirms. */
void disaster_rows_confirm(struct disaster_rows *d, const struct recover_plan *plan);
/* Waits until every key has exactly one region with a leader, checks their rows, and writes all new keys again. */
MUST_USE err_t disaster_rows_check(struct disaster_rows *d, struct err *e);
/* Returns an error if a node has a replica of a region that no node leads, or with another version. */
MUST_USE err_t disaster_rows_check_replicas(struct disaster_rows *d, struct err *e);
