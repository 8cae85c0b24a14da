/* The rows in the batches and data files of the memory engine.
 *
 *   row   | kind u8 | family u8 | key length u32 | value length u32 | key | value | */
#pragma once

#include "storage/engine.h"

enum { ROW_HEADER = 10 };
enum row_kind { ROW_PUT = 1, ROW_DELETE = 2 };

void mem_file_add_row(struct buf *rows, enum row_kind kind, enum engine_family family,
                      struct bytes key, struct bytes value);
void mem_file_set_family(struct buf *rows, enum engine_family family);

/* As the functions file_*() of struct engine_ops. */
err_t mem_file_open(struct env *env, const char *path, struct engine_file **ret, struct err *e);
err_t mem_file_put(struct engine_file *file, struct bytes key, struct bytes value, struct err *e);
err_t mem_file_finish(struct engine_file *file, struct err *e);
void mem_file_free(struct engine_file *file);
