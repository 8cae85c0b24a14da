/* Handles Admin requests: each runs a verb of lua/admin.lua. Arguments and result are JSON.
 *
 * Field numbers. AdminRequest: verb 1, arguments 2. AdminResponse: status 1, result 2. */
#pragma once

#include "serving/calls.h"
#include "script/script.h"

struct node_admin;

struct node_admin *node_admin_new(struct node_calls *calls);
/* Sets the script host, which runs the verbs. NULL: there is none, and requests get UNAVAILABLE. Call it with NULL
 * before the host is closed. */
void node_admin_set_host(struct node_admin *a, struct script_host *host);
void node_admin_free(struct node_admin *a); /* no verb may be running; NULL is allowed */
