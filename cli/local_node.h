/* Finds the node on this machine, for commands that only the node's Unix user or root may run. */
#pragma once

#include "cli.h"

#define LOCAL_NODE_CONFIG "/etc/flotilla/node.lua" /* the package installs it */

/* Returns the endpoint of the node's console, which is a Unix socket. The caller frees it. NULL: an error was printed,
 * and `*code` is the exit code. */
char *local_node_console(struct cli *cli, int *code);
/* Returns the directory with the certificate and key of the cluster's authority (runtime/tls/own_certificate.h). The
 * caller frees it. NULL: as for local_node_console(). */
char *local_node_tls_directory(struct cli *cli, int *code);

enum { LOCAL_NODE_TOKEN_ID = 17 };
/* Writes the id of the join token `text`. False: `text` is no token, and `ret` is unchanged. */
bool local_node_token_id(const char *text, char ret[LOCAL_NODE_TOKEN_ID]);
