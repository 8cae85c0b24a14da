/* The commands with which scripts read keys, rebuild indexes, get timestamps and create namespaces.
 *
 * Reads, scans and timestamps become requests to the handlers that clients reach, with the same rights and forwarding.
 * The others run on the leader of the system region, or for indexes on that of the key's region. Other stores answer
 * NOT_LEADER and name the leader, if they know it. The dispatcher then forwards the command. */
#pragma once

#include "dispatcher/dispatcher.h"

struct node;

/* The result is the value; nil: the key is absent. */
void node_keys_get(struct node *n, const struct value *arguments,
                   struct node_cluster_request *request);
/* The result has the `value` and `version` of a versioned key; nil: the key is absent. */
void node_keys_cas_get(struct node *n, const struct value *arguments,
                       struct node_cluster_request *request);
/* Scans within one region; in a hash namespace, in all regions. The result has `rows`, and `next`, the key where the
 * scan continues. At the end it has no `next`. */
void node_keys_scan(struct node *n, const struct value *arguments,
                    struct node_cluster_request *request);
void node_keys_cas_scan(struct node *n, const struct value *arguments,
                        struct node_cluster_request *request);
/* Writes the index rows of a page of assertions again (assertions/reindex.h). The result has the number of
 * `assertions`, their `bytes`, and `next`, as for a scan. */
void node_keys_reindex(struct node *n, const struct value *arguments,
                       struct node_cluster_request *request);
/* Gets timestamps. The result has the `first` of them, and their `count`. */
void node_keys_tso(struct node *n, const struct value *arguments,
                   struct node_cluster_request *request);
/* Passes its arguments to node_namespaces_create(), as the method CreateNamespace does. */
void node_keys_create(struct node *n, const struct value *arguments,
                      struct node_cluster_request *request);
/* Sets for how long a namespace keeps its history. */
node_command_start node_keys_set_history;
/* Drops a namespace (drop/drop.h). */
node_command_start node_keys_drop;
