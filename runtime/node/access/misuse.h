/* Signs in this node's connections that the cluster is set up wrongly. Each is logged, and is an alert and a metric
 * for as long as it lasts.
 *
 *   another cluster keeps calling    this node has probably founded a cluster of its own under the address of a store
 *   a user has a node's certificate  this user may do everything, whatever rights the user has */
#pragma once

#include "env/env.h"

struct node;

struct node_misuse *node_misuse_new(void); /* the caller frees it with free() */
void node_misuse_tick(struct node *n);     /* call it once a second */
/* Returns true if connections from another cluster have been refused for some seconds, and still are. */
bool node_misuse_is_called_by_other_cluster(const struct node *n);
/* Records the peer if its certificate is a node's, and has the name of a user. */
void node_misuse_check_peer(struct node *n, const struct env_peer *peer);
/* Returns a user who has shown a node's certificate within the last day, and still exists; NULL: there is none. */
const char *node_misuse_user_as_node(const struct node *n);
