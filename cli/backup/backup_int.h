/* Shared by the commands that read and write backups. */
#pragma once

#include "model/restore_mark.h"
#include "base/value.h"
#include "backup/file.h"
#include "cli.h"
#include "text.h"

/* The file or pipe from which a backup is read. */
struct backup_source {
    int fd;
    uint64_t size;                      /* bytes; 0: unknown */
    volatile sig_atomic_t *interrupted; /* set by Ctrl-C */
};
/* Opens a backup; "-": standard input. Returns CLI_OK, or prints an error and returns the exit code. */
int backup_open(struct cli *cli, const char *name, struct backup_source *ret);
void backup_close(const struct cli *cli, const struct backup_source *source);
/* Reads up to `len` bytes for a backup_reader, and sets `*got` to their number; 0: the backup has ended. `user` is a
 * struct backup_source. ERR_CANCELLED: Ctrl-C was pressed. */
MUST_USE err_t backup_read_fd(void *user, void *to, size_t len, size_t *got, struct err *e);
/* Prints an error from reading the backup `name`, and returns the exit code. */
int backup_error(struct cli *cli, const char *name, const struct err *e);

/* Locks the open file `fd`, whose path is `name`. Returns 0 or an errno. EWOULDBLOCK: another process has locked the
 * file. ESTALE: another process has renamed or removed the file since it was opened; open `name` again. */
int backup_lock(int fd, const char *name);

/* Makes a backup into a repository. `order` has `stream` (repository/sealed.h), `sums_key`, and for an incremental one
 * `since`, with the `id`, `stamp` and `sums` of the previous one. `ret` gets `id`, `stamp`, `row_sums`, `data`, `ms`,
 * `rows`, `live_rows`, `created_ms` and `is_incremental`. Returns CLI_OK, or prints an error and returns the exit
 * code. */
int backup_create_sealed(struct cli *cli, const char *folder, const struct value *order,
                         struct value *ret);

/* For lua/restore/; lua/repository/native.lua describes arguments and results. Return like backup_create_sealed(). */
struct backup_chain;
int restore_open_backup(struct cli *cli, const struct value *files, bool for_rows,
                        struct bytes only, struct value *ret);
int restore_write_backup(struct cli *cli, struct backup_chain *chain, const struct value *order,
                         struct value *ret);
void restore_parse_mode(struct bytes text, uint32_t buckets, bool has_function, struct value *ret);
/* Writes rows into a standby; lua/repository/replica.lua describes `order`. `ret` gets the last sequence number.
 * Returns like backup_create_sealed(). */
int restore_write_standby(struct cli *cli, const struct value *order, struct value *ret);

/* The commands that only read backups (backup_inspect.c). */
int backup_run_verify(struct cli *cli, int argc, char **argv);
int backup_run_show(struct cli *cli, int argc, char **argv);

enum { BACKUP_TIME_MAX = 40 };
/* Writes the time of a stamp as text, in UTC: "2026-01-31T09:30:00.000Z". */
void backup_format_stamp(uint64_t stamp, char out[BACKUP_TIME_MAX]);
