/* The response to a store's heartbeat (StoreHeartbeatResponse).
 *
 * It begins with a Status, which runtime/node writes. The fields of struct pd_response and any number of repeated
 * fields follow, in any order. */
#pragma once

#include "pd/heartbeat.h"
#include "storage/store.h"

/* The numbers of the repeated fields that other layers read, each with the function that decodes it. */
enum {
    PD_RESPONSE_OPERATOR = 5,  /* pd_operator_read() */
    PD_RESPONSE_STORE = 6,     /* pd_store_read() */
    PD_RESPONSE_LOCATION = 10, /* pd_response_read_location() */
};

struct pd_response {
    raft_term term;          /* of the PD leader; a store ignores responses of an earlier term */
    struct pd_cursor cursor; /* what the store has received, including this response */
    uint64_t hlc;            /* a stamp of the PD leader's clock */
    /* the response had no room for all changes: the store sends its next heartbeat at once */
    bool more;
    uint32_t version; /* of the cluster (version.h) */
    /* from now on, programs older than this version must not open the store's data directory; 0: no change */
    uint32_t require_version;
    uint64_t keep_changes_after; /* pd_archive_keep_after() */
    struct bytes
        policy_error; /* borrowed: why the last plan has failed, in one line; empty: it has not */
};
void pd_response_put(struct buf *out, const struct pd_response *response);
/* Decodes a response without its repeated fields, which pd_next_item() reads. ERR_INVALID_ARGUMENT: it is malformed. */
MUST_USE err_t pd_response_read(struct bytes in, struct pd_response *ret, struct err *e);

/* Appends a namespace (pd.Namespace) as field `number`. If it has a merge or shard function, its field `mode` has the
 * mode, a newline and the function. */
void pd_put_namespace(struct buf *out, uint32_t number, const struct storage_namespace *ns);

/* Encode and decode the location of a region: its epoch, peers and leader. `region`: an encoded kv.Region.
 * `leader_store` 0: the leader is not known. */
void pd_response_put_location(struct buf *out, struct bytes region, uint64_t leader_store);
MUST_USE err_t pd_response_read_location(struct bytes in, struct bytes *region,
                                         uint64_t *leader_store, struct err *e);
