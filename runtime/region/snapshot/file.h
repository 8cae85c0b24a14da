/* A file for the parts of a snapshot that is being fetched. Their rows are written to the engine only when the whole
 * file is durable.
 *
 *   | length u32 | crc32c u32 | rows | length u32 | crc32c u32 | rows | ...                            little-endian
 *
 * Most rows of a large snapshot are in data files beside it, to which its parts refer (storage/data_files.h).
 *
 * The log names the file (record SNAPSHOT) as long as its rows may have to be written again after a crash. Any
 * thread may use the file, but only one at a time.
 *
 * A store may have thousands of these files, and a start reads all of them interleaved, part by part. To save
 * descriptors, a file is open only until its last part is appended, and while a part is read. */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "env/env.h"
#include "storage/data_files.h"

#define REGION_SNAPSHOT_NO_FILE UINT64_MAX /* as `size`: nothing was fetched, so an import fails */

struct region_snapshot_file {
    struct env *env;
    char *directory, *path;          /* owned */
    struct env_file *file;           /* NULL: not open */
    uint64_t size;                   /* bytes that were appended; 0: none, or not known */
    struct storage_data_files *data; /* NULL unless parts are being appended */
    uint64_t row_bytes;              /* of all appended parts, also what is in data files */
};

/* Sets the path of the file: STORE/snap/REGION-SNAPSHOT_ID. Opens nothing. */
void region_snapshot_file_init(struct region_snapshot_file *s, struct env *env,
                               const char *store_path, uint64_t region, uint64_t snapshot_id);
/* Does not delete the file. {0} is allowed. */
void region_snapshot_file_free(struct region_snapshot_file *s);
/* Appends a part. The first one replaces an older file with this name. `last`: also makes the whole file durable. */
MUST_USE err_t region_snapshot_file_append(struct region_snapshot_file *s, struct storage *store,
                                           const struct storage_range *keys, struct bytes rows,
                                           bool last, struct err *e);
/* Imports the part at `*offset` (0: the first one), and advances the offset if that succeeds. ERR_NOT_FOUND: there are
 * no more parts. ERR_DATA_LOSS: the part is damaged, or the file is missing or shorter than `size`. Other errors as for
 * storage_data_files_import(). */
MUST_USE err_t region_snapshot_file_import(struct region_snapshot_file *s, struct storage *store,
                                           const struct storage_range *keys, uint64_t *offset,
                                           struct err *e);
/* Deletes the file and its data files, if they exist. */
MUST_USE err_t region_snapshot_file_remove(struct region_snapshot_file *s, struct err *e);
/* Deletes all snapshot files of the store for which `wanted` returns false. */
MUST_USE err_t region_snapshot_file_remove_others(struct env *env, const char *store_path,
                                                  bool (*wanted)(void *user, const char *name),
                                                  void *user, struct err *e);
/* Returns true if `name`, without a directory, is that of the file or of one of its data files. */
bool region_snapshot_file_has_name(const struct region_snapshot_file *s, const char *name);
