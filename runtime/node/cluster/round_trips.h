/* The round trips that a store reports to the PD leader. net/peers.h measures them, on open connections.
 *
 * Stores connect only to those with which they share regions, but a policy must know the distance of a zone before it
 * moves anything there. So each store also keeps a connection to one store of every zone. Its report has the nearest
 * store of each zone, and then others while there is room: it grows with the zones, and not with the stores. */
#pragma once

#include "net/peers.h"
#include "pd/metadata.h"
#include "pd/policy.h"

/* Returns the report, and connects to the zones to which there is no connection. The search for their stores begins at
 * `first`. It should differ from call to call, so that neither one store gets all connections, nor one that is down all
 * attempts. */
struct pd_round_trips node_round_trips_survey(struct net_peers *peers, const struct pd_metadata *m,
                                              uint64_t first);
