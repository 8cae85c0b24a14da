/* How regions send batches of messages to other stores, where region_store_receive() handles them. The node implements
 * this interface with net/peers.h, and tests implement it with a simulated network. */
#pragma once

#include "base/buf.h"

/* The load of the link to a store, in bytes. */
struct region_link_load {
    uint64_t backlog; /* sent, and not known to have arrived. A small rest may be left out */
    uint64_t carried; /* what the link delivers in about half a second; 0: not known */
};

struct region_transport {
    /* Sends a batch to a store, after the earlier ones, and takes over the contents of `body`. A batch that cannot be
     * sent is dropped, and region_store_unreachable() is called in a later turn. */
    void (*send)(void *user, uint64_t store, struct buf *body);
    /* The same for a small batch, which overtakes the backlog. */
    void (*send_urgent)(void *user, uint64_t store, struct buf *body);
    /* A turn of the loop must follow when a backlog has shrunk. NULL: links have no limit, and no batch is urgent. */
    struct region_link_load (*load)(void *user, uint64_t store);
    /* Returns the round trip to a store that is connected; else 0. NULL: it is never known. */
    uint64_t (*round_trip_ns)(void *user, uint64_t store);
    /* Returns true if there is a connection to the store now. NULL: all stores count as connected. */
    bool (*is_connected)(void *user, uint64_t store);
    void *user;
};
