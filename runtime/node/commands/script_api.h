/* Information about this node, and commands about it, for scripts. */
#pragma once

#include "dispatcher/row.h"
#include "script/script.h"

/* These functions are in node_info.c. The caller frees the result. Only node_info_metrics() uses `arguments`: `prefix`
 * selects metrics by the beginning of their names. */
struct value *node_info_metrics(struct node *n, const struct value *arguments);
/* lists the regions that have a replica on this store */
struct value *node_info_regions(struct node *n, const struct value *arguments);
struct value *node_info_config(struct node *n, const struct value *arguments);

/* These commands are in script_api.c. */
node_command_reply node_set_option, node_log_level, node_log_tail, node_net_cut;

/* Returns the commands that scripts can send to the node. */
struct script_api node_script_api(struct node *n);
