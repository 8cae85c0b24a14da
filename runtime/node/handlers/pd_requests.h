/* Handles the requests of other nodes to the placement driver: heartbeats, ids for new stores, and forwarded commands.
 * If only the PD leader can answer a request, other stores refuse it with NOT_LEADER, and name the PD leader. */
#pragma once

struct node;
struct node_pd_requests;

struct node_pd_requests *node_pd_requests_new(struct node *n);
/* No forwarded command may be running. NULL is allowed. */
void node_pd_requests_free(struct node_pd_requests *d);
