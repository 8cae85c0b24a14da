/* Gathers what the web page of this node shows, while somebody looks at the page.
 *
 *   HTTP thread --the page is old--> node_overview_refresh()
 *       ^                                     | cluster.overview: from the PD leader, part by part
 *       '------- node_http_show() <-- the cluster as the PD leader sees it, and the state of this node
 *
 * If the PD leader does not answer within a second, the page gets only the new state of this node. If the last answer
 * of the PD leader is more than ten seconds old, or there has been none, the page also shows an error. */
#pragma once

struct node;
struct node_overview;

struct node_overview *node_overview_new(struct node *n);
/* Starts a refresh: gathers the values, and passes them to node_http_show(), perhaps before this function returns.
 * `user` is a struct node_overview.
 *
 * While a refresh runs, no second one is started. If the running refresh has waited for the PD leader for more than a
 * second, this function only updates the state of this node on the page. */
void node_overview_refresh(void *user);
/* Call it before node_http_close(). NULL is allowed. */
void node_overview_stop(struct node_overview *o);
void node_overview_free(struct node_overview *o); /* after node_cluster_stop(); NULL is allowed */
