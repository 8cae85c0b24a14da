/* A TxnRequest, checked against the limits and turned into ops. */
#pragma once

#include "base/txn_wire.h"
#include "decode/message.h"
#include "proto/txnpb.h"
#include "txn/step.h"

/* A lease is one more check. Its op has this index plus that of its write. Regions record the index of a failed check
 * for repeats, which a node of another release may get. */
static inline uint32_t txn_lease_index(const PbTxnRequest *q)
{
    return q->n_checks > TXN_OLD_COUNT_MAX ? (uint32_t)q->n_checks : TXN_OLD_COUNT_MAX;
}

struct txn_request {
    const PbTxnRequest *message; /* its context is never NULL */
    /* One for each write, lease, and check of a single key, as txn_ops_sort() orders them. `index` is the position in
     * the request's writes or checks. */
    struct txn_op *ops;
    uint32_t count;
    struct bytes primary; /* the lowest written key; without writes, the key of the first check */
    bool has_ranges, has_add, has_ttl;
    size_t bytes, key_bytes; /* of the message, and of its written keys */
    const char *feature;     /* one that it uses, and that needs cluster version 4; NULL: none */
    struct {
        const char *name; /* NULL: none */
        uint64_t max, have;
    } exceeded; /* with ERR_TOO_LARGE */
};

/* The result lives in the arena. ERR_INVALID_ARGUMENT; ERR_TOO_LARGE. */
MUST_USE err_t txn_request_decode(struct bytes in, struct arena *arena, struct txn_request *ret,
                                  struct err *e);
/* Returns true, and sets ERR_TOO_LARGE, if a node could not apply the request before cluster version 4. */
bool txn_request_exceeds_old_limits(struct txn_request *r, struct err *e);
