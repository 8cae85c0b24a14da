/* Checks the identity of a store that connects: its data directory must still have all votes and log entries that the
 * store has acknowledged (storage/start_history.h).
 *
 *   hello of a store: incarnation of its directory, its start history
 *      |
 *      +--> compared with what this node has seen since its own start, and with the cached cluster metadata
 *      +--> accepted and recorded; or refused, and that store ends before it can vote or acknowledge anything */
#pragma once

#include "base/buf.h"
#include "base/err.h"

struct node;
struct node_store_check;

struct node_store_check *node_store_check_new(const struct node *n);
void node_store_check_free(struct node_store_check *w); /* NULL is allowed */
/* Checks the hello of a store, and records it if the store is accepted. ERR_DATA_LOSS: its data directory is an older
 * copy; ERR_ALREADY_EXISTS: the store with this id has another data directory, or was removed from the cluster;
 * ERR_INVALID_ARGUMENT: `starts`, the encoded start history, is malformed. */
MUST_USE err_t node_store_check_hello(struct node_store_check *w, uint64_t store,
                                      uint64_t incarnation, struct bytes starts, struct err *e);
/* Returns true if the message of a refused hello says that the store was removed. The code cannot say so: earlier
 * versions stop only after ERR_ALREADY_EXISTS. */
bool node_store_check_says_removed(const char *message);
