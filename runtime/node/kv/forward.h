/* Forwards requests to the store that leads the region, so that clients need not know which store has a key.
 *
 *   client --request--> this node --the same bytes--> leader
 *          <----------- the leader's response --------
 *
 * 1. A request that comes from another store is never forwarded again: two stores with stale routes would send it
 *    back and forth. Only a call whose home was found here goes on, which happens once.
 * 2. A client that routes by itself gets NOT_LEADER with the leader's address, and sends the request there, which is
 *    faster. Such a client names a region in its request; for the placement driver it says NET_FEATURE_REDIRECTS in its
 *    hello. Its request is forwarded only if the client cannot connect to the leader, or if this node is a gateway,
 *    whose clients may be unable to reach any other node.
 * 3. If the response to a write is lost, the client gets UNDETERMINED, unless the write is idempotent. */
#pragma once

#include "serving/calls.h"
#include "net/peers.h"

struct node_forwards_config {
    struct net_peers *peers;
    void *self;
    bool gateway;
    /* Returns true if the client cannot connect to the store, so that its request is forwarded. NULL: every client
     * can. */
    bool (*is_unreachable)(void *self, const struct env_peer *client, uint64_t store);
};
/* Creates the state, and lets `calls` forward requests from now on. */
struct node_forwards *node_forwards_new(struct node_calls *calls,
                                        const struct node_forwards_config *config);
/* Ends the forwarded long polls and waiting calls, which would delay a stop. Their clients ask another node. */
void node_forwards_end_polls(struct node_forwards *forwards);
/* Ends all forwarded requests, and forwards no more: this node then refuses what it cannot answer itself. NULL is
 * allowed. */
void node_forwards_stop(struct node_forwards *f);
void node_forwards_free(struct node_forwards *f); /* NULL is allowed */

/* Forwards a request to the leader `to`, and sends the leader's response later. `client_follows`: the client can follow
 * NOT_LEADER itself. Returns false if the request is not forwarded: the caller still has to answer it. */
bool node_forward(const struct node_call *call, const struct region_hint *to, bool client_follows);
/* Like node_forward(), for a stale read: it goes to the store `replica`, and to the leader only if that one refuses it
 * or is slow. The client's next attempt would not help, because it would go to the same replica. */
bool node_forward_stale(const struct node_call *call, const struct region_hint *leader,
                        uint64_t replica);
/* Returns true if this node forwards requests, and reaches the store now. */
bool node_forward_reaches(const struct node_call *call, uint64_t store);
