/* The console: handles Lua statements (adminpb.proto). They arrive
 *
 *   on its Unix socket    from root or the node's own user, who may do everything
 *   on the node's port    from a remote client, whose rights are checked for each command (access/access.h)
 *
 * Each connection has its own Lua session. The first request opens it, and it closes with the connection. */
#pragma once

#include "base/logger.h"
#include "env/env.h"
#include "config/config.h"
#include "script/script.h"

struct node;
struct node_console;

/* Adds the console's methods to the node. They refuse all requests while the node has no console. */
void node_console_serve(struct node *n);

struct node_console_config {
    struct node *node;   /* its server must be open */
    const char *address; /* "unix:/..." */
    uint32_t idle_ms;    /* a connection without requests is closed after this time */
    struct bytes cluster_id;
    uint64_t node_id;
};
MUST_USE err_t node_console_open(struct env *env, struct logger *log, struct script_host *scripts,
                                 const struct node_console_config *config,
                                 struct node_console **ret, struct err *e);
const char *node_console_address(const struct node_console *console);
/* Cancels running statements and closes all sessions. Call it before the script host is closed. NULL is allowed. */
void node_console_close(struct node_console *console);
