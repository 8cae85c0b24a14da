/* Makes new files durable: keys, certificates, scripts, backups. */
#pragma once

#include <sys/types.h>

#include "base/buf.h"

/* Creates the file `path` with these permissions, writes `content`, and syncs it and its folder. A relative path
 * begins at the open directory `dir`, or AT_FDCWD. Returns 0, or an errno value: EEXIST if the file exists, which is
 * then unchanged. After any other error no new file is left. */
MUST_USE int new_file_write(int dir, const char *path, mode_t mode, struct bytes content);
/* Syncs the open file `partial`, renames it to `path`, and syncs the folder. Returns 0, or an errno value. Always sets
 * `is_renamed`. */
MUST_USE int new_file_finish(int fd, const char *partial, const char *path, bool *is_renamed);
/* Syncs the folder in which `path` is. Returns 0, or an errno value. */
MUST_USE int new_file_sync_folder(int dir, const char *path);
/* Creates the missing folders in which the file `path` will be. Changes `path` only while it runs. Returns 0, or an
 * errno value. */
MUST_USE int new_file_make_folders(int dir, char *path);
