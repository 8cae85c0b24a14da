/* Who may do what on this node.
 *
 *   client --request--> net --node_access_authorize()--> handler, or PERMISSION_DENIED
 *                               '-- finds the connection's user: at the first request, and when the users change
 *   admin verb, console statement --host.call--> node_access_check_command()
 *
 * The node to which a user is connected checks every request before it does or forwards anything, so other nodes do not
 * check what a node sends. The row of a method (method.h) says who may call it.
 *
 *   may do everything    whoever shows a store's certificate, or comes through a Unix socket
 *   sends requests of    a gateway, which checks its clients itself. It cannot act as a store, nor change users and
 *     its clients        certificates
 *   has a user's rights  whoever shows a user's certificate, or has logged in with a password (login.h)
 *   may check the health whoever connects over loopback without TLS: see `health_checks`
 *   may do nothing       everybody else
 *
 * While there are no users, everybody but a gateway may do everything. One exception applies with and without users: on
 * the node's port only a client with a certificate or a password gets a console. */
#pragma once

#include "base/value.h"
#include "net/rpc.h"
#include "pd/user_record.h"

struct node;
struct node_cluster_request;

/* These have the results of all users' HTTP writes (http/steps.h), so a right for a prefix does not count there. */
#define NODE_IDEMPOTENCY_NAMESPACE "http-idempotency"
#define NODE_RECORDS_NAMESPACE     "http-idempotency-records"

/* Returns ERR_OK if the cluster has no users, so that clients need no credentials. ERR_PERMISSION_DENIED: it has some;
 * ERR_SERVER_IS_BUSY: the node does not know the users yet. */
MUST_USE err_t node_access_check_open(const struct node *n, struct err *e);
/* Checks whether the caller may send this request. For net_server_config.authorize; `node` is this node. After an error
 * `why` has the message for the caller. ERR_PERMISSION_DENIED: it may not; ERR_SERVER_IS_BUSY: the node does not know
 * the users yet; ERR_INVALID_ARGUMENT: the request is malformed, or has a field twice. */
err_t node_access_authorize(void *node, struct net_caller *caller, uint16_t method,
                            struct bytes body, char *why, size_t size);
/* Returns true if the cluster has users, and the caller is none of them. For net_server_config.has_no_rights. Returns
 * false if the caller's login has ended. That caller's next request closes the connection, so that the client
 * reconnects and logs in again. */
bool node_access_has_no_rights(void *node, struct net_caller *caller);
bool node_access_is_admin(void *node, struct bytes name); /* for net_server_config */
/* Finds the rights of a client, for a part that checks them itself. `*ret` is valid until the next turn; whoever may do
 * everything is an administrator. ERR_PERMISSION_DENIED: the client must log in; ERR_SERVER_IS_BUSY: the node does not
 * know the users yet. */
MUST_USE err_t node_access_find_user(struct node *n, struct net_caller *caller,
                                     const struct pd_user **ret);
/* Prints who sends an admin or console request, for example "user:anna 10.0.0.5:1234". With the prefix "admin:"
 * this text becomes the argument `who` of the request's commands. */
enum { NODE_WHO_MAX = 160 };
void node_access_describe(const struct env_peer *peer, char ret[NODE_WHO_MAX]);

/* The sender of a command, from its argument `who`. */
struct node_sender {
    /* LOCAL and STRANGER have shown no credentials; LOCAL has come over loopback. */
    enum { NODE_SENDER_TRUSTED, NODE_SENDER_USER, NODE_SENDER_LOCAL, NODE_SENDER_STRANGER } kind;
    /* Borrowed. `name` is that of a user or node, or a text such as "console" or "uid 0". */
    struct bytes name, address;
};
struct node_sender node_access_sender(const struct value *arguments);
/* Returns the rights of that sender, valid until the next turn. Whoever may do everything is an administrator. */
const struct pd_user *node_access_user_of(const struct node *n, const struct value *arguments);
bool node_access_may_read(const struct node *n, const struct pd_user *user, uint32_t ns,
                          struct bytes key);
/* Without `is_key`, for all keys from `key` to `end`; data NULL: to the end of the namespace. */
bool node_access_may_write(const struct node *n, const struct pd_user *user, uint32_t ns,
                           struct bytes key, bool is_key, struct bytes end);
/* Sends a request in the name of the sender of a command, as node_calls_ask() does. `command` NULL: in the name of
 * this node. The NET_CALL of a command is done exactly once, by node_send_call(). */
void node_access_ask(struct node *n, const struct node_cluster_request *command, uint16_t method,
                     struct buf *body, uint64_t deadline,
                     void (*answer)(void *user, struct bytes response), void *user);
/* Checks whether the sender of a command may run it. Its rights to keys are checked in node_access_ask(). */
err_t node_access_check_command(const struct node *n, const char *name,
                                const struct value *arguments, struct err *e);
/* Checks whether stores accept this command from a gateway. They refuse it if it changes who may use the cluster. */
err_t node_access_check_gateway(const struct node *n, struct bytes name, struct err *e);
/* Checks whether the first users may be created or imported; ERR_OK if there are users. As soon as there is one, this
 * node checks every request, and recognises users by their certificates, so it must use TLS. */
err_t node_access_check_first_users(const struct node *n, const struct value *arguments,
                                    struct err *e);
