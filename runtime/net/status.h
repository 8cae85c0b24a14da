/* Encodes and decodes a Status, field 1 of every response (proto/kvrpc.proto), without protobuf-c. */
#pragma once

#include "base/buf.h"
#include "base/err.h"

struct net_status {
    err_t code;
    /* The code as it was received. If this version does not know the number (err_is_wire()), `code` is ERR_INTERNAL. */
    uint64_t number;
    struct bytes message;
    /* pause before the next attempt: with SERVER_IS_BUSY, with NOT_LEADER if the leader is unknown, and with
     * UNAVAILABLE for assertions */
    uint32_t backoff_ms;
    bool has_conflict; /* with CONFLICT: the next four fields describe it */
    uint64_t current_version;
    bool absent; /* the key has no value */
    struct bytes current_value;
    bool has_value;  /* `current_value` is set; only if the request has asked for it */
    bool has_leader; /* with NOT_LEADER if the leader is known: it is in the next three fields */
    uint64_t region_id, leader_store;
    struct bytes leader_address;  /* empty: not known */
    struct bytes epoch_not_match; /* with EPOCH_NOT_MATCH: an encoded EpochNotMatch */
};
/* Decodes a Status. `ret` borrows its texts from `in`. ERR_CORRUPTION: `in` is malformed, and `ret` is unchanged. */
MUST_USE err_t net_status_read(struct bytes in, struct net_status *ret);
/* Returns the Status of a response, which borrows its texts. ERR_INTERNAL: there is none, or it is malformed. */
struct net_status net_status_of(struct bytes response);
/* Appends field 1 of a response: a Status with the code err_to_wire(code), the message (NULL: none) and the backoff
 * (0: none). */
MUST_USE err_t net_status_append(struct buf *out, err_t code, const char *message,
                                 uint32_t backoff_ms);
