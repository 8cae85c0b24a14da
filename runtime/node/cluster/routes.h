/* Finds the route of a key: from this store's own regions, else from what other stores say (survey.h) or the cached
 * cluster metadata. Used for GetRegion, and for refusals that name the right store or region (kv/route.c). */
#pragma once

#include "serving/calls.h"
#include "kv/kv.h"

struct node;
struct node_routes;

struct node_routes *node_routes_new(struct node *n);
void node_routes_free(struct node_routes *p); /* NULL is allowed */
/* For a node without a placement driver: `locate` replaces the cached metadata (node_bare_options). */
void node_routes_locate_with(struct node_routes *p,
                             bool (*locate)(void *user, struct bytes key, struct region_info *ret));
/* Implements kv_backend.find_route: finds the region of a key, if this node knows it. */
bool node_routes_find(struct node_routes *p, struct bytes key, struct kv_route *ret);
/* The same for the key of a row in namespace `ns`, which has at most COMMAND_KEY_MAX bytes. */
bool node_routes_find_row(struct node *n, uint32_t ns, struct bytes key, struct kv_route *ret);
/* Implements kv_backend.nearest_replica, by the measured round trips to the stores that are connected. */
uint64_t node_routes_nearest(const struct node *n, const struct kv_route *route);
/* For a request that any region of the namespace can serve: returns a key of one whose leader is in reach, if possible
 * of one on this store. Empty: the first region will do, or none is known. Valid until the next call. */
struct bytes node_routes_near_key(struct node_routes *p, uint32_t ns);
/* Implements kv_backend.narrow_route: changes the route's range to the one that clients of namespace `ns` see. A hash
 * namespace is a single range for them, and other ranges end where a hash namespace begins. */
void node_routes_narrow(struct node_routes *p, uint32_t ns, struct kv_route *route);
