/* The changes that turn a backup into a later moment. A restore gets each key once:
 *
 *   the files of changes, newest first    the last change of each key that no later file has
 *   then the backup                       the rows of all other keys
 *
 * lua/repository/moments.lua in the folder above chooses the files, reads them, and describes the moment. */
#pragma once

#include "backup_int.h"

struct backup_moment;
/* Copies its arguments. */
struct backup_moment *backup_moment_new(struct cli *cli, const char *repository,
                                        const struct value *description);
void backup_moment_free(struct backup_moment *m); /* NULL is allowed */

const struct backup_head *backup_moment_head(const struct backup_moment *m);
/* Returns true while backup_moment_rows() has more. */
bool backup_moment_has_rows(const struct backup_moment *m);
/* Appends the rows of the next files to `ret`. Returns CLI_OK, or prints an error and returns the exit code. */
int backup_moment_rows(struct backup_moment *m, struct buf *ret);
/* Returns true if a change has replaced or deleted this row of the backup. Call it after the last rows. */
bool backup_moment_replaces(const struct backup_moment *m, const struct backup_row *row);

/* A head for Lua, and back. The result of the second points into `v`; the caller frees its `namespaces`. */
void backup_head_to_value(const struct backup_head *head, struct value *ret);
struct backup_head backup_head_from_value(const struct value *v,
                                          struct backup_namespace **namespaces);
