/* How regions send batches of messages to other stores, where region_store_receive() handles them. The node implements
 * this interface with net/peers.h, and tests implement it with a simulated network. */
#pragma once

#include "base/buf.h"

struct region_transport {
    /* Sends a batch to a store, after the earlier ones, and takes over the contents of `body`. A batch that cannot be
     * sent is dropped, and region_store_unreachable() is called in a later turn. */
    void (*send)(void *user, uint64_t store, struct buf *body);
    /* Returns true if there is a connection to the store now. NULL: all stores count as connected. */
    bool (*is_connected)(void *user, uint64_t store);
    void *user;
};
