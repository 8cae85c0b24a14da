/* The first and the last step of a restore.
 *
 *   RestoreBegin    checks that all stores can read log entries with the rows of a backup
 *   (the client creates namespaces with the mark `restoring`, and writes their rows: RestoreRows, in kv/batch.c)
 *   RestoreEnd      renames all these namespaces to their final names in one log entry, and removes the marks
 *
 * So a namespace has its final name only when it has all its rows. The leader of the system region answers both
 * requests. */
#pragma once

#include "net/rpc.h"

struct node;
struct node_restores;

struct node_restores *node_restores_new(struct node *n);
void node_restores_free(struct node_restores *r); /* No request may be running. NULL is allowed. */

/* Functions of struct kv_backend (kv.h): write_restored and check_restored_row. `self` is the node. */
struct command;
struct region_write;
void node_restore_write(void *self, struct region_write *w);
err_t node_check_restored_row(void *self, struct command *c);

enum { NODE_RESTORE_HANDLERS = 2 };
const struct net_handler *node_restores_handlers(const struct node_restores *r);
