/* The functions behind the commands of cluster.c. They run on the PD leader. `ret` is a nil value, which the command
 * fills. If the command sets `*durable`, the response is sent only when the change is durable. */
#pragma once

#include "base/value.h"
#include "pd/policy.h"

struct node;

#define NODE_CLUSTER_COMMAND(name)                                                                 \
    err_t node_cluster_##name(struct node *n, const struct value *arguments, struct value *ret,    \
                              bool *durable, struct err *e)

/* pd_service.c adds this argument to commands from other nodes. Their results must fit into one response. */
#define NODE_CLUSTER_FORWARDED "forwarded"

/* cluster_queries.c: read only */
NODE_CLUSTER_COMMAND(namespaces);
NODE_CLUSTER_COMMAND(stores);
NODE_CLUSTER_COMMAND(regions);
NODE_CLUSTER_COMMAND(region);
NODE_CLUSTER_COMMAND(at);
NODE_CLUSTER_COMMAND(check);
NODE_CLUSTER_COMMAND(catalog);
NODE_CLUSTER_COMMAND(decisions);
NODE_CLUSTER_COMMAND(plan);
NODE_CLUSTER_COMMAND(rules);

/* cluster_overview.c */
NODE_CLUSTER_COMMAND(overview);
/* Appends a region to the field `regions` of cluster.overview, in the format of heartbeats: a pd_report as field
 * PD_HEARTBEAT_REPORT. */
void node_cluster_put_region(struct buf *out, const struct pd_region_view *region);

NODE_CLUSTER_COMMAND(heat); /* heat.c */

/* users.c: read only */
NODE_CLUSTER_COMMAND(users);
NODE_CLUSTER_COMMAND(audit);
NODE_CLUSTER_COMMAND(audit_verify);

NODE_CLUSTER_COMMAND(user_export); /* users_copy.c */

/* access/tokens.c */
NODE_CLUSTER_COMMAND(tokens);
NODE_CLUSTER_COMMAND(token_revoke);

/* revoked.c */
NODE_CLUSTER_COMMAND(cert_revoke);
NODE_CLUSTER_COMMAND(cert_unrevoke);
NODE_CLUSTER_COMMAND(cert_revoked);

/* cluster_changes.c: change something */
NODE_CLUSTER_COMMAND(alter_namespace);
NODE_CLUSTER_COMMAND(set_flags);
NODE_CLUSTER_COMMAND(drain);
NODE_CLUSTER_COMMAND(serve);
NODE_CLUSTER_COMMAND(remove);
NODE_CLUSTER_COMMAND(finalize);
NODE_CLUSTER_COMMAND(split);
NODE_CLUSTER_COMMAND(move);
NODE_CLUSTER_COMMAND(merge);
NODE_CLUSTER_COMMAND(cancel);
NODE_CLUSTER_COMMAND(transfer);
NODE_CLUSTER_COMMAND(release);
NODE_CLUSTER_COMMAND(adopt);

/* Returns how many replicas a namespace should have. */
unsigned node_cluster_replicas(struct node *n, uint32_t namespace_id);
/* Adds node_cluster_replicas() to the result of a command as `replicas`. If this number has a drawback, adds a text
 * about it as `note`: the cluster has fewer stores, the number is even, or it is 1. */
void node_cluster_put_replicas(struct node *n, uint32_t namespace_id, struct value *ret);
/* Builds the encoded key from the arguments `namespace` and `key`. In a `hash` namespace it contains the bucket, which
 * is computed from `key`. With a shard function, and for assertions, this is not possible: there `key` must be
 * "shard=TEXT", or begin with the two bytes of a bucket or shard. ERR_NOT_FOUND: there is no such namespace. */
MUST_USE err_t node_cluster_key(struct node *n, const struct value *arguments, struct buf *ret,
                                struct err *e);
/* Sets `ret` to an encoded key in the form that commands show (base/slots.h). */
void node_cluster_put_key(struct node *n, struct bytes key, struct value *ret);
/* Finds the region that holds an encoded key. ERR_UNAVAILABLE: the PD has no report of it yet. */
MUST_USE err_t node_cluster_find(struct node *n, struct bytes key, struct pd_region_view *ret,
                                 struct err *e);
/* Finds a region by its id. ERR_REGION_NOT_FOUND; ERR_UNAVAILABLE: the PD leader is new, and may not know it yet. */
MUST_USE err_t node_cluster_find_by_id(struct node *n, uint64_t id, struct pd_region_view *ret,
                                       struct err *e);
