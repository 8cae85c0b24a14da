/* The first and the last step of a restore.
 *
 *   RestoreBegin    checks that all stores can read log entries with the rows of a backup
 *   (the client creates namespaces with the mark `restoring`, and writes their rows: RestoreRows, in kv/batch.c)
 *   RestoreEnd      renames all these namespaces to their final names in one log entry, and removes the marks.
 *                   Before that, it tells the stores that earlier versions and watch marks are void (pd/rewinds.h)
 *
 * So a namespace has its final name only when it has all its rows. The leader of the system region answers both
 * requests. */
#pragma once

#include "base/err.h"

struct node_backups;

/* Adds both methods to the node. */
void node_restores_serve(struct node_backups *b);

/* Functions of struct kv_backend (kv.h): write_restored and check_restored_row. `self` is a struct node_modes. */
struct command;
struct region_write;
void node_restore_write(void *self, struct region_write *w);
err_t node_check_restored_row(void *self, struct command *c);
