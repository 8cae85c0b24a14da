/* Information about this node, for scripts (script_api.c) and the web page. */
#pragma once

#include "node_int.h"

/* These functions are in node_info.c. The caller frees the result. Only node_info_metrics() uses `arguments`: `prefix`
 * selects metrics by the beginning of their names. */
struct value *node_info_status(struct node *n, const struct value *arguments);
struct value *node_info_metrics(struct node *n, const struct value *arguments);
/* The stores that this node knows, and whether it is connected to them. */
struct value *node_info_stores(struct node *n, const struct value *arguments);
/* lists the regions that have a replica on this store */
struct value *node_info_regions(struct node *n, const struct value *arguments);
struct value *node_info_config(struct node *n, const struct value *arguments);

/* These commands are in script_api.c. */
node_command_reply node_set_option, node_log_level, node_log_tail, node_net_cut;
