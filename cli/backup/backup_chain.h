/* Reads a full backup and the incremental ones that follow it as if they were one backup.
 *
 *   monday      full          all rows
 *   tuesday     incremental   the groups of rows (backup/row_sums.h) that have changed since monday
 *   wednesday   incremental   the groups of rows that have changed since tuesday
 *
 * Each group of rows is read from the newest file that contains it. The head (the backup's header) and the checksums
 * are read from the newest file of all.
 *
 * For a restore from a repository, changes may follow the last file (backup_moment.h). The head and the rows are then
 * those of that moment, and the rows can be read only once. */
#pragma once

#include "backup_int.h"

struct backup_chain;
/* Opens the files. Checks that the first one is a full backup, and each further one an incremental backup with the
 * changes since the file before it. With `allow_incremental` a single file may be an incremental backup. Several files
 * must be regular files, because they are read twice. Returns CLI_OK, or prints an error and returns the exit code. */
int backup_chain_open(struct cli *cli, char **names, int count, bool allow_incremental,
                      struct backup_chain **ret);
/* The same for a list of streams (repository/sealed.h), each with a `name`. backup_chain_open() finds them itself if it
 * gets the name of a repository. */
int backup_chain_open_sealed(struct cli *cli, const struct value *streams,
                             struct backup_chain **ret);
void backup_chain_close(struct backup_chain *c); /* NULL is allowed */
/* Limits a repeatable chain to the rows of one namespace, before any row is read. Of files with an index
 * (backup/index.h) it then reads only the blocks that have such rows, and compares the rows with the checksum in the
 * index. Does nothing if the last file has no index. Returns like backup_chain_open(). */
int backup_chain_select(struct backup_chain *c, uint32_t ns);
/* Reads all files to their ends. If there are several, also compares their rows with the checksums in the last file.
 * Returns like backup_chain_open(). */
int backup_chain_check(struct backup_chain *c);
/* The same, and compares each file's index with its rows. A restore of all namespaces needs no index. */
int backup_chain_verify(struct backup_chain *c);
/* Opens the files and checks them with backup_chain_check(). A single file may be an incremental backup. Returns like
 * backup_chain_open(). */
int backup_chain_open_checked(struct cli *cli, char **names, int count, struct backup_chain **ret);
/* Returns false for a pipe, which can be read only once. */
bool backup_chain_is_repeatable(const struct backup_chain *c);
/* Makes backup_chain_rows() begin again with the first file. Returns like backup_chain_open(). */
int backup_chain_rewind(struct backup_chain *c);
/* Reads the next rows, without those that a later file replaces. `*rows` may be empty, and is valid until the next
 * call. Sets `*end` when all files have been read and found intact. Returns like backup_chain_open(). */
int backup_chain_rows(struct backup_chain *c, struct bytes *rows, bool *end);

/* The head of the last file. Valid until the files are rewound or closed. */
const struct backup_head *backup_chain_head(const struct backup_chain *c);
/* Returns the checksums in the last file (backup/row_sums.h). Call it only after backup_chain_rows() has set `*end`. */
struct bytes backup_chain_sums(const struct backup_chain *c);
uint64_t backup_chain_size(const struct backup_chain *c);      /* bytes of all files; 0: unknown */
uint64_t backup_chain_bytes(const struct backup_chain *c);     /* bytes read so far */
uint64_t backup_chain_row_count(const struct backup_chain *c); /* rows returned so far */
bool backup_chain_interrupted(const struct backup_chain *c);   /* Ctrl-C was pressed */
