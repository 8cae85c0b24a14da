/* Encodes requests (proto/kvrpc.proto, pdpb.proto) for loads that choose each attempt and its number themselves. */
#pragma once

#include "base/pb.h"
#include "sim_cluster/client.h"

/* The fields of a request that come from the client's state, not from the operation. */
struct message_context {
    uint64_t stamp; /* writes: the newest stamp that the client has received; 0: none */
    /* The other fields are only for exactly-once writes. For other requests `seq` is 0. */
    uint64_t client_id;
    uint64_t seq;      /* sequence number of the write, or of the first write in a batch */
    uint64_t answered; /* the client will not send a write with a lower number again */
};

/* Returns the number of the method in the network protocol. */
uint16_t message_method(const struct sim_client_op *op);
/* Appends the encoded request to `body`. */
void message_encode(const struct sim_client_op *op, const struct message_context *context,
                    struct buf *body);

struct message_status {
    unsigned code;
    bool absent; /* CONFLICT: the key has no value */
};
/* Decodes a Status. Returns false if it is invalid. */
bool message_decode_status(struct bytes in, struct message_status *ret);
