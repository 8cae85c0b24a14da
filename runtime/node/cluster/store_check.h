/* Checks the identity of a store that connects: its data directory must still have all votes and log entries that the
 * store has acknowledged (storage/start_history.h).
 *
 *   hello of a store: incarnation of its directory, its start history
 *      |
 *      +--> compared with what this node has seen since its own start, and with the cached cluster metadata
 *      +--> accepted and recorded; or refused, and that store ends before it can vote or acknowledge anything
 *
 * The cluster id does not tell clusters apart that were founded from the same configs, as happens when all first stores
 * get new disks and run `flotilla init` again. But two foundings know different directories of these stores. Nodes that
 * differ in this way refuse each other. Neither ends: only an administrator knows which side has the data that counts.
 *
 * A store that names no directory of its own in that list says that it is empty (founding.h). */
#pragma once

#include "base/buf.h"
#include "base/err.h"

struct net_store_hello;
struct node;
struct node_store_check;

struct node_store_check *node_store_check_new(const struct node *n);
void node_store_check_free(struct node_store_check *w); /* NULL is allowed */
/* Checks the hello of a store, and records it if the store is accepted. ERR_DATA_LOSS: its data directory is an older
 * copy; ERR_ALREADY_EXISTS: the store with this id has another data directory, or was removed from the cluster;
 * ERR_FAILED_PRECONDITION: it belongs to another founding; ERR_INVALID_ARGUMENT: the hello is malformed. */
MUST_USE err_t node_store_check_hello(struct node_store_check *w,
                                      const struct net_store_hello *hello, struct err *e);
/* Checks the list of stores in a response to a heartbeat or a join. ERR_FAILED_PRECONDITION: it is that of another
 * founding. */
MUST_USE err_t node_store_check_list(struct node_store_check *w, struct bytes response,
                                     struct err *e);
/* Appends the data directories that this node knows, for its hellos. */
void node_store_check_put_directories(const struct node_store_check *w, struct buf *out);
/* Returns true if the store has said that it is empty, at any time since this node has started. */
bool node_store_check_was_empty(const struct node_store_check *w, uint64_t store);
/* Returns how many hellos and lists of other foundings were refused. */
uint64_t node_store_check_foreign_count(const struct node_store_check *w);
/* Returns true if the message of a refused hello says that the store was removed. The code cannot say so: earlier
 * versions stop only after ERR_ALREADY_EXISTS. */
bool node_store_check_says_removed(const char *message);
/* Deletes the key of the cluster's CA. Call it when this store was removed: its disk may leave the operator's hands. */
void node_store_check_erase_key(const struct node *n);
