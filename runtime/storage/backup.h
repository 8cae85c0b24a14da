/* Reads the rows of a store as they were at one moment, for a backup.
 *
 *   storage_backup_open      loop thread, when the regions to be read have applied their whole logs
 *   storage_backup_read ...  low-priority thread (lane BULK): the rows of one region, in several calls
 *   storage_backup_close
 *
 * The engine keeps old versions of rows until the close. Deduplication records and system metadata are not read,
 * because they would be wrong in another cluster. */
#pragma once

#include "storage/state.h"

struct storage_backup;

struct storage_backup *storage_backup_open(struct storage *store);
/* Appends the next rows of the range to `rows` (backup/row.h), until they have at least `max_bytes`. `*after` is where
 * the next call continues: empty at first, and empty again when the range has no more rows. Any thread; several threads
 * may read at the same time. After an error `rows` and `after` are unchanged. */
MUST_USE err_t storage_backup_read(const struct storage_backup *backup,
                                   const struct storage_range *range, size_t max_bytes,
                                   struct buf *rows, struct buf *after, struct err *e);
void storage_backup_close(struct storage_backup *backup); /* NULL is allowed */
