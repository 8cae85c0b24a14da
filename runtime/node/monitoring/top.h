/* The hottest keys and procedures of this node, from its sample (hot.h), and its busiest tenants (tenants.h).
 *
 * Stores cannot ask a gateway. So a gateway sends its rows to the PD leader, which answers with them and its own. */
#pragma once

#include "base/value.h"

struct node;

enum { TOP_ROWS = 100 }; /* of each list of a node */

void node_top_tick(struct node *n); /* call it every second */

/* Sets `ret` to the result of the request store.top, with only what the sender of that command may see. */
void node_top_describe(struct node *n, const struct value *arguments, struct value *ret);
