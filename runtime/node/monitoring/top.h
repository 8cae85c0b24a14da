/* The hottest keys and procedures of this store, from its sample (hot.h). */
#pragma once

#include "base/value.h"

struct node;

enum { TOP_ROWS = 100 }; /* of keys, and of procedures */

/* Sets `ret` to the result of the request store.top, with only what the sender of that command may see. */
void node_top_describe(struct node *n, const struct value *arguments, struct value *ret);
