/* Keeps the history of the load (day.h) on the nodes. Its details have samples of keys, so they go only to stores that
 * may become the PD leader.
 *
 *   PD leader                     adds a column every 30 s. A new one first copies what it lacks from the former one,
 *                                 and from the other replicas of region 1
 *   other replicas of region 1    copy new columns from the PD leader (store.history)
 *   other nodes with a web page   copy them without details (cluster.heat)
 *   the file LOAD                 has them from a clean stop to the next start: a checksum, and a message Heat */
#pragma once

#include "node/day.h"

struct node;
struct node_heat;
/* It also owns the sample of single keys, `n->calls.hot`. */
struct node_heat *node_heat_new(struct node *n);
void node_heat_tick(struct node_heat *h); /* call it every second */
struct day *node_heat_day(struct node *n);
/* Returns the history for the web page, which the caller frees; NULL: it has not changed since the last call. */
struct value *node_heat_if_changed(struct node_heat *h);
void node_heat_stop(struct node_heat *h);
void node_heat_save(struct node_heat *h); /* after node_heat_stop(). It blocks; NULL is allowed */
void node_heat_free(struct node_heat *h); /* after node_cluster_stop(); NULL is allowed */
