/* Revoked certificates, in a cluster that makes its certificates itself (pd/revoked.h).
 *
 *   cert.revoke --> PD leader --heartbeat responses--> each node: node_revoked_apply() --> tls_revoke()
 *
 * The PD leader refuses to revoke a certificate that a store of the cluster uses. The store must be removed first: the
 * removal checks whether the cluster can do without it. */
#pragma once

#include "access.h"
#include "base/value.h"
#include "env/env.h"

struct node;
struct node_revoked;

/* If the config has a tls.crl_file, also saves a copy of that file in the data directory. So call it only when the
 * store is open. */
struct node_revoked *node_revoked_new(struct node *n);
void node_revoked_free(struct node_revoked *r); /* NULL is allowed */
/* Remembers which certificate the sender of a heartbeat uses, which may be a gateway. Has no effect without the
 * certificate of a node. The PD leader calls it for each accepted heartbeat. */
struct net_request;
void node_revoked_seen(struct node_revoked *r, const struct net_request *heartbeat);
/* Refuses cert.revoke with the serial number of the sender's own certificate: ERR_FAILED_PRECONDITION. Call it on the
 * node that the sender is connected to, because other nodes do not know this certificate. */
MUST_USE err_t node_revoked_check_not_own(const struct node *n, const struct value *arguments,
                                          struct err *e);
/* Checks the name for a gateway's certificate. ERR_PERMISSION_DENIED: a store has this name. The name of a store cannot
 * be revoked, so nobody could revoke the gateway by its name. Call it on the PD leader. */
MUST_USE err_t node_revoked_check_gateway_name(const struct node *n, const char *name,
                                               struct err *e);
/* Sets `ret` to a list of { name or serial, time_ms }, which cert.import takes. Call it on the PD leader. */
void node_revoked_export(const struct node *n, struct value *ret);
/* Checks such a list, and copies it to `ret`. Each item gets `is_of_sender`: it revokes the sender's certificate. Call
 * it on the node that the sender is connected to. ERR_INVALID_ARGUMENT: the list is malformed. */
MUST_USE err_t node_revoked_check_import(const struct node *n, const struct value *list,
                                         struct node_sender sender, struct value *ret,
                                         struct err *e);
/* Returns true if a store or gateway has this name in its certificate. Call it on the PD leader. */
bool node_revoked_is_name_of_node(const struct node *n, struct bytes name);
/* Revokes the certificates that were made until now for the users of `before` who are not in `after`, as
 * pd_revoke_all() does. Leaves out the name `spared`, and names that a node has. */
MUST_USE err_t node_revoked_add_users(const struct node *n, const struct pd_users *before,
                                      const struct pd_users *after, struct bytes spared,
                                      struct err *e);
/* Makes this node refuse all certificates that it knows to be revoked, and tell those of users from those of nodes. */
void node_revoked_apply(const struct node *n);
