/* An operator is one step that a region leader carries out for the PD leader. If it fails, the store sends a result.
 *
 * An operator names the region's epoch, and has no effect if the region has another one. So it does no harm if it
 * arrives late, twice or from a former PD leader. DELETE_REPLICA is the exception: the replica that it deletes has an
 * older epoch. The operator names a newer one, in which the region no longer has this replica's peer. */
#pragma once

#include "base/buf.h"
#include "raft/raft.h"

/* These numbers are part of the messages between stores. */
enum pd_operator_kind {
    PD_OPERATOR_SPLIT = 1,
    PD_OPERATOR_CHANGE_PEERS = 2,
    PD_OPERATOR_TRANSFER_LEADER = 3, /* to the peer on `store` */
    /* Deletes the replica of a peer that was removed from the region. `store` is the id of this peer, not of a store.
     * With `conf_ver` 0, it deletes the replica of a region that was merged into another one. Stores of the first
     * release ignore this second form. */
    PD_OPERATOR_DELETE_REPLICA = 4,
    PD_OPERATOR_MERGE = 5, /* with the neighbour `right` */
};
enum pd_operator_role { PD_ROLE_VOTER = 0, PD_ROLE_LEARNER = 1, PD_ROLE_REMOVED = 2 };

enum { PD_OPERATORS_MAX = 128 }; /* in one response, not counting DELETE_REPLICA */
struct pd_operator {
    uint64_t id; /* unique within a PD session */
    enum pd_operator_kind kind;
    uint64_t region, conf_ver, version;
    /* SPLIT, MERGE: start key and id of the right region; the key is borrowed */
    struct bytes key;
    uint64_t right;
    uint64_t right_conf_ver, right_version; /* MERGE: epoch of the right region */
    uint64_t store;                         /* TRANSFER_LEADER, DELETE_REPLICA: see above */
    unsigned peer_count;
    /* SPLIT: peers of the right region, by ascending id; CHANGE_PEERS: the peers to change */
    struct pd_operator_peer {
        uint64_t peer, store; /* `store`: only if CHANGE_PEERS adds the peer */
        enum pd_operator_role role;
    } peers[RAFT_MAX_PEERS];
};
/* Appends the operator as field `number`. */
void pd_operator_put(struct buf *out, uint32_t number, const struct pd_operator *op);
/* Decodes an operator. ERR_INVALID_ARGUMENT: it is malformed; ERR_UPGRADE_REQUIRED: this version does not know its
 * kind, or the role of a peer. */
MUST_USE err_t pd_operator_read(struct bytes in, struct pd_operator *ret, struct err *e);

/* The result of an operator that could not be carried out. An operator that has succeeded needs no result: the
 * region's next report shows its effect. */
struct pd_operator_result {
    uint64_t id;
    err_t rc;
    char text[160];
};
void pd_operator_result_put(struct buf *out, uint32_t number,
                            const struct pd_operator_result *result);
MUST_USE err_t pd_operator_result_read(struct bytes in, struct pd_operator_result *ret,
                                       struct err *e);
