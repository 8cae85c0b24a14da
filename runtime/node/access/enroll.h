/* Lets new nodes into a cluster that makes its own certificates. Renews the certificates of nodes that lack the
 * authority's key.
 *
 *   administrator --console--> any store --CreateToken--> PD leader: a row with the hash of the token's secret
 *
 *   new node --JoinByToken, over TLS without a certificate--> PD leader: saves that the token was used
 *            <-- its store id, the stores, its certificate, the authority; for a store also the authority's key
 *
 *   gateway --RenewCertificate--> the PD leader, when two thirds of its certificate's lifetime are over
 *
 * Stores have the authority's key and renew their certificates themselves (tls/own_certificate.h). A store that has
 * lost the key gets its certificates as a gateway does. */
#pragma once

#include "serving/calls.h"

struct node;
struct node_enroll;

struct node_enroll *node_enroll_new(struct node *n);
/* Gives this node's certificate its ids and hosts (hosts.h), and from now on renews it before it expires. If an
 * administrator makes the certificates, only warns of missing hosts. */
void node_enroll_start(struct node_enroll *x);
/* Stops renewals, and ends forwarded requests. Call it while the connections to other stores are open. NULL is
 * allowed. */
void node_enroll_stop(struct node_enroll *x);
void node_enroll_free(struct node_enroll *x); /* No request may be running. NULL is allowed. */

/* Checks a peer that connects. `is_node`: the peer says that it is a node. PERMISSION_DENIED: the peer claims to be a
 * node and has no node's certificate, or the peer runs on another machine and does not encrypt. Without TLS or with
 * allow_remote, only the claim is checked, and only if there are users. */
err_t node_check_peer(const struct node *n, const struct env_peer *peer, bool is_node,
                      struct err *e);
