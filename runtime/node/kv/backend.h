/* Sends reads and writes of keys to the code for the mode of their namespace.
 *
 *   kv handlers --> strong: regions; hash: hashed.h; eventual: eventual.h; txn: txn.h; assertion: refused
 *
 * A mode is a kind in model/mode.h, and a row of the table in backend.c. */
#pragma once

#include "model/mode.h"
#include "kv.h"

struct node;
struct node_eventual;
struct node_hashed;
struct node_txn;

struct node_modes {
    struct node *node;
    void *self[MODE_KINDS]; /* the part that serves each kind of mode */
};
struct node_modes node_modes(struct node *n, struct node_hashed *hashed,
                             struct node_eventual *eventual, struct node_txn *txn);
/* Returns the functions with which the handlers of kv.h read and write keys. `modes` must outlive them. */
struct kv_backend node_backend(struct node_modes *modes);
