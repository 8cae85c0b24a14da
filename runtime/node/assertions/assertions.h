/* Handles requests that append or query signed assertions.
 *
 *   request --> all records are decoded and their signatures checked, on all cores
 *                  | valid and new ones
 *                  v
 *               fan_out.h: to the stores that lead their regions --> checked again there
 *                                                                      |
 *   one log entry for the assertions of a region: the records that are not stored yet, and their rows in two indexes
 *
 * The leader checks the signatures again, because it does not trust other nodes. Appending an assertion twice is
 * harmless, so a request without a response is sent again. */
#pragma once

#include "serving/calls.h"

struct node;
struct node_assertions;
struct node_sharding;

struct node_assertions *node_assertions_new(struct node *n, struct node_sharding *sharding);
/* Ends calls to other stores, and the pauses before another attempt. Writes and reads that have begun in this store's
 * regions are still completed. */
void node_assertions_stop(struct node_assertions *a); /* NULL is allowed */
/* No operation may be running. NULL is allowed. */
void node_assertions_free(struct node_assertions *a);
/* Calls `each` for every shard for which this store has accepted assertions as the leader. `count`: how many since this
 * store started. */
void node_assertions_each_count(const struct node_assertions *a,
                                void (*each)(void *user, uint32_t ns, uint32_t shard,
                                             uint64_t count),
                                void *user);
