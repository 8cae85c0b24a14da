/* A node that only serves keys, transactions and watches, on regions that its owner has opened. For storms (sim/storm).
 *
 *   node_bare_ask() --> kv/, txn/, watch/ --> the owner's regions
 *                                        '--> connections to the other bare nodes, in config->cluster.stores
 *
 * It has no placement driver: its owner tells it the namespaces and the routes. It sends no Raft messages. */
#pragma once

#include "node/node.h"
#include "region/region.h"

struct value;

struct node_bare_options {
    struct node_options node;
    struct storage *store;
    struct region_store *regions;
    /* Finds the region of an encoded key that this store has no replica of. The result may be out of date. False: it is
     * not known. Gets node.user. */
    bool (*locate)(void *user, struct bytes key, struct region_info *ret);
};

/* After an error `*ret` is set too, and must be stopped and closed. */
MUST_USE err_t node_bare_open(const struct node_bare_options *options, struct node **ret,
                              struct err *e);
/* Stands for the response to a heartbeat. `records`: those of its fields that have changed, such as the namespaces. */
void node_bare_heartbeat(struct node *n, struct bytes records);
/* Puts these files in force as the app of a namespace: a list of { name, text }. */
void node_bare_push(struct node *n, uint32_t ns, const struct value *files, uint64_t revision);
/* Handles the request of a client, as node_calls_ask() does. */
void node_bare_ask(struct node *n, uint16_t method, struct buf *body, uint64_t deadline,
                   void (*answer)(void *user, struct bytes response), void *user);
/* Call these two directly before and after region_store_stop(). NULL is allowed. */
void node_bare_stop(struct node *n);
void node_bare_close(struct node *n);
