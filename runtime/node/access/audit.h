/* Makes records of administrative commands for the audit log, on the node that gets the command.
 *
 *   command ends, or is refused --> queue --audit.add--> PD leader: the audit log (pd/audit.h)
 *                               '--> the log of this node
 *
 * A command does not wait for its record. While no PD leader can be reached, the records wait in the queue. If the node
 * stops first, only its own log has them. Of refused and failed commands the first ten are recorded, and then one in
 * five minutes, so that nobody can fill the audit log with them. */
#pragma once

#include "base/value.h"

struct node;
struct node_audit;
struct node_call;
struct node_method;
struct net_request;

/* Names of command arguments that are never logged: the hash of a password, and users with such hashes. */
#define NODE_AUDIT_HASH_ARG  "password_hash"
#define NODE_AUDIT_USERS_ARG "users"
/* Nor is this one, which repeats the others as the fields of a message (lua/lib/requests.lua). */
#define NODE_AUDIT_FIELDS_ARG "request_fields"

struct node_audit *node_audit_new(struct node *n);
void node_audit_stop(struct node_audit *a); /* sends no more records; NULL is allowed */
void node_audit_free(struct node_audit *a); /* NULL is allowed */
/* Records a command of a script, a failed login, a new join token, or a join with a token. `error`: the text for `rc`,
 * or NULL. `refused`: the sender had no right to the command. */
void node_audit_command(struct node_audit *a, const char *name, const struct value *arguments,
                        err_t rc, const char *error, bool refused);
/* Records a request of a client under the `audit_name` of its method. */
void node_audit_request(struct node_audit *a, const struct node_method *method,
                        const struct net_request *request, err_t rc, const char *error);
/* For node_calls.record: records the request of a client when it is answered. `node` is this node. */
void node_audit_call(void *node, const struct node_call *call, struct bytes response);
/* Appends a command as a line: "region.split key=k5 namespace=default". Leaves out secret and empty arguments, and
 * those that name the sender. */
void node_audit_print(struct bytes command, const struct value *arguments, struct buf *out);
