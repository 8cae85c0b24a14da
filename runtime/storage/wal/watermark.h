/* The file WATERMARK: the number of the last synced log batch, and the start history (start_history.h).
 *
 *   block 0   | "FLOTMARK" | sequence u64 | batch u64 | incarnation u64 | crc u32 | starts | crc u32 | zeros
 *   block 1   the same
 *
 * The log alone cannot show that it has lost its last batches: it just looks shorter. So the number of the last synced
 * batch is written here within a second, and at every clean stop. If the log ends before that batch, the store does not
 * start (ERR_AMNESIA).
 *
 * Writes alternate between the blocks. The valid block with the higher `sequence` is used. Each checksum covers all
 * bytes before it. Numbers are little-endian. Older versions wrote zeros in place of `starts`. */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "env/env.h"
#include "storage/start_history.h"

struct watermark;

/* Creates the file, with batch 0. The caller must sync the directory afterwards. */
MUST_USE err_t watermark_create(struct env *env, const char *path, uint64_t incarnation,
                                struct err *e);
/* Reads the file. ERR_NOT_FOUND: it is missing, or neither block is valid; the caller may create a new one
 * with watermark_create(). ERR_DATA_LOSS: it belongs to another store. */
MUST_USE err_t watermark_open(struct env *env, const char *path, uint64_t incarnation,
                              struct watermark **ret, struct err *e);
void watermark_close(struct watermark *mark); /* NULL is allowed */
uint64_t watermark_batch(const struct watermark *mark);
const struct storage_starts *watermark_starts(const struct watermark *mark);
/* Adds a start with the random number `id` to the history, and writes the file durably. `batch`: the last batch of the
 * log, which also becomes the watermark. */
MUST_USE err_t watermark_add_start(struct watermark *mark, uint64_t id, uint64_t batch,
                                   struct err *e);
/* Writes and syncs `batch`, unless the file has that number already. After an error the file has either
 * the old number or the new one. */
MUST_USE err_t watermark_write(struct watermark *mark, uint64_t batch, struct err *e);
