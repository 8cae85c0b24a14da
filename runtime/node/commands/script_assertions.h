/* Signed assertions for scripts and the console: the commands assertion.query, assertion.show and assertion.append
 * (runtime/script/README.md). They are requests like those of clients: this node asks the leaders of the shards. */
#pragma once

#include "script/script.h"

struct node;

void node_script_query_assertions(struct node *n, const struct value *arguments,
                                  struct script_call *call);
void node_script_show_assertion(struct node *n, const struct value *arguments,
                                struct script_call *call);
void node_script_append_assertions(struct node *n, const struct value *arguments,
                                   struct script_call *call);
