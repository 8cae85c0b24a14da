/* Encodes the requests of a simulated client and decodes the responses (proto/kvrpc.proto, pdpb.proto), without
 * generated code. */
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

/* A decoded Status. If `has_conflict` is set, `absent` and `version` are the state of the key. */
struct message_status {
    unsigned code;
    bool has_conflict, absent;
    uint64_t version;
    uint32_t backoff_ms;
    struct bytes leader; /* leader's address, in the decoded message; empty: unknown */
};
/* Decodes a Status. Returns false if it is invalid. */
bool message_decode_status(struct bytes in, struct message_status *ret);
/* Stores a field of a response in `op`. The field must not be the status. Returns false if it is invalid. */
bool message_decode_field(struct sim_client_op *op, const struct pb_field *f);
