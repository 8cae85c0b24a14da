/* Sends reads and writes of keys to the code for the mode of their namespace.
 *
 *   kv handlers --> strong: regions; hash: hashed.h; eventual: eventual.h; assertion: refused
 *
 * A mode is a kind in base/mode.h, and a row of the table in backend.c. */
#pragma once

#include "kv.h"

struct node;

/* Returns the functions with which the handlers of kv.h read and write keys. They use the node, which must outlive
 * them. */
struct kv_backend node_backend(struct node *n);
