/* Commands that read or change the users and the audit log. They run on the PD leader (pd/users.h). */
#pragma once

#include "dispatcher/dispatcher.h"

struct node_users;

/* Also creates n->audit: from then on, commands are recorded (audit.h). */
struct node_users *node_users_new(struct node *n);
/* Ends waiting changes with UNAVAILABLE. Call it before the regions stop. NULL is allowed, here and below. */
void node_users_stop(struct node_users *u);
void node_users_free(struct node_users *u); /* call it after the regions have stopped */

/* Runs one of the commands user.create, user.remove, user.grant, user.revoke, user.password, user.import, cluster.open
 * and audit.add. Only for the PD leader. `arguments` must live until request->done is called. */
void node_users_change(struct node *n, const struct value *arguments,
                       struct node_cluster_request *request);
/* Returns true while a change of a user is queued or being written. */
bool node_users_are_changing(const struct node_users *u);
