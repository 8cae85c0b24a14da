/* Finds the cluster by trying a list of addresses: for a new store, and for one that has lost contact with all others.
 *
 *   address, address, ...  --JoinRequest--> any node --NOT_LEADER--> the PD leader: a store id, and the list of stores
 *
 * The addresses are tried round-robin. The search ends when a node accepts this one, when a node answers
 * that this program is too old, when all addresses have refused this node permanently, or after 30 s. Nodes of another
 * cluster than the expected one are skipped. */
#pragma once

#include "env/env.h"
#include "net/ask.h"
#include "storage/store.h"
#include "tls/token.h"

enum { NODE_JOIN_ADDRESS_MAX = 108 };

struct node_join {
    const char *addresses; /* "10.0.0.1:7700,10.0.0.2:7700"; must outlive the search */
    /* the id of a store that has been in the cluster before; 0: the cluster assigns an id, which is set here */
    uint64_t store_id;
    /* STORAGE_CLUSTER_ID bytes: the id of the cluster to find; NULL: any cluster */
    const uint8_t *expected_cluster;
    /* The token (enroll.h) of a node that has no certificate yet. The node gets a certificate for the key in `request`,
     * with the name `name`. The caller makes `request` with tls_make_request() before the search, and frees it
     * afterwards. `token` NULL: the node joins without one, and the next two fields are not used. */
    const struct tls_token *token;
    struct tls_pair request;
    const char *name;
    bool gateway;
    /* Where the search begins in `addresses`; NULL: at the first one. The search advances this pointer, so that the
     * next search begins with another node. */
    const char *next;
    /* Called once, after node_join_start() has returned. On ERR_OK the fields below have the cluster's answer; on
     * another code `error` has the reason. The caller frees `stores`. */
    void (*done)(struct node_join *join, err_t rc);
    void *user;

    uint8_t cluster_id[STORAGE_CLUSTER_ID];
    uint32_t version;  /* for storage_ident.min_version */
    struct buf stores; /* for pd_metadata_read() */
    /* Only set with a token: this node's certificate, and the authority, whose key a gateway does not get. The caller
     * frees `certificate` and `authority`. */
    struct buf certificate;
    struct tls_pair authority;
    struct err error;

    struct env *env; /* from here on private */
    char address[NODE_JOIN_ADDRESS_MAX];
    struct net_ask ask;
    struct env_timer timer;
    struct buf body;
    uint64_t deadline;
    unsigned redirects;
    unsigned refusals; /* how many addresses in a row have refused this node permanently */
    bool asking;
};
void node_join_start(struct env *env, struct node_join *join);
/* Cancels a running search: `done` is not called. */
void node_join_stop(struct node_join *join);
