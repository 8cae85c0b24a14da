/* What the commands on the contents of a namespace share. */
#pragma once

#include "dispatcher/dispatcher.h"

struct storage_namespace;

enum node_contents { NODE_ANY_CONTENTS, NODE_KEYS, NODE_ASSERTIONS };
/* Finds a namespace. A name that this node lacks may be new, so ERR_NOT_LEADER leaves the command to the PD leader.
 * Only that one returns ERR_NOT_FOUND. */
MUST_USE err_t node_requests_find(struct node *n, struct bytes name, struct storage_namespace *ret,
                                  struct node_cluster_request *request);
/* Finds the id of the namespace that the arguments name, or of "default". Errors as above, and ERR_MODE_MISMATCH. */
MUST_USE err_t node_requests_namespace(struct node *n, const struct value *arguments,
                                       enum node_contents wanted, uint32_t *ret,
                                       struct node_cluster_request *request);
/* Ends a command that has worked on one page of a region on this store, and may be repeated. After a temporary error
 * the dispatcher runs it again: on `leader`, or if that is 0 on the cached leader of `key`. */
void node_requests_end_page(struct node *n, struct node_cluster_request *request, err_t rc,
                            uint64_t leader, uint32_t ns, struct bytes key);
