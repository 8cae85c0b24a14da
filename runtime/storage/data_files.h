/* Rows that pass through memtables and compactions are written several times. So the receiver of a large snapshot
 * writes them once, into data files, which the engine then ingests.
 *
 *   chunks    | d d d d | d d d c | c c c c | c t s h |       rows of `default`, `cas`, and other families
 *   PATH.0      d d d d   d d d                                a family gets a file if it goes on in the next chunk
 *   PATH.1                      c   c c c c   c
 *   rest                      D               C t s h          D, C: references, with the checksums of the files
 *
 * The caller keeps the rest, and imports it when all chunks have arrived. All functions are for the BULK lane. */
#pragma once

#include "storage/rows.h"

struct storage_data_files;

/* `path`, which is copied, begins the names of the files. */
struct storage_data_files *storage_data_files_new(struct storage *store, const char *path);
/* Deletes no file. NULL is allowed. Any thread. */
void storage_data_files_free(struct storage_data_files *files);

/* Takes the next chunk, which has passed storage_import_check(), and appends to `rest` what goes into no file. After
 * the `last` one, the contents of the files are durable, but not their names. An error does not harm the store. */
MUST_USE err_t storage_data_files_take(struct storage_data_files *files,
                                       const struct storage_range *range, struct bytes chunk,
                                       bool last, struct buf *rest, struct err *e);

/* Like storage_import(), for such a rest. The files stay, for another import after a crash. After a shortage or ERR_IO
 * that has not failed the store, call it again. ERR_DATA_LOSS: a file is missing or damaged. */
MUST_USE err_t storage_data_files_import(struct storage *store, const struct storage_range *range,
                                         const char *path, struct bytes rest, struct err *e);

/* Deletes the files, if there are any. The engine keeps their rows. */
MUST_USE err_t storage_data_files_remove(struct env *env, const char *path, struct err *e);
