/* A TxnRequest, checked against the limits and turned into ops. */
#pragma once

#include "model/txn_wire.h"
#include "decode/message.h"
#include "proto/txnpb.h"
#include "sharing/write_class.h"
#include "txn/step.h"

/* A lease is one more check. Its op has this index plus that of its write. Regions record the index of a failed check
 * for repeats, which a node of another release may get. */
static inline uint32_t txn_lease_index(const PbTxnRequest *q)
{
    enum { LOWEST = 1024 };
    return q->n_checks > LOWEST ? (uint32_t)q->n_checks : LOWEST;
}

struct txn_request {
    const PbTxnRequest *message; /* its context is never NULL */
    /* One for each write, lease, and check of a single key, as txn_ops_sort() orders them. `index` is the position in
     * the request's writes or checks. */
    struct txn_op *ops;
    uint32_t count;
    struct bytes primary; /* the lowest written key; without writes, the key of the first check */
    bool has_ranges, has_add, has_ttl;
    enum write_class write_class;
    struct {
        const char *name; /* NULL: none */
        uint64_t max, have;
    } exceeded; /* with ERR_TOO_LARGE */
};

/* The result lives in the arena. ERR_INVALID_ARGUMENT; ERR_TOO_LARGE. */
MUST_USE err_t txn_request_decode(struct bytes in, struct arena *arena, struct txn_request *ret,
                                  struct err *e);
/* Decodes a request only for its class. An invalid one counts as growing. */
enum write_class txn_request_class(struct bytes in);
