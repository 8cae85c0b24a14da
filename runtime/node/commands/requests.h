/* What the commands on the contents of a namespace share. */
#pragma once

#include "dispatcher/dispatcher.h"

enum node_contents { NODE_ANY_CONTENTS, NODE_KEYS, NODE_ASSERTIONS };
/* Finds the id of the namespace that the arguments name, or of "default". ERR_NOT_FOUND; ERR_MODE_MISMATCH. */
MUST_USE err_t node_requests_namespace(struct node *n, const struct value *arguments,
                                       enum node_contents wanted, uint32_t *ret, struct err *e);
/* Ends a command that has worked on one page of a region on this store, and may be repeated. After a temporary error
 * the dispatcher runs it again: on `leader`, or if that is 0 on the cached leader of `key`. */
void node_requests_end_page(struct node *n, struct node_cluster_request *request, err_t rc,
                            uint64_t leader, uint32_t ns, struct bytes key);
